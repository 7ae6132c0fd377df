"""Prints the commands' messages and tables. Long lines wrap in a terminal, and stay whole in a pipe or a file."""

from __future__ import annotations

import os

from rich.console import Console, RenderableType
from rich.text import Text

from pdmd.errors import visible

UNWRAPPED_WIDTH = 1_000_000  # characters
#: In a pipe, a smaller COLUMNS would leave no room for the cells.
MIN_TABLE_WIDTH = 40


def show(line: str) -> None:
    """Print a line on standard output, with its control characters made visible."""
    print_for_people(Text(visible(line)))


def log(line: str) -> None:
    """Print a line on standard error, with its control characters made visible."""
    print_for_people(Text(visible(line)), Console(stderr=True))


def width_for_tables(console: Console) -> int:
    """Return how many characters a table may take. A pipe or a file has no limit, unless COLUMNS is set."""
    if console.is_terminal:
        return console.width
    columns = os.environ.get("COLUMNS", "")
    return max(int(columns), MIN_TABLE_WIDTH) if columns.isdecimal() and int(columns) > 0 else UNWRAPPED_WIDTH


def print_for_people(content: RenderableType, console: Console | None = None) -> None:
    console = console or Console()
    if console.is_terminal:
        console.print(content, crop=False)
        return
    console.width = UNWRAPPED_WIDTH
    with console.capture() as printed:
        console.print(content)
    for line in printed.get().splitlines():
        print(line.rstrip(), file=console.file)
