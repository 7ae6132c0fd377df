"""Version 0.7.0, docs/extend.md: one subclass of Trainer, alone and in a run."""

import torch

import pdmd
from pdmd.plan import phased
from pdmd.teachers import load_teacher
from pdmd.trainer import Trainer

calls = set()


class Mine(Trainer):
    def loss(self, phase, batch, x_s, sample, gradient):
        calls.add("loss")
        return super().loss(phase, batch, x_s, sample, gradient)

    def student_gradient(self, phase, batch, sample, x_t, teacher_v, critic_v):
        calls.add("gradient")
        return super().student_gradient(phase, batch, sample, x_t, teacher_v, critic_v)

    def draw_batch(self, plan, phase, rng):
        calls.add("batch")
        return super().draw_batch(plan, phase, rng)

    def make_optimizer(self, role, net, lr):
        calls.add(role)
        return torch.optim.RAdam(net.parameters(), lr)


pdmd.distill("mixture", "phased", trainer=Mine, out="mine", generator_steps=2, pool=8, probe_every=0, quiet=True)
assert calls == {"loss", "gradient", "batch", "student", "critic"}

first, second = (Mine(load_teacher("mixture"), phased(shift=1.0), updates=2) for _ in range(2))
first.step()
second.load_state_dict(first.state_dict())
assert first.step() == second.step()
second.save("saved")
assert len(pdmd.load_student("saved").experts) == 2
