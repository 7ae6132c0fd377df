"""Applies the settings that a user changes when resuming a run, as in `pdmd train --resume --set lr=5e-5`.

A resumed run may change where its files are, how it is computed, its learning rates and its length.
"""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from shlex import quote
from typing import Any

from pdmd.config import RECORDED_CHANGES, Config, check_files, longest_ema, resolved
from pdmd.errors import UserError
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.run_layout import CHECKPOINTS, STUDENT
from pdmd.train.saved_state.checkpoints import last_step


def with_changes(folder: Path, config: Config, changes: Mapping[str, Any], usual_ema: float | None = None) -> Config:
    """Return the `config` of the run in `folder` with the `changes` applied. Additional updates go to the last phase.

    `usual_ema` is the recipe's decay of the EMA, if the run began too short for it. With a new length, such a run gets
    the decay that a new run of that length would get.

    Raises UserError if a file is missing, or if the run cannot be given the new length.
    """
    total_updates = changes.get("generator_steps", config.generator_steps)
    if total_updates != config.generator_steps:
        _check_length(folder, config, total_updates)
        has_earlier_phases = len(config.plan().stages) > 1
        if has_earlier_phases and not config.phase_steps:
            # By default the updates are split evenly, so a new total would change the length of every phase. Fix the
            # earlier phases at their present length, as `phase_steps` would have done.
            config = replace(config, early_steps=config.stage_lengths[0])

    config = resolved(replace(config, **changes))  # turns the dtype `auto` into a definite dtype
    if usual_ema and "generator_steps" in changes:
        config = replace(config, ema=min(usual_ema, longest_ema(config)))
    if "prompts" in changes:
        check_files(config)
    elif "teacher_lora" in changes:  # check its files but not the prompts, which a finished run no longer needs
        check_files(replace(config, prompts=""))
    config.plan()  # only for its error, if the settings do not make a valid method
    return config


def unused_changes(folder: Path, config: Config, changes: Mapping[str, Any]) -> list[str]:
    """Return the names of the changed learning rates and numbers of critic updates that no remaining update uses.

    For example, `warm_start_lr` is unused once the warm start is over. `config` has the `changes` already.
    """
    done = last_step(folder / CHECKPOINTS)
    used = set()
    if done < config.warm_start:
        used.add("warm_start_lr")
    if done < config.generator_steps:
        used.add("lr")
        if config.plan().has_fake:
            used |= {"fake_lr", "fits", "image_fits"}
    return [setting for setting in RECORDED_CHANGES if setting in changes and setting not in used]


def _check_length(folder: Path, config: Config, total: int) -> None:
    """Raise UserError if the run in `folder` cannot continue to this `total` number of updates."""
    done = last_step(folder / CHECKPOINTS)
    is_finished = has_student(folder / STUDENT)
    if is_finished and done < config.generator_steps:
        raise UserError(
            f"{folder} has lost its last checkpoint; to train its student further, start a new run with "
            f"--set {quote(f'start_from={folder}')}"
        )
    if total <= done:
        raise UserError(f"{folder} has made {done} updates; generator_steps counts all of them, so set more")
