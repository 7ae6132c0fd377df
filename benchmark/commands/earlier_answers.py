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
        if suite:
            names = [suite]
        elif existing:
            names = [suite_of(existing)]
        else:
            names = list(SUITES)
    except UserError:  # an archive of images, or a damaged result
        names = [DIVERSITY.name]
    return [Path("bench", name) for name in names]


def _pages_of(sides: Sequence[Path], folder: Path) -> list[Path]:
    """The pages in a folder of results that show this pair."""
    from ..render.comparison_report.comparison_page import LATEST_PAGE, file_name
    from ..results.compat import is_page_of_sets
    from ..running.request import distinct_names
    from ..unpaired.report import sides_id

    # A comparison of pairs names its page after both results. It writes that page only if it had to measure a side.
    unmeasured = [side for side in sides if not _is_saved(side)]
    new_names = dict(zip(unmeasured, distinct_names(unmeasured, folder), strict=True))
    named_page = folder / file_name([new_names.get(side) or _folder_name(side) for side in sides])
    latest_page = folder / LATEST_PAGE
    pages = []
    if unmeasured and _comparison_text(named_page):
        pages.append(named_page)
        if _comparison_text(latest_page) == _comparison_text(named_page):
            pages.append(latest_page)

    # All comparisons of sets share one file name, so only the page's text tells which sides it shows.
    base, student = distinct_names(sides)
    sets_page = folder / SETS_PAGE
    text = _comparison_text(sets_page)
    if sides_id(base, student) in text or is_page_of_sets(text, base, student):
        pages.append(sets_page)
    return pages


def _folder_name(result: Path) -> str:
    """Return the name of a stored result's folder, given that folder or the result.json in it."""
    folder = result.parent if result.is_file() else result
    return folder.resolve().name


def _is_saved(side: Path) -> bool:
    from ..results.saved import is_result

    try:
        return is_result(side)
    except UserError:  # it has the results of several models
        return True


def _comparison_text(page: Path) -> str:
    return page.read_text("utf-8", "replace") if owned(page).kind == COMPARISON else ""
