"""A benchmark that ends with an error marks the results that it should have replaced. They may have taken hours, so
they are kept, but a comparison must not present them as the new model's."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

from pdmd.errors import UserError, first_line, visible, warn
from pdmd.io.checksums import state
from pdmd.io.files import remove_file, write_text

from ..suites import ALL
from .provenance import without_folders
from .result import STALE, load, media_folder


@contextmanager
def marking_stale(
    out: Path, suite: str, models: Sequence[str], media: Sequence[Path], json: Path | None
) -> Iterator[None]:
    """If the block raises, mark the results of these models and folders of media in `out` that it has not written.
    Their joint report and the `json` file are then deleted, because they show the old verdicts."""
    states = {file: state(file) for file in _results_in(out)}
    try:
        yield
    except Exception as error:
        for file in _results_in(out):
            if state(file) == states.get(file) and _is_result_of(file, suite, models, media):
                _mark(file, error, json)
        raise


def why_stale(file: Path) -> str:
    """The error of the benchmark that should have replaced this result.json; empty if there was none."""
    marker = file.with_name(STALE)
    return marker.read_text("utf-8", "replace").strip() if marker.is_file() else ""


def _results_in(out: Path) -> list[Path]:
    try:
        paths = [*out.glob("*/result.json"), *out.glob("*/*/result.json")]
        return [path for path in paths if path.is_file()]
    except OSError:  # the benchmark's own check of --out reports it
        return []


def _is_result_of(file: Path, suite: str, models: Sequence[str], media: Sequence[Path]) -> bool:
    try:
        result = load(file)
    except UserError:  # no comparison can read it either
        return False
    if result.has_prompts and suite not in (ALL, result.suite):
        return False
    if folder := media_folder(result, file):
        return folder.resolve() in [path.resolve() for path in media]
    recorded_path = Path(str(result.generation.get("model", {}).get("path")))
    for model in models:
        name = Path(model).name.replace(".py:", "-")  # as FILE.py:FUNCTION is named
        if result.model == name or recorded_path.is_relative_to(without_folders(model)):
            return True
    return False


def _remove_joint_report(file: Path) -> None:
    """Delete the report of several models that links to this result, as Markdown and as a page."""
    report, page = file.parents[1] / "report.md", file.parents[1] / "report.html"
    link = f"]({quote(os.fsencode(file.parent.name))}/report.md)"
    if page.is_file() and report.is_file() and link in report.read_text("utf-8", "replace"):
        remove_file(report)
        remove_file(page)
        warn(f"deleted the earlier {page} and report.md; their results are kept, and pdmd report shows them again")


def _mark(file: Path, error: Exception, json: Path | None) -> None:
    try:
        write_text(file.with_name(STALE), f"{visible(without_folders(first_line(error)))}\n")
        _remove_joint_report(file)
        if json and json.name not in ("-", file.name):
            remove_file(json)
    except (UserError, OSError) as failure:
        warn(f"{file} and its reports are from an earlier run: {failure}")
