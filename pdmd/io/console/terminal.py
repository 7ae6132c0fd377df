"""Prints the commands' messages and tables. Long lines wrap in a terminal, and stay whole in a pipe or a file."""

import os

from rich.console import Console, RenderableType
from rich.text import Text

from pdmd.errors import visible
from pdmd.errors.wrapping import wrapped

UNWRAPPED_WIDTH = 1_000_000  # characters
#: In a pipe, a smaller COLUMNS would leave no room for the cells.
MIN_TABLE_WIDTH = 40


def show(line: str) -> None:
    """Print a line on standard output, with its control characters made visible."""
    print_line(line, Console())


def log(line: str) -> None:
    """Print a line on standard error, with its control characters made visible."""
    print_line(line, Console(stderr=True))


def print_line(line: str, console: Console) -> None:
    """Print a line as plain text. In a terminal, it wraps between words, but not within a command."""
    text = wrapped(visible(line), console.width) if console.is_terminal else visible(line).rstrip()
    console.print(Text(text), soft_wrap=True)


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
