"""Decides what may happen to a file that lies where a command writes.

pdmd deletes or overwrites only its own reports, which it can write again cheaply. It knows them by their content, and
not by the option that names them. Any other file moves aside, to NAME.earlier, which no reader takes for a sample.
benchmark/media/earlier.py does the same for whole results.
"""

from __future__ import annotations

import contextlib
import filecmp
import os
import re
import sys
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, warn
from pdmd.io.files import check_place, is_device, parse_json, temporary_path, write_text, write_whole

if TYPE_CHECKING:
    from matplotlib.figure import Figure

EARLIER = "earlier"
#: The metadata by which pdmd knows its plots.
PLOT_METADATA = {"Software": "pdmd"}
#: A file is known by this many of its first bytes, except for JSON. Pages may have many megabytes of clips.
HEAD_BYTES = 2**20

PAGE = rb"<!doctype html>\s*<html lang=.en.>\s*<head>\s*<meta[^>]*>\s*<meta[^>]*&#39;none&#39;; style-src &#39;sha256-"
#: What a comparison of pairs or of sets writes: JUnit XML, a comment and a page.
COMPARISONS = (
    rb'<\?xml[^>]*>\s*<testsuites? name="pdmd compare ',
    rb"## [^\n]* against [^\n]*: (passed|undecided|FAILED)"
    rb".*<summary>What was compared, and how</summary>.*</details>\s*\Z",
    rb"## [^\n]* against [^\n]*, as sets of \d+ and \d+ images",
    PAGE + rb'.*<p class="quiet">pdmd compare ',
    PAGE + rb".*<title>[^<]*, as sets of \d+ and \d+ images",
)
#: Every page and plot, the Markdown of results and of unconditional models, and the paper's tables.
OTHER_REPORTS = (
    PAGE,
    rb"\x89PNG.{,64}tEXtSoftware\0pdmd",
    rb"# .*\n\| model \| n \|.*\nBrackets: 95 % confidence intervals over ",
    rb"## \d+ images of each model against ",
    rb"# .*\[Legend\]\(README\.md#how-to-read-the-pages\)",
    rb"# (The methods on fast motion|Learning rates|One-step DMD, SGTS and Phased DMD|Phased DMD against the paper's)"
    rb".*\n\| --- \|.*\n`[^\n]*pdmd reproduce [^\n]*`, commit [^\n]*\.\s*\Z",
    rb"section,ordering,metric,n,lead \(95 % interval\),d,[\w ,]*,p after Holm,verdict,reason\r?\n",
)
#: Keys by which JSON is known.
COMPARISON_KEYS = {"schema_version", "outcomes", "changes"}
SETS_KEYS = {"schema_version", "reference", "sets"}  # with "teacher" a benchmark's, and otherwise a comparison's
RESULT_KEYS = {"schema_version", "generation", "metrics"}
MIXTURE_KEYS = {"shares", "coverage", "weights_tv"}
DRY_RUN_KEYS = {"teacher", "memory_bytes", "disk_bytes"}


def is_comparison(path: Path) -> bool:
    """Whether a file is the JUnit XML, the comment, the JSON or the page of a comparison."""
    content = _json_in(path)
    if _has_keys(content, COMPARISON_KEYS) or (_has_keys(content, SETS_KEYS) and "teacher" not in content):
        return True
    return _matches(path, COMPARISONS)


def is_report(path: Path) -> bool:
    """Whether pdmd wrote a file and can write it again cheaply: a comparison, a report, a plot, or a --json file."""
    return is_comparison(path) or is_benchmark_json(path) or _is_dry_run(path) or _matches(path, OTHER_REPORTS)


def is_benchmark_json(path: Path) -> bool:
    """Whether a file has what `pdmd bench --json` writes."""
    content = _json_in(path)
    if _has_keys(content, SETS_KEYS | {"teacher"}):
        return True
    of_models = [_has_keys(value, RESULT_KEYS) or _has_keys(value, MIXTURE_KEYS) for value in content.values()]
    return bool(of_models) and all(of_models)


def _is_dry_run(path: Path) -> bool:
    return _has_keys(_json_in(path), DRY_RUN_KEYS)


def _is_file(path: Path) -> bool:
    """Whether a path names an ordinary file. /dev/stdout does not, even if it is redirected into one."""
    return os.path.isfile(path) and not is_device(path)


def _head(path: Path) -> bytes:
    """The start of a file; empty if there is no readable file."""
    if not _is_file(path):
        return b""
    try:
        with path.open("rb") as file:
            return file.read(HEAD_BYTES)
    except OSError:
        return b""


def _matches(path: Path, patterns: tuple[bytes, ...]) -> bool:
    head = _head(path)
    return any(re.match(pattern, head, re.DOTALL) for pattern in patterns)


def _json_in(path: Path) -> dict[str, Any]:
    """The JSON object in a file; empty if it has anything else."""
    try:
        return dict(parse_json(path.read_bytes())) if _head(path).startswith(b"{") else {}
    except (OSError, ValueError):
        return {}


def _has_keys(content: object, keys: set[str]) -> bool:
    return isinstance(content, dict) and keys <= content.keys()


def check_output(option: str, path: Path) -> None:
    """Raises UserError if the file of an option cannot be written, or if it is a result, which would then be gone."""
    check_place(option, path)
    if _has_keys(_json_in(path), RESULT_KEYS):
        raise UserError(f"{option} {path} is a result or a baseline; name another file")


def remove_report(path: Path, is_known: Callable[[Path], bool] = is_report) -> None:
    """Delete a file if it `is_known` by its content. Raises UserError if it cannot be deleted."""
    try:
        if is_known(path):
            path.unlink(missing_ok=True)
    except OSError as error:
        raise UserError(f"cannot replace {path}: {error.strerror or error}; name another file") from error


def unused_path(path: Path) -> Path:
    """The path itself, or with the first of -2, -3 and so on that nothing has."""
    candidates = (path.with_name(f"{path.name}-{number}") if number > 1 else path for number in count(1))
    return next(candidate for candidate in candidates if not os.path.lexists(candidate))


@contextlib.contextmanager
def keeping_earlier(path: Path) -> Iterator[Path]:
    """Where to write the file that becomes `path`. A file that is there already is kept as NAME.earlier, with a
    warning, unless it is empty, is one of pdmd's reports, or equals the new file.

    Raises UserError if it cannot be moved.
    """
    if not _is_file(path) or path.stat().st_size == 0 or is_report(path):
        yield path
        return
    new = temporary_path(path)
    try:
        yield new
        if not _have_same_bytes(path, new):
            _move_aside(path)
            new.rename(path)
    finally:
        new.unlink(missing_ok=True)


def _move_aside(path: Path) -> None:
    earlier = unused_path(path.with_name(f"{path.name}.{EARLIER}"))
    try:
        path.rename(earlier)
    except OSError as error:
        raise UserError(f"cannot move {path} aside: {error.strerror or error}; name another file") from error
    warn(f"{path} had other content, which is now in {earlier}")


def _have_same_bytes(first: Path, second: Path) -> bool:
    try:
        return filecmp.cmp(first, second, shallow=False)
    except OSError:
        return False


def write_output(path: Path, text: str) -> None:
    """Write text where a user may have a file of the same name. Raises UserError if it cannot be written."""
    with keeping_earlier(path) as file:
        write_text(file, text)


def write_plot(path: Path, figure: Figure) -> None:
    """Write a PNG where a user may have a file of the same name. Raises UserError if it cannot be written."""
    with keeping_earlier(path) as file:
        write_whole(file, lambda part: figure.savefig(part, metadata=PLOT_METADATA))


@contextlib.contextmanager
def json_output(path: Path | None) -> Iterator[Callable[[str], None]]:
    """A function that writes the JSON of a command's --json into that file. If it is `-`, the JSON goes to standard
    output, and all that is printed inside to standard error. Raises UserError if the file cannot be written."""
    if path == Path("-"):
        stdout = sys.stdout
        with contextlib.redirect_stdout(sys.stderr):
            yield lambda text: print(text, end="", file=stdout)
        return
    if path:
        check_output("--json", path)
    yield lambda text: write_output(path, text) if path else None
