"""Reads from the pixels of a clip of the test world `pans` which scene it shows, and how the camera moves.

Each frame of this world is one of a fixed set of circular panoramas, shifted sideways to where the camera points. The
reader finds the nearest panorama, and then its shift in each frame.

The benchmark checks a toy model's clips against their prompts with this reading. The reading consists of "factors",
such as the land, the season, the camera's direction, and its heading: the quarter of the panorama in which it starts.
"""

from dataclasses import dataclass
from functools import cache

import numpy as np

from pdmd.domains.pans_world.grammar import FACTORS, SCENES
from pdmd.domains.pans_world.scenery import SIZE, panoramas

NAME = "pdmd.pans.reader"
#: Positions are found in steps of 1 / SUBPIXELS of a pixel.
SUBPIXELS = 8
#: A clip shows no scene if the mean colours of its rows are further than this from every scene's (RMS, from 0 to 1).
MAX_SCENE_ERROR = 0.05
#: How the camera moves. No prompt states these factors, and a single frame has none.
MOTION_FACTORS = {"direction": ("still", "left", "right"), "speed": ("slow", "fast")}
#: In pixels a frame: a camera stands still below the first speed, and is fast from the second, half the top speed.
STILL_BELOW, FAST_FROM = 1.0, 4.0


@dataclass(frozen=True)
class Reading:
    """The `factors` that a clip shows, and the camera's `speed` in pixels a frame. Unreadable values are None."""

    factors: dict[str, str | None]
    speed: float | None


def read(frames: np.ndarray) -> Reading:
    """Return what the frames, uint8 (F, SIZE, SIZE, 3), show. Raises ValueError for frames of another size."""
    if frames.shape[1:3] != (SIZE, SIZE):
        raise ValueError(f"frames of pans are {SIZE} x {SIZE}, not {frames.shape[2]} x {frames.shape[1]}")
    clip = np.ascontiguousarray(frames.transpose(0, 3, 1, 2)) / 255
    scene = _nearest_scene(clip)
    if scene is None:
        return Reading(dict.fromkeys(FACTORS | MOTION_FACTORS), None)

    positions = _camera_positions(clip, scene)
    headings = FACTORS["heading"]
    factors = {**SCENES[scene], "heading": headings[int(positions[0] / SIZE * len(headings))]}
    if len(positions) == 1:  # an image has no motion
        return Reading({**factors, **dict.fromkeys(MOTION_FACTORS)}, None)

    steps = (np.diff(positions) + SIZE / 2) % SIZE - SIZE / 2  # the short way round the panorama
    velocity = float(steps.mean())
    return Reading({**factors, **_motion_factors(velocity)}, abs(velocity))


@cache
def _row_colours() -> np.ndarray:
    """Return the mean colour of each row of pixels in each scene, (scenes, 3, SIZE).

    These colours identify a scene, because they stay the same when the camera turns or a frame is blurred.
    """
    return panoramas().mean(-1)


def _nearest_scene(clip: np.ndarray) -> int | None:
    """Return the index in SCENES of the scene in a clip (F, 3, SIZE, SIZE), or None if no scene is near enough."""
    row_colours = clip.mean((0, -1)).astype(np.float32)
    errors = np.sqrt(np.square(_row_colours() - row_colours).mean((1, 2)))
    nearest = int(errors.argmin())
    return None if errors[nearest] > MAX_SCENE_ERROR else nearest


def _camera_positions(clip: np.ndarray, scene: int) -> np.ndarray:
    """Return where the camera points in each frame, (F,) in pixels from 0 to SIZE.

    A position is the peak of the circular cross-correlation between the frame and the scene's panorama.
    """
    # f is the frame, c the channel, y the row, and k the horizontal frequency.
    cross_spectrum = np.einsum("cyk,fcyk->fk", np.fft.rfft(panoramas()[scene]), np.fft.rfft(clip).conj())
    return np.fft.irfft(cross_spectrum, SUBPIXELS * SIZE).argmax(-1) / SUBPIXELS


def _motion_factors(velocity: float) -> dict[str, str]:
    """Return the direction and speed of a camera that turns to the right by `velocity` pixels a frame."""
    if abs(velocity) < STILL_BELOW:
        return {"direction": "still", "speed": "slow"}
    return {"direction": "right" if velocity > 0 else "left", "speed": "fast" if abs(velocity) >= FAST_FROM else "slow"}
