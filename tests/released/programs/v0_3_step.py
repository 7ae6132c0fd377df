"""Version 0.3.0, docs/api.md and docs/method.md: an update by hand, and a method with its own table in a recipe."""

from pathlib import Path

import torch

from pdmd import step
from pdmd.config import make_config
from pdmd.loss import surrogate
from pdmd.plan import METHODS, Plan, phased, split
from pdmd.teachers.mixture import Mixture

teacher, plan, rng = Mixture(), phased(shift=1.0), torch.Generator().manual_seed(3)
phase = plan.phases[0]
student, critic = teacher.network(), teacher.network()
nets = step.Networks(teacher, *(step.Trainee(net, torch.optim.Adam(net.parameters())) for net in (student, critic)))
batch = step.draw(plan, phase, torch.randn(32, 2, generator=rng), teacher.encode([""] * 32), rng)
step.fit_fake(nets, plan, phase, batch)

sample = step.sample_student(nets, phase, batch, batch.stop)
with torch.no_grad():
    answer = step.ask(nets, plan, phase, batch, sample)
assert isinstance(answer, step.Answer)
assert nets.student.descend([surrogate(sample.x_s, answer.gradient)], "student") > 0


def copying(*, steps: int = 4, shift: float = 5.0, points: int = 1) -> Plan:
    return Plan(split(steps, 1, shift, each_step=True), fits=0, points=points)


METHODS["copying"] = copying
Path("recipe.toml").write_text("batch = 4\n[copying]\npoints = 2\n[trajectory]\nbatch = 8\n")
config = make_config("copying", "mixture", Path("recipe.toml"), ["steps=2"])
assert (config.batch, config.plan().points, config.plan().experts) == (4, 2, (0, 0))
