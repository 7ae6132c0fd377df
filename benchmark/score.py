"""Step 3 of a benchmark, score: frames become features, features become each sample's values, and these become means.

A metric is a row of metrics/table.py, whose formula asks for one feature:

    of_flow      a clip's optical flow, pair by pair          optical_flow, dynamic_degree
    of_sample    the frames of one clip or image              sharpness, prompt_match, most users' metrics
    of_reading   what a test world's reader sees in a sample  fidelity
    of_seeds     all images of one prompt                     dinov3_similarity, lpips
    of_folder    the thumbnails of all images                 pictures_alike

Each formula is a function, except that `of_flow` is a class with add(pair) and value(). To add a metric, write a file
like metrics/optical_flow.py, list its row in metrics/table.py, name it in a suite, and give it a margin in
gates/SUITE.toml. From outside pdmd, pass --metric FILE.py:NAME.

A file that cannot be read, or a formula's ValueError, becomes a problem of that sample, and the run continues.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial

import numpy as np

from pdmd.errors import UserError
from pdmd.io.progress import Update, no_progress
from pdmd.media import Clip

from .artefacts.clip_statistics import ClipStatistics
from .features.estimators import FlowEstimator, with_size
from .features.optional import guarded
from .metrics.common.arithmetic import mean
from .metrics.common.inputs import ClipView, SampleView, SeedsView
from .metrics.dynamic_degree import kept_interval
from .results.embeddings import DINOV3
from .results.schema import Metric, Missing
from .samples.manifest import Sample
from .samples.sample_folder import SampleFolder
from .scoring import images, world
from .scoring.absent import absent_metrics
from .scoring.blank_frames import flow_pairs, guesses_on_blank_frames
from .scoring.call_user_metrics import MetricError
from .scoring.details import estimator_and_details
from .scoring.for_comparisons import with_features_for_comparisons
from .scoring.items import Item, PromptScore, Scored, record, unscored
from .scoring.kept_frames import KeptFrames
from .scoring.passes import cached_scores, split_progress
from .scoring.prompts import averaged_prompts
from .scoring.scorer import READING_ERRORS, ActiveMetric, Scorer
from .scoring.workers import FramesWithProgress, TaskProgress

Metrics = Sequence[ActiveMetric]


def score(folder: SampleFolder, scorer: Scorer, progress: Update = no_progress) -> Scored:
    """Return the values of a folder's samples, and each metric's mean over the prompts."""
    # The last step may embed the samples with DINOv2, for later comparisons. It then gets half of the progress bar.
    progress, embedding_progress = split_progress(progress, scorer.content_encoder is not None)
    metrics = scorer.metrics_for(folder)
    groups = score_groups(folder, scorer.groups(folder), scorer, progress)
    items = [item for group in groups for item in group.items]
    for metric in metrics:
        if metric.user:  # the metric is the user's own, from --metric
            metric.user.warn_of_inputs(items)
            metric.user.check_has_values(metric.name, groups)
        if metric.spec.of_folder:
            images.score_among_all(groups, items, metric)

    prompts = averaged_prompts(groups, metrics, scorer)
    means = [average(metric, prompts, folder, scorer) for metric in metrics]
    outcomes = [*means, *absent_metrics(folder, scorer)]
    # Images are scored a prompt at a time, so their groups have values of their own. A clip's are in its Item.
    prompt_scores = () if scorer.scores_clips else groups
    scored = Scored(items, prompt_scores, outcomes, scorer.provenance(folder))
    return with_features_for_comparisons(scored, folder, scorer, embedding_progress)


def score_groups(
    folder: SampleFolder, groups: Sequence[Sequence[Sample]], scorer: Scorer, progress: Update
) -> list[PromptScore]:
    """Return the values of each group of samples, which is one clip or all images of a prompt. Groups that are not in
    the cache are measured in parallel."""
    return cached_scores(folder, groups, scorer, score_clip if scorer.scores_clips else score_images, progress)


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


def score_clip(
    folder: SampleFolder, scorer: Scorer, metrics: Metrics, samples: Sequence[Sample], task: TaskProgress
) -> PromptScore:
    """Return the values of one clip, which is the only entry of `samples`.

    The clip is scored while it is decoded, so only a few frames are in memory. One pass serves the flow, the statistics
    of artefacts, DINOv2 and the report's pictures. Each metric that needs all frames gets a further pass.
    """
    (sample,) = samples
    sample_metrics = [metric for metric in metrics if metric.spec.of_sample]
    metrics_of_all_frames = [metric for metric in sample_metrics if not metric.spec.key_frames]
    passes = 1 + len(metrics_of_all_frames)

    def score_frames(video: Clip) -> Item:
        item = Item.of(sample)
        is_test_world = bool(folder.reader)
        in_memory = video.whole() if is_test_world else None  # its reader needs all frames, and its clips are small
        all_frames = video if in_memory is None else in_memory

        # The first pass is a chain of lazy iterators, which `score_flow` drives. Each frame goes through `statistics`,
        # which measures it, then through the progress bar, and then through `kept`, which collects the few frames that
        # DINOv2 and the report need.
        statistics, kept = ClipStatistics(all_frames, video.fps), KeptFrames(video, scorer)
        watched_frames = kept.watch(FramesWithProgress(statistics, task, passes))
        item.height, item.width, frames = with_size(watched_frames)
        item.frames = len(video)
        item.fps = "" if video.still else str(video.fps or "")  # a clip that stands still fits every frame rate
        score_flow(item, video, frames, scorer.flow, metrics)
        for _ in frames:  # finish the pass, if the flow ended early
            pass
        kept.keep()  # stores the collected frames on disk

        # The other metrics. Some need only the key frames: the first, the middle and the last.
        # In image-to-video, `first_frame` is a description of the input image in words, which goes before the prompt.
        text = f"{folder.first_frame(sample)} {sample.prompt}".strip()
        for metric in sample_metrics:
            seen = statistics.key_frames if metric.spec.key_frames else FramesWithProgress(all_frames, task, passes)
            view = SampleView(text, seen, video.fps, metric.estimator, item.facts, video.path, scorer.device)
            record(item, metric.name, partial(value_of_sample, metric, view))
        if in_memory is not None:
            world.score_reading(item, in_memory, folder, sample, scorer, metrics)
        item.statistics, item.signature = statistics.values(), statistics.signature().as_text()
        item.problems = dict(sorted(item.problems.items()))
        return item

    try:
        return PromptScore([folder.read_through(sample, score_frames, moving=True)])
    except MetricError:  # an error in a user's metric stops the run
        raise
    except UserError as error:
        return PromptScore([Item.unreadable_clip(sample, [m.name for m in metrics], folder.without_folder(error))])


def score_flow(clip: Item, video: Clip, frames: Iterable[np.ndarray], flow: FlowEstimator, metrics: Metrics) -> None:
    """Compute the optical flow of `video` once, and store the value of each metric of flow in its Item, `clip`.

    Each metric has a meter, which is fed the flow of one pair of frames after another. `flow` is RAFT
    (features/raft.py). Without RAFT's weights it is OpenCV's DIS, and the metrics' names end in _dis.
    """
    # VBench's dynamic degree needs the flow between frames that are this far apart, not only between neighbours.
    frame_gap = kept_interval(video.fps)
    clip.facts = {"interval": frame_gap, "pair_scores": None}
    size = clip.frames, clip.height, clip.width
    marks_blank_pairs = guesses_on_blank_frames(flow)  # RAFT reports motion even in blank frames
    meters = {}
    for metric in sorted(metrics, key=lambda metric: metric.position):
        if metric.spec.of_flow:
            view = ClipView(*size, video.fps, clip.prompt, clip.facts, marks_blank_pairs, video.path, metric.reference)
            meters[metric.name] = metric.spec.of_flow(view)
    if not meters:
        return
    try:
        for pair in flow_pairs(frames, flow, frame_gap):  # the estimator runs here
            for meter in meters.values():
                meter.add(pair)
    except ValueError as error:
        clip.problems |= dict.fromkeys(meters, str(error))
        return
    for name, meter in meters.items():
        record(clip, name, meter.value)


def score_images(
    folder: SampleFolder, scorer: Scorer, metrics: Metrics, samples: Sequence[Sample], task: TaskProgress
) -> PromptScore:
    """Return the values of one prompt's images: first each image's values, and then those of the prompt as a whole.

    If a sample is a clip, pdmd's own metrics see its middle frame, and a user's metrics see the whole clip. If one
    image is missing, the prompt has no value at all.
    """
    prompt = PromptScore([Item.of(sample) for sample in samples])
    pictures: list[np.ndarray] = []
    for item, sample in zip(prompt.items, samples, strict=True):
        task.advance(1 / len(samples))
        try:
            picture, key_frames = images.read(folder, sample, item, scorer, metrics)
        except UserError as error:
            item.problems["image"] = folder.without_folder(error)
            continue
        pictures.append(picture)
        for metric in metrics:
            if metric.spec.of_sample:
                seen = key_frames if metric.spec.key_frames else picture[None]
                file = folder.file_of(sample)
                view = SampleView(item.prompt, seen, None, metric.estimator, item.facts, file, scorer.device)
                if metric.user and item.frames > 1:
                    # A user's metric gets the whole clip. `read_through` opens it again for `value_of_clip`.
                    formula = partial(folder.read_through, sample, partial(value_of_clip, metric, view))
                else:
                    formula = partial(value_of_sample, metric, view)
                record(item, metric.name, formula)
    if problem := images.why_incomplete(prompt.items, folder.seeds):
        prompt.problems = dict.fromkeys((metric.name for metric in metrics), problem)
        return prompt

    for metric in metrics:
        # Built-in metrics skip the black images that a safety checker saves in place of a sample.
        items, pixels = images.images_that_count(prompt.items, pictures, metric, folder)
        if metric.spec.of_seeds:
            readings = [item.facts for item in items]
            seeds = SeedsView(prompt.prompt, np.stack(pixels), metric.estimator, folder.reader, readings)
            record(prompt, metric.name, partial(value_of_seeds, metric, seeds, items))
        elif not metric.spec.of_folder:  # a metric of single images, whose mean is the prompt's value
            record(prompt, metric.name, partial(images.seed_mean, items, metric.name))
    return prompt


def value_of_sample(metric: ActiveMetric, sample: SampleView) -> float:
    """Return a metric's value for one sample. Raises ValueError if the sample has no value."""
    assert metric.spec.of_sample
    if metric.spec.needs_prompt and not sample.prompt:
        raise ValueError("its prompt is not known")
    # If an optional network such as MUSIQ fails, `guarded` turns that into a ValueError, so that the run continues.
    with guarded(metric.spec.network, *READING_ERRORS):
        return metric.spec.of_sample(sample)


def value_of_clip(metric: ActiveMetric, sample: SampleView, clip: Clip) -> float:
    """Return the value of a user's metric for a whole clip, in a suite that otherwise scores images."""
    frames = sample.frames if metric.spec.key_frames else clip
    return value_of_sample(metric, replace(sample, frames=frames, fps=clip.fps))


def value_of_seeds(metric: ActiveMetric, seeds: SeedsView, items: Sequence[Item]) -> float:
    """Return a metric's value for all images of one prompt, and keep any DINOv3 embeddings in their `items`."""
    assert metric.spec.of_seeds
    if metric.spec.needs_reader:
        world.check_read(items)
    value = metric.spec.of_seeds(seeds)
    for item, embedding in zip(items, seeds.dinov3_embeddings, strict=False):  # a comparison needs them
        item.vectors[DINOV3] = embedding
    return value
