"""Records each correction of a metric's values, and gives the uncorrected figure if the corrections move it far.

A rule hands its result to `corrected`. A figure is the student's average as a share of the base's, such as "80 % of the
base's optical flow". With `uncorrected_figures`, notes.py writes lines such as:

    RAFT sees motion in blank frames and noise: such frames count as still in 6 of the student's clips and in 0 of the
    base's; without that, it would have 410 % of the base's optical flow instead of 0 %
"""

import math
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from ...metrics.table import plain_title
from ..corrections import Correction, Rule, Shares
from ..evidence import Basis
from ..gates import scales_of
from ..paired_values import PairedValues

#: The user is also shown the uncorrected figure if the corrections move it by more than this share.
LARGE_MOVE = 0.1
ROUNDING = 1e-9  # a value that changes by a smaller share has not been touched
BASIS_WORDS = {Basis.TYPICAL: " in the typical prompt", Basis.AT_EQUAL_CONTRAST: " at equal contrast"}
#: The note of Rule.FLOOR, which both motion_values.py and subjects.py apply.
ON_FLOOR = "a clip or a subject that nearly stands still counts with the least visible motion"


def corrected(before: PairedValues, after: PairedValues, rule: Rule, note: str) -> PairedValues:
    """Return the values `after` a rule, with a record of the correction if the rule has touched any prompt."""
    old, new = _by_prompt(before), _by_prompt(after)
    touched = frozenset(key for key in old if key not in new or _differ(old[key], new[key]))
    if not touched:
        return after
    correction = Correction(rule, note, touched, shares_of(before), shares_of(after), old, new)
    return replace(after, corrections=(*before.corrections, correction))


def shares_of(values: PairedValues) -> Shares:
    """Return the student's average as a share of the base's, on each basis. A basis is a way to average, such as the
    arithmetic mean or the typical prompt. A base without motion gives no shares."""
    if values.is_flow and not values.base_moves:
        return {}
    shares = {}
    for basis, scale in scales_of(values).items():
        base, student = scale.averages(values.direction)
        if scale.n and base > 0:
            shares[basis] = student / base
    return shares


def _by_prompt(values: PairedValues) -> dict[str, tuple[float, float]]:
    """Return the base's and the student's value of each prompt as its scale gets them, that is, with any floor."""
    scale = values.losses
    base, student = (scale.first, scale.second) if values.direction == "higher" else (scale.second, scale.first)
    return dict(zip(values.ids, zip(base.tolist(), student.tolist(), strict=True), strict=True))


def _differ(old: Sequence[float], new: Sequence[float]) -> bool:
    return not all(math.isclose(a, b, rel_tol=ROUNDING) for a, b in zip(old, new, strict=True))


def uncorrected_figures(all_values: Sequence[PairedValues]) -> dict[str, list[str]]:
    """Return the figures that corrections have moved far, such as "410 % of the base's optical flow instead of 0 %".

    Each figure is listed under the note of the correction that has moved it most. A rule that touches several metrics
    gives them all the same note, so their figures end up in one line.
    """
    figures_by_note: dict[str, list[str]] = {}
    for values in all_values:
        if not values.corrections or values.problem:
            continue
        uncorrected, judged = values.corrections[0].before, shares_of(values)
        for basis in _bases_to_show(uncorrected, judged):
            figure = f"{_percent(uncorrected[basis])} of the base's {plain_title(values.metric)}"
            figure += BASIS_WORDS.get(basis, "")
            if basis in judged:
                figure += f" instead of {_percent(judged[basis])}"
            cause = max(values.corrections, key=partial(_move, basis=basis))
            figures_by_note.setdefault(cause.note, []).append(figure)
    return figures_by_note


def _bases_to_show(uncorrected: Shares, judged: Shares) -> list[Basis]:
    """Return the first basis on which the figure has moved far. `shares_of` lists the metric's usual basis first.

    The ratio of the mean flows (Basis.MEAN) is shown as well if it has moved at all. Tables print both models' mean
    flows, so a reader would notice even a small move.
    """
    moved_far = [basis for basis in uncorrected if _is_large_move(uncorrected[basis], judged.get(basis))]
    shown = moved_far[:1]
    if Basis.MEAN in shown or Basis.MEAN not in uncorrected:
        return shown
    mean_has_moved = _percent(uncorrected[Basis.MEAN]) != _percent(judged.get(Basis.MEAN, 0))
    return [Basis.MEAN, *shown] if mean_has_moved else shown


def _is_large_move(uncorrected: float, judged: float | None) -> bool:
    if judged is None:  # the corrections have left the base nothing to lose
        return True
    is_visible = _percent(uncorrected) != _percent(judged)
    return is_visible and abs(judged - uncorrected) > LARGE_MOVE * abs(uncorrected)


def _move(correction: Correction, basis: Basis) -> float:
    """Return how far a correction has moved the share on this basis. If no share is left afterwards, as when the
    base turns out to stand still, the move is infinite."""
    if basis not in correction.before:
        return 0.0
    return abs(correction.after.get(basis, math.inf) - correction.before[basis])


def _percent(share: float) -> str:
    return f"{100 * share:.0f} %"
