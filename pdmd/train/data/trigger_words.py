"""Tells the user if the training prompts lack the trigger word of a `teacher_lora`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress

from safetensors import SafetensorError

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command, warn_once_per_command
from pdmd.teachers.sources.headers import trigger_phrase
from pdmd.teachers.sources.lora_files import local_lora_file


def stated_triggers(config: Config) -> dict[str, str]:
    """Return the trigger phrases that the headers of a run's LoRAs state, each with the name of a file that has it."""
    lora_by_phrase: dict[str, str] = {}
    for name in config.lora_files:
        with suppress(OSError, SafetensorError, UserError):  # an unreadable file is reported where it is merged
            file = local_lora_file(name)
            if file and trigger_phrase(file):
                lora_by_phrase.setdefault(" ".join(trigger_phrase(file).split()), name)
    return lora_by_phrase


def has_trigger(text: str, phrase: str) -> bool:
    """Return whether a text has one of the triggers in a phrase, which commas or semicolons separate."""
    triggers = [trigger.strip().casefold() for trigger in re.split("[,;]", phrase)]
    return any(trigger in text.casefold() for trigger in triggers if trigger)


def advise_on_triggers(config: Config, users_prompts: Sequence[str]) -> None:
    """Print at most one line about trigger words. `users_prompts` is empty if the run trains on pdmd's prompts."""
    all_prompts = "\n".join(users_prompts)
    missing = []
    for phrase, name in stated_triggers(config).items():
        if not has_trigger(all_prompts, phrase):
            missing.append(f"{phrase[:80]!r}, the trigger of {name}")
    if missing:
        problem = "no training prompt has" if users_prompts else "pdmd's prompts are not written for"
        warn_once_per_command(
            f"{problem} {', or '.join(missing)}; to train on that LoRA's subject or style, give prompts that have it "
            "with --set prompts=FILE"
        )
    elif config.lora_files and not users_prompts:
        log_once_per_command("LoRA trigger words are not in pdmd's prompts; if yours needs one, add --set prompts=FILE")
