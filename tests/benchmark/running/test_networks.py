"""The command decides which networks measure, and never a cache. A network that cannot be had rules out a pass."""

import json
import socket
import time
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.features import weights, weights_sources
from pdmd.benchmark.judging.gate_files import parse_gates
from pdmd.benchmark.results.causes import causes_of
from pdmd.benchmark.running import networks
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.suites import get_suite
from pdmd.errors import UserError
from pdmd.media import write_png, write_video
from tests.support.film_clips import film
from tests.support.older_results import as_of_0_18
from tests.support.optional_networks import stand_ins_that_fail

pytestmark = pytest.mark.usefixtures("usual_networks")
NO_CONNECTION = {("dinov2", "download"): UserError("no connection")}


@pytest.fixture
def failing(tmp_path, monkeypatch) -> dict[tuple[str, str], Exception]:
    """Stand-ins for the networks, which seem to be online, and the folders `base` and `student` of a sound student."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(weights, "_out_of_reach", lambda sources: {})
    for number, name in enumerate("abcd"):
        scene = film(number)[0, :64]
        frames = np.stack([scene[:, 3 * frame : 3 * frame + 64] for frame in range(5)])
        write_video(Path("base", f"{name}.mp4"), frames, 16)
        write_video(Path("student", f"{name}.mp4"), frames - (frames > 0).astype(np.uint8), 16)
    return stand_ins_that_fail(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("suite", "domain", "device", "settings", "expected"),
    [
        ("motion", "open", "cpu", {}, "dinov2"),
        ("motion", "open", "cuda", {}, "raft dinov2"),
        ("diversity", "open", "cpu", {}, "dinov3 dinov2 lpips_trunk"),
        ("motion", "sprites", "cuda", {}, ""),
        ("diversity", "sprites", "cuda", {}, ""),
        ("motion", "open", "cuda", {"flow": "dis-2", "without": "content"}, ""),
        ("motion", "open", "cpu", {"flow": "raft"}, "raft dinov2"),
        ("motion", "open", "cpu", {"fetch": True}, "raft dinov2 musiq"),
        ("motion", "open", "cuda", {"fetch": True}, "raft dinov2 qwen_vl musiq"),
        ("motion", "open", "cpu", {"weights": {"musiq": __file__}}, "dinov2 musiq"),
    ],
)
def test_the_command_chooses_the_networks(suite, domain, device, settings, expected, tmp_path, monkeypatch) -> None:
    request = Request(get_suite(suite), [], tmp_path, **settings)
    folder = SampleFolder(tmp_path, suite, "m", domain, (), seeds=2)
    for cached in None, tmp_path:
        monkeypatch.setattr(weights, "_cached", lambda source, cached=cached: cached)
        assert networks.chosen_networks(request, [folder], None, device) == expected.split()


def test_a_required_gate_asks_for_its_network(tmp_path) -> None:
    request = Request(get_suite("motion"), [], tmp_path, without="content")
    folder = SampleFolder(tmp_path, "motion", "m", "open", ())
    for optional, expected in ("", ["musiq"]), ("optional = true", []):
        gates = parse_gates(f"[gate.imaging_quality]\nmargin = 0.1\n{optional}".encode(), "gates.toml")
        assert networks.chosen_networks(request, [folder], gates, "cpu") == expected


def test_a_usual_network_is_downloaded_without_a_flag(failing, capfd) -> None:
    comparison = pdmd.compare("base", "student")
    assert comparison.passed
    assert "content" in comparison.compared
    errors = capfd.readouterr().err
    assert errors.count("DINOv2 ViT-S/14 (88 MB)") == 1
    assert "warning" not in errors


@pytest.mark.parametrize("stage", ["download", "load", "run"])
def test_a_network_that_cannot_be_had_rules_out_a_pass_until_it_is_waived(stage: str, failing, cli, capfd) -> None:
    failing["dinov2", stage] = UserError("no connection")
    comparison = pdmd.compare("base", "student", out="out")
    assert comparison.verdict == "undecided"
    assert "optical_flow_dis" in comparison.compared
    assert "DINOv2" in comparison.summary[0]
    assert "--without content" in capfd.readouterr().err

    assert cli("compare", "out/base", "out/student") == 1
    assert "--without content" in " ".join(capfd.readouterr().out.split())
    for sides in ("out/base", "out/student"), ("out/base", "student"), ("base", "student"):
        assert cli("compare", *sides, "--without=content", "--flow=dis-2") == 0
        printed = "".join(capfd.readouterr())
        assert not any(word in printed for word in ("warning", "DINOv2", "--fetch", "not checked"))
        assert printed.count("RAFT") == 1  # in the line on the paper's metrics that did not run


def test_a_base_that_could_not_get_its_network_has_to_be_measured_again(failing) -> None:
    failing |= NO_CONNECTION
    pdmd.compare("base", "student", out="offline")
    failing.clear()
    comparison = pdmd.compare("offline/base", "student")
    assert comparison.verdict == "undecided"
    assert "the base" in comparison.summary[0]


def test_what_a_stored_base_lacks_is_waived(failing, capfd) -> None:
    """That includes a network that has failed in version 0.17.0, which did not record it as unavailable."""
    failing |= NO_CONNECTION
    pdmd.compare("base", "student", out="earlier")
    file = Path("earlier/base/result.json")
    result = json.loads(file.read_text())
    del as_of_0_18(result)["causes"]["unavailable"]
    file.write_text(json.dumps(result))
    capfd.readouterr()
    comparison = pdmd.compare(file, "student")
    assert comparison.passed
    assert not comparison.caveats
    assert "DINOv2" not in capfd.readouterr().err
    assert pdmd.compare(file, "earlier/student").passed


def test_a_stored_base_asks_for_its_networks_or_the_run_is_refused(failing, cli, capfd) -> None:
    pdmd.compare("base", "student", out="full", fetch=True, flow="dis-2")
    assert {"content", "imaging_quality"} <= set(pdmd.compare("full/base", "student").compared)

    failing["musiq", "download"] = UserError("no connection")
    capfd.readouterr()
    assert cli("compare", "full/base", "student", "--out=refused") == 2
    assert "--without imaging_quality" in capfd.readouterr().err.splitlines()[-1]
    assert not list(Path("refused").rglob("result.json"))
    waived = pdmd.compare("full/base", "student", without="imaging_quality")
    assert waived.passed
    assert not waived.caveats


def test_dis_stands_in_for_raft_but_only_flow_makes_that_a_pass(failing, monkeypatch) -> None:
    def download(name: str, source: object) -> Path:
        raise UserError("no connection")

    monkeypatch.setattr(weights, "download", download)
    comparison = pdmd.compare("base", "student", out="out", fetch=True, without=["content", "imaging_quality"])
    assert comparison.verdict == "undecided"
    assert causes_of(comparison.results.student.result).unavailable == ("raft",)
    assert pdmd.compare("out/base", "student", without="content").verdict == "undecided"
    assert pdmd.compare("out/base", "out/student", flow="dis-2").passed
    with pytest.raises(UserError, match="no connection"):
        pdmd.compare("base", "student", flow="raft", without="content")


def test_without_torch_the_secondary_networks_are_waived(failing, monkeypatch, capfd) -> None:
    pdmd.compare("base", "student", out="full")
    failing |= NO_CONNECTION
    monkeypatch.setattr(weights, "find_spec", lambda name: None)
    for base in "base", "full/base":
        assert pdmd.compare(base, "student").passed
    assert "warning" not in capfd.readouterr().err


@pytest.mark.parametrize("without", [[], ["lpips", "dinov3_similarity", "content"]])
def test_seeds_that_are_one_picture_turned_and_flipped_do_not_pass(without: list[str], cli, tmp_path) -> None:
    """Thumbnails take them for eight different pictures. The tests are offline, so no network can be had."""
    for prompt, animal in enumerate(["cat", "dog", "cow", "hen", "pig", "ant"]):
        coarse = np.random.default_rng(prompt).integers(0, 256, (9, 6, 6, 3), np.uint8)
        pictures = coarse.repeat(12, 1).repeat(12, 2)
        for seed in range(8):
            turned = np.rot90(pictures[8, :, :: 1 if seed < 4 else -1], seed)
            write_png(tmp_path / "base" / f"{animal}_seed{seed}.png", pictures[seed])
            write_png(tmp_path / "student" / f"{animal}_seed{seed}.png", turned.copy())
    assert cli("compare", "base", "student", "--json=answer.json", *(f"--without={name}" for name in without)) == 1
    assert json.loads(Path("answer.json").read_text())["verdict"] == "undecided"


def test_an_offline_machine_does_not_wait(monkeypatch) -> None:
    """The server takes the connection and never answers, as a firewall may."""
    monkeypatch.setattr("pdmd.io.network.download.PATIENCE", 0.2)
    monkeypatch.setattr(weights, "download", lambda name, _: pytest.fail(f"{name} was requested"))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    assert "HF_HUB_OFFLINE" in str(weights.fetch_missing(["raft"], {}, insists=False)["raft"])
    with socket.create_server(("127.0.0.1", 0)) as server:
        monkeypatch.setattr(weights_sources, "TORCH_HUB_URL", f"http://127.0.0.1:{server.getsockname()[1]}/")
        monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", False)
        start = time.monotonic()
        errors = weights.fetch_missing(["raft", "lpips_trunk"], {}, insists=False)
    assert time.monotonic() - start < 10
    assert all("no answer" in str(errors[name]) for name in ("raft", "lpips_trunk"))
