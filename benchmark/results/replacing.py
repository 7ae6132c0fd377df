"""Changes several files of a baseline at once, so that an interruption leaves either all old files or all new files.

    with locked(folder), replacing(folder) as change:
        change.copy(new / "items.csv", folder / "items.csv")
        change.remove(folder / "prompts.csv")

The new files are first written into the hidden folder DRAFT. Renaming it to PENDING decides the change. The files are
then moved to their places. If that is interrupted, `finish_replacing` moves the rest before the baseline is next read.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.files import wait_for_lock, write_atomically, write_text

DRAFT, PENDING, LOCK = ".accept-draft", ".accept-pending", ".accept-lock"
#: In DRAFT and PENDING, a file's name ends in what will happen at its place. So no search for results finds it there.
NEW, REMOVED = ".new", ".removed"


@contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Wait until no other process changes a baseline, and keep others waiting during the block. Creates the folder, and
    finishes an interrupted change. People commit the folder, so the lock's file is deleted afterwards."""
    path = folder / LOCK
    with _file_errors(folder):
        folder.mkdir(parents=True, exist_ok=True)
        while True:
            lock = path.open("ab")
            wait_for_lock(lock)
            with suppress(FileNotFoundError):  # the previous holder has deleted this file, so lock a new one
                if os.path.samestat(os.fstat(lock.fileno()), path.stat()):
                    break
            lock.close()
    with lock:
        try:
            _move_into_place(folder)
            yield
        finally:
            with suppress(OSError):  # Windows deletes no open file
                path.unlink()


@dataclass(frozen=True)
class Change:
    """Collects what will happen to the files below `folder`. Nothing there changes yet."""

    folder: Path

    def write(self, path: Path, text: str) -> None:
        write_text(self._drafted(path, NEW), text)

    def copy(self, source: Path, path: Path) -> None:
        write_atomically(self._drafted(path, NEW), partial(shutil.copyfile, source))

    def remove(self, path: Path) -> None:
        if path.is_file():
            write_text(self._drafted(path, REMOVED), "")

    def _drafted(self, path: Path, ending: str) -> Path:
        return self.folder / DRAFT / f"{path.relative_to(self.folder)}{ending}"


@contextmanager
def replacing(folder: Path) -> Iterator[Change]:
    """Yield a Change, and carry it out at the end of the block. The folder must be `locked`. Raises UserError if the
    files cannot be written."""
    draft = folder / DRAFT
    shutil.rmtree(draft, ignore_errors=True)  # that of a killed process
    try:
        yield Change(folder)
        with _file_errors(folder):
            draft.rename(folder / PENDING)
    finally:
        shutil.rmtree(draft, ignore_errors=True)
    _move_into_place(folder)


def finish_replacing(folder: Path) -> None:
    """Finish a change of this folder that has been decided, or wait for the process that is finishing it."""
    if os.path.isdir(folder / PENDING):
        with locked(folder):
            pass


def _move_into_place(folder: Path) -> None:
    """Carry out what PENDING still holds. Each step removes its own entry, so this can be repeated after a kill."""
    pending = folder / PENDING
    if not pending.is_dir():
        return
    with _file_errors(folder):
        for entry in sorted(pending.rglob(f"*{NEW}")):
            place = folder / entry.relative_to(pending).with_suffix("")
            place.parent.mkdir(parents=True, exist_ok=True)
            entry.replace(place)
        for entry in sorted(pending.rglob(f"*{REMOVED}")):
            place = folder / entry.relative_to(pending).with_suffix("")
            place.unlink(missing_ok=True)
            with suppress(OSError):  # only an empty folder goes
                place.parent.rmdir()
            entry.unlink()
        shutil.rmtree(pending)


@contextmanager
def _file_errors(folder: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        problem = error.strerror or error
        raise UserError(f"cannot update the baseline {folder}: {problem}; mend that, and repeat the command") from error
