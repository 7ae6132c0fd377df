"""The arguments that the benchmark passes to a metric's formula.

A metric's MetricSpec (spec.py) has its formula in one of several fields, and that field decides what the formula gets:

of_sample   a SampleView, with one image or clip
of_seeds    a SeedsView, with all images of one prompt
of_flow     a ClipView. The formula returns a FlowMeter, which then gets a PairFlow for each pair of frames
of_reading  a ReadingView, with what a test world's reader sees in one sample

The field `details` may hold a further function, which gets the values of all samples as ClipsByPrompt.

A "test world" is a built-in toy data set, such as moving shapes. Its "reader" is a program that recognises what a
sample shows. items.csv is the table in a benchmark's result that has a row for each sample.
"""

from __future__ import annotations  # or inspect.signature would fail on the types that are imported late

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from typing import TYPE_CHECKING, Any, Protocol

import numpy as np

from .arithmetic import pair_mean

if TYPE_CHECKING:
    from pathlib import Path

    from pdmd.domains.open import Reader, WorldReading
    from pdmd.media import Frames

#: After a metric's name: the column of items.csv that has a sample's value with each earlier sample of its group.
PAIRS = "_pairs"


@dataclass(frozen=True)
class SampleView:
    """One image or clip, as a metric's function gets it.

    prompt   the text that the sample should show
    frames   its frames, each uint8 (H, W, 3). A metric iterates over them once
    fps      its frame rate; None if it has none
    network  the network that the metric's MetricSpec names, if any
    facts    whatever a metric adds here becomes a column of items.csv
    path     the sample's file, or its folder of frames
    device   where the run's networks are, such as "cuda"
    """

    prompt: str
    frames: Frames
    fps: Fraction | None
    network: Any = None
    facts: dict[str, Any] = field(default_factory=dict)
    path: Path | None = None
    device: str = "cpu"


@dataclass(frozen=True)
class ReadingView:
    """One sample of a test world. `reading` is what the world's `reader` sees in the sample.

    If the clip starts from a given image, `first_frame` describes that image in words.
    """

    prompt: str
    reader: Reader
    reading: WorldReading
    first_frame: str = ""


@dataclass(frozen=True)
class SeedsView:
    """The images of one prompt, one for each seed.

    images             uint8 (seeds, H, W, 3)
    network            the network that the metric's MetricSpec names, if any
    reader             a test world's reader; None outside a test world
    readings           for each sample, the value that the reader sees for each factor, such as the colour. A value is
                       None if the reader cannot tell it
    dinov3_embeddings  an output: the metric `dinov3_similarity` appends each image's embedding, which the result stores
    pair_values        an output: a metric that is a mean over pairs appends the rows of its matrix (seeds, seeds)
    """

    prompt: str
    images: np.ndarray
    network: Any = None
    reader: Reader | None = None
    readings: Sequence[Mapping[str, str | None]] = ()
    dinov3_embeddings: list[np.ndarray] = field(default_factory=list)
    pair_values: list[np.ndarray] = field(default_factory=list)

    def mean_over_pairs(self, matrix: np.ndarray) -> float:
        """Return the mean over all pairs of a symmetric matrix (seeds, seeds). The result keeps each pair's value, so
        that a comparison can leave a sample out."""
        self.pair_values.extend(matrix)
        return pair_mean(matrix)


@dataclass(frozen=True)
class ClipView:
    """A clip whose optical flow is measured.

    frames             the number of frames
    fps                the frame rate; None if the file states none
    facts              whatever a metric adds here becomes a column of items.csv
    marks_blank_pairs  whether the clip's pairs of frames come with `PairFlow.blank` set
    reference          another implementation of the metric that the user has asked for, such as VBench's own class
    path               the clip's file, from which that reference reads it
    """

    frames: int
    height: int
    width: int
    fps: Fraction | None
    prompt: str = ""
    facts: dict[str, Any] = field(default_factory=dict)
    marks_blank_pairs: bool = False
    path: Path | None = None
    reference: Any = None


@dataclass(frozen=True)
class PairFlow:
    """The optical flow from one frame to a later frame, float32, in pixels of the original frames.

    flow      the flow (H', W', 2) that covers the frame
    padded    the same flow (H'', W'', 2) with the estimator's padding, which VBench scores too
    stride    the distance between the two frames: 1 for consecutive frames
    blank     whether the frames hold nothing to follow. RAFT reports motion even in such frames, so metrics need to
              know. It is None for an estimator without that flaw
    pictures  small grey copies of the two frames, uint8 (h, w), if they are consecutive

    If the estimator has resized the frames, both arrays have more or fewer vectors than a frame has pixels.
    """

    flow: np.ndarray
    padded: np.ndarray
    stride: int = 1
    blank: bool | None = None
    pictures: tuple[np.ndarray, np.ndarray] | None = None


class FlowMeter(Protocol):
    """Measures one clip from its optical flow.

    The flow is computed once for all metrics. Each metric's meter takes it pair by pair, so that memory does not grow
    with the clip.
    """

    def add(self, pair: PairFlow) -> None:
        """Take the next pair of frames. Pairs with a larger `stride` arrive between those of consecutive frames."""

    def value(self) -> float:
        """Return the clip's value, after the last pair. Raises ValueError, with the reason, if the clip has no
        value."""


@dataclass(frozen=True)
class MeasuredClip:
    """One image or clip after it has been measured.

    value       its value in one metric
    short_side  the shorter side of its frames, in pixels
    facts       what the formulas have noted about it
    reader      a test world's reader; None outside a test world
    """

    value: float
    prompt: str
    short_side: int
    facts: Mapping[str, Any]
    reader: Reader | None = None


#: The measured clips of each prompt.
ClipsByPrompt = Sequence[Sequence[MeasuredClip]]
