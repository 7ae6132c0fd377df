"""Describes for the reports how each metric changed from the base to the student, as in "optical flow: -25 %".

The gates have judged losses, which are positive if the student is worse. `changes_of` turns them into changes, which
are student minus base, and adds the change of each prompt. `tone_of` does the same for the tone, which has no gate.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

import numpy as np

from ..stats import Interval, t_interval
from .align.aligned_results import AlignedResults
from .align.paired_values import CONTRAST, statistic_by_prompt
from .align.values import Aligned
from .checks import UNDECIDED
from .comparison import Change, Figure, PromptChange, ShareOfBase, ToneChange, as_change
from .evidence import Basis, Loss, Outcome
from .gates import losses_of
from .paired_tests import FLOW_FLOOR, PairedValues, Ratio, RatioOfMeans, Share

BETTER, SAME, WORSE = "better", "same within margin", "worse"
#: The column of items.csv behind each aspect of tone. All are in grey levels.
TONE_COLUMNS = {"contrast": CONTRAST, "colour": "colour", "brightness": "grey_mean"}
#: Less than this many grey levels can hardly be seen, such as the colour of a grey picture.
LEAST_VISIBLE = 4.0
NEGLIGIBLE = 5e-7  # a change by a smaller share of the values is a rounding error


def changes_of(aligned: Aligned, outcomes: Sequence[Outcome], level: float) -> tuple[Change, ...]:
    """Return the change of every metric that both results have, each with the changes of its prompts."""
    outcome_of = {outcome.metric: outcome for outcome in outcomes}
    changes = []
    for values in aligned.values:
        change = change_of(values, level, outcome_of.get(values.metric))
        changes.append(replace(change, prompts=tuple(prompt_changes(values, aligned.results))))
    return tuple(changes)


def change_of(values: PairedValues, level: float, outcome: Outcome | None = None) -> Change:
    """Return how one metric changed, with the field `prompts` left empty.

    If the metric has a gate, pass its `outcome`, so that the change shows the very intervals that decided the gate.
    """
    tails = equal_tails(level)
    losses = outcome.losses if outcome and outcome.losses else losses_of(values, tails)
    judged = losses[0]  # a gate lists its worst loss first
    # The fields `change` and `interval` are on the metric's own scale, which for optical flow is the geometric mean.
    overall_loss = next(loss for loss in losses if loss.basis in (Basis.PLAIN, Basis.TYPICAL))
    overall = _figure(replace(overall_loss, interval=overall_loss.interval or _rough_interval(values, level)), values)
    margin = outcome.margin if outcome else None
    return Change(
        metric=values.metric,
        unit=values.unit,
        direction=values.direction,
        scale=values.scale.name,
        n=len(values.base),
        base=_mean(values.base),
        student=_mean(values.student),
        change=overall.change,
        interval=overall.interval,
        test=values.losses.p_value() if overall.interval else None,
        verdict=UNDECIDED if values.problem else verdict_on_loss(judged.interval, margin),
        problem=values.problem,
        prompts=(),
        judged=_figure(judged, values),
        kept=_share_of_base(values, losses, tails),
        figures=tuple(_figure(loss, values) for loss in losses),
        wording=values.wording,
        measured_means=values.measured_means,
    )


def _rough_interval(values: PairedValues, level: float) -> Interval | None:
    """Return an interval of the loss to show when there are too few prompts for a gate, or None for a single prompt.

    It is a plain t interval over the prompts, widened if necessary to include the estimated loss.
    """
    losses = values.losses
    # Only `losses.n` prompts are `counted`: clips that stand still in both models are not. With fewer than 2, use all.
    drops = losses.drops[losses.counted] if losses.n > 1 else losses.drops
    bounds = t_interval(drops, level)
    if bounds is None:
        return None
    if isinstance(losses, Share):  # equal yes-or-no answers would give the t interval no width
        return losses.interval(equal_tails(level))
    low, high = losses.as_loss(bounds.low), losses.as_loss(bounds.high)
    return replace(bounds, low=min(low, losses.loss), high=max(high, losses.loss))


def tone_of(results: AlignedResults, level: float) -> tuple[ToneChange, ...]:
    """Return the relative change of each aspect of tone that both results have and that is visible in either.

    Good students change the tone too, so it has no gate.
    """
    tone = []
    for name, column in TONE_COLUMNS.items():
        base_means, student_means = statistic_by_prompt(results, column)
        ids = [key for key in base_means if key in student_means]
        base = np.maximum([base_means[key] for key in ids], LEAST_VISIBLE)
        student = np.maximum([student_means[key] for key in ids], LEAST_VISIBLE)
        if ids and max(base.max(), student.max()) > LEAST_VISIBLE:
            values = PairedValues(name, "higher", base, student, scale_name=Ratio.name)
            (loss,) = losses_of(values, equal_tails(level))
            tone.append(ToneChange(**vars(_figure(loss, values)), aspect=name))
    return tuple(tone)


def equal_tails(level: float) -> tuple[float, float]:
    """Return the chances that the truth lies below and above a symmetric interval of this confidence."""
    return (1 - level) / 2, (1 - level) / 2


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


def _figure(loss: Loss, values: PairedValues) -> Figure:
    """Return a loss and its interval with the sign of student minus base. Rounding errors become 0."""
    # A loss is a rounding error if it is tiny beside `magnitude`. On the scale Ratio, a loss is a share already.
    magnitude = 1.0 if values.scale.name == Ratio.name else max(abs(loss.base), abs(loss.student))

    def to_change(amount: float) -> float:
        return as_change(amount, values.direction) if abs(amount) > NEGLIGIBLE * magnitude else 0.0

    interval = loss.interval
    if interval:
        low, high = sorted([to_change(interval.low), to_change(interval.high)])
        interval = replace(interval, low=low, high=high)
    change = to_change(loss.loss)
    return Figure(loss.n, change, interval, values.stopped, loss.basis, loss.status, loss.base, loss.student)


def _share_of_base(values: PairedValues, losses: Sequence[Loss], tails: tuple[float, float]) -> ShareOfBase | None:
    """Return the student's mean as a share of the base's mean. For optical flow, the gate's interval is used.

    Returns None if lower values are better, if there is only one prompt, or if the base has nothing to lose.
    """
    floor = FLOW_FLOOR if values.is_flow else 0.0  # a base at or below this has nothing to lose
    if values.direction != "higher" or len(values.base) < 2 or values.base.mean() <= floor:
        return None
    share = float(values.student.mean() / values.base.mean())
    intervals = {loss.basis: loss.interval for loss in losses}
    judged = values.judged
    loss = intervals.get(Basis.MEAN) or RatioOfMeans(judged.base, judged.student, halves=judged.halves).interval(tails)
    return ShareOfBase(share, min(share, 1 - loss.high), max(share, 1 - loss.low))


def _mean(x: np.ndarray) -> float:
    return float(x.mean()) if len(x) else 0.0


def prompt_changes(values: PairedValues, results: AlignedResults) -> Iterator[PromptChange]:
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
