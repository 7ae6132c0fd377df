"""Prepares the section "Decay" of a comparison's page.

A clip decays if it burns, discolours or melts as it goes on (artefacts/decay.py). The section plots the decay over time
for the base and the student, and shows frames of the worst pair of clips below the plot.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np

from pdmd.errors import UserError

from ...artefacts.decay import TIMES
from ...artefacts.faults import DRIFTING
from ...judging.comparison import Comparison
from ...judging.decaying_clips import decaying, duration_of, has_decay_curves
from ...samples.preview import preview_of
from ..formats.embedded_media import picture_uri, side_by_side
from ..formats.time_plot import TimePlot, time_plot


@dataclass(frozen=True)
class DecayPlot:
    """The plot with its caption, and the `strips`, each a picture of one clip's frames side by side.

    `strips` maps a caption to the picture's URL. A model whose samples are gone has no strip.
    """

    plot: TimePlot
    caption: str
    strips: Mapping[str, str]


def decay_plot(comparison: Comparison) -> DecayPlot | None:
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
        ("base", results.base, student_samples.partners),  # the base's clip for each of the student's clips
        ("student", results.student, student_samples.rows),
    ]
    curves, strips = {}, {}
    for side, saved, clips in sides:
        length, time_unit = duration_of(clips[worst])
        clip_curves = [decay.kind.curve(clip) for clip in clips]
        median = np.median([curve for curve in clip_curves if curve is not None], axis=0)
        curves[f"{side}: {saved.name}"] = (length * TIMES).tolist(), median.tolist()  # TIMES run from 0 to 1
        try:
            frames = preview_of(saved.file_of(clips[worst])).strip
        except UserError:
            continue  # the page's gallery says why the clip cannot be shown
        strips[f"{side}: {clips[worst]['file']}"] = picture_uri(side_by_side(list(frames)))
    # The y axis reaches at least twice the allowed decay, and a vertical line marks where the decay typically sets in.
    # `length` and `time_unit` come from the loop's last pass, so they are those of the student's worst clip.
    plot = time_plot(curves, 2 * decay.kind.limit, mark=decay.onset * length)
    return DecayPlot(plot, f"{decay.kind.unit} in the median clip, by {time_unit}", strips)
