"""Pairs each metric's values in two results, prompt by prompt, so that a gate can judge them.

A prompt's value is usually the mean of what the result has stored for its samples (`pair_values`). If the base's two
clips of a prompt have the flows 2 and 4, and the student's have 1 and 2, that prompt's pair is (3, 1.5).

The exceptions are `sharpness` and `pictures_alike`, whose means are computed again (`pair_over_shared_samples`), and
the metrics of embeddings (embedding_values.py). Some samples would distort the means, so three rules correct them:

    Rule.BLANK_FRAMES    RAFT sees motion in blank frames, so these count as still
    Rule.UNUSABLE_PAIRS  the pairs to which the ledger has given a cause are left out (ledger.py)
    Rule.PURE_NOISE      noise would look sharp and diverse, so it gets the worst value

`corrected(before, after, rule, note)` returns `after`, with a record of what the rule has changed for the report.
"""

from collections.abc import Mapping
from dataclasses import replace

import numpy as np

from pdmd.errors import listed

from ...artefacts.detectors import newly_pure_noise
from ...metrics.table import (
    FLOW,
    LIKENESS,
    PICTURES_ALIKE,
    PROMPT_FIDELITY_METRICS,
    SHARPNESS,
    SIMILARITY,
    spec,
)
from ...results.saved import Key, SavedResult
from ...results.stored_user_metrics import user_metrics_of
from ...results.values import corrected_for_blank, prompt_means
from ...results.values import values as stored_values
from ...samples.seed_groups import GROUP_SEEDS, OF_GROUP
from ..corrections import Rule
from ..paired_values import PairedValues
from .aligned_results import AlignedResults
from .comparability import Answer
from .corrected_values import corrected
from .embedding_values import pair_content, pair_likeness
from .judged_means import means_of_judged_pairs
from .sample_statistics import contrast_gain, statistic_by_prompt

#: The value of each metric of diversity for a prompt whose seeds all give the same image.
NO_DIVERSITY = {"lpips": 0.0, SIMILARITY: 1.0, "seeds_alike": 1.0}
ON_PURE_NOISE = "samples of pure noise count as having no motion, detail or diversity"


def pair_all(results: AlignedResults, across_prompts: bool = True) -> list[PairedValues]:
    """Return the paired values of every metric by which the results can be compared.

    Fidelity to the prompt comes first, and `dinov3_likeness` last. Without `across_prompts`, the metrics that compare
    prompts with each other are left out. Raises UserError if the embeddings are damaged or come from another run than
    their result.
    """
    base, student = results.base, results.student
    # A metric is `by_prompt` if it is a mean over prompts. A metric of the whole set has no values to pair.
    base_names = [metric.name for metric in base.result.metrics]
    shared = [name for name in base_names if student.result.metric(name) and spec(name).by_prompt]
    shared.sort(key=lambda name: name not in PROMPT_FIDELITY_METRICS)
    paired = [pair_stored(results, metric) for metric in shared if across_prompts or metric != PICTURES_ALIKE]

    # These metrics are not stored, but computed from the embeddings of both results.
    if results.both_have("content"):
        paired += pair_content(results, across_prompts)
    if results.both_have(LIKENESS):  # it is judged against the similarity among the base's own seeds
        paired.append(pair_likeness(results, pair_values(results, SIMILARITY)))
    return [_without_diversity_of_noise(values, results) for values in paired]


def pair_stored(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of a metric that both results have stored."""
    is_built_in_sharpness = metric == SHARPNESS and not results.base.record(SHARPNESS).is_custom
    if metric == PICTURES_ALIKE or is_built_in_sharpness:
        return pair_over_shared_samples(results, metric)
    paired = pair_values(results, metric)
    if metric == "factor_diversity":  # this entropy grows with the number of seeds in a group
        sizes = {_group_size(saved, metric) for saved in (results.base, results.student)} - {0}
        return paired.of_prompts(()) if len(sizes) > 1 else paired
    return paired


def _group_size(saved: SavedResult, metric: str) -> int:
    """Return over how many seeds a metric of diversity was measured at a time; 0 if that is not known."""
    has_groups = any(metric + OF_GROUP in row for row in saved.items[:1])
    return GROUP_SEEDS if has_groups else len(saved.result.made.suite.seeds)


# The usual case: a metric's stored values


def pair_values(results: AlignedResults, metric: str) -> PairedValues:
    """Return each prompt's mean of a stored metric in the base and in the student, in the order of the base's prompts.

    A prompt counts if the ledger has a pair of it with a value on both sides. A damaged cell or a repeated row becomes
    the `problem` of the returned values, which fails the gate.
    """
    base_column, student_column = stored_values(results.base, metric), stored_values(results.student, metric)
    problems = [f"base: {text}" for text in base_column.problems.values()]
    problems += [f"student: {text}" for text in student_column.problems.values()]
    base_values, student_values = results.in_both(base_column.samples, student_column.samples)  # by (prompt, seed)
    record = results.base.record(metric)
    empty = PairedValues(
        metric=metric,
        direction=record.direction,
        base=np.array([]),
        student=np.array([]),
        unit=record.unit,
        problem=results.why_incomparable(metric) or listed(problems, "; ") or None,
        scale_name=results.definition(metric).scale,
        user_spec=user_metrics_of(results.student.result).get(metric),
    )
    if results.comparability(metric).answer is not Answer.JUDGE:  # values from different code are not paired at all
        return empty
    if empty.is_flow:  # the floor under tiny flows is the last correction, in motion_values.py
        empty = replace(empty, moving_visibly=results.moving_visibly, has_floor=False)
    stored = _with_means(empty, prompt_means(base_values), prompt_means(student_values))

    base_values = _with_blank_frames_still(base_values, results.base, metric)
    student_values = _with_blank_frames_still(student_values, results.student, metric)
    without_blank = _with_means(stored, prompt_means(base_values), prompt_means(student_values))
    paired = corrected(stored, without_blank, Rule.BLANK_FRAMES, note_on_blank_frames(results))

    usable = _with_means(paired, *means_of_judged_pairs(results, metric, base_values, student_values))
    return corrected(paired, usable, Rule.UNUSABLE_PAIRS, Rule.UNUSABLE_PAIRS.value)


def _with_blank_frames_still(by_sample: Mapping[Key, float], saved: SavedResult, metric: str) -> dict[Key, float]:
    """Return one side's values with blank frames counted as still. This only changes the metrics of RAFT."""
    lowered = corrected_for_blank(saved, metric)
    return {key: lowered.get(key, value) for key, value in by_sample.items()}


def note_on_blank_frames(results: AlignedResults) -> str:
    """Return a line that counts the clips in which frames count as still, or "" if there is no such clip."""
    base_clips = len(corrected_for_blank(results.base, FLOW))
    student_clips = len(corrected_for_blank(results.student, FLOW))
    if not (base_clips or student_clips) or FLOW in results.other_versions:
        return ""
    return (
        f"RAFT sees motion in blank frames and noise: such frames count as still in {student_clips} of the "
        f"student's clips and in {base_clips} of the base's"
    )


# Metrics whose stored values would mislead


def pair_over_shared_samples(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of `sharpness` or `pictures_alike`, computed again on the samples that both sides have.

    The stored values would mislead if one side had more samples. Sharpness differs much between seeds. `pictures_alike`
    is an image's similarity to the most similar other image of its folder, which rises with the number of images.
    """
    stored = pair_values(results, metric)
    if stored.problem:
        return stored
    paired = _with_means(stored, *statistic_by_prompt(results, metric, corrects_noise=False))
    if metric == SHARPNESS:  # for its gate at equal contrast
        paired = replace(paired, contrast_gain=contrast_gain(results, paired.ids))

    # Pure noise is corrected in a second pass, so that the report can tell how much this rule alone has changed.
    without_noise = _with_means(paired, *statistic_by_prompt(results, metric, corrects_noise=True))
    return corrected(paired, without_noise, Rule.PURE_NOISE, ON_PURE_NOISE)


def _with_means(paired: PairedValues, base: Mapping[str, float], student: Mapping[str, float]) -> PairedValues:
    """Return the values of the prompts for which both sides have one of these means."""
    ids = tuple(prompt for prompt in base if prompt in student)
    base_values = np.array([base[prompt] for prompt in ids])
    student_values = np.array([student[prompt] for prompt in ids])
    return replace(paired, ids=ids, base=base_values, student=student_values)


def _without_diversity_of_noise(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values of a metric of diversity, with no diversity for each prompt that has a sample of pure noise.

    Pure noise differs from every other seed, and would look like great diversity. Other metrics stay as they are.
    """
    if paired.metric not in NO_DIVERSITY:
        return paired
    samples = results.student_samples  # the ledger has left out the base's noise
    has_noise = np.isin(paired.ids, samples.prompts[newly_pure_noise(samples)])
    student = np.where(has_noise, NO_DIVERSITY[paired.metric], paired.student)
    return corrected(paired, replace(paired, student=student), Rule.PURE_NOISE, ON_PURE_NOISE)
