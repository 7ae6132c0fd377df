"""Clips of real sizes whose flow is known. The pictures are "dead leaves": shapes of every size over one another, some
with texture and some without, which have the statistics of photographs (Lee et al., 2001)."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import cv2
import numpy as np

FRAMES, FPS = 9, 8
KINDS = ("object", "flat object", "camera", "camera, half sky", "object and camera")
SPEEDS = {"slow": 0.001, "walking": 0.004, "quick": 0.015, "rushing": 0.04}  # short sides a frame
SKY = (120, 160, 220)


@dataclass(frozen=True)
class Layer:
    """A picture, float32 (h, w, 3 or 4), whose centre is at `start` in frame 0 and goes `shift` pixels a frame. It
    grows by `growth` and turns by `turn` a frame."""

    picture: np.ndarray
    start: np.ndarray
    shift: np.ndarray
    growth: float
    turn: float

    def matrix(self, frame: int) -> np.ndarray:
        """Affine (3, 3), from pixels of the picture to pixels of a frame."""
        matrix = np.eye(3)
        matrix[:2] = cv2.getRotationMatrix2D((0, 0), np.degrees(frame * self.turn), float(np.exp(frame * self.growth)))
        centre = np.array(self.picture.shape[1::-1]) / 2 - 0.5
        matrix[:2, 2] = self.start + frame * self.shift - matrix[:2, :2] @ centre
        return matrix

    def draw(self, frame: int, size: tuple[int, int]) -> np.ndarray:
        border = cv2.BORDER_CONSTANT if self.picture.shape[2] == 4 else cv2.BORDER_REFLECT
        return cv2.warpAffine(
            self.picture, self.matrix(frame)[:2], size[::-1], flags=cv2.INTER_CUBIC, borderMode=border
        )

    def flow(self, frame: int, size: tuple[int, int]) -> np.ndarray:
        """Where the layer's points in this frame go until the next, (H, W, 2) in pixels."""
        move = self.matrix(frame + 1) @ np.linalg.inv(self.matrix(frame)) - np.eye(3)
        y, x = np.mgrid[: size[0], : size[1]].astype(np.float32)
        return np.stack([a * x + b * y + c for a, b, c in move[:2]], axis=-1).astype(np.float32)


def leaves(rng: np.random.Generator, height: int, width: int, count: int = 400) -> np.ndarray:
    """A picture of overlapping ovals and boxes, float32 (height, width, 3). A third of them have no texture."""
    noise = np.zeros((height, width), np.float32)
    for octave in range(1, 8):
        coarse = rng.normal(size=(max(2, height >> octave), max(2, width >> octave))).astype(np.float32)
        noise += cv2.resize(coarse, (width, height), interpolation=cv2.INTER_CUBIC) * 2 ** (octave / 2)
    noise = noise[..., None] / noise.std()
    picture = np.full((height, width, 3), rng.uniform(40, 215, 3), np.float32)
    for _ in range(count):
        radius = min(height, width) * rng.uniform(0.25, 0.75) * 0.03 / (0.03 + 0.97 * rng.random())
        centre, sides = rng.uniform(0, 1, 2) * (width, height), 2 * radius * rng.uniform(0.4, 1, 2)
        (left, top), (right, bottom) = np.maximum(centre - radius - 2, 0).astype(int), (centre + radius + 3).astype(int)
        here = np.s_[top:bottom, left:right]
        mask = np.zeros(picture[here].shape[:2], np.uint8)
        box = (tuple(centre - (left, top)), tuple(sides), rng.uniform(0, 180))
        if rng.random() < 0.6:
            cv2.ellipse(mask, box, 255, -1, cv2.LINE_AA)
        else:
            cv2.fillPoly(mask, [cv2.boxPoints(box).astype(np.int32)], 255, cv2.LINE_AA)
        contrast = 0 if rng.random() < 0.3 else rng.uniform(2, 25)
        leaf = rng.uniform(10, 245, 3) + contrast * noise[here]
        picture[here] += (leaf - picture[here]) * (mask / np.float32(255))[..., None]
    return picture.clip(0, 255)


def scene(kind: str, speed: str, size: tuple[int, int], seed: int) -> list[Layer]:
    """The layers of a clip, from back to front."""
    rng = np.random.default_rng([KINDS.index(kind), list(SPEEDS).index(speed), seed])
    short = min(size)
    pixels = SPEEDS[speed] * rng.uniform(0.7, 1.4) * short
    margin = int(FRAMES * pixels + 0.15 * short)
    ground = leaves(rng, size[0] + 2 * margin, size[1] + 2 * margin)
    if "sky" in kind:
        ground[: len(ground) // 2] = np.add(SKY, np.linspace(0, 30, len(ground) // 2)[:, None, None])
    moves = pixels * {"object": 0, "flat object": 0, "object and camera": 0.5}.get(kind, 1)
    layers = [_moving(rng, ground, np.array(size[::-1]) / 2, moves)]
    for _ in range(rng.integers(1, 3) if "object" in kind else 0):
        height, width = (short * rng.uniform(0.2, 0.6, 2)).astype(int).tolist()
        thing = leaves(rng, height, width, 60)
        if kind == "flat object":
            thing[:] = rng.uniform(20, 235, 3)
        outline = np.zeros((height, width), np.uint8)
        cv2.ellipse(outline, ((width / 2, height / 2), (width - 6, height - 6), 0), 255, -1, cv2.LINE_AA)
        picture = np.dstack([thing, outline.astype(np.float32)])
        layers.append(_moving(rng, picture, size[::-1] * rng.uniform(0.3, 0.7, 2), pixels * rng.uniform(0.6, 1.2)))
    return layers


def _moving(rng: np.random.Generator, picture: np.ndarray, middle: np.ndarray, pixels: float) -> Layer:
    """A layer that is at `middle` halfway through the clip and moves by roughly `pixels` a frame."""
    angle, (shift, growth, turn) = rng.uniform(0, 2 * np.pi), rng.dirichlet([4, 1, 1]) * pixels
    way = shift * np.array([np.cos(angle), np.sin(angle)])
    short = min(picture.shape[:2])
    return Layer(picture, middle - FRAMES / 2 * way, way, 2 * growth / short, 2 * turn / short)


def grainy(frames: Sequence[np.ndarray], strength: float, rng: np.random.Generator) -> np.ndarray:
    """The frames (H, W, 3) with film grain, new in each and about two pixels wide. `strength` is its standard
    deviation."""
    grained = []
    for frame in frames:
        grain = cv2.GaussianBlur(rng.normal(size=frame.shape[:2]), (0, 0), 1)[..., None]
        grained.append((frame + strength / grain.std() * grain).clip(0, 255).round().astype(np.uint8))
    return np.stack(grained)


def render(layers: Sequence[Layer], size: tuple[int, int]) -> Iterator[tuple[np.ndarray, np.ndarray]]:
    """Each frame, uint8 (H, W, 3), with the flow (H, W, 2) to the next."""
    for frame in range(FRAMES):
        picture, flow = layers[0].draw(frame, size), layers[0].flow(frame, size)
        for layer in layers[1:]:
            drawn = layer.draw(frame, size)
            cover = drawn[..., 3:].clip(0, 255) / 255
            picture += (drawn[..., :3] - picture) * cover
            flow = np.where(cover > 0.5, layer.flow(frame, size), flow)
        yield picture.clip(0, 255).round().astype(np.uint8), flow
