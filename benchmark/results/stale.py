"""The mark that keeps a model's old result from passing while a newer benchmark of that model is unfinished.

A benchmark puts the file stale.txt into a model's folder before it loads the model, and saving the new result removes
it. So the mark stays whatever ends the benchmark, even a kill. The old result is kept, since it may have taken hours.
The file is empty, unless the benchmark could still write its error into it.
"""

from pathlib import Path

from pdmd.errors import UserError

from .schema import STALE

WITHOUT_ERROR = "an interruption, unless it is still running"


def mark_stale(folder: Path) -> None:
    """Mark the result and the samples in a model's folder. An empty file fits even on a full disk."""
    try:
        (folder / STALE).write_bytes(b"")
    except OSError as error:
        raise UserError(f"cannot write {folder / STALE}: {error.strerror or error}; give another --out") from error


def why_stale(file: Path) -> str:
    """Return what has ended the benchmark that should have replaced this result.json, or "" if it is not stale."""
    mark = file.with_name(STALE)
    if not mark.is_file():
        return ""
    return mark.read_text("utf-8", "replace").strip() or WITHOUT_ERROR
