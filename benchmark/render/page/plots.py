"""Lays out the page's two plots: each metric's change with its interval, and how a student's clips decay over time."""

from dataclasses import dataclass

import numpy as np

from ...artefacts.decay import TIMES
from ...artefacts.faults import DRIFTING
from ...judging.comparison import Comparison
from ...judging.counts.decaying_clips import decaying, duration_of, has_decay_curves
from ...judging.scales import Ratio
from ...stats import Interval
from ..formats.charts import TimePlot, time_plot
from ..record.rows import Row

MIN_REACH = 0.2  # without a gate, the axis still reaches 20 % of the base's value, so that small changes look small


def forest(row: Row) -> dict[str, float] | None:
    """Lay out one row of the forest plot, which draws each change with its interval. Returns None without an interval.

    A row is one metric's change from the base to the student. Its "gate", if it has one, allows a loss up to a margin.

    All positions are in percent of an axis that has "no change" at 50:

    estimate    the change
    low, high   the ends of its interval. A far end on the good side is cut off at 0 or 100
    start, end  the band that the gate allows; absent without a gate
    """
    if row.interval is None or isinstance(row.change, str):  # some changes are only given in words
        return None
    allowed = row.allowed or 0.0  # the change at the gate's margin, such as -0.2; 0 without a gate
    reach = _reach(row, row.change, row.interval)

    def position(change: float) -> float:
        return round(min(100.0, max(0.0, 50 + 50 * change / reach)), 2)

    positions = {
        "low": position(row.interval.low),
        "high": position(row.interval.high),
        "estimate": position(row.change),
    }
    if allowed < 0:  # a fall is a loss, so the gate allows everything to the right of its margin
        positions |= {"start": position(allowed), "end": 100.0}
    elif allowed > 0:
        positions |= {"start": 0.0, "end": position(allowed)}
    return positions


def _reach(row: Row, change: float, interval: Interval) -> float:
    """Return the largest change on a row's axis, which runs from -reach to +reach.

    With a gate, the axis holds the change, the margin, and the interval's ends on the margin's side of zero. So with
    -0.2 allowed and an interval from -0.3 to +5, it holds -0.3, and +5 is cut off. Without a gate, it holds both ends.
    """
    ends = [interval.low, interval.high]
    if row.allowed:
        bad_ends = [end for end in ends if end * row.allowed >= 0]
        must_show = [change, row.allowed, *bad_ends]
    else:
        base_value = row.means[0] if row.means and row.scale != Ratio.name else 1.0  # a ratio is relative already
        must_show = [change, MIN_REACH * base_value, *ends]
    return 1.1 * max(map(abs, must_show)) or 1.0  # leave some room at the edge, and never return 0


@dataclass(frozen=True)
class DecayPlot:
    plot: TimePlot
    caption: str


def decay_plot(comparison: Comparison, base_label: str, student_label: str) -> DecayPlot | None:
    """Return the plot of both models' median decay, or None if the comparison reports no decay.

    A clip decays if it changes its colours or loses its detail as it goes on. That artefact's name is DRIFTING.
    """
    results = comparison.results
    reports_decay = any(count.name == DRIFTING and count.notable for count in comparison.faults)
    if not reports_decay or not has_decay_curves(results):
        return None
    _, student_samples = results.samples
    decay = decaying(student_samples)  # its `kind` is the more common of the two: colours or detail
    if decay is None:
        return None

    # Every clip has a curve of its decay, at the same shares of its length (TIMES). The plot has each model's median
    # curve, stretched to the length of that model's clip in the pair where the student decays most.
    worst = int(decay.excess.argmax())
    clips_by_label = {base_label: student_samples.partners, student_label: student_samples.rows}  # in pairs
    curves = {}
    for label, clips in clips_by_label.items():
        clip_curves = [decay.kind.curve(clip) for clip in clips]
        median = np.median([curve for curve in clip_curves if curve is not None], axis=0)
        length, _ = duration_of(clips[worst])
        curves[label] = (length * TIMES).tolist(), median.tolist()

    # The y axis reaches at least twice the allowed decay, and a vertical line marks where the decay typically sets in.
    length, time_unit = duration_of(student_samples.rows[worst])
    plot = time_plot(curves, 2 * decay.kind.limit, mark=decay.onset * length)
    about_mark = "The dashed line marks when the decay typically becomes too large."
    return DecayPlot(plot, f"{decay.kind.unit} in the median clip, by {time_unit}. {about_mark}")
