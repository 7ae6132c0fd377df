"""Chooses which of several results is the base, against which the others are judged.

The natural base of a student is its teacher. So `pdmd report student/ teacher/` takes the teacher for the base,
although it is named second. `why_swapped` lets `pdmd compare` refuse two sides in the wrong order.
"""

from collections.abc import Sequence
from pathlib import Path

from pdmd.errors import UserError, suggest

from ..results.saved import SavedResult, labelled, read_all_saved
from ..results.schema import is_undistilled
from ..results.values import over_first_seeds
from .teacher_results import is_teacher_of, teacher_among


def with_base_first(paths: Sequence[Path], name: str | Path | None = None) -> dict[str, SavedResult]:
    """Load the results at these paths, and return them by label: first the base, then the others in their order.

    `name` is the label or the path of the base. By default, the base is a student's teacher. If no teacher is among the
    results, it is the first result that is not an undistilled teacher.

    Raises UserError if a result is named twice, or if `name` is none of the results.
    """
    saved: list[SavedResult] = []
    for path in paths:
        saved += read_all_saved(path)
    candidates = [entry for entry in saved if not is_undistilled(entry.result)] or saved
    if name is None:
        base = teacher_among(candidates) or candidates[0]
    else:
        base = _find_by_name(saved, str(name))
    others = [entry for entry in saved if entry is not base]
    return labelled([_without_unused_seeds(base, others), *others])


def _without_unused_seeds(base: SavedResult, others: Sequence[SavedResult]) -> SavedResult:
    """Return the base without the seeds that none of the `others` has reached in its rounds.

    For example, the base has 8 seeds, and two students have stopped after 2 and 4. A table then shows the base's means
    over 4 seeds. This changes no verdict, because each comparison cuts the base to its own student's seeds anyway
    (align/comparable.py).
    """
    seeds_reached = []
    for entry in others:
        last_round = entry.result.round
        if last_round is None or not last_round.seeds:  # it got all its seeds at once, so it may need all of the base's
            return base
        seeds_reached.append(last_round.seeds)
    if others and max(seeds_reached) < len(base.result.made.suite.seeds):
        return over_first_seeds(base, max(seeds_reached))
    return base


def _find_by_name(saved: Sequence[SavedResult], name: str) -> SavedResult:
    """Return the result that has this label, or that lies at this path. Raises UserError if there is none."""
    by_label = labelled(saved)
    if name in by_label:
        return by_label[name]
    path = Path(name).resolve()
    for entry in saved:
        if path in (entry.path.resolve(), entry.path.resolve().parent):
            return entry
    raise UserError(f"--base {name}: give the name or the folder of one of the results; {suggest(name, by_label)}")


def why_swapped(base: SavedResult | None, student: SavedResult) -> str:
    """Return the evidence that the two sides are swapped, so that a loss would count as a gain, or "" if there is none.

    An accepted baseline is always meant as the base. `base` is None if it has not been measured yet.
    """
    if base and base.result.is_baseline:
        return ""
    if student.result.is_baseline:
        return f"{student.path.parent} is an accepted baseline"
    if base and is_teacher_of(student.result, base.result):
        return f"{student.result.model} is the teacher of {base.result.model}"
    return ""
