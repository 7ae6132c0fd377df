"""Paints the landscapes of the test world `pans`.

Each scene, a combination of land, sky, season and time of day, has one fixed panorama: a sky with a sun or moon and
clouds, and three ridges in front of it. All colours are RGB from 0 to 1.
"""

from collections.abc import Mapping
from functools import cache

import numpy as np
from numpy.typing import ArrayLike

from pdmd.domains.pans_world.grammar import SCENES

SIZE = 64  # pixels a side
#: For each time of day, four colours: the top of the sky, the horizon, the tint of the light, and the sun or moon.
LIGHT = {
    "morning": ((0.42, 0.60, 0.86), (1.00, 0.84, 0.72), (1.00, 0.93, 0.90), (1.00, 0.97, 0.80)),
    "afternoon": ((0.18, 0.47, 0.88), (0.70, 0.88, 0.98), (1.00, 1.00, 1.00), (1.00, 1.00, 0.88)),
    "evening": ((0.27, 0.20, 0.50), (1.00, 0.56, 0.28), (0.85, 0.62, 0.60), (1.00, 0.86, 0.45)),
    "night": ((0.03, 0.05, 0.18), (0.20, 0.28, 0.52), (0.36, 0.42, 0.62), (0.95, 0.95, 0.86)),
}
#: The colour that each season gives the ground.
SEASONS = {
    "spring": (0.45, 0.75, 0.35),
    "summer": (0.14, 0.48, 0.26),
    "autumn": (0.80, 0.40, 0.12),
    "winter": (0.90, 0.94, 1.00),
}
#: For each land: its colour, that colour's share in a mix with the season's colour, the number of peaks in a ridge, and
#: a ridge's height in pixels.
LANDS = {
    "mountains": ((0.38, 0.38, 0.48), 0.55, 3, 20),
    "hills": ((0.50, 0.70, 0.30), 0.15, 2, 9),
    "dunes": ((0.95, 0.72, 0.40), 0.70, 2, 7),
    "woods": ((0.06, 0.26, 0.20), 0.40, 9, 11),
    "rooftops": ((0.42, 0.30, 0.36), 0.65, 8, 15),
}
#: The mean row of each ridge, from the farthest to the nearest.
RIDGES = (33, 43, 54)


@cache
def panoramas() -> np.ndarray:
    """Return the panoramas of all scenes, float32 (len(SCENES), 3, SIZE, SIZE)."""
    return np.stack([panorama(number) for number in range(len(SCENES))]).astype(np.float32)


def panorama(number: int) -> np.ndarray:
    """Return the panorama of SCENES[number], (3, SIZE, SIZE) from 0 to 1. Its left edge continues its right edge."""
    scene = SCENES[number]
    rng = np.random.default_rng(number)
    sky = _sky(scene, rng)
    return _with_ridges(sky, scene, rng).clip(0, 1)


def _sky(scene: Mapping[str, str], rng: np.random.Generator) -> np.ndarray:
    """Return a picture of the sky: a gradient, the stars at night, the sun or moon with its glow, and clouds."""
    zenith, horizon, tint, sun = map(_colour, LIGHT[scene["time"]])
    y, x = np.ogrid[:SIZE, :SIZE]
    picture = _paint(np.broadcast_to(zenith, (3, SIZE, SIZE)), horizon, y / RIDGES[0])

    if scene["time"] == "night":
        stars = rng.random((SIZE, SIZE)) > 0.985
        picture = _paint(picture, sun, np.where(stars, 0.7, 0.0))

    from_sun = np.hypot(x - SIZE / 2, y - rng.uniform(8, 15))
    disc = (5 - from_sun).clip(0, 1)
    glow = 0.5 * np.exp(-((from_sun / 11) ** 2))
    picture = _paint(picture, sun, disc + glow)

    cloud_colour = 0.55 * horizon + 0.45 * tint
    cloudiness = 0.7 if scene["sky"] == "cloudy" else 0.08
    return _paint(picture, cloud_colour, cloudiness * _noise(rng, 12, 4) + 0.1)


def _with_ridges(picture: np.ndarray, scene: Mapping[str, str], rng: np.random.Generator) -> np.ndarray:
    """Return the picture with the scene's ridges painted over it, from the farthest to the nearest."""
    _, horizon, tint, sun = map(_colour, LIGHT[scene["time"]])
    land_colour, land_share, peaks, height = LANDS[scene["land"]]
    ground = tint * (land_share * _colour(land_colour) + (1 - land_share) * _colour(SEASONS[scene["season"]]))
    mist = 0.5 * horizon + 0.35 * tint
    y, x = np.ogrid[:SIZE, :SIZE]

    for nearness, row in enumerate(RIDGES):
        outline = _outline(scene["land"], peaks + nearness % 2, rng)
        top = row + height * (0.35 - outline) * (1 - 0.15 * nearness)  # the ridge's first row in each column
        shade = 1.05 - 0.14 * nearness - 0.012 * (y - top).clip(0) + 0.045 * _noise(rng, 14, 9)
        haze = np.array(0.4 - 0.2 * nearness)
        colour = _paint(ground * shade, horizon, haze)
        if scene["land"] == "rooftops":
            lit_windows = (x % 4 == 1) & (y % 4 == 1) & (y > top + 1) & (rng.random((SIZE, SIZE)) > 0.5)
            colour = _paint(colour, sun, np.where(lit_windows, 0.6, 0.0))
        picture = _paint(picture, colour, y - top)  # opaque below the top, and invisible above it
        if scene["sky"] == "misty":
            band = np.exp(-(((y - row - 4) / 9) ** 2))
            picture = _paint(picture, mist, band * (0.4 + 0.1 * _noise(rng, 9, 3)))
    return picture


@cache
def _low_pass(rows: float, columns: float) -> np.ndarray:
    """Return the gains (SIZE, SIZE) of a Gaussian filter that passes about this many cycles down and across."""
    cycles = np.fft.fftfreq(SIZE, 1 / SIZE)
    return np.exp(-((cycles[:, None] / rows) ** 2) - (cycles / columns) ** 2)


def _noise(rng: np.random.Generator, rows: float, columns: float) -> np.ndarray:
    """Return periodic noise (SIZE, SIZE) of variance 1, with up to about `rows` cycles down and `columns` across."""
    noise = np.fft.ifft2(np.fft.fft2(rng.standard_normal((SIZE, SIZE))) * _low_pass(rows, columns)).real
    return (noise - noise.mean()) / noise.std()


def _outline(land: str, peaks: int, rng: np.random.Generator) -> np.ndarray:
    """Return the height of a random ridge in each column, (SIZE,) from 0 to 1."""
    # The integer part of a column's position is the number of its peak, and the fraction is its place in that peak.
    position = (np.arange(SIZE) / SIZE + rng.random()) % 1 * peaks
    heights = rng.uniform(0.3, 1, peaks)[position.astype(int)]
    within_peak = position % 1
    if land == "rooftops":  # flat
        return heights
    if land in ("hills", "dunes"):  # round, and dunes lean to one side
        skew = 1 if land == "hills" else 1.8
        return heights * np.sin(np.pi * within_peak**skew) ** 2
    return heights * (1 - np.abs(2 * within_peak - 1))  # pointed


def _colour(rgb: ArrayLike) -> np.ndarray:
    """Return a colour as an array (3, 1, 1), which broadcasts over a picture."""
    return np.reshape(rgb, (3, 1, 1))


def _paint(picture: np.ndarray, colour: np.ndarray, opacity: np.ndarray) -> np.ndarray:
    """Return the picture with a colour blended over it. The opacity is clipped to the range from 0 to 1."""
    return picture + opacity.clip(0, 1) * (colour - picture)
