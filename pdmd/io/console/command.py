"""Runs a command of the program `pdmd`, and turns its errors and signals into one line and an exit code.

It runs before torch is imported, so this is also where the process gets its environment variables and its output
streams. A command that raises an error or is stopped exits with these codes:

    2    the user can do something about the error: bad input, an error of the operating system, or too little memory
    3    a defect in pdmd, for which the traceback is printed too
    130  Ctrl-C, SIGTERM or a closed terminal
"""

import atexit
import errno
import io
import os
import platform
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from pdmd.errors import INTERRUPTED, Stopped, UserError, causes, first_line, out_of_memory, print_message
from pdmd.io.console.once import one_command
from pdmd.io.files import with_home
from pdmd.io.libraries.installed import is_before
from pdmd.io.libraries.requirements import missing_module
from pdmd.io.mirror import HUB, NO_TOKEN, is_mirror
from pdmd.version import __version__

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

LOAD = Path("/proc/loadavg")  # its fourth word starts with the number of threads that run now
LOAD_SAMPLES = 10
TEXT_OPTIONS = ("--prompt", "--negative-prompt", "--reason")  # their values are free text, and stay as they were typed
DEBUG = "--debug"
#: The exit code after an error that pdmd did not expect.
DEFECT = 3
#: With these signals, a scheduler such as SLURM or LSF warns a job that its time is nearly up. Windows has neither.
WARNINGS = [getattr(signal, name) for name in ("SIGUSR1", "SIGUSR2") if hasattr(signal, name)]


@contextmanager
def _guarding_exit_code() -> Iterator[None]:
    """Keep a user's os._exit(0) from ending a command with the code for "passed". During the command it gives code 2,
    and in a hook of `atexit` it gives the command's own code. Forked workers end with os._exit too, and are left alone.
    """
    real_exit, process = os._exit, os.getpid()
    final_code: int | None = None

    def guarded_exit(status: int) -> NoReturn:
        if status != 0 or os.getpid() != process:
            real_exit(status)
        if final_code is not None:
            real_exit(final_code)
        print_message("pdmd: the code has called os._exit(0) before the command was done; make it return, or raise")
        real_exit(2)

    os._exit = guarded_exit
    try:
        yield
        final_code = 0
    except SystemExit as stop:
        final_code = stop.code if isinstance(stop.code, int) else int(stop.code is not None)
        raise
    finally:
        os._exit = real_exit
        atexit.register(setattr, os, "_exit", guarded_exit)  # the last hook runs first


@_guarding_exit_code()
def run_command(command: Callable[[], object]) -> None:
    """Set up the process, and call `command`. After an error or a signal, print one line and exit."""
    _let_threads_sleep_if_busy()
    _prepare_standard_streams()
    _set_library_variables()

    was_stopped = False

    def stop(*_: object) -> None:
        nonlocal was_stopped
        was_stopped = True
        raise Stopped

    previous_handlers = {}
    # When one process fails, torchrun ends the others with SIGTERM. That is no interruption by the user, so under
    # torchrun the default handlers stay.
    is_under_torchrun = "LOCAL_RANK" in os.environ
    if not is_under_torchrun:
        for number in signal.SIGINT, signal.SIGTERM:
            previous_handlers[number] = signal.signal(number, stop)
        hangup = getattr(signal, "SIGHUP", None)  # Windows has none, and nohup ignores it
        if hangup and signal.getsignal(hangup) == signal.SIG_DFL:
            previous_handlers[hangup] = signal.signal(hangup, stop)
    try:
        with one_command():
            command()
    except Stopped, KeyboardInterrupt:
        _exit("interrupted", INTERRUPTED)
    except Exception as error:
        # A signal during an import leaves that library half imported, and `Stopped` may turn into any other error. That
        # error is then no defect.
        if was_stopped:
            _exit("interrupted", INTERRUPTED)
        _report_and_exit(error)
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)


def arguments() -> list[str]:
    """Return the command line's arguments, without --debug, which may stand anywhere.

    A ~ at the start of a path is expanded, as in `--out=~/runs`, because a shell expands it only at the start of a
    word.
    """
    words = []
    for previous, word in pairwise(["", *sys.argv[1:]]):
        if previous in TEXT_OPTIONS:
            words.append(word)
        elif word != DEBUG:
            words.append(with_home(word))
    return words


def is_debugging() -> bool:
    """Return whether the user has asked for tracebacks, with --debug or PDMD_DEBUG."""
    has_debug_option = len(arguments()) < len(sys.argv[1:])  # `arguments` leaves out nothing else
    return has_debug_option or os.environ.get("PDMD_DEBUG", "") not in ("", "0")


def _let_threads_sleep_if_busy() -> None:
    """On a busy machine, make OpenMP's waiting threads sleep instead of spinning.

    That makes small operations many times faster there, but would make them slower on an idle machine. OpenMP reads the
    variable when torch is imported. A value that the user has set is kept.
    """
    if machine_is_busy():
        os.environ.setdefault("OMP_WAIT_POLICY", "passive")


def _prepare_standard_streams() -> None:
    """Make standard output and standard error accept any character, flush each line, and survive a closed pipe."""
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        if not isinstance(stream, io.TextIOWrapper):  # a notebook has another kind of stream
            continue
        # On Windows, redirected output uses a code page that lacks most letters, so these are written as escapes. Line
        # buffering lets a log file show each line at once.
        stream.reconfigure(errors="backslashreplace", line_buffering=True)
        is_windows_console = os.name == "nt" and stream.isatty()
        is_original_stream = stream is getattr(sys, f"__{name}__")
        if is_original_stream and not is_windows_console:
            setattr(sys, name, _tolerant_stream(stream))


def _set_library_variables() -> None:
    # Under WSL, the first allocation with expandable segments fails (pytorch#192330).
    is_native_linux = sys.platform == "linux" and "microsoft" not in platform.release().lower()
    if is_native_linux and "PYTORCH_CUDA_ALLOC_CONF" not in os.environ:
        os.environ.setdefault("PYTORCH_ALLOC_CONF", "expandable_segments:True")  # offloading fragments the memory
    # From 5.25 on, transformers installs the package `kernels`, which runs code from the hub without asking.
    if not is_before("transformers", "5.25"):
        os.environ.setdefault("USE_HUB_KERNELS", "NO")
    if is_mirror(os.environ.get("HF_ENDPOINT", HUB)):  # for what libraries download themselves, such as kernels
        os.environ.setdefault(NO_TOKEN, "1")
    if not sys.stderr.isatty():
        os.environ.setdefault("HF_HUB_DISABLE_PROGRESS_BARS", "1")  # they write control characters into a log


class _Pipe(io.FileIO):
    """A pipe, file or terminal to write to. Once the reader has closed the pipe, as `head` does, or the terminal is
    closed, further output is discarded. The command still finishes its work and exits with its usual code."""

    def __init__(self, descriptor: int) -> None:
        super().__init__(descriptor, "w", closefd=False)
        self.was_terminal = self.isatty()  # isatty is false once the terminal is closed

    def write(self, content: ReadableBuffer) -> int:
        try:
            return super().write(content)
        except OSError as error:
            terminal_is_closed = self.was_terminal and error.errno == errno.EIO
            if not (isinstance(error, BrokenPipeError) or terminal_is_closed):
                raise
            devnull = os.open(os.devnull, os.O_WRONLY)
            os.dup2(devnull, self.fileno())
            os.close(devnull)
            return super().write(content)


def _tolerant_stream(stream: io.TextIOWrapper) -> io.TextIOWrapper:
    stream.flush()
    pipe = _Pipe(stream.fileno())
    buffered = pipe if isinstance(stream.buffer, io.RawIOBase) else io.BufferedWriter(pipe)  # `python -u` has no buffer
    return io.TextIOWrapper(buffered, stream.encoding, stream.errors, None, stream.line_buffering, stream.write_through)


def machine_is_busy() -> bool:
    """Return whether other threads are running every time that the load is read, which is LOAD_SAMPLES times.

    Returns False if the system does not report its load.
    """
    try:
        for _ in range(LOAD_SAMPLES):
            threads = LOAD.read_text(encoding="ascii").split()[3]  # RUNNING/ALL, such as 3/812
            running_threads = int(threads.partition("/")[0])
            if running_threads < 2:  # one of them is this program
                return False
            time.sleep(0.01)
        return True
    except OSError, ValueError, IndexError:
        return False


def _report_and_exit(error: Exception) -> None:
    """Print an error and exit: with code 2 if the user can do something about it, and otherwise with DEFECT. The
    traceback is printed for a defect, and with --debug."""
    line = _line_for(error)
    if line is None or is_debugging():
        for cause in causes(error):
            cause.__suppress_context__ = False  # also show the errors that `raise ... from None` has hidden
        traceback.print_exception(error)
    if line is None:
        report = "report it to pdmd's maintainers, with the lines above and the output of: pdmd doctor"
        _exit(f"unexpected {type(error).__name__} in pdmd {__version__}: {first_line(error)}; {report}", DEFECT)
    else:
        _exit(line, 2)


def _line_for(error: Exception) -> str | None:
    """Return the line that tells the user about an error, or None if the error is a defect in pdmd."""
    if out_of_memory(error):
        if isinstance(error, MemoryError) and error.__cause__:  # from `errors.explained`, which says what has failed
            return f"out of memory: {error}; free some memory, or use bfloat16 in place of float32"
        return "out of memory; free some memory"
    if isinstance(error, (UserError, OSError)):
        return str(error)
    if isinstance(error, ModuleNotFoundError) and error.name and not error.name.startswith("pdmd"):
        return missing_module(error.name)
    return None


def _exit(line: str, code: int) -> None:
    print_message(f"pdmd: {line}")
    sys.exit(code)


@contextmanager
def warnings_as_sigterm() -> Iterator[None]:
    """Make USR1 and USR2 do what SIGTERM does inside this block, instead of killing the process.

    `pdmd train` then saves its state and stops. A signal that the program handles itself, as under submitit, is left
    alone.
    """
    is_main = threading.current_thread() is threading.main_thread()  # only that thread gets signals
    numbers = [number for number in WARNINGS if is_main and signal.getsignal(number) == signal.SIG_DFL]
    for number in numbers:
        signal.signal(number, lambda *_: signal.raise_signal(signal.SIGTERM))
    try:
        yield
    finally:
        for number in numbers:
            signal.signal(number, signal.SIG_DFL)
