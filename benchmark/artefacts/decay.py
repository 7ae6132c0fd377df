"""Decay: a clip burns, discolours or melts as it goes on, as those of students that generate chunk by chunk often do.

Each clip is compared with its own first frame, by its sorted cells, and that change is compared with its partner's.
Motion changes colours too, so some sound clips exceed the limits. Only a model with mostly such clips fails. A
change that a prompt asks for, such as a sunrise, has the same pixels as decay, so it counts too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from .cells import DETAIL, DOUBLING, TONE, sorted_cells

FRAMES_APART, MAX_TIMES = 8, 13  # a clip is measured about every 8 frames, but at most 13 times
TIMES = np.linspace(0, 1, MAX_TIMES)  # the shares of a clip's length at which curves are compared
TONE_WEIGHTS = np.array([[0.4], [1], [1]])  # of Y, Cr and Cb, which makes a distance similar to CIELAB's
ENERGY_FLOOR = 0.1  # squared grey levels of detail that nobody sees
#: The columns of items.csv with a clip's tones at its start and its end: the means of the lowest, the second, the third
#: and the highest quarter of the cells' Y, Cr and Cb. They only decide the words for a change of colour.
START_TONES, END_TONES = "start_tones", "end_tones"
QUARTERS = 4


@dataclass(frozen=True)
class Decay:
    """One kind of decay. `column` of items.csv has its curve, whose mean from the share `start` of the clip on may
    exceed the partner's by `limit`."""

    column: str
    says: str
    unit: str
    start: float
    limit: float

    def curve(self, row: Mapping[str, str]) -> np.ndarray | None:
        """A clip's values at MAX_TIMES evenly spaced times; None if its row of items.csv has none."""
        try:
            values = np.array(row.get(self.column, "").split(), float)
        except ValueError:
            return None
        if len(values) < 2 or not np.isfinite(values).all():
            return None
        return np.interp(TIMES, np.arange(len(values)) / (len(values) - 1), values)

    def excess(self, row: Mapping[str, str], partner: Mapping[str, str]) -> np.ndarray:
        """How much more a clip has decayed than its partner, in limits (MAX_TIMES,). A partner that gains detail does
        not make the clip worse."""
        curve, partner_curve = self.curve(row), self.curve(partner)
        if curve is None or partner_curve is None:
            return np.zeros(MAX_TIMES)
        return (curve - np.maximum(partner_curve, 0)) / self.limit

    def at_the_end(self, curves: np.ndarray) -> np.ndarray:
        """The means that decide (n,), of curves (n, MAX_TIMES)."""
        return curves[:, self.start <= TIMES].mean(axis=1)


#: In the median clip, the sound models of reports/real reach about half of each limit, and decaying ones 1.5 times it.
COLOUR = Decay("colour_decay", "change colour", "distance from the first frame's colours", start=0.8, limit=8.0)
FADING = Decay(
    "detail_decay", "lose their detail", "how often the first frame's detail has halved", start=0.3, limit=0.5
)
DECAYS = COLOUR, FADING
#: The words for a fall and for a rise of each of the `_aspects` of tone.
TONE_WORDS = (
    ("darken", "brighten"),
    ("lose contrast", "gain contrast"),
    ("grow greyer", "grow more saturated"),
)


def decay_frame_indices(length: int) -> list[int]:
    """The evenly spaced frames of a clip at which decay is measured. They include its key frames."""
    intervals = min(2 * max(1, length // (2 * FRAMES_APART)), MAX_TIMES - 1)
    return sorted({round(i * (length - 1) / intervals) for i in range(intervals + 1)})


def decay_curves(cells: Sequence[np.ndarray]) -> dict[str, str]:
    """Return a clip's four columns of items.csv, each as numbers with spaces between them.

    `cells` has the cells of the frames that `decay_frame_indices` names.
    """
    values = np.stack([sorted_cells(frame) for frame in cells])  # (times, channels, cells)
    tone_changes = values[:, TONE] - values[0, TONE]
    colour_distances = np.linalg.norm(TONE_WEIGHTS * tone_changes, axis=1).mean(axis=1)

    detail = np.exp2(values[:, DETAIL] / DOUBLING) - 1  # cells store its logarithm
    energy = (detail**2).mean(axis=1) + ENERGY_FLOOR
    halvings = np.log2(energy[0] / energy) / 2

    is_end = np.linspace(0, 1, len(cells)) >= COLOUR.start
    return {
        START_TONES: _tones_text(values[0, TONE]),
        END_TONES: _tones_text(values[is_end, TONE].mean(axis=0)),
        COLOUR.column: " ".join(f"{value:.1f}" for value in colour_distances),
        FADING.column: " ".join(f"{value:z.2f}" for value in halvings),
    }


def colour_changes(rows: Sequence[Mapping[str, str]]) -> list[str]:
    """The ways in which the colours of all these clips change, such as "darken", the largest first. Empty if the clips
    share none, or if their result is too old to have their tones."""
    try:
        changes = np.array([_aspects(row[END_TONES]) - _aspects(row[START_TONES]) for row in rows])
    except (KeyError, ValueError):
        return []
    medians = np.median(changes, axis=0)
    words = []
    for aspect in np.argsort(-np.abs(medians)):
        is_large = abs(medians[aspect]) > COLOUR.limit / 2
        if is_large and (changes[:, aspect] * medians[aspect] > 0).all():  # all clips change in the same direction
            if_fallen, if_risen = TONE_WORDS[aspect]
            words.append(if_risen if medians[aspect] > 0 else if_fallen)
    return words


def _aspects(tones_text: str) -> np.ndarray:
    """Brightness, contrast and saturation (3,) in the unit of COLOUR's limit, from a column of tones."""
    tones = np.array(tones_text.split(), float).reshape(3, QUARTERS)
    luma, red, blue = TONE_WEIGHTS * (tones - 128)
    return np.array([luma.mean(), luma.std(), np.hypot(red, blue).mean()])


def _tones_text(tones: np.ndarray) -> str:
    """A column of tones, from sorted cells (3, cells)."""
    # Each cell is repeated four times, so that any number of cells divides into quarters.
    quarters = np.repeat(tones, QUARTERS, axis=1).reshape(3 * QUARTERS, -1)
    return " ".join(f"{value:.1f}" for value in quarters.mean(axis=1))
