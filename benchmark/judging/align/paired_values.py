"""Pairs each metric's values in two results, prompt by prompt, so that a gate can judge them.

A prompt's value is usually the mean of what the result has stored for its samples (`pair_values`). A few metrics are
computed again, because their stored values would mislead if one side had more samples, or a sample of pure noise.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import replace
from itertools import compress

import numpy as np

from pdmd.errors import listed
from pdmd.io.strict import ANY

from ...artefacts.detectors import Samples, blank, newly_pure_noise
from ...metrics.common.spec import MetricSpec
from ...metrics.diversity.pictures_alike import nearest
from ...metrics.quality.sharpness import MIN_SHARPNESS
from ...metrics.table import (
    CONTENT,
    FLOW,
    LIKENESS,
    PICTURES_ALIKE,
    PROMPT_FIDELITY_METRICS,
    SHARPNESS,
    SIMILARITY,
    spec,
)
from ...results.judging import is_custom, judging_of
from ...results.saved import Key, SavedResult, key_of
from ...results.stored_user_metrics import spec_in, user_metrics_of
from ...results.values import Values, corrected_for_blank, prompt_means
from ...results.values import values as stored_values
from ...samples.manifest import MAX_DAMAGED_SHARE
from ..corrections import Rule
from ..paired_tests import PairedValues
from .aligned_results import WITH_BLACK_IMAGES, AlignedResults
from .embedding_values import pair_content, pair_likeness
from .uncorrected import corrected

#: The value of each metric of diversity for a prompt whose seeds all give the same image.
NO_DIVERSITY = {"lpips": 0.0, SIMILARITY: 1.0, "seeds_alike": 1.0}
CONTRAST = "grey_spread"  # the column of items.csv with a sample's contrast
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
    if results.availability("content").in_both:
        paired += pair_content(results)
    if results.availability(LIKENESS).in_both:
        paired.append(pair_likeness(results, pair_values(results, SIMILARITY)))
    return [_without_diversity_of_noise(values, results) for values in paired]


def pair_stored(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of a metric that both results have stored."""
    is_built_in_sharpness = metric == SHARPNESS and not is_custom(results.base.result, SHARPNESS)
    if metric == PICTURES_ALIKE or is_built_in_sharpness:
        return pair_over_shared_samples(results, metric)
    if metric == "factor_diversity":  # the entropy of what a toy model's samples show
        return pair_entropy(results, metric)
    return pair_values(results, metric)


# The usual case: a metric's stored values


def pair_values(results: AlignedResults, metric: str, recomputed: Set[str] = frozenset()) -> PairedValues:
    """Return each prompt's mean of a stored metric in the base and in the student, in the order of the base's prompts.

    A prompt counts if it has a value on both sides, and if its samples have the same format (size and frame rate).
    The returned object notes harmless gaps in `left_out`. Serious gaps become its `problem`, which fails the gate.

    `recomputed` names the prompts whose values the caller will compute again from single samples.
    """
    # Average each side's stored values by prompt.
    base_column, student_column = stored_values(results.base, metric), stored_values(results.student, metric)
    base_values, student_values = results.in_both(base_column.samples, student_column.samples)
    base_means, student_means = prompt_means(base_values), prompt_means(student_values)
    shared = [prompt for prompt in base_means if prompt in student_means]
    ids = tuple(prompt for prompt in shared if prompt not in results.other_format)

    # Decide whether the values are too incomplete to be judged.
    user_spec = user_metrics_of(results.student.result).get(metric)
    gaps, left_out = explain_missing_values(results, metric, base_column, student_column, user_spec)
    availability = results.availability(metric)
    problem = availability.why_incomparable or _why_gate_fails(results, gaps, shared)
    if availability.has_other_code:  # values from different code are not paired at all
        ids = ()

    base_metric = results.base.result.metric(metric)
    assert base_metric is not None
    stored = PairedValues(
        metric=metric,
        direction=base_metric.direction,
        base=np.array([base_means[prompt] for prompt in ids]),
        student=np.array([student_means[prompt] for prompt in ids]),
        ids=ids,
        unit=base_metric.unit,
        problem=problem,
        scale_name=judging_of(metric, results.base.result, results.student.result).scale,
        left_out=tuple(left_out),
        user_spec=user_spec,
    )
    if stored.is_flow:
        stored = replace(stored, moving_visibly=results.moving_visibly, has_floor=False)  # values.py adds it last

    # Count blank frames as still. This only changes the metrics of RAFT.
    base_values = _with_changes(base_values, corrected_for_blank(results.base, metric))
    student_values = _with_changes(student_values, corrected_for_blank(results.student, metric))
    without_blank = _with_means(stored, prompt_means(base_values), prompt_means(student_values))
    paired = corrected(stored, without_blank, Rule.BLANK_FRAMES, note_on_blank_frames(results))

    # Leave out black images and the base's ruined samples. A user's metric is judged on all samples instead.
    if is_custom(results.base.result, metric):
        return paired
    usable = _without_black_images(paired, results)
    if results.ruined_in_base:  # a ruined sample cannot serve as a reference, so its pair is skipped
        skipped = _keys_with_ruined_base(results, usable.ids, recomputed)
        usable = _with_means(usable, _means_without(skipped, base_values), _means_without(skipped, student_values))
        has_skipped_a_value = not skipped.isdisjoint(base_values)
        if recomputed or has_skipped_a_value:
            usable = replace(usable, left_out=(*usable.left_out, results.why_ruined_pairs_are_skipped))
    return corrected(paired, usable, Rule.UNUSABLE_PAIRS, results.note_on_skipped_pairs)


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


def _with_changes(values: Mapping[Key, float], changes: Mapping[Key, float]) -> dict[Key, float]:
    return {key: changes.get(key, value) for key, value in values.items()}


def _with_means(paired: PairedValues, base: Mapping[str, float], student: Mapping[str, float]) -> PairedValues:
    """Return the values with these means by prompt. A prompt is left out unless both sides have a mean for it."""
    paired = paired.of_prompts(base.keys() & student.keys())
    base_values = np.array([base[prompt] for prompt in paired.ids])
    student_values = np.array([student[prompt] for prompt in paired.ids])
    return replace(paired, base=base_values, student=student_values)


def _why_gate_fails(results: AlignedResults, gaps: list[str], shared: Sequence[str]) -> str | None:
    """Return why a metric's values are too incomplete to be judged, or None if they are not.

    `gaps` describes the serious gaps in its values, and `shared` has the prompts with a value on both sides.
    """
    other_formats = [results.other_format[prompt] for prompt in shared if prompt in results.other_format]
    both_made_by_pdmd = not (results.base.is_from_another_tool or results.student.is_from_another_tool)
    problems = gaps + other_formats if both_made_by_pdmd else gaps  # other tools' samples may differ in format
    if problems:
        return listed(problems, "; ")
    if len(other_formats) == len(shared):
        return "no prompt has it on both sides"
    return None


def _without_black_images(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values of the prompts that no black image distorts, unless fewer than two would remain."""
    undistorted = [prompt for prompt in paired.ids if prompt not in results.averaged_with_black]
    if 2 <= len(undistorted) < len(paired.ids):
        return replace(paired.of_prompts(undistorted), left_out=(*paired.left_out, WITH_BLACK_IMAGES))
    return paired


def _keys_with_ruined_base(results: AlignedResults, ids: Sequence[str], recomputed: Set[str]) -> set[Key]:
    """Return the keys of the values to skip because a sample of the base is noise or blank.

    For example, if the base's sample ("m003", "1") is noise, that key is skipped. The prompt's diversity was computed
    with that sample, so the key of the whole prompt, ("m003", ""), is skipped too.

    The value of a whole prompt stays if the caller will replace it anyway (`recomputed`). All values of whole prompts
    stay if skipping them would lose more than half of the prompts `ids`.
    """
    skipped = set(results.ruined_in_base)
    whole_prompts = {(prompt, "") for prompt, _ in skipped if prompt in ids and prompt not in recomputed}
    if 2 * len(whole_prompts) <= len(ids):
        skipped |= whole_prompts
    return skipped


def _means_without(skipped: Set[Key], values: Mapping[Key, float]) -> dict[str, float]:
    return prompt_means({key: value for key, value in values.items() if key not in skipped})


# Gaps in the stored values: which fail the gate, and which only get a note


def explain_missing_values(
    results: AlignedResults, metric: str, base: Values, student: Values, user_spec: MetricSpec | None
) -> tuple[list[str], list[str]]:
    """Return two lists of lines about a metric's missing or invalid values: the problems, and the harmless notes.

    `base` and `student` are the metric's stored columns. `user_spec` is None for a built-in metric.
    """
    problems: list[str] = []
    notes: list[str] = []

    # pdmd's own samples should have a value for each built-in metric. Gaps are expected only in other tools' samples,
    # in a user's metric, and in a metric that needs the prompt. There, a value that both sides lack gets only a note.
    by_other_tools = results.base.is_from_another_tool and results.student.is_from_another_tool
    may_skip_samples = by_other_tools or user_spec or spec_in(results.student.result, metric).needs_prompt
    missing_in_both = base.missing.keys() & student.missing.keys() if may_skip_samples else set()
    if missing_in_both:
        reasons = [why for key, why in base.missing.items() if key in missing_in_both]
        notes.append(f"no value on either side for {len(missing_in_both)}: {listed(reasons, '; ')}")

    for side, saved, values in (("base", results.base, base), ("student", results.student, student)):
        problems += [f"{side}: {text}" for text in values.problems.values()]
        rows = saved.rows(metric)  # a row for each sample, or for a metric such as diversity, for each prompt
        is_per_sample = rows is saved.items
        if not is_per_sample and len(rows) < len(saved.prompts):  # pairing has regrouped some prompts' files
            notes.append(f"the {side} was stored with other groups of files; measure it again")
        missing = {key: why for key, why in values.missing.items() if key not in missing_in_both}
        if not missing:
            continue
        text = f"{side}: no value for {len(missing)} of {len(rows)} {'samples' if is_per_sample else 'prompts'}: "
        reasons = list(missing.values())
        if _lacks_too_many(results, saved, missing.keys(), is_user_metric=user_spec is not None):
            problems.append(text + reasons[0])
        else:
            notes.append(text + listed(reasons, "; "))
    return problems, notes


def _lacks_too_many(results: AlignedResults, saved: SavedResult, missing: Set[Key], is_user_metric: bool) -> bool:
    """Return whether the values that are `missing` in `saved`, one of the two results, make a metric's gate fail.

    The share of the samples that may lack their value is:

    a built-in metric, samples by pdmd          none
    a built-in metric, samples by another tool  MAX_DAMAGED_SHARE
    a user's metric, in the student             MAX_DAMAGED_SHARE
    a user's metric, in the base                any, since that is not the student's fault
    """
    lost = sum(_lost_samples(results, saved, key) for key in missing)
    if is_user_metric and saved is results.base:
        return False
    allowed_share = MAX_DAMAGED_SHARE if saved.is_from_another_tool or is_user_metric else 0
    return lost > allowed_share * len(saved.items)


def _lost_samples(results: AlignedResults, saved: SavedResult, key: Key) -> int:
    """Return how many samples count as lost because `saved`, one of the two results, has no value for this key.

    Usually these are all samples behind the value: 1 for a sample's sharpness, or 8 for the diversity of a prompt with
    8 seeds. But the value may be missing only because samples are absent or unreadable:

    - If the prompt has fewer seeds here than on the other side, no sample counts.
    - If the student has unreadable samples, none counts, since the count of missing samples has them.
    - If the base has unreadable samples, only these count.
    """
    prompt, seed = key
    other = results.student if saved is results.base else results.base
    prompt_rows = saved.by_prompt.get(prompt, ())
    if len(prompt_rows) < len(other.by_prompt.get(prompt, ())):
        return 0
    rows = [row for row in prompt_rows if seed in ("", row["seed"])]
    unreadable = sum(row["frames"] == "0" for row in rows)  # an unreadable file is recorded with 0 frames
    if not unreadable:
        return len(rows)
    return 0 if saved is results.student else unreadable


# Metrics whose stored values would mislead


def pair_over_shared_samples(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of `sharpness` or `pictures_alike`, computed again on the samples that both sides have.

    The stored values would mislead if one side had more samples. Sharpness differs much between seeds. `pictures_alike`
    is an image's similarity to the most similar other image of its folder, which rises with the number of images.
    """
    base_means, student_means = statistic_by_prompt(results, metric, corrects_noise=False)
    stored = pair_values(results, metric, recomputed=base_means.keys() & student_means.keys())
    gain = contrast_gain(results, stored.ids) if metric == SHARPNESS else None
    paired = replace(_with_known_means(stored, base_means, student_means), contrast_gain=gain)
    if results.black_pairs:  # unlike the stored values, these means are without the black images
        paired = corrected(stored, paired, Rule.UNUSABLE_PAIRS, results.note_on_skipped_pairs)
    without_noise = _with_known_means(paired, *statistic_by_prompt(results, metric))
    return corrected(paired, without_noise, Rule.PURE_NOISE, ON_PURE_NOISE)


def _with_known_means(paired: PairedValues, base: Mapping[str, float], student: Mapping[str, float]) -> PairedValues:
    """Return the values with these means by prompt. A prompt without such a mean keeps its value."""
    base_values = [base.get(prompt, value) for prompt, value in zip(paired.ids, paired.base, strict=True)]
    student_values = [student.get(prompt, value) for prompt, value in zip(paired.ids, paired.student, strict=True)]
    return replace(paired, base=np.array(base_values), student=np.array(student_values))


def contrast_gain(results: AlignedResults, ids: Sequence[str]) -> np.ndarray | None:
    """Return the student's contrast divided by the base's for each prompt (n,), or None if a result lacks that column.

    A contrast that is missing or below 1 counts as 1.
    """
    base, student = statistic_by_prompt(results, CONTRAST)
    if not (base and student):
        return None
    return np.array([max(student.get(prompt, 1), 1) / max(base.get(prompt, 1), 1) for prompt in ids])


def statistic_by_prompt(
    results: AlignedResults, column: str, corrects_noise: bool = True
) -> tuple[dict[str, float], dict[str, float]]:
    """Return each prompt's mean of a column of items.csv, first for the base and then for the student.

    Only the samples that both results have count. `pictures_alike` is not read, but computed from their thumbnails.
    With `corrects_noise`, a sample of pure noise gets the worst value of that metric and of sharpness.
    """
    means = []
    for samples in results.samples:
        is_counted = np.array([key_of(row) not in results.skipped_pairs for row in samples.rows], bool)
        numbers = samples.column(column)[is_counted]
        if column == SHARPNESS and corrects_noise:  # pure noise has no detail
            numbers = np.where(newly_pure_noise(samples)[is_counted], MIN_SHARPNESS, numbers)
        elif column == PICTURES_ALIKE and is_counted.any():  # a ruined image counts as a copy, with similarity 1
            is_ruined = newly_pure_noise(samples) | blank(samples) if corrects_noise else blank(samples)
            numbers = np.where(is_ruined[is_counted], 1.0, nearest(samples.thumbnails[is_counted]))
        keys = [key_of(row) for row in compress(samples.rows, is_counted)]
        by_sample = zip(keys, numbers.tolist(), strict=True)
        valid_values = {key: value for key, value in by_sample if value in ANY}  # the range ANY excludes NaN
        means.append(prompt_means(valid_values))
    return means[0], means[1]


def pair_entropy(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of an entropy over seeds.

    An entropy grows with the number of seeds, so no prompt is paired if the two results differ in that number.
    """
    paired = pair_values(results, metric)
    if not results.has_other_seed_count:
        return paired
    reason = "the two results have other numbers of seeds"
    return replace(paired, ids=(), base=np.zeros(0), student=np.zeros(0), left_out=(reason,))


def _without_diversity_of_noise(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values of a metric of diversity, with no diversity for each prompt that has a sample of pure noise.

    Pure noise differs from every other seed, and would look like great diversity. Other metrics stay as they are.
    """
    if paired.metric not in NO_DIVERSITY:
        return paired

    def without_noise(diversity: np.ndarray, samples: Samples, skipped: Mapping[Key, str]) -> np.ndarray:
        noise_rows = compress(samples.rows, newly_pure_noise(samples))
        has_noise = np.isin(paired.ids, [row["id"] for row in noise_rows if key_of(row) not in skipped])
        return np.where(has_noise, NO_DIVERSITY[paired.metric], diversity)

    # The base's noise needs correcting only if it went into the value. It did for a stored value such as `lpips`, but
    # not for a metric of CONTENT, which `pair_content` has computed without the base's ruined samples.
    skipped_in_base = results.ruined_in_base if paired.metric in CONTENT else {}
    base = without_noise(paired.base, results.base_samples, skipped_in_base)
    # Noise is recognised by comparing a sample with the other side's. Against a ruined sample of the base, the
    # student's texture could be mistaken for noise, so those pairs are skipped.
    student = without_noise(paired.student, results.student_samples, results.ruined_in_base)
    return corrected(paired, replace(paired, base=base, student=student), Rule.PURE_NOISE, ON_PURE_NOISE)
