"""Step 3 of a benchmark, score: frames become features, features become each sample's values, and these become means.

The file reads from top to bottom, from a folder of samples down to the optical flow of one clip:

    score          a folder: all its samples, and then each metric's mean
    score_groups   its groups of samples. A group is measured together: one clip, or eight images of a prompt
    one_pass       takes the groups that are cached, and hands the others to threads
    score_group    one group, on its thread. Images continue in scoring/images.py
    score_clip     decodes one clip, and measures it
    score_flow     computes that clip's optical flow

A sample's values go into an Item, and a group's Items into a PromptScore. A file that cannot be read, or a formula's
ValueError, is noted there as a "problem", and the run continues.

A metric is a MetricSpec in metrics/table.py, whose formula asks for one feature:

    of_flow      a clip's optical flow, pair by pair                   optical_flow, dynamic_degree
    of_sample    the frames of one clip or image                       sharpness, prompt_match, most users' metrics
    of_reading   what a sample of a built-in toy ("test world") shows  fidelity
    of_seeds     eight images of one prompt                            dinov3_similarity, lpips
    of_folder    the thumbnails of all images                          pictures_alike

Each formula is a function, except that `of_flow` is a class with add(pair) and value(). CONTRIBUTING.md says how to add
a metric.
"""

from collections.abc import Iterable, Sequence
from functools import partial

import numpy as np

from pdmd.errors import UserError, out_of_memory
from pdmd.io.console.progress import Update, no_progress
from pdmd.media import Clip

from .artefacts.clip_statistics import ClipStatistics
from .features.estimators import FlowEstimator, with_size
from .metrics.common.inputs import ClipView, SampleView
from .metrics.dynamic_degree import kept_interval
from .samples.manifest import Sample
from .samples.sample_folder import SampleFolder
from .scoring import world
from .scoring.blank_frames import flow_pairs, guesses_on_blank_frames
from .scoring.call_user_metrics import MetricError
from .scoring.for_comparisons import with_features_for_comparisons
from .scoring.images import joined_by_prompt, score_among_all, score_images
from .scoring.items import Item, PromptScore, Scored, record
from .scoring.kept_frames import KeptFrames
from .scoring.means import means_of
from .scoring.scorer import ActiveMetric, Scorer
from .scoring.workers import FramesWithProgress, TaskProgress, cores, in_parallel

Metrics = Sequence[ActiveMetric]
Groups = Sequence[Sequence[Sample]]
#: With a GPU, at least two threads score, even if torchrun has limited the process to one core. One thread then decodes
#: while the other waits for the GPU.
MIN_WORKERS_OF_GPU = 2
#: The next prompt's images are read while the present prompt is scored.
WORKERS_OF_IMAGES = 2


def score(folder: SampleFolder, scorer: Scorer, progress: Update = no_progress) -> Scored:
    """Return the values of a folder's samples, and each metric's mean over the prompts. The `scorer` knows which
    metrics apply, and holds their networks."""
    # The last step may embed the samples with DINOv2, for later comparisons. It then gets half of the progress bar.
    progress, embedding_progress = _halves(progress) if scorer.content_encoder is not None else (progress, no_progress)
    groups = joined_by_prompt(score_groups(folder, scorer.groups(folder), scorer, progress), folder, scorer)
    items = [item for group in groups for item in group.items]
    for metric in scorer.metrics_for(folder):
        if metric.user:  # the metric is the user's own, from --metric
            metric.user.warn_of_inputs(items)
            metric.user.check_has_values(metric.name, groups)
        if metric.spec.of_folder:
            score_among_all(groups, items, metric)

    means = means_of(groups, folder, scorer)
    # Images are scored a prompt at a time, so their groups have values of their own. A clip's are in its Item.
    prompt_scores = () if scorer.scores_clips else groups
    scored = Scored(items, prompt_scores, means, scorer.provenance(folder))
    return with_features_for_comparisons(scored, folder, scorer, embedding_progress)


def score_groups(folder: SampleFolder, groups: Groups, scorer: Scorer, progress: Update) -> list[PromptScore]:
    """Return the values of each group of samples, in all metrics. Usually that takes one pass over the groups.

    A user's metrics get a separate pass with separate entries in the cache, so that adding or editing them does not
    compute the optical flow again. That pass comes first, so that their errors show early.
    """
    metrics = scorer.metrics_for(folder)
    user_metrics = [metric for metric in metrics if metric.user]
    built_in = [metric for metric in metrics if not metric.user]
    user_scores = []
    if user_metrics:
        user_progress, progress = _halves(progress)
        user_scores = one_pass(folder, groups, scorer, user_metrics, user_progress)

    scores = one_pass(folder, groups, scorer, built_in, progress)
    if user_metrics:
        for group_score, user_score in zip(scores, user_scores, strict=True):
            _merge(group_score, user_score)
    return scores


def one_pass(
    folder: SampleFolder, groups: Groups, scorer: Scorer, metrics: Metrics, progress: Update
) -> list[PromptScore]:
    """Return the values of each group in these metrics."""
    # 1. Take what is in the cache.
    cache = scorer.cache_for(folder, metrics)
    cache_files = [cache.place(folder, samples) for samples in groups]
    scores = cache.load(cache_files, groups)  # by the index of the group
    uncached = [index for index in range(len(groups)) if index not in scores]

    # 2. Measure the other groups, several at a time. Each is cached at once, so that an interrupted run can continue.
    def measure(index: int, task: TaskProgress) -> None:
        scores[index] = score_group(folder, scorer, metrics, groups[index], task)
        cache.store(cache_files[index], scores[index])

    in_parallel(uncached, measure, progress, _worker_count(scorer), already_done=len(scores))
    return [scores[index] for index in range(len(groups))]


def score_group(
    folder: SampleFolder, scorer: Scorer, metrics: Metrics, samples: Sequence[Sample], task: TaskProgress
) -> PromptScore:
    """Measure one group. If the memory runs out, unload the vision-language model Qwen-VL, and try once more."""
    score_samples = score_clip if scorer.scores_clips else score_images
    try:
        return score_samples(folder, scorer, metrics, samples, task)
    except Exception as error:
        if not (out_of_memory(error) and "qwen_vl" in scorer.networks):
            raise
    scorer.networks["qwen_vl"].give_way()
    return score_samples(folder, scorer, metrics, samples, task)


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
            record(item, metric.name, partial(metric.value_of_sample, view))
        if in_memory is not None:
            world.score_reading(item, in_memory, folder, sample, scorer, metrics)
        item.statistics, item.signature = statistics.values(), statistics.signature().as_text()
        item.problems = dict(sorted(item.problems.items()))
        return item

    try:  # `read_through` opens the file, and calls `score_frames` with it
        return PromptScore([folder.read_through(sample, score_frames, moving=True)])
    except MetricError:  # an error in a user's metric stops the run
        raise
    except UserError as error:
        return PromptScore([Item.unreadable_clip(sample, [m.name for m in metrics], folder.without_folder(error))])


def score_flow(clip: Item, video: Clip, frames: Iterable[np.ndarray], flow: FlowEstimator, metrics: Metrics) -> None:
    """Compute the optical flow of `video` once, and store the value of each metric of flow in its Item, `clip`.

    Each metric has a meter, which is fed the flow of one pair of frames after another. `flow` is RAFT
    (features/raft.py). Or it is OpenCV's DIS, and the metrics' names end in _dis.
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


# --- Helpers of the passes


def _worker_count(scorer: Scorer) -> int:
    if not scorer.scores_clips:
        return WORKERS_OF_IMAGES
    on_gpu = getattr(scorer.flow, "device", "cpu") != "cpu"
    return max(cores(), MIN_WORKERS_OF_GPU if on_gpu else 1)


def _merge(score: PromptScore, user_score: PromptScore) -> None:
    """Add the values, problems and facts from the pass of a user's metrics to a group's `score`.

    Each fact is a column of items.csv. pdmd reads its own facts from there, so a user's facts never replace them.
    """
    score.values |= user_score.values
    score.problems |= user_score.problems
    for item, user_item in zip(score.items, user_score.items, strict=True):
        item.values |= user_item.values
        item.problems |= user_item.problems
        for name, fact in user_item.facts.items():
            item.facts.setdefault(name, fact)


def _halves(progress: Update) -> tuple[Update, Update]:
    """Return a progress function for each of two steps, which fill the two halves of one bar."""

    def first_half(done: float, total: int) -> None:
        progress(done, 2 * total)

    def second_half(done: float, total: int) -> None:
        progress(total + done, 2 * total)

    return first_half, second_half
