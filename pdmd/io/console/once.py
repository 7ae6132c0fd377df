"""Prints a line only once in a command, even if the command loads the same model several times.

Unlike `errors.warn_once`, the next command in the same process prints the line again. Only rank 0 prints.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple

from pdmd.errors import print_message


class _Command(NamedTuple):
    printed: set[str]
    quiet: bool


_running: ContextVar[_Command | None] = ContextVar("running_command", default=None)


@contextmanager
def one_command(quiet: bool = False) -> Iterator[None]:
    """Treat this block as one command. With `quiet`, it prints only warnings."""
    token = _running.set(_Command(set(), quiet))
    try:
        yield
    finally:
        _running.reset(token)


def log_once_per_command(text: str) -> None:
    command = _running.get()
    if not (command and command.quiet):
        _print_once(text)


def note_once_per_command(text: str) -> None:
    _print_once(f"note: {text}")


def warn_once_per_command(text: str) -> None:
    _print_once(f"warning: {text}")


def _print_once(line: str) -> None:
    command = _running.get()
    printed = command.printed if command else set()
    if line not in printed and os.environ.get("RANK", "0") == "0":
        print_message(line)
    printed.add(line)
