"""Says what a command means for the run that it resumes, where that is not what the user might expect."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from shlex import quote

from pdmd.config import Config
from pdmd.errors import warn
from pdmd.io.records import Difference, differences
from pdmd.memory.sizes import Size
from pdmd.teachers.sources.run_layout import CHECKPOINTS
from pdmd.train import checkpoints
from pdmd.train.networks import reference_width, width_factor

#: The settings that are learning rates, with the network that each is for.
LEARNING_RATES = {"lr": "student", "warm_start_lr": "student", "fake_lr": "critic"}


def warn_of_single_process(folder: Path, processes: int) -> None:
    """Warn if a run that had several processes is resumed in one. Any other number is the user's choice."""
    earlier = checkpoints.last_process_count(folder / CHECKPOINTS)
    if processes == 1 and earlier > 1:
        warn(
            f"{folder} was trained in {earlier} processes and continues in 1; to use as many again, add "
            f"--processes {earlier}, or start it with torchrun"
        )


def change_notes(folder: Path, old: Config, new: Config, size: Size | None) -> list[str]:
    """Return a line for each new learning rate, and for a new length."""
    adapter_width = size.adapter_width if size else 0
    notes = [_rate_note(change, new, adapter_width) for change in differences(asdict(old), asdict(new), LEARNING_RATES)]
    *early_lengths, last_length = new.stage_lengths
    if early_lengths and new.generator_steps > old.generator_steps:
        notes.append(
            f"all {new.generator_steps - old.generator_steps} added updates go to the last phase, which had "
            f"{old.stage_lengths[-1]} and now has {last_length}; to train an earlier phase for longer, start a new run "
            f"with --set {quote(f'start_from={folder}')}"
        )
    return notes


def _rate_note(change: Difference, config: Config, adapter_width: int) -> str:
    """Describe a new learning rate. A new run uses a given rate as it is, but a resumed run keeps its scaling."""
    role = LEARNING_RATES[change.name]
    training = config.student if role == "student" else config.fake
    width = reference_width(config, role)
    is_scaled = training == "lora" and width not in (0, adapter_width)
    if not is_scaled or change.new is None:
        return str(change)
    if not adapter_width:
        return f"{change}; this run multiplies both by sqrt({width} / the model's width)"
    factor = width_factor(width, adapter_width)
    old_rate = factor * (change.old or config.lr)  # an unset `warm_start_lr` is `lr`
    return (
        f"{change}; this run multiplies it by a factor of {factor:.3g} for the model's width, so the {role}'s learning "
        f"rate goes from {old_rate:.3g} to {factor * change.new:.3g}; to train at {change.new:.3g}, use "
        f"--set {change.name}={change.new / factor:.3g}"
    )
