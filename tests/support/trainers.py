"""Builds a run's trainer at the start of any stage, steps a trainer to its end, and reads its weights."""

from torch.nn.utils import parameters_to_vector

from pdmd.config import Config
from pdmd.teachers import Teacher
from pdmd.train.data.batches import Batches
from pdmd.train.schedule import stage_steps
from pdmd.train.task import Task
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.trainer import Trainer


def trainer_at(teacher: Teacher, config: Config, stage: int = 0, batches: Batches | None = None) -> RunTrainer:
    """Without `batches` no prompts are encoded, so the trainer has its networks but cannot update them."""
    return RunTrainer(Task(config, teacher, batches), stage_steps(config)[stage].start)


def finish(trainer: Trainer) -> list[dict[str, float]]:
    rows = []
    while not trainer.finished:
        rows.append(trainer.step())
    return rows


def weights(nets) -> list[list[float]]:
    return [parameters_to_vector(net.parameters()).tolist() for net in nets]
