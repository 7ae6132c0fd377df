"""Tells the user how to continue a training run that has produced a NaN or run out of memory.

The advice ends in a command that resumes the run with a setting changed. For example:

    out of memory during: a training step; continue with: pdmd train --resume --out runs/a --set accumulate=4

The training loop calls `after_nan` for a NaN, and runs inside `memory_advice`. In the settings, `fake` is the critic.
The "warm start" is an optional first stage of training without a critic, which has a learning rate of its own.
"""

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
from pdmd.teachers.sources.find import find_model
from pdmd.train.networks import learning_rate_of, reference_width
from pdmd.train.saved_state import checkpoints
from pdmd.train.task import Task
from pdmd.train.trainers.run_trainer import RunTrainer

#: The advised factor for a learning rate if a run diverges.
LR_DECREASE = 0.5
#: The advised factor for the student's learning rate if the student hardly learns.
LR_INCREASE = 4.0

#: Parts of a run name their work with `errors.during`, and an OutOfMemory error has that name as its `activity`.
TRAINING_STEP, VALIDATION, SAVING = "a training step", "validation", "saving"
#: The activity of an error outside all those parts, where the run makes its networks and optimisers.
SETTING_UP = "training"


def after_nan(run: Run, trainer: RunTrainer, stage: int) -> str:
    """Return the advice after a NaN in this stage: which checkpoint to go back to, and the command to continue."""
    saved = checkpoints.list_checkpoints(run.checkpoints)
    command = run.resume_command_with(**lower_rates(trainer, stage))
    if not saved:
        return f"there is no checkpoint yet; lower the learning rates with: {command}"
    newest = saved[-1]
    # If the user has already resumed from this checkpoint with other settings, the NaN has come back in spite of them.
    # `run.changes` lists each change of a setting, with the step from which it holds.
    has_tried_other_settings = any(change.step == checkpoints.step_of(newest) for change in run.changes)
    if has_tried_other_settings:
        return f"{newest} may have diverged already; delete it to go further back, and continue with: {command}"
    return f"the last good checkpoint is {newest}; lower the learning rates with: {command}"


def lower_rates(trainer: RunTrainer, stage: int) -> dict[str, float]:
    """Return lower values for the learning rates that a stage uses, by the name of their setting.

    Each learning rate is halved, and capped at the default in the teacher's recipe. The student's and the critic's
    learning rates are both lowered, because a NaN does not show which is too high: the critic's loss also overflows
    first when it is the student that diverges.
    """
    current, default = scaled_rates(trainer, trainer.config), scaled_rates(trainer, _default_settings(trainer.task))
    settings = ["warm_start_lr"] if stage == WARM_START else [key for key in ("lr", "fake_lr") if key in current]
    return {key: min(LR_DECREASE * current[key], default[key]) for key in settings}


def scaled_rates(trainer: RunTrainer, config: Config) -> dict[str, float]:
    """Return the learning rates that `config` gives the trainer's networks, after the scaling by their width."""
    lr = learning_rate_of(trainer.student.net, config.lr, reference_width(config, "student"))
    rates = {"lr": lr, "warm_start_lr": config.warm_start_lr or lr}
    if trainer.critic:
        rates["fake_lr"] = learning_rate_of(trainer.critic.net, config.fake_lr, reference_width(config, "critic"))
    return rates


def _default_settings(task: Task) -> Config:
    """Return the settings that a new run would get with the same method, teacher and networks (LoRA or full)."""
    config = task.config
    teacher = task.source or find_model(config.teacher)
    networks = f"student={config.student}", f"fake={config.fake}"
    return choose(config.method, config.teacher, None, networks, lambda _: teacher).config


@contextmanager
def memory_advice(run: Run, kind: str) -> Iterator[None]:
    """Turn an out-of-memory error in this block into a UserError with a command that continues with less memory.

    `kind` is the teacher's kind, such as PIPELINE for a diffusers pipeline, or MODULE for the user's own network.
    """
    try:
        yield
    except Exception as error:
        if isinstance(error, OutOfMemory):
            activity = error.activity
        elif out_of_memory(error):  # torch's own error
            activity = SETTING_UP
        else:
            raise
        if activity == SAVING:  # that error has its advice already
            raise
        setting = _setting_that_saves_memory(run.config, kind, activity)
        if setting:
            advice = f"continue with: {run.resume_command_with(**setting)}"
        else:
            advice = "no setting of this run saves more; resume it with more memory, or plan another with --dry-run"
        raise UserError(f"out of memory during: {activity}; {advice}") from error


def _setting_that_saves_memory(config: Config, kind: str, activity: str) -> dict[str, Any]:
    """Return the first remedy below that the run has not used yet, such as {"accumulate": 4}; empty if none is left."""
    # 1. Switch validation off, if it was validation that failed.
    if activity == VALIDATION:
        return {"probe_every": 0}

    # 2. Split the batch into twice as many micro-batches. That does not make the networks or optimisers any smaller.
    micro_batch_size = config.rows_at_once(processes.world_size())
    if micro_batch_size > 1 and activity != SETTING_UP:
        # With context parallelism, `context` ranks share each sample.
        samples_per_rank = math.ceil(config.batch * config.context / processes.world_size())
        return {"accumulate": min(2 * config.accumulate, samples_per_rank)}

    if kind == MIXTURE:  # the built-in toy teacher has none of the settings below
        return {}

    # 3. Keep fewer activations on the device: recompute them in the backward pass, or move them to the host.
    if activity == TRAINING_STEP:
        if config.keep_attention:
            return {"keep_attention": False}
        if kind != MODULE and not config.checkpointing:
            return {"checkpointing": True}
        if kind == PIPELINE and config.device != "cpu" and not config.offload:
            return {"offload": True}

    # 4. Compute in half precision.
    return {"dtype": "bfloat16"} if config.compute.dtype == "float32" else {}
