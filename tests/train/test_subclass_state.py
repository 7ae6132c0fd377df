"""A run of a subclass of Trainer resumes exactly."""

import itertools
import json
import math
import os
import signal
from pathlib import Path

import numpy as np
import pytest
import torch
import torch.distributed.checkpoint  # once, and not in each fork

import pdmd
from pdmd.draw import random_stream
from pdmd.errors import Interrupted, UserError
from pdmd.train import loop
from pdmd.train.saved_state import checkpoints, saving
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.trainer import Trainer
from tests.support.forks import DONE, KILLED, Process, train_together
from tests.support.own_trainers import SHORT, class_in_the_manual, stop_in_the_second_phase, subclass_with, train
from tests.support.trainers import weights

Cosine = class_in_the_manual("Cosine")
SETTINGS = dict(generator_steps=8, checkpoint_every=3, lr_decay=False)


class Stateful(Cosine):
    """Beside the scheduler, it has a running mean, and a network that learns a baseline of the gradient."""

    def __post_init__(self):
        super().__post_init__()
        self.size, self.baseline = 1.0, torch.nn.Linear(2, 2, bias=False)
        torch.nn.init.normal_(self.baseline.weight, std=0.1, generator=random_stream(0))
        self.adam = torch.optim.Adam(self.baseline.parameters(), 0.01)

    def student_gradient(self, phase, batch, sample, x_t, teacher_v, critic_v):
        gradient = super().student_gradient(phase, batch, sample, x_t, teacher_v, critic_v)
        self.size = 0.8 * self.size + 0.2 * float(gradient.abs().mean())
        with torch.enable_grad():
            self.adam.zero_grad()
            (self.baseline(x_t) - gradient).square().mean().backward()
        self.adam.step()
        return (gradient - self.baseline(x_t)) / self.size

    def state_dict(self):
        added = {"size": self.size, "baseline": self.baseline.state_dict(), "adam": self.adam.state_dict()}
        return super().state_dict() | added

    def load_state_dict(self, state):
        super().load_state_dict(state)
        self.size = state["size"]
        self.baseline.load_state_dict(state["baseline"])
        self.adam.load_state_dict(state["adam"])


class Anchored(Stateful):
    """It also keeps a copy of the student's weights, which is sharded in several processes."""

    def begin_stage(self):
        super().begin_stage()
        self.anchor = [weights.detach().clone() for weights in self.student.net.parameters()]

    def update(self):
        metrics = super().update()
        for anchor, parameter in zip(self.anchor, self.student.net.parameters(), strict=True):
            parameter.data.lerp_(anchor.lerp_(parameter.data, 0.5), 0.1)
        return metrics

    def state_dict(self):
        return super().state_dict() | {"anchor": self.anchor}

    def load_state_dict(self, state):
        super().load_state_dict(state)
        self.anchor = state["anchor"]


class SlowingSgd(torch.optim.SGD):
    """It counts its steps in its group, as Prodigy does."""

    def step(self):
        group = self.param_groups[0]
        if group["params"][0].grad is not None:
            group["count"] = group.get("count", 0) + 1
            group["lr"] = self.defaults["lr"] / group["count"]
            super().step()


Slowing = subclass_with(make_optimizer=lambda self, role, net, lr: SlowingSgd(net.parameters(), lr, momentum=0.5))


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def log_of(run: str) -> list[dict]:
    return [json.loads(line) | {"seconds": 0} for line in Path(run, "metrics.jsonl").read_text().splitlines()]


def student_of(run: str) -> list[list[float]]:
    return weights(pdmd.load_student(run).experts)


def stopped(subclass, **settings) -> None:
    with pytest.raises(InterruptedError):
        train(subclass, on_step=stop_in_the_second_phase, **SETTINGS | settings)


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 2])
def test_a_killed_run_resumes_to_the_uninterrupted_one(count, capfd):
    def kill(row, step):
        if step == 7:
            os.killpg(0, signal.SIGKILL)

    def end_of(out, on_step=None):
        def work():
            train(Anchored, out=out, on_step=on_step, **SETTINGS)

        return Process(work if count == 1 else lambda: train_together(count, work)).end()

    assert end_of("killed", kill) == KILLED
    assert checkpoints.last_step(Path("killed/checkpoints")) == 6
    assert (end_of("killed"), end_of("whole")) == (DONE, DONE)
    assert log_of("killed") == log_of("whole")
    assert student_of("killed") == student_of("whole")
    assert "warning" not in capfd.readouterr().err
    if count == 2:
        with pytest.raises(UserError, match="sharded tensors; resume with 2 processes"):
            train(Anchored, out="whole", **SETTINGS | {"generator_steps": 9})


@pytest.mark.integration
def test_another_number_of_processes_is_named(capfd):
    stopped(Stateful)
    assert Process(lambda: train_together(2, lambda: train(Stateful, **SETTINGS))).end() == DONE
    assert capfd.readouterr().err.count("state for 1 process(es), not 2") == 1


@pytest.mark.parametrize(("subclass", "saved"), [(Stateful, 1), (Slowing, 2)])
def test_a_signal_within_an_update_does_not_count_a_micro_batch_twice(monkeypatch, subclass, saved):
    torch.optim.SGD([torch.zeros(1)])  # from now on, torch also calls the hooks in SlowingSgd's super().step()
    count, check_signals = itertools.count(), RunTrainer._before_micro_batch

    def signalled(trainer):
        if trainer.done == 1 and next(count) == 3:  # between the student's two micro-batches
            signal.raise_signal(signal.SIGTERM)
        check_signals(trainer)

    with monkeypatch.context() as patch:
        patch.setattr(loop, "GRACE", 0.0)
        patch.setattr(RunTrainer, "_before_micro_batch", signalled)
        with pytest.raises(Interrupted, match=str(saved)):
            train(subclass, **SETTINGS)
    for out in "run", "whole":
        train(subclass, out=out, **SETTINGS)
    assert student_of("run") == student_of("whole")


def test_the_log_has_the_rates_that_were_used(capsys):
    class Grouped(Cosine):
        def make_optimizer(self, role, net, lr):
            if role == "student":
                return super().make_optimizer(role, net, lr)
            first, *others = net.parameters()
            return torch.optim.SGD([{"params": [first], "lr": 0.02}, {"params": others, "lr": 0.03}], lr)

        def update(self):
            return super().update() | {"mine": torch.tensor([0.5])}

    pdmd.distill("mixture", "sgts", out="run", trainer=Grouped, lr_decay=False, **SHORT)
    assert "learning rates: student 0.001, critic 0.02 and 0.03" in "".join(capsys.readouterr())
    rows = log_of("run")
    assert [row["lr"] for row in rows] == pytest.approx([5e-4 * (1 + math.cos(math.pi * k / 4)) for k in range(4)])
    assert (rows[0]["fake_lr"], rows[0]["fake_lr/1"], rows[0]["mine"]) == (0.02, 0.03, 0.5)


@pytest.mark.parametrize(("subclass", "lr_decay"), [(Cosine, False), (subclass_with(), True), (subclass_with(), False)])
def test_a_resumed_run_takes_a_new_learning_rate(subclass, lr_decay):
    stopped(subclass, lr_decay=lr_decay)
    train(subclass, **SETTINGS | dict(lr_decay=lr_decay, lr=1e-4))
    train(subclass, out="whole", **SETTINGS | dict(lr_decay=lr_decay, lr=1e-4))
    assert [row["lr"] for row in log_of("run")[3:]] == pytest.approx([row["lr"] for row in log_of("whole")[3:]])


def test_groups_may_hold_numbers_from_numpy_and_functions():
    class ByHand(Trainer):
        def make_optimizer(self, role, net, lr):
            return torch.optim.SGD([{"params": net.parameters(), "decay": lambda: np.cos(0.5)}], lr)

        def update(self):
            for group in self.student.optimizer.param_groups:
                group["lr"] *= group["decay"]()
            return super().update()

    stopped(ByHand)
    for out in "run", "whole":
        train(ByHand, out=out, **SETTINGS)
    assert log_of("run") == log_of("whole")


class Wound(Trainer):
    """It makes a scheduler in the first update of each stage, and winds it forward."""

    scheduler = None

    def update(self):
        if self.scheduler is None or self.scheduler.optimizer is not self.student.optimizer:
            self.scheduler = torch.optim.lr_scheduler.ExponentialLR(self.student.optimizer, 0.5)
            for _ in range(self.steps_to_wind()):
                self.scheduler.step()
        metrics = super().update()
        self.scheduler.step()
        return metrics

    def steps_to_wind(self):
        return self.done - self.schedule[self.stage].start


class NotWound(Wound):
    def steps_to_wind(self):
        return 0


class DecaysAlongALine(Trainer):
    """Its scheduler steps before the optimiser, and multiplies the last rate by a factor that changes."""

    scheduler = None

    def update(self):
        if self.scheduler is None or self.scheduler.optimizer is not self.student.optimizer:
            optimizer = self.student.optimizer
            self.scheduler = torch.optim.lr_scheduler.MultiplicativeLR(optimizer, lambda _: 1 - 1 / (20 - self.done))
        self.scheduler.step()
        return super().update()


class MadeOnLoading(Trainer):
    """It makes its scheduler when it first needs it, which may be to load its state."""

    made = None

    def scheduler(self):
        if self.made is None or self.made.optimizer is not self.student.optimizer:
            self.made = torch.optim.lr_scheduler.LambdaLR(self.student.optimizer, lambda k: (k + 1) / 8)
        return self.made

    def update(self):
        scheduler = self.scheduler()
        metrics = super().update()
        scheduler.step()
        return metrics

    def state_dict(self):
        return super().state_dict() | {"scheduler": self.scheduler().state_dict()}

    def load_state_dict(self, state):
        super().load_state_dict(state)
        self.scheduler().load_state_dict(state["scheduler"])


class ByHandWithALog(Trainer):
    def update(self):
        if not hasattr(self, "reward"):
            self.reward, self.head = torch.nn.Identity(), torch.nn.LazyLinear(1)
        self.student.optimizer.param_groups[0]["lr"] *= 0.5
        self.last_metrics = super().update()
        return self.last_metrics


class WithArrays(Trainer):
    def make_optimizer(self, role, net, lr):
        return torch.optim.SGD([{"params": net.parameters(), "factors": np.ones(2)}], lr)

    def update(self):
        group = self.student.optimizer.param_groups[0]
        group["factors"] *= 0.5
        group["lr"] = self.lr * float(group["factors"].sum())
        return super().update()


@pytest.mark.filterwarnings("ignore:Detected call of")
@pytest.mark.parametrize("subclass", [Wound, NotWound, DecaysAlongALine, MadeOnLoading, ByHandWithALog, WithArrays])
def test_a_schedule_that_begins_in_the_first_update_resumes_exactly(subclass):
    stopped(subclass)
    for out in "run", "whole":
        train(subclass, out=out, **SETTINGS)
    assert log_of("run") == log_of("whole")


@pytest.mark.filterwarnings("ignore:Detected call of")
@pytest.mark.parametrize("subclass", [Wound, NotWound])
def test_a_late_scheduler_never_decays_twice_however_often_the_run_stops(subclass):
    def stop(row, step):
        raise InterruptedError

    settings = SETTINGS | {"checkpoint_every": 1}
    for _ in range(SETTINGS["generator_steps"] - 1):
        with pytest.raises(InterruptedError):
            train(subclass, on_step=stop, **settings)
    for out in "run", "whole":
        train(subclass, out=out, **settings)
    assert log_of("run") == log_of("whole")


def test_a_subclass_may_use_any_name_without_the_prefix():
    names = dict.fromkeys(["initial_groups", "saves_subclass_only", "_overrides", "_base_state"], "mine")
    seen = []

    def update(self):
        seen.extend(getattr(self, name) for name in names)
        return Trainer.update(self)

    train(subclass_with(update=update, **names))
    assert set(seen) == {"mine"}


def test_a_large_state_is_not_copied_before_short_updates(monkeypatch):
    calls = []
    methods = {"state_dict": lambda self: calls.append(self.done) or {"a": 1}, "load_state_dict": lambda *_: None}
    monkeypatch.setattr(saving, "LARGE_STATE", 0)
    train(subclass_with(**methods), method="sgts", generator_steps=8, checkpoint_every=100)
    assert set(calls) == {1, 8}


def test_the_callers_autocast_reaches_a_subclass_in_distill():
    modes = set()

    def loss(self, *inputs):
        modes.add(torch.is_autocast_enabled("cpu"))
        return Trainer.loss(*inputs)

    with torch.autocast("cpu", torch.bfloat16):
        pdmd.distill("mixture", "sgts", out="inside", trainer=subclass_with(loss=loss), **SHORT)
    pdmd.distill("mixture", "sgts", out="plain", **SHORT)
    assert modes == {True}
    assert student_of("inside") == student_of("plain")


def test_a_run_resumes_after_its_class_has_gained_a_state_dict(capsys):
    stopped(type("Stateful", (Trainer,), {}))
    pdmd.distill("mixture", "phased", out="run", trainer=Stateful, accept_edited_trainer=True, **SHORT | SETTINGS)
    assert "without Stateful.state_dict, so that state starts over" in capsys.readouterr().err


def test_a_damaged_state_is_refused():
    stopped(Stateful)
    Path("run/checkpoints/step-000003/trainer-00000.pt").write_bytes(b"")
    with pytest.raises(UserError, match=r"trainer-00000\.pt is damaged"):
        train(Stateful, **SETTINGS)
