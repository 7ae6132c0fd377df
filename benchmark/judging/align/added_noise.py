"""Measures a clip's motion again with noise added to it, so that it can be compared with a grainy clip.

equal_noise.py chooses the clips. The values go into the cache of scores, so a second comparison costs nothing.
"""

from collections.abc import Iterator
from itertools import cycle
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

#: The most noise, in grey levels (SD), that may remain in the frames once DIS has `halved` their size. At 8 to 10, DIS
#: misses up to four fifths of the motion.
MAX_NOISE_LEVELS = 5
#: This many noise images are used in rotation, so that consecutive frames never share their noise.
NOISE_IMAGES = 3
MEASURES = {FLOW: mean_flow, SUBJECT_MOTION: subject_motion}


def measure_with_noise(metric: str, path: Path, size: Size, noise: float, estimator: FlowEstimator) -> float:
    """Return one of MEASURES of a clip with added `noise`, in grey levels (SD).

    Raises OSError or UserError if the flow cannot be measured.
    """
    measure = MEASURES[metric]
    # The cache's key has all that the value depends on. Its one column is called "flow" for both metrics.
    versions = {} if metric == FLOW else {metric: spec(metric).version}
    scores = cache.ScoreCache({"flow": estimator.provenance(), "noise": noise}, versions)
    cache_file = scores.named([digest(path), size], {path: file_state(path)})
    if row := cache.read(cache_file):
        return float(row["flow"])
    flow = read_through(path, lambda clip: measure(NoisyFrames(clip, noise), estimator), moving=True, size=size)
    cache.write(cache_file, {"flow": flow})
    return flow


class NoisyFrames:
    """A clip's frames with added `noise`, in grey levels (SD), the same for red, green and blue. Iterating raises
    UserError if the noise is too strong for DIS to see the motion."""

    def __init__(self, frames: Frames, noise: float) -> None:
        self.frames, self.noise = frames, noise

    def __len__(self) -> int:
        return len(self.frames)

    def __iter__(self) -> Iterator[np.ndarray]:
        rng = np.random.default_rng(0)
        grains: list[np.ndarray] = []
        for grain_index, frame in zip(cycle(range(NOISE_IMAGES)), self.frames, strict=False):
            if len(grains) < NOISE_IMAGES:
                grain = rng.normal(0, self.noise, frame.shape[:2]).astype(np.float32)
                if halved(grain).std() > MAX_NOISE_LEVELS:
                    raise UserError("noise hides the motion")
                grains.append(cv2.merge([grain.round().astype(np.int16)] * 3))
            yield cv2.add(frame, grains[grain_index], dtype=cv2.CV_8U)
