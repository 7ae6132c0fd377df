"""Reads a clip of `pans`: which scene it shows, and where the camera points in each frame."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache

import numpy as np

from pdmd.pans.grammar import FACTORS, SCENES
from pdmd.pans.scenery import SIZE, panoramas

NAME = "pdmd.pans.reader"
#: A position is found to this fraction of a pixel.
SUBPIXELS = 8
#: A clip shows no scene if the mean colours of its rows are further than this from every scene's (RMS, from 0 to 1).
MAX_SCENE_ERROR = 0.05
#: How the camera moves. No prompt states these factors, and a single frame has none.
MOTION_FACTORS = {"direction": ("still", "left", "right"), "speed": ("slow", "fast")}
#: In pixels a frame: a camera stands still below the first speed, and is fast from the second, half the top speed.
STILL_BELOW, FAST_FROM = 1.0, 4.0


@dataclass(frozen=True)
class Reading:
    """The `factors` that a clip shows, and the camera's `speed` in pixels a frame. None cannot be read."""

    factors: dict[str, str | None]
    speed: float | None


@cache
def _row_colours() -> np.ndarray:
    """The mean colour of each row of each scene. It stays the same when the camera turns, or a frame is blurred."""
    return panoramas().mean(-1)


def read(frames: np.ndarray) -> Reading:
    """What frames, uint8 (F, SIZE, SIZE, 3), show. Raises ValueError for another size."""
    if frames.shape[1:3] != (SIZE, SIZE):
        raise ValueError(f"frames of pans are {SIZE} x {SIZE}, not {frames.shape[2]} x {frames.shape[1]}")
    clip = np.ascontiguousarray(frames.transpose(0, 3, 1, 2)) / 255
    errors = np.sqrt(np.square(_row_colours() - clip.mean((0, -1)).astype(np.float32)).mean((1, 2)))
    number = int(errors.argmin())
    if errors[number] > MAX_SCENE_ERROR:
        return Reading(dict.fromkeys(FACTORS | MOTION_FACTORS), None)
    cross_spectrum = np.einsum("cyk,fcyk->fk", np.fft.rfft(panoramas()[number]), np.fft.rfft(clip).conj())
    positions = np.fft.irfft(cross_spectrum, SUBPIXELS * SIZE).argmax(-1) / SUBPIXELS
    heading = FACTORS["heading"][int(positions[0] / SIZE * len(FACTORS["heading"]))]
    steps = (np.diff(positions) + SIZE / 2) % SIZE - SIZE / 2
    factors = {**SCENES[number], "heading": heading}
    if not len(steps):
        return Reading({**factors, **dict.fromkeys(MOTION_FACTORS)}, None)
    velocity = float(steps.mean())
    return Reading({**factors, **_motion_factors(velocity)}, abs(velocity))


def _motion_factors(velocity: float) -> dict[str, str]:
    """The direction and speed of a camera that turns to the right by `velocity` pixels a frame."""
    if abs(velocity) < STILL_BELOW:
        return {"direction": "still", "speed": "slow"}
    return {"direction": "right" if velocity > 0 else "left", "speed": "fast" if abs(velocity) >= FAST_FROM else "slow"}
