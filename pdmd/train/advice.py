"""Tells the user what to change after a training run has produced a NaN or run out of memory."""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pdmd.config import Config, choose
from pdmd.distributed import processes
from pdmd.errors import OutOfMemory, UserError, out_of_memory
from pdmd.plan import WARM_START
from pdmd.run import Run
from pdmd.teachers import MIXTURE, MODULE, PIPELINE
from pdmd.teachers.sources.model_source import find_model
from pdmd.train.saved_state import checkpoints
from pdmd.train.task import Task

#: The advised factor for a learning rate if a run diverges.
LR_DECREASE = 0.5
#: The advised factor for the student's learning rate if the student hardly learns.
LR_INCREASE = 4.0


def after_nan(run: Run, task: Task, stage: int) -> str:
    """Return the advice after a NaN in this stage: which checkpoint to go back to, and the command to continue."""
    saved = checkpoints.list_checkpoints(run.checkpoints)
    command = run.resume_command_with(**lower_rates(task, stage))
    if not saved:
        return f"there is no checkpoint yet; lower the learning rates with: {command}"
    newest = saved[-1]
    # If the user has already resumed from this checkpoint with other settings, the NaN has come back in spite of them.
    has_tried_other_settings = any(change.step == checkpoints.step_of(newest) for change in run.changes)
    if has_tried_other_settings:
        return f"{newest} may have diverged already; delete it to go further back, and continue with: {command}"
    return f"the last good checkpoint is {newest}; lower the learning rates with: {command}"


def lower_rates(task: Task, stage: int) -> dict[str, float]:
    """Return lower values for the learning rates that a stage uses, by the name of their setting.

    Each learning rate is halved, and capped at the default in the teacher's recipe. The student's and the critic's
    learning rates are both lowered, because a NaN does not show which is too high: the critic's loss also overflows
    first when it is the student that diverges.
    """
    config = task.config
    source = task.source or find_model(config.teacher)
    # The settings that a new run would get with the same method, teacher and kinds of network (LoRA or full).
    network_settings = f"student={config.student}", f"fake={config.fake}"
    default = choose(config.method, config.teacher, None, network_settings, lambda _: source).config
    if stage == WARM_START:
        current_lr = config.warm_start_lr or config.lr
        default_lr = default.warm_start_lr or default.lr
        return {"warm_start_lr": min(LR_DECREASE * current_lr, default_lr)}
    rates = {"lr": min(LR_DECREASE * config.lr, default.lr)}
    if config.plan().has_fake:
        rates["fake_lr"] = min(LR_DECREASE * config.fake_lr, default.fake_lr)
    return rates


@contextmanager
def memory_advice(run: Run, kind: str) -> Iterator[None]:
    """Turn an out-of-memory error in this block into a UserError with a command that continues with less memory."""
    try:
        yield
    except Exception as error:
        if isinstance(error, OutOfMemory):
            activity = error.activity
        elif out_of_memory(error):
            activity = "training"
        else:
            raise
        if activity == "saving":  # that error has its advice already
            raise
        setting = _setting_that_saves_memory(run.config, kind, activity)
        if setting:
            advice = f"continue with: {run.resume_command_with(**setting)}"
        else:
            advice = "no setting of this run saves more; resume it with more memory, or plan another with --dry-run"
        raise UserError(f"out of memory during: {activity}; {advice}") from error


def _setting_that_saves_memory(config: Config, kind: str, activity: str) -> dict[str, Any]:
    """Return the next setting to try after running out of memory, such as {"accumulate": 4}; empty if none is left.

    `activity` names what the run was doing, as in `errors.during`.
    """
    micro_batch_size = config.rows_at_once(processes.world_size())
    if activity == "validation":
        return {"probe_every": 0}  # switches validation off
    # More and smaller micro-batches help in any activity but "training". Unlike "a training step", that name is only
    # the fallback for an error outside all named activities. The memory then goes to the networks and their optimisers,
    # whose size does not depend on the micro-batches.
    if micro_batch_size > 1 and activity != "training":
        samples_per_rank = math.ceil(config.batch * config.context / processes.world_size())
        return {"accumulate": min(2 * config.accumulate, samples_per_rank)}
    if kind == MIXTURE:
        return {}
    if activity == "a training step":
        if config.keep_attention:
            return {"keep_attention": False, "tune": False}  # `tune` is what switches `keep_attention` on
        if kind != MODULE and not config.checkpointing:
            return {"checkpointing": True}
        if kind == PIPELINE and config.device != "cpu" and not config.offload:
            return {"offload": True}
    return {"dtype": "bfloat16"} if config.compute.dtype == "float32" else {}
