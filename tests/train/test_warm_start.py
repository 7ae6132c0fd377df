"""The warm start: regression first, then the method's phases, in one run."""

import json
import signal
import subprocess
import sys
from dataclasses import replace

import pytest
import torch

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.plan import METHODS, WARM_START, WarmStart, path, phased
from pdmd.regression import warm_start_plan
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.teachers.families.mixture import Mixture
from pdmd.train import loop
from pdmd.train.memory.passes import network_calls
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.schedule import stage_of
from tests.support import tiny_pipelines
from tests.support.folder_contents import weights
from tests.support.systems import needs_posix

MIXTURE = "train --teacher mixture --set batch=16 --set pool=32 --set probe_every=3 --set ema=0.5".split()
WARM = *MIXTURE, "--set=warm_start=4", "--set=checkpoint_every=2"
WITH_F = [name for name, method in METHODS.items() if method().has_fake]
#: The command line, but the process kills itself when it has computed a step and not yet saved it.
KILLED_IN_STEP = """
import os, runpy, signal
from pdmd.train import loop

def doomed_step(trainer, train_step=loop.train_step):
    row = train_step(trainer)
    if trainer.done == {}:
        os.kill(os.getpid(), signal.SIGKILL)
    return row

loop.train_step = doomed_step
runpy.run_module("pdmd", run_name="__main__")
"""


def logged(run) -> list[dict]:
    return [json.loads(line) for line in (run / "metrics.jsonl").read_text().splitlines()][1:]


def test_one_network_learns_all_steps_unless_the_teacher_has_several():
    plan = replace(phased(phases=4), warm_start=WarmStart(10, path()))
    (whole,) = warm_start_plan(plan).phases
    assert (whole.times, whole.expert) == (plan.grid, 0)
    regression = warm_start_plan(plan, bounds=[plan.grid[2]])
    assert (regression.grid, regression.experts, regression.has_fake) == (plan.grid, (0, 0, 2, 2), False)


def test_steps_belong_to_the_warm_start_and_to_phases_of_their_own_lengths():
    config = make_config(
        "phased", "mixture", None, ["phases=3", "generator_steps=7", "warm_start=2", "phase_steps=[0,3]"]
    )
    assert [stage_of(config, step)[0] for step in range(7)] == [WARM_START, WARM_START, 1, 1, 1, 2, 2]


@pytest.mark.parametrize(
    ("method", "settings", "says"),
    [
        ("path", ["warm_start=2"], "takes no warm_start"),
        ("phased", ["warm_start=9", "generator_steps=10"], "less warm_start 9, are fewer than the phases"),
        ("phased", ["phase_steps=[1, 2]"], "1 for method phased, not 2"),
        ("phased", ["phase_steps=[11]", "generator_steps=10"], "fewer than phase_steps"),
        ("phased", ["phase_steps=[1]", "early_steps=1"], "leave one out"),
        ("phased", ["phase_steps=[-1]"], "phase_steps"),
    ],
)
def test_lengths_that_do_not_add_up_are_refused(method, settings, says):
    with pytest.raises(UserError, match=says):
        make_config(method, "mixture", None, settings)


def test_a_recipes_warm_start_gives_way_to_the_users_settings(tmp_path):
    """Commands that were written before the recipe had a warm start keep working."""
    teacher = str(tiny_pipelines.unconditional(tmp_path / "teacher"))

    def lengths(*settings: str) -> tuple[int, ...]:
        config = make_config("phased", teacher, None, settings)
        return config.warm_start, *config.stage_lengths

    warm, first, second = lengths()
    assert warm > 0 == first
    assert lengths(f"generator_steps={2 * (warm + second)}") == (2 * warm, 0, 2 * second)
    assert lengths("generator_steps=2") == (1, 0, 1)
    assert (
        lengths("generator_steps=10", "start_from=warm") == lengths("generator_steps=10", "warm_start=0") == (0, 5, 5)
    )
    assert lengths("generator_steps=10", "early_steps=9") == (0, 9, 1)
    assert min(lengths("phases=4")) > 0
    assert lengths("steps=2") == (warm, first, second)  # the recipe's boundary lies after step 3
    assert lengths("phases=4", "generator_steps=4") == (0, 1, 1, 1, 1)


@pytest.mark.integration
@pytest.mark.parametrize("method", WITH_F)
def test_every_method_with_a_critic_can_have_one(cli, tmp_path, method, capfd):
    assert cli(*WARM, "--method", method, "--set=generator_steps=8", "--out", "run") == 0
    rows = logged(tmp_path / "run")
    assert ["fake_loss" in row for row in rows] == [False] * 4 + [True] * 4
    assert [row["stage"] for row in rows[:5]] == [WARM_START] * 4 + [0]
    assert "warm start, step" in capfd.readouterr().err


@pytest.mark.integration
def test_it_learns_and_every_expert_starts_from_it(cli, tmp_path):
    """With no updates in either phase, the student is the warm start's."""
    lengths = "--set=generator_steps=60", "--set=warm_start=60", "--set=phase_steps=[0]"
    assert cli(*MIXTURE, *lengths, "--set=batch=128", "--set=warm_start_lr=1e-3", "--out", "run") == 0
    first, second = weights(tmp_path / "run/student")
    assert first == second
    models = load_model(str(tmp_path / "run")), load_model("mixture", steps=4), load_model("mixture")
    student, undistilled, teacher = (model.latents([""] * 256, range(256)) for model in models)
    assert (student - teacher).norm() < 0.7 * (undistilled - teacher).norm()


@pytest.mark.integration
@pytest.mark.parametrize("student", ["lora", "full"])
@pytest.mark.parametrize("family", ["wan2.1", "wan2.2"])
def test_experts_share_it_if_they_start_as_the_same_network_of_the_teacher(tiny, tmp_path, family, student):
    settings = f"student={student} batch=1 prompt_count=2 probe_every=0 dtype=float32 student_rank=2 warm_start_lr=1e-2"
    settings += " generator_steps=2 warm_start=2 phase_steps=[0]"
    task = prepare(make_config("phased", str(tiny(family)), None, settings.split()))
    model = load_model(str(loop.train(Run.create(tmp_path / "run", task.config), task, False, Reporter())))
    base, x, t = (
        load_model(str(tiny(family)), scheduler="euler").teacher,
        torch.ones(1, *model.teacher.shape(1)),
        torch.tensor([0.5]),
    )
    learned = [model.teacher.velocity(net, x, t, base.encode(["a cat"])) for net in model.experts]
    assert torch.equal(*learned) == (family == "wan2.1")
    for velocity, net in zip(learned, (base.experts[0], base.experts[-1]), strict=True):
        assert not torch.allclose(velocity, base.velocity(net, x, t, base.encode(["a cat"])), atol=1e-4)


@needs_posix
@pytest.mark.parametrize("killed_in_step", [4, 5])
@pytest.mark.long
def test_a_run_that_is_killed_in_it_or_just_after_it_resumes_to_the_same_weights(cli, tmp_path, killed_in_step):
    options = *WARM, "--set=generator_steps=10", "--set=phase_steps=[2]"
    assert cli(*options, "--out", "whole") == 0
    doomed = [sys.executable, "-c", KILLED_IN_STEP.format(killed_in_step), *options, "--out", "run"]
    assert subprocess.run(doomed, cwd=tmp_path).returncode == -signal.SIGKILL
    assert cli("train", "--resume", "--out", "run") == 0
    assert weights(tmp_path / "run/student") == weights(tmp_path / "whole/student")


@pytest.mark.parametrize(("phase_steps", "first_length"), [(0, 4), (0, 6), (3, 7)])
@pytest.mark.long
def test_more_updates_go_to_the_last_phase_even_if_it_had_none(cli, tmp_path, phase_steps, first_length):
    options = *WARM, f"--set=phase_steps=[{phase_steps}]"
    assert cli(*options, "--set=generator_steps=10", "--out", "long") == 0
    assert cli(*options, f"--set=generator_steps={first_length}", "--out", "run") == 0
    assert cli("train", "--resume", "--out", "run", "--set=generator_steps=10") == 0
    assert weights(tmp_path / "run/student") == weights(tmp_path / "long/student")


def test_the_dry_run_counts_the_calls_that_a_run_makes(tmp_path, monkeypatch):
    settings = "batch=4 pool=8 probe_every=0 sgts=false generator_steps=9 warm_start=3 phase_steps=[1]"
    task, calls = prepare(make_config("phased", "mixture", None, settings.split())), []
    velocity, guided = Mixture.velocity, Mixture.guided

    def counted_velocity(self, net, x, *rest):
        calls.append(len(x) * (3 if torch.is_grad_enabled() else 1))  # a backward pass costs two
        return velocity(self, net, x, *rest)

    def counted_guided(self, x, *rest):
        before = len(calls)
        answer = guided(self, x, *rest)
        calls[before:] = [len(x)]
        return answer

    monkeypatch.setattr(Mixture, "velocity", counted_velocity)
    monkeypatch.setattr(Mixture, "guided", counted_guided)
    loop.train(Run.create(tmp_path / "run", task.config), task, False, Reporter())
    assert sum(calls) == pytest.approx(network_calls(task.config), abs=4 * 2)  # the first pool has the first new batch


def test_the_setting_decides_over_a_methods_own_warm_start(monkeypatch):
    """Otherwise the trainer would make more updates than generator_steps."""
    plan = make_config("sgts", "mixture", None, ["warm_start=2"]).plan()
    monkeypatch.setitem(METHODS, "warmed", lambda: plan)
    assert stage_of(make_config("warmed", "mixture", None, ["generator_steps=5"]), 0) == (0, 5)
