"""A pseudo-terminal of 80 columns, whose screen is read through a terminal emulator."""

import os
import re
import select
import signal
import time
from dataclasses import dataclass
from pathlib import Path

import pyte
from ptyprocess import PtyProcess

COLUMNS, ROWS = 80, 40
#: A second emulator is this wide and high, so that it neither wraps nor scrolls.
PAGE_COLUMNS, PAGE_ROWS = 2000, 1000
TIMEOUT = 900  # seconds
CTRL_C = b"\x03"


@dataclass(frozen=True)
class Shown:
    """What a command showed.

    `rows` has every row that stood on the 80 columns at some time, so also the states of a bar. `text` is what stayed,
    as a person would copy it: lines that only the terminal wrapped are whole.
    """

    command: str
    code: int
    rows: list[str]
    text: str

    def had_row(self, pattern: str) -> bool:
        return any(re.search(pattern, row) for row in self.rows)

    @property
    def prose(self) -> str:
        """The text on one line, for sentences that the program wrapped."""
        return " ".join(self.text.split())

    def __repr__(self) -> str:
        return f"$ {self.command}\n{self.text}\n(exit code {self.code})"


@dataclass(frozen=True)
class Terminal:
    """A shell in `folder`, with only the variables in `environment`."""

    folder: Path
    environment: dict[str, str]

    def type(self, command: str, ctrl_c_at: str | None = None) -> Shown:
        """Run a line of shell to its end. Ctrl-C is pressed once a row of the screen matches `ctrl_c_at`."""
        shell = ["bash", "--noprofile", "--norc", "-c", command]
        process = PtyProcess.spawn(
            shell, self.folder, self.environment, dimensions=(ROWS, COLUMNS), preexec_fn=_allow_ctrl_c
        )
        screen = pyte.Screen(COLUMNS, ROWS)
        stream, output, rows = pyte.ByteStream(screen), b"", dict[str, None]()
        deadline = time.monotonic() + TIMEOUT
        try:
            while chunk := _read(process.fd, deadline):
                output += chunk
                for line in chunk.splitlines(keepends=True):  # one chunk may draw a bar several times
                    stream.feed(line)
                    rows |= dict.fromkeys(_row(screen, y) for y in sorted(screen.dirty))
                    screen.dirty.clear()
                if ctrl_c_at and any(re.search(ctrl_c_at, row) for row in rows):
                    process.write(CTRL_C)
                    ctrl_c_at = None
            process.wait()
        finally:
            process.close(force=True)
        code = 128 + process.signalstatus if process.signalstatus else process.exitstatus
        return Shown(command, code, list(rows), _page(output))


def _allow_ctrl_c() -> None:
    """A job in the background ignores Ctrl-C, and its children would inherit that."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


def _read(descriptor: int, deadline: float) -> bytes:
    """The next output; empty once the command has closed the terminal."""
    ready, _, _ = select.select([descriptor], [], [], max(0.0, deadline - time.monotonic()))
    assert ready, f"the command did not end within {TIMEOUT} seconds"
    try:
        return os.read(descriptor, 65536)
    except OSError:
        return b""


def _row(screen: pyte.Screen, y: int) -> str:
    cells = screen.buffer[y]
    return "".join(cells[x].data for x in range(max(cells, default=-1) + 1)).rstrip()


def _page(output: bytes) -> str:
    page = pyte.Screen(PAGE_COLUMNS, PAGE_ROWS)
    pyte.ByteStream(page).feed(output)
    return "\n".join(_row(page, y) for y in range(PAGE_ROWS)).strip("\n")
