"""Defines the metrics of validation, and the limits within which a student's metrics should stay.

A run needs validation because the losses of distribution matching say little about the student. The teacher's metrics
are the "reference": a student is judged by the ratio of each metric to the teacher's. The run's metrics.jsonl has the
student's metrics under `probe/`, and the teacher's under `teacher/`.
"""

import math
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import pairwise

import numpy as np
import torch

from pdmd.distributed import processes
from pdmd.draw import Batch
from pdmd.plan import Phase, Plan
from pdmd.step import critic_errors, fresh_samples
from pdmd.trainees import Nets, nothing

#: One of the 255 steps between black and white. It keeps ratios finite for grey and uniform frames.
GREY_LEVEL = 1 / 255
#: A change of up to this many grey levels does not count as motion: an autoencoder makes still clips flicker that much.
FLICKER = 16
#: The floors of `motion` and `following` (see `Limits`). A teacher below its floor hardly moves, or hardly follows its
#: prompts, so a student cannot be blamed for having even less.
CLEAR_MOTION, CLEAR_FOLLOWING = 0.1 * GREY_LEVEL, 0.3
#: A difference from the teacher counts only if it exceeds this many standard errors (reports/gates/validation.md).
STANDARD_ERRORS = 1.5
#: A run logs the unit of `motion` with the teacher's metrics. It is a number, like every value in the log.
MOTION_IN = {"teacher/motion_in_pixels": 1}
#: The run warns if the critic's mean loss over LOSS_WINDOW steps grows to MAX_LOSS_GROWTH times its lowest value.
LOSS_WINDOW, MAX_LOSS_GROWTH = 8, 20.0
#: The metrics that every validation has.
REQUIRED_METRICS = ("distance", "motion", "colour", "contrast")


@dataclass(frozen=True)
class Limits:
    """The acceptable range of a metric's ratio to the teacher's, and the words of the warning if it leaves that range.

    label  the metric's name in the warning
    low    the lowest acceptable ratio; `below` says what the student may be doing if the ratio is lower
    high   the highest acceptable ratio; `above` says the same for a higher ratio
    floor  the smallest value of the teacher to divide by; `_ratio` raises a smaller value to this floor
    """

    label: str
    low: float
    below: str
    high: float = math.inf
    above: str = ""
    floor: float = GREY_LEVEL


#: The limits of each metric, which `ValidationMetrics` below defines. Two observations give a sense of scale:
#: - Training with SGTS (rollouts that stop after a random number of steps) keeps only about half of the motion, both on
#:   `pans` and in Phased DMD's paper. That is below the limit.
#: - Good students of `sprites` reach 1.44 times the colour, because they choose other scenes (the pictures in
#:   reports/paper at commit 9f7d2f62). That is within the limit.
LIMITS = {
    "distance": Limits("diversity", 0.6, "collapsing", 1.75, "adding grain"),
    "motion": Limits(
        "pixel change between frames", 0.6, "slowing down or blurring", 3.0, "flickering or adding grain", CLEAR_MOTION
    ),
    "colour": Limits("colour", 1 / 1.5, "too dark, too bright or pale", 1.5, "over-saturating or adding grain"),
    "contrast": Limits("contrast", 1 / 1.5, "too dark, too bright or foggy", 1.5, "over-saturating or adding grain"),
    "fidelity": Limits("prompt accuracy", 0.75, "ignoring its prompts"),
    "following": Limits("prompt following", 0.5, "ignoring its prompts", 1.5, "exaggerating CFG", CLEAR_FOLLOWING),
}
#: A student that exceeds the teacher in these metrics is not worse, as long as it stays within their limits.
WELCOME_GAINS = ("distance", "motion", "fidelity")


@dataclass(frozen=True)
class ValidationMetrics:
    """The metrics of a model's samples on the validation set.

    distance   diversity: the mean RMS distance between the latents of one prompt, in standard deviations
    motion     the mean change of a pixel from frame to frame, without flicker, from 0 to 1; 0 for images. Blur
               lowers it too, so users read "pixel change": their "motion" is the benchmark's optical flow
    colour     the mean difference between a pixel's largest and smallest channel, from 0 to 1
    contrast   the mean standard deviation of a frame's grey values, from 0 to 1
    fidelity   prompt accuracy: the share of the prompts' attributes that the samples show. It can only be read in the
               built-in test world, and is None elsewhere
    following  how well the samples follow their prompts, as the teacher judges it: 0 if they ignore them, 1 for the
               teacher's samples without CFG, and more with CFG
    errors     the standard errors of these metrics, by name
    """

    distance: float
    motion: float
    colour: float
    contrast: float
    fidelity: float | None
    following: float | None = None
    errors: Mapping[str, float] = field(default_factory=dict)

    @property
    def values(self) -> dict[str, float]:
        """The metrics that were measured, by name."""
        return {name: getattr(self, name) for name in LIMITS if getattr(self, name) is not None}

    def flat(self, prefix: str) -> dict[str, float]:
        """Return the metrics and their errors as a run logs them, under names such as "teacher/motion"."""
        errors = {f"{name}_error": error for name, error in self.errors.items()}
        return {f"{prefix}/{name}": value for name, value in (self.values | errors).items()}

    @staticmethod
    def read(row: Mapping[str, float], prefix: str) -> ValidationMetrics | None:
        """Return the metrics that `flat` has put into a row of the log; None if a required metric is missing."""
        try:
            distance, motion, colour, contrast = (row[f"{prefix}/{name}"] for name in REQUIRED_METRICS)
        except KeyError:
            return None
        fidelity, following = row.get(f"{prefix}/fidelity"), row.get(f"{prefix}/following")
        errors = {name: row[f"{prefix}/{name}_error"] for name in LIMITS if f"{prefix}/{name}_error" in row}
        return ValidationMetrics(distance, motion, colour, contrast, fidelity, following, errors)

    def ratios(self, reference: ValidationMetrics, clear_only: bool = False) -> dict[str, float]:
        """Return the ratio of each metric to the reference's, by name.

        `clear_only` leaves out a metric whose difference is so small that the choice of noise can explain it.
        """
        ratios = {}
        for name, value in self.values.items():
            if name not in reference.values:
                continue
            expected = reference.values[name]
            if clear_only and abs(value - expected) <= STANDARD_ERRORS * self._error_of_difference(name, reference):
                continue
            ratios[name] = _ratio(name, value, expected)
        return ratios

    def _error_of_difference(self, name: str, reference: ValidationMetrics) -> float:
        """Return the standard error of a metric's difference from the reference's value."""
        error = self.errors.get(name, 0.0)
        reference_error = reference.errors.get(name, error)  # if it is unknown, it is taken to be equally large
        return math.hypot(error, reference_error)

    def warnings(self, reference: ValidationMetrics) -> dict[str, str]:
        """Return, by name, a warning for each metric that clearly differs from the reference and leaves its limits."""
        warnings = {}
        for name, ratio in self.ratios(reference, clear_only=True).items():
            limits = LIMITS[name]
            if limits.low <= ratio <= limits.high:
                continue
            # The warning quotes the plain quotient, without the adjustments that `_ratio` makes for `following`.
            share = max(self.values[name], 0.0) / max(reference.values[name], limits.floor)
            if ratio < 1:
                amount, cause = f"{share:.0%} of", limits.below
            else:
                amount, cause = f"{share:.1f} times", limits.above
            warnings[name] = f"the {limits.label} is {amount} the teacher's; the student may be {cause}"
        return warnings

    def gap(self, reference: ValidationMetrics, clear_only: bool = False) -> float:
        """Return how far these metrics are from the reference's: the largest |log(ratio)|, or 0 if they all agree.

        WELCOME_GAINS within their limits do not count. `clear_only` is as in `ratios`.
        """
        gap = 0.0
        for name, ratio in self.ratios(reference, clear_only).items():
            is_welcome_gain = name in WELCOME_GAINS and 1 <= ratio <= LIMITS[name].high
            if not is_welcome_gain:
                log_ratio = math.log(max(ratio, GREY_LEVEL))
                gap = max(gap, abs(log_ratio))
        return gap


def _ratio(name: str, value: float, expected: float) -> float:
    """Return the student's `value` of a metric, divided by the teacher's `expected` value."""
    floor = LIMITS[name].floor
    if expected < floor:
        # The teacher's value is too small to divide by. With both values raised to the floor, the ratio is 1 unless the
        # student is above the floor.
        value, expected = max(value, floor), floor
    if name == "following":
        # The teacher scores 1 without CFG, and `expected` with CFG, say 2. A student anywhere between is fine, and gets
        # the ratio 1. Any other student is compared with the nearer end: 0.5 gets 0.5 / 1, and 3 gets 3 / 2.
        expected = float(np.clip(value, min(expected, 1.0), max(expected, 1.0)))
    return value / expected


def standard_error(values: np.ndarray) -> float:
    """Return the standard error of the mean of values (prompts, seeds), with the prompts fixed and the seeds random.

    A prompt with a NaN is left out.
    """
    values = values[np.isfinite(values).all(axis=1)]
    has_several_seeds = values.size > len(values)
    if not has_several_seeds:
        return 0.0
    return math.sqrt(values.var(axis=1, ddof=1).mean() / values.size)


def colour_and_contrast(pixels: np.ndarray) -> tuple[float, float]:
    """Return the colour and the contrast of uint8 pixels (n, frames, H, W, 3), both from 0 to 1.

    Colour is the mean difference between a pixel's largest and smallest channel. Contrast is the mean standard
    deviation of a frame's grey values. Frames are converted one at a time, because all clips in floating point would
    fill the memory.
    """
    colours, contrasts = [], []
    for frame in pixels.reshape(-1, *pixels.shape[-3:]):
        channels = np.ascontiguousarray(frame.transpose(2, 0, 1))  # numpy is slow along a short last axis
        colours.append(np.ptp(channels, axis=0).mean())
        contrasts.append(channels.mean(axis=0).std())
    return float(np.mean(colours) / 255), float(np.mean(contrasts) / 255)


def pixel_motion(clip: np.ndarray) -> float:
    """Return the motion of a uint8 clip (frames, H, W, 3), from 0 to 1. It is 0 for an image.

    The motion is the mean amount by which a pixel's change from one frame to the next exceeds FLICKER.
    """
    changes = []
    for frame, next_frame in pairwise(clip):
        change = np.abs(next_frame.astype(np.int16) - frame)
        changes.append(np.maximum(change - FLICKER, 0).mean())
    return float(np.mean(changes) / 255) if changes else 0.0


class CriticMonitor:
    """Detects that the critic diverges before its loss becomes infinite, and reports it once per training stage."""

    def __init__(self) -> None:
        self.losses = deque[float](maxlen=LOSS_WINDOW)
        self.lowest = math.inf  # the lowest mean of these recent losses so far
        self.growth = 1.0  # their current mean, divided by the lowest

    def diverges(self, loss: float) -> bool:
        """Record a step's critic loss, and return whether to warn now. The result is True at most once."""
        self.losses.append(loss)
        has_warned = self.growth > MAX_LOSS_GROWTH
        if len(self.losses) < LOSS_WINDOW or has_warned:
            return False
        mean = sum(self.losses) / LOSS_WINDOW
        self.lowest = min(self.lowest, mean)
        self.growth = mean / self.lowest if self.lowest > 0 else 1.0
        return self.growth > MAX_LOSS_GROWTH


@torch.no_grad()
def critic_lag(
    nets: Nets, plan: Plan, phase: Phase, batch: Batch, parts: int = 1, before_part: Callable[[], None] = nothing
) -> float:
    """Return how far the critic lags behind the student, as a mean over fresh samples on all ranks.

    The lag is the squared error of the critic's velocity against the velocity that the student's own estimate of x0
    implies (`loss.critic_gap`).

    The batch is split into `parts` micro-batches. `before_part` is called before each, and may raise to stop the run.
    """
    gaps = []
    for group, samples in fresh_samples(nets, plan, phase, batch, parts, before_part):
        with nets.teacher_on_device():
            for micro_batch, share, sample in zip(group.micro_batches, group.shares, samples, strict=True):
                _, gap = critic_errors(nets, plan, phase, micro_batch, sample)
                gaps.append(share * gap)
    return float(processes.mean(torch.stack(gaps).sum()))
