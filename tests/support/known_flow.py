"""Tracking shots whose true optical flow is known, and a stand-in for RAFT that returns it."""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from pdmd.benchmark.features.estimators import Network
from pdmd.benchmark.metrics.common.inputs import PairFlow
from pdmd.media.writing import LOSSLESS, write_video
from tests.support.moving_subjects import picture

WIDTH, HEIGHT, FPS = 192, 128, 16
#: RAFT reports tens of pixels a frame where it has nothing to follow.
GUESS = 20.0, -12.0


@dataclass(frozen=True)
class TrackingShot:
    """A camera that keeps a round subject in the middle of the frame, while the ground passes by.

    speed      the ground's speed, in pixels a frame
    heading    its direction in radians, with 0 to the right
    contrast   the ground's contrast, as a share of the photograph's
    shade      the subject's grey level; None for no subject
    shutter    for which share of a frame's time the shutter is open, which blurs the ground along its path
    ripples    the strength of a pattern on the ground that is partly new in each frame, as on water, in grey levels
    grain      a standard deviation in grey levels
    """

    speed: float = 8.0
    heading: float = 0.0
    contrast: float = 1.0
    shade: float | None = 0.0
    shutter: float = 0.0
    ripples: float = 0.0
    grain: float = 0.0
    frames: int = 3

    def clip(self, scene: int) -> np.ndarray:
        """Return the frames of one of many scenes, uint8 (F, H, W, 3)."""
        rng = np.random.default_rng(scene)
        ground = 110 + self.contrast * (picture(scene, (WIDTH, HEIGHT)) - 110)
        skin = (self.shade or 0) + 0.15 * picture(scene + 3, (WIDTH, HEIGHT))
        waves = _blobs(rng)
        frames = []
        for time in range(self.frames):
            waves = 0.7 * waves + 0.7 * _blobs(rng)  # half of the pattern's variance is new
            exposure = time + self.shutter * np.linspace(0, 1, 9 if self.shutter else 1)
            frame = np.mean([self._moved(ground + self.ripples * waves, scene, moment) for moment in exposure], axis=0)
            frame = np.where(self._subject(), skin, frame) + rng.normal(0, self.grain, (HEIGHT, WIDTH, 1))
            frames.append(frame.round().clip(0, 255).astype(np.uint8))
        return np.stack(frames)

    def flow(self, scene: int) -> np.ndarray:
        """Return the true flow from any frame of a scene to the next, float32 (H, W, 2)."""
        return np.where(self._subject(), 0, self._velocity(scene)).astype(np.float32)

    def _velocity(self, scene: int) -> np.ndarray:
        return self.speed * (1 + scene / 50) * np.array([np.cos(self.heading), np.sin(self.heading)])

    def _moved(self, ground: np.ndarray, scene: int, time: float) -> np.ndarray:
        move = np.column_stack([np.eye(2), time * self._velocity(scene)])
        return cv2.warpAffine(ground, move, (WIDTH, HEIGHT), flags=cv2.INTER_CUBIC, borderMode=cv2.BORDER_REFLECT)

    def _subject(self) -> np.ndarray:
        """Return which pixels show the subject, bool (H, W, 1)."""
        y, x = np.indices((HEIGHT, WIDTH, 1))[:2]
        return (np.hypot(x - WIDTH / 2, y - HEIGHT / 2) < 26) & (self.shade is not None)


def _blobs(rng: np.random.Generator) -> np.ndarray:
    """Return grey noise (H, W, 1) in blobs that are 16 pixels wide and 4 high."""
    coarse = rng.normal(size=(HEIGHT // 4, WIDTH // 16))
    return cv2.resize(coarse, (WIDTH, HEIGHT), interpolation=cv2.INTER_CUBIC)[..., None]


class TrueFlow(Network):
    """Stands in for RAFT. It returns the true flow of the clips that it was told of, and a GUESS for any other clip.

    Call it like the class `Raft`, to give it a file of weights. `clips_measured` counts its work.
    """

    suffix = ""
    guesses_on_blank_frames = True

    def __init__(self) -> None:
        self.flow_by_first_frames: dict[bytes, np.ndarray] = {}
        self.clips_measured = 0

    def __call__(self, weights: Path, device: str = "cpu") -> TrueFlow:
        self.path, self.device = weights, device
        self.digest = hashlib.sha256(weights.read_bytes()).hexdigest()
        return self

    def film(self, shot: TrackingShot, scene: int) -> np.ndarray:
        """Return a clip, and remember its flow."""
        frames = shot.clip(scene)
        self.flow_by_first_frames[frames[:2].tobytes()] = shot.flow(scene)
        return frames

    def write(self, shot: TrackingShot, folder: Path, scenes: int = 6) -> Path:
        folder.mkdir(parents=True)
        for scene in range(scenes):
            write_video(folder / f"scene{scene:02}.mkv", self.film(shot, scene), FPS, LOSSLESS)
        return folder

    def label(self, height: int, width: int) -> str:
        return "the true flow"

    def provenance(self) -> dict[str, Any]:
        return self.record("raft_large")

    def pairs(self, frames: Iterable[np.ndarray], interval: int = 1) -> Iterator[PairFlow]:
        clip = np.stack(list(frames))
        self.clips_measured += 1
        guess = np.full((*clip.shape[1:3], 2), GUESS, np.float32)
        flow = self.flow_by_first_frames.get(clip[:2].tobytes(), guess)
        for number in range(1, len(clip)):
            yield PairFlow(flow, flow)
            if interval > 1 and number % interval == 0:
                yield PairFlow(interval * flow, interval * flow, interval)
