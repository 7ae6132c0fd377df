"""A temporary store on disk, the spool, which keeps numpy arrays until this process ends.

Scoring puts a few frames of each clip into the spool, so that later steps such as the reports need not decode the clip
again. The spool is a file without a name in pdmd's cache folder, so even a killed process leaves nothing behind. The
spool may lose any entry, and whoever asks for that entry then decodes the clip.
"""

import atexit
import os
import shutil
import tempfile
from collections.abc import Hashable, Sequence
from contextlib import suppress
from functools import cache
from threading import Lock
from typing import IO

import numpy as np

from pdmd.errors import UserError
from pdmd.io.files import cache_folder

#: The spool is emptied when it exceeds this size (1,500 clips of 480p), or this share of the disk's free space.
MAX_BYTES, MAX_SHARE_OF_FREE = 4 * 10**9, 0.1


class Spool:
    """Stores a list of arrays under each key. Several threads may use it at once."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._file: IO[bytes] | None = None
        self._capacity = 0.0  # bytes
        self._entries: dict[Hashable, tuple[int, int]] = {}  # where the first array starts, and the number of arrays

    def put(self, key: Hashable, arrays: Sequence[np.ndarray]) -> None:
        """Store the arrays under a key. If they cannot be written, the spool drops all entries instead of raising."""
        with self._lock:
            try:
                file = self._file_with_room()
                start = file.tell()
                for array in arrays:
                    np.save(file, array)
                file.flush()
                self._entries[key] = start, len(arrays)
            except OSError, UserError:
                self._clear()

    def get(self, key: Hashable) -> list[np.ndarray] | None:
        """Return the arrays of a key, or None if the spool does not have them."""
        with self._lock:
            if self._file is None or key not in self._entries:
                return None
            start, count = self._entries[key]
            self._file.seek(start)
            return [np.load(self._file) for _ in range(count)]

    def clear(self) -> None:
        """Forget all entries, and free their space."""
        with self._lock:
            self._clear()

    def _file_with_room(self) -> IO[bytes]:
        """Return the spool's file, positioned at its end. A full file is replaced by an empty file first."""
        if self._file is None or self._file.seek(0, os.SEEK_END) > self._capacity:
            self._clear()
            folder = cache_folder("spool")  # not the system's temporary folder, which may be in memory
            folder.mkdir(parents=True, exist_ok=True)
            self._capacity = min(MAX_BYTES, MAX_SHARE_OF_FREE * shutil.disk_usage(folder).free)
            self._file = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115
        return self._file

    def _clear(self) -> None:
        if self._file:
            with suppress(OSError):
                self._file.close()
        self._file, self._entries = None, {}


def spool() -> Spool:
    return _spool_of(os.getpid())


@cache
def _spool_of(_process: int) -> Spool:
    """Return one spool for each process id, which serves only as the key of the cache. A forked process needs its own
    spool, because it would otherwise share its parent's position in the file."""
    spool = Spool()
    atexit.register(spool.clear)
    return spool
