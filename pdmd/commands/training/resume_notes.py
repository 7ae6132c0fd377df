"""Tells the user what `pdmd train --resume` will do to the run, in three cases where that may come as a surprise:

- The run was trained in several processes, and now continues in one (`warn_of_single_process`).
- The command adds updates. They all go to the run's last phase (`announce_changes`).
- The command changes the learning rate of a LoRA (`announce_changes` too).

The last case needs care, because a run may multiply the setting `lr` by sqrt(a reference width / the model's width).
With a factor of 2, the setting lr=1e-4 trains at 2e-4, and the screen shows 2e-4. A user who resumes with lr=3e-4
probably has the screen's rate in mind, but would get 6e-4. So the note gives both, and advises lr=1.5e-4.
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

#: The network that each learning rate belongs to. In the settings, `fake` is the critic.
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
    """Give a line for each new learning rate, and say what a new length does to the phases and to the student.

    `old` and `new` are the run's settings before and after the command. `size` has the model's width, if it is known.
    """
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
    """Return a note on a changed learning rate, and advice. `adapter_width` is the model's width, or 0 if unknown.

    The advice is empty unless the user seems to mean the scaled rate, which is the rate on the screen.
    """
    role = ROLE_OF_RATE[change.name]
    lora_or_full = old.student if role == "student" else old.fake
    width = reference_width(old, role)
    is_scaled = lora_or_full == "lora" and width not in (0, adapter_width)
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
