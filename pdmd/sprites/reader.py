"""Reads from pixels what a clip of the test world `sprites` shows: one or two equal shapes that move over a ground.

`read` uses plain image processing, and no network:

1. The ground is the nearest of the four grounds. The colour is the object colour that is nearest to the other pixels.
2. A pixel's place between these two colours says what share of the pixel an object covers.
3. Connected covered areas are objects. The shape is the template of the same area that overlaps the objects best.
4. The motion is the one that fits the objects' centroids best: standing, straight or bouncing.

A factor that cannot be read is None, and counts as not shown.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from pdmd.sprites import world

#: The reader's name in results. If its readings change, it needs a new name ("... (reader-2)") and new baselines.
NAME = "pdmd.sprites.reader"
MIN_AREA = 70.0  # pixels; the smallest object covers 221
#: A pixel this close to the ground's colour belongs to the ground, since every object colour is over twice as far away.
NEAR_GROUND = 21.0
#: The shape is None if the objects overlap the best template by less than this (intersection over union).
MIN_OVERLAP = 0.6
#: The share of the frames that must show the objects.
MIN_FRAMES = 0.75
#: Objects stand still if their RMS distance from their mean position is below this many pixels. In the slowest motion
#: of the world, that distance is 1.0.
STILL_SPREAD = 0.6
#: The motion is None if the cosine between the objects' path and the motion's axis is below this.
MIN_COSINE = np.cos(np.deg2rad(30))
# The radius that separates small from large, and the speed that separates slow from quick.
SIZE_BORDER = (world.SIZES["small"][1] + world.SIZES["large"][0]) / 2
SPEED_BORDER = (world.SPEEDS["slowly"][1] + world.SPEEDS["quickly"][0]) / 2


@dataclass(frozen=True)
class Reading:
    """What a video or an image shows.

    factors  each factor's value, or None if it cannot be read; an image has no motion and no speed
    radius   the radius of a circle with an object's area, in pixels
    track    the mean centroid (x, y) of the objects in each frame, (frames, 2); NaN if a frame does not show them
    speed    in pixels per frame; NaN if it cannot be read
    """

    factors: Mapping[str, str | None]
    radius: float
    track: np.ndarray
    speed: float


@dataclass(frozen=True)
class _Object:
    centre: np.ndarray
    radius: float
    overlaps: np.ndarray  # intersection over union with each shape's template


def read(video: np.ndarray) -> Reading:
    """Return what a video, uint8 (frames, 64, 64, 3) in RGB, shows. An image is a video of one frame.

    Raises ValueError for any other array.
    """
    if video.ndim != 4 or video.shape[1:] != (world.SIZE, world.SIZE, 3) or video.dtype != np.uint8:
        raise ValueError(f"expected uint8 (frames, {world.SIZE}, {world.SIZE}, 3), got {video.dtype} {video.shape}")
    pixels = video.astype(np.float32)
    factors: dict[str, str | None] = dict.fromkeys(world.FACTORS)
    track = np.full((len(video), 2), np.nan)

    # Find the objects. If too few frames show one or two objects, only the ground can be read.
    ground = _nearest_ground(pixels)
    factors["ground"] = ground
    colour = _nearest_colour(pixels, ground)
    objects_by_frame = [_objects(cover) for cover in _coverage(pixels, ground, colour)] if colour else []
    legible_counts = [len(objects) for objects in objects_by_frame if 1 <= len(objects) <= 2]
    if len(legible_counts) < MIN_FRAMES * len(video):
        return Reading(factors, float("nan"), track, float("nan"))

    # From here on, use only the frames that show the most common number of objects.
    count, factors["count"] = _most_common_count(legible_counts)
    all_objects: list[_Object] = []
    for frame, objects in enumerate(objects_by_frame):
        if len(objects) == count:
            all_objects += objects
            track[frame] = np.mean([item.centre for item in objects], axis=0)

    # Read what the objects look like.
    radius = float(np.mean([item.radius for item in all_objects]))
    factors["shape"] = _best_shape(all_objects)
    factors["colour"] = colour
    factors["size"] = "large" if radius > SIZE_BORDER else "small"

    # Read how they move.
    motion, speed = _motion(track)
    factors["motion"] = motion
    if motion not in (None, "still"):
        factors["speed"] = "quickly" if speed > SPEED_BORDER else "slowly"
    return Reading(factors, radius, track, speed)


def fidelity(stated: Mapping[str, str], reading: Reading) -> float:
    """Return the share of a prompt's stated factors that the clip shows, in [0, 1], or NaN if none is stated."""
    if not stated:
        return float("nan")
    return float(np.mean([reading.factors.get(name) == value for name, value in stated.items()]))


def track_distance(first: np.ndarray, second: np.ndarray) -> float | None:
    """Return the mean distance in pixels between two tracks, over the frames in which both show objects.

    Returns None if there is no such frame.
    """
    distances = np.linalg.norm(first - second, axis=1)
    return float(np.nanmean(distances)) if np.isfinite(distances).any() else None


def mean_flow(reading: Reading) -> float | None:
    """Return the mean length of the optical flow over all pixels, in pixels per frame.

    This is the objects' speed times the share of the frame that they cover. Returns None if the count or the speed
    cannot be read.
    """
    count = reading.factors["count"]
    if count is None or not np.isfinite(reading.speed):
        return None
    objects = 1 + world.FACTORS["count"].index(count)  # "one" is 1, and "two" is 2
    covered = objects * np.pi * reading.radius**2
    return float(reading.speed * covered / world.SIZE**2)


def _most_common_count(counts: Sequence[int]) -> tuple[int, str | None]:
    """Return the number of objects, 1 or 2, that most frames show, and that number as a value of the factor count.

    The factor's value is None if too few frames agree.
    """
    share_with_two = counts.count(2) / len(counts)
    count = 2 if share_with_two > 0.5 else 1
    frames_agree = max(share_with_two, 1 - share_with_two) >= MIN_FRAMES
    return count, (world.FACTORS["count"][count - 1] if frames_agree else None)


def _best_shape(objects: Sequence[_Object]) -> str | None:
    """Return the shape whose template overlaps the objects best on average, or None if it overlaps them too little."""
    overlaps = np.mean([item.overlaps for item in objects], axis=0)
    if overlaps.max() >= MIN_OVERLAP:
        return world.FACTORS["shape"][int(overlaps.argmax())]
    return None


def _colour_distance(pixels: np.ndarray, others: np.ndarray) -> np.ndarray:
    """Return the Euclidean distances (...) between colours (..., 3). NumPy's norm is slow on so short an axis."""
    squares = (pixels - others) ** 2
    return np.sqrt(squares[..., 0] + squares[..., 1] + squares[..., 2])


def _nearest_ground(pixels: np.ndarray) -> str:
    """Return the name of the ground with the smallest median distance from the pixels. The median ignores objects."""
    medians = {}
    for name in world.GROUNDS:
        distances = np.sort(_colour_distance(pixels, world.ground(name)), axis=None)  # np.median is slower
        medians[name] = distances[len(distances) // 2 - 1 : len(distances) // 2 + 1].mean()
    return min(medians, key=lambda name: medians[name])


def _nearest_colour(pixels: np.ndarray, ground: str) -> str | None:
    """Return the name of the object colour that most pixels are nearest to, or None if too few pixels have it.

    Pixels that are nearer to the ground than to any object colour do not count. Objects have a texture that darkens
    them, so each pixel is compared with the nearest shade of a colour that the texture can produce.
    """
    from_ground = _colour_distance(pixels, world.ground(ground))
    differs_from_ground = from_ground > NEAR_GROUND
    candidates = pixels[differs_from_ground]
    distances = [from_ground[differs_from_ground]]  # from the ground, and then from each object colour
    darkest = 1 - world.OBJECT_TEXTURE[0]  # the texture darkens a colour by up to its amplitude
    for rgb in world.COLOURS.values():
        colour = np.asarray(rgb, np.float32)
        brightness = np.clip(candidates @ colour / (colour @ colour), darkest, 1)
        distances.append(_colour_distance(candidates, brightness[..., None] * colour))
    pixel_counts = np.bincount(np.argmin(distances, axis=0), minlength=len(distances))[1:]  # without the ground
    if pixel_counts.max() < MIN_AREA * len(pixels) / 2:  # on average, less than half of MIN_AREA per frame
        return None
    return list(world.COLOURS)[int(pixel_counts.argmax())]


def _coverage(pixels: np.ndarray, ground: str, colour: str) -> np.ndarray:
    """Return the share of each pixel that an object covers, (frames, H, W) in [0, 1].

    The share is the pixel's position on the line from the ground's colour to the object's mean colour.
    """
    background = world.ground(ground)
    to_object = np.asarray(world.COLOURS[colour], np.float32) * (1 - world.OBJECT_TEXTURE[0] / 2) - background
    return np.clip(((pixels - background) * to_object).sum(-1) / (to_object**2).sum(-1), 0, 1)


def _objects(cover: np.ndarray) -> list[_Object]:
    """Return the objects in one frame's coverage (H, W). They are the connected areas that are large enough."""
    from scipy import ndimage  # slow to import, and only needed for clips of this world

    labels, n = ndimage.label(cover > 0.5)
    objects = []
    for i in range(1, n + 1):
        inside = labels == i
        if inside.sum() < MIN_AREA:
            continue
        # Find the object's rim and interior from each pixel's four neighbours. SciPy's dilation and erosion would do
        # the same, but are slow on small pictures.
        padded = np.pad(inside, 1)
        neighbours = padded[:-2, 1:-1], padded[2:, 1:-1], padded[1:-1, :-2], padded[1:-1, 2:]
        rim = np.any(neighbours, axis=0) & (labels == 0)  # the partly covered pixels around the area
        interior = inside & np.all(neighbours, axis=0)
        weight = np.where(inside | rim, cover, 0)
        weight[interior] = 1.0  # these pixels are fully covered, but the texture makes their `cover` lower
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
    """Return the motion of a track (frames, 2), or None if it cannot be read, and its speed in pixels per frame.

    Positions are complex numbers, z = x + iy. A track that moves is fitted with two models: straight, z = a + b t, and
    bouncing, z = a + b |t - TURN|, where TURN is the frame at which a bouncing object turns back. The better fit
    decides the motion, and its b is the velocity.
    """
    seen = ~np.isnan(track[:, 0])
    if seen.sum() < max(4, MIN_FRAMES * len(track)):
        return None, float("nan")
    time = np.arange(len(track))[seen]
    z = track[seen, 0] + 1j * track[seen, 1]
    if np.sqrt(np.mean(abs(z - z.mean()) ** 2)) < STILL_SPREAD:
        return "still", 0.0

    straight_error, velocity = _fit_line(z, time)
    bouncing_error, bouncing_velocity = _fit_line(z, abs(time - world.TURN))
    if bouncing_error < straight_error:
        is_vertical = abs(bouncing_velocity.imag) >= MIN_COSINE * abs(bouncing_velocity)
        return ("bouncing" if is_vertical else None), float(abs(bouncing_velocity))

    cosines = {}
    for name, (x, y) in world.DIRECTIONS.items():
        cosines[name] = (velocity.real * x + velocity.imag * y) / abs(velocity)
    direction = max(cosines, key=lambda name: cosines[name])
    return (direction if cosines[direction] >= MIN_COSINE else None), float(abs(velocity))


def _fit_line(z: np.ndarray, steps: np.ndarray) -> tuple[float, complex]:
    """Fit z = a + b * steps by least squares. Return the mean squared error, and b."""
    basis = np.stack([np.ones_like(z), steps.astype(complex)], axis=1)
    solution = np.linalg.lstsq(basis, z, rcond=None)[0]
    return float(np.mean(abs(z - basis @ solution) ** 2)), solution[1]
