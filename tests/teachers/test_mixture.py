"""The teacher `mixture` on the command line: what a run, `pdmd sample` and `pdmd bench` show of its modes."""

import shlex

import numpy as np
import pytest

from pdmd.media import read_video
from pdmd.sample import modes
from pdmd.teachers.families.mixture import WEIGHTS, Modes

SHORT = ("--set", "generator_steps=2", "--set", "batch=8", "--set", "pool=32", "--set", "probe_every=0")
DUE = tuple(weight / sum(WEIGHTS) for weight in WEIGHTS)


@pytest.fixture(autouse=True)
def few_samples(monkeypatch):
    monkeypatch.setattr(modes, "SAMPLES", 256)


def share_of(path, colour: str) -> float:
    """The share of a picture's pixels that have a colour."""
    rgb = [int(colour[i : i + 2], 16) for i in (1, 3, 5)]
    return float((read_video(path).frames[0] == np.array(rgb)).all(-1).mean())


def next_lines(out: str) -> list[str]:
    return [line.strip() for line in out.partition("next:\n")[2].splitlines()]


@pytest.mark.integration
def test_a_run_ends_with_its_metric_its_plot_and_commands_that_lead_to_a_comparison(tmp_path, cli, capsys):
    assert cli("train", "--teacher", "mixture", "--recipe", "mixture-paper", "--out", "runs/phased", *SHORT) == 0
    out = capsys.readouterr().out
    assert "samples: runs/phased/samples.png (" in out
    assert "% are in the wrong group)" in out
    assert share_of(tmp_path / "runs/phased/samples.png", modes.BLUE) > 0
    train, bench = next_lines(out)
    assert "--recipe mixture-paper" in train  # the same for both
    assert cli(*shlex.split(train)[1:], *SHORT) == 0
    assert next_lines(capsys.readouterr().out) == ["pdmd bench --model runs/sgts --model runs/phased"]
    assert cli(*shlex.split(bench)[1:]) == 0
    phased, usual, picture = capsys.readouterr().out.splitlines()
    assert phased.startswith("phased ")
    assert usual.startswith("sgts ")
    assert picture == "picture: bench/mixture/groups.png"
    assert (tmp_path / "bench/mixture/groups.png").is_file()


def test_sample_plots_a_mixture_without_a_prompt(tmp_path, cli):
    assert cli("sample", "mixture") == 0
    assert share_of(tmp_path / "sample.png", modes.BLUE) > 0
    assert cli("sample", "mixture", "--seed", 3, "--out", "dot.png") == 0
    assert read_video(tmp_path / "dot.png").frames.shape == (1, 64, 64, 3)


def test_what_does_not_fit_a_mixture_is_refused(refused):
    for words in (["--suite", "motion"], ["--model", "sprites"], ["--media", "."]):
        assert "the teacher mixture" in refused("bench", "--model", "mixture", *words)


def test_an_option_without_a_use_for_a_mixture_is_named(cli, capsys):
    assert cli("bench", "--model", "mixture", "--limit", 5, "--dtype", "bfloat16") == 0
    out, err = capsys.readouterr()
    assert err.startswith("warning: --limit, --dtype have no effect")
    assert err.count("\n") == 1
    assert "% of the samples are in the wrong group" in out  # scripts match on these words
    assert "all lie 1.0 times as far from their group's centre as the teacher's" in out


def test_a_mode_is_red_only_if_its_share_is_far_off(tmp_path):
    half = (DUE[0] / 2, DUE[1] + DUE[0] / 2, *DUE[2:])
    for shares, red in ((DUE, False), (half, True)):
        modes.plot_mode_weights([("student", Modes(shares, 1.0, 0.0, 1.0))], tmp_path / "groups.png")
        assert (share_of(tmp_path / "groups.png", modes.RED) > 0.002) == red  # the legend has a red dot
