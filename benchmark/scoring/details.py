"""Collects what result.json records beside a metric's mean: the estimator's label, and a dict of details.

The order of the details is their order in result.json.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ..metrics.common.inputs import ClipsByPrompt, MeasuredClip
from ..samples.sample_folder import SampleFolder
from .items import Item, PromptScore
from .scorer import ActiveMetric, Scorer


def estimator_and_details(
    metric: ActiveMetric, prompts: Sequence[PromptScore], folder: SampleFolder, scorer: Scorer
) -> tuple[str, dict[str, Any]]:
    """Return the label of a metric's estimator, and the metric's details. At least one prompt must have a value."""
    readable: list[Item] = []
    for prompt in prompts:
        readable += [item for item in prompt.items if item.frames]
    measured = _measured_samples(metric, prompts, folder)
    metric_details = metric.spec.details(measured) if metric.spec.details else {}

    if scorer.scores_clips:
        details = _details_of_clips(metric, readable, measured, metric_details)
        return _label_for_clips(metric, readable), details
    label = metric.estimator.label(readable[0].height, readable[0].width)
    seeds = folder.seeds or max(len(prompt.items) for prompt in prompts)
    return label, _details_of_images(metric, readable, seeds, metric_details)


def _details_of_clips(
    metric: ActiveMetric, clips: Sequence[Item], measured: ClipsByPrompt, metric_details: dict[str, Any]
) -> dict[str, Any]:
    """Return the metric's own details, with the frame rates, lengths and sizes that occur among the clips."""
    details: dict[str, Any] = {}
    clip_count = sum(map(len, measured))
    if clip_count > len(measured):  # some prompts have several clips
        details["samples"] = clip_count
    details |= metric_details
    if not metric.spec.needs_reader:  # formats can vary only here, since a test world's reader takes just one
        details["fps"] = sorted({clip.fps or "none" for clip in clips})
        details["frames"] = sorted({clip.frames for clip in clips})
        details["size"] = _sizes_of(clips)
    return details


def _details_of_images(
    metric: ActiveMetric, images: Sequence[Item], seeds: int, metric_details: dict[str, Any]
) -> dict[str, Any]:
    """Return the metric's own details, with the number of `seeds` for each prompt and the sizes of the images.

    The three cases differ only in the order of the keys, and in whether the sizes are stated.
    """
    if not metric.spec.needs_reader:
        return {"seeds_a_prompt": seeds, "size": _sizes_of(images)} | metric_details
    if metric.spec.of_seeds:
        return {"seeds_a_prompt": seeds} | metric_details
    return metric_details | {"seeds_a_prompt": seeds, "size": _sizes_of(images)}


def _sizes_of(items: Sequence[Item]) -> list[str]:
    return sorted({f"{item.width}x{item.height}" for item in items})


def _label_for_clips(metric: ActiveMetric, clips: Sequence[Item]) -> str:
    """Return the label of what has measured the clips. The label of an estimator of flow depends on the size of the
    frames, so clips of several sizes may give several labels, which are joined."""
    if metric.reference:  # another implementation has measured the metric, such as VBench's
        return str(metric.reference.label())
    if not metric.spec.of_flow:
        return metric.estimator.label(0, 0)  # height and width are left out for such a metric
    sizes = {(clip.height, clip.width) for clip in clips}
    return "; ".join(sorted({metric.estimator.label(height, width) for height, width in sizes}))


def _measured_samples(metric: ActiveMetric, prompts: Sequence[PromptScore], folder: SampleFolder) -> ClipsByPrompt:
    """Return the samples behind each prompt's value, in the form that a metric's `details` function takes.

    If the metric compares several samples, as diversity does, each sample is given the value of its prompt.
    """
    name = metric.name
    compares_samples = metric.spec.of_seeds or metric.spec.of_folder
    by_prompt = []
    for prompt in prompts:
        if name not in prompt.values:
            continue
        samples = []
        for item in prompt.items:
            if compares_samples or name in item.values:
                value = prompt.values[name] if compares_samples else item.values[name]
                short_side = min(item.height, item.width)
                samples.append(MeasuredClip(value, item.prompt, short_side, item.facts, folder.reader))
        by_prompt.append(samples)
    return by_prompt
