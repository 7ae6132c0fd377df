"""A subclass of Trainer acts alone and in a run in the same way, or is refused."""

import json
import runpy
import shlex
from argparse import Namespace
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np
import pytest
import torch
from safetensors.torch import load_file

import pdmd
from pdmd.config import make_config
from pdmd.draw import Batch, draw_noise, draw_t, random_stream
from pdmd.errors import UserError
from pdmd.flow import renoise, x0_from_velocity
from pdmd.plan import phased
from pdmd.rollout import Rollout
from pdmd.run import Run
from pdmd.teachers import load_teacher
from pdmd.train.trainers.own_trainer import code_sha256
from pdmd.trainer import Trainer
from tests.support import own_modules
from tests.support.exact_teachers import MIXTURE
from tests.support.forks import DONE, Process, train_together
from tests.support.own_trainers import SHORT, stop_in_the_second_phase, subclass_with, train
from tests.support.trainers import weights

EXAMPLE = Path(__file__).parents[2] / "examples/projected_dmd.py"
Projected = runpy.run_path(str(EXAMPLE))["Projected"]
OPTIONS = ["--teacher=mixture", "--out=run", *(f"--set={key}={value}" for key, value in SHORT.items())]


@dataclass(eq=False)
class Reward(Trainer):
    strength: float = 0.1

    def loss(self, phase, batch, x_s, sample, gradient):
        return super().loss(phase, batch, x_s, sample, gradient) - self.strength * x_s.mean()


@dataclass(frozen=True)
class TwoLevels(Batch):
    u: torch.Tensor
    eps_u: torch.Tensor


class Decoupled(Trainer):
    """The part of the gradient that comes from CFG has a noise level of its own."""

    def draw_batch(self, plan, phase, rng):
        batch = super().draw_batch(plan, phase, rng)
        return TwoLevels(**vars(batch), u=draw_t(plan, phase, batch.start, rng), eps_u=draw_noise(batch.start, rng))

    def student_gradient(self, phase, batch, sample, x_t, teacher_v, critic_v):
        def unguided(x, t):
            return self.teacher.velocity(self.teacher.experts[0], x, t, batch.cond)

        matching = super().student_gradient(phase, batch, sample, x_t, unguided(x_t, batch.t), critic_v)
        x_u = renoise(sample.x_s, batch.eps_u, phase.end, batch.u)
        velocities = self.teacher.guided(x_u, batch.u, batch.cond), unguided(x_u, batch.u)
        return matching + super().student_gradient(phase, replace(batch, t=batch.u), sample, x_u, *velocities)


class Sgd(Trainer):
    """Unlike Adam, the student's optimiser has no state, and the critic's counts no steps."""

    def make_optimizer(self, role, net, lr):
        return torch.optim.SGD(net.parameters(), lr, momentum=0.9 if role == "critic" else 0.0)


class LogitNormal(Trainer):
    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)
        self.margin = 0.02

    def draw_batch(self, plan, phase, rng):
        u = torch.randn(self.batch, generator=rng).sigmoid().clamp(self.margin, 1 - self.margin)
        return replace(super().draw_batch(plan, phase, rng), t=phase.low + (phase.high - phase.low) * u)


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.integration
@pytest.mark.parametrize("subclass", [Reward, Projected, Decoupled, Sgd, LogitNormal])
def test_an_override_changes_every_phase_and_a_resumed_run_equals_the_class_alone(subclass, capsys):
    with pytest.raises(InterruptedError):
        train(subclass, "pans", on_step=stop_in_the_second_phase)
    student = pdmd.distill("pans", out="run", trainer=subclass)
    assert "warning" not in capsys.readouterr().err

    teacher, plan = load_teacher("pans"), make_config("phased", "pans", None, SHORT).plan()
    arguments = dict(updates=4, batch=4, accumulate=2, lr=1e-3, critic_lr=1e-3)
    alone, plain = subclass(teacher, plan, **arguments), Trainer(teacher, plan, **arguments)
    for expert in 0, 1:
        for trainer in alone, alone, plain, plain:
            trainer.step()
        assert weights(alone.experts)[expert] != weights(plain.experts)[expert]
        plain.experts[0].load_state_dict(alone.experts[0].state_dict())  # so the next phase has the same inputs
    of_class, of_run, of_plain = (torch.tensor(weights(x.experts)) for x in (alone, student, plain))
    assert torch.equal(of_class[0], of_run[0])
    # On some processors, the two round the second phase differently, which Adam magnifies in a few weights.
    assert (of_class[1] - of_run[1]).abs().mean() < 0.02 * (of_class[1] - of_plain[1]).abs().mean()


def test_the_example_removes_only_the_component_along_the_residual():
    plan = phased(shift=1.0)
    trainer, phase = Projected(MIXTURE, plan), plan.phases[1]
    batch = trainer.draw_batch(plan, phase, random_stream(0))
    x0, x_t, teacher_v, critic_v = torch.randn(4, len(batch), 2, generator=random_stream(1))
    inputs = phase, batch, Rollout(x0, x0), x_t, teacher_v, critic_v
    residual = x0_from_velocity(x_t, critic_v, batch.t) - x0
    across = residual.flip(1) * torch.tensor([1, -1])
    projected, plain = trainer.student_gradient(*inputs), Trainer.student_gradient(trainer, *inputs)
    assert (projected * residual).sum(1).abs().max() < 1e-4
    assert ((projected - plain) * across).sum(1).abs().max() < 1e-4


def test_the_manual_shows_the_class_of_the_example():
    page = (EXAMPLE.parents[1] / "docs/extend.md").read_text(encoding="utf-8")
    assert EXAMPLE.read_text().partition("class Projected")[2] in page


@pytest.mark.integration
def test_a_run_needs_its_class_again_and_its_student_does_not(cli, capsys):
    file = Path("my idea.py")
    file.write_text(EXAMPLE.read_text() + "class Other(Trainer): ...\n")
    assert cli("train", *OPTIONS, "--trainer", f"{file}:Projected") == 0
    record = Path("run/config.json").read_text()
    assert json.loads(record)["trainer"]["name"] == "Projected"
    for other in [], ["--trainer", f"{file}:Other"]:
        assert cli("train", "--resume", "--out=run", "--set=generator_steps=5", *other) == 2
    assert Path("run/config.json").read_text() == record

    advised = shlex.split(capsys.readouterr().err.rpartition(": pdmd ")[2])
    assert cli(*advised, "--set=generator_steps=5") == 0
    assert "has changed" not in capsys.readouterr().err
    file.write_text(file.read_text().replace("gradient - (", "gradient - 0.5 * ("))
    assert cli(*advised, "--set=generator_steps=6") == 2
    assert "has changed" in capsys.readouterr().err
    assert cli(*advised, "--set=generator_steps=6", "--accept-edited-trainer") == 0

    file.unlink()
    assert weights(pdmd.load_student("run").experts) == weights(pdmd.load_student("run/checkpoints").experts)


def test_a_plain_run_is_not_taken_for_that_of_a_subclass():
    train(None)
    with pytest.raises(UserError, match="without Reward"):
        train(Reward)


def test_a_class_in_a_notebook_has_a_checksum_of_its_code():
    def checksum(cell, factor=2, strength=1):
        source = f"class Mine(Trainer):\n strength = {strength}\n def loss(self, *x): return [{factor} * y for y in x]"
        names = {"Trainer": Trainer}
        exec(compile("\n" * cell + source, f"<cell {cell}>", "exec"), names)
        return code_sha256(names["Mine"])

    assert checksum(1) == checksum(2)
    assert len({checksum(1), checksum(1, factor=3), checksum(1, strength=2)}) == 3


@pytest.mark.parametrize(
    ("trainer", "method", "message"),
    [
        (Reward, "path", "Reward.loss"),
        (Projected, "trajectory", "Projected.student_gradient"),
        (subclass_with(loss=lambda self, x: x), "phased", "x_s, sample, gradient"),
        (subclass_with(step=lambda self: {}), "phased", "override update"),
        (subclass_with(_new_critic=lambda self: None), "phased", "Mine._new_critic"),
        (subclass_with(state_dict=lambda self: {}), "phased", "resuming needs both"),
        (subclass_with(lr=0.1), "phased", "Mine.lr"),
        (subclass_with(__init__=lambda self, teacher, plan, reward, **_: None), "phased", "reward"),
        (dict, "phased", "a subclass"),
        (str(EXAMPLE), "phased", "FILE.py:CLASS"),
        (f"{EXAMPLE}:Projectd", "phased", "did you mean 'Projected'"),
    ],
)
def test_what_a_run_would_not_use_is_refused_before_it_has_a_folder(trainer, method, message):
    with pytest.raises(UserError, match=message):
        train(trainer, method=method)
    assert not Path("run").exists()


class CountsInPython(torch.optim.SGD):
    def step(self):
        self.state[self.param_groups[0]["params"][0]]["count"] = 1


def with_batch(**fields):
    return {"draw_batch": lambda *inputs: replace(Trainer.draw_batch(*inputs), **fields)}


def with_state(state):
    return {"state_dict": lambda self: state, "load_state_dict": lambda *_: None}


def with_another_plan(self):
    self.plan = phased(steps=2)
    Trainer.__post_init__(self)


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ({"__post_init__": with_another_plan}, "self.plan"),
        ({"make_optimizer": lambda self, role, net, lr: CountsInPython(net.parameters())}, "cannot save"),
        ({"make_optimizer": lambda *_: torch.optim.SGD([torch.zeros(1)])}, "outside its network"),
        ({"draw_batch": lambda *inputs: replace(Trainer.draw_batch(*inputs), t=torch.zeros(4))}, "0.5 and 1"),
        ({"draw_batch": lambda *inputs: Trainer.draw_batch(*inputs)[:2]}, "4 rows"),
        ({"student_gradient": lambda *_: torch.zeros(2)}, "shape"),
        ({"student_gradient": lambda *inputs: inputs[-1].numpy()}, "student_gradient must return a tensor"),
        ({"loss": lambda self, phase, batch, x_s, *_: x_s[:, 0]}, r"Mine.loss returned a tensor of the shape \(2,\)"),
        ({"loss": lambda *_: None}, "Mine.loss returned None"),
        ({"loss": lambda *_: torch.zeros(())}, "without a gradient.*x_s"),
        (with_batch(t=0.7), "a float as t"),
        (with_batch(eps=torch.zeros(4, 3)), "eps in the shape"),
        (with_batch(stop=0), "from 1 to 2"),
        (
            {"make_optimizer": lambda *inputs: (Trainer.make_optimizer(*inputs), None)},
            "make_optimizer returned a tuple",
        ),
        ({"update": lambda self: {}}, "Mine.update has made no update"),
        ({"update": lambda self: Trainer.update(self) and None}, "Mine.update must return the dict"),
        ({"update": lambda self: Trainer.update(self) | {"reward": torch.ones(2)}}, "Tensor as 'reward'"),
        ({"begin_stage": lambda self: None}, "must call those of super"),
        (with_state(None), "Mine.state_dict returned"),
        (with_state({"sizes": [np.float64(1)]}), r"state_dict\(\)\['sizes'\]\[0\], a float64"),
    ],
)
def test_what_would_train_or_resume_wrongly_is_refused_by_the_first_update(members, message):
    with pytest.raises(UserError, match=message):
        train(subclass_with(**members), on_step=lambda *_: pytest.fail("it made an update"))


def test_an_error_in_the_file_names_its_line(cli, capsys):
    Path("mine.py").write_text("from pdmd.trainer import Trainer\nclass Mine(Trainer):\n def loss(*_): 1 / 0")
    assert cli("train", *OPTIONS, "--trainer=./mine.py:Mine") == 2
    assert "mine.py, line 3: ZeroDivisionError" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("method", "message"),
    [
        ("make_optimizer(self, role, net, lr): return torch.optim.LBFGS(net.parameters())", "Mine.make_optimizer"),
        ("loss(self, phase, batch, x_s, *_): return x_s.exp().mul_(2).mean()", "Mine.loss changes a tensor in place"),
    ],
)
def test_an_error_after_a_method_has_returned_names_that_method(method, message):
    Path("mine.py").write_text(f"import torch\nfrom pdmd.trainer import Trainer\nclass Mine(Trainer):\n def {method}")
    with pytest.raises(UserError, match=message):
        train("mine.py:Mine")


def test_a_stage_that_never_ends_is_refused():
    with pytest.raises(UserError, match="end_stage"):
        train(subclass_with(end_stage=lambda self: None))


@pytest.mark.integration
def test_an_optimiser_that_cannot_be_sharded_is_refused_before_any_batch():
    def adafactor(self, role, net, lr):
        return torch.optim.Adafactor(net.parameters(), lr)

    def refused():
        with pytest.raises(UserError, match="Adafactor cannot update sharded weights"):
            train(subclass_with(make_optimizer=adafactor, draw_batch=lambda *_: pytest.fail("it began to train")))

    assert Process(lambda: train_together(2, refused)).end() == DONE


def test_the_advised_call_resumes_a_module_whose_trainer_is_in_a_file():
    """The caller's program has no variable for a class that it named as FILE.py:CLASS."""
    teacher = own_modules.points()
    with pytest.raises(InterruptedError):
        train(f"{EXAMPLE}:Projected", teacher, on_step=stop_in_the_second_phase)
    with closing(Run.reopen(Path("run"))) as run:
        call = run.resume_command
    exec(call, {"pdmd": pdmd, "teacher": teacher})
    assert Path("run/student/student.json").is_file()


@pytest.mark.long
def test_t_must_stay_with_the_critic_of_one_of_the_teachers_experts(tiny):
    settings = dict(prompt_count=4, dtype="float32", batch=16, fake_experts=True)
    with pytest.raises(UserError, match="fake_experts=false"):
        train(LogitNormal, str(tiny("wan2.2")), **settings)


@pytest.mark.long
@pytest.mark.parametrize("trainer", [f"{EXAMPLE}:Projected", Decoupled], ids=["projected", "decoupled"])
def test_a_lora_of_two_processes_that_stop_and_resume_is_that_of_one_and_loads_in_diffusers(trainer, cli):
    from diffusers import DiffusionPipeline

    settings = dict(student="lora", fake="lora", student_rank=4, fake_rank=4, prompt_count=4, pool=4, dtype="float32")

    def stop_and_resume():
        with pytest.raises(InterruptedError):
            train(trainer, "sprites", out="two", on_step=stop_in_the_second_phase, **settings)
        train(trainer, "sprites", out="two", **settings)

    def learned(run):
        files = map(load_file, sorted(Path(run, "student").glob("expert_?.safetensors")))
        return torch.cat([x.flatten() for file in files for name, x in sorted(file.items()) if "lora_B" in name])

    assert Process(lambda: train_together(2, stop_and_resume)).end() == DONE
    train(trainer, "sprites", out="one", **settings)
    train(None, "sprites", out="plain", **settings)
    rounding, effect = ((learned(run) - learned("one")).norm() / learned("one").norm() for run in ("two", "plain"))
    assert rounding < 0.01 * effect

    assert cli("export", "two", "exported") == 0
    pipeline = DiffusionPipeline.from_pretrained("exported")
    assert pipeline.transformer_2 is not None


READS_VALUES = """
def make(factor):
    class Mine(Trainer):
        count, seen, options, scale = 0, [], {"weight": 1}, torch.ones(())

        def loss(self, *arguments):
            Mine.count += 1
            self.seen.append(1)
            return super().loss(*arguments) * factor * weight() * self.options["weight"] * self.scale
    return Mine

def weight():
    return WEIGHT * args.weight

WEIGHT, args = 1, Namespace(weight=1, out="run")
Mine = make(1)
"""


def test_a_changed_value_is_refused_by_name_unless_training_has_changed_it():
    """A sweep over a global weight got the first student for every weight, and a counter was taken for an edit."""

    def class_after(edit: str = "") -> type[Trainer]:
        names = {"__name__": "cell", "Trainer": Trainer, "torch": torch, "Namespace": Namespace}
        exec(READS_VALUES + edit, names)
        return names["Mine"]

    counting = class_after()
    train(counting)
    train(counting, generator_steps=5)
    train(class_after("args.out = 'moved'"), generator_steps=5)
    for name, edit in {
        "WEIGHT": "WEIGHT = 5",
        "args.weight": "args.weight = 5",
        "factor": "Mine = make(5)",
        "Mine.options": "Mine.options['weight'] = 5",
        "Mine.scale": "Mine.scale += 1",
    }.items():
        with pytest.raises(UserError, match=f"from {name} has changed.*accept-edited-trainer"):
            train(class_after(edit), generator_steps=5)
