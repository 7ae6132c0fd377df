"""Where weights are found, and that a damaged file of the hub's cache is noticed."""

import dataclasses
import json
import pickle
import re
import zipfile
from pathlib import Path
from typing import get_type_hints

import huggingface_hub.constants
import pytest
import torch
from safetensors.torch import save_file

from pdmd.benchmark.commands.benching.options import Options
from pdmd.benchmark.features import weights, weights_file, weights_sources
from pdmd.benchmark.features.dino import Dinov3
from pdmd.benchmark.features.lpips import Lpips
from pdmd.benchmark.features.musiq import Musiq
from pdmd.benchmark.features.raft import Raft
from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.io.libraries.installed import is_before
from tests.support.hub import PAGE, serving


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
    assert torch.equal(weights_file.read(path, "dinov3").tensors["a"], torch.arange(1000.0))
    content = bytearray(path.read_bytes())
    content[-1] ^= 1
    path.resolve().write_bytes(content)
    with pytest.raises(UserError, match=r"is damaged .* delete .*blobs.* and download it again$"):
        weights_file.read(path, "dinov3")


def test_a_folder_holds_one_file_of_weights(tmp_path) -> None:
    with pytest.raises(UserError, match="holds 0 weights files"):
        weights_file.read(tmp_path, "dinov3")
    save_file({"a": torch.zeros(3)}, tmp_path / "one.safetensors")
    assert weights_file.read(tmp_path, "dinov3").path.name == "one.safetensors"
    torch.save({"b": torch.zeros(3)}, tmp_path / "two.pth")
    with pytest.raises(UserError, match="holds 2 weights files, not one; use a ViT-S"):
        weights_file.read(tmp_path, "dinov3")
    save_file({"c": torch.zeros(3)}, tmp_path / "model.safetensors")
    assert set(weights_file.read(tmp_path, "dinov3").tensors) == {"c"}


def test_the_overview_says_where_weights_are_or_how_to_get_them(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("TORCH_HOME", str(tmp_path))
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path / "hf"))
    raft = tmp_path / "hub" / "checkpoints" / str(weights.SOURCES["raft"].torch_file)
    raft.parent.mkdir(parents=True)
    torch.save({}, raft)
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
    monkeypatch.setattr(weights_sources, "TORCH_HUB_URL", folder.as_uri() + "/")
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


def test_a_page_in_the_cache_is_not_called_ok_and_fetch_replaces_it(released) -> None:
    path = weights.find("lpips_trunk", {}, fetch=True)
    for fetch in (lambda: weights.find("lpips_trunk", {}, True)), (lambda: weights.fetch_missing(["lpips_trunk"], {})):
        path.write_bytes(PAGE)
        assert re.search(r"bad +lpips_trunk.*\n.* is a web page.*--fetch lpips_trunk", "\n".join(weights.overview()))
        fetch()
        assert sha256(path) == sha256(released)


def test_the_suggested_command_fetches_one_network(released, cli, refused, capfd) -> None:
    assert "did you mean 'dinov2'" in refused("doctor", "--fetch", "dino2")
    assert cli(*weights.fetch_command("lpips_trunk").split()[1:]) == 0
    assert capfd.readouterr().out.splitlines()[-1] == str(weights.find("lpips_trunk", {}))


def test_only_a_file_that_pdmd_fetches_is_to_be_deleted(tmp_path, monkeypatch) -> None:
    """A sound file of another network in a library's cache belongs to another program."""
    monkeypatch.setenv("TORCH_HOME", str(tmp_path))
    default = tmp_path / "hub" / "checkpoints" / "spaq_ckpt.npz"
    default.parent.mkdir(parents=True)
    default.write_bytes(b"a proxy's page")
    with pytest.raises(UserError, match=r"not hold MUSIQ .*; delete it and fetch it again: pdmd doctor --fetch musiq"):
        weights_file.read(default, "musiq")

    resnet = {"conv1.weight": torch.zeros(3)}
    torch.save(resnet, default.with_name("resnet.pth"))
    for file in default, default.with_name("resnet.pth"), hub_cache(tmp_path / "hf", "timm/resnet", resnet):
        with pytest.raises(UserError, match=r"does not hold LPIPS trunk .*; use torchvision's alexnet"):
            Lpips(file)


def test_a_legacy_file_is_not_called_another_network(tmp_path, monkeypatch) -> None:
    """torch 2.16 reads only zip files with `weights_only`, and torchvision's file of VGG-16 is none."""
    file, load = tmp_path / "vgg16.pth", torch.load
    torch.save({"a": torch.zeros(3)}, file, _use_new_zipfile_serialization=False)
    if is_before("torch", "2.16"):
        assert set(weights_file.read(file, "lpips_trunk").tensors) == {"a"}

    def load_only_zip(source, **options):
        if not zipfile.is_zipfile(source):
            raise pickle.UnpicklingError("not a zip file")
        return load(source, **options)

    monkeypatch.setattr(torch, "load", load_only_zip)
    with pytest.raises(UserError, match=r"has the format from before torch 1\.6.* timm/vgg16\.tv_in1k"):
        weights_file.read(file, "lpips_trunk")


def test_what_cannot_be_fetched_is_one_line_and_leaves_nothing(released, tmp_path) -> None:
    released.write_bytes(released.read_bytes()[:-1])
    for name, reason in (("lpips_trunk", "sha256 starts"), ("raft", "No such file"), ("dinov3", "HF_HUB_OFFLINE")):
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
    monkeypatch.setattr(weights, "download", lambda *_: announced.append(capsys.readouterr().err))
    weights.find("dinov3", {}, fetch=True)
    assert "DINOv3 License" in announced[0]


def test_one_line_names_all_sizes_before_the_first_download(released, monkeypatch, capsys) -> None:
    announced, download = [], weights.download

    def noting(name: str, source: weights_sources.WeightsSource) -> Path:
        announced.append(capsys.readouterr().err)
        return download(name, source)

    monkeypatch.setattr(weights, "download", noting)
    weights.fetch_missing(["qwen_vl", "lpips_trunk"], {})
    (line,) = announced[0].splitlines()
    assert "AlexNet (244 MB), Qwen2.5-VL-7B (17 GB)" in line
    assert "--without prompt_match" in line
    assert weights.fetch_missing(["lpips_trunk"], {}) == {}


def test_a_failed_download_does_not_stop_the_others(released) -> None:
    """Only AlexNet is on a server. It comes after a network that fails."""
    fetched = weights.fetch_missing(["raft", "lpips_trunk", "dinov2"], {})
    assert fetched["lpips_trunk"] == weights.find("lpips_trunk", {})
    assert all(isinstance(fetched[name], UserError) for name in ("raft", "dinov2"))


def test_the_doctor_fetches_the_others_too(released, cli, capfd) -> None:
    assert cli("doctor", "--fetch=raft", "--fetch=lpips_trunk", "--fetch=dinov2") == 2
    out, err = capfd.readouterr()
    assert out.splitlines() == [str(weights.find("lpips_trunk", {}))]
    assert "--weights raft=PATH" in err.splitlines()[-1]
    assert "--weights dinov2=PATH" in err.splitlines()[-1]


def test_vgg_is_offered_if_alexnet_cannot_be_downloaded_but_never_taken(released, tmp_path) -> None:
    released.unlink()
    hub_cache(tmp_path / "hf", weights_sources.VGG_REPOSITORY, {"a": torch.zeros(3)})
    assert weights.find("lpips_trunk", {}) is None
    with pytest.raises(UserError, match=r"less sensitive.*: --weights lpips_trunk=timm/vgg16\.tv_in1k"):
        weights.find("lpips_trunk", {}, fetch=True)


def test_a_repositorys_name_is_downloaded_once(tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.chdir(tmp_path)
    named = {"lpips_trunk": Path("timm/vgg16.tv_in1k")}
    Path("files").mkdir()
    save_file({"a": torch.arange(100.0)}, "files/model.safetensors")
    with serving(tmp_path / "cache") as hub:
        hub.publish("timm/vgg16.tv_in1k", Path("files"))
        weights.check_paths(named)
        file = weights.fetch_missing(["lpips_trunk"], named)["lpips_trunk"]
        assert "downloading VGG-16 (553 MB)" in capsys.readouterr().err
        hub.requests.clear()
        assert weights.find("lpips_trunk", named) == weights.find("lpips_trunk", named, fetch=True) == file
        assert not hub.requests

        file.write_bytes(file.read_bytes()[:-1])
        with pytest.raises(UserError, match=r"fetch it again: --weights lpips_trunk=timm/vgg16\.tv_in1k$"):
            weights_file.read(file, "lpips_trunk")

        named["lpips_trunk"].mkdir(parents=True)  # a local folder of that name wins
        assert weights.find("lpips_trunk", named, fetch=True) == named["lpips_trunk"]


def test_a_repositorys_name_needs_the_hubs_library(monkeypatch) -> None:
    """The light install measures LPIPS without it."""
    for module in "pdmd.benchmark.features.weights", "pdmd.io.libraries.requirements":
        monkeypatch.setattr(f"{module}.version_of", lambda package: None)
    with pytest.raises(UserError, match=r"needs huggingface-hub, which is not installed; run: pip install"):
        weights.download("lpips_trunk", weights_sources.VGG)
