"""Measures decay: a clip burns, discolours or melts as it goes on. Students that generate chunk by chunk often decay.

When a clip is scored, `decay_curves` compares some of its frames with the first. That gives one curve for colour and
one for detail, which are stored in the clip's row of items.csv. A frame is given as a coarse grid of "cells", each with
its tone (Y, Cr and Cb) and its amount of detail. The cells are sorted by value, so it does not matter where things are.

A comparison later holds each curve against that of the clip's "partner", the other model's clip for the same prompt.

Motion changes colours too, so some sound clips exceed the limits, and a model only fails if most of its clips do. A
change that a prompt asks for, such as a sunrise, has the same pixels as decay, so it counts too.
"""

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
    """One kind of decay, with the rule that judges it.

    column       the column of items.csv that has each clip's curve
    description  completes the sentence "5 of 20 clips ..."
    unit         what the curve's values mean, in words
    start        the share of the clip's length from which on the curve is averaged
    limit        by how much that average may exceed the partner's
    """

    column: str
    description: str
    unit: str
    start: float
    limit: float

    def curve(self, row: Mapping[str, str]) -> np.ndarray | None:
        """Return a clip's curve at TIMES, from its row of items.csv. Return None if the row has no usable curve."""
        try:
            values = np.array(row.get(self.column, "").split(), float)
        except ValueError:
            return None
        if len(values) < 2 or not np.isfinite(values).all():
            return None
        return np.interp(TIMES, np.arange(len(values)) / (len(values) - 1), values)

    def excess(self, row: Mapping[str, str], partner: Mapping[str, str]) -> np.ndarray:
        """Return how much more a clip has decayed than its partner at each of TIMES, as multiples of the limit.

        A partner that gains detail does not make the clip worse. If either clip has no curve, the result is all zeros.
        """
        curve, partner_curve = self.curve(row), self.curve(partner)
        if curve is None or partner_curve is None:
            return np.zeros(MAX_TIMES)
        return (curve - np.maximum(partner_curve, 0)) / self.limit

    def at_the_end(self, curves: np.ndarray) -> np.ndarray:
        """Return the value that is judged for each of the curves (n, MAX_TIMES): its mean from `start` on (n,)."""
        return curves[:, self.start <= TIMES].mean(axis=1)


#: Among the models in reports/real, the median clip of a model without decay reaches about half of each limit. That of
#: a decaying model reaches 1.5 times the limit.
COLOUR = Decay("colour_decay", "change colour", "distance from the first frame's colours", start=0.8, limit=8.0)
FADING = Decay(
    "detail_decay", "lose their detail", "loss of detail (a value of 1 means half is gone)", start=0.3, limit=0.5
)
DECAYS = COLOUR, FADING
#: The words for a fall and for a rise of brightness, contrast and saturation, in the order of `_aspects`.
TONE_WORDS = (
    ("darken", "brighten"),
    ("lose contrast", "gain contrast"),
    ("grow greyer", "grow more saturated"),
)


def decay_frame_indices(length: int) -> list[int]:
    """Return the indices of the evenly spaced frames at which a clip's decay is measured.

    The number of intervals is even, so the first, the middle and the last frame are among them.
    """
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
    halvings = np.log2(energy[0] / energy) / 2  # of the detail, which is the square root of the energy

    is_end = np.linspace(0, 1, len(cells)) >= COLOUR.start
    return {
        START_TONES: _tones_text(values[0, TONE]),
        END_TONES: _tones_text(values[is_end, TONE].mean(axis=0)),
        COLOUR.column: " ".join(f"{value:.1f}" for value in colour_distances),
        FADING.column: " ".join(f"{value:z.2f}" for value in halvings),
    }


def colour_changes(rows: Sequence[Mapping[str, str]]) -> list[str]:
    """Return words for the ways in which the colours of all these clips change, such as ["darken", "lose contrast"].

    The largest change comes first. The list is empty if the clips share no change, or if their rows of items.csv
    lack the tones.
    """
    try:
        changes = np.array([_aspects(row[END_TONES]) - _aspects(row[START_TONES]) for row in rows])
    except KeyError, ValueError:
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
    """Return brightness, contrast and saturation (3,) in the unit of COLOUR's limit, from a result of `_tones_text`."""
    tones = np.array(tones_text.split(), float).reshape(3, QUARTERS)
    luma, red, blue = TONE_WEIGHTS * (tones - 128)
    return np.array([luma.mean(), luma.std(), np.hypot(red, blue).mean()])


def _tones_text(tones: np.ndarray) -> str:
    """Return the value of START_TONES or END_TONES: the twelve means of the quarters of sorted cells (3, cells)."""
    # Each cell is repeated four times, so that any number of cells divides into quarters.
    quarters = np.repeat(tones, QUARTERS, axis=1).reshape(3 * QUARTERS, -1)
    return " ".join(f"{value:.1f}" for value in quarters.mean(axis=1))
