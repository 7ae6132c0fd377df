"""Turns the values of a folder's samples into what result.json says about each metric: its mean, or why it has none.

score.py calls this after it has measured all samples. A prompt counts once, however many samples it has. For example,
with two clips for each of 220 prompts, each prompt's two values are averaged, and the result has the mean of these 220
numbers with its confidence interval.

Optical flow and diversity depend on a sample's format, that is, its size and frame rate. So a sample whose format
differs from that of most prompts is left out of the means.

An Item is one measured sample. A PromptScore is a group of Items: at first one clip or all images of a prompt, and
after `averaged_prompts` always a whole prompt. Both have `values` by metric, and `problems`, which say why a value is
lacking. A test world is a built-in toy domain, such as `sprites`, whose reader recognises what a sample shows.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

from pdmd.domains import domain_of

from ..features.weights_sources import SOURCES
from ..features.without import option_against, waived_networks
from ..metrics.common.arithmetic import mean
from ..metrics.common.inputs import ClipsByPrompt, MeasuredClip
from ..metrics.table import CONTENT
from ..results import provenance
from ..results.embeddings import WORLD
from ..results.schema import MEND_NETWORK, NOT_AVERAGED, FailedNetwork, LeftOut, Metric, Missing, NoWeights
from ..samples.frame_format import frame_format, usual_format
from ..samples.manifest import grouped
from ..samples.sample_folder import SampleFolder
from ..suites import NO_PROMPTS
from .items import Item, PromptScore, error_of, record, unscored
from .scorer import GPU_BYTES, ActiveMetric, Scorer


def means_of(groups: Sequence[PromptScore], folder: SampleFolder, scorer: Scorer) -> list[Metric | Missing]:
    """Return each metric's mean over the prompts, or the reason why the metric is missing."""
    metrics = scorer.metrics_for(folder)
    prompts = averaged_prompts(groups, metrics, scorer)
    means = [average(metric, prompts, folder, scorer) for metric in metrics]
    return [*means, *absent_metrics(folder, scorer)]


def average(
    metric: ActiveMetric, prompts: Sequence[PromptScore], folder: SampleFolder, scorer: Scorer
) -> Metric | Missing:
    """Return a metric's mean with its confidence interval, or the reason why no prompt has a value. A prompt counts
    once, however many samples it has."""
    name, spec = metric.name, metric.spec
    values = [prompt.values[name] for prompt in prompts if name in prompt.values]
    if not values:
        return unscored(name, prompts, "sample" if scorer.scores_clips else "prompt")
    assert spec.interval
    estimator, details = estimator_and_details(metric, prompts, folder, scorer)
    return Metric(
        name=name,
        value=mean(values),
        unit=spec.unit,
        direction=spec.direction,
        n=len(values),
        missing=folder.prompts - len(values),
        interval=spec.interval(values),
        estimator=estimator,
        comparable_with_paper=False,
        details=details,
    )


# --- Which prompts go into the means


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


def _mean_of_clips(clips: Sequence[Item], name: str) -> float:
    """Return a metric's mean over the clips that have a value. Raises ValueError, with the first clip's reason, if no
    clip has a value."""
    values = [clip.values[name] for clip in clips if name in clip.values]
    if not values:
        raise error_of(clips[0].problems[name])
    return mean(values)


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


# --- What result.json records beside a mean. It keeps the details in the order in which they are added here.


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


# --- Metrics that could not be measured at all
# A Missing has the metric, the reason, and the command that would measure it, or "none" if there is no such command.


def absent_metrics(folder: SampleFolder, scorer: Scorer) -> list[Missing]:
    """Return an explanation for each metric that lacks a network or a reader, and so cannot be measured at all."""
    wanted = scorer.wanted_metrics(folder)
    missing = []
    for name in scorer.suite.metrics:
        needs_reader = bool(scorer.table[name].of_reading)
        if needs_reader and name not in wanted:
            missing.append(_without_reader(name, folder))

    # A later comparison computes the metric "content" (CONTENT[0]) from DINOv2's embeddings, so the user should learn
    # now if DINOv2 is absent. In a test world it runs only on request, so there its absence counts only if it failed.
    if not domain_of(folder.domain).is_world or "dinov2" in scorer.failures:
        wanted.append(CONTENT[0])
    for name in wanted:
        network = scorer.table[name].network
        if network and network not in scorer.networks:
            missing.append(_without_network(name, network, folder, scorer))
    return missing


def _without_reader(metric: str, folder: SampleFolder) -> Missing:
    if folder.domain == NO_PROMPTS:
        return Missing(metric, "the prompts of these files are not known", "none")
    return Missing(metric, f"this version cannot check {folder.domain!r} prompts", "none")


def _without_network(metric: str, network: str, folder: SampleFolder, scorer: Scorer) -> Missing:
    """Explain the absence of a metric whose network is not loaded."""
    compares_seeds = bool(scorer.table[metric].of_seeds)
    if compares_seeds and not folder.has_seeds:
        return Missing(metric, "a single image has no pair", "none: make several images of each prompt, or see --names")
    if option := option_against(metric, scorer.without):
        return LeftOut(metric, f"{option} left it out", f"none: repeat the command, and leave out {option}")
    if network in scorer.failures:
        return FailedNetwork(metric, provenance.without_folders(str(scorer.failures[network])), MEND_NETWORK)
    if network in waived_networks(scorer.without):
        return LeftOut(metric, "torch is not installed", "none: install pdmd with torch, and repeat the command")
    if network == "qwen_vl":
        reason = f"it runs with --fetch on a GPU of {GPU_BYTES / 1e9:.0f} GB, or with --weights {network}=FOLDER"
        options = "--fetch" if "--device cuda" in scorer.command else "--fetch --device cuda"
    else:
        reason, options = f"this command did not ask for {SOURCES[network].what}", "--fetch"
    return NoWeights(metric, reason, provenance.without_home(f"{scorer.command} {options}"))
