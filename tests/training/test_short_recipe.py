"""The recipe of `nox -s demo`: the demo calls it short, and its student still passes the motion gates."""

from __future__ import annotations

import runpy
from pathlib import Path

import pytest

import pdmd
from pdmd.recipes import find_recipe

ROOT = Path(__file__).parents[2]


def test_the_demo_knows_how_long_the_default_trains():
    """The demo resumes what an earlier version left in runs/demo, and must not call that run short."""
    default, short = (find_recipe(Path(name), "sprites").base for name in ("sprites", "sprites-short"))
    samples = runpy.run_path(str(ROOT / "noxfile.py"))["DEFAULT_TRAINING_SAMPLES"]
    assert samples == default["generator_steps"] * default["batch"]
    assert samples == 4 * short["generator_steps"] * short["batch"]


@pytest.mark.slow
def test_the_student_passes_the_motion_gates_and_its_teachers_four_steps_fail(cli, tmp_path):
    """On all 220 prompts. reports/speed has the verdicts of five training seeds."""
    assert cli("train", "--method=phased", "--recipe=sprites-short", "--set=probe_every=0", "--out=demo") == 0
    baseline = "--untrained-calls=4", "--untrained-solver=unguided"
    assert cli("bench", "--model=demo", *baseline, "--flow=dis-1", "--batch-size=20", "--out=out") == 0
    out = tmp_path / "out"
    assert pdmd.compare(out / "sprites", out / "demo").verdict == "passed"
    assert pdmd.compare(out / "sprites", out / "sprites-unguided-4-calls").verdict == "failed"
