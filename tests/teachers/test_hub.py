"""Models by their id, from a hub on this machine: a failure is never taken for an absent file, and a commit is kept."""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from diffusers import DDPMPipeline, DDPMScheduler, UNet2DModel, WanPipeline
from huggingface_hub import constants
from safetensors.torch import save_file

from pdmd.benchmark.features import weights
from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.io.files import identity_without_path
from pdmd.io.network.hub import HubError
from pdmd.sample import load_model
from pdmd.teachers import Lora
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.sources.download import small_files
from pdmd.teachers.sources.find import find_model
from pdmd.train.memory.sizes import find_size
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.hub import CUT, GATE, Hub, close_session, serving
from tests.support.versions import needs

MODEL = "maker/model"
SETTINGS = "generator_steps=1", "batch=1", "accumulate=1", "steps=1", "probe_every=0", "prompt_count=1", "ema=0"
TRAIN = "train", "--method=trajectory", "--teacher", MODEL, *(f"--set={setting}" for setting in SETTINGS)
#: Each fault, and the words that name it.
FAULTS = {429: "429", 503: "503", GATE: "gated", CUT: "the connection broke"}


@pytest.fixture
def hub(tmp_path) -> Iterator[Hub]:
    with serving(tmp_path / "cache") as hub:
        yield hub


def unet(folder: Path) -> Path:
    blocks = {"block_out_channels": [16], "down_block_types": ["DownBlock2D"], "up_block_types": ["UpBlock2D"]}
    net = UNet2DModel(8, layers_per_block=1, norm_num_groups=1, add_attention=False, **blocks)
    DDPMPipeline(net, DDPMScheduler(clip_sample=False)).save_pretrained(folder)
    return folder


def sharded(whole: Path, folder: Path) -> Path:
    WanPipeline.from_pretrained(whole).save_pretrained(folder, max_shard_size="8KB")
    shutil.copy(whole / "pdmd.json", folder)
    assert len(list(folder.glob("transformer/*.safetensors"))) > 1
    return folder


def outcome(run: Path) -> dict[str, object]:
    """A run's settings, and its student's files."""
    files = {file.name: file.read_bytes() for file in (run / "student").glob("*.*")}
    sums = (run / "student" / "SHA256SUMS").read_text()
    return files | {"sums": sums, "config": json.loads((run / "config.json").read_text())["config"]}


@pytest.mark.long
@pytest.mark.parametrize("build", [unet, tiny_pipelines.wan])
def test_each_request_of_a_training_fails_in_turn(hub, tmp_path, cli, capfd, build) -> None:
    """The run gives the same student, or exits with 2 and the cause. When it is repeated, it gives the same student."""
    hub.publish(MODEL, build(tmp_path / "files"))
    assert cli(*TRAIN, "--out", "sound") == 0
    expected, requests = outcome(tmp_path / "sound"), list(hub.requests)
    assert len(requests) == len(set(requests)) > 8  # nothing is asked twice
    for request in requests:
        for fault, cause in FAULTS.items():
            shutil.rmtree(tmp_path / "cache")
            hub.faults = {f"^{re.escape(request)}$": fault}
            capfd.readouterr()
            code = cli(*TRAIN, "--out", "run")
            hub.faults = {}
            if code:
                assert code == 2
                assert cause in capfd.readouterr().err.splitlines()[-1], (request, fault)
                assert cli(*TRAIN, "--out", "run") == 0
            assert outcome(tmp_path / "run") == expected, (request, fault)
            shutil.rmtree(tmp_path / "run")


def test_a_failure_does_not_choose_the_default_recipe(hub, tmp_path) -> None:
    """It has eight times the learning rate of that for Stable Diffusion."""
    folder = stock_pipelines.save(stock_pipelines.sd15, tmp_path / "sd")
    hub.publish(MODEL, folder)
    for faults in {"scheduler_config": 429}, {"": 503}:  # the second finds what the first left in the cache
        hub.faults = faults
        with pytest.raises(UserError, match=r"the hub answered (429|503)"):
            make_config(teacher=MODEL)
    hub.faults = {}
    assert make_config(teacher=MODEL).lr_width == make_config(teacher=str(folder)).lr_width != 5120


@pytest.mark.parametrize(
    ("name", "faults", "message"),
    [
        ("maker/other", {}, "no public model on the hub"),
        (f"{MODEL}@v2", {}, "no such branch, tag or commit"),
        (MODEL, {"": GATE}, "it is gated; accept its terms at .*maker/model"),
        (MODEL, {"": 404}, "cannot get maker/model: the hub answered 404"),
        (MODEL, {}, "has no model_index.json"),
    ],
)
def test_what_the_hub_refuses_is_one_line(hub, tmp_path, cli, capfd, name, faults, message) -> None:
    (tmp_path / "lora").mkdir()
    (tmp_path / "lora" / "lora.safetensors").write_bytes(b"weights")
    hub.publish(MODEL, tmp_path / "lora")
    hub.faults = faults
    for command in ("train", "--teacher", name), ("sample", name, "--prompt", "a cross"):
        assert cli(*command) == 2
        assert re.search(message, capfd.readouterr().err.splitlines()[-1])


def test_a_hub_id_its_snapshot_and_a_copy_are_one_model(hub, wan_folder, tmp_path) -> None:
    """Also with weights that exist only in half precision, and with files that are not loaded."""
    folder = shutil.copytree(wan_folder, tmp_path / "copy")
    for file in list(folder.glob("*/*.safetensors")):
        shutil.copy(file, file.with_suffix(".bin"))
        file.rename(file.with_suffix(".fp16.safetensors"))
    hub.publish(MODEL, folder)
    teacher = load_teacher(MODEL)
    assert not [request for request in hub.requests if request.endswith(".bin")]
    for other in teacher.folder, folder:
        assert identity_without_path(load_teacher(str(other)).identity()) == identity_without_path(teacher.identity())


def test_a_new_process_finds_a_model(hub, tmp_path) -> None:
    """huggingface_hub imports its parts lazily, and the other tests have imported them all."""
    commit = hub.publish(MODEL, unet(tmp_path / "files"))
    hub.mirror, hub.faults = True, {"/api/": 404}
    program = f"from pdmd.teachers.sources.find import find_model; print(find_model({MODEL!r}).downloaded().pin)"
    env = os.environ | {"HF_ENDPOINT": constants.ENDPOINT, "HF_HUB_OFFLINE": "0", "HF_HUB_CACHE": str(tmp_path / "new")}
    env |= {"HF_HUB_DISABLE_IMPLICIT_TOKEN": "1", "HF_HUB_DISABLE_TELEMETRY": "1"}
    done = subprocess.run([sys.executable, "-c", program], env=env, capture_output=True, text=True)
    assert done.stdout == f"{MODEL}@{commit}\n", done.stderr


@pytest.mark.integration
def test_a_mirror_without_a_listing_serves_the_same_model(hub, wan_folder, tmp_path) -> None:
    folder = sharded(wan_folder, tmp_path / "files")
    hub.publish(MODEL, folder)
    hub.mirror, hub.faults = True, {"/api/": 404}
    assert identity_without_path(load_model(MODEL).identity) == identity_without_path(load_model(str(folder)).identity)


def test_what_the_small_files_show_is_refused_before_the_weights(hub, wan_folder, tmp_path) -> None:
    folder = shutil.copytree(wan_folder, tmp_path / "odd")
    (folder / "pdmd.json").write_text('{"height": 40}')
    hub.publish(MODEL, folder)
    with pytest.raises(UserError, match="not multiples of 16"):
        load_teacher(MODEL)
    assert not [request for request in hub.requests if request.endswith(".safetensors")]


def test_a_commit_that_is_gone_is_not_blamed_for_the_next_error(monkeypatch) -> None:
    """The causes of an error decide whether its request is repeated, and what the user is told."""

    def look_up(name: str, **_: object) -> None:
        if "@" not in name:
            raise ConnectionError
        error = HubError("no such commit")
        error.status = 404
        raise error

    monkeypatch.setattr("pdmd.io.network.hub.look_up", look_up)
    with pytest.raises(ConnectionError) as raised:
        small_files(MODEL, f"{MODEL}@{'a' * 40}")
    assert raised.value.__context__ is None


@pytest.mark.integration
def test_later_commands_use_the_commit_of_the_run(hub, wan_folder, tmp_path, cli, capfd) -> None:
    folder = shutil.copytree(wan_folder, tmp_path / "files")
    pin = f"{MODEL}@{hub.publish(MODEL, folder)}"
    assert cli(*TRAIN, "--out", "run") == 0
    (file,) = folder.glob("transformer/*.safetensors")
    file.write_bytes(file.read_bytes()[:-4] + bytes(4))
    hub.publish(MODEL, folder)
    shutil.rmtree(tmp_path / "cache")
    assert cli("train", "--resume", "--out", "run", "--set", "generator_steps=2") == 0
    assert find_model("run").base.pin == find_model(pin).pin == pin != find_model(MODEL).pin
    assert (
        cli(
            "bench",
            "--model=run",
            "--with-teacher",
            "--report-only",
            "--limit=1",
            "--steps=1",
            "--batch-size=1",
            "--quiet",
        )
        == 0
    )
    result = json.loads((tmp_path / "bench/motion/model/result.json").read_text())
    assert result["generation"]["model"]["hub"] == pin
    assert cli("export", "run", "lora", "--format=lora") == 0
    assert f"({MODEL!r}, revision={pin.partition('@')[2]!r}, " in (tmp_path / "lora/README.md").read_text()

    del hub.commits[pin.partition("@")[2]]  # the owner has rewritten the history
    shutil.rmtree(tmp_path / "cache")
    with pytest.raises(UserError, match="a LoRA for a different base"):
        load_model("run")
    assert f"the hub no longer has {pin}" in capfd.readouterr().err


def test_the_cache_serves_only_if_it_has_all_that_is_needed(hub, wan_folder, tmp_path, monkeypatch, capfd) -> None:
    folder = shutil.copytree(wan_folder, tmp_path / "files")
    hub.publish(MODEL, folder)
    find_size(MODEL)
    hub.faults = {"": 503}
    with pytest.raises(UserError, match=r"the cache lacks the weights of .*the hub answered 503"):
        load_teacher(MODEL)
    hub.faults = {}
    identity = load_teacher(MODEL).identity()
    hub.publish(MODEL, folder)
    find_size(MODEL)  # a dry run gets no weights of the new commit, so it must not hide the old one
    for status in 403, 404, 503:
        hub.faults = {"": status}
        assert load_teacher(MODEL).identity() == identity
        assert re.search(f"{status}.*using commit .* from the cache", capfd.readouterr().err)
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    assert load_teacher(MODEL).identity() == identity
    assert "warning" not in capfd.readouterr().err


def test_only_a_model_that_is_not_cached_whole_waits_for_the_hub(hub, wan_folder, capfd) -> None:
    hub.publish(MODEL, wan_folder)
    find_model(MODEL)  # gets no weights
    for is_cached in False, True:
        hub.faults = {"/api/": [429]}
        find_model(MODEL).downloaded()
        assert bool(re.search("429.*from the cache", capfd.readouterr().err)) == is_cached


def test_a_cached_model_loads_although_the_proxy_cannot_be_used(hub, wan_folder, capfd) -> None:
    hub.publish(MODEL, wan_folder)
    find_model(MODEL).downloaded()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("no_proxy", "")
        patch.delenv("NO_PROXY")
        patch.setenv("http_proxy", hub.address.replace("http", "socks"))
        close_session()
        find_model(MODEL).downloaded()
    assert re.search("http_proxy.*from the cache", capfd.readouterr().err)


@pytest.mark.integration
def test_a_student_is_known_by_its_id(hub, tiny, tmp_path, monkeypatch) -> None:
    """A fully fine-tuned student, and LoRA files whose base is on the hub, too, with its weights in several files."""
    hub.publish(MODEL, sharded(tiny("wan2.2"), tmp_path / "base"))
    teacher = load_teacher(MODEL)
    for kind in "full", "lora":
        nets = [teacher.network(1.0 - k, Lora(f"expert_{k}", 1, 1, 0) if kind == "lora" else None) for k in range(2)]
        (tmp_path / kind).mkdir()
        save_student(teacher, nets, (1.0, 0.5, 0.0), [0, 1], tmp_path / kind)
        hub.publish(f"me/{kind}", tmp_path / kind)
    for offline in False, True:
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", offline)
        for name in "me/full", "me/lora":
            identity, as_teacher = load_model(name).identity, load_teacher(name)
            assert (identity["kind"], identity["steps"]) == ("student", 2)
            assert (as_teacher.steps, as_teacher.guidance, as_teacher.spec) == (2, 1.0, name)
            assert find_size(name).pixels == 5 * 32 * 48


@pytest.mark.long
def test_a_stock_pipeline_on_the_hub_takes_settings_from_a_folder(hub, tmp_path) -> None:
    hub.publish(MODEL, stock_pipelines.save(stock_pipelines.sd15, tmp_path / "sd"))
    settings = {"base": MODEL, "call": {"height": 64, "width": 32, "guidance_scale": 2}}
    (tmp_path / "pdmd.json").write_text(json.dumps(settings))
    teacher = load_teacher(str(tmp_path))
    assert (teacher.guidance, teacher.spec, find_size(str(tmp_path)).pixels) == (2.0, MODEL, 2048)


@needs("qwen_vl")
def test_half_of_a_metrics_network_does_not_count_as_fetched(hub, tmp_path) -> None:
    (tmp_path / "judge").mkdir()
    for file in "config.json", "tokenizer.json":
        (tmp_path / "judge" / file).write_text("{}")
    save_file({}, tmp_path / "judge" / "model.safetensors")
    hub.publish(weights.SOURCES["qwen_vl"].repositories[0], tmp_path / "judge")
    hub.faults = {"tokenizer": 503}
    assert "503" in str(weights.fetch_missing(["qwen_vl"], {})["qwen_vl"])
    assert weights.find("qwen_vl", {}) is None
    hub.faults = {}
    assert weights.fetch_missing(["qwen_vl"], {}) == {"qwen_vl": weights.find("qwen_vl", {})}


@pytest.mark.parametrize(("setting", "expected"), [(None, None), ("0", "Bearer hf_secret")])
@pytest.mark.parametrize("lists_files", [True, False])
def test_a_mirror_gets_the_token_only_on_request(hub, wan_folder, monkeypatch, lists_files, setting, expected) -> None:
    monkeypatch.setenv("HF_TOKEN", "hf_secret")
    monkeypatch.setattr(constants, "HF_HUB_DISABLE_IMPLICIT_TOKEN", False)
    monkeypatch.delenv("HF_HUB_DISABLE_IMPLICIT_TOKEN", raising=False)
    if setting:
        monkeypatch.setenv("HF_HUB_DISABLE_IMPLICIT_TOKEN", setting)
    hub.publish(MODEL, wan_folder)
    hub.faults = {} if lists_files else {"/api/": 404}
    small_files(MODEL)
    assert hub.authorisations == {expected}
