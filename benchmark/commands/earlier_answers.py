"""After an error, CI must not publish what an earlier comparison left where this one would have written. These are the
only files that a refused `pdmd compare` deletes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from pdmd.errors import UserError, warn
from pdmd.io.markers import COMPARISON, owned
from pdmd.io.outputs import remove_output

from ..suites import DIVERSITY, SUITES

SETS_PAGE = "compare-sets.html"


def remove_answers(paths: Sequence[Path | None]) -> None:
    """Delete those of these files that a comparison wrote. Call this first, since the job may also be killed."""
    for path in paths:
        if path and path != Path("-"):
            remove_output(path, COMPARISON)


def same_seed_page(sides: Sequence[Path], out: Path | None) -> Path:
    """Where the check of samples from the same seed writes its page without --html."""
    from ..compare.same_seed import FOLDER, names_of
    from ..render.comparison_report.comparison_page import file_name

    names = names_of(sides)
    return out / file_name([FOLDER.name, *names]) if out else FOLDER / file_name(names)


@contextmanager
def removing_pages_on_error(sides: Sequence[Path], out: Path | None, suite: str | None) -> Iterator[None]:
    """If the block raises, delete the pages of these two `sides` that it would have written without --html."""
    try:
        yield
    except Exception:
        try:
            for folder in _result_folders(sides, out, suite):
                remove_answers(_pages_of(sides, folder))
        except (UserError, OSError) as error:  # it must not hide the comparison's own error
            warn(f"an earlier page may remain: {error}")
        raise


def _result_folders(sides: Sequence[Path], out: Path | None, suite: str | None) -> list[Path]:
    """Where the comparison would have written. If no side tells the suite, the folders of all suites."""
    from ..compare.pair.sides import suite_of

    if not sides:
        return []
    if out:
        return [out]
    try:
        existing = [side for side in sides if side.exists()]
        names = [suite] if suite else [suite_of(existing)] if existing else list(SUITES)
    except UserError:  # an archive of images, or a damaged result
        names = [DIVERSITY.name]
    return [Path("bench", name) for name in names]


def _pages_of(sides: Sequence[Path], folder: Path) -> list[Path]:
    """The pages in a folder of results that show this pair."""
    from ..render.comparison_report.comparison_page import LATEST_PAGE, file_name
    from ..results.compat import is_page_of_sets
    from ..running.request import distinct_names
    from ..unpaired.report import sides_id

    unmeasured = [side for side in sides if not _is_saved(side)]
    name_of = dict(zip(unmeasured, distinct_names(unmeasured, folder), strict=True))
    names = [name_of.get(side) or (side.parent if side.is_file() else side).resolve().name for side in sides]
    named_page, latest_page, sets_page = folder / file_name(names), folder / LATEST_PAGE, folder / SETS_PAGE
    pages = [named_page] if unmeasured and _text(named_page) else []
    if pages and _text(latest_page) == _text(named_page):
        pages.append(latest_page)
    base, student = distinct_names(sides)
    text = _text(sets_page)
    if sides_id(base, student) in text or is_page_of_sets(text, base, student):
        pages.append(sets_page)
    return pages


def _is_saved(side: Path) -> bool:
    from ..results.saved import is_result

    try:
        return is_result(side)
    except UserError:  # it has the results of several models
        return True


def _text(page: Path) -> str:
    return page.read_text("utf-8", "replace") if owned(page).kind == COMPARISON else ""
