"""One-line pointers for the commands and options that people type from habit (pdmd/habits.py)."""

from __future__ import annotations

from collections.abc import Sequence

from pdmd.errors import UserError
from pdmd.habits import OTHER_COMMANDS, OTHER_OPTIONS, OTHER_TRAINERS_NAMES


def check_command(words: Sequence[str]) -> None:
    """Raises UserError if the arguments begin with another tool's command."""
    if words and words[0] in OTHER_COMMANDS:
        raise UserError(f"there is no command {words[0]}; use {OTHER_COMMANDS[words[0]]}")


def pointer_for(command: str, option: str) -> str:
    """What to give in place of an option that a command lacks; empty if that is not known."""
    name = option.lstrip("-").replace("-", "_")
    if name in OTHER_OPTIONS.get(command, {}):
        return f"give {OTHER_OPTIONS[command][name]}"
    if command != "train":
        return ""
    if name in OTHER_TRAINERS_NAMES:
        return f"use --set KEY=VALUE with the key {OTHER_TRAINERS_NAMES[name]}"
    from pdmd.config import Config  # slow to import

    return f"give --set {name}=VALUE" if name in Config.__dataclass_fields__ else ""
