"""The row that describes a metric, and the confidence intervals that a row can choose from."""

from __future__ import annotations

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


def bounded(low: float, high: float) -> MeanInterval:
    """The interval of a mean over prompts that covers the truth most reliably (reports/gates).

    It is Hall's interval, cut at the smallest and largest value, because the correction for skewness overshoots for few
    prompts. With fewer than MIN_PROMPTS_FOR_RANGE prompts the true mean may well lie outside their values. They get
    Student's interval, cut at the metric's own limits `low` and `high`.
    """

    def interval(values: Sequence[float]) -> stats.Interval | None:
        few = len(values) < MIN_PROMPTS_FOR_RANGE
        uncut = stats.t_interval(values) if few else stats.hall_interval(values)
        lowest, highest = (low, high) if few else (min(values), max(values))
        return uncut and replace(uncut, low=max(lowest, uncut.low), high=min(highest, uncut.high))

    return interval


#: The interval of a metric whose values have no limits.
UNBOUNDED = bounded(-math.inf, math.inf)


class DefaultVersion(int):
    """Tells the default version from a stated `version=1`."""


@dataclass(frozen=True)
class MetricSpec:
    """A metric's row: what its numbers mean, what it needs, and how it is measured.

    unit           the unit of its values
    direction      which values are better
    better, worse  words for a better and for a worse value
    interval       the confidence interval of the mean over prompts; None for a metric of the set as a whole
    scale          how two results are compared: by their difference, their ratio, or as shares of prompts
    network        the network that it needs: one of features/weights.py, or "ocr" or "sprites", which need no download
    world          True if only the built-in world has the metric, False if only that world lacks it
    title          its name for people, if that is not simply its name
    when_low       what a low value says about a sample. This makes the metric a guard: more motion or diversity is not
                   a gain if a guard gets worse
    ends           words for the first and the last prompt in pictures that are sorted by this metric. The first
                   metric of a result that has these words sorts its pictures
    needs_prompt   whether `of_sample` needs the prompt
    key_frames     whether `of_sample` gets only a clip's first, middle and last frame, which saves decoding it again
    everywhere     whether all suites measure `of_sample`, and not only the suites that name the metric
    max_margin     a gate's margin must be below this, which catches a percentage that was meant as a share
    version        raise it if you change the metric's numbers, so that cached scores are measured again. With
                   --metric, it alone says whether two results that state one have the same code

    A row has at most one formula. Only `of_sample` is measured by all suites; the others need a suite that names them
    (suites.py). A metric that needs two results, or a whole set, has no formula in its row, and its file says why.

    of_sample      the value of one image or clip
    of_seeds       the value of one prompt's images together
    of_flow        makes the FlowMeter for one clip; such a row has network="raft". Without RAFT's weights the flow is
                   DIS's, and the metric's name ends in _dis
    of_reading     the value of one sample of a test world, from what the world's reader sees in it
    of_folder      the values (n,) of all images of a folder, from their thumbnails (n, d)
    details        returns what result.json says beside the mean

    These fields concern the metric's gate.

    margin          for --metric: the loss that its gate allows. pdmd's own metrics have theirs in gates/SUITE.toml
    diagnosis       what a failed gate says about the student. The sentences in diagnoses.py come with remedies
    secondary       whether the metric only backs up the suite's own question, and needs far more prompts than it does.
                    An undecided gate that shows no loss then does not hold up the verdict
    max_sound_rise  with scale="ratio", the factor by which a sound model may raise the metric. A clear rise beyond it
                    is undecided, because artefacts may have caused it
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
        """Whether it is computed from what a test world's reader sees."""
        return bool(self.of_reading or (self.world and self.of_seeds and self.network is None))

    @property
    def by_prompt(self) -> bool:
        """Whether it is a mean over prompts, so that two results can be compared prompt by prompt."""
        return self.interval is not None


def yes_or_no(values: Sequence[float]) -> stats.Interval | None:
    """The interval of a share of prompts. Each value is 0 or 1, or between them if a prompt has several samples."""
    return stats.wilson_interval(math.fsum(values), len(values))


def share(values: Sequence[float]) -> stats.Interval | None:
    """The interval of a mean of values between 0 and 1. If all values are equal, mostly 1, they say nothing about their
    spread, so they count as yes or no."""
    return yes_or_no(values) if len(set(values)) == 1 else bounded(0, 1)(values)
