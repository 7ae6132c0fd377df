"""Says what to type in place of an unknown command or option, such as `pdmd eval` or `pdmd train --output_dir`. Such a
one-line hint is a "pointer". The tables of other tools' commands and options are in pdmd/config/habits.py."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from pdmd.config.habits import FIXED_SETTINGS, OTHER_COMMANDS, OTHER_OPTIONS, OTHER_TRAINERS_NAMES
from pdmd.errors import UserError, check_known
from pdmd.errors.spelling import likely_meant

#: Stands for the command if an option comes before any command, as in `pdmd --version`.
PROGRAM = "pdmd"


def check_command(name: str, commands: Collection[str]) -> None:
    """Raise UserError with a pointer if `name` is none of the `commands`."""
    if name in OTHER_COMMANDS:
        raise UserError(f"there is no command {name}; use {OTHER_COMMANDS[name]}")
    check_known(f"there is no command {name!r}", name, commands)


@contextmanager
def with_pointers(command: str, parameters: Sequence[Any]) -> Iterator[None]:
    """Replace typer's error for an unknown option, which offers any option that looks similar, by a UserError with a
    pointer. `parameters` are typer's descriptions of the command's options."""
    try:
        yield
    except Exception as error:  # newer versions of typer keep the class of this error private
        if type(error).__name__ != "NoSuchOption":
            raise
        unknown = getattr(error, "option_name", "")
        options = []
        for parameter in parameters:
            if parameter.param_type_name == "option" and not parameter.hidden:
                options += [*parameter.opts, *parameter.secondary_opts]
        subject = "there is" if command == PROGRAM else f"{command} has"
        raise UserError(f"{subject} no option {unknown}; {pointer_for(command, unknown, options)}") from error


def pointer_for(command: str, option: str, options: Collection[str]) -> str:
    """Return what to give in place of an `option` that is not among the command's `options`.

    For example, `pdmd train --output_dir` gets "give --out DIR". A setting that is typed as an option of `pdmd train`
    gets a pointer to --set.
    """
    pointers = {name: f"give {advice}" for name, advice in OTHER_OPTIONS.get(command, {}).items()}
    if command == "train":
        pointers = _pointers_to_settings() | pointers
    for known in options:
        pointers.pop(known.lstrip("-").replace("-", "_"), None)

    meant = likely_meant(option, [*options, *pointers])
    if not meant:
        return "see pdmd --help" if command == PROGRAM else f"see pdmd {command} --help"
    return pointers.get(meant[0]) or f"did you mean {meant[0]}?"


def _pointers_to_settings() -> dict[str, str]:
    """Return a pointer for each setting of pdmd and of other trainers."""
    from pdmd.config import Config  # slow to import

    pointers = {name: f"give --set {name}=VALUE" for name in Config.__dataclass_fields__}
    for name, advice in OTHER_TRAINERS_NAMES.items():
        pointers[name] = f"use --set KEY=VALUE with the key {advice}"
    return pointers | FIXED_SETTINGS
