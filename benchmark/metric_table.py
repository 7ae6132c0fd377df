"""Every metric, a row each: what its numbers mean, how two results are compared by it, what it needs.

docs/metrics.md defines the metrics, and docs/extend.md shows how to add one. Their formulas are in metrics.py.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from typing import TYPE_CHECKING, Any, Literal

from pdmd.errors import check_choices

from . import stats

if TYPE_CHECKING:
    from pdmd.media import Frames

PICTURES_ALIKE = "pictures_alike"  # comes from the images of all prompts together
DIS = "_dis"  # ends the name of a metric that OpenCV's DIS has measured instead of RAFT
#: Whether samples show their prompts: `fidelity` is for the embedded world, `prompt_match` for all others.
COMPANIONS = "fidelity", "prompt_match"
LIKENESS = "dinov3_likeness"
SIMILARITY = "dinov3_similarity"  # how much a model's images look like each other: for the base, its likeness to itself
CONTENT = "content", "prompts_alike", "seeds_alike"
#: Metrics that need both results, each with the one by which a result says why it lacks what they need.
STATED_BY = {LIKENESS: SIMILARITY} | dict.fromkeys(CONTENT, CONTENT[0])
ENOUGH = 6  # values of which one is almost surely (97 %) below their true median, and one above it
Direction = Literal["higher", "lower"]
#: Maps one value per prompt to the interval of their mean.
MeanInterval = Callable[[Sequence[float]], stats.Interval | None]


@dataclass(frozen=True)
class SampleView:
    """What a metric of one sample looks at: the text that the sample should show, its frames, uint8 (H, W, 3), which it
    iterates over once, its frame rate, and the network of the metric's row. `facts` are further columns of items.csv,
    which it may add to."""

    prompt: str
    frames: Frames
    fps: Fraction | None
    network: Any = None
    facts: dict[str, Any] = field(default_factory=dict)


@dataclass(frozen=True)
class MetricSpec:
    """What a metric is, whatever estimates it.

    unit          of its values
    direction     which values are better
    better, worse words for a better and for a worse value
    interval      of the mean over prompts; None for a metric of the set as a whole
    scale         how two results are compared (paired_tests.py)
    network       what it needs: one of features/weights.py, or "ocr" or "sprites", which come with packages
    world         True if only the embedded world has it, False if only that world lacks it
    title         its name for people, if that is not simply its name
    when_low      what a low value says about a sample. It makes the metric a guard: more motion or diversity is not a
                  gain if a guard gets worse
    ends          words for the first and the last prompt in pictures that are sorted by this metric. The first metric
                  that has them, and that the result has, sorts the pictures
    of_sample     measures a sample by itself. scores/ measures the other metrics
    needs_prompt  whether `of_sample` needs the prompt
    everywhere    whether all suites measure `of_sample`, of images and clips, not only those that name it
    version       raise it if you change the metric's numbers: else scores of earlier runs are taken for them
    """

    unit: str
    direction: Direction
    better: str
    worse: str
    interval: MeanInterval | None
    scale: Literal["difference", "ratio", "share"] = "difference"
    network: str | None = None
    world: bool | None = None
    title: str = ""
    when_low: str = ""
    ends: tuple[str, ...] = ()
    of_sample: Callable[[SampleView], float] | None = None
    needs_prompt: bool = False
    everywhere: bool = True
    version: int = 1

    def __post_init__(self) -> None:
        check_choices(self)

    @property
    def is_guard(self) -> bool:
        return bool(self.when_low)

    @property
    def by_prompt(self) -> bool:
        """Whether it is a mean over prompts, so that two results can be compared prompt by prompt."""
        return self.interval is not None


Kind = MetricSpec  # its name in version 0.3.0


def bounded(low: float, high: float) -> MeanInterval:
    """The interval of a mean over prompts that covers the truth most reliably (reports/gates).

    It is Hall's, and ends at the smallest and largest value: for few prompts, the correction for skewness overshoots.
    Fewer than ENOUGH prompts do not exclude a mean beyond their values. They get Student's interval, cut at the
    metric's own limits.
    """

    def interval(values: Sequence[float]) -> stats.Interval | None:
        few = len(values) < ENOUGH
        whole = stats.t_interval(values) if few else stats.hall_interval(values)
        least, most = (low, high) if few else (min(values), max(values))
        return whole and replace(whole, low=max(least, whole.low), high=min(most, whole.high))

    return interval


def yes_or_no(values: Sequence[float]) -> stats.Interval | None:
    """The interval of a share of prompts. Each value is 0 or 1, or between them if a prompt has several samples."""
    return stats.wilson_interval(math.fsum(values), len(values))


def share(values: Sequence[float]) -> stats.Interval | None:
    """Like the other means. Equal values, mostly 1, say nothing about their spread: they count as yes or no."""
    return yes_or_no(values) if len(set(values)) == 1 else bounded(0, 1)(values)


# fmt: off
#: Every metric by name.
METRICS = {
    "fidelity": MetricSpec(
        "share of stated factors", "higher", "better", "worse", share, world=True,
        when_low="what the prompt states is missing or wrong"),
    "words_right": MetricSpec(
        "share of the words", "higher", "better", "worse", share, ends=("worst", "best"),
        network="ocr", everywhere=False, needs_prompt=True,
        of_sample=lambda sample: sample.network.words_right(sample.prompt, next(iter(sample.frames)), sample.facts)),
    "optical_flow": MetricSpec(
        "pixels a frame", "higher", "more motion", "less motion", bounded(0, math.inf), "ratio", "raft", version=2),
    "dynamic_degree": MetricSpec(
        "share of videos", "higher", "more motion", "less motion", yes_or_no, "share", "raft"),
    "steadiness": MetricSpec(
        "share of the motion", "higher", "steadier", "less steady", bounded(0, 1), network="raft",
        when_low="points move but get nowhere, as in shaking, boiling or flicker"),
    "prompt_match": MetricSpec(
        "probability of Yes", "higher", "more like the prompts", "less like the prompts", bounded(0, 1),
        network="qwen_vl", needs_prompt=True,
        of_sample=lambda sample: sample.network.shows(sample.prompt, sample.frames, sample.fps),
        when_low="a vision-language model does not see what the prompt says"),
    "imaging_quality": MetricSpec(
        "MUSIQ's score / 100", "higher", "better", "worse", bounded(0, 1),
        network="musiq", of_sample=lambda sample: sample.network.quality(sample.frames),
        when_low="frames are noisy, blurred or blocky"),
    "dinov3_similarity": MetricSpec(
        "mean cosine of pairs", "lower", "more diverse", "less diverse", bounded(-1, 1), network="dinov3",
        title="DINOv3 similarity", ends=("least diverse", "most diverse")),
    "dinov3_likeness": MetricSpec(
        "mean cosine with the base's images", "higher", "more like the base", "less like the base", bounded(-1, 1),
        network="dinov3", title="DINOv3 likeness",
        when_low="the images show what the base does not show for this prompt"),
    "content": MetricSpec(
        "share of the other prompts", "higher", "more like the base", "less like the base", bounded(0, 1),
        network="dinov2", when_low="the samples show what the base shows for other prompts"),
    "prompts_alike": MetricSpec(
        "mean cosine of different prompts", "lower", "more different", "more alike", bounded(-1, 1), network="dinov2",
        title="likeness of prompts"),
    "seeds_alike": MetricSpec(
        "mean cosine of pairs", "lower", "more different", "more alike", bounded(-1, 1), network="dinov2",
        title="likeness of seeds"),
    PICTURES_ALIKE: MetricSpec(
        "correlation with the nearest thumbnail", "lower", "more different", "more alike", bounded(-1, 1),
        world=False, title="likeness of pictures"),
    "lpips": MetricSpec(
        "mean distance of pairs", "higher", "more diverse", "less diverse", bounded(0, math.inf),
        network="lpips_trunk", title="LPIPS", ends=("least diverse", "most diverse")),
    "sprites_similarity": MetricSpec(
        "mean cosine of pairs", "lower", "more diverse", "less diverse", bounded(-1, 1),
        network="sprites", world=True),
    "sprites_distance": MetricSpec(
        "mean distance of pairs", "higher", "more diverse", "less diverse", bounded(0, 2),
        network="sprites", world=True),
    "factor_diversity": MetricSpec(
        "normalised entropy", "higher", "more diverse", "less diverse", bounded(0, 1), world=True,
        ends=("least diverse", "most diverse")),
    "camera_followed": MetricSpec(
        "share of the camera's motion", "higher", "better", "worse", bounded(-1, 1), network="raft",
        when_low="the camera moves in another way than the prompt says"),
    "frechet_sprites": MetricSpec(
        "of the world's variance", "lower", "nearer to the base model", "further from the base model", None,
        network="sprites", world=True, title="Fréchet distance"),
}
# fmt: on
#: What is assumed of a metric in a result by another version of pdmd.
UNKNOWN_METRIC = MetricSpec("", "higher", "better", "worse", bounded(-math.inf, math.inf))


def spec(name: str) -> MetricSpec:
    """What a metric is, by its full name."""
    return METRICS.get(name.removesuffix(DIS), UNKNOWN_METRIC)


def title(name: str) -> str:
    """A metric's name for people, such as "optical flow (DIS)"."""
    words = spec(name).title or name.removesuffix(DIS).replace("_", " ")
    return f"{words} (DIS)" if name.endswith(DIS) else words
