"""The metrics that come from a clip's optical flow: one row each."""

from __future__ import annotations

import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from .. import metrics
from ..media.manifest import grouped
from ..results.values import WITHOUT_BLANK
from .clip_motion import ClipMotion, stated_move
from .items import Item

NO_RATE = "the file states no frame rate, which it needs"
#: The clips of each prompt that have the metric.
Groups = Sequence[Sequence[Item]]
#: What a reader has to know beside the mean of a metric, from its full name and the clips.
Details = Callable[[str, Groups], dict[str, Any]]


@dataclass(frozen=True)
class FlowMetric:
    """`value` is a clip's, or raises ValueError; it may add to the clip's facts."""

    value: Callable[[ClipMotion, Item], float]
    details: Details


def mean(groups: Groups, value: Callable[[Item], float]) -> float:
    """The mean over prompts."""
    return metrics.mean(metrics.mean(map(value, group)) for group in groups)


def optical_flow(motion: ClipMotion, clip: Item) -> float:
    flow = motion.flow
    if motion.without_blank:
        clip.facts[WITHOUT_BLANK["optical_flow"]] = motion.without_blank.flow
    return flow


def flow_details(name: str, groups: Groups) -> dict[str, Any]:
    median = statistics.median(metrics.mean(clip.values[name] for clip in group) for group in groups)
    share = mean(groups, lambda clip: clip.values[name] / min(clip.height, clip.width))
    return {"frame_stride": 1, "median": median, "per_short_side": share}


def dynamic_degree(motion: ClipMotion, clip: Item) -> float:
    clip.facts["pair_scores"] = motion.dynamic.scores
    if not motion.fps and clip.frames > 1:
        raise ValueError(NO_RATE)
    if motion.without_blank:
        moves_at_all = any(motion.without_blank.lengths)  # VBench calls every clip of two frames dynamic
        still_dynamic = moves_at_all and motion.without_blank.dynamic.dynamic
        clip.facts[WITHOUT_BLANK["dynamic_degree"]] = float(motion.dynamic.dynamic and still_dynamic)
    return float(motion.dynamic.dynamic)


def dynamic_details(name: str, groups: Groups) -> dict[str, Any]:
    clips = [clip for group in groups for clip in group]
    quirks = filter(None, {metrics.quirk(len(clip.facts["pair_scores"]) + 1) for clip in clips})
    details: dict[str, Any] = {
        "kept_every": sorted({clip.facts["interval"] for clip in clips}),
        "quirks": sorted(quirks),
    }
    dynamic = [clip for clip in clips if clip.values[name]]
    blank = [clip for clip in dynamic if clip.facts.get(WITHOUT_BLANK["dynamic_degree"]) == 0]
    if blank:
        details |= {"dynamic_clips": len(dynamic), "blank_dynamic_clips": len(blank)}
    return details


def steadiness(motion: ClipMotion, clip: Item) -> float:
    if not motion.fps and clip.frames > 2:
        raise ValueError(NO_RATE)
    clip.facts["net_flow"] = motion.steadiness.net_flow
    return motion.steadiness.value


def steadiness_details(name: str, groups: Groups) -> dict[str, Any]:
    return {"net_flow": mean(groups, lambda clip: clip.facts["net_flow"])}


def camera_followed(motion: ClipMotion, clip: Item) -> float:
    if clip.frames == 1:
        raise ValueError(metrics.ONE_FRAME)
    clip.facts |= zip(("camera_right", "camera_up", "camera_in"), motion.camera.moved.tolist(), strict=True)
    return motion.camera.followed(stated_move(clip.prompt))


def camera_details(name: str, groups: Groups) -> dict[str, Any]:
    moves = grouped(groups, lambda group: stated_move(group[0].prompt))
    return {"by_move": {move: mean(same, lambda clip: clip.values[name]) for move, same in moves.items()}}


FROM_FLOW = {
    "optical_flow": FlowMetric(optical_flow, flow_details),
    "dynamic_degree": FlowMetric(dynamic_degree, dynamic_details),
    "steadiness": FlowMetric(steadiness, steadiness_details),
    "camera_followed": FlowMetric(camera_followed, camera_details),
}
