"""Turns the scored groups of a folder into the prompts over which score.py takes each metric's mean.

Optical flow and diversity depend on a sample's format, that is, its size and frame rate. So a group whose format
differs from that of most prompts is left out of the means.
"""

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
    """Return the prompts that go into the means, with their values. A prompt's clips are averaged first."""
    if scorer.scores_clips or scorer.suite.compares_seeds:
        _mark_odd_formats(groups, scorer.scores_clips)
    if not scorer.scores_clips:  # each group is a prompt already
        return [prompt for prompt in groups if NOT_AVERAGED not in prompt.problems]

    clips = [group.items[0] for group in groups if NOT_AVERAGED not in group.items[0].problems]
    clips_by_prompt = grouped(clips, lambda clip: clip.id)
    prompts = [PromptScore(items) for items in clips_by_prompt.values()]
    for prompt in prompts:
        for metric in metrics:
            record(prompt, metric.name, partial(_mean_of_clips, prompt.items, metric.name))
    return prompts


def _mark_odd_formats(groups: Sequence[PromptScore], are_clips: bool) -> None:
    """Give each group of an unusual format the problem NOT_AVERAGED.

    In a built-in test world, such as `sprites`, the Fréchet distance is computed from each sample's WORLD embedding.
    The group's samples lose that embedding, so that they are left out of this distance too.
    """
    reasons = odd_formats([group.items[0] for group in groups])
    for index, reason in reasons.items():
        group = groups[index]
        marked = group.items[0] if are_clips else group
        marked.problems[NOT_AVERAGED] = reason
        for item in group.items:
            item.vectors.pop(WORLD, None)


def _mean_of_clips(clips: Sequence[Item], name: str) -> float:
    """Return a metric's mean over the clips that have a value. Raises ValueError, with the first clip's reason, if no
    clip has a value."""
    values = [clip.values[name] for clip in clips if name in clip.values]
    if not values:
        raise error_of(clips[0].problems[name])
    return mean(values)


def odd_formats(items: Sequence[Item]) -> dict[int, str]:
    """Find the readable samples whose size or frame rate differs from that of most prompts.

    Returns the reason for leaving each of them out, by its index in `items`.
    """
    formats = {}
    for index, item in enumerate(items):
        is_readable = bool(item.frames)
        if is_readable:
            formats[index] = frame_format(item.width, item.height, item.fps, item.file, item.frames)
    if not formats:
        return {}
    # A format counts once for each prompt, however many of the prompt's samples have it.
    once_per_prompt = dict.fromkeys((items[index].id, item_format) for index, item_format in formats.items())
    usual = usual_format(item_format for _, item_format in once_per_prompt)
    reasons = {}
    for index, item_format in formats.items():
        if not item_format.fits(usual):
            reasons[index] = f"it is {item_format}, the mean is over {usual}"
    return reasons
