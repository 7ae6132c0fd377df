"""A job with a base only exits with 0 after a verdict on today's model."""

import os
import shutil
from pathlib import Path

import pytest

from pdmd.benchmark.commands import bench
from pdmd.benchmark.commands.benching.without_prompts import Measured
from pdmd.errors import UserError

pytestmark = pytest.mark.integration


def test_a_model_without_prompts_is_judged_against_its_base(cli, capfd) -> None:
    assert cli("bench", "--model=mixture", "--out=bench") == 0
    assert cli("compare", "baseline", "bench/mixture", "--accept", "--reason=teacher") == 0
    assert cli("bench", "--model=mixture", "--base=baseline", "--out=bench") == 0
    assert cli("train", "--teacher=mixture", "--set=generator_steps=2", "--out=runs/poor") == 0
    for base in ["--base=baseline"], ["--with-teacher", "--base=mixture"]:
        assert cli("bench", "--model=runs/poor", *base, "--out=bench") == 1
        assert "poor: FAILED" in capfd.readouterr().err
    assert cli("bench", "--model=runs/poor", "--base=nobody", "--out=bench") == 2
    assert cli("bench", "--model=mixture", "--base=mixture", "--out=bench") == 1  # there is no student


@pytest.mark.parametrize(("options", "code"), [([], 0), (["--base=x"], 1), (["--base=x", "--allow-undecided"], 1)])
def test_no_verdict_is_no_pass_if_a_base_was_asked_for(options: list[str], code: int, cli, monkeypatch) -> None:
    monkeypatch.setattr(bench, "run_bench", lambda _: Measured({}, [Path("result.json")]))
    assert cli("bench", "--model=pans", *options) == code


def test_no_run_is_chosen_while_a_newer_one_is_unfinished(cli, refused) -> None:
    assert cli("train", "--teacher=mixture", "--set=generator_steps=2", "--out=runs/yesterday") == 0
    shutil.copytree("runs/yesterday", "runs/today", copy_function=shutil.copy)
    shutil.rmtree("runs/today/student")
    assert "runs/today" in refused("bench")
    assert cli("bench", "--model=runs/yesterday") == 0

    for path in Path("runs/today").rglob("*"):  # a run that was given up long ago stops nothing
        os.utime(path, (1e9, 1e9))
    assert cli("bench") == 0


def test_a_result_stays_stale_between_finding_and_loading_its_model(cli, monkeypatch) -> None:
    """A kill at that moment runs no handler, so the mark has to be on the disk already."""
    command = "bench", "--model=pans", "--steps=1", "--limit=1", "--out=out"
    assert cli(*command) == 0
    marks = []

    def refuse(*_: object) -> None:
        marks.extend(Path().glob("out/*/stale.txt"))
        raise UserError("a mistake in the command")

    monkeypatch.setattr(bench, "_requests", refuse)
    assert cli(*command) == 2
    assert marks == [Path("out/pans/stale.txt")]
    assert not marks[0].exists()  # a mistake in the command leaves no mark
