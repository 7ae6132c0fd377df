"""Read a hostile input under watch: it may raise UserError only, and time and writable folders are limited."""

import contextlib
import faulthandler
import os
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pdmd.errors import UserError

CPU_SECONDS = 10
#: Wall-clock limit, for inputs that make it wait or hang inside C code. It runs on while the machine does other work.
WALL_SECONDS = 12 * CPU_SECONDS
WRITES = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_APPEND
#: Audit events that change a folder -> the positions of the paths in their arguments, and of the folders' descriptors.
CHANGES = {
    "os.rename": ((0, 1), (2, 3)),
    "os.mkdir": ((0,), (2,)),
    "os.remove": ((0,), (1,)),
    "os.rmdir": ((0,), (1,)),
    "os.symlink": ((1,), (2,)),
    "os.link": ((1,), (3,)),
    "os.truncate": ((0,), ()),
}
ALLOWED = ("__pycache__", os.devnull)

#: Where a traceback goes when the process is ended; pytest redirects the standard error.
terminal = os.dup(2)
#: The folders that an input may write into; if empty, all.
folders: list[Path] = []
_watching = False
_outside: list[str] = []


def _written(event: str, arguments: tuple) -> list[tuple[object, int]]:
    """The paths that an audit event writes to, each with the descriptor of its folder or -1."""
    if event == "open":
        path, _, flags = arguments
        return [(path, -1)] if flags & WRITES else []
    paths, descriptors = CHANGES.get(event, ((), ()))
    ids = [arguments[i] for i in descriptors] or [-1] * len(paths)
    return [(arguments[i], folder) for i, folder in zip(paths, ids, strict=True)]


def _audit(event: str, arguments: tuple) -> None:
    if not _watching:
        return
    for path, folder in _written(event, arguments):
        if isinstance(path, int):
            continue  # the file is open already
        name = os.fsdecode(path)  # type: ignore[arg-type]
        if folder != -1:
            name = os.path.join(os.readlink(f"/proc/self/fd/{folder}"), name)
        name = os.path.realpath(name)
        if not any(part in name for part in ALLOWED) and not any(Path(name).is_relative_to(f) for f in folders):
            _outside.append(f"{event} {name}")


sys.addaudithook(_audit)


@contextlib.contextmanager
def writing_inside() -> Iterator[None]:
    """Fails if Python code writes outside `folders`. Only `listed` notices what C libraries write."""
    global _watching
    _outside.clear()
    _watching = bool(folders)
    try:
        yield
    finally:
        _watching = False
    assert not _outside, f"it writes elsewhere: {_outside}"


def listed(folder: Path) -> dict[str, tuple[int, int] | None]:
    """The names in a folder: files with size and time, folders with None."""
    names = {}
    for entry in os.scandir(folder):
        about = entry.stat(follow_symlinks=False)
        names[entry.name] = None if entry.is_dir() else (about.st_size, about.st_mtime_ns)
    return names


def refused_or_read(read: Callable[[], object]) -> bool:
    """Whether `read` is refused with a UserError. Fails for any other error, and after CPU_SECONDS. After WALL_SECONDS
    the process ends with a traceback."""
    signal.signal(signal.SIGPROF, lambda *_: pytest.fail("an input hangs it"))
    signal.setitimer(signal.ITIMER_PROF, CPU_SECONDS)
    faulthandler.dump_traceback_later(WALL_SECONDS, exit=True, file=terminal)
    try:
        with writing_inside():
            read()
        return False
    except UserError:
        return True
    finally:
        faulthandler.cancel_dump_traceback_later()
        signal.setitimer(signal.ITIMER_PROF, 0)
