"""Runs a scoring function over a folder, with the cache, the threads and the progress bar around it.

A pass takes every group of samples through that function once, for a given list of metrics.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from pdmd.errors import out_of_memory
from pdmd.io.progress import Update, no_progress

from ..metrics.table import SUBJECT_MOTION
from ..samples.manifest import Sample
from ..samples.sample_folder import SampleFolder
from .cache import ScoreCache, read
from .call_user_metrics import MetricError
from .items import Item, PromptScore
from .scorer import ActiveMetric, Scorer
from .workers import TaskProgress, cores

#: The function that scores one group of samples in the given metrics.
ScoreGroup = Callable[[SampleFolder, Scorer, Sequence[ActiveMetric], Sequence[Sample], TaskProgress], PromptScore]
#: With a GPU, at least two threads score, even if torchrun has limited the process to one core. One thread then decodes
#: while the other waits for the GPU.
MIN_WORKERS_OF_GPU = 2
#: The next prompt's images are read while the present prompt is scored.
WORKERS_OF_IMAGES = 2


def cached_scores(
    folder: SampleFolder, groups: Sequence[Sequence[Sample]], scorer: Scorer, score_group: ScoreGroup, progress: Update
) -> list[PromptScore]:
    """Return the score of each group, from the cache or else by calling `score_group`.

    A user's metrics get a separate pass with separate entries in the cache, so that adding or editing them does not
    compute the optical flow again. That pass comes first, so that their errors show early.
    """
    metrics = scorer.metrics_for(folder)
    user_metrics = [metric for metric in metrics if metric.user]
    built_in = [metric for metric in metrics if not metric.user]
    if not user_metrics:
        return _built_in_pass(folder, groups, scorer, built_in, score_group, progress)
    first_half, second_half = split_progress(progress, has_second_pass=True)
    user_scores = one_pass(folder, groups, scorer, user_metrics, score_group, first_half)
    scores = _built_in_pass(folder, groups, scorer, built_in, score_group, second_half)
    for score, user_score in zip(scores, user_scores, strict=True):
        _merge(score, user_score)
    return scores


def reusing_cached_flow(folder: SampleFolder, scorer: Scorer) -> Scorer:
    """Return a scorer without the subject's motion if some of the folder's clips are cached only without it.

    Version 0.15.0 and earlier cached clips in that way. Their flow, which can take hours, should not be computed again
    for a comparison that cannot use the metric.
    """
    names = tuple(name for name in scorer.suite.metrics if name != SUBJECT_MOTION)
    without_subject = replace(scorer, suite=replace(scorer.suite, metrics=names))
    caches = []
    for candidate in scorer, without_subject:
        built_in = [metric for metric in candidate.metrics_for(folder) if not metric.user]
        caches.append(_cache_for(folder, candidate, built_in))
    cache, earlier_cache = caches
    if cache.basis == earlier_cache.basis:  # the folder does not get the metric anyway
        return scorer
    for samples in scorer.groups(folder):
        if read(earlier_cache.place(folder, samples)) and not read(cache.place(folder, samples)):
            return without_subject
    return scorer


def _built_in_pass(
    folder: SampleFolder,
    groups: Sequence[Sequence[Sample]],
    scorer: Scorer,
    metrics: Sequence[ActiveMetric],
    score_group: ScoreGroup,
    progress: Update,
) -> list[PromptScore]:
    """Return the score of each group in pdmd's own metrics, with the statistics of its samples.

    A clip that version 0.14.0 or earlier has cached lacks some statistics. It gets them from a pass without metrics,
    so that its optical flow, which can take hours, is not computed again.
    """
    scores = one_pass(folder, groups, scorer, metrics, score_group, progress)
    outdated = [index for index, score in enumerate(scores) if _has_earlier_statistics(score.items[0])]
    if outdated:
        fresh = one_pass(folder, [groups[index] for index in outdated], scorer, [], score_group, progress)
        for index, score in zip(outdated, fresh, strict=True):
            clip = scores[index].items[0]
            clip.statistics = score.items[0].statistics or clip.statistics  # a file may have become unreadable
    return scores


def _has_earlier_statistics(item: Item) -> bool:
    return "own_change" in item.statistics and "untracked_pixels" not in item.statistics


def _merge(score: PromptScore, user_score: PromptScore) -> None:
    """Add the values, problems and facts from the pass of a user's metrics to a group's `score`.

    Each fact is a column of items.csv. pdmd reads its own facts from there, so they are never replaced. Raises
    MetricError if a user's metric has the name of such a fact.
    """
    score.values |= user_score.values
    score.problems |= user_score.problems
    for item, user_item in zip(score.items, user_score.items, strict=True):
        clashes = user_item.values.keys() & item.facts.keys()
        if clashes:
            raise MetricError(f"--metric {min(clashes)}: items.csv has a column of that name; rename your metric")
        item.values |= user_item.values
        item.problems |= user_item.problems
        for name, fact in user_item.facts.items():
            item.facts.setdefault(name, fact)


def one_pass(
    folder: SampleFolder,
    groups: Sequence[Sequence[Sample]],
    scorer: Scorer,
    metrics: Sequence[ActiveMetric],
    score_group: ScoreGroup,
    progress: Update,
) -> list[PromptScore]:

    def score_with_retry(samples: Sequence[Sample], task: TaskProgress) -> PromptScore:
        """Score a group. If the memory runs out, unload the vision-language model and try once more."""
        try:
            return score_group(folder, scorer, metrics, samples, task)
        except Exception as error:
            if not (out_of_memory(error) and "qwen_vl" in scorer.networks):
                raise
        scorer.networks["qwen_vl"].give_way()
        return score_group(folder, scorer, metrics, samples, task)

    cache = _cache_for(folder, scorer, metrics)
    return cache.complete(folder, groups, score_with_retry, progress, _worker_count(scorer, metrics))


def _cache_for(folder: SampleFolder, scorer: Scorer, metrics: Sequence[ActiveMetric]) -> ScoreCache:
    """Return the cache of the scores that these metrics give, in their present versions and with these networks."""
    versions = {metric.name: metric.user.cache_key if metric.user else metric.spec.version for metric in metrics}
    # The cache holds the reader's readings too. `choices_name` changes whenever the reader reports other things, so it
    # serves as their version.
    reader = folder.reader
    if reader and reader.choices_name != reader.name:
        versions[reader.name] = reader.choices_name
    seeds = 1 if scorer.scores_clips else folder.seeds
    by_path = any(metric.user for metric in metrics)  # a user's metric may read what lies beside a sample's file
    return ScoreCache(scorer.provenance(folder, metrics), versions, seeds, scorer.gathered, by_path)


def _worker_count(scorer: Scorer, metrics: Sequence[ActiveMetric]) -> int:
    if any(metric.user and metric.user.directory for metric in metrics):
        # This metric's file chose its own working directory, and the metric may be called there. All threads share the
        # working directory, so no other thread may open a sample meanwhile.
        return 1
    if not scorer.scores_clips:
        return WORKERS_OF_IMAGES
    on_gpu = getattr(scorer.flow, "device", "cpu") != "cpu"
    return max(cores(), MIN_WORKERS_OF_GPU if on_gpu else 1)


def split_progress(progress: Update, has_second_pass: bool) -> tuple[Update, Update]:
    """Return a progress function for each of two passes, which fill the two halves of one bar. If there is no second
    pass, the first pass gets the whole bar."""
    if not has_second_pass:
        return progress, no_progress

    def first_half(done: float, total: int) -> None:
        progress(done, 2 * total)

    def second_half(done: float, total: int) -> None:
        progress(total + done, 2 * total)

    return first_half, second_half
