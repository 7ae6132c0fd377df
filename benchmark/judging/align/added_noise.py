"""Measures a clip's motion again with noise added to it, so that it can be compared with a grainy clip.

equal_noise.py chooses the clips, and only does so if DIS is the estimator: a comparison does not load RAFT's network.
The values go into the cache of scores, so a second comparison costs nothing.
"""

from collections.abc import Iterator
from pathlib import Path

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.io.checksums import digest, file_state
from pdmd.media import Frames, Size, read_through

from ...features.dis import halved
from ...features.estimators import FlowEstimator
from ...metrics.table import FLOW, SUBJECT_MOTION, spec
from ...scoring import cache
from ...scoring.single_metric import mean_flow, subject_motion

#: DIS first shrinks large frames (`halved`), which averages some noise away. This is the most noise, in grey levels
#: (SD), that may remain after that. At 8 to 10, DIS misses up to four fifths of the motion.
MAX_NOISE_LEVELS = 5
#: This many noise images are used in rotation, so that consecutive frames never share their noise.
NOISE_IMAGES = 3
MEASURES = {FLOW: mean_flow, SUBJECT_MOTION: subject_motion}


def measure_with_noise(metric: str, path: Path, size: Size, noise: float, estimator: FlowEstimator) -> float:
    """Return a clip's `metric`, one of MEASURES, at this `size` and with added `noise`, in grey levels (SD).

    Raises OSError or UserError if the flow cannot be measured.
    """
    scores = cache.ScoreCache({"flow": estimator.provenance(), "noise": noise}, versions={metric: spec(metric).version})
    cache_file = scores.named([digest(path), size], {path: file_state(path)})
    if cached := cache.read(cache_file):
        return float(cached["flow"])  # the entry has this name for either metric

    def measure(frames: Frames) -> float:
        return MEASURES[metric](NoisyFrames(frames, noise), estimator)

    # `moving` reads a WebP of one frame as a clip that stands still, as the benchmark did, and not as an image.
    motion = read_through(path, measure, moving=True, size=size)
    cache.write(cache_file, {"flow": motion})
    return motion


class NoisyFrames:
    """A clip's frames with added `noise`, in grey levels (SD), the same for red, green and blue. Iterating raises
    UserError if the noise is too strong for DIS to see the motion."""

    def __init__(self, frames: Frames, noise: float) -> None:
        self.frames, self.noise = frames, noise

    def __len__(self) -> int:
        return len(self.frames)

    def __iter__(self) -> Iterator[np.ndarray]:
        rng = np.random.default_rng(0)
        noise_images: list[np.ndarray] = []  # made when the first frames arrive, which give their size
        for index, frame in enumerate(self.frames):
            if index < NOISE_IMAGES:
                grey = rng.normal(0, self.noise, frame.shape[:2]).astype(np.float32)
                if halved(grey).std() > MAX_NOISE_LEVELS:
                    raise UserError("noise hides the motion")
                noise_images.append(cv2.merge([grey.round().astype(np.int16)] * 3))
            yield cv2.add(frame, noise_images[index % NOISE_IMAGES], dtype=cv2.CV_8U)  # clips to 0..255
