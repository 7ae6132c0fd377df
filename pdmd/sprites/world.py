"""The test world `sprites`: one or two coloured shapes that move over a textured ground.

`sample_scene` draws a random `Scene`, and `render`, a pure function of the scene, turns it into pixels.

Lengths are in pixels of a 64 x 64 frame, x to the right and y downwards. Speeds are in pixels per frame.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache

import numpy as np

SIZE = 64
FRAMES = 9
FPS = 8

COLOURS: dict[str, tuple[int, int, int]] = {
    "red": (214, 40, 40),
    "yellow": (250, 214, 30),
    "green": (40, 170, 70),
    "blue": (40, 70, 220),
    "purple": (160, 50, 190),
    "white": (244, 244, 244),
}
GROUNDS: dict[str, tuple[int, int, int]] = {
    "sand": (206, 180, 136),
    "water": (112, 158, 170),
    "asphalt": (92, 92, 98),
    "night": (20, 22, 44),
}
# The range of the radius for each size, and the range of each speed.
SIZES: dict[str, tuple[float, float]] = {"small": (8.4, 9.0), "large": (10.9, 11.4)}
SPEEDS: dict[str, tuple[float, float]] = {"slowly": (0.8, 1.1), "quickly": (1.85, 2.05)}
DIRECTIONS: dict[str, tuple[int, int]] = {"left": (-1, 0), "right": (1, 0), "up": (0, -1), "down": (0, 1)}

#: The values of each factor. A scene that stands still has no speed: there `speed` is None.
FACTORS: dict[str, tuple[str, ...]] = {
    "count": ("one", "two"),
    "size": tuple(SIZES),
    "colour": tuple(COLOURS),
    "shape": ("circle", "square", "triangle", "cross"),
    "motion": ("still", *DIRECTIONS, "bouncing"),
    "speed": tuple(SPEEDS),
    "ground": tuple(GROUNDS),
}
#: The factors that a single image shows.
IMAGE_FACTORS = ("count", "size", "colour", "shape", "ground")

TURN = FRAMES // 2  # the frame at which a bouncing object turns back
MARGIN = 1.0  # minimum distance from an object to the frame's edge
GAP = 8.0  # distance between two objects; less if the frame is too small for it
OBJECT_TEXTURE = (0.32, 12.0)  # relative amplitude, period
GROUND_TEXTURE = 16.0  # amplitude in levels of 255
GROUND_PERIOD = 8  # the pixels that the teacher's autoencoder turns into one latent cell, so the ground encodes easily

# How far each shape reaches from its centroid: to either side, above, below. The unit is `Scene.radius`.
EXTENTS = {
    "circle": (1.0, 1.0, 1.0),
    "square": (0.8862, 0.8862, 0.8862),
    "triangle": (1.2533, 1.6711, 0.8355),  # isosceles, as wide as high
    "cross": (1.1890, 1.1890, 1.1890),
}


@dataclass(frozen=True)
class Scene:
    """One clip of the world.

    `factors` maps each name in FACTORS to its value.
    `radius` is that of a circle with an object's area, so all shapes with the same radius cover equally many pixels.
    `track` holds the centroids (x, y) of the objects, (FRAMES, objects, 2).
    """

    factors: Mapping[str, str | None]
    radius: float
    track: np.ndarray


def sample_scene(rng: np.random.Generator, stated: Mapping[str, str] | None = None) -> Scene:
    """Draw a scene with the stated factors; the others are uniform over their values.

    If a speed is stated, the scene does not stand still. Raises ValueError for an unknown or impossible factor.
    """
    stated = dict(stated or {})
    check_factors(stated)
    factors: dict[str, str | None] = {}
    for name, values in FACTORS.items():
        allowed = values
        if name == "motion" and "speed" in stated:
            allowed = tuple(value for value in values if value != "still")
        factors[name] = stated.get(name) or str(rng.choice(allowed))
    if factors["motion"] == "still":
        factors["speed"] = None
    radius = float(rng.uniform(*SIZES[str(factors["size"])]))
    return Scene(factors, radius, _place(rng, factors, radius))


def check_factors(stated: Mapping[str, str]) -> None:
    """Check stated factors. Raises ValueError for an unknown factor or value, and for a speed of a still scene."""
    for name, value in stated.items():
        if value not in FACTORS.get(name, ()):
            raise ValueError(f"the world has no {name} = {value!r}")
    if stated.get("motion") == "still" and "speed" in stated:
        raise ValueError("a scene that stands still has no speed")


def _place(rng: np.random.Generator, factors: Mapping[str, str | None], radius: float) -> np.ndarray:
    """Return a random track (FRAMES, objects, 2) that keeps the objects inside the frame."""
    path, axis = _path(rng, str(factors["motion"]), factors["speed"])
    side, above, below = (extent * radius for extent in EXTENTS[str(factors["shape"])])

    # Two objects follow the same path, next to each other along the axis.
    offsets = np.zeros((1, 2))
    if factors["count"] == "two":
        object_length = 2 * side if axis == 0 else above + below
        between_centres = object_length + min(GAP, SIZE - 2 * MARGIN - 2 * object_length)
        offsets = np.zeros((2, 2))
        offsets[:, axis] = (-between_centres / 2, between_centres / 2)
    track = path[:, None, :] + offsets[None]

    # Move the whole track by a random shift that keeps every object away from the edges.
    min_shift = MARGIN - track.min((0, 1)) + np.array([side, above])
    max_shift = SIZE - MARGIN - track.max((0, 1)) - np.array([side, below])
    # If the objects fill the frame, there is no room to choose, and the shift is min_shift.
    return track + rng.uniform(min_shift, np.maximum(min_shift, max_shift))


def _path(rng: np.random.Generator, motion: str, speed: str | None) -> tuple[np.ndarray, int]:
    """Return a random path (FRAMES, 2) from the origin, and the axis (0 for x, 1 for y) along which two objects stand.

    Two objects stand side by side, at right angles to their motion. A still scene has no `speed`, and a random axis.
    """
    time = np.arange(FRAMES, dtype=float)[:, None]
    random_axis = int(rng.integers(2))
    if speed is None:
        return np.zeros((FRAMES, 2)), random_axis
    pixels_per_frame = float(rng.uniform(*SPEEDS[speed]))
    if motion in DIRECTIONS:
        direction = np.array(DIRECTIONS[motion], dtype=float)
        is_horizontal = direction[0] != 0
        return pixels_per_frame * time * direction, (1 if is_horizontal else 0)
    # A bouncing object moves up or down until the frame TURN, and then back.
    y = rng.choice((-1, 1)) * pixels_per_frame * (abs(time - TURN) - TURN)
    return np.concatenate([np.zeros_like(time), y], axis=1), 0


@cache
def _grid() -> tuple[np.ndarray, np.ndarray]:
    """Return the x and y of each pixel's centre, both (SIZE, SIZE)."""
    centres = np.arange(SIZE, dtype=np.float32) + 0.5
    x, y = np.meshgrid(centres, centres)
    return x, y


@cache
def ground(name: str) -> np.ndarray:
    """Return the textured ground of this name, float32 (SIZE, SIZE, 3), from 0 to 255."""
    x, y = _grid()
    u, v = 2 * np.pi * x / GROUND_PERIOD, 2 * np.pi * y / GROUND_PERIOD
    wave = {
        "sand": np.sin(v + 1.2 * np.sin(u)),
        "water": np.sin(u + v) * np.cos(v),
        "asphalt": np.sin(2 * u + v) * np.sin(2 * v - u),
        "night": 2 * np.exp(2 * (np.cos(u) + np.cos(v) - 2)),
    }[name]
    return np.asarray(GROUNDS[name], np.float32) + GROUND_TEXTURE * wave[..., None].astype(np.float32)


def distance(shape: str, x: np.ndarray, y: np.ndarray, radius: float) -> np.ndarray:
    """Return the signed distance in pixels from points (x, y) to the outline of a shape that is centred at the origin.

    The distance is negative inside the shape. Near corners it is approximate, which is enough for antialiasing.
    """
    if shape == "circle":
        return np.hypot(x, y) - radius
    if shape == "square":
        return np.maximum(abs(x), abs(y)) - EXTENTS["square"][0] * radius
    if shape == "triangle":
        _, above, below = EXTENTS["triangle"]
        return np.maximum(y - below * radius, (2 * abs(x) - y - above * radius) / np.sqrt(5))
    if shape == "cross":
        arm, reach = 0.39633 * radius, EXTENTS["cross"][0] * radius
        ax, ay = abs(x), abs(y)
        return np.minimum(np.maximum(ax - reach, ay - arm), np.maximum(ax - arm, ay - reach))
    raise ValueError(f"the world has no shape {shape!r}; it has {', '.join(FACTORS['shape'])}")


def coverage(shape: str, centre: np.ndarray, radius: float) -> np.ndarray:
    """Return the share of each pixel that the shape covers, float32 (SIZE, SIZE) in [0, 1]."""
    x, y = _grid()
    return np.clip(0.5 - distance(shape, x - centre[0], y - centre[1], radius), 0, 1).astype(np.float32)


def render(scene: Scene, frames: int = FRAMES) -> np.ndarray:
    """Return the scene's first `frames` frames, uint8 (frames, SIZE, SIZE, 3), in RGB."""
    x, y = _grid()
    amplitude, period = OBJECT_TEXTURE
    k = 2 * np.pi / period
    colour = np.asarray(COLOURS[str(scene.factors["colour"])], np.float32)
    shape = str(scene.factors["shape"])
    video = np.empty((frames, SIZE, SIZE, 3), np.uint8)
    for i in range(frames):
        image = ground(str(scene.factors["ground"]))
        for centre in scene.track[i]:
            texture = 1 - amplitude * (0.5 + 0.5 * np.sin(k * (x - centre[0])) * np.sin(k * (y - centre[1])))
            cover = coverage(shape, centre, scene.radius)[..., None]
            image = image * (1 - cover) + cover * (colour * texture[..., None])
        video[i] = np.clip(np.rint(image), 0, 255)
    return video
