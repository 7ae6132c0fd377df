"""Version 0.6.0, docs/python.md: the Trainer without a run, with a loss of one's own."""

from pdmd.plan import phased
from pdmd.step import dmd_loss
from pdmd.teachers import load_teacher
from pdmd.trainer import Trainer

ends = []


def loss(phase, batch, x_s, sample, gradient):
    ends.append(phase.end)
    return dmd_loss(phase, batch, x_s, sample, gradient)


teacher = load_teacher("mixture")
trainer = Trainer(teacher, phased(shift=1.0), updates=4, batch=8, loss=loss)
for _ in range(4):
    assert {"fake_loss", "gradient", "gradient_norm"} <= trainer.step().keys()
assert ends == [0.5, 0.5, 0.0, 0.0]
assert trainer.sample(teacher.encode([""] * 3)).shape == (3, 2)
