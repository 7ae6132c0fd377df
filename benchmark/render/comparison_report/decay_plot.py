"""What the page shows of clips that decay: the decay over time, and frames of the worst pair below it."""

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
    """`strips` are the URLs of pictures, by their captions. A side whose samples are gone has none."""

    plot: TimePlot
    caption: str
    strips: Mapping[str, str]


def decay_plot(comparison: Comparison) -> DecayPlot | None:
    """The median curves of both models; None unless the comparison names decay."""
    results, student = comparison.results, comparison.results.samples[1]
    is_named = any(count.name == DRIFTING and count.notable for count in comparison.faults)
    decay = decaying(student) if is_named and has_decay_curves(results) else None
    if decay is None:
        return None
    worst, curves, strips = int(decay.excess.argmax()), {}, {}
    for side, saved, rows in ("base", results.base, student.partners), ("student", results.student, student.rows):
        length, unit = duration_of(rows[worst])
        median = np.median([curve for curve in map(decay.kind.curve, rows) if curve is not None], axis=0)
        curves[f"{side}: {saved.name}"] = (length * TIMES).tolist(), median.tolist()
        try:
            frames = preview_of(saved.file_of(rows[worst])).strip
        except UserError:
            continue  # the gallery says why
        strips[f"{side}: {rows[worst]['file']}"] = picture_uri(side_by_side(list(frames)))
    plot = time_plot(curves, 2 * decay.kind.limit, mark=decay.onset * length)
    return DecayPlot(plot, f"{decay.kind.unit} in the median clip, by {unit}", strips)
