"""The recipe of `nox -s demo`: the demo calls it short, and its student still keeps the teacher's motion."""

from pathlib import Path

import pytest

from pdmd.benchmark.commands.report import report_on
from pdmd.config.recipes import find_recipe
from tests.sessions.demo import DEFAULT_TRAINING_SAMPLES


def test_the_demo_knows_how_long_the_default_trains():
    default, short = (find_recipe(Path(name), "sprites").base for name in ("sprites", "sprites-short"))
    samples = DEFAULT_TRAINING_SAMPLES
    assert samples == default["generator_steps"] * default["batch"]
    assert samples == 4 * short["generator_steps"] * short["batch"]


@pytest.mark.slow
def test_the_student_fails_no_motion_gate_and_the_undistilled_baseline_does(cli, tmp_path):
    """On all 220 prompts. The limits leave room for other machines: five training seeds kept at least 92 % of the
    motion and 95 % of the prompt accuracy (reports/speed)."""
    assert cli("train", "--method=phased", "--recipe=sprites-short", "--set=probe_every=0", "--out=demo") == 0
    baseline = "--untrained-calls=4", "--untrained-solver=unguided"
    assert cli("bench", "--model=demo", *baseline, "--flow=dis-1", "--batch-size=20", "--report-only", "--out=out") == 0
    results = [tmp_path / "out" / name for name in ("sprites", "sprites-unguided-4-calls", "demo")]
    _, report = report_on(results, tmp_path / "report")
    undistilled, student = report.students
    assert undistilled.status == "failed"
    assert student.status in ("passed", "undecided")
    assert student.kept["motion"].share > 0.85
    assert student.kept["prompt accuracy"].share > 0.92
