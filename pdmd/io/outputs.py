"""Writes reports and samples without destroying a file that is already at their path.

pdmd puts a "marker", a hidden comment, into the files that it writes. From that marker, `ownership_of` tells whether an
existing file is pdmd's, which `kind` of file it is, and whether somebody has edited it. That decides what happens:

    an unchanged report of pdmd's    It is "disposable", since pdmd can write it again cheaply, and is replaced.
    a sample, or an edited report    It moves to NAME.earlier, and replaces an older copy of the same kind there.
    any other file                   It moves to the first free name of NAME.earlier, NAME.earlier-2 and so on.

`keeping_earlier` applies these rules, and the functions that write go through it.
"""

import contextlib
import filecmp
import os
import re
import sys
import zlib
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import UserError, print_message
from pdmd.io.files import check_place, is_device, remove_folder, temporary_path, write_atomically, write_text
from pdmd.io.markers import REPORT, RESULT, add_marker, is_file, marked_text, ownership_of

if TYPE_CHECKING:
    from matplotlib.figure import Figure

EARLIER = "earlier"
EARLIER_FILE = re.compile(rf".+\.{EARLIER}(-\d+)?", re.DOTALL)
MAX_NAME_BYTES = 255


def write_output(path: Path, text: str, kind: str = REPORT) -> None:
    """Write Markdown, HTML or XML with the marker of its `kind`. With kind="", the text is written without a marker.
    Raises UserError if it cannot be written."""
    with keeping_earlier(path) as file:
        write_text(file, marked_text(text, kind) if kind else text)


def write_plot(path: Path, figure: Figure) -> None:
    """Write a PNG with a marker. Raises UserError if it cannot be written."""
    with keeping_earlier(path, REPORT) as file:
        write_atomically(file, figure.savefig)


def check_output(option: str, path: Path) -> None:
    """Check the output file that an option names. Raises UserError if the file cannot be written, or if it is a
    benchmark's result, which would then be gone."""
    check_place(option, path)
    if ownership_of(path).kind == RESULT:
        raise UserError(f"{option} {path} is a result or a baseline; name another file")


def remove_output(path: Path, kind: str | None = None) -> None:
    """Delete the file at a path if it is disposable, and move it aside if it is an edited report. Other files stay.

    With a `kind`, only a file of that kind is touched. Raises UserError if the file cannot be deleted or moved.
    """
    ownership = ownership_of(path)
    if kind is not None and ownership.kind != kind:
        return
    if ownership.is_edited:
        _keep_as_earlier(path)
    elif ownership.is_disposable:
        try:
            path.unlink(missing_ok=True)
        except OSError as error:
            raise UserError(f"cannot replace {path}: {error.strerror or error}; name another file") from error


# Moving aside


def move_aside(places: Mapping[Path, Path]) -> None:
    """Move each file or folder in the keys of `places` to its value, in order. Raises UserError if a move fails."""
    for path, place in places.items():
        try:
            place.parent.mkdir(parents=True, exist_ok=True)
            path.replace(place)
        except OSError as error:
            raise UserError(f"cannot move {path} aside: {error.strerror or error}; write to another place") from error


def remove_written(folder: Path, names: Collection[str]) -> None:
    """Delete a folder into which pdmd has written the files `names`, which are relative to it.

    Any other file in it is the user's. The folder then becomes NAME.earlier, and holds only the user's files.
    """
    written = {folder / name for name in names}
    if all(path in written for path in folder.rglob("*") if path.is_symlink() or not path.is_dir()):
        remove_folder(folder)
        return
    earlier = free_place(folder, f".{EARLIER}")
    move_aside({folder: earlier})
    for path in list(earlier.rglob("*")):
        if folder / path.relative_to(earlier) in written:
            path.unlink()
    print_message(f"removed {folder}; the files that you had put there are now in {earlier}")


def is_set_aside(path: Path) -> bool:
    """Return whether a path is a file NAME.earlier, or the folder earlier/ of a result or of a baseline."""
    if path.name == EARLIER:
        return any(os.path.isfile(path.with_name(name)) for name in ("generation.json", "items.csv"))
    return bool(EARLIER_FILE.fullmatch(path.name)) and not os.path.isdir(path)


def free_place(path: Path, ending: str = "", may_go: Callable[[Path], bool] = lambda place: False) -> Path:
    """Return an unused path: the first of NAME+ending, NAME+ending-2, NAME+ending-3 and so on that does not exist.

    An existing path counts as unused if `may_go(that path)` is true, which means that its content may be replaced.
    """
    place = path.with_name(_with_ending(path.name, ending))
    number = 1
    while os.path.lexists(place) and not may_go(place):
        number += 1
        place = path.with_name(_with_ending(path.name, f"{ending}-{number}"))
    return place


def _with_ending(name: str, ending: str) -> str:
    """Return a file name with an ending. If that would be too long, the name is cut, and gets a checksum that keeps it
    apart from other names with the same beginning."""
    encoded = os.fsencode(name)
    if len(encoded) + len(ending) <= MAX_NAME_BYTES:
        return name + ending
    ending = f"-{zlib.crc32(encoded):08x}{ending}"
    return encoded[: MAX_NAME_BYTES - len(ending)].decode(errors="ignore") + ending


def _keep_as_earlier(path: Path) -> None:
    """Move a file to NAME.earlier, or to the next free name, and tell the user."""
    ownership = ownership_of(path)

    def is_older_copy(place: Path) -> bool:
        """Return whether both files are pdmd's work, of the same kind, and either both edited or both unedited."""
        return ownership.is_marked and ownership_of(place) == ownership

    earlier = free_place(path, f".{EARLIER}", may_go=is_older_copy)
    replacing = ", in place of an older copy" if os.path.lexists(earlier) else ""
    move_aside({path: earlier})
    print_message(f"{path} had other content, which is now in {earlier}{replacing}")


# Writing


@contextlib.contextmanager
def keeping_earlier(path: Path, kind: str = "") -> Iterator[Path]:
    """Yield a temporary path to write to. At the end of the block, that file is renamed to `path`.

    An existing file at `path` is first moved aside, with a message. That is not needed if the existing file is empty,
    is disposable, or equals the new file. A `kind` is for binary files such as a PNG, and adds the marker of that kind
    to the new file. A pipe or a device is written to directly.

    Raises UserError if a file cannot be moved or written.
    """
    if is_device(path):
        yield path
        return
    new = temporary_path(path)
    try:
        yield new
        if kind:
            add_marker(new, kind)
        is_worth_keeping = is_file(path) and path.stat().st_size > 0 and not ownership_of(path).is_disposable
        if is_worth_keeping:
            if _have_same_bytes(path, new):
                return
            _keep_as_earlier(path)
        new.replace(path)
    except (OSError, UserError) as error:
        problem = f"cannot write {path}: {error.strerror}" if isinstance(error, OSError) else str(error)
        raise UserError(problem.replace(str(new), str(path))) from error  # the user does not know the temporary name
    finally:
        with contextlib.suppress(OSError):
            new.unlink()


def _have_same_bytes(first: Path, second: Path) -> bool:
    try:
        return filecmp.cmp(first, second, shallow=False)
    except OSError:
        return False


@contextlib.contextmanager
def json_output(path: Path | None) -> Iterator[Callable[[str], None]]:
    """Yield a function that writes a command's JSON text to the `path` of its option --json.

    If the path is `-`, the JSON goes to standard output, and everything else that the block prints goes to standard
    error. If the path is None, the function does nothing. Raises UserError if the file cannot be written.
    """
    if path == Path("-"):
        stdout = sys.stdout
        with contextlib.redirect_stdout(sys.stderr):
            yield lambda text: print(text, end="", file=stdout)
    elif path:
        check_output("--json", path)
        yield lambda text: write_output(path, text, kind="")
    else:
        yield lambda text: None
