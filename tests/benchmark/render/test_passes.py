"""A pass hides no large loss that it has proven, and a new baseline says which weights a job needs."""

import shlex
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.render.wording.headline import headline_of
from pdmd.benchmark.results import embeddings
from tests.support import wording
from tests.support.result_folders import N, write
from tests.support.wording import says


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))


@pytest.fixture
def typed(cli, capfd, monkeypatch):
    """Runs a command line that has to succeed, and returns what it prints."""

    def run(line: str) -> str:
        words = shlex.split(line)
        monkeypatch.setattr(sys, "argv", words)
        capfd.readouterr()
        assert cli(*words[1:]) == 0
        return capfd.readouterr().out

    return run


def headline(motion: float, sharpness: float, fidelity: float = 1.0) -> str:
    """The headline of a student with these shares. The margins are 20 %, 15 % in such small frames, and 7 points."""
    levels, noise = np.linspace(1, 2, N), np.exp(0.02 * np.resize([-1, 1], N))
    base = {"optical_flow_dis": levels, "sharpness": 100 * levels, "fidelity": np.full(N, 0.9)}
    shares = dict(zip(base, (motion, sharpness, fidelity), strict=True))
    student = {name: shares[name] * noise * values for name, values in base.items()}
    comparison = pdmd.compare(write(Path("base"), base), write(Path("student"), student))
    assert comparison.passed
    return str(headline_of(comparison))


@pytest.mark.parametrize(
    ("shares", "topic", "percent"),
    [
        ((1.15, 0.88), "sharpness", 88),
        ((0.83, 0.9), "sharpness", 90),  # the headline has the larger loss of motion anyway
        ((1.0, 0.91, 0.93), "prompt accuracy", 93),  # the smaller share, but the larger part of its margin
    ],
)
def test_a_pass_names_its_largest_proven_loss(shares: tuple[float, ...], topic: str, percent: int) -> None:
    text = headline(*shares)
    assert says(text, wording.KEEPS_ONLY, percent=percent, topic=topic)
    assert text.count(" keeps ") == 2


@pytest.mark.parametrize("shares", [(1.15, 0.94), (0.85, 1.0)])
def test_a_pass_names_no_small_loss_and_no_loss_twice(shares: tuple[float, ...]) -> None:
    assert headline(*shares).count(" keeps ") == 1


def test_a_loss_that_is_not_proven_is_not_named() -> None:
    levels = np.linspace(1, 2, N)
    comparison = pdmd.compare(
        write(Path("base"), {"optical_flow_dis": levels, "sharpness": levels}),
        write(Path("student"), {"optical_flow_dis": levels, "sharpness": 0.88 * levels}),
    )
    changes = []
    for change in comparison.changes:
        figure = replace(change.judged, interval=replace(change.judged.interval, high=0.01))
        changes.append(replace(change, judged=figure, figures=(figure,)))
    assert "of the sharpness" in str(headline_of(comparison))
    assert "of the sharpness" not in str(headline_of(replace(comparison, changes=tuple(changes))))


@pytest.mark.parametrize(
    ("records", "needed", "options"),
    [
        ({"flow": {"sha256": "a" * 64, "training": "C_T_V1"}}, "", ""),
        ({"content": {"sha256": "a" * 64}}, "", ""),
        ({"flow": {"sha256": "a" * 64}}, "your RAFT-large weights (sha256 aaaaaaaa)", "--weights raft=PATH"),
        ({"lpips": {"sha256": "57b02691"}}, "", ""),
        ({}, "", ""),
    ],
)
def test_accept_names_the_weights_that_a_job_cannot_download(typed, records: dict, needed: str, options: str) -> None:
    values = {"optical_flow": np.ones(N), "lpips": np.ones(N)}
    new = write(Path("new"), values, change=lambda content: content["provenance"].update(records))
    if "content" in records:
        np.savez(new / embeddings.DINOV2)
    printed = typed("pdmd compare baseline new --accept --reason first")
    if needed:
        assert wording.JOB_NEEDS.format(networks=needed, options=options) in printed
    else:
        assert "needs" not in printed
