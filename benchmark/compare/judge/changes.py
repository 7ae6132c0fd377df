"""How a metric changed from the base to the student: its means, the interval of the change, and the change of each
prompt."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from ...paired_tests import FLOW_FLOOR, UNDECIDED, WORSE, PairedValues, verdict
from ...report.overview import Kept
from ...stats import Interval, ratio_interval
from ..align.aligned_results import AlignedResults
from .comparison import Change, Judged, PromptChange


def change_of(values: PairedValues, level: float, margin: float | None) -> Change:
    """How a metric changed from the base to the student, with `prompts` left empty. `margin` is the gate's margin, or
    None without a gate."""
    scale, judged = values.scale, values.judged
    change, interval = _mean_change(values, level)
    direction = verdict(_gain(judged, level), None if margin is None else scale.inner(margin))
    stopped, mean_flow = values.stopped, values.mean_flow
    if mean_flow and margin is not None and mean_flow.loss > margin and direction != WORSE:
        direction = WORSE if mean_flow.losses(0.0).bound((1 + level) / 2) > 0 else UNDECIDED
    if direction != WORSE and margin is not None and stopped.count > margin * stopped.n:
        direction = WORSE if stopped.margin_p_value(margin) <= 1 - level else UNDECIDED
    return Change(
        metric=values.metric,
        unit=values.unit,
        direction=values.direction,
        scale=scale.name,
        n=len(values.base),
        base=_mean(values.base),
        student=_mean(values.student),
        change=change,
        interval=interval,
        test=values.losses.p_value() if interval else None,
        verdict=UNDECIDED if values.problem else direction,
        problem=values.problem,
        prompts=(),
        judged=Judged(len(judged.base), *_mean_change(judged, level), stopped.count),
        kept=_kept(values, level),
    )


def _kept(values: PairedValues, level: float) -> Kept | None:
    """The student's mean as a share of the base's mean; None if that means nothing, and for a single prompt."""
    least = FLOW_FLOOR if values.is_flow else 0.0
    if values.direction != "higher" or len(values.base) < 2 or values.base.mean() <= least:
        return None
    interval = ratio_interval(values.student, values.base, level)
    return Kept(float(values.student.mean() / values.base.mean()), interval.low, interval.high)


def _gain(values: PairedValues, level: float) -> Interval | None:
    """The interval of the mean gain, on the metric's scale; None for a single prompt."""
    if values.same:
        return Interval(0.0, 0.0, level, "none: the files are the same")
    return values.gains.interval(level) if len(values.base) > 1 else None


def _mean_change(values: PairedValues, level: float) -> tuple[float, Interval | None]:
    """The mean change, student minus base, and its interval, in the units that reports use."""
    scale, gain = values.scale, _gain(values, level)
    change = -scale.stated(_mean(scale(values.base, values.student).drops))
    if gain is None:
        return change, None
    low, high = (gain.low, gain.high) if values.direction == "higher" else (-gain.high, -gain.low)
    return change, replace(gain, low=-scale.stated(-low), high=-scale.stated(-high))


def _mean(x: np.ndarray) -> float:
    return float(x.mean()) if len(x) else 0.0


def by_loss(values: PairedValues, results: AlignedResults) -> Iterator[PromptChange]:
    """Every prompt, from the greatest loss to the greatest gain; ties in the order of the prompts."""
    texts, losses = results.base.first("prompt"), values.without_creep.losses.drops
    files = results.base.first("file"), results.student.first("file")
    for i in np.argsort(-losses, kind="stable"):
        key = values.ids[i]
        yield PromptChange(
            id=key,
            prompt=texts.get(key, ""),
            base=float(values.base[i]),
            student=float(values.student[i]),
            loss=float(losses[i]),
            base_file=files[0].get(key, ""),
            student_file=files[1].get(key, ""),
        )
