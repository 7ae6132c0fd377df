"""--without keeps a network from being downloaded or run, and waives its gates unless they are required."""

from pathlib import Path

import pytest

import pdmd
from pdmd.benchmark.features import weights
from pdmd.benchmark.features.without import networks_left_out
from pdmd.errors import UserError
from tests.support.optional_networks import BENCH, missing_in, stand_ins_that_fail

WITHOUT = "--without=prompt_match"


@pytest.fixture
def downloaded(monkeypatch, tmp_path) -> list[str]:
    stand_ins_that_fail(tmp_path, monkeypatch)
    names: list[str] = []
    monkeypatch.setattr(weights, "download", lambda name, _: names.append(name) or tmp_path / name)
    return names


def printed(capfd) -> str:
    return " ".join("".join(capfd.readouterr()).split())


@pytest.mark.parametrize(
    ("metric", "advice"),
    [
        ("qwen_vl", "--without prompt_match"),
        ("prompt_macth", "prompt_match"),
        ("optical_flow", "--flow dis-2"),
        ("sharpness", "no download"),
    ],
)
def test_a_name_that_cannot_be_left_out_gets_advice(metric: str, advice: str) -> None:
    with pytest.raises(UserError, match=advice):
        networks_left_out([metric])


def test_doctor_skips_the_network(downloaded, cli, capfd) -> None:
    assert cli("doctor", "--fetch=qwen_vl", "--fetch=musiq", WITHOUT) == 0
    assert downloaded == ["musiq"]
    assert "17 GB" in printed(capfd)


@pytest.mark.integration
def test_the_dry_run_names_the_option_and_follows_it(downloaded, cli, capfd) -> None:
    assert cli(*BENCH, "--dry-run") == 0
    assert "--without imaging_quality" in printed(capfd)
    assert cli(*BENCH, "--dry-run", "--without=imaging_quality") == 0
    assert "MUSIQ" not in printed(capfd)


@pytest.mark.integration
def test_a_network_is_left_out_but_no_required_gate_is_lost(downloaded, cli, capfd) -> None:
    assert cli(*BENCH, WITHOUT) == 0
    assert sorted(downloaded) == ["dinov2", "musiq"]
    assert "--without prompt_match" in missing_in("out/my-same")["prompt_match"]
    assert cli("compare", "out/my-make", "out/my-same", WITHOUT) == 0
    assert "no effect" not in printed(capfd)

    # A gate that the user insists on is refused before the work, and also for stored results.
    Path("gates.toml").write_text("[gate.prompt_match]\nmargin = 0.1\n[gate.sharpness]\nmargin = 0.3\n")
    for command in ["compare", "out/my-make", "out/my-same"], [*BENCH, WITHOUT, "--out=refused"]:
        assert cli(*command, "--gates=gates.toml") == 2
        assert "--without prompt_match" in printed(capfd)

    # By default the network runs. The option waives it even against a base that has its metric.
    Path("sampled").unlink()
    assert cli(*BENCH, "--out=full") == 0
    assert "qwen_vl" in downloaded
    assert "add --without" in printed(capfd)
    assert cli("compare", "full/my-make", "out/my-same") == 0
    assert pdmd.compare("full/my-make", "out/my-same/media", without="prompt_match", fetch=True, limit=4).passed
