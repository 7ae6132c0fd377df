"""Says what a command means for the run that it resumes, where that is not what the user might expect.

For example, updates that are added to a run all go to its last phase. And a recipe may state a LoRA's learning rate for
a transformer of a reference width, which the run multiplies by sqrt(that width / the model's width). The rate on the
screen is then not the setting `lr`, and a user who resumes with a new `lr` is told both.
"""

from __future__ import annotations

import math
from dataclasses import asdict
from pathlib import Path
from shlex import quote

from pdmd.config import Config
from pdmd.errors import warn
from pdmd.io.records import Difference, differences
from pdmd.memory.sizes import Size
from pdmd.prompt_files.prompt_file import Log
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.run_layout import CHECKPOINTS, STUDENT
from pdmd.train.advice import LR_INCREASE
from pdmd.train.networks import reference_width, width_factor
from pdmd.train.saved_state import checkpoints

ROLE_OF_RATE = {"lr": "student", "warm_start_lr": "student", "fake_lr": "critic"}


def warn_of_single_process(folder: Path, processes: int) -> None:
    """Warn if a run that had several processes is resumed in one. Any other number is the user's choice."""
    earlier = checkpoints.last_process_count(folder / CHECKPOINTS)
    if processes == 1 and earlier > 1:
        warn(
            f"{folder} was trained in {earlier} processes and continues in 1; to use as many again, add "
            f"--processes {earlier}, or start it with torchrun"
        )


def announce_changes(folder: Path, old: Config, new: Config, size: Size | None, log: Log, warn: Log) -> None:
    """Give a line for each new learning rate, and say what a new length does to the phases and to the student."""
    adapter_width = size.adapter_width if size else 0
    for change in differences(asdict(old), asdict(new), ROLE_OF_RATE):
        note, advice = _describe_rate(change, old, adapter_width)
        if advice:
            warn(f"{note}; {advice}")
        else:
            log(note)

    added = new.generator_steps - old.generator_steps
    if added <= 0:
        return
    *early_lengths, last_length = new.stage_lengths
    if early_lengths:
        updates_go = "the added update goes" if added == 1 else f"all {added} added updates go"
        log(
            f"{updates_go} to the last phase, which had {old.stage_lengths[-1]} and now has {last_length}; to train an "
            f"earlier phase for longer, start a new run with --set {quote(f'start_from={folder}')}"
        )
    if has_student(folder / STUDENT):
        log(f"the earlier student will be kept as {folder / f'{STUDENT}-{old.generator_steps:06d}'}")


def _describe_rate(change: Difference, old: Config, adapter_width: int) -> tuple[str, str]:
    """Describe a new learning rate. A new run uses a given rate as it is, but a resumed run keeps its scaling.

    Also returns advice if the user seems to mean the scaled rate, which is the one on the screen; otherwise "".
    """
    role = ROLE_OF_RATE[change.name]
    training = old.student if role == "student" else old.fake
    width = reference_width(old, role)
    is_scaled = training == "lora" and width not in (0, adapter_width)
    if not is_scaled or not change.new:
        return str(change), ""
    if not adapter_width:
        return f"{change}; this run multiplies both by sqrt({width} / the model's width)", ""
    factor = width_factor(width, adapter_width)
    old_setting = change.old or old.lr  # an unset `warm_start_lr` is `lr`
    old_rate = factor * old_setting
    note = (
        f"{change}; this run multiplies it by a factor of {factor:.3g} for the model's width, so the {role}'s learning "
        f"rate goes from {old_rate:.3g} to {factor * change.new:.3g}"
    )
    is_nearer_to_screen = abs(math.log(change.new / old_rate)) < abs(math.log(change.new / old_setting))
    # A run that hardly learns advises this value itself, with three digits.
    is_advised = change.name == "lr" and f"{change.new:.3g}" == f"{LR_INCREASE * old_setting:.3g}"
    if is_nearer_to_screen and not is_advised:
        return note, f"to train at {change.new:.3g}, use --set {change.name}={change.new / factor:.3g}"
    return note, ""
