"""Tells the user what `pdmd train --resume` will do to the run, in three cases where that may come as a surprise:

- The run was trained in several processes, and now continues in one (`announce_single_process`).
- The command adds updates. They all go to the run's last phase (`announce_changes`).
- The command changes a learning rate (`announce_changes` too).
"""

from pathlib import Path
from shlex import quote

from pdmd.config import Config
from pdmd.io.console.once import log_once_per_command
from pdmd.io.prompt_files.prompt_file import Log
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.run_layout import CHECKPOINTS, STUDENT
from pdmd.train.memory.sizes import Size
from pdmd.train.networks import reference_width, width_factor
from pdmd.train.saved_state import checkpoints

#: The network that each learning rate belongs to. In the settings, `fake` is the critic.
ROLE_OF_RATE = {"lr": "student", "warm_start_lr": "student", "fake_lr": "critic"}


def announce_single_process(folder: Path, processes: int) -> None:
    """Say so if a run that had several processes is resumed in one. Any other number is the user's choice."""
    earlier = checkpoints.last_process_count(folder / CHECKPOINTS)
    if processes == 1 and earlier > 1:
        log_once_per_command(
            f"{folder} was trained in {earlier} processes and continues in 1; to use as many again, add "
            f"--processes {earlier}, or start it with torchrun"
        )


def announce_changes(folder: Path, old: Config, new: Config, size: Size | None, log: Log) -> None:
    """Give a line for each new learning rate, and say what a new length does to the phases and to the student.

    `old` and `new` are the run's settings before and after the command. `size` has the model's width, if it is known.
    """
    adapter_width = size.adapter_width if size else 0
    for setting in ROLE_OF_RATE:
        old_rate, new_rate = _rate_in_words(old, setting, adapter_width), _rate_in_words(new, setting, adapter_width)
        if old_rate != new_rate:
            log(f"{setting} was {old_rate} and is now {new_rate}")

    if new.ema != old.ema:
        log(f"for the new length, the EMA's decay changes from {old.ema:g} to {new.ema:g}")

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


def _rate_in_words(config: Config, setting: str, adapter_width: int) -> str:
    """Return the rate at which a run trains by this setting. `adapter_width` is the model's width, or 0 if unknown."""
    rate, role = getattr(config, setting), ROLE_OF_RATE[setting]
    if rate is None:
        return "unset"
    lora_or_full = config.student if role == "student" else config.fake
    width = reference_width(config, role) if lora_or_full == "lora" and setting != "warm_start_lr" else 0
    if not width:
        return f"{rate:.3g}"
    if not adapter_width:
        return f"{rate:.3g}, scaled by the model's width,"
    return f"{rate * width_factor(width, adapter_width):.3g}"
