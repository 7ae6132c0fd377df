"""The entry point of the program `pdmd` and of `python -m pdmd`. It tunes the process for speed, and runs cli.py."""

import atexit
import gc
import sys

from pdmd.io.console.command import arguments, run_command
from pdmd.io.startup._allocator import reuse_freed_memory
from pdmd.io.startup._openmp import yielding_to_other_work

#: Python's threshold for full garbage collections, 100 times its default.
FULL_COLLECTION_THRESHOLD = 1000


def main() -> None:
    """Run the program. cli.py is imported inside `run_command`, so Ctrl-C ends in one line even during that import."""
    _collect_garbage_rarely()
    reuse_freed_memory()
    run_command(_command_line)


def _collect_garbage_rarely() -> None:
    """Make full garbage collections rare, and skip the collection at the exit. Young objects are collected as usual.

    torch and diffusers create 600,000 objects that live to the end. Searching them for garbage, during the imports and
    again at the exit, would take a third of a short command's time.
    """
    young, middle, _ = gc.get_threshold()
    gc.set_threshold(young, middle, FULL_COLLECTION_THRESHOLD)
    atexit.register(_skip_last_collection)


def _skip_last_collection() -> None:
    """Exempt all existing objects from the garbage collection at the exit."""
    if "triton" not in sys.modules:  # triton would report them as leaks
        gc.freeze()


def _command_line() -> None:
    from pdmd.cli import app_for

    words = arguments()
    with yielding_to_other_work():
        app_for(words)(args=words)


if __name__ == "__main__":
    main()
