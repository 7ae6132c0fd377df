"""Checks whether a new image or clip still shows the same as its reference from the same seed, and says so in words.

`check_pair` takes a `Pair` and the user's `Rule`, and returns a `CheckedPair`, whose `line` is "the same sample" or,
for example, "damaged: blurred in frames 12 to 40".

../artefacts/same_sample.py measures each kind of difference, and returns a `Damage` for it, even if it is harmless:

    cause   the kind's name for the user, such as "blur". Its `fault` has the advice for that kind
    words   the difference in words, with the `frames` and the `place` where it is
    excess  its size divided by its limit, so it `fails` above 1. It is CERTAIN for what has no size, as a missing file

The user may also set limits ("gates") on PSNR, SSIM and LPIPS. A missed limit becomes a Damage too.
"""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from pdmd.errors import UserError, check_known, listed, note
from pdmd.media import Clip, Frames
from pdmd.media.compression import compression_of
from pdmd.media.picture import check_picture

from ..artefacts.differences import Differences, at_size_of, differences_of
from ..artefacts.faults import FAULTS, LENGTH, MISSING, REDRAWN, SCENE, SIZE, SOFT, UNREADABLE, Fault, names_of_causes
from ..artefacts.same_sample import CERTAIN, Damage, damage_of, is_clean_redraw, rank_of
from ..judging.checks import FAILED, PASSED, Statement
from ..metrics.quality.to_base import LPIPS_TO_BASE, PAIR_METRICS, PSNR, SSIM, psnr, ssim
from ..samples.frame_format import FrameFormat, frame_format
from ..scoring.python_inputs import measure_clip
from ..scoring.workers import FramesWithProgress, TaskProgress

if TYPE_CHECKING:
    from ..features.lpips import Lpips

NAMED_CAUSES = 2  # a pair's line names at most this many causes, since a longer list would hide the main one


def check_pair(pair: Pair, rule: Rule, task: TaskProgress | None = None) -> CheckedPair:
    """Compare a new sample with its reference, and return the outcome. `task` is told of the progress.

    Raises UserError if a file cannot be read, and ValueError if LPIPS fails.
    """
    if pair.problem:
        return CheckedPair(pair, [Damage(FAULTS[UNREADABLE], pair.problem, CERTAIN)])
    if pair.new is None:
        missing = [Damage(FAULTS[MISSING], "the new sample is missing", CERTAIN)]
        if MISSING in rule.allow:
            return CheckedPair(pair, damage=[], allowed=missing, excess=0.0)
        return CheckedPair(pair, damage=missing)

    differences, findings, metrics = pair.read(lambda reference, new: _compare_frames(reference, new, rule, task))

    failed_by_cause: dict[str, Damage] = {}  # the findings are sorted, so this keeps the main failure of each cause
    for finding in findings:
        if finding.fails:
            failed_by_cause.setdefault(finding.cause, finding)
    damage = [finding for cause, finding in failed_by_cause.items() if cause not in rule.allow]
    is_another_scene = bool(damage) and damage[0].cause == SCENE
    if is_another_scene:  # everything else then differs too. Only blur is kept, since it can look like another scene
        damage = [finding for finding in damage if finding.cause in (SCENE, "blur")]
    return CheckedPair(
        pair,
        damage=[*damage, *_failed_gates(metrics, rule.limits)],
        allowed=[finding for cause, finding in failed_by_cause.items() if cause in rule.allow],
        excess=max((finding.excess for finding in findings if finding.cause not in rule.allow), default=0.0),
        distances=(differences.by_frame["distance"] / 3).tolist(),  # it was summed over the three channels
        metrics=metrics,
        is_redrawn=is_clean_redraw(differences, damage, rule.tolerance),
    )


def _compare_frames(
    reference: Frames, new: Frames, rule: Rule, task: TaskProgress | None
) -> tuple[Differences, list[Damage], dict[str, float]]:
    """Compare two samples, and return their raw differences, the findings, and the metrics by name.

    The findings are a Damage for every kind of difference, whether it fails or not, sorted with the main one first. A
    difference does not fail if the reference's lossy compression explains it.
    """
    for sample in reference, new:
        if isinstance(sample, np.ndarray):
            check_picture(Path("a sample"), sample.shape[2], sample.shape[1])  # raises for an unusable size
    passes = 2 if rule.has_metrics else 1  # the metrics go through the frames a second time
    new_frames = FramesWithProgress(new, task, passes) if task else new
    differences = replace(differences_of(reference, new_frames), rates=_differing_rates(reference, new))
    findings = damage_beyond_compression(reference, new, differences, rule.tolerance, rule.allow)
    metrics = _metrics(reference, new_frames, rule.lpips) if rule.has_metrics else {}
    return differences, findings, metrics


# The input and the outcome.


@dataclass(frozen=True)
class Rule:
    """The settings by which pairs are checked.

    tolerance    multiplies the limits of all differences
    allow        the causes that do not fail a pair, such as "blur"
    has_metrics  whether each pair gets its PSNR and SSIM
    lpips        the network that measures LPIPS too; None for no LPIPS
    limits       the gates on these metrics, by the metric's name
    """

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
        # Replace each synonym with the cause's own name, such as "soft" with "blur".
        object.__setattr__(self, "allow", tuple(causes[name] for name in self.allow))


@dataclass(frozen=True)
class Pair:
    """A reference and a new sample, each a path or uint8 (frames, H, W, 3).

    name     what messages call the pair; may be empty
    new      None if the new sample is missing, or if its file cannot be found
    prompt   the id of the pair's prompt
    problem  why the new sample cannot be read; empty if nothing is known to be wrong
    """

    name: str
    reference: Any
    new: Any
    prompt: str = ""
    problem: str = ""

    def read[T](self, measure: Callable[[Frames, Frames], T]) -> T:
        """Return `measure(reference_frames, new_frames)`. Files are decoded while `measure` runs."""

        def with_new(reference: Frames, _: Fraction | None) -> T:
            return measure_clip(self.new, lambda new, _: measure(reference, new))

        return measure_clip(self.reference, with_new)


@dataclass(frozen=True)
class CheckedPair:
    """The outcome of checking one pair. The pair has passed if `damage` is empty.

    damage      what fails the pair, beginning with the damage that best explains the rest
    allowed     what would have failed the pair if the rule did not allow it
    excess      the pair's largest difference divided by its limit, leaving out the allowed causes
    distances   each frame's difference, in grey levels; empty if no frames were compared
    metrics     PSNR, SSIM and LPIPS by name, as far as they were measured
    is_redrawn  whether all `damage` is explained by objects that look different in an otherwise equal scene
    """

    pair: Pair
    damage: Sequence[Damage]
    allowed: Sequence[Damage] = ()
    excess: float = CERTAIN
    distances: Sequence[float] = ()
    metrics: Mapping[str, float] = field(default_factory=dict)
    is_redrawn: bool = False

    @property
    def fault(self) -> Fault:
        """Return the main fault of a failed pair, which decides the advice that the user gets."""
        return FAULTS[REDRAWN] if self.is_redrawn else self.damage[0].fault

    def as_check(self) -> PairCheck:
        values = [f"{name} {PAIR_METRICS[name].text(value)}" for name, value in self.metrics.items()]
        details = "; ".join([*map(self.describe, self.damage), *values])
        return PairCheck(self.pair.name, FAILED if self.damage else PASSED, self.line, details, evidence=self)

    @property
    def worst_frame(self) -> int:
        """Return the index of the frame to show: where the main damage is worst, or else the most different frame."""
        if self.damage and self.damage[0].worst_frame is not None:
            return self.damage[0].worst_frame
        return int(np.argmax(self.distances))

    @property
    def line(self) -> str:
        """Return the outcome in one line, such as "the same sample" or "damaged: blurred in frames 12 to 40"."""
        return self._failure_line() if self.damage else self._passing_line()

    def _passing_line(self) -> str:
        if self.pair.new is None:
            return "missing, which is allowed"
        apart_from = ", ".join(damage.cause for damage in self.allowed)
        return f"the same sample, apart from what is allowed ({apart_from})" if apart_from else "the same sample"

    def _failure_line(self) -> str:
        """Return the line of a failed pair. It names the main damage, other damage of equal rank, and failed gates.

        The rank is the order of importance in which `damage` is sorted.
        """
        if self.is_redrawn:
            gates = [damage.words for damage in self.damage if damage.cause in PAIR_METRICS]
            return "; ".join(["redrawn: the same scene, but some things in it look different", *gates])
        first = self.damage[0]
        if first.fault.name == SCENE:  # heavy blur can look like another scene, so the line mentions it
            is_blurred = any(damage.fault.name == SOFT for damage in self.damage)
            return f"{first.words}, with less detail" if is_blurred else first.words
        to_name = [
            damage for damage in self.damage if rank_of(damage) == rank_of(first) or damage.cause in PAIR_METRICS
        ]
        text = "; ".join(map(self.describe, to_name[:NAMED_CAUSES]))
        return f"damaged: {text}" if first.fault.is_damage else text

    def describe(self, damage: Damage) -> str:
        """Say what is wrong, where, and in which frames, such as "a region differs at the top left in frame 3"."""
        words = f"{damage.words} {_place(*damage.place)}" if damage.place else damage.words
        if len(self.distances) < 2 or not damage.frames:
            return words
        return f"{words} in {'all frames' if len(damage.frames) == len(self.distances) else _ranges(damage.frames)}"


@dataclass(frozen=True, kw_only=True)
class PairCheck(Statement):
    """The verdict on one pair, with the numbers behind it."""

    evidence: CheckedPair


# Frame rates and metrics.


def _differing_rates(reference: Frames, new: Frames) -> tuple[float, float] | None:
    """Return the frame rates of both samples if both state a rate and the rates differ; otherwise None."""
    before, after = _rate(reference), _rate(new)
    return (before.fps, after.fps) if before.fps and after.fps and not before.matches(after) else None


def _rate(sample: Frames) -> FrameFormat:
    """Return a sample's frame rate as a format of size 0x0, so that `matches` compares only the rates."""
    # An array, a still picture and a folder of frames have no rate of their own.
    if isinstance(sample, Clip) and not (sample.still or sample.path.is_dir()):
        return frame_format(0, 0, str(sample.fps or ""), sample.path.name, len(sample))
    return frame_format(0, 0, "")


def _metrics(reference: Frames, new: Frames, lpips: Lpips | None) -> dict[str, float]:
    """Return the PSNR, SSIM and LPIPS, each as its mean over the frames that both samples have.

    LPIPS is left out if there is no network, or if the frames are too small for it.
    """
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
    """Return a Damage for each metric that misses its limit, or that has a limit but could not be measured."""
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


# Places and frames in words.


def _place(x: float, y: float) -> str:
    """Name a place in the frame, such as "at the top left". `x` and `y` are shares of the width and the height."""
    row = ("top", "", "bottom")[int(3 * y)]
    column = ("left", "", "right")[int(3 * x)]
    place = f"{row} {column}".strip() or "centre"
    return f"at the {place}"


def _ranges(frames: Sequence[int]) -> str:
    """Name ascending frame numbers briefly, such as "frames 3 to 7, 12"."""
    run_starts = np.flatnonzero(np.diff(frames) > 1) + 1
    runs = np.split(np.array(frames), run_starts)
    texts = [f"{run[0]} to {run[-1]}" if len(run) > 1 else str(run[0]) for run in runs]
    noun = "frames" if len(frames) > 1 else "frame"
    return f"{noun} {listed(texts)}"


# References in a lossy format, such as JPEG or H.264.
#
# Lossy saving removes grain and fine colour, so fresh frames seem to have added them. If a pair fails, the new frames
# are therefore compressed as the reference was, and judged again.

#: Compression also removes grain that is real damage, so it only excuses a pair up to this multiple of the limits.
#: Photographs reach 1.9 against their own MP4 at CRF 30, and frames with a grain of two grey levels reach 3.2 at
#: FFmpeg's defaults.
MAX_EXCUSED_EXCESS = 3.5


def damage_beyond_compression(
    reference: Frames, new: Frames, differences: Differences, tolerance: float, allow: Collection[str]
) -> list[Damage]:
    """Return the outcome of every check of a pair, without the failures that the reference's compression explains.

    Usually these are the outcomes for the pair's measured `differences`. If the pair fails, but passes once the new
    sample is compressed like the reference, they are the outcomes after that compression. `tolerance` multiplies all
    limits, and `allow` names the causes that may fail.
    """

    def failures(outcomes: list[Damage]) -> list[Damage]:
        return [outcome for outcome in outcomes if outcome.fails and outcome.cause not in allow]

    outcomes = damage_of(differences, tolerance)
    failed = failures(outcomes)
    if not failed:
        return outcomes
    # Another size counts even if `allow` names it, so this looks at all outcomes.
    has_other_size = any(outcome.fails and outcome.cause == SIZE for outcome in outcomes)
    if has_other_size or any(damage.cause in (LENGTH, SCENE) for damage in failed):
        return outcomes  # compression explains none of these
    compressed = _compressed_like(reference, new)
    if compressed is None:
        return outcomes
    # A large failure is only excused if the compressed frames equal the reference exactly.
    is_small_failure = max(damage.excess for damage in failed) <= MAX_EXCUSED_EXCESS
    if not is_small_failure and not all(map(np.array_equal, reference, compressed, strict=False)):
        return outcomes
    new_differences = replace(differences_of(reference, compressed), rates=differences.rates)
    new_outcomes = damage_of(new_differences, tolerance)
    return outcomes if failures(new_outcomes) else new_outcomes


def _compressed_like(reference: Frames, new: Frames) -> np.ndarray | None:
    """Return the new frames after the reference's compression.

    The result is None if the reference is lossless, or if its compression cannot be repeated. It is also None if both
    samples are lossy files of one format, since they have lost the same already.
    """
    compress = compression_of(reference)
    if compress is None:
        return None
    is_compressed_alike = _ending(new) == _ending(reference) and compression_of(new)
    if is_compressed_alike:
        return None
    try:
        return compress(new)
    except UserError as error:  # the first verdict stands
        note(f"the reference's compression may explain the difference, but cannot be repeated: {error}")
        return None


def _ending(sample: Frames) -> str:
    """Return the extension of a sample's file, with .jpg for .jpeg; empty for frames in memory."""
    return sample.path.suffix.lower().replace("jpeg", "jpg") if isinstance(sample, Clip) else ""
