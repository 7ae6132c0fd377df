"""Pairs each metric's values in two results, prompt by prompt, so that a gate can judge them.

A prompt's value is usually the mean of what the result has stored for its samples (`pair_values`). If the base's two
clips of a prompt have the flows 2 and 4, and the student's have 1 and 2, that prompt's pair is (3, 1.5).

The exceptions are `sharpness` and `pictures_alike`, whose means are computed again (`pair_over_shared_samples`), and
the metrics of embeddings (embedding_values.py). Some samples would distort the means, so four rules correct them:

    Rule.BLANK_FRAMES    RAFT sees motion in blank frames, so these count as still
    Rule.UNUSABLE_PAIRS  a black image, or a base that is noise or blank, is no reference, so its pair is left out
    Rule.RARE_GRAIN      grain hides motion from DIS, so the pairs of a model's few grainy clips are left out
    Rule.PURE_NOISE      noise would look sharp and diverse, so it gets the worst value

`corrected(before, after, rule, note)` returns `after`, with a record of what the rule has changed for the report.
"""

from collections.abc import Mapping, Set
from dataclasses import replace
from itertools import compress

import numpy as np

from pdmd.errors import listed

from ...artefacts.detectors import Samples, newly_pure_noise
from ...metrics.table import (
    CONTENT,
    FLOW,
    LIKENESS,
    PICTURES_ALIKE,
    PROMPT_FIDELITY_METRICS,
    SHARPNESS,
    SIMILARITY,
    parse_name,
    spec,
)
from ...results.saved import Key, SavedResult, key_of
from ...results.stored_user_metrics import user_metrics_of
from ...results.values import corrected_for_blank, prompt_means
from ...results.values import values as stored_values
from ..corrections import Rule
from ..paired_values import PairedValues
from .aligned_results import WITH_BLACK_IMAGES, AlignedResults
from .comparability import Answer
from .corrected_values import corrected
from .embedding_values import pair_content, pair_likeness
from .sample_statistics import contrast_gain, statistic_by_prompt
from .value_gaps import gaps_in

#: The value of each metric of diversity for a prompt whose seeds all give the same image.
NO_DIVERSITY = {"lpips": 0.0, SIMILARITY: 1.0, "seeds_alike": 1.0}
ON_PURE_NOISE = "samples of pure noise count as having no motion, detail or diversity"


def pair_all(results: AlignedResults) -> list[PairedValues]:
    """Return the paired values of every metric by which the results can be compared.

    Fidelity to the prompt comes first, and `dinov3_likeness` last. Raises UserError if the embeddings are damaged or
    come from another run than their result.
    """
    base, student = results.base, results.student
    # A metric is `by_prompt` if it is a mean over prompts. A metric of the whole set has no values to pair.
    base_names = [metric.name for metric in base.result.metrics]
    shared = [name for name in base_names if student.result.metric(name) and spec(name).by_prompt]
    shared.sort(key=lambda name: name not in PROMPT_FIDELITY_METRICS)
    paired = [pair_stored(results, metric) for metric in shared]

    # These metrics are not stored, but computed from the embeddings of both results.
    if results.both_have("content"):
        paired += pair_content(results)
    if results.both_have(LIKENESS):  # it is judged against the similarity among the base's own seeds
        paired.append(pair_likeness(results, pair_values(results, SIMILARITY)))
    return [_without_diversity_of_noise(values, results) for values in paired]


def pair_stored(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of a metric that both results have stored."""
    is_built_in_sharpness = metric == SHARPNESS and not results.base.record(SHARPNESS).is_custom
    if metric == PICTURES_ALIKE or is_built_in_sharpness:
        return pair_over_shared_samples(results, metric)
    paired = pair_values(results, metric)
    if metric == "factor_diversity" and results.has_other_seed_count:  # this entropy grows with the number of seeds
        return replace(paired.of_prompts(()), left_out=("the two results have other numbers of seeds",))
    return paired


# The usual case: a metric's stored values


def pair_values(results: AlignedResults, metric: str, recomputed: Set[str] = frozenset()) -> PairedValues:
    """Return each prompt's mean of a stored metric in the base and in the student, in the order of the base's prompts.

    A prompt counts if it has a value on both sides, and if its samples have the same format (size and frame rate).
    The returned object notes harmless gaps in `left_out`. Serious gaps become its `problem`, which fails the gate.

    `recomputed` has the prompts whose values the caller will replace (only `pair_over_shared_samples` does). These
    prompts can stay even if a ruined sample went into their stored values.
    """
    base_column, student_column = stored_values(results.base, metric), stored_values(results.student, metric)
    base_values, student_values = results.in_both(base_column.samples, student_column.samples)  # by (prompt, seed)
    base_means, student_means = prompt_means(base_values), prompt_means(student_values)
    shared = [prompt for prompt in base_means if prompt in student_means]
    problem, left_out = gaps_in(results, metric, base_column, student_column, shared)

    ids = tuple(prompt for prompt in shared if prompt not in results.format_mismatches)
    if results.comparability(metric).answer is not Answer.JUDGE:  # values from different code are not paired at all
        ids = ()
    record = results.base.record(metric)
    stored = PairedValues(
        metric=metric,
        direction=record.direction,
        base=np.array([base_means[prompt] for prompt in ids]),
        student=np.array([student_means[prompt] for prompt in ids]),
        ids=ids,
        unit=record.unit,
        problem=results.why_incomparable(metric) or problem,
        scale_name=results.definition(metric).scale,
        left_out=tuple(left_out),
        user_spec=user_metrics_of(results.student.result).get(metric),
    )
    if stored.is_flow:  # the floor under tiny flows is the last correction, in motion_values.py
        stored = replace(stored, moving_visibly=results.moving_visibly, has_floor=False)

    base_values = _with_blank_frames_still(base_values, results.base, metric)
    student_values = _with_blank_frames_still(student_values, results.student, metric)
    without_blank = _averaged_again(stored, base_values, student_values)
    paired = corrected(stored, without_blank, Rule.BLANK_FRAMES, note_on_blank_frames(results))
    if record.is_custom:  # a user's metric is judged on all samples
        return paired

    usable = _without_black_prompts(paired, results)
    usable = _without_ruined_base(usable, base_values, student_values, results, recomputed)
    paired = corrected(paired, usable, Rule.UNUSABLE_PAIRS, results.note_on_skipped_pairs)
    return _without_grainy_pairs(paired, base_values, student_values, results)


def _with_blank_frames_still(by_sample: Mapping[Key, float], saved: SavedResult, metric: str) -> dict[Key, float]:
    """Return one side's values with blank frames counted as still. This only changes the metrics of RAFT."""
    lowered = corrected_for_blank(saved, metric)
    return {key: lowered.get(key, value) for key, value in by_sample.items()}


def _without_black_prompts(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values without the prompts whose black images went into the base's value, if two prompts remain."""
    undistorted = [prompt for prompt in paired.ids if prompt not in results.averaged_with_black]
    if 2 <= len(undistorted) < len(paired.ids):  # a single prompt would give no interval at all
        return replace(paired.of_prompts(undistorted), left_out=(*paired.left_out, WITH_BLACK_IMAGES))
    return paired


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


def _averaged_again(
    paired: PairedValues, base: Mapping[Key, float], student: Mapping[Key, float], skipped: Set[Key] = frozenset()
) -> PairedValues:
    """Return `paired` with each prompt's mean of these values of single samples, without the `skipped` samples. A
    prompt is left out unless both sides have a sample of it left."""
    base_means = prompt_means({key: value for key, value in base.items() if key not in skipped})
    student_means = prompt_means({key: value for key, value in student.items() if key not in skipped})
    return _with_known_means(paired.of_prompts(base_means.keys() & student_means.keys()), base_means, student_means)


def _without_ruined_base(
    paired: PairedValues,
    base: Mapping[Key, float],
    student: Mapping[Key, float],
    results: AlignedResults,
    recomputed: Set[str],
) -> PairedValues:
    """Return the values without the pairs whose base is noise or blank, and so cannot serve as a reference.

    For example, if the base's sample ("m003", "1") is noise, both sides' values for that key are skipped. The prompt's
    diversity was computed with that sample, so the value of the whole prompt, ("m003", ""), is skipped too.
    """
    if not results.ruined_in_base:
        return paired
    skipped = set(results.ruined_in_base)
    whole_prompts = {(prompt, "") for prompt, _ in skipped if prompt in paired.ids and prompt not in recomputed}
    if len(whole_prompts) <= len(paired.ids) / 2:  # at least half of the prompts must remain
        skipped |= whole_prompts
    usable = _averaged_again(paired, base, student, skipped)
    loses_a_value = any(key in base for key in skipped)
    if loses_a_value or recomputed:  # recomputed values are without these pairs too
        return replace(usable, left_out=(*usable.left_out, results.why_ruined_pairs_are_skipped))
    return usable


def _without_grainy_pairs(
    paired: PairedValues, base: Mapping[Key, float], student: Mapping[Key, float], results: AlignedResults
) -> PairedValues:
    """Return the values of a metric by DIS without the pairs in which grain may hide the motion (grain.py)."""
    if not (parse_name(paired.metric).is_by_dis and results.grainy_pairs):
        return paired
    cause = f"pairs in which grain may hide the motion: {listed([*results.grainy_pairs.values()])}"
    usable = _averaged_again(paired, base, student, skipped={*results.grainy_pairs, *results.ruined_in_base})
    usable = replace(usable, left_out=(*usable.left_out, cause))
    return corrected(paired, usable, Rule.RARE_GRAIN, f"left out: {cause}")


# Metrics whose stored values would mislead


def pair_over_shared_samples(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of `sharpness` or `pictures_alike`, computed again on the samples that both sides have.

    The stored values would mislead if one side had more samples. Sharpness differs much between seeds. `pictures_alike`
    is an image's similarity to the most similar other image of its folder, which rises with the number of images.
    """
    base_means, student_means = statistic_by_prompt(results, metric, corrects_noise=False)
    # `pair_values` chooses the prompts and reports the gaps. Only its numbers are replaced.
    stored = pair_values(results, metric, recomputed=base_means.keys() & student_means.keys())
    gain = contrast_gain(results, stored.ids) if metric == SHARPNESS else None  # for its gate at equal contrast
    paired = replace(_with_known_means(stored, base_means, student_means), contrast_gain=gain)
    if results.black_pairs:  # unlike the stored values, these means are without the black images
        paired = corrected(stored, paired, Rule.UNUSABLE_PAIRS, results.note_on_skipped_pairs)

    # Pure noise is corrected in a second pass, so that the report can tell how much this rule alone has changed.
    base_means, student_means = statistic_by_prompt(results, metric, corrects_noise=True)
    without_noise = _with_known_means(paired, base_means, student_means)
    return corrected(paired, without_noise, Rule.PURE_NOISE, ON_PURE_NOISE)


def _with_known_means(paired: PairedValues, base: Mapping[str, float], student: Mapping[str, float]) -> PairedValues:
    """Return the values with these means by prompt. A prompt without such a mean keeps its value."""
    base_values = [base.get(prompt, value) for prompt, value in zip(paired.ids, paired.base, strict=True)]
    student_values = [student.get(prompt, value) for prompt, value in zip(paired.ids, paired.student, strict=True)]
    return replace(paired, base=np.array(base_values), student=np.array(student_values))


def _without_diversity_of_noise(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values of a metric of diversity, with no diversity for each prompt that has a sample of pure noise.

    Pure noise differs from every other seed, and would look like great diversity. Other metrics stay as they are.
    """
    if paired.metric not in NO_DIVERSITY:
        return paired

    def without_noise(diversity: np.ndarray, samples: Samples, skipped: Mapping[Key, str]) -> np.ndarray:
        """Return one side's `diversity` (n,), corrected for its samples of pure noise that are not `skipped`."""
        noise_rows = compress(samples.rows, newly_pure_noise(samples))
        has_noise = np.isin(paired.ids, [row["id"] for row in noise_rows if key_of(row) not in skipped])
        return np.where(has_noise, NO_DIVERSITY[paired.metric], diversity)

    # The metrics in CONTENT were computed without the base's ruined samples, so these need no correction there.
    skipped_in_base = results.ruined_in_base if paired.metric in CONTENT else {}
    base = without_noise(paired.base, results.base_samples, skipped_in_base)
    # Noise is recognised by comparing a sample with the other side's. Against a ruined sample of the base, the
    # student's texture could be mistaken for noise, so those pairs are skipped.
    student = without_noise(paired.student, results.student_samples, results.ruined_in_base)
    return corrected(paired, replace(paired, base=base, student=student), Rule.PURE_NOISE, ON_PURE_NOISE)
