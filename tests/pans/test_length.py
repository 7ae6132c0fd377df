"""The page on the length of training has its saved results, and the study's shortcut changes no student."""

import re
from pathlib import Path

import pytest
import torch

import pdmd
from pdmd.reproduce.on_pans.pans_protocol import PHASED, SGTS, SGTS_FINISHED, TRAJECTORY
from pdmd.reproduce.students import ReproduceOptions
from tests.scripts import saved_students
from tests.scripts.training_length import page, students

PAPER = Path(__file__).parents[2] / "reports/paper"
README_METHODS = PHASED, SGTS, TRAJECTORY

pytestmark = pytest.mark.integration


@pytest.fixture
def study(tmp_path, monkeypatch) -> students.Study:
    monkeypatch.setattr(saved_students, "measure_and_save", lambda _, run: pytest.fail(f"{run.name} is not saved"))
    return students.Study(ReproduceOptions(runs=tmp_path, out=PAPER))


def test_the_page_has_the_figures_of_the_saved_results(study):
    text = (PAPER / "length.md").read_text(encoding="utf-8")
    rows = [line for line in text.splitlines() if line.startswith("|")]
    assert rows == "\n".join(page.tables(study)).splitlines()
    assert page.gain_of_validations_choice(study) in " ".join(text.split())


def test_readme_has_the_motion_and_blur_of_the_saved_results(study):
    phased, sgts, trajectory = (students.on_curve(method, students.DEFAULT_LENGTH) for method in README_METHODS)
    expected = []
    for candidate in phased, sgts, study.tuned(SGTS), study.tuned(SGTS_FINISHED), trajectory:
        outcome = study.outcome(candidate)
        expected.append(f"{candidate.length} | {outcome['motion'].mean():.0f} % | {outcome['blur'].mean():.3f}")
    readme = (PAPER.parents[1] / "README.md").read_text(encoding="utf-8")
    assert re.findall(r"^\| .* \| (\S+ \| \d+ % \| \S+) \|$", readme, re.MULTILINE) == expected
    assert f"the teacher has {study.teacher['blur']:.3f}" in readme


@pytest.mark.parametrize("method", ["sgts", "trajectory"])
def test_an_extended_run_gives_the_student_of_a_longer_run(tmp_path, method):
    """The study extends one run from length to length, in place of training a run for each. Like the study, this
    states `ema`, whose default depends on the length."""

    def latents_after(updates: int, run: str) -> torch.Tensor:
        settings = {"generator_steps": updates, "batch": 4, "probe_every": 0, "ema": 0.5}
        student = pdmd.distill("pans", method, out=tmp_path / run, quiet=True, **settings)
        return student.latents(["a pan over hills on a clear spring night"], [0])

    shorter = latents_after(2, "extended")
    assert torch.equal(latents_after(4, "extended"), latents_after(4, "straight"))
    assert not torch.equal(latents_after(4, "extended"), shorter)
