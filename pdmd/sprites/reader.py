"""Read the factors of the built-in world from the pixels of a clip. Plain image processing, no network.

1. The ground is the nearest of the four, and the colour is the nearest object colour of the other pixels.
2. Between the two colours, each pixel gets a share that the object covers.
3. Connected areas are objects. The shape is the template of the same area that overlaps the object best.
4. The motion is the one that fits the centroids best: standing, straight or bouncing.

A factor that cannot be read is None and counts as not shown.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np

from pdmd.sprites import world

#: The reader's name in results. If its readings change, it needs a new name ("... (reader-2)") and new baselines.
NAME = "pdmd.sprites.reader"
MIN_AREA = 70.0  # pixels; the smallest object covers 221
#: A pixel this close to the ground's colour is nearest to it, since every object colour is over twice as far away.
NEAR_GROUND = 21.0
MIN_OVERLAP = 0.6  # with the best template; below it the shape is None
MIN_FRAMES = 0.75  # share of the frames that must show the objects
STILL_SPREAD = 0.6  # RMS distance from the mean position in pixels; the slowest motion has 1.0
MIN_COSINE = np.cos(np.deg2rad(30))  # between a path and its axis; below it the motion is None
SIZE_BORDER = (world.SIZES["small"][1] + world.SIZES["large"][0]) / 2
SPEED_BORDER = (world.SPEEDS["slowly"][1] + world.SPEEDS["quickly"][0]) / 2


@dataclass(frozen=True)
class Reading:
    """What a video or an image shows.

    `factors` maps each factor to its value, or to None if it cannot be read. An image has no motion and no speed.
    `radius` is area-equivalent, in pixels.
    `track` is the mean centroid of the objects in each frame, (frames, 2); NaN if a frame does not show them.
    `speed` is in pixels per frame.
    """

    factors: Mapping[str, str | None]
    radius: float
    track: np.ndarray
    speed: float


@dataclass(frozen=True)
class _Object:
    centre: np.ndarray
    radius: float
    overlaps: np.ndarray  # with each shape's template


def fidelity(stated: Mapping[str, str], reading: Reading) -> float:
    """The share of the stated factors that the clip shows, in [0, 1]; NaN if none is stated."""
    return float(np.mean([reading.factors.get(k) == v for k, v in stated.items()])) if stated else float("nan")


def track_distance(first: np.ndarray, second: np.ndarray) -> float | None:
    """Mean distance in pixels between two tracks, over the frames in which both show objects; None if none."""
    distances = np.linalg.norm(first - second, axis=1)
    return float(np.nanmean(distances)) if np.isfinite(distances).any() else None


def mean_flow(reading: Reading) -> float | None:
    """Mean length of the optical flow over all pixels, in pixels per frame: the objects' speed times the share of the
    frame that they cover. None if count or speed cannot be read."""
    count = reading.factors["count"]
    if count is None or not np.isfinite(reading.speed):
        return None
    covered = (1 + world.FACTORS["count"].index(count)) * np.pi * reading.radius**2
    return float(reading.speed * covered / world.SIZE**2)


def read(video: np.ndarray) -> Reading:
    """Read a video, uint8 (frames, 64, 64, 3), RGB. One frame is an image. Raises ValueError for any other array."""
    if video.ndim != 4 or video.shape[1:] != (world.SIZE, world.SIZE, 3) or video.dtype != np.uint8:
        raise ValueError(f"expected uint8 (frames, {world.SIZE}, {world.SIZE}, 3), got {video.dtype} {video.shape}")
    pixels = video.astype(np.float32)
    ground = _nearest_ground(pixels)
    colour = _nearest_colour(pixels, ground)
    frames = [_objects(frame) for frame in _coverage(pixels, ground, colour)] if colour else []
    seen = [frame for frame in frames if 1 <= len(frame) <= 2]
    factors: dict[str, str | None] = dict.fromkeys(world.FACTORS)
    factors["ground"] = ground
    track = np.full((len(video), 2), np.nan)
    if len(seen) < MIN_FRAMES * len(video):
        return Reading(factors, float("nan"), track, float("nan"))
    share_with_two = np.mean([len(frame) == 2 for frame in seen])
    count = 2 if share_with_two > 0.5 else 1
    if max(share_with_two, 1 - share_with_two) >= MIN_FRAMES:
        factors["count"] = world.FACTORS["count"][count - 1]
    objects = [item for frame in seen if len(frame) == count for item in frame]
    overlaps = np.mean([item.overlaps for item in objects], axis=0)
    if overlaps.max() >= MIN_OVERLAP:
        factors["shape"] = world.FACTORS["shape"][int(overlaps.argmax())]
    radius = float(np.mean([item.radius for item in objects]))
    factors |= {"colour": colour, "size": "large" if radius > SIZE_BORDER else "small"}
    for i, frame in enumerate(frames):
        if len(frame) == count:
            track[i] = np.mean([item.centre for item in frame], axis=0)
    motion, speed = _motion(track)
    factors["motion"] = motion
    if motion not in (None, "still"):
        factors["speed"] = "quickly" if speed > SPEED_BORDER else "slowly"
    return Reading(factors, radius, track, speed)


def _colour_distance(pixels: np.ndarray, others: np.ndarray) -> np.ndarray:
    """The Euclidean distances (...) between colours (..., 3). NumPy's own norm is slow on so short an axis."""
    squares = (pixels - others) ** 2
    return np.sqrt(squares[..., 0] + squares[..., 1] + squares[..., 2])


def _nearest_ground(pixels: np.ndarray) -> str:
    """The ground at the smallest median distance. The median ignores the objects."""
    medians = {}
    for name in world.GROUNDS:
        distances = np.sort(_colour_distance(pixels, world.ground(name)), axis=None)  # np.median is slower
        medians[name] = distances[len(distances) // 2 - 1 : len(distances) // 2 + 1].mean()
    return min(medians, key=lambda name: medians[name])


def _nearest_colour(pixels: np.ndarray, ground: str) -> str | None:
    """The object colour that most pixels are nearest to, the ground aside. None if too few pixels are."""
    from_ground = _colour_distance(pixels, world.ground(ground))
    candidates, distances = pixels[from_ground > NEAR_GROUND], [from_ground[from_ground > NEAR_GROUND]]
    low = 1 - world.OBJECT_TEXTURE[0]
    for rgb in world.COLOURS.values():
        c = np.asarray(rgb, np.float32)
        along = np.clip(candidates @ c / (c @ c), low, 1)  # the texture darkens by up to its amplitude
        distances.append(_colour_distance(candidates, along[..., None] * c))
    counts = np.bincount(np.argmin(distances, axis=0), minlength=len(distances))[1:]
    return list(world.COLOURS)[int(counts.argmax())] if counts.max() >= MIN_AREA * len(pixels) / 2 else None


def _coverage(pixels: np.ndarray, ground: str, colour: str) -> np.ndarray:
    """The share of each pixel that an object covers, (frames, H, W) in [0, 1]: where the pixel's colour lies between
    the ground's and the object's."""
    back = world.ground(ground)
    across = np.asarray(world.COLOURS[colour], np.float32) * (1 - world.OBJECT_TEXTURE[0] / 2) - back
    return np.clip(((pixels - back) * across).sum(-1) / (across**2).sum(-1), 0, 1)


def _objects(cover: np.ndarray) -> list[_Object]:
    """The connected areas of one frame's coverage (H, W) that are large enough to be objects."""
    from scipy import ndimage  # slow to import, and only needed for clips of this world

    labels, n = ndimage.label(cover > 0.5)
    objects = []
    for i in range(1, n + 1):
        inside = labels == i
        if inside.sum() < MIN_AREA:
            continue
        padded = np.pad(inside, 1)  # SciPy's dilation and erosion are slow on small pictures
        neighbours = padded[:-2, 1:-1], padded[2:, 1:-1], padded[1:-1, :-2], padded[1:-1, 2:]
        near = inside | (np.any(neighbours, axis=0) & (labels == 0))
        weight = np.where(near, cover, 0)
        weight[inside & np.all(neighbours, axis=0)] = 1.0  # the texture lowers the coverage inside
        area = weight.sum()
        y, x = ndimage.center_of_mass(weight)
        centre, radius = np.array([x, y]) + 0.5, float(np.sqrt(area / np.pi))
        overlaps = []
        for shape in world.FACTORS["shape"]:
            template = world.coverage(shape, centre, radius)
            overlaps.append(np.minimum(template, weight).sum() / np.maximum(template, weight).sum())
        objects.append(_Object(centre, radius, np.array(overlaps)))
    return objects


def _motion(track: np.ndarray) -> tuple[str | None, float]:
    """The motion of a track (frames, 2) and its speed in pixels per frame.

    The best least-squares fit in the complex plane, z = x + iy: standing z = a, straight z = a + b t, bouncing
    z = a + b |t - TURN|.
    """
    seen = ~np.isnan(track[:, 0])
    if seen.sum() < max(4, MIN_FRAMES * len(track)):
        return None, float("nan")
    time = np.arange(len(track))[seen]
    z = track[seen, 0] + 1j * track[seen, 1]
    if np.sqrt(np.mean(abs(z - z.mean()) ** 2)) < STILL_SPREAD:
        return "still", 0.0
    fits = {}
    for kind, moved in (("straight", time), ("bouncing", abs(time - world.TURN))):
        basis = np.stack([np.ones_like(z), moved.astype(complex)], axis=1)
        solution = np.linalg.lstsq(basis, z, rcond=None)[0]
        fits[kind] = (float(np.mean(abs(z - basis @ solution) ** 2)), solution[1])
    kind = min(fits, key=lambda kind: fits[kind][0])
    b = fits[kind][1]
    if kind == "bouncing":
        return ("bouncing" if abs(b.imag) >= MIN_COSINE * abs(b) else None), float(abs(b))
    cosines = {name: (b.real * x + b.imag * y) / abs(b) for name, (x, y) in world.DIRECTIONS.items()}
    direction = max(cosines, key=lambda name: cosines[name])
    return (direction if cosines[direction] >= MIN_COSINE else None), float(abs(b))
