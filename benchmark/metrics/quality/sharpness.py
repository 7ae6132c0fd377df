"""Sharpness says how much fine detail a sample has. It needs no network.

It differs so much between scenes that it only means something when a student is compared with its base model.

Take the mean squared difference between grey pixels that are 2 apart, and subtract that of pixels that are 1 apart.
This growth is a frame's value. Black bars are cut off first, since their edges are equally sharp in any picture.

Grain adds the same at both distances, so it neither hides blur nor counts as detail. Lower contrast does lower the
value, which is how fog shows in small or enlarged images.
"""

import math

import cv2
import numpy as np

from ..common.arithmetic import squared_difference
from ..common.bars import between_bars
from ..common.inputs import SampleView
from ..common.spec import UNFINISHED, MetricSpec, bounded

#: A blank frame has this value, so that ratios stay finite.
MIN_SHARPNESS = 0.25
#: In pure noise, the growth is 0 up to chance. So a frame's value is at least this share of the difference at 1 pixel.
NOISE_SHARE = 0.1
#: Frames with no pixel above this level are skipped, because a fade from black would hide the other frames' blur.
BLACK = 8
#: The column of items.csv that marks the samples from which bars were cut off.
HAS_BARS = "black_bars"


def frame_sharpness(frame: np.ndarray) -> float:
    """Return the sharpness of a frame, uint8 (H, W, 3), in squared grey levels."""
    if min(frame.shape[:2]) <= 2:
        return MIN_SHARPNESS
    grey = cv2.cvtColor(np.ascontiguousarray(frame), cv2.COLOR_RGB2GRAY)
    near, far = squared_difference(grey, 1), squared_difference(grey, 2)
    return max(far - near, NOISE_SHARE * near, MIN_SHARPNESS)


def sharpness(sample: SampleView) -> float:
    """Return the sharpness of the least sharp frame, because few-step clips often fall apart at their ends.

    SPEC asks for the key frames, so the sample has only its first, middle and last frame.
    """
    values = []
    for frame in sample.frames:
        if frame.max() > BLACK:
            picture = frame[between_bars(frame)]
            values.append(frame_sharpness(picture))
            if picture.shape != frame.shape:
                sample.facts[HAS_BARS] = 1
    return min(values, default=MIN_SHARPNESS)


SPEC = MetricSpec(
    unit="squared grey levels",
    direction="higher",
    better="sharper",
    worse="less sharp",
    interval=bounded(0, math.inf),
    scale="ratio",
    when_low="frames are blurred, foggy or low in contrast",
    of_sample=sharpness,
    key_frames=True,
    version=2,
    diagnosis=UNFINISHED,
    # A model that is clearly more than 3.5 times as sharp as its base may owe that to artefacts, so the comparison is
    # undecided. Models without such faults reach a factor of 3.2 in reports/real.
    max_sound_rise=3.5,
)
