"""Which prompts go into a folder's means, and the value of a prompt that has several clips."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from ..metrics.common.arithmetic import mean
from ..results.embeddings import WORLD
from ..results.schema import NOT_AVERAGED
from ..samples.frame_format import frame_format, usual_format
from ..samples.manifest import grouped
from .items import Item, PromptScore, error_of, record
from .scorer import ActiveMetric, Scorer


def averaged_prompts(
    groups: Sequence[PromptScore], metrics: Sequence[ActiveMetric], scorer: Scorer
) -> list[PromptScore]:
    """The prompts with their values. Flow and diversity depend on the size and the frame rate, so groups of another
    format than most are marked as NOT_AVERAGED, and left out."""
    if scorer.scores_clips or scorer.suite.compares_seeds:
        for i, reason in odd_formats([group.items[0] for group in groups]).items():
            marked = groups[i].items[0] if scorer.scores_clips else groups[i]
            marked.problems[NOT_AVERAGED] = reason
            for item in groups[i].items:
                item.vectors.pop(WORLD, None)
    if not scorer.scores_clips:
        return [prompt for prompt in groups if NOT_AVERAGED not in prompt.problems]

    clips = [group.items[0] for group in groups if NOT_AVERAGED not in group.items[0].problems]
    prompts = [PromptScore(items) for items in grouped(clips, lambda clip: clip.id).values()]
    for prompt in prompts:
        for metric in metrics:
            record(prompt, metric.name, partial(_mean_of_clips, prompt.items, metric.name))
    return prompts


def _mean_of_clips(clips: Sequence[Item], name: str) -> float:
    """The mean over the clips that have the metric. Raises ValueError, with the first reason, if none has it."""
    values = [clip.values[name] for clip in clips if name in clip.values]
    if not values:
        raise error_of(clips[0].problems[name])
    return mean(values)


def odd_formats(items: Sequence[Item]) -> dict[int, str]:
    """The samples whose size or frame rate differs from that of most prompts, and which are therefore not averaged.
    Returns the reason by index in `items`."""
    formats = {}
    for i, item in enumerate(items):
        if item.frames:
            formats[i] = frame_format(item.width, item.height, item.fps, item.file, item.frames)
    if not formats:
        return {}
    once_per_prompt = dict.fromkeys((items[i].id, formats[i]) for i in formats)
    usual = usual_format(item_format for _, item_format in once_per_prompt)
    return {i: f"it is {formats[i]}, the mean is over {usual}" for i in formats if not formats[i].fits(usual)}
