"""Computes the sha256 of files and folders, by which pdmd identifies models and samples and notices damaged files.

Three functions return the same checksum of a file, and differ in how they avoid reading the file again:

    sha256         always reads the file
    digest         caches the checksum in this process; for files that are looked at many times, such as samples
    cached_sha256  caches the checksum on disk; for large files, since a model can have 126 GB of weights
"""

import hashlib
import json
import os
import re
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.files import cache_folder, refuse_pointers, write_text

SUMS = "SHA256SUMS"  # a folder's checksums, in the format of the program `sha256sum`
REINSTALL = "install pdmd again"  # the advice for a damaged file that came with pdmd
#: The checksum of a file of at least this many bytes is cached on disk.
LARGE = 10**8
#: The suffixes of the text files that pdmd lists with their checksums.
TEXT = (".json", ".md", ".py", ".txt")


def sha256(path: Path) -> str:
    """Return the sha256 of a file's bytes, in hexadecimal. For a folder, return the sha256 of the listing of its files'
    checksums, without its subfolders."""
    if path.is_dir():
        return listing_sha256(path, sorted(file.name for file in path.iterdir() if file.is_file()))
    with path.open("rb") as f:
        return hashlib.file_digest(f, "sha256").hexdigest()


def listing_sha256(folder: Path, names: Iterable[str]) -> str:
    """Return the sha256 that a folder would have with only these files."""
    return hashlib.sha256(sums(folder, names).encode()).hexdigest()


def sums(folder: Path, names: Iterable[str]) -> str:
    """Return the listing of these files in a folder: a line "CHECKSUM  NAME" for each, as `sha256sum` prints it."""
    return "".join(f"{sha256(folder / name)}  {name}\n" for name in names)


def write_sums(folder: Path, *skip: str) -> None:
    """Write SUMS into a folder: the checksums of all files in it and below, except hidden ones and those in `skip`."""
    paths = (path.relative_to(folder).as_posix() for path in folder.rglob("[!.]*") if path.is_file())
    names = sorted(set(paths) - {SUMS, *skip})
    (folder / SUMS).write_text(sums(folder, names), encoding="utf-8")


def changed_file(listing: Path) -> Path | None:
    """Return the first file that is missing or differs from its checksum in `listing`, or None if all files match.

    `listing` is a file in the format of `sha256sum`. If it is empty or cannot be read, the listing itself is returned.
    """
    try:
        lines = listing.read_text(encoding="utf-8").splitlines()
    except OSError, UnicodeDecodeError:
        return listing
    if not lines:
        return listing
    for line in lines:
        checksum, _, name = line.partition("  ")
        try:
            same = _has_checksum(listing.parent / name, checksum)
        except OSError, ValueError:  # missing, a folder, or no possible name
            same = False
        if not same:
            return listing.parent / name
    return None


def _has_checksum(path: Path, checksum: str) -> bool:
    """Return whether a file has this sha256. A text file may have got Windows' line ends since, as from git."""
    if sha256(path) == checksum:
        return True
    return path.suffix in TEXT and hashlib.sha256(path.read_bytes().replace(b"\r\n", b"\n")).hexdigest() == checksum


def listed_in(listing: Path) -> list[str]:
    return [line.partition("  ")[2] for line in listing.read_text(encoding="utf-8", errors="replace").splitlines()]


def check_sums(listing: Path, advice: str = REINSTALL) -> None:
    """Check files against their `listing`. Raises UserError, ending in `advice`, for the first file that differs."""
    if path := changed_file(listing):
        refuse_pointers([path])  # raises a clearer error if the file is only a Git LFS pointer
        raise UserError(f"{path} is damaged: its checksum differs from the one in {listing}; {advice}")


def check_student(folder: Path) -> None:
    """Check the files of a student's folder against its SUMS, and raise UserError if a file differs. A folder without
    SUMS passes, because other tools do not write that file."""
    if (folder / SUMS).is_file():
        check_sums(
            folder / SUMS, f"export or train the student again, or delete {SUMS} if you changed the file yourself"
        )


def hub_sha256(path: Path) -> str | None:
    """Return a file's sha256 as the Hugging Face cache records it: snapshots/REVISION/FILE links to blobs/SHA256.

    Returns None outside that cache, and for small files, whose blobs have shorter names. Only the first link is
    followed, because a blob may link to a file that is named by another hash.
    """
    blob = path.readlink() if path.is_symlink() else path
    return blob.name if blob.parent.name == "blobs" and re.fullmatch(r"[0-9a-f]{64}", blob.name) else None


def cached_sha256(path: Path) -> str:
    """Return the sha256 of a file. The checksum of a large file is cached in ~/.cache/pdmd until the file changes."""
    if known := hub_sha256(path):
        return known
    if path.stat().st_size < LARGE:
        return sha256(path)
    entry = _cache_entry(path)
    with suppress(OSError, UnicodeDecodeError):
        cached = entry.read_text(encoding="utf-8")
        if re.fullmatch(r"[0-9a-f]{64}", cached):
            return cached
    checksum = sha256(path)
    with suppress(UserError):  # the cache cannot be written
        write_text(entry, checksum)
    return checksum


def _cache_entry(path: Path) -> Path:
    """Return the cache file for a file's checksum. Its name depends on the file's path, inode, size and times."""
    state_without_device = file_state(path)[1:]
    key = " ".join(map(str, [path.resolve(), *state_without_device]))
    return cache_folder("checksums") / hashlib.sha256(key.encode("utf-8", "surrogateescape")).hexdigest()


def json_sha256(content: object, sort_keys: bool = False) -> str:
    return hashlib.sha256(json.dumps(content, sort_keys=sort_keys).encode()).hexdigest()


def file_state(path: Path) -> tuple[int, ...]:
    """Return numbers that change whenever a file is written or replaced: its device, inode, size and two times.

    For a folder, a hash of its files' states is appended. A clip may be a folder of frames, and rewriting a frame does
    not change the folder's own numbers.
    """
    stat = os.stat(path)
    numbers = [stat.st_dev, stat.st_ino, stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns]
    if path.is_dir():
        file_states = tuple(file_state(file) for file in sorted(path.iterdir()) if file.is_file())
        numbers.append(hash(file_states))
    return tuple(numbers)


def digest(path: Path) -> str:
    """Return the sha256 of a file or a folder. It is cached in this process until the file changes."""
    return _digest(path, file_state(path))


@lru_cache(maxsize=2**16)
def _digest(path: Path, state: tuple[int, ...]) -> str:
    """Return the sha256 of a path. `state` only serves as a part of the cache's key."""
    return sha256(path)
