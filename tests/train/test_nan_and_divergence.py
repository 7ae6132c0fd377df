"""NaN and infinity stop a run in the same step, with a message that names them. A diverging critic only warns."""

import json
import math
import re

import pytest
import torch
from safetensors.torch import load_file

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.run import Run
from pdmd.sample import Guided
from pdmd.teachers.families.mixture import Mixture
from pdmd.teachers.load import load_teacher
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.saved_state import checkpoints
from pdmd.train.validating.validation_metrics import LOSS_WINDOW, MAX_LOSS_GROWTH, CriticMonitor
from pdmd.trainees import NotFinite, Trainee

pytestmark = pytest.mark.fault("a number that is not finite")
SHORT = ("generator_steps=6", "batch=4", "pool=8", "checkpoint_every=2", "probe_every=0", "fits=1", "prompt_count=8")


class Broken(Mixture):
    """The mixture, but one kind of number is wrong from a certain call on."""

    def __init__(self, what: str, call: int, value: float) -> None:
        super().__init__()
        for name, given in (("what", what), ("left", call), ("value", value)):
            object.__setattr__(self, name, given)

    def _spoil(self, what: str, v: torch.Tensor) -> torch.Tensor:
        if what != self.what:
            return v
        object.__setattr__(self, "left", self.left - 1)
        return v * self.value if self.left <= 0 else v

    def network(self, t=1.0, lora=None):
        return Mixture().network(t, lora)  # fitted already; this teacher's own would take seconds

    def guided(self, x, t, cond):
        return self._spoil("teacher", super().guided(x, t, cond))

    def velocity(self, net, x, t, cond):
        v = super().velocity(net, x, t, cond)
        if not v.requires_grad:
            return self._spoil("sample", v)
        if self.what == "gradient":  # the value is fine, its gradient is not
            v.register_hook(lambda g: self._spoil("gradient", g))
        return self._spoil("loss", v)


@pytest.mark.parametrize(
    ("what", "call", "says", "value"),
    [
        ("teacher", 4, "teacher", math.nan),
        ("sample", 9, "sample", math.inf),
        ("loss", 7, "critic_loss", math.nan),
        ("gradient", 7, "critic_gradient", math.inf),
    ],
)
def test_what_is_not_finite_is_named_in_its_step_and_nothing_is_lost(tmp_path, what, call, says, value):
    config = make_config("dmd", "mixture", None, SHORT)
    run, task = Run.create(tmp_path / "run", config), prepare(config)
    object.__setattr__(task, "teacher", Broken(what, call, value))
    seen = []
    with pytest.raises(UserError) as stop:
        train(run, task, False, Reporter(lambda step, *_: seen.append(step)))
    last = checkpoints.list_checkpoints(run.checkpoints)[-1]
    assert re.match(rf"{says} is not finite at step {seen[-1] + 1}, phase 1; .*{last.name}; lower", str(stop.value))
    (file,) = checkpoints.newest(run.checkpoints).glob("*.safetensors")
    assert all(torch.isfinite(x).all() for x in load_file(file).values())
    assert all(math.isfinite(json.loads(line)["fake_loss"]) for line in run.metrics.read_text().splitlines())


def test_weights_that_a_step_makes_infinite_end_it():
    net = torch.nn.Linear(1, 1, bias=False)
    net.weight.data.fill_(-3e38)
    net.weight.sum().backward()
    with pytest.raises(NotFinite, match="here_weights"):
        Trainee(net, torch.optim.SGD(net.parameters(), 3e38)).step("here")


def test_a_model_that_makes_nan_says_so_instead_of_black():
    model = Guided(Broken("teacher", 1, math.nan), steps=2)
    with pytest.raises(UserError, match=r"mixture made a sample that is not finite .*seed 5"):
        model.generate(["", ""], [5, 6], None)


def test_pixels_that_are_not_finite_are_an_error(wan_folder, monkeypatch):
    teacher = load_teacher(str(wan_folder))
    monkeypatch.setattr(
        teacher.pipeline.vae, "decode", lambda x, return_dict: (torch.full((1, 3, 5, 32, 48), math.nan),)
    )
    with pytest.raises(UserError, match="autoencoder made pixels that are not finite"):
        teacher.decode(torch.zeros(1, *teacher.shape(5)))


def test_a_diverging_critic_is_reported_once_and_a_steady_one_never():
    g = torch.Generator().manual_seed(0)
    steady = CriticMonitor()
    noisy = torch.rand(500, generator=g) + torch.tensor([0.5, 0.5, 0.5, 1.5]).repeat(125)  # every fourth on images
    assert not any(steady.diverges(float(loss)) for loss in noisy)
    watch = CriticMonitor()
    told = [step for step in range(60) if watch.diverges(1.1 ** max(0, step - 10))]
    assert len(told) == 1
    assert 10 + math.log(MAX_LOSS_GROWTH, 1.1) < told[0] < 10 + math.log(MAX_LOSS_GROWTH, 1.1) + LOSS_WINDOW
