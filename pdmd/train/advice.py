"""What to change when a run fails. The advice follows the run's own settings, and a resumed run can take it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pdmd.config import Config, choose
from pdmd.distributed import processes
from pdmd.errors import OutOfMemory, UserError, out_of_memory
from pdmd.plan import WARM_START
from pdmd.teachers import MIXTURE, MODULE, PIPELINE
from pdmd.teachers.sources.model_source import find_model
from pdmd.train import checkpoints
from pdmd.train.run import Run
from pdmd.train.task import Task

#: The factors for a learning rate if a run diverges, and if its student hardly learns.
LOWER, HIGHER = 0.5, 4.0


def after_nan(run: Run, task: Task, stage: int) -> str:
    """Where a run goes back to after a NaN in this stage, and the command that continues it."""
    saved = checkpoints.list_checkpoints(run.checkpoints)
    command = run.resume_command_with(**lower_rates(task, stage))
    if not saved:
        return f"there is no checkpoint yet; lower the learning rates with: {command}"
    if any(change.step == checkpoints.step_of(saved[-1]) for change in run.changes):  # other settings have not helped
        return f"{saved[-1]} may have diverged already; delete it to go further back, and continue with: {command}"
    return f"the last good checkpoint is {saved[-1]}; lower the learning rates with: {command}"


def lower_rates(task: Task, stage: int) -> dict[str, float]:
    """Lower values for the learning rates that a stage uses, and at most those of the teacher's recipe. The critic's
    loss also overflows first if the student diverges, so a NaN does not show which learning rate is too high."""
    config, source = task.config, task.source or find_model(task.config.teacher)
    networks = f"student={config.student}", f"fake={config.fake}"
    default = choose(config.method, config.teacher, None, networks, lambda _: source).config
    if stage == WARM_START:
        return {"warm_start_lr": min(LOWER * (config.warm_start_lr or config.lr), default.warm_start_lr or default.lr)}
    critic = {"fake_lr": min(LOWER * config.fake_lr, default.fake_lr)} if config.plan().has_fake else {}
    return {"lr": min(LOWER * config.lr, default.lr)} | critic


@contextmanager
def memory_advice(run: Run, kind: str) -> Iterator[None]:
    """If the run lacks memory in this block, raise UserError with the command that continues it with less. `kind` is
    its teacher's."""
    try:
        yield
    except Exception as error:
        activity = error.activity if isinstance(error, OutOfMemory) else "training"
        if activity == "saving" or not (isinstance(error, OutOfMemory) or out_of_memory(error)):
            raise
        saving = _next_saving(run.config, kind, activity)
        if saving:
            advice = f"continue with: {run.resume_command_with(**saving)}"
        else:
            advice = "no setting of this run saves more; resume it with more memory, or plan another with --dry-run"
        raise UserError(f"out of memory during: {activity}; {advice}") from error


def _next_saving(config: Config, kind: str, activity: str) -> dict[str, Any]:
    """The first setting that the run does not have yet, and that saves memory during this activity."""
    rows = config.rows_at_once(processes.world_size())
    if activity == "validation":
        return {"probe_every": 0}
    if rows > 1 and activity != "training":  # what is left is the networks and their optimisers
        return {"accumulate": min(2 * config.accumulate, -(-config.batch * config.context // processes.world_size()))}
    if kind == MIXTURE:
        return {}
    if activity == "a training step":
        if config.keep_attention:
            return {"keep_attention": False, "tune": False}
        if kind != MODULE and not config.checkpointing:
            return {"checkpointing": True}
        if kind == PIPELINE and config.device != "cpu" and not config.offload:
            return {"offload": True}
    return {"dtype": "bfloat16"} if config.compute.dtype == "float32" else {}
