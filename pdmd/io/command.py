"""How a command runs: its output, and errors and signals that become one line on standard error and an exit code."""

from __future__ import annotations

import errno
import io
import os
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import INTERRUPTED, Stopped, UserError, out_of_memory, visible
from pdmd.io.files import with_home

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

LOAD = Path("/proc/loadavg")  # its fourth word starts with the number of threads that run now
SAMPLES = 10
INSTALL = "pip install -c constraints.txt -e ."
TEXTS = ("--prompt", "--negative-prompt", "--reason")  # options whose values are no paths


def arguments() -> list[str]:
    """The words of the command line, with the home in place of ~. A shell replaces it only where a word begins."""
    words = sys.argv[1:]
    return [word if before in TEXTS else with_home(word) for before, word in zip(["", *words], words, strict=False)]


def run_command(command: Callable[[], object]) -> None:
    """Run a command. Bad input, and what the system refuses, exit with 2; Ctrl-C and SIGTERM with 130.

    If other programs are at work, threads that wait for each other sleep instead of spinning: small operations are then
    many times faster. Alone they would be slower. OpenMP reads the variable when torch is imported; a user's own value
    stays.
    """
    if others_at_work():
        os.environ.setdefault("OMP_WAIT_POLICY", "passive")
    for name in ("stdout", "stderr"):
        if isinstance(stream := getattr(sys, name), io.TextIOWrapper):  # a notebook has another kind
            # Windows writes files in a code page that lacks most letters; a log shows each line at once
            stream.reconfigure(errors="backslashreplace", line_buffering=True)
            windows_console = os.name == "nt" and stream.isatty()
            if stream is getattr(sys, f"__{name}__") and not windows_console:
                setattr(sys, name, _patient(stream))
    if sys.platform == "linux" and "PYTORCH_CUDA_ALLOC_CONF" not in os.environ:
        os.environ.setdefault("PYTORCH_ALLOC_CONF", "expandable_segments:True")  # networks that come and go leave gaps
    if not sys.stderr.isatty():
        os.environ.setdefault("HF_HUB_DISABLE_PROGRESS_BARS", "1")  # they write control characters into a log
    stopped = False

    def stop(*_: object) -> None:
        nonlocal stopped
        stopped = True
        raise Stopped

    handlers = {}
    if "LOCAL_RANK" not in os.environ:  # torchrun ends the other processes after the first one has reported its error
        handlers = {number: signal.signal(number, stop) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        command()
    except (Stopped, KeyboardInterrupt):
        _exit("interrupted", INTERRUPTED)
    except Exception as error:
        if stopped:  # a library that Stopped leaves half imported can raise anything
            _exit("interrupted", INTERRUPTED)
        _report(error)
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


class _Pipe(io.FileIO):
    """A pipe, file or terminal to write to. If a pipe's reader has had enough, as `head` soon has, or if the terminal
    was closed, the rest goes nowhere. The command then ends its work, and exits as it would have."""

    def __init__(self, descriptor: int) -> None:
        super().__init__(descriptor, "w", closefd=False)
        self.was_terminal = self.isatty()  # a closed terminal no longer says so

    def write(self, content: ReadableBuffer) -> int:
        try:
            return super().write(content)
        except OSError as error:
            if not (isinstance(error, BrokenPipeError) or (self.was_terminal and error.errno == errno.EIO)):
                raise
            nowhere = os.open(os.devnull, os.O_WRONLY)
            os.dup2(nowhere, self.fileno())
            os.close(nowhere)
            return super().write(content)


def _patient(stream: io.TextIOWrapper) -> io.TextIOWrapper:
    """The same stream, for which a closed pipe or terminal is no error."""
    stream.flush()
    pipe = _Pipe(stream.fileno())
    buffered = pipe if isinstance(stream.buffer, io.RawIOBase) else io.BufferedWriter(pipe)  # raw: by python -u
    return io.TextIOWrapper(buffered, stream.encoding, stream.errors, None, stream.line_buffering, stream.write_through)


def others_at_work() -> bool:
    """Whether other threads use the processor all the time, that is in each of SAMPLES looks. False where the system
    does not tell."""
    try:
        for _ in range(SAMPLES):
            if int(LOAD.read_text(encoding="ascii").split()[3].partition("/")[0]) < 2:  # one of them is this program
                return False
            time.sleep(0.01)
        return True
    except (OSError, ValueError, IndexError):
        return False


def _report(error: Exception) -> None:
    """Exit with 2 if the user can do something about the error; raise it again if it is a defect."""
    if isinstance(error, (UserError, OSError)):
        _exit(str(error), 2)
    if isinstance(error, ModuleNotFoundError) and error.name and not error.name.startswith("pdmd"):
        package = error.name.partition(".")[0]
        _exit(f"this needs {package}, which is not installed; in a clone of pdmd: {INSTALL}", 2)
    if out_of_memory(error):
        _exit("out of memory; make fewer at once: --batch-size, --set batch= or accumulate=", 2)
    raise error


def _exit(line: str, code: int) -> None:
    print(f"pdmd: {visible(line)}", file=sys.stderr)
    sys.exit(code)
