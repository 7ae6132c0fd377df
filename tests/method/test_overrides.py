"""The user's code trains as it is written, in the user's mode, or the Trainer says why not."""

import copy
import gc
import pickle
import weakref
from contextlib import nullcontext
from dataclasses import replace

import pytest
import torch

from pdmd.errors import UserError
from pdmd.plan import METHODS, WarmStart, path, phased, sgts
from pdmd.step import dmd_loss
from pdmd.trainer import Trainer
from tests.support.exact_teachers import MIXTURE, Gaussians
from tests.support.own_trainers import class_in_the_manual
from tests.support.trainers import finish, weights


def trained(cls=Trainer, plan=None, **arguments) -> Trainer:
    trainer = cls(MIXTURE, replace(plan or phased(shift=1.0), fits=1), updates=4, batch=4, lr=1e-3, **arguments)
    finish(trainer)
    return trainer


def test_the_callers_autocast_reaches_the_users_loss_and_not_the_networks():
    modes = set()

    def loss(*inputs):
        modes.add(torch.is_autocast_enabled("cpu"))
        return dmd_loss(*inputs)

    with torch.autocast("cpu", torch.bfloat16):
        inside = trained(loss=loss)
        assert torch.is_autocast_enabled("cpu")
        assert torch.is_autocast_cache_enabled()
    assert modes == {True}
    assert weights(inside.experts) == weights(trained().experts)


def test_the_users_teacher_keeps_autocast_and_sees_every_update():
    def samples(cache_enabled):
        trainer, labels = Trainer(Gaussians(), sgts(), updates=3, lr=0.1), torch.ones(4).long()
        with torch.autocast("cpu", torch.bfloat16, cache_enabled=cache_enabled):
            return [(trainer.sample(labels).tolist(), trainer.step()) for _ in range(3)]

    assert samples(True) == samples(False)
    assert samples(True)[-1][1] != finish(Trainer(Gaussians(), sgts(), updates=3, lr=0.1))[-1]


UNFROZEN = torch.nn.Linear(2, 1)
#: A method, a term of the loss, and whether that term has no effect.
TERMS = {
    "x0": ("phased", lambda self, phase, x_s, sample: sample.x0.mean(), True),
    "no_grad": ("sgts", lambda self, phase, x_s, sample: torch.no_grad()(torch.mean)(x_s), True),
    "number": ("dmd", lambda self, phase, x_s, sample: x_s.mean().item(), True),
    "rounded": ("sgts", lambda self, phase, x_s, sample: (10 * x_s).round().mean(), True),
    "stepwise": ("stepwise", lambda self, phase, x_s, sample: sample.x_s.mean(), True),
    "network on x0": ("sgts", lambda self, phase, x_s, sample: UNFROZEN(sample.x0).mean(), True),
    "last phase": ("phased", lambda self, phase, x_s, sample: sample.x0.mean() * (phase.end == 0), True),
    "after a ramp": ("sgts", lambda self, phase, x_s, sample: sample.x0.mean() * self.done, True),
    "x_s": ("stepwise", lambda self, phase, x_s, sample: 1e-3 * x_s.mean(), False),
    "weights": ("sgts", lambda self, phase, x_s, sample: next(self.student.net.parameters()).norm(), False),
    "nothing": ("phased", lambda self, phase, x_s, sample: 0, False),
}


@pytest.mark.parametrize("scale", [1.0, 0.3])
@pytest.mark.parametrize("case", TERMS)
def test_a_term_without_a_gradient_is_refused(case, scale):
    method, term, is_dead = TERMS[case]

    class Mine(Trainer):
        def loss(self, phase, batch, x_s, sample, gradient):
            return scale * super().loss(phase, batch, x_s, sample, gradient) + term(self, phase, x_s, sample)

    with pytest.raises(UserError, match=r"Mine.loss .* no gradient.* x_s carries") if is_dead else nullcontext():
        trained(Mine, METHODS[method](shift=1.0), accumulate=2)


def test_a_loss_that_reaches_only_another_network_is_refused():
    with pytest.raises(UserError, match="gives the student no gradient"):
        trained(loss=lambda phase, batch, x_s, sample, gradient: UNFROZEN(sample.x0).mean())


@pytest.mark.parametrize("method", ["phased", "stepwise"])
def test_the_reward_in_the_manual_raises_the_reward(capsys, method):
    cond, plan = MIXTURE.encode([""] * 512), METHODS[method](shift=1.0)
    rewarded, plain = (trained(cls, plan).sample(cond) for cls in (class_in_the_manual("Rewarded"), Trainer))
    assert rewarded[:, 0].mean() > plain[:, 0].mean()
    assert not capsys.readouterr().err


def test_a_schedule_that_would_be_overwritten_is_refused(capsys):
    cosine = class_in_the_manual("Cosine")
    trained(cosine)
    trained(lr_decay=True)
    assert not capsys.readouterr().err
    with pytest.raises(UserError, match="lr_decay overwrites"):
        trained(cosine, lr_decay=True)
    trained(cosine, replace(phased(shift=1.0), warm_start=WarmStart(2, path())))
    assert "the warm start has its own decay" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["draw_batch", "make_optimizer", "student_gradient", "loss"])
def test_an_override_with_other_arguments_is_refused(name):
    with pytest.raises(UserError, match=f"Mine.{name} must take the arguments"):
        trained(type("Mine", (Trainer,), {name: lambda self, count: count}))


def test_noise_levels_from_numpy_train_in_float32():
    class InFloat64(Trainer):
        def draw_batch(self, *inputs):
            batch = super().draw_batch(*inputs)
            return replace(batch, t=batch.t.double())

    assert weights(trained(InFloat64).experts) == weights(trained().experts)


def test_a_loss_that_is_patched_onto_the_trainer_is_used(monkeypatch):
    plain = weights(trained().experts)
    monkeypatch.setattr(Trainer, "loss", staticmethod(lambda *inputs: dmd_loss(*inputs) + inputs[2].mean()))
    assert weights(trained().experts) != plain


def test_float16_is_refused_only_if_the_users_code_computes_in_it():
    with torch.autocast("cpu", torch.float16):
        trained()
        with pytest.raises(UserError, match="float16 autocast"):
            finish(Trainer(Gaussians(), sgts(), updates=2))
        with pytest.raises(UserError, match="float16 autocast"):
            trained(class_in_the_manual("Rewarded"))


def test_a_method_that_is_set_on_the_object_is_called_and_checked():
    trainer = Trainer(MIXTURE, sgts(shift=1.0), updates=2, batch=4)
    trainer.draw_batch = lambda plan, phase, rng: Trainer.draw_batch(trainer, plan, phase, rng)[:2]
    with pytest.raises(UserError, match="draw_batch must return 4 rows"):
        trainer.step()


class Doubled(Trainer):
    def loss(self, *inputs):
        return 2 * super().loss(*inputs) + inputs[2].mean()


def pickled(trainer):
    return pickle.loads(pickle.dumps(trainer))


@pytest.mark.parametrize("copied", [copy.deepcopy, pickled])
def test_a_copy_of_a_subclass_continues_as_the_original(copied):
    trainer = Doubled(Gaussians(), sgts(), updates=3, batch=4)
    trainer.step()
    twin = copied(trainer)
    assert finish(twin) == finish(trainer)
    assert weights(twin.experts) == weights(trainer.experts)


def test_the_networks_are_freed_without_the_garbage_collector():
    trainer = trained(Doubled)
    student = weakref.ref(trainer.experts[0])
    assert student() is trainer.experts[0]
    gc.disable()
    try:
        del trainer
        assert student() is None
    finally:
        gc.enable()


def test_a_subclass_that_answers_to_any_name_saves_its_whole_state():
    class Lenient(Trainer):
        def __getattr__(self, name):
            return 1.0

    assert trained(Lenient).state_dict().keys() == trained().state_dict().keys()
