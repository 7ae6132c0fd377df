"""Students of stock teachers learn. reports/pipelines has the figures that these tests hold."""

import json
from pathlib import Path

import numpy as np
import pytest

from tests.scripts import tiny_sd_student
from tests.support.round_trip import pdmd

pytestmark = [pytest.mark.slow, pytest.mark.hours]

BASELINES = Path(__file__).parents[3] / "reports" / "baselines"


def test_a_student_of_a_noise_predictor_beats_its_teachers_four_steps(tmp_path):
    """By the recipe that SDXL gets. It takes 45 minutes of one core, and its lead over Euler's steps was 0.038."""
    pdmd("train", "--teacher", tiny_sd_student.TEACHER, "--out", tmp_path / "run")
    _, fidelities, _ = tiny_sd_student.measure(tmp_path / "run")
    means = {name: np.nanmean(values) for name, values in fidelities.items()}
    assert means[tiny_sd_student.STUDENT] > means["teacher, 4 Euler steps"] + 0.015
    assert means[tiny_sd_student.STUDENT] > means[tiny_sd_student.REFERENCE] - 0.03


def test_sprites_through_its_own_loop_gets_the_wan_familys_student(tmp_path):
    """The baselines are that student's. It takes 25 minutes of one core."""
    teacher, run = tmp_path / "sprites-stock", tmp_path / "run"
    teacher.mkdir()
    (teacher / "pdmd.json").write_text(json.dumps({"base": "sprites", "call": {"max_sequence_length": 16}}))
    pdmd("train", "--teacher", teacher, "--recipe=sprites", "--set=probe_every=0", "--out", run)
    for suite in "motion", "diversity":
        pdmd("bench", "--suite", suite, "--model", run, "--flow=dis-1", "--out", tmp_path / suite)
        pdmd("compare", BASELINES / suite, tmp_path / suite / "run", "--fail-if-undecided")
