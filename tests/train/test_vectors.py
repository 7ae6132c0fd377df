"""Modules whose samples are points or actions get their own defaults, and a run shows the spread that it kept."""

import re

import pytest
import torch
from torch import nn

import pdmd
from pdmd.commands.job import Job, run_job
from pdmd.config.run_record.run_config import read_config
from pdmd.sample import load_model
from tests.scripts.vector_recipe import BETAS, samples_of, trained_teacher
from tests.support import own_modules
from tests.support.exact_teachers import GaussianVelocity
from tests.support.forks import DONE, Process, train_together


@pytest.mark.parametrize(
    ("shape", "width", "options", "recipe", "weight"),
    [
        ((7,), 2, {}, "vectors", "normalised"),
        ((8, 4), 2, {}, "vectors", "normalised"),
        ((1,), 2, {}, "module", "paper"),
        ((7,), 2000, {}, "module", "normalised"),
        ((7,), 2, {"predicts": "epsilon", "betas": BETAS}, "module", "normalised"),
        ((64,), 2, {"to_pixels": abs}, "module", "normalised"),
        ((1, 8, 8), 2, {}, "module", "normalised"),
        ((4, 8, 8), 2, {}, "module", "normalised"),
    ],
)
def test_the_defaults_follow_the_kind_of_module(shape, width, options, recipe, weight):
    choice = Job(None, pdmd.FlowModel(nn.Linear(width, width), shape, **options), None, {}, None, False).choose()
    assert (choice.recipe.name.split()[-1], choice.config.weight) == (recipe, weight)


def test_a_call_that_sets_one_learning_rate_keeps_the_other():
    config = Job(None, pdmd.FlowModel(nn.Linear(7, 7), (7,)), None, {"lr": 1e-4}, None, False).choose().config
    assert (config.lr, config.fake_lr) == (1e-4, 2e-3)


def test_a_run_warns_of_a_lost_spread_within_each_class_and_resumes_with_its_own_settings(tmp_path, capsys):
    """The classes lie far apart, so the spread over all samples would hide the loss."""
    teacher = pdmd.FlowModel(
        GaussianVelocity(), (1,), prompts=["0", "1"], condition=lambda prompts: torch.tensor(list(map(int, prompts)))
    )
    student = pdmd.distill(teacher, out=tmp_path, recipe="module", steps=2, generator_steps=2, quiet=True)
    (printed,) = re.findall(r"warning: .* (\d+)% of the teacher's spread", capsys.readouterr().err)
    kept, whole = (model.latents(["1"] * 200, range(200)).std() for model in (student, load_model(teacher)))
    assert int(printed) == pytest.approx(100 * float(kept / whole), abs=1)
    pdmd.distill(teacher, out=tmp_path, generator_steps=3, quiet=True)
    config = read_config(tmp_path)[0]
    assert (config.lr, config.weight) == (5e-5, "normalised")


@pytest.mark.long
def test_the_default_student_of_a_policy_keeps_its_spread(tmp_path):
    teacher = trained_teacher("actions")
    kept, whole = (
        samples_of(model).std(0).mean() for model in (pdmd.distill(teacher, out=tmp_path), load_model(teacher))
    )
    assert 0.8 < kept / whole < 1.2


@pytest.mark.long
def test_two_processes_measure_the_spread_together(tmp_path):
    job = Job(None, own_modules.points(), None, {"generator_steps": 2}, tmp_path / "run", False)
    assert Process(lambda: train_together(2, lambda: run_job(job))).end() == DONE
