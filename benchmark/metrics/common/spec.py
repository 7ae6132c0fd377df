"""`MetricSpec`, which describes a metric to pdmd, and the confidence intervals that a metric can choose from.

Each metric's file ends with one MetricSpec, and a user's own metric is a MetricSpec too. The benchmark measures the
samples with the spec's formula, and averages over prompts. A "suite" is a set of prompts with its metrics, such as
`motion`. A "gate" is the test of whether a student has lost more than an allowed margin against its base model. A "test
world" is a built-in toy data set, in whose samples a program, the "reader", can tell what is shown.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal

import numpy as np

from pdmd.errors import check_choices

from ... import stats
from .inputs import ClipsByPrompt, ClipView, FlowMeter, ReadingView, SampleView, SeedsView

#: The range of this many values almost surely (97 %) holds their true median.
MIN_PROMPTS_FOR_RANGE = 6
Direction = Literal["higher", "lower"]
#: Maps one value per prompt to the interval of their mean.
MeanInterval = Callable[[Sequence[float]], stats.Interval | None]

# Diagnoses: what it says about a student if a comparison with its base model fails.
STILL = "the student moves too little"
ALIKE = "the samples are too much alike"
OFF_PROMPT = "the samples do not show their prompts"
UNFINISHED = "the student looks unfinished"
BURNT = "the samples are burnt"
UNSTABLE = "training may have been unstable"
DECAYS = "errors add up along the clip"
FAR = "the student is too far from its teacher"


def bounded(low: float, high: float) -> MeanInterval:
    """Return a function that gives the confidence interval of a mean over prompts, for values between `low` and `high`.

    Usually it is Hall's interval, which covers the truth most reliably (reports/gates). That interval is cut at the
    smallest and the largest value, because its correction for skewness overshoots for few prompts.

    With fewer than MIN_PROMPTS_FOR_RANGE prompts, the true mean may well lie outside their values. They get Student's
    interval instead, cut at the metric's own limits `low` and `high`.
    """

    def interval(values: Sequence[float]) -> stats.Interval | None:
        few = len(values) < MIN_PROMPTS_FOR_RANGE
        uncut = stats.t_interval(values) if few else stats.hall_interval(values)
        lowest, highest = (low, high) if few else (min(values), max(values))
        # `uncut` is None if the values give no interval.
        return uncut and replace(uncut, low=max(lowest, uncut.low), high=min(highest, uncut.high))

    return interval


#: The interval of a metric whose values have no limits.
UNBOUNDED = bounded(-math.inf, math.inf)


class DefaultVersion(int):
    """The type of MetricSpec's default version. It tells that default from a `version=1` that a user stated."""


@dataclass(frozen=True)
class MetricSpec:
    """Describe a metric: what its numbers mean, what it needs, and how it is measured. For example:

        exposure = MetricSpec(unit="share of white", direction="higher", of_sample=mean_level, margin=0.1)

    These fields say what the values mean.

    unit            the unit of the values
    direction       which values are better
    better, worse   words for a better and for a worse value, such as "sharper" and "less sharp"
    interval        computes the confidence interval of the mean over prompts; None for a metric of the set as a whole
    scale           how two results are compared: by their difference, by their ratio, or as shares of prompts
    title           the name of a built-in metric in reports. A user's metric gets a warning for `title` or `ends`,
                    and is shown under its name
    ends            words for the first and the last prompt in pictures that are sorted by this metric. A result's
                    pictures are sorted by the first of its metrics that has these words

    The formula is in at most one of the five fields that begin with `of_`; inputs.py describes their arguments. By
    default, every suite measures `of_sample`. The other formulas need a suite that names the metric (suites.py). A
    metric that needs two results, or a whole set, has no formula here, and its file says why.

    of_sample       returns the value of one image or clip
    of_seeds        returns the value of one prompt's images together
    of_flow         returns the FlowMeter for one clip, and goes with network="raft". Without RAFT's weights, DIS
                    estimates the flow, and the metric's name ends in _dis
    of_reading      returns the value of one sample of a test world, from what the world's reader sees in it
    of_folder       returns the values (n,) of all images of a folder, from their thumbnails (n, d)
    details         returns what result.json says beside the mean

    These fields say how and where the metric is measured.

    network         the network that it needs: a name in features/weights_sources.py, or "ocr" or "sprites", which
                    need no download
    world           True if only the built-in test worlds have the metric, False if only they lack it, and None
                    otherwise
    needs_prompt    whether `of_sample` needs the prompt
    key_frames      whether `of_sample` gets only a clip's first, middle and last frame, which saves decoding it again
    everywhere      whether all suites measure `of_sample`, and not only the suites that name the metric
    version         raise it if you change the metric's numbers, so that cached scores are measured again. With
                    --metric, two results that both state a version count as having the same code if the versions match

    These fields concern the metric's gate.

    margin          for --metric: the loss that the gate allows. pdmd's own metrics have theirs in gates/SUITE.toml
    max_margin      a margin must be below this, which catches a percentage that was meant as a share
    when_low        what a low value says about a sample. Setting it makes the metric a guard: more motion or diversity
                    is not a gain if a guard gets worse
    diagnosis       what a failed gate says about the student. STILL and the others above come with remedies
    secondary       whether the metric only backs up the suite's question, and needs far more prompts to be decided. If
                    its gate is undecided but shows no loss, it then does not hold up the verdict
    max_sound_rise  with scale="ratio", the factor by which a model without artefacts may raise the metric. A clear rise
                    beyond it leaves the gate undecided, because artefacts may have caused the rise
    """

    unit: str
    direction: Direction
    better: str = "better"
    worse: str = "worse"
    interval: MeanInterval | None = UNBOUNDED
    scale: Literal["difference", "ratio", "share"] = "difference"
    network: str | None = None
    world: bool | None = None
    title: str = ""
    when_low: str = ""
    ends: tuple[str, ...] = ()
    of_sample: Callable[[SampleView], float] | None = None
    needs_prompt: bool = False
    everywhere: bool = True
    max_margin: float = 1.0
    version: int | str = DefaultVersion(1)
    of_seeds: Callable[[SeedsView], float] | None = None
    of_flow: Callable[[ClipView], FlowMeter] | None = None
    details: Callable[[ClipsByPrompt], dict[str, Any]] | None = None
    key_frames: bool = False
    diagnosis: str = ""
    secondary: bool = False
    max_sound_rise: float | None = None
    of_reading: Callable[[ReadingView], float] | None = None
    of_folder: Callable[[np.ndarray], np.ndarray] | None = None
    margin: float | None = None

    def __post_init__(self) -> None:
        check_choices(self)

    @property
    def is_guard(self) -> bool:
        return bool(self.when_low)

    @property
    def needs_reader(self) -> bool:
        """Whether the metric is computed from what a test world's reader sees."""
        return bool(self.of_reading or (self.world and self.of_seeds and self.network is None))

    @property
    def by_prompt(self) -> bool:
        """Whether the metric is a mean over prompts, so that two results can be compared prompt by prompt."""
        return self.interval is not None


def yes_or_no(values: Sequence[float]) -> stats.Interval | None:
    """Return Wilson's interval for a share of prompts.

    Each prompt's value is 0 or 1, or lies between them if the prompt has several samples.
    """
    return stats.wilson_interval(math.fsum(values), len(values))


def share(values: Sequence[float]) -> stats.Interval | None:
    """Return the interval of a mean of values between 0 and 1.

    Often all values are 1. Equal values say nothing about their spread, so they are treated as answers of yes or no.
    """
    return yes_or_no(values) if len(set(values)) == 1 else bounded(0, 1)(values)
