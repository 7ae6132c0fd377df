"""Decides where `pdmd compare` writes its page, and which earlier pages it removes."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from .earlier_answers import SETS_PAGE, removing_pages_on_error, same_seed_page

if TYPE_CHECKING:
    from ..judging.comparison import Comparison
    from ..same_seed.result import SameSeedComparison


@dataclass(frozen=True)
class Pages:
    """The page goes to --html. Without it, each kind of comparison has a default place."""

    sides: Sequence[Path]
    html: Path | None
    out: Path | None
    suite: str | None
    is_same_seed_check: bool
    accept: bool

    def by_prompt(self, comparison: Comparison) -> Sequence[Path]:
        """Return the page and its copies. Two stored results get no page by default."""
        from ..render.comparison_report.comparison_page import paths_in

        if self.html:
            return [self.html]
        folder = self._folder_of_new_results(comparison)
        return paths_in(folder, comparison) if folder else []

    def of_same_seed(self, comparison: SameSeedComparison, even_if_passed: bool) -> Path | None:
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
        may_write_into_result_folder = not (self.html or self.accept or self.is_same_seed_check)
        return removing_pages_on_error(self.sides if may_write_into_result_folder else (), self.out, self.suite)

    def _folder_of_new_results(self, comparison: Comparison) -> Path | None:
        from ..results.saved import locate

        for result in comparison.results.base.path, comparison.results.student.path:
            is_newly_measured = result not in map(locate, self.sides)
            if is_newly_measured:
                return result.parents[1]  # the result is FOLDER/NAME/result.json
        return None
