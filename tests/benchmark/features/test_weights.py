"""Where weights are found, and that a damaged file of the hub's cache is noticed."""

from __future__ import annotations

import dataclasses
import io
import json
from email.message import Message
from pathlib import Path
from typing import get_type_hints
from urllib.response import addinfourl

import huggingface_hub.constants
import pytest
import torch
from safetensors.torch import save_file

from pdmd.benchmark.commands.bench_options import Options
from pdmd.benchmark.features import weights
from pdmd.benchmark.features.dino import Dinov3
from pdmd.benchmark.features.lpips import Lpips
from pdmd.benchmark.features.musiq import Musiq
from pdmd.benchmark.features.raft import Raft
from pdmd.errors import UserError
from pdmd.io.checksums import sha256


def hub_cache(root: Path, repository: str, content: dict[str, torch.Tensor]) -> Path:
    """A file as huggingface_hub caches it: a blob named by its sha256, and a link from the snapshot."""
    folder = root / f"models--{repository.replace('/', '--')}"
    for part in ("blobs", "refs", "snapshots/0123"):
        (folder / part).mkdir(parents=True)
    (folder / "refs" / "main").write_text("0123")
    save_file(content, folder / "new")
    blob = folder / "blobs" / sha256(folder / "new")
    (folder / "new").rename(blob)
    (folder / "snapshots/0123/model.safetensors").symlink_to(blob)
    return folder / "snapshots/0123/model.safetensors"


def test_the_help_of_bench_names_every_network() -> None:
    (option,) = get_type_hints(Options, include_extras=True)["weights"].__metadata__
    assert all(name in option.help for name in weights.SOURCES)


def test_what_is_given_comes_before_the_caches(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("TORCH_HOME", str(tmp_path))
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path / "hf"))
    assert [weights.find(name, {}) for name in weights.SOURCES] == [None] * len(weights.SOURCES)
    folder = tmp_path / "hub" / "checkpoints"
    folder.mkdir(parents=True)
    for name in ("raft", "lpips_trunk"):
        file = folder / str(weights.SOURCES[name].torch_file)
        file.touch()
        assert weights.find(name, {}) == file
        assert weights.find(name, {name: Path("mine.pth")}) == Path("mine.pth")
    theirs = hub_cache(tmp_path / "hf", "facebook/dinov3-vitl16-pretrain-lvd1689m", {"a": torch.zeros(3)})
    assert weights.find("dinov3", {}) == theirs
    timms = hub_cache(tmp_path / "hf", "timm/vit_large_patch16_dinov3.lvd1689m", {"a": torch.zeros(3)})
    assert weights.find("dinov3", {}) == timms


def test_a_model_of_several_files_is_found_once_it_is_complete(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path))
    for repository in reversed(weights.SOURCES["qwen_vl"].repositories):
        folder = hub_cache(tmp_path, repository, {"a": torch.zeros(3)}).parent
        (folder / "config.json").write_text("{}")
        assert weights.find("qwen_vl", {}) == folder
    index = {"weight_map": {"a": "model-1-of-2.safetensors", "b": "model-2-of-2.safetensors"}}
    (folder / "model.safetensors.index.json").write_text(json.dumps(index))
    assert weights.find("qwen_vl", {}) != folder  # its download was interrupted: the smaller model is used
    for name in index["weight_map"].values():
        (folder / name).touch()
    assert weights.find("qwen_vl", {}) == folder
    with pytest.raises(UserError, match=r"there is no .*config.json; use the folder of Qwen2.5-VL-7B-Instruct"):
        weights.check_paths({"qwen_vl": tmp_path})


def test_a_cached_file_must_be_what_the_cache_says(tmp_path) -> None:
    path = hub_cache(tmp_path, "timm/x", {"a": torch.arange(1000.0)})
    assert torch.equal(weights.read(path, "dinov3").tensors["a"], torch.arange(1000.0))
    content = bytearray(path.read_bytes())
    content[-1] ^= 1
    path.resolve().write_bytes(content)
    with pytest.raises(UserError, match=r"is damaged .* delete .*blobs.* and fetch it again"):
        weights.read(path, "dinov3")


def test_a_folder_holds_one_file_of_weights(tmp_path) -> None:
    with pytest.raises(UserError, match="holds 0 weights files"):
        weights.read(tmp_path, "dinov3")
    save_file({"a": torch.zeros(3)}, tmp_path / "one.safetensors")
    assert weights.read(tmp_path, "dinov3").path.name == "one.safetensors"
    torch.save({"b": torch.zeros(3)}, tmp_path / "two.pth")
    with pytest.raises(UserError, match="holds 2 weights files, not one; use a ViT-S"):
        weights.read(tmp_path, "dinov3")
    save_file({"c": torch.zeros(3)}, tmp_path / "model.safetensors")
    assert set(weights.read(tmp_path, "dinov3").tensors) == {"c"}


def test_the_overview_says_where_weights_are_or_how_to_get_them(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("TORCH_HOME", str(tmp_path))
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path / "hf"))
    raft = tmp_path / "hub" / "checkpoints" / str(weights.SOURCES["raft"].torch_file)
    raft.parent.mkdir(parents=True)
    raft.touch()
    lines = [line.split() for line in weights.overview()]
    assert [line[:2] for line in lines[:6:2]] == [["ok", "raft"], ["none", "dinov3"], ["none", "dinov2"]]
    assert lines[1] == [str(raft)]
    assert lines[3] == weights.fetch_command("dinov3").split()


@pytest.fixture
def released(tmp_path, monkeypatch) -> Path:
    """A server's folder in place of torch's, with a trunk whose name promises its hash; empty caches."""
    folder = tmp_path / "server"
    folder.mkdir()
    torch.save({"a": torch.arange(3.0)}, folder / "new")
    name = f"alexnet-owt-{sha256(folder / 'new')[:8]}.pth"
    (folder / "new").rename(folder / name)
    monkeypatch.setenv("TORCH_HOME", str(tmp_path / "torch"))
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path / "hf"))
    monkeypatch.setattr(weights, "TORCH_HUB_URL", folder.as_uri() + "/")
    trunk = dataclasses.replace(weights.SOURCES["lpips_trunk"], torch_file=name)
    monkeypatch.setattr(weights, "SOURCES", weights.SOURCES | {"lpips_trunk": trunk})
    return folder / name


def test_what_is_found_nowhere_is_fetched_once_into_its_librarys_cache(released, tmp_path) -> None:
    path = weights.find("lpips_trunk", {}, fetch=True)
    assert path == tmp_path / "torch" / "hub" / "checkpoints" / released.name
    assert weights.find("lpips_trunk", {}) == path
    assert sha256(path) == sha256(released)
    released.unlink()
    assert weights.find("lpips_trunk", {}, fetch=True) == path  # it is there by now
    assert weights.find("raft", {"raft": tmp_path / "mine.pth"}, fetch=True) == tmp_path / "mine.pth"


def test_the_suggested_command_fetches_one_network(released, cli, refused, capfd) -> None:
    assert "did you mean 'dinov2'" in refused("doctor", "--fetch", "dino2")
    assert cli(*weights.fetch_command("lpips_trunk").split()[1:]) == 0
    assert capfd.readouterr().out.splitlines()[-1] == str(weights.find("lpips_trunk", {}))


def test_half_a_download_is_not_kept(tmp_path, monkeypatch) -> None:
    """MUSIQ's file has no hash in its name; the server says how long it is."""
    monkeypatch.setenv("TORCH_HOME", str(tmp_path))
    headers = Message()
    headers["Content-Length"] = "8"
    content = [b"half", b"complete"]

    def answer(url: str, *_: object) -> addinfourl:
        return addinfourl(io.BytesIO(content.pop(0)), headers, url)

    monkeypatch.setattr("urllib.request.urlopen", answer)
    with pytest.raises(UserError, match=r"cannot fetch the MUSIQ weights .*only 4 out of 8 bytes"):
        weights.download("musiq")
    assert weights.find("musiq", {}) is None
    path = weights.download("musiq")
    assert [file.read_bytes() for file in path.parent.iterdir()] == [b"complete"]
    with pytest.raises(UserError, match=r"spaq_ckpt\.npz does not hold MUSIQ .*; delete it and fetch it again"):
        weights.read(path, "musiq")


def test_what_cannot_be_fetched_is_one_line_and_leaves_nothing(released, tmp_path) -> None:
    released.write_bytes(released.read_bytes()[:-1])
    for name, reason in (("lpips_trunk", "invalid hash value"), ("raft", "No such file"), ("dinov3", "HF_HUB_OFFLINE")):
        with pytest.raises(UserError, match=rf"cannot fetch .*{reason}.*--weights {name}=PATH"):
            weights.download(name)
        assert weights.find(name, {}) is None
    assert not [path for path in (tmp_path / "torch").rglob("*") if path.is_file()]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("load", "network", "file"),
    [
        (Raft, "raft", "raft"),
        (Dinov3, "dinov3", "dinov3"),
        (Lpips, "lpips_trunk", "alexnet"),
        (Musiq, "musiq", "musiq"),
    ],
)
def test_a_bad_file_is_one_clear_line(load, network: str, file: str, random_weights, tmp_path) -> None:
    whole = torch.load(random_weights(file))
    last = max(whole)

    def says(name: str, content: object) -> str:
        if isinstance(content, bytes):
            (tmp_path / name).write_bytes(content)
        elif content is not None:
            torch.save(content, tmp_path / name)
        with pytest.raises(UserError) as caught:
            load(tmp_path / name)
        assert "\n" not in str(caught.value)
        return str(caught.value)

    refused = f"does not hold {weights.SOURCES[network].name}"
    assert "no file" in says("absent.pth", None)
    assert refused in says("short.pth", random_weights(file).read_bytes()[:100_000])
    assert refused in says("object.pth", {"a": Path("x")})  # more than tensors: not unpickled
    assert "it is not a dictionary of tensors" in says("list.pth", [torch.zeros(3)])
    assert refused in says("other.pth", {"conv1.weight": torch.zeros(64, 3, 7, 7)})
    less = {name: tensor for name, tensor in whole.items() if name != last}
    assert f"it has no {last.removeprefix('opt/target/')}" in says("less.pth", less)
    assert "unknown tensor" in says("more.pth", whole | {f"{last}.more": torch.zeros(3)})
    assert "has shape" in says("shape.pth", whole | {last: torch.zeros(3, 1, 1, 1, 1)})
    assert "is damaged" in says("vit-00000000.pth", whole)


def test_fetch_names_the_licence_before_the_download(monkeypatch, capsys) -> None:
    announced = []
    monkeypatch.setattr(weights, "download", lambda _: announced.append(capsys.readouterr().err))
    weights.find("dinov3", {}, fetch=True)
    assert "DINOv3 License" in announced[0]


def test_fetch_names_all_sizes_first_and_only_needs_the_papers_networks(released, monkeypatch, capsys) -> None:
    announced, download = [], weights.download

    def noting(name: str) -> Path:
        announced.append(capsys.readouterr().err)
        return download(name)

    monkeypatch.setattr(weights, "download", noting)
    fetched = weights.fetch_missing(["qwen_vl", "lpips_trunk"], {})
    assert fetched["lpips_trunk"].is_file()
    assert announced[0].splitlines() == [
        "downloading AlexNet (244 MB), for lpips",
        "downloading Qwen2.5-VL-7B (17 GB), for prompt_match",
    ]
    assert str(fetched["qwen_vl"]).startswith("cannot fetch the Qwen2.5-VL-7B")
    assert weights.fetch_missing(["lpips_trunk"], {}) == {}
    with pytest.raises(UserError, match="cannot fetch the RAFT-large weights"):
        weights.fetch_missing(["raft"], {})
