"""The page on the time shift has its saved results, and its scaled world is exactly `pans`."""

from pathlib import Path

import numpy as np
import pytest
import torch

from pdmd.reproduce.on_pans.pans_protocol import MotionAndBlur
from pdmd.reproduce.students import ReproduceOptions
from pdmd.sample import load_model
from tests.scripts import saved_students
from tests.scripts.time_shift import page, students
from tests.support.scaled_pans import SCALE, scaled_pans

PAPER = Path(__file__).parents[2] / "reports/paper"


@pytest.mark.integration
def test_every_table_of_the_page_comes_from_the_saved_results(tmp_path, monkeypatch):
    monkeypatch.setattr(saved_students, "measure_and_save", lambda _, student: pytest.fail(f"{student.name} is absent"))
    study = students.Study(ReproduceOptions(runs=tmp_path, out=PAPER))
    rows = [line for line in (PAPER / "shift.md").read_text(encoding="utf-8").splitlines() if line.startswith("|")]
    assert rows == "\n".join(page.tables(study)).splitlines()


@pytest.mark.parametrize(("motion", "blur", "counts"), [(90, 0.1, True), (90, 0.11, False), (51, 0.1, False)])
def test_a_lead_counts_if_it_is_shown_at_equal_blur(motion, blur, counts):
    ours = MotionAndBlur(motion + np.array([-3, -1, 1, 3]), np.full(4, blur))
    assert page.lead(ours, MotionAndBlur(np.full(4, 50), np.full(4, 0.1))).startswith("**") == counts


@pytest.mark.integration
def test_at_its_fitting_shift_the_scaled_teacher_makes_the_clips_of_pans():
    scaled = scaled_pans(shift=SCALE)
    ours, expected = (load_model(model).latents(scaled.prompts[:4], range(4)) for model in (scaled, "pans"))
    torch.testing.assert_close(ours / SCALE, expected, atol=1e-3, rtol=0)
