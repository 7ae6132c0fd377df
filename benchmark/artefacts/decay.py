"""Decay: a clip burns, discolours or melts as it goes on, as those of students that generate chunk by chunk often do.

Each clip is compared with its own first frame, by its sorted cells, and that change is compared with its partner's.
Motion changes colours too, so some sound clips exceed the limits. Only a model with mostly such clips fails. A
prompt may ask for a change, such as a sunrise. The partner then shows it too, and the clip may take it further.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from .cells import DETAIL, DOUBLING, LUMA, TONE, sorted_cells

FRAMES_APART, MAX_TIMES = 8, 13  # a clip is looked at about every 8 frames, but at most 13 times
TONE_WEIGHTS = np.array([[0.4], [1], [1]])  # of Y, Cr and Cb, which makes a distance similar to CIELAB's
ENERGY_FLOOR = 0.1  # squared grey levels of detail that nobody sees
#: The columns of items.csv with a clip's tones at its start and its end: the means of the lowest, the second, the third
#: and the highest quarter of the cells' Y, Cr and Cb.
START_TONES, END_TONES, QUARTERS = "start_tones", "end_tones", 4
#: A clip follows its partner's change of tones if the cosine between them exceeds this. Clips of the decaying models
#: in reports/real reach 0.75. It may then go up to MAX_FURTHER times as far.
SAME_DIRECTION, MAX_FURTHER = 0.8, 3.0
MIN_CHANGE = 4.0  # of the partner, in the unit of COLOUR: a smaller change is chance, and no prompt's wish
#: A clip ends in an ordinary picture if it keeps this share of the contrast that its partner keeps, and if the shares
#: of its burnt and lost pixels exceed the partner's by at most MAX_CLIPPED.
MIN_CONTRAST_KEPT, MAX_CLIPPED = 0.6, 0.1


@dataclass(frozen=True)
class Decay:
    """One kind of decay. `column` of items.csv has its curve, whose mean from the share `start` of the clip on may
    exceed the partner's by `limit`."""

    column: str
    loses: str
    unit: str
    start: float
    limit: float

    def curve(self, row: Mapping[str, str]) -> np.ndarray | None:
        """A clip's values at MAX_TIMES evenly spaced times; None if its row of items.csv has none."""
        values = _numbers(row, self.column)
        if len(values) < 2:
            return None
        return np.interp(TIMES, np.arange(len(values)) / (len(values) - 1), values)

    def excess(self, row: Mapping[str, str], partner: Mapping[str, str], further: float) -> np.ndarray:
        """How much more a clip has decayed than its partner would if it went `further` times as far, in limits
        (MAX_TIMES,). A partner that gains detail does not make the clip worse."""
        curve, partner_curve = self.curve(row), self.curve(partner)
        if curve is None or partner_curve is None:
            return np.zeros(MAX_TIMES)
        return (curve - further * np.maximum(partner_curve, 0)) / self.limit

    def at_the_end(self, curves: np.ndarray) -> np.ndarray:
        """The means that decide (n,), of curves (n, MAX_TIMES)."""
        return curves[:, self.start <= TIMES].mean(axis=1)


TIMES = np.linspace(0, 1, MAX_TIMES)
#: In the median clip, the sound models of reports/real reach about half of each limit, and decaying ones 1.5 times it.
COLOUR = Decay("colour_decay", "colours", "distance from the first frame's colours", start=0.8, limit=8.0)
FADING = Decay("detail_decay", "detail", "how often the first frame's detail has halved", start=0.3, limit=0.5)
DECAYS = COLOUR, FADING


def taken_further(row: Mapping[str, str], partner: Mapping[str, str]) -> float:
    """How many times as far as its partner a clip goes in the partner's own direction, from 1 to MAX_FURTHER. It is 1
    unless the clip ends in an ordinary picture, and for results that lack the tones."""
    tones, partner_tones = _tones(row), _tones(partner)
    if tones is None or partner_tones is None:
        return 1.0
    change, partner_change = _change(tones), _change(partner_tones)
    size, partner_size = np.linalg.norm(change), np.linalg.norm(partner_change)
    if partner_size < MIN_CHANGE or change @ partner_change <= SAME_DIRECTION * size * partner_size:
        return 1.0
    if _contrast_kept(tones) < MIN_CONTRAST_KEPT * _contrast_kept(partner_tones):
        return 1.0
    for column in "burnt", "lost":
        if _numbers(row, column).sum() > _numbers(partner, column).sum() + MAX_CLIPPED:
            return 1.0
    return float(np.clip(change @ partner_change / partner_size**2, 1, MAX_FURTHER))


def _numbers(row: Mapping[str, str], column: str) -> np.ndarray:
    """The numbers in a cell of items.csv (n,); none if it is missing or damaged."""
    try:
        values = np.array(row.get(column, "").split(), float)
    except ValueError:
        return np.empty(0)
    return values if np.isfinite(values).all() else np.empty(0)


def _tones(row: Mapping[str, str]) -> np.ndarray | None:
    """A clip's tones at its start and its end (2, 3, QUARTERS); None if its row has none."""
    start, end = _numbers(row, START_TONES), _numbers(row, END_TONES)
    return np.reshape([start, end], (2, 3, QUARTERS)) if len(start) == len(end) == 3 * QUARTERS else None


def _change(tones: np.ndarray) -> np.ndarray:
    """The change of a clip's tones as a vector, whose length is in the unit of COLOUR."""
    start, end = tones
    return (TONE_WEIGHTS * (end - start)).ravel() / np.sqrt(QUARTERS)


def _contrast_kept(tones: np.ndarray) -> float:
    """The share of its first contrast that a clip has at its end, up to 1."""
    at_start, at_end = np.ptp(tones[:, LUMA], axis=1) + 1
    return min(1.0, float(at_end / at_start))


def decay_frame_indices(length: int) -> list[int]:
    """The evenly spaced frames of a clip at which decay is measured. They include its key frames."""
    intervals = min(2 * max(1, length // (2 * FRAMES_APART)), MAX_TIMES - 1)
    return sorted({round(i * (length - 1) / intervals) for i in range(intervals + 1)})


def decay_curves(cells: Sequence[np.ndarray]) -> dict[str, str]:
    """The columns of items.csv, from the cells of a clip's `decay_frame_indices`."""
    values = np.stack([sorted_cells(frame) for frame in cells])
    colour = np.linalg.norm(TONE_WEIGHTS * (values[:, TONE] - values[0, TONE]), axis=1).mean(axis=1)
    energy = ((np.exp2(values[:, DETAIL] / DOUBLING) - 1) ** 2).mean(axis=1) + ENERGY_FLOOR
    halvings = np.log2(energy[0] / energy) / 2
    is_end = np.linspace(0, 1, len(cells)) >= COLOUR.start
    return {
        START_TONES: _quarters(values[0, TONE]),
        END_TONES: _quarters(values[is_end, TONE].mean(axis=0)),
        COLOUR.column: " ".join(f"{value:.1f}" for value in colour),
        FADING.column: " ".join(f"{value:z.2f}" for value in halvings),
    }


def _quarters(tones: np.ndarray) -> str:
    """A column of tones, from sorted cells (3, cells)."""
    quarters = np.repeat(tones, QUARTERS, axis=1).reshape(3 * QUARTERS, -1)  # repeated, so that any number divides
    return " ".join(f"{value:.1f}" for value in quarters.mean(axis=1))
