"""Helpers for locking, caching, writing and reading files. They report a problem as a UserError of one line.

Files are written under a temporary name and then renamed, so a file is either complete or absent, even if the process
is killed.

The functions come in five groups: locks on folders, pdmd's cache and the paths that users type, checks of a run's new
folder, atomic writes, and reading of text, JSON and TOML.
"""

import atexit
import contextlib
import errno
import hashlib
import json
import os
import re
import shlex
import shutil
import stat
import tempfile
import time
import tomllib
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import IO, Any

from pdmd.errors import UserError

#: A "part" is a file or folder that is still being written, under a name from `temporary_path`. This glob matches it.
PART = ".*.part[0-9]*"
LOCK = ".lock"
WRITE_TEST = ".pdmd-write-test-"  # begins the name of the folder with which `check_place` tries a place
HOME = re.compile(r"(?<![^=,])~(?=/)")  # the ~ of a ~/ at the start of the text, or after = or a comma
LFS = b"version https://git-lfs.github.com/"  # how a Git LFS pointer begins
LFS_SIZE = 1024  # a pointer has fewer bytes than this
LFS_PROBLEM = "is only a Git LFS pointer; get the files with: git lfs pull"
#: Folders that a NAS or an operating system puts among people's files.
CLUTTER = frozenset({"@eaDir", "#recycle", "#snapshot", "@Recycle", "__MACOSX", "$RECYCLE.BIN"})
CACHE_EXPIRY_SECONDS = 30 * 24 * 3600  # a cached file that is unused for this long is deleted


def lock_folder(folder: Path, log: Callable[[str], object] | None = None) -> IO[bytes]:
    """Lock a folder for this process, and return the open lock file. Closing that file releases the lock, and the
    system closes it if the process is killed.

    Creates the folder, and deletes the half-written files that a killed process has left in it. Raises UserError if
    another process holds the lock. If `log` is given, it logs a message and waits for that process instead.
    """
    try:
        folder.mkdir(parents=True, exist_ok=True)
        lock = (folder / LOCK).open("ab")
    except OSError as error:
        raise UserError(f"cannot write into {folder}: {error.strerror or error}") from error
    if not _try_lock(lock):
        if not log:
            lock.close()
            raise UserError(f"another process is using {folder}; wait until it ends, or choose another --out") from None
        log(f"waiting for another process that is using {folder}")
        wait_for_lock(lock)
    for part in list(folder.rglob(PART)):
        if part.is_dir():
            shutil.rmtree(part, ignore_errors=True)
        else:
            part.unlink(missing_ok=True)
    return lock


def is_locked(folder: Path) -> bool:
    """Return whether a process holds the lock of a folder. This changes nothing in the folder."""
    try:
        with (folder / LOCK).open("r+b") as lock:
            return not _try_lock(lock)
    except OSError:  # no process has ever locked it, or it is read-only
        return False


def wait_for_lock(file: IO[bytes]) -> None:
    """Wait until no other process holds the lock on an open file, and then lock the file until it is closed."""
    _try_lock(file, wait=True)


def _try_lock(file: IO[bytes], wait: bool = False) -> bool:
    """Lock an open file until it is closed. Returns False if another process holds the lock."""
    from filelock import lock_descriptor  # slow to import

    try:
        return lock_descriptor(file.fileno(), blocking=wait)
    except OSError:  # the file system has no locks, as on some clusters, which must not stop the work
        return True


def cache_folder(name: str) -> Path:
    """Return the cache folder of this name: $PDMD_CACHE/NAME, or by default ~/.cache/pdmd/NAME.

    If the home is unknown or read-only, as in many containers, it falls back to the temporary folder. Raises UserError
    if the cache there belongs to another user.
    """
    if chosen_folder := os.environ.get("PDMD_CACHE"):
        return Path(os.path.expanduser(chosen_folder)) / name
    in_home = Path(os.path.expanduser("~/.cache/pdmd"))  # it stays relative if the home is unknown
    if in_home.is_absolute() and os.access(nearest_existing(in_home), os.W_OK):
        return in_home / name
    fallback = Path(tempfile.gettempdir(), f"pdmd-{os.getuid()}")
    fallback.mkdir(mode=0o700, exist_ok=True)
    if fallback.lstat().st_uid != os.getuid():
        raise UserError(f"{fallback} belongs to another user; set PDMD_CACHE to a folder for what pdmd computes")
    return fallback / name


def nearest_existing(path: Path) -> Path:
    """Return the path if it exists, and otherwise the nearest folder above it that exists."""
    return next(place for place in [path, *path.parents] if place.exists())


def with_home(text: str) -> str:
    """Return the text with the home folder in place of ~ wherever a path begins, as in `--out=~/runs` or `~/a,~/b`."""
    return HOME.sub(lambda _: os.path.expanduser("~"), text)


def typed_path(text: str, folder: Path) -> Path:
    """Return the path that somebody has written into a file in `folder`, such as an image's path in a prompt file.

    The path is relative to that folder, and may begin with ~. If it does not exist, its backslashes are taken for the
    separators of Windows.
    """
    path = folder / with_home(text)
    return path if os.path.exists(path) else folder / text.replace("\\", "/")


def named_files(option: str, texts: Iterable[str]) -> dict[str, Path]:
    """Return the files of a repeated option NAME=FILE, by name. Raises UserError if a file has no name."""
    files = {}
    for text in dict.fromkeys(texts):
        name, equals, file = text.partition("=")
        if not equals:
            raise UserError(f"{option} {text!r}: expected NAME=FILE")
        files[name] = Path(file)
    return files


def read_cached(path: Path) -> bytes:
    """Return the content of a cached file, and mark the file as recently used. Raises OSError if it is missing."""
    content = path.read_bytes()
    with contextlib.suppress(OSError):
        os.utime(path)
    return content


def write_cached(path: Path, content: str | bytes) -> None:
    """Write a file into a cache folder, and delete the folder's expired files. Raises UserError or OSError if the
    folder cannot be written."""
    encoded = content if isinstance(content, bytes) else content.encode("utf-8")
    # The file is not flushed to the disk. If a power cut damages it, the code that reads it notices.
    write_atomically(path, lambda part: part.write_bytes(encoded), durable=False)
    for other in path.parent.iterdir():
        with contextlib.suppress(OSError):  # another process may have deleted the file already
            if other.stat().st_mtime < time.time() - CACHE_EXPIRY_SECONDS:
                other.unlink()


def check_new(folder: Path) -> None:
    """Check that a new training run can write into a folder without overwriting anything. Raises UserError if not."""
    check_no_checkpoint(folder)
    if folder.exists() and not _is_unused_folder(folder):
        resume = "add --resume to continue it, or " if (folder / "config.json").is_file() else ""
        raise UserError(f"{folder} already exists; {resume}choose another --out")
    check_place("--out", folder, folder=True)


def check_no_checkpoint(folder: Path) -> None:
    """Raise UserError if the user has named a checkpoint in place of a run's folder. That is an easy mistake, because
    other trainers take a checkpoint for resuming."""
    if folder.match("step-*") and ((folder / "checkpoint.json").is_file() or folder.suffix == ".pt"):
        raise UserError(
            f"{folder} is a checkpoint, and a run resumes only from its newest; to go back to this one, start a run "
            f"with another --out and --set {shlex.quote(f'start_from={folder}')}"
        )


def _is_unused_folder(folder: Path) -> bool:
    """Return whether a folder is empty, or has only what a process that was killed at its start leaves behind."""
    if not folder.is_dir():
        return False
    leftovers = {folder / LOCK, *folder.glob(PART), *folder.glob(f"{WRITE_TEST}*")}
    return leftovers.issuperset(folder.iterdir())


def temporary_path(path: Path) -> Path:
    """Return the hidden path beside `path` under which this process writes the file before renaming it.

    It has a hash in place of the file's name, because that name may already be as long as the system allows.
    """
    short = hashlib.sha256(os.fsencode(path.stem)).hexdigest()[:16]
    return path.with_name(f".{short}.part{os.getpid()}{path.suffix}")


def is_device(path: Path) -> bool:
    """Return whether a path names a pipe or a device, such as /dev/stdout. No file may be renamed to such a path."""
    if path.parent in (Path("/dev"), Path("/dev/fd")):
        return True
    # Path.exists would raise an error for a name that is too long.
    return os.path.exists(path) and not (path.is_file() or path.is_dir())


def write_atomically(path: Path, write: Callable[[Path], object], advice: str = "", durable: bool = True) -> None:
    """Call `write` with a temporary path that has the same folder and suffix as `path`, then rename that file to
    `path`.

    If the write fails or the process is killed, the old file stays as it was. The folder is created if it is missing.
    If `path` is a pipe or a device, the finished file's content is copied into it. A `durable` file is flushed to the
    disk, so that it survives a power cut.

    Raises UserError, ending in `advice`, if the file cannot be written.
    """
    device = is_device(path)
    part = temporary_path(Path(tempfile.gettempdir(), path.name) if device else path)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        part.touch()
        usual_mode = part.stat().st_mode
        write(part)
        if device:
            path.write_bytes(part.read_bytes())
            return
        _set_mode(part, usual_mode)
        if durable:
            with part.open("rb+") as f:
                os.fsync(f.fileno())
        os.replace(part, path)
    except OSError as error:
        ending = f"; {advice}" if advice else ""
        raise UserError(f"cannot write {path}: {error.strerror or error}{ending}") from error
    finally:
        with contextlib.suppress(OSError):
            part.unlink()


def _set_mode(file: Path, usual_mode: int) -> None:
    """Give a file the permissions that the user's umask asks for, which are those of any new file or folder.

    safetensors writes its files for their owner alone, so a container or a colleague could not load the weights.
    """
    with contextlib.suppress(OSError):  # some file systems have no permissions
        file.chmod(usual_mode & 0o666)


def write_bytes(path: Path, content: bytes, advice: str = "") -> None:
    """Write bytes to a file atomically. Raises UserError, ending in `advice`, if it cannot be written."""
    write_atomically(path, lambda part: part.write_bytes(content), advice)


def write_text(path: Path, text: str) -> None:
    """Write text to a file atomically, as UTF-8. Raises UserError if it cannot be written."""
    write_bytes(path, text.encode("utf-8"))


def as_json(content: object) -> str:
    return json.dumps(content, indent=1, ensure_ascii=False, allow_nan=False) + "\n"


def check_place(option: str, path: Path, folder: bool = False) -> None:
    """Check, before the work starts, that the file which an option names can be written. Raises UserError if not.

    With `folder`, the option names a folder. Atomic writes rename files, so a file system that cannot rename is refused
    too.
    """
    path = path.absolute()
    if is_device(path) and not folder:
        return
    try:
        with contextlib.suppress(FileNotFoundError):
            path.lstat()  # fails for a name that is too long, which `is_dir` would hide
        if path.is_dir() and not folder:
            raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR))
        _try_writing_in(nearest_existing(path if folder else path.parent))
    except OSError as error:
        what = "folder" if folder else "file"
        renaming_failed = bool(error.filename2)  # only that operation has a second file
        reason = "it renames no files, as mounted buckets do not" if renaming_failed else error.strerror
        raise UserError(f"{option} {path}: no {what} can be written there ({reason}); name another") from error


def _try_writing_in(folder: Path) -> None:
    """Create, rename and delete a test file below a folder. Raises OSError if that fails. Also deletes the test folders
    that killed processes have left there."""
    test_folder = Path(tempfile.mkdtemp(prefix=WRITE_TEST, dir=folder))
    try:
        with contextlib.suppress(FileNotFoundError):  # another process has deleted the folder, as this one does below
            (test_folder / "tried").touch()
            os.replace(test_folder / "tried", test_folder / "renamed")
    finally:
        for path in test_folder, *folder.glob(f"{WRITE_TEST}*"):
            shutil.rmtree(path, ignore_errors=True)


@contextlib.contextmanager
def whole_folder(path: Path) -> Iterator[Path]:
    """Yield a temporary folder to fill, and rename it to `path` at the end of the block. After an error it is deleted.
    Raises FileExistsError if `path` exists by the end of the block."""
    part = temporary_path(path)
    shutil.rmtree(part, ignore_errors=True)
    try:
        part.mkdir(parents=True)
        with _in_use(part):
            yield part
        for file in part.rglob("*"):
            if file.is_file() and not file.is_symlink():
                _set_mode(file, part.stat().st_mode)
        if path.exists():
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST))
        part.rename(path)
    finally:
        shutil.rmtree(part, ignore_errors=True)


def remove_folder(path: Path) -> None:
    """Delete a folder. It gets a temporary name first, so that a killed process leaves no half of it under its name."""
    shutil.rmtree(path.rename(temporary_path(path)))


def remove_abandoned_parts(path: Path) -> None:
    """Delete the half-written folders that killed processes have left in place of `path`."""
    prefix, _, _ = temporary_path(path).name.partition(".part")
    for part in path.parent.glob(f"{prefix}.part[0-9]*"):
        if part.is_dir() and not is_locked(part):
            shutil.rmtree(part, ignore_errors=True)


def folder_until_exit(prefix: str) -> Path:
    """Return a new temporary folder, which is deleted when the process exits. Also deletes the folders with this prefix
    that killed processes have left."""
    for lock_file in Path(tempfile.gettempdir()).glob(f"{prefix}*/{LOCK}"):
        has_content = len(list(lock_file.parent.glob("*"))) > 1  # a new folder may not be locked yet
        if has_content and not is_locked(lock_file.parent):
            shutil.rmtree(lock_file.parent, ignore_errors=True)
    folder = Path(tempfile.mkdtemp(prefix=prefix))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    atexit.register(lock_folder(folder).close)
    return folder


@contextlib.contextmanager
def _in_use(folder: Path) -> Iterator[None]:
    """Hold a folder's lock in this block, and leave no lock file."""
    with (folder / LOCK).open("ab") as lock:
        _try_lock(lock)
        yield
    (folder / LOCK).unlink()


def is_pointer(path: Path) -> bool:
    """Return whether a file is a Git LFS pointer, which stands in for a large file until that is fetched."""
    try:
        return path.stat().st_size < LFS_SIZE and path.read_bytes().startswith(LFS)
    except OSError:
        return False


def refuse_pointers(paths: Iterable[Path]) -> None:
    """Raise UserError if one of the files is a Git LFS pointer."""
    for path in paths:
        if is_pointer(path):
            raise UserError(f"{path} {LFS_PROBLEM}")


def identity_without_path(identity: Mapping[str, Any]) -> dict[str, Any]:
    """Return a model's identity without its key "path", which changes when the model moves to another folder."""
    return {key: value for key, value in identity.items() if key != "path"}


def read_content(path: Path) -> bytes:
    """Return the bytes of a file. A pipe, such as `<(command)`, can be read only once, so its content is cached."""
    state = path.stat()
    return path.read_bytes() if stat.S_ISREG(state.st_mode) else _read_pipe_once(path, state.st_ino)


@cache
def _read_pipe_once(path: Path, _inode: int) -> bytes:
    """Read a pipe. `_inode` is only part of the cache's key, so that a new pipe at the same path is read afresh."""
    return path.read_bytes()


def relative_path(path: Path, folder: Path = Path()) -> str:
    """Return a path relative to a folder. On Windows, a path on another drive stays absolute."""
    try:
        return os.path.relpath(path, folder)
    except ValueError:
        return str(path.absolute())


def is_clutter(name: str) -> bool:
    """Return whether a file or folder of this name should be skipped, because it is hidden or is in CLUTTER."""
    return name.startswith(".") or name in CLUTTER


def readable_name(name: str) -> str:
    """Return a file name as text that can be written as UTF-8. A name whose bytes are not UTF-8 is read as Latin-1."""
    try:
        name.encode()  # raises if the name on the disk is not UTF-8
    except UnicodeEncodeError:
        return os.fsencode(name).decode("latin-1")
    return name


def name_on_disk(name: str) -> str:
    """Undo `readable_name` for a name that it has read as Latin-1, so that the file can be opened."""
    return os.fsdecode(name.encode("latin-1", "replace"))


def decode(content: bytes) -> str:
    """Return the text of a file in UTF-8, UTF-16 or UTF-32, with or without a byte order mark. All line endings become
    line feeds. Raises ValueError if the content is not such text."""
    try:
        text = content.decode(json.detect_encoding(content))
        if "\0" in text:
            raise UnicodeError
    except UnicodeError:
        raise ValueError("it is not UTF-8 text; save it as UTF-8") from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def parse_json(text: str | bytes, allow_infinity: bool = False) -> Any:
    """Parse JSON strictly, and raise ValueError if it is not valid.

    Python's parser accepts or crashes on NaN, infinity, lone surrogates, numbers with thousands of digits, and brackets
    that are nested too deep. All of these raise ValueError here. `allow_infinity` is for the configurations of
    diffusers, which writes -Infinity into those of some schedulers.
    """
    try:
        content = json.loads(text if isinstance(text, str) else decode(text))
        # Written out again only for the errors: this raises ValueError for NaN, infinity and lone surrogates.
        json.dumps(content, ensure_ascii=False, allow_nan=allow_infinity).encode()
    except RecursionError:
        raise ValueError("its brackets are nested too deep") from None
    return content


def parse_toml(text: str | bytes) -> dict[str, Any]:
    try:
        return tomllib.loads(text if isinstance(text, str) else decode(text))
    except RecursionError:
        raise ValueError("its brackets are nested too deep") from None
