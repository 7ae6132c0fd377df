"""The metrics of validation, which is needed because the losses of distribution matching say little about the student.

validation_set.py generates the samples. metrics.jsonl has the student's metrics under `probe/`, and the teacher's under
`teacher/`.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, replace
from itertools import pairwise

import numpy as np
import torch

from pdmd.distributed import processes
from pdmd.draw import Batch
from pdmd.plan import Phase, Plan
from pdmd.step import critic_errors, fresh_samples
from pdmd.trainees import Nets, nothing

#: Below this share of the teacher's diversity the run prints a warning.
MIN_DIVERSITY = 0.5
#: The run warns of over-saturation above this many times the teacher's colour or contrast. Good students of `sprites`
#: reach 1.44 times, because they choose other scenes (the pictures in reports/paper).
MAX_SATURATION = 1.5
#: One of the 255 steps between black and white. It keeps ratios finite for grey and uniform frames.
GREY_LEVEL = 1 / 255
#: A change of a pixel by up to this many grey levels is no motion: an autoencoder makes a still clip flicker that much.
FLICKER = 16
#: The run warns if `motion` falls below MIN_MOTION times the teacher's, provided that the teacher's reaches
#: CLEAR_MOTION. SGTS keeps less than half of it, on `pans` and in Phased DMD's paper.
MIN_MOTION, CLEAR_MOTION = 0.6, 0.1 * GREY_LEVEL
#: Marks the row of the teacher's metrics. Up to version 0.4.0, `motion` was measured in latents, and it had no mark.
#: The mark is a number, like every value in the log. Version 0.5.0 wrote MOTION_IN_AS_TEXT.
MOTION_IN, MOTION_IN_AS_TEXT = {"teacher/motion_in_pixels": 1}, {"teacher/motion_in": "pixels"}
#: The run warns if the critic's mean loss over LOSS_WINDOW steps grows to MAX_LOSS_GROWTH times its lowest value.
LOSS_WINDOW, MAX_LOSS_GROWTH = 8, 20.0
#: The run warns if `following` falls below MIN_FOLLOWING times the teacher's, provided that the teacher's reaches
#: CLEAR_FOLLOWING.
MIN_FOLLOWING, CLEAR_FOLLOWING = 0.5, 0.3
#: The metrics that every validation has.
REQUIRED_METRICS = ("distance", "motion", "colour", "contrast")


@dataclass(frozen=True)
class ValidationMetrics:
    """The metrics of a model's samples on the validation set.

    distance   diversity: the mean RMS distance between the latents of one prompt, in standard deviations
    motion     the mean change of a pixel from frame to frame, without flicker, from 0 to 1; 0 for images
    colour     the mean difference between a pixel's largest and smallest channel, from 0 to 1
    contrast   the mean standard deviation of a frame's grey values, from 0 to 1
    fidelity   the share of the prompts' attributes that the samples show; None outside the built-in world
    following  how well the samples follow their prompts by the teacher's judgement; 0 if they ignore them
    """

    distance: float
    motion: float
    colour: float
    contrast: float
    fidelity: float | None
    following: float | None = None

    def flat(self, prefix: str) -> dict[str, float]:
        """The metrics as a run logs them, with names such as "teacher/motion"."""
        return {f"{prefix}/{k}": v for k, v in asdict(self).items() if v is not None}

    @staticmethod
    def read(row: Mapping[str, float], prefix: str) -> ValidationMetrics | None:
        """The metrics in a row of the log; None if a required metric is missing, or if motion is that of latents."""
        try:
            distance, motion, colour, contrast = (row[f"{prefix}/{name}"] for name in REQUIRED_METRICS)
        except KeyError:
            return None
        in_pixels = any(mark.items() <= row.items() for mark in (MOTION_IN, MOTION_IN_AS_TEXT))
        if motion and not in_pixels:
            return None
        optional = row.get(f"{prefix}/fidelity"), row.get(f"{prefix}/following")
        return ValidationMetrics(distance, motion, colour, contrast, *optional)

    def times(self, reference: ValidationMetrics) -> dict[str, float]:
        """The ratio of each metric to the reference's, by name. `following` can be negative and is left out."""
        values, reference_values = asdict(replace(self, following=None)), asdict(reference)
        return {
            name: (x + GREY_LEVEL) / (reference_values[name] + GREY_LEVEL)
            for name, x in values.items()
            if x is not None
        }

    def following_share(self, reference: ValidationMetrics) -> float:
        """`following` as a share of the reference's; 1 if either is unknown, or if the reference's is too low to judge
        by."""
        if self.following is None or reference.following is None or reference.following < CLEAR_FOLLOWING:
            return 1.0
        return self.following / reference.following

    def motion_share(self, reference: ValidationMetrics) -> float:
        """`motion` as a share of the reference's; 1 if the reference hardly moves."""
        return self.motion / reference.motion if reference.motion >= CLEAR_MOTION else 1.0

    def ignores_prompts(self, reference: ValidationMetrics) -> bool:
        """Whether these samples follow their prompts far less than the reference's do."""
        return self.following_share(reference) < MIN_FOLLOWING

    def saturation(self, reference: ValidationMetrics) -> float:
        """The ratio to the reference's colour or to its contrast, whichever is larger."""
        times = self.times(reference)
        return max(times["colour"], times["contrast"])

    def gap(self, reference: ValidationMetrics) -> float:
        """How far these metrics are from the reference's: |log| of the ratio that is farthest from 1. `following`
        counts only if it is lower than the reference's."""
        gaps = [abs(math.log(ratio)) for ratio in self.times(reference).values()]
        return max(*gaps, -math.log(max(self.following_share(reference), GREY_LEVEL)))


def colour_and_contrast(pixels: np.ndarray) -> tuple[float, float]:
    """The colour and the contrast of uint8 pixels (n, frames, H, W, 3), both from 0 to 1.

    Colour is the mean difference between a pixel's largest and smallest channel. Contrast is the mean standard
    deviation of a frame's grey values. Frames are converted one at a time, because all clips in floating point would
    fill the memory.
    """
    frames = pixels.reshape(-1, *pixels.shape[-3:])
    colour = np.mean([np.ptp(frame, axis=-1).mean() for frame in frames])
    return float(colour / 255), float(np.mean([frame.mean(-1).std() for frame in frames]) / 255)


def pixel_motion(clip: np.ndarray) -> float:
    """The motion of a uint8 clip (frames, H, W, 3), from 0 to 1: the mean of how much more than FLICKER a pixel changes
    from one frame to the next. It is 0 for an image."""
    changes = []
    for frame, following in pairwise(clip):
        change = np.abs(following.astype(np.int16) - frame)
        changes.append(np.maximum(change - FLICKER, 0).mean())
    return float(np.mean(changes) / 255) if changes else 0.0


class CriticMonitor:
    """Detects that the critic diverges before its loss becomes infinite, and reports it once per stage."""

    def __init__(self) -> None:
        self.losses, self.lowest = deque[float](maxlen=LOSS_WINDOW), math.inf
        self.growth = 1.0  # the ratio of the recent loss to the lowest

    def diverges(self, loss: float) -> bool:
        """Whether to warn after a step with this loss."""
        self.losses.append(loss)
        if len(self.losses) < LOSS_WINDOW or self.growth > MAX_LOSS_GROWTH:
            return False
        mean = sum(self.losses) / LOSS_WINDOW
        self.lowest = min(self.lowest, mean)
        self.growth = mean / self.lowest if self.lowest > 0 else 1.0
        return self.growth > MAX_LOSS_GROWTH


@torch.no_grad()
def critic_lag(
    nets: Nets, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: Callable[[], None] = nothing
) -> float:
    """How far the critic lags behind the student: its mean `critic_gap` on fresh samples, over all ranks."""
    gaps = []
    for group, samples in fresh_samples(nets, plan, phase, batch, parts, before_part):
        with nets.teacher_on_device():
            for micro_batch, share, sample in zip(group.micro_batches, group.shares, samples, strict=True):
                gaps.append(share * critic_errors(nets, plan, phase, micro_batch, sample)[1])
    return float(processes.mean(torch.stack(gaps).sum()))
