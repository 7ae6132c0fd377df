"""Subclasses of Trainer as users write them, and a short job to train with them."""

import re
from pathlib import Path

import torch

from pdmd.commands.job import Job, run_job
from pdmd.trainer import Trainer

SHORT = dict(generator_steps=4, batch=4, accumulate=2, fits=1, pool=0, ema=0.25, probe_every=0, lr=1e-3, fake_lr=1e-3)


def stop_in_the_second_phase(row, step):
    if step == 3:
        raise InterruptedError


def train(trainer, teacher="mixture", method="phased", out="run", on_step=None, **settings):
    """As pdmd.distill, which takes only one process."""
    run_job(Job(method, teacher, None, SHORT | settings, Path(out), True, on_step, True, trainer))


def subclass_with(**members):
    return type("Mine", (Trainer,), members)


def class_in_the_manual(name: str) -> type[Trainer]:
    page = (Path(__file__).parents[2] / "docs/extend.md").read_text(encoding="utf-8")
    names = {"torch": torch, "Trainer": Trainer}
    exec(re.search(rf"class {name}\(.*?(?=```)", page, re.DOTALL)[0], names)
    return names[name]
