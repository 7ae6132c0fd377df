"""Says what to type when a user tries another tool's command or option, such as `pdmd eval` or `pdmd train
--output_dir`. Such a one-line hint is a "pointer". The tables of commands and options are in pdmd/habits.py."""

from __future__ import annotations

from collections.abc import Sequence

from pdmd.errors import UserError
from pdmd.habits import OTHER_COMMANDS, OTHER_OPTIONS, OTHER_TRAINERS_NAMES


def check_command(words: Sequence[str]) -> None:
    """Raise UserError with a pointer if the command line's `words` begin with another tool's command."""
    if words and words[0] in OTHER_COMMANDS:
        raise UserError(f"there is no command {words[0]}; use {OTHER_COMMANDS[words[0]]}")


def pointer_for(command: str, option: str) -> str:
    """Return what to give in place of an option that a command lacks, or "" if that is not known.

    For example, `pdmd train --output_dir` gets "give --out DIR". A setting that is typed as an option of `pdmd train`
    gets a pointer to --set.
    """
    name = option.lstrip("-").replace("-", "_")
    if name in OTHER_OPTIONS.get(command, {}):
        return f"give {OTHER_OPTIONS[command][name]}"
    if command != "train":
        return ""
    if name in OTHER_TRAINERS_NAMES:
        return f"use --set KEY=VALUE with the key {OTHER_TRAINERS_NAMES[name]}"
    from pdmd.config import Config  # slow to import

    return f"give --set {name}=VALUE" if name in Config.__dataclass_fields__ else ""
