"""Checks one pair of samples, and puts its outcome into words."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import numpy as np

from pdmd.errors import UserError, check_known
from pdmd.media import Clip, Frames
from pdmd.media.picture import check_picture

from ..artefacts.differences import Differences, at_size_of, differences_of
from ..artefacts.faults import FAULTS, MISSING, REDRAWN, SCENE, SOFT, UNREADABLE, Fault, names_of_causes
from ..artefacts.same_sample import CERTAIN, Damage, is_clean_redraw, rank_of
from ..judging.checks import FAILED, PASSED, Check
from ..metrics.quality.to_base import LPIPS_TO_BASE, PAIR_METRICS, PSNR, SSIM, psnr, ssim
from ..samples.frame_format import FrameFormat, frame_format
from ..samples.matching.file_names import listed
from ..scoring.python_inputs import measure_clip
from ..scoring.workers import FramesWithProgress, TaskProgress
from .lossy import damage_beyond_compression

if TYPE_CHECKING:
    from ..features.lpips import Lpips

T = TypeVar("T")
NAMED_CAUSES = 2  # in a pair's line; a longer list would hide the cause


@dataclass(frozen=True)
class Rule:
    """How pairs are checked. `tolerance` multiplies all limits, and the causes in `allow` may pass. With `has_metrics`,
    each pair gets its PSNR and SSIM, and its LPIPS by the network `lpips`. `limits` gate these metrics."""

    tolerance: float = 1.0
    allow: Sequence[str] = ()
    has_metrics: bool = False
    lpips: Lpips | None = None
    limits: Mapping[str, float] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if not (math.isfinite(self.tolerance) and self.tolerance >= 1 / CERTAIN):
            raise UserError(f"the tolerance {self.tolerance:g} is out of range; give {1 / CERTAIN} or more, such as 2")
        causes = names_of_causes()
        for name in self.allow:
            check_known(f"there is no cause {name!r} to allow", name, causes)
        object.__setattr__(self, "allow", tuple(causes[name] for name in self.allow))  # without synonyms


@dataclass(frozen=True)
class Pair:
    """Two samples, each a path or uint8 (frames, H, W, 3). `new` is None if it is missing or has a `problem`."""

    name: str
    reference: Any
    new: Any
    prompt: str = ""
    problem: str = ""

    def read(self, measure: Callable[[Frames, Frames], T]) -> T:
        """Call `measure` with both samples. Files are decoded while it runs."""

        def with_new(reference: Frames, _: Fraction | None) -> T:
            return measure_clip(self.new, lambda new, _: measure(reference, new))

        return measure_clip(self.reference, with_new)


@dataclass(frozen=True)
class CheckedPair:
    """A pair's outcome. `damage` is what fails it, the most telling first, and `allowed` is what would have.
    `excess` is its largest difference over the limit. `distances` has each frame's difference, in grey levels.
    It `is_redrawn` if redrawn objects explain its `damage`."""

    pair: Pair
    damage: Sequence[Damage]
    allowed: Sequence[Damage] = ()
    excess: float = CERTAIN
    distances: Sequence[float] = ()
    metrics: Mapping[str, float] = field(default_factory=dict)
    is_redrawn: bool = False

    @property
    def fault(self) -> Fault:
        """What a failed pair's advice follows from."""
        return FAULTS[REDRAWN] if self.is_redrawn else self.damage[0].fault

    def as_check(self) -> Check:
        values = [f"{name} {PAIR_METRICS[name].text(value)}" for name, value in self.metrics.items()]
        details = "; ".join([*map(self.describe, self.damage), *values])
        status, fault = (FAILED, self.fault) if self.damage else (PASSED, None)
        return Check(self.pair.name, status, self.line, details, fault=fault, evidence=self)

    @property
    def worst_frame(self) -> int:
        if self.damage and self.damage[0].worst_frame is not None:
            return self.damage[0].worst_frame
        return int(np.argmax(self.distances))

    @property
    def line(self) -> str:
        """Such as "damaged: blurred in frames 12 to 40", or "the same sample"."""
        return self._failure_line() if self.damage else self._passing_line()

    def _passing_line(self) -> str:
        if self.pair.new is None:
            return "missing, which is allowed"
        apart_from = ", ".join(damage.cause for damage in self.allowed)
        return f"the same sample, apart from what is allowed ({apart_from})" if apart_from else "the same sample"

    def _failure_line(self) -> str:
        """Name the first damage, together with the damage that is as telling, and the failed gates."""
        if self.is_redrawn:
            gates = [damage.words for damage in self.damage if damage.cause in PAIR_METRICS]
            return "; ".join(["redrawn: the same scene, but some things in it look different", *gates])
        first = self.damage[0]
        if first.fault.name == SCENE:  # heavy blur can look like another scene, so the line mentions it
            is_blurred = any(damage.fault.name == SOFT for damage in self.damage)
            return f"{first.words}, with less detail" if is_blurred else first.words
        telling = [
            damage for damage in self.damage if rank_of(damage) == rank_of(first) or damage.cause in PAIR_METRICS
        ]
        findings = "; ".join(map(self.describe, telling[:NAMED_CAUSES]))
        return f"damaged: {findings}" if first.fault.is_damage else findings

    def describe(self, damage: Damage) -> str:
        """What is wrong, where, and in which frames."""
        words = f"{damage.words} {_place(*damage.place)}" if damage.place else damage.words
        if len(self.distances) < 2 or not damage.frames:
            return words
        return f"{words} in {'all frames' if len(damage.frames) == len(self.distances) else _ranges(damage.frames)}"


def check_pair(pair: Pair, rule: Rule, task: TaskProgress | None = None) -> CheckedPair:
    """Raises UserError if a file cannot be read, and ValueError if LPIPS fails."""
    if pair.problem:
        return CheckedPair(pair, [Damage(FAULTS[UNREADABLE], pair.problem, CERTAIN)])
    if pair.new is None:
        missing = [Damage(FAULTS[MISSING], "the new sample is missing", CERTAIN)]
        if MISSING in rule.allow:
            return CheckedPair(pair, damage=[], allowed=missing, excess=0.0)
        return CheckedPair(pair, damage=missing)

    differences, outcomes, metrics = pair.read(lambda reference, new: _compare_frames(reference, new, rule, task))
    failed_by_cause: dict[str, Damage] = {}  # the first outcome of a cause is the most telling
    for outcome in outcomes:
        if outcome.fails:
            failed_by_cause.setdefault(outcome.cause, outcome)
    damage = [outcome for cause, outcome in failed_by_cause.items() if cause not in rule.allow]
    if damage and damage[0].cause == SCENE:  # in another scene everything else differs too, which tells nothing
        damage = [outcome for outcome in damage if outcome.cause in (SCENE, "blur")]
    return CheckedPair(
        pair,
        damage=[*damage, *_failed_gates(metrics, rule.limits)],
        allowed=[outcome for cause, outcome in failed_by_cause.items() if cause in rule.allow],
        excess=max((outcome.excess for outcome in outcomes if outcome.cause not in rule.allow), default=0.0),
        distances=(differences.by_frame["distance"] / 3).tolist(),
        metrics=metrics,
        is_redrawn=is_clean_redraw(differences, damage, rule.tolerance),
    )


def _compare_frames(
    reference: Frames, new: Frames, rule: Rule, task: TaskProgress | None
) -> tuple[Differences, list[Damage], dict[str, float]]:
    """Return the measured differences of two samples, the outcome of every check, and the metrics by name."""
    for sample in reference, new:
        if isinstance(sample, np.ndarray):
            check_picture(Path("a sample"), sample.shape[2], sample.shape[1])
    passes = 2 if rule.has_metrics else 1  # the metrics go through the frames a second time
    new_frames = FramesWithProgress(new, task, passes) if task else new
    differences = replace(differences_of(reference, new_frames), rates=_other_rates(reference, new))
    outcomes = damage_beyond_compression(reference, new, differences, rule.tolerance, rule.allow)
    metrics = _metrics(reference, new_frames, rule.lpips) if rule.has_metrics else {}
    return differences, outcomes, metrics


def _other_rates(reference: Frames, new: Frames) -> tuple[float, float] | None:
    """The frame rates of two files, if both state one and they differ."""
    before, after = _rate(reference), _rate(new)
    return (before.fps, after.fps) if before.fps and after.fps and not before.matches(after) else None


def _rate(sample: Frames) -> FrameFormat:
    if isinstance(sample, Clip) and not (sample.still or sample.path.is_dir()):
        return frame_format(0, 0, str(sample.fps or ""), sample.path.name, len(sample))
    return frame_format(0, 0, "")


def _metrics(reference: Frames, new: Frames, lpips: Lpips | None) -> dict[str, float]:
    """The means over the frames that both samples have."""
    by_frame = []
    for before, after in zip(reference, new, strict=False):
        after = at_size_of(before, after)
        by_frame.append({PSNR: psnr(before, after), SSIM: ssim(before, after)})
        if lpips and lpips.takes(before):
            by_frame[-1][LPIPS_TO_BASE] = lpips.distances(np.stack([before, after]))[0, 1]
    means = {}
    for name in by_frame[0]:
        means[name] = float(np.mean([values[name] for values in by_frame]))
    return means


def _failed_gates(metrics: Mapping[str, float], limits: Mapping[str, float]) -> list[Damage]:
    failed = []
    for name, limit in limits.items():
        metric = PAIR_METRICS[name]
        if name not in metrics:
            failed.append(Damage(FAULTS[name], f"the frames are too small for {metric.title}", CERTAIN))
        elif metric.fails(metrics[name], limit):
            failed.append(
                Damage(FAULTS[name], f"{metric.title} is {metrics[name]:.4g}, but {metric.gate} is {limit:g}", CERTAIN)
            )
    return failed


def _place(x: float, y: float) -> str:
    """Such as "at the top left", from shares of the width and the height."""
    row = ("top", "", "bottom")[int(3 * y)]
    column = ("left", "", "right")[int(3 * x)]
    place = f"{row} {column}".strip() or "centre"
    return f"at the {place}"


def _ranges(frames: Sequence[int]) -> str:
    """Such as "frames 3 to 7, 12"."""
    run_starts = np.flatnonzero(np.diff(frames) > 1) + 1
    runs = np.split(np.array(frames), run_starts)
    texts = [f"{run[0]} to {run[-1]}" if len(run) > 1 else str(run[0]) for run in runs]
    noun = "frames" if len(frames) > 1 else "frame"
    return f"{noun} {listed(texts)}"
