"""One pass over a clip's optical flow, which all metrics of motion share."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from fractions import Fraction

import numpy as np

from pdmd.media import Frames

from ..features.estimators import FlowEstimator, with_size
from ..metrics.common.inputs import ClipView, FlowMeter
from ..metrics.dynamic_degree import Dynamic, DynamicDegree
from ..metrics.optical_flow import clip_magnitude, mean_magnitude
from .blank_frames import BlankPairs


def guesses_on_blank_frames(estimator: FlowEstimator) -> bool:
    """Whether an estimator reports motion where there is nothing to see, so that such pairs have to be marked."""
    return getattr(estimator, "guesses_on_blank_frames", False)


def feed_meters(
    frames: Iterable[np.ndarray], estimator: FlowEstimator, meters: Collection[FlowMeter], interval: int
) -> None:
    """Give every meter the flow of all consecutive frames, and of the frames that are `interval` apart.

    Raises ValueError if the estimator fails on the clip."""
    blank_pairs = BlankPairs(interval) if guesses_on_blank_frames(estimator) else None
    for pair in estimator.pairs(blank_pairs.watch(frames) if blank_pairs else frames, interval):
        if blank_pairs:
            pair = replace(pair, blank=blank_pairs.is_blank(pair))
        for meter in meters:
            meter.add(pair)


def mean_flow(frames: Iterable[np.ndarray], estimator: FlowEstimator) -> float:
    """A clip's `optical_flow` alone, in pixels a frame. Raises ValueError for a single frame."""
    return clip_magnitude([mean_magnitude(pair.flow) for pair in estimator.pairs(frames)])


def dynamic_verdict(frames: Frames, fps: Fraction | None, estimator: FlowEstimator) -> Dynamic:
    """VBench's verdict on a clip alone. Raises ValueError if the estimator fails on it."""
    height, width, stream = with_size(frames)
    meter = DynamicDegree(ClipView(len(frames), height, width, fps))
    feed_meters(stream, estimator, [meter], meter.interval)
    return meter.verdict()
