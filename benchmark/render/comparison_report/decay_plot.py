"""Prepares the plot "decay over time", which shows how clips burn, discolour or melt as they go on."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from ...artefacts.decay import TIMES
from ...artefacts.faults import DRIFTING
from ...judging.comparison import Comparison
from ...judging.decaying_clips import decaying, duration_of, has_decay_curves
from ..formats.time_plot import TimePlot, time_plot


@dataclass(frozen=True)
class DecayPlot:
    plot: TimePlot
    caption: str


def decay_plot(comparison: Comparison, base_label: str, student_label: str) -> DecayPlot | None:
    """Return the plot of both models' median decay, or None if the comparison reports no decay."""
    results = comparison.results
    reports_decay = any(count.name == DRIFTING and count.notable for count in comparison.faults)
    if not reports_decay or not has_decay_curves(results):
        return None
    _, student_samples = results.samples
    decay = decaying(student_samples)
    if decay is None:
        return None

    worst = int(decay.excess.argmax())  # the index of the student's clip that decays most
    sides = [
        (base_label, student_samples.partners),  # the base's clip for each of the student's clips
        (student_label, student_samples.rows),
    ]
    curves = {}
    for label, clips in sides:
        length, time_unit = duration_of(clips[worst])
        clip_curves = [decay.kind.curve(clip) for clip in clips]
        median = np.median([curve for curve in clip_curves if curve is not None], axis=0)
        curves[label] = (length * TIMES).tolist(), median.tolist()  # TIMES run from 0 to 1
    # The y axis reaches at least twice the allowed decay, and a vertical line marks where the decay typically sets in.
    # `length` and `time_unit` come from the loop's last pass, so they are those of the student's worst clip.
    plot = time_plot(curves, 2 * decay.kind.limit, mark=decay.onset * length)
    about_mark = "The dashed line marks when the decay typically becomes too large."
    return DecayPlot(plot, f"{decay.kind.unit} in the median clip, by {time_unit}. {about_mark}")
