"""The Trainer works without a run, and it is what `pdmd train` runs."""

from dataclasses import dataclass, replace

import pytest
import torch
from torch import nn

import pdmd
from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.plan import (
    METHODS,
    WARM_START,
    Phase,
    Plan,
    WarmStart,
    on_grid,
    path,
    phased,
    sgts,
    stage_at,
    training_schedule,
)
from pdmd.step import dmd_loss
from pdmd.teachers import load_teacher
from pdmd.trainer import Trainer
from tests.support.exact_teachers import MIXTURE, STD, Gaussians
from tests.support.trainers import finish, weights


@pytest.mark.integration
@pytest.mark.parametrize(
    ("teacher", "method", "settings"),
    [
        *(("mixture", method, {}) for method in METHODS),
        ("mixture", "sgts", {"boundary": 2, "reuse_sample": True, "fake_samples": "stopped"}),
        ("mixture", "phased", {"warm_start": 2}),
        ("pans", "phased", {}),
    ],
)
def test_alone_it_gives_the_losses_and_the_student_of_a_run(tmp_path, teacher, method, settings):
    """Bit for bit, so that what a reader sees in trainer.py is what the command does."""
    settings = settings | dict(generator_steps=5, batch=4, pool=0, ema=0.5, probe_every=0, seed=3)
    logged = []
    student = pdmd.distill(teacher, method, out=tmp_path / "run", on_step=lambda row, _: logged.append(row), **settings)

    config = make_config(method, teacher, None, settings)
    adam = dict(lr=config.lr, critic_lr=config.fake_lr, lr_decay=config.lr_decay, betas=(config.beta1, config.beta2))
    trainer = Trainer(load_teacher(teacher), config.plan(), updates=5, batch=4, seed=3, **adam)
    for row, logged_row in zip(finish(trainer), logged, strict=True):
        assert row.items() <= logged_row.items()
    assert weights(trainer.experts) == weights(student.experts)


@pytest.mark.integration
@pytest.mark.parametrize("method", ["few-step", "phased", "path"])
def test_a_teacher_of_five_methods_is_distilled_without_any_file(tmp_path, monkeypatch, method):
    """Two undistilled steps lose more than half of the standard deviation."""
    monkeypatch.chdir(tmp_path)
    plan = replace(METHODS[method](steps=2, shift=1.0), ema=0.9)
    trainer, labels = (
        Trainer(Gaussians(), plan, updates=200, batch=256, lr=5e-3, critic_lr=2e-2),
        torch.ones(4000).long(),
    )
    assert trainer.sample(labels).std() < STD / 2
    with torch.no_grad():  # as in a notebook that has turned gradients off
        finish(trainer)
    samples = trainer.sample(labels)
    assert (float(samples.mean()), float(samples.std())) == pytest.approx((2.0, STD), abs=0.1)
    assert not list(tmp_path.iterdir())


@pytest.mark.long
def test_the_defaults_distil_the_mixture():
    """The example at the top of trainer.py."""
    trainer, cond = Trainer(MIXTURE, phased(shift=1.0)), MIXTURE.encode([""] * 8192)
    undistilled = MIXTURE.measure(trainer.sample(cond))
    assert len(finish(trainer)) == 400
    distilled = MIXTURE.measure(trainer.sample(cond))
    assert distilled.weights_tv < 0.6 * undistilled.weights_tv


def test_the_loss_and_the_conditions_are_the_callers():
    seen = set()

    def pulled_down(phase, batch, x_s, sample, gradient):
        seen.update(batch.cond.tolist())
        return dmd_loss(phase, batch, x_s, sample, gradient) + 100 * x_s.mean()

    trainer = Trainer(Gaussians(), sgts(), cond=torch.tensor([1]), updates=20, lr=1e-2, loss=pulled_down)
    finish(trainer)
    assert seen == {1}
    assert trainer.sample(torch.ones(1000).long()).mean() < 1.8


@pytest.mark.parametrize("name", ["sprites", "sprites-i2v"])
@pytest.mark.long
def test_a_pipeline_trains_on_its_own_prompts(name):
    trainer = Trainer(load_teacher(name), replace(phased(), fits=1), updates=2, batch=2)
    assert all(row["gradient_norm"] > 0 for row in finish(trainer))


def test_the_schedule_skips_a_stage_without_updates():
    plan = replace(phased(phases=3), warm_start=WarmStart(1, path()))
    assert list(map(len, training_schedule(plan, 9).values())) == [1, 2, 2, 4]
    schedule = training_schedule(plan, [0, 2, 0])
    assert [stage_at(schedule, done) for done in range(4)] == [WARM_START, 1, 1, 1]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"teacher": "mixture"}, "load_teacher"),
        ({"plan": phased}, "plan is a function"),
        ({"cond": ["a dog"]}, "teacher.encode"),
        ({"updates": 1}, "at least 2"),
        ({"updates": [1, 2, 3]}, "2 stage"),
        ({"batch": 0}, "batch is 0"),
        ({"updates": 4.0}, "updates is 4.0"),
        ({"lr": "1e-4"}, "lr is '1e-4'"),
        ({"lr_decay": 0.99}, "True or False"),
        ({"betas": 0.9}, "two numbers"),
        ({"plan": Plan(())}, "last phase"),
        ({"plan": Plan((Phase((1000, 500, 0), 0, 1, 0),))}, "from at most 1"),
        ({"plan": Plan((Phase((1, 0), 0, 1, 1),))}, "number them from 0"),
        ({"plan": Plan((Phase((1, 0.5), 0, 1, 0), Phase((0.5, 0), 0, 1, 1)))}, "end <= low"),
        ({"plan": Plan((Phase((1, 0.5), 0.5, 1, 0), Phase((0.4, 0), 0, 1, 1)))}, "must start at 0.5"),
        ({"plan": replace(sgts(), ema=1)}, "plan.ema"),
        ({"plan": replace(sgts(), fits=0)}, "plan.fits"),
        ({"plan": replace(sgts(), warm_start=WarmStart(2, sgts()))}, "plan.warm_start"),
        ({"warm_start_lr": 0.1}, "without a warm start"),
        ({"plan": path(), "loss": lambda *_: 0}, "without a critic"),
    ],
)
def test_an_argument_that_cannot_be_used_is_refused(arguments, message):
    with pytest.raises(UserError, match=message):
        Trainer(**{"teacher": MIXTURE, "plan": phased()} | arguments)


def test_a_teacher_that_does_not_copy_its_network_is_refused():
    """The student and the critic would be the teacher, and nothing would show it."""
    teacher = Gaussians()
    teacher.network = lambda t: teacher.net
    with pytest.raises(UserError, match="a new copy"):
        Trainer(teacher, sgts())


def test_a_teacher_that_predicts_noise_needs_steps_that_it_can_tell_apart():
    """The plan has DMD's usual range of t, whose ends are not among its steps."""
    betas = torch.linspace(1e-4, 0.02, 100)
    model = pdmd.FlowModel(nn.Linear(2, 2), (2,), forward=lambda net, x, t, _: net(x), predicts="epsilon", betas=betas)
    teacher, plan = load_teacher(model), Plan((Phase((1, 0.75, 0.5, 0.25, 0), 0.02, 0.98, 0),))
    with pytest.raises(UserError, match="cannot tell"):
        Trainer(teacher, plan)
    trainer = Trainer(teacher, on_grid(plan, teacher.student_grid(plan.grid)), betas=(0, 0.9))
    assert trainer.step()["gradient_norm"] > 0


def test_a_loss_can_still_be_read_set_and_passed_to_a_subclass(capsys):
    calls = []

    def counted(*inputs):
        calls.append("function")
        return Trainer.loss(*inputs)

    class Mine(Trainer):
        def loss(self, *inputs):
            calls.append("method")
            return super().loss(*inputs)

    @dataclass
    class WithDefault(Trainer):
        loss: object = counted

    trainer = Trainer(Gaussians(), sgts())
    assert trainer.loss is WithDefault(Gaussians(), sgts(), loss=dmd_loss).loss is dmd_loss
    trainer.loss = counted
    for each in trainer, WithDefault(Gaussians(), sgts()), Mine(Gaussians(), sgts()):
        each.step()
    assert not capsys.readouterr().err
    assert calls == ["function", "function", "method"]
    with pytest.raises(UserError, match=r"loss= replaces Mine\.loss"):
        Mine(Gaussians(), sgts(), loss=counted)


def test_the_state_after_any_update_resumes_exactly(tmp_path):
    plan = replace(phased(), ema=0.5, fits=1, warm_start=WarmStart(2, path()))
    whole, resumed = (Trainer(Gaussians(), plan, updates=6, lr=0.01, lr_decay=True) for _ in range(2))
    states, rows = [whole.state_dict()], []
    while not whole.finished:
        rows.append(whole.step())
        states.append(whole.state_dict())
    torch.save(states, tmp_path / "states.pt")
    for state in 2 * torch.load(tmp_path / "states.pt", weights_only=True):  # training must not change a loaded state
        resumed.load_state_dict(state)
        assert finish(resumed) == rows[state["done"] :]
        assert weights(resumed.experts) == weights(whole.experts)
    with pytest.raises(UserError, match="updates"):
        replace(whole, updates=8).load_state_dict(states[3])


@pytest.mark.parametrize("name", ["mixture", "pans", pytest.param("sprites", marks=pytest.mark.long)])
def test_a_saved_student_loads_and_is_never_overwritten(tmp_path, name):
    trainer = Trainer(load_teacher(name), replace(phased(shift=1.0), fits=1), updates=2, batch=2)
    finish(trainer)
    trainer.save(tmp_path / "student")
    with pytest.raises(UserError, match="exists"):
        replace(trainer).save(tmp_path / "student")
    student = pdmd.load_student(tmp_path / "student")
    assert (weights(student.experts), tuple(student.grid)) == (weights(trainer.experts), trainer.plan.grid)
    with pytest.raises(UserError, match="FlowModel"):
        Trainer(Gaussians(), sgts()).save(tmp_path / "other")


def test_the_ema_starts_from_weights_that_were_loaded_before_the_first_update():
    trainer = Trainer(Gaussians(), replace(sgts(), ema=0.99), updates=1)
    trainer.experts[0].correction.data.fill_(1.0)
    trainer.step()
    assert weights(trainer.experts)[0] == pytest.approx([1.0] * 8, abs=1e-3)


def test_the_decay_follows_the_learning_rate_of_a_parameter_group():
    class Grouped(Trainer):
        def make_optimizer(self, role, net, lr):
            return torch.optim.SGD([{"params": net.parameters(), "lr": 10 * lr}], lr)

    rates = []
    for cls in Trainer, Grouped:
        trainer = cls(Gaussians(), sgts(), updates=2, lr_decay=True)
        finish(trainer)
        rates.append(trainer.student.optimizer.param_groups[0]["lr"])
    assert rates[1] == pytest.approx(10 * rates[0])


@pytest.mark.parametrize(
    ("shift", "plan", "warns"),
    [(1, phased(), True), (3, phased(), False), (1, phased(shift=1.0), False), (1, METHODS["dmd"](), False)],
)
def test_a_default_shift_far_from_the_teachers_gets_a_warning(capsys, shift, plan, warns):
    teacher = Gaussians()
    teacher.shift = shift
    Trainer(teacher, plan)
    assert ("shift=1" in capsys.readouterr().err) == warns


@pytest.mark.parametrize("shift", [0.4, 4.61])
def test_the_first_expert_copies_the_high_noise_network_although_its_grid_is_rounded(shift):
    assert sgts(shift=shift).level(0) == 1


def test_a_method_keeps_its_t_shift_unless_that_is_set(monkeypatch):
    monkeypatch.setitem(METHODS, "shifted", lambda: replace(sgts(), t_shift=3.0))
    assert make_config("shifted", "mixture").plan().t_shift == 3
    assert make_config("shifted", "mixture", None, ["t_shift=1"]).plan().t_shift == 1


def test_a_misspelt_override_is_refused() -> None:
    class British(Trainer):
        def make_optimiser(self, role, net, lr):
            raise AssertionError

    with pytest.raises(UserError, match=r"British\.make_optimiser; rename it to make_optimizer"):
        British(load_teacher("mixture"), phased(shift=1.0))
