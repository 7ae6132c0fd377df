"""Health checks during training, because the losses of distribution matching say little about the student.

probe.py makes the samples that these figures describe.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, replace

import numpy as np
import torch

from pdmd.distributed import processes
from pdmd.draw import Batch
from pdmd.plan import Phase, Plan
from pdmd.step import fake_errors, fresh_samples
from pdmd.trainees import Networks, nothing

#: Below this share of the teacher's diversity the run prints a warning.
LEAST_DIVERSITY = 0.5
#: It warns of over-saturation above this many times the teacher's colour or contrast. Sound students of `sprites` reach
#: 1.44 times, because they choose other scenes (the pictures in reports/paper).
MOST_SATURATED = 1.5
#: One of the 255 steps between black and white. It keeps ratios finite for grey and even frames.
LEVEL = 1 / 255
#: The run also warns if F's loss, averaged over RECENT steps, grows to GROWN times its lowest such average.
RECENT, GROWN = 8, 20.0
#: The run warns if `following` falls below this share of the teacher's own, provided that the teacher's own is clear.
LEAST_FOLLOWING, CLEAR_FOLLOWING = 0.5, 0.3
#: The figures that every health check has.
ALWAYS = ("distance", "motion", "colour", "contrast")


@dataclass(frozen=True)
class ValidationMetrics:
    """`distance`: the mean RMS distance between the latents of one prompt, in standard deviations. `motion`: the RMS
    difference of consecutive latent frames; 0 for images. `colour` and `contrast`: see `colour_and_contrast`.
    `fidelity`: the share of attributes in the prompts that the samples show; None outside the embedded world.
    `following`: see `Probe.following`."""

    distance: float
    motion: float
    colour: float
    contrast: float
    fidelity: float | None
    following: float | None = None

    def flat(self, prefix: str) -> dict[str, float]:
        """The figures as a run logs them, by names such as "teacher/motion"."""
        return {f"{prefix}/{k}": v for k, v in asdict(self).items() if v is not None}

    @staticmethod
    def read(row: Mapping[str, float], prefix: str) -> ValidationMetrics | None:
        """Figures from a row of the log; None if it lacks some."""
        try:
            distance, motion, colour, contrast = (row[f"{prefix}/{name}"] for name in ALWAYS)
        except KeyError:
            return None
        optional = row.get(f"{prefix}/fidelity"), row.get(f"{prefix}/following")
        return ValidationMetrics(distance, motion, colour, contrast, *optional)

    def times(self, reference: ValidationMetrics) -> dict[str, float]:
        """How many times the reference's figures these are, by name. `following` can be negative and is left out."""
        mine, other = asdict(replace(self, following=None)), asdict(reference)
        return {name: (x + LEVEL) / (other[name] + LEVEL) for name, x in mine.items() if x is not None}

    def following_share(self, reference: ValidationMetrics) -> float:
        """`following` as a share of the reference's; 1 if it is not known, or if the reference's is not clear."""
        if self.following is None or reference.following is None or reference.following < CLEAR_FOLLOWING:
            return 1.0
        return self.following / reference.following

    def ignores_prompts(self, reference: ValidationMetrics) -> bool:
        """Whether these samples follow their prompts far less than the reference's do."""
        return self.following_share(reference) < LEAST_FOLLOWING

    def saturation(self, reference: ValidationMetrics) -> float:
        """How many times the reference's colour or contrast these have, whichever is more."""
        times = self.times(reference)
        return max(times["colour"], times["contrast"])

    def gap(self, reference: ValidationMetrics) -> float:
        """How far these figures are from the reference's: |log| of the ratio that is farthest from 1. `following`
        counts only if it falls short."""
        gaps = [abs(math.log(ratio)) for ratio in self.times(reference).values()]
        return max(*gaps, -math.log(max(self.following_share(reference), LEVEL)))


def colour_and_contrast(pixels: np.ndarray) -> tuple[float, float]:
    """Of uint8 pixels (n, frames, H, W, 3), both from 0 to 1: the mean difference between the largest and the smallest
    channel of a pixel, and the mean standard deviation of the grey values in a frame. One frame at a time: all clips
    as floating-point numbers would fill the memory."""
    frames = pixels.reshape(-1, *pixels.shape[-3:])
    colour = np.mean([np.ptp(frame, axis=-1).mean() for frame in frames])
    return float(colour / 255), float(np.mean([frame.mean(-1).std() for frame in frames]) / 255)


class CriticMonitor:
    """Notices that F diverges before its loss becomes infinite, and reports it once. Each stage needs a new one."""

    def __init__(self) -> None:
        self.losses, self.lowest = deque[float](maxlen=RECENT), math.inf
        self.growth = 1.0  # of the loss over its least

    def diverges(self, loss: float) -> bool:
        """Whether to warn after a step with this loss."""
        self.losses.append(loss)
        if len(self.losses) < RECENT or self.growth > GROWN:
            return False
        mean = sum(self.losses) / RECENT
        self.lowest = min(self.lowest, mean)
        self.growth = mean / self.lowest if self.lowest > 0 else 1.0
        return self.growth > GROWN


@torch.no_grad()
def critic_lag(
    nets: Networks, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: Callable[[], None] = nothing
) -> float:
    """`fake_gap` on fresh samples of the student: how far F lags behind it."""
    gaps = []
    for group, samples in fresh_samples(nets, plan, phase, batch, parts, before_part):
        with nets.teacher_on_device():
            for part, share, sample in zip(group.parts, group.shares, samples, strict=True):
                gaps.append(share * fake_errors(nets, plan, phase, part, sample)[1])
    return float(processes.mean(torch.stack(gaps).sum()))
