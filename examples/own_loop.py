"""Phased DMD with a changed loss: the student has a brightness penalty, so it draws thinner digits.

python own_loop.py          # beside digits.py, whose teacher it distils
"""

from dataclasses import replace

from digits import DIGITS, make

from pdmd.plan import phased
from pdmd.step import dmd_loss
from pdmd.teachers import load_teacher
from pdmd.trainer import Trainer


def brightness(x0):
    return (x0.clamp(-1, 1) / 2 + 0.5).mean()


def penalised_loss(phase, batch, x_s, sample, gradient):
    penalty = brightness(x_s) if phase.end == 0 else 0  # the samples of an earlier phase are still noisy
    return dmd_loss(phase, batch, x_s, sample, gradient) + penalty


teacher, plan = load_teacher(make()), replace(phased(shift=1.0), weight="normalised")
for loss in dmd_loss, penalised_loss:
    trainer = Trainer(teacher, plan, updates=200, lr=5e-5, loss=loss)
    for _ in range(200):
        trainer.step()
    samples = trainer.sample(teacher.encode(DIGITS * 100))
    print(f"{loss.__name__}: the mean brightness is {brightness(samples):.1%}")
