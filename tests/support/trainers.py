"""A run's trainer at the start of any stage, for tests of its parts."""

from __future__ import annotations

from pdmd.config import Config
from pdmd.teachers import Teacher
from pdmd.train.batches import Batches
from pdmd.train.run_trainer import RunTrainer
from pdmd.train.schedule import stage_steps
from pdmd.train.task import Task


def trainer_at(teacher: Teacher, config: Config, stage: int = 0, batches: Batches | None = None) -> RunTrainer:
    """Without `batches` no prompts are encoded, so the trainer has its networks but cannot update them."""
    return RunTrainer(Task(config, teacher, batches), stage_steps(config)[stage].start)
