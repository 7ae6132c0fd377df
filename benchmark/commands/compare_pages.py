"""Decides where `pdmd compare` writes its HTML page, and removes the files that an earlier comparison left there.

If a comparison ends in an error, CI would otherwise publish the old files as the new answer. These are the only files
that a refused `pdmd compare` deletes. pdmd marks the files that it writes, so a user's file of the same name is kept.

The `sides` are the command's two arguments, the base and the student. Each is a folder of samples or a stored result.
They are compared in one of three ways: prompt by prompt, sample by sample from the same seed, or as two sets of images
that have no pairs.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import UserError, note
from pdmd.io.markers import COMPARISON, ownership_of
from pdmd.io.outputs import remove_output

from ..suites import DIVERSITY, SUITES

if TYPE_CHECKING:
    from ..judging.comparison import Comparison
    from ..same_seed.result import SameSeedComparison

#: The default name of the page for two sets of images that have no pairs.
SETS_PAGE = "compare-sets.html"
LATEST_PAGE = "compare.html"
MAX_NAME_BYTES = 100  # of a model's name in a page's file name; file systems allow 255 in all


@dataclass(frozen=True)
class Pages:
    """The place of a comparison's page. It is --html, or else a default place for each kind of comparison.

    The fields are the command's arguments and options. compare.py calls the method for its kind of comparison:
    `by_prompt`, `of_same_seed` or `of_sets`.
    """

    sides: Sequence[Path]
    html: Path | None
    out: Path | None
    suite: str | None
    is_same_seed_check: bool
    accept: bool

    def by_prompt(self, comparison: Comparison) -> Sequence[Path]:
        """Return the page and its copies. By default they go next to the results that the comparison had to measure,
        so two stored results get no page."""
        if self.html:
            return [self.html]
        folder = self._folder_of_new_results(comparison)
        return paths_in(folder, comparison) if folder else []

    def of_same_seed(self, comparison: SameSeedComparison, even_if_passed: bool) -> Path | None:
        """Return the page, or None: a check that has passed gets no page unless the user has asked for it."""
        if self.html:
            return self.html
        needs_page = self.out or even_if_passed or not comparison.passed
        return self.default_of_same_seed if needs_page else None

    def of_sets(self) -> Path:
        return self.html or (self.out or Path("bench/diversity")) / SETS_PAGE

    @cached_property
    def default_of_same_seed(self) -> Path | None:
        return same_seed_page(self.sides, self.out) if self.is_same_seed_check and not self.html else None

    def removing_defaults_on_error(self) -> AbstractContextManager[None]:
        """Return a context that deletes these sides' earlier pages from the default places if its block raises."""
        may_write_into_result_folder = not (self.html or self.accept or self.is_same_seed_check)
        return removing_pages_on_error(self.sides if may_write_into_result_folder else (), self.out, self.suite)

    def _folder_of_new_results(self, comparison: Comparison) -> Path | None:
        """Return the folder into which the comparison has measured a side, or None if both sides were stored."""
        from ..results.saved import locate

        for result in comparison.results.base.path, comparison.results.student.path:
            is_newly_measured = result not in map(locate, self.sides)
            if is_newly_measured:
                return result.parents[1]  # the result is FOLDER/NAME/result.json
        return None


def paths_in(folder: Path, comparison: Comparison) -> tuple[Path, Path]:
    """Return the two paths under which the page is saved in the `folder` of the results.

    The first path always holds the latest page. The second is named after both results, so that each comparison keeps
    its page.
    """
    names = [side.path.resolve().parent.name for side in (comparison.results.base, comparison.results.student)]
    return folder / LATEST_PAGE, folder / file_name(names)


def file_name(names: Sequence[str]) -> str:
    """Return the name of the page that compares the results with these names, such as "compare-base-student.html"."""
    short_names = [os.fsencode(name.replace("/", "-"))[-MAX_NAME_BYTES:].decode(errors="ignore") for name in names]
    return f"compare-{'-'.join(short_names)}.html"


def same_seed_page(sides: Sequence[Path], out: Path | None) -> Path:
    """Return where the check of samples from the same seed writes its page if --html is not given."""
    from ..compare.same_seed import FOLDER, names_of

    names = names_of(sides)
    return out / file_name([FOLDER.name, *names]) if out else FOLDER / file_name(names)


# --- Removing the files of an earlier comparison


def remove_answers(paths: Sequence[Path | None]) -> None:
    """Delete each of these files if a comparison wrote it. None (an option not given) and "-" (stdout) are skipped.

    Call this before comparing, because a job that is killed cannot clean up afterwards.
    """
    for path in paths:
        if path and path != Path("-"):
            remove_output(path, COMPARISON)


@contextmanager
def removing_pages_on_error(sides: Sequence[Path], out: Path | None, suite: str | None) -> Iterator[None]:
    """If the block raises, delete the earlier pages that compare these two `sides`, from the places where a comparison
    writes without --html. If `sides` is empty, delete nothing."""
    try:
        yield
    except Exception:
        try:
            for folder in _result_folders(sides, out, suite):
                remove_answers(_pages_of(sides, folder))
        except (UserError, OSError) as error:  # it must not hide the comparison's own error
            note(f"an earlier page may remain: {error}")
        raise


def _result_folders(sides: Sequence[Path], out: Path | None, suite: str | None) -> list[Path]:
    """Return the folders into which the comparison may have written: --out, or else bench/SUITE. If neither --suite nor
    a side tells the suite, return the folders of all suites."""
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
    """Return the pages in a folder of results that compare these two sides."""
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
        # LATEST_PAGE is a copy of the newest page, which may be about other sides.
        if _comparison_text(latest_page) == _comparison_text(named_page):
            pages.append(latest_page)

    # All comparisons of unpaired sets share one file name, so only the page's text tells which sides it shows.
    base, student = distinct_names(sides)
    sets_page = folder / SETS_PAGE
    if sides_id(base, student) in _comparison_text(sets_page):
        pages.append(sets_page)
    return pages


def _folder_name(result: Path) -> str:
    """Return the name of a stored result's folder, given that folder or the result.json in it."""
    folder = result.parent if result.is_file() else result
    return folder.resolve().name


def _is_saved(side: Path) -> bool:
    """Return whether a side is a stored result, and so needs no measuring."""
    from ..results.saved import is_result

    try:
        return is_result(side)
    except UserError:  # it has the results of several models
        return True


def _comparison_text(page: Path) -> str:
    """Return the text of a page that a comparison wrote. For any other file, or a missing one, return ""."""
    return page.read_text("utf-8", "replace") if ownership_of(page).kind == COMPARISON else ""
