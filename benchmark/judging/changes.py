"""Describes for the reports how each metric changed from the base to the student, as in "optical flow: -25 %".

A gate thinks in losses, which are positive if the student is worse. A reader thinks in changes, which are student minus
base. So three records describe a student whose flow has fallen by a quarter:

    Loss    loss = +0.25     what the gate has judged, with its interval
    Figure  change = -0.25   the same number and interval, with the reader's sign
    Change                   everything about the metric: its figures, both means, and the change of each prompt

Most metrics have one loss, and so one figure. Optical flow and sharpness have two (`Basis`).
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import numpy as np

from ..stats import Interval, t_interval
from .align.aligned_results import AlignedResults
from .align.values import Aligned
from .change_records import Change, Figure, PromptChange, ShareOfBase, as_change
from .checks import UNDECIDED
from .evidence import Basis, Loss, Outcome
from .gates import losses_of
from .paired_values import PairedValues
from .scales import FLOW_FLOOR, Ratio, RatioOfMeans, Share

BETTER, SAME, WORSE = "better", "same within margin", "worse"
ROUNDING_SHARE = 5e-7  # a change by a smaller share of the values is a rounding error


def changes_of(aligned: Aligned, outcomes: Sequence[Outcome], level: float) -> tuple[Change, ...]:
    """Return the change of every metric that both results have, each with the changes of its prompts."""
    outcome_of = {outcome.metric: outcome for outcome in outcomes}
    changes = []
    for values in aligned.values:
        change = change_of(values, level, outcome_of.get(values.metric))
        changes.append(replace(change, prompts=tuple(_prompt_changes(values, aligned.results))))
    return tuple(changes)


def change_of(values: PairedValues, level: float, outcome: Outcome | None = None) -> Change:
    """Return how one metric changed, with the field `prompts` left empty.

    If the metric has a gate, pass its `outcome`, so that the change shows the very intervals that decided the gate.
    """
    losses = outcome.losses if outcome and outcome.losses else losses_of(values, equal_tails(level))
    worst_loss = losses[0]  # a gate lists its worst loss first
    overall = _overall_figure(values, losses, level)
    verdict = UNDECIDED if values.problem else verdict_on_loss(worst_loss.interval, outcome.margin if outcome else None)
    return Change(
        metric=values.metric,
        unit=values.unit,
        direction=values.direction,
        scale=values.scale.name,
        n=len(values.base),
        base=float(values.base.mean()) if len(values.base) else 0.0,
        student=float(values.student.mean()) if len(values.student) else 0.0,
        change=overall.change,
        interval=overall.interval,
        test=values.losses.p_value() if overall.interval else None,
        verdict=verdict,
        problem=values.problem,
        prompts=(),
        judged=as_figure(worst_loss, values),
        kept=_share_of_base(values, losses, level),
        figures=tuple(as_figure(loss, values) for loss in losses),
        wording=values.wording,
        measured_means=values.measured_means,
    )


def as_figure(loss: Loss, values: PairedValues) -> Figure:
    """Return a loss and its interval with the sign of student minus base. Rounding errors become 0."""
    is_a_share = values.scale.name == Ratio.name  # such a loss is a share of the base already
    rounding_error = ROUNDING_SHARE * (1.0 if is_a_share else max(abs(loss.base), abs(loss.student)))

    def to_change(amount: float) -> float:
        return as_change(amount, values.direction) if abs(amount) > rounding_error else 0.0

    interval = loss.interval
    if interval:
        low, high = sorted([to_change(interval.low), to_change(interval.high)])
        interval = replace(interval, low=low, high=high)
    return Figure(
        n=loss.n,
        change=to_change(loss.loss),
        interval=interval,
        stopped=values.stopped,
        basis=loss.basis,
        status=loss.status,
        base=loss.base,
        student=loss.student,
    )


def verdict_on_loss(loss: Interval | None, margin: float | None) -> str:
    """Return what the interval of a loss shows: SAME, WORSE, BETTER or UNDECIDED.

    It is SAME if the interval lies between -margin and +margin. Otherwise it is WORSE or BETTER if the interval
    excludes 0, even if a gate would allow that loss.
    """
    if loss is None:
        return UNDECIDED
    if margin is not None and -margin < loss.low and loss.high < margin:
        return SAME
    if loss.low > 0:
        return WORSE
    if loss.high < 0:
        return BETTER
    return UNDECIDED


def equal_tails(level: float) -> tuple[float, float]:
    """Return the chances that the truth lies below and above a symmetric interval of this confidence."""
    return (1 - level) / 2, (1 - level) / 2


def _overall_figure(values: PairedValues, losses: Sequence[Loss], level: float) -> Figure:
    """Return the figure in which every prompt has the same weight. For optical flow, that is the typical prompt."""
    loss = next(loss for loss in losses if loss.basis in (Basis.PLAIN, Basis.TYPICAL))
    return as_figure(replace(loss, interval=loss.interval or _rough_interval(values, level)), values)


def _rough_interval(values: PairedValues, level: float) -> Interval | None:
    """Return a plain t interval of the loss, to show when there are too few prompts for a gate; None for one prompt."""
    scale = values.losses  # its `drops` are the prompts' losses, as differences or as log ratios
    # Prompts that stand still in both models are not `counted`, but have to serve if fewer than two others remain.
    drops = scale.drops[scale.counted] if scale.n > 1 else scale.drops
    bounds = t_interval(drops, level)
    if bounds is None:
        return None
    if isinstance(scale, Share):  # equal yes-or-no answers would give the t interval no width
        return scale.interval(equal_tails(level))
    low, high = scale.as_loss(bounds.low), scale.as_loss(bounds.high)
    return replace(bounds, low=min(low, scale.loss), high=max(high, scale.loss))  # it must include the estimate


def _share_of_base(values: PairedValues, losses: Sequence[Loss], level: float) -> ShareOfBase | None:
    """Return the student's mean as a share of the base's mean, as in "keeps 75 % (70 to 81)".

    Returns None if lower values are better, if there is only one prompt, or if the base has nothing to lose.
    """
    nothing_to_lose = FLOW_FLOOR if values.is_flow else 0.0
    if values.direction != "higher" or len(values.base) < 2 or values.base.mean() <= nothing_to_lose:
        return None
    share = float(values.student.mean() / values.base.mean())
    # The interval of the share that is lost. The flow's gate has one already, and any other metric gets it here.
    lost = next((loss.interval for loss in losses if loss.basis is Basis.MEAN), None)
    if lost is None:
        judged = values.judged
        lost = RatioOfMeans(judged.base, judged.student, halves=judged.halves).interval(equal_tails(level))
    return ShareOfBase(share, min(share, 1 - lost.high), max(share, 1 - lost.low))


def _prompt_changes(values: PairedValues, results: AlignedResults) -> Iterator[PromptChange]:
    """Yield the change of every prompt, from the greatest loss to the greatest gain. Ties keep the prompts' order."""
    texts, losses = results.base.first("prompt"), values.losses.drops
    base_files, student_files = results.base.first("file"), results.student.first("file")
    for i in np.argsort(-losses, kind="stable"):
        key = values.ids[i]
        yield PromptChange(
            id=key,
            prompt=texts.get(key, ""),
            base=float(values.base[i]),
            student=float(values.student[i]),
            loss=float(losses[i]),
            base_file=base_files.get(key, ""),
            student_file=student_files.get(key, ""),
        )
