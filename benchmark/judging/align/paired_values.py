"""Pairs each metric's values in two results, prompt by prompt, so that a gate can judge them.

Most values are taken as the results have stored them. A few are computed again here, because a stored value would
mislead if one side had more samples, or a sample of pure noise.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import compress

import numpy as np

from pdmd.io.strict import ANY

from ...artefacts.detectors import Samples, blank, newly_pure_noise
from ...metrics.diversity.pictures_alike import nearest
from ...metrics.quality.sharpness import MIN_SHARPNESS
from ...metrics.table import CONTENT, LIKENESS, PICTURES_ALIKE, PROMPT_FIDELITY_METRICS, SHARPNESS, SIMILARITY, spec
from ...results.judging import is_custom
from ...results.saved import Key, key_of
from ...results.values import prompt_means
from ..paired_tests import PairedValues
from .aligned_results import AlignedResults
from .embedding_values import pair_content, pair_likeness
from .stored_values import pair_values

#: The value of each metric of diversity for a prompt whose seeds all give the same image.
NO_DIVERSITY = {"lpips": 0.0, SIMILARITY: 1.0, "seeds_alike": 1.0}
CONTRAST = "grey_spread"  # the column of items.csv with a sample's contrast


def pair_all(results: AlignedResults) -> list[PairedValues]:
    """Return the paired values of every metric by which the results can be compared.

    Fidelity to the prompt comes first, and `dinov3_likeness` last. Raises UserError if the embeddings are damaged or
    come from another run than their result.
    """
    base, student = results.base, results.student
    # A metric is `by_prompt` if it is a mean over prompts. A metric of the whole set has no values to pair.
    shared = [m.name for m in base.result.metrics if student.result.metric(m.name) and spec(m.name).by_prompt]
    shared.sort(key=lambda name: name not in PROMPT_FIDELITY_METRICS)
    paired = []
    for metric in shared:
        is_built_in_sharpness = metric == SHARPNESS and not is_custom(base.result, SHARPNESS)
        if metric == PICTURES_ALIKE or is_built_in_sharpness:
            paired.append(pair_over_shared_samples(results, metric))
        elif metric == "factor_diversity":
            paired.append(pair_entropy(results, metric))
        else:
            paired.append(pair_values(results, metric))
    if results.availability("content").in_both:
        paired += pair_content(results)
    if results.availability(LIKENESS).in_both:
        paired.append(pair_likeness(results))
    return [_without_diversity_of_noise(values, results) for values in paired]


def pair_over_shared_samples(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of `sharpness` or `pictures_alike`, computed again on the samples that both sides have.

    The stored values would mislead if one side had more samples. Sharpness differs much between seeds. `pictures_alike`
    is an image's similarity to the most similar other image of its folder, which rises with the number of images.
    """
    base_means, student_means = statistic_by_prompt(results, metric)
    stored = pair_values(results, metric, recomputed=base_means.keys() & student_means.keys())
    base = [base_means.get(prompt, value) for prompt, value in zip(stored.ids, stored.base, strict=True)]
    student = [student_means.get(prompt, value) for prompt, value in zip(stored.ids, stored.student, strict=True)]
    gain = contrast_gain(results, stored.ids) if metric == SHARPNESS else None
    return replace(stored, base=np.array(base), student=np.array(student), contrast_gain=gain)


def contrast_gain(results: AlignedResults, ids: Sequence[str]) -> np.ndarray | None:
    """Return the student's contrast divided by the base's for each prompt (n,), or None if a result lacks that column.

    A contrast that is missing or below 1 counts as 1.
    """
    base, student = statistic_by_prompt(results, CONTRAST)
    if not (base and student):
        return None
    return np.array([max(student.get(prompt, 1), 1) / max(base.get(prompt, 1), 1) for prompt in ids])


def statistic_by_prompt(results: AlignedResults, column: str) -> tuple[dict[str, float], dict[str, float]]:
    """Return each prompt's mean of a column of items.csv, first for the base and then for the student.

    Only the samples that both results have count. `pictures_alike` is not read, but computed from their thumbnails.
    """
    means = []
    for samples in results.samples:
        is_counted = np.array([key_of(row) not in results.skipped_pairs for row in samples.rows], bool)
        values = samples.column(column)[is_counted]
        if column == SHARPNESS:  # pure noise has no detail
            values = np.where(newly_pure_noise(samples)[is_counted], MIN_SHARPNESS, values)
        elif column == PICTURES_ALIKE and is_counted.any():  # a ruined image counts as a copy, with similarity 1
            is_ruined = newly_pure_noise(samples) | blank(samples)
            values = np.where(is_ruined[is_counted], 1.0, nearest(samples.thumbnails[is_counted]))
        keys = [key_of(row) for row in compress(samples.rows, is_counted)]
        by_sample = zip(keys, values.tolist(), strict=True)
        means.append(prompt_means({key: value for key, value in by_sample if value in ANY}))  # ANY excludes NaN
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

    def corrected(values: np.ndarray, samples: Samples, skipped: Mapping[Key, str]) -> np.ndarray:
        noise_rows = compress(samples.rows, newly_pure_noise(samples))
        has_noise = np.isin(paired.ids, [row["id"] for row in noise_rows if key_of(row) not in skipped])
        return np.where(has_noise, NO_DIVERSITY[paired.metric], values)

    # The base's noise needs correcting only if it went into the value. It did for a stored value such as `lpips`, but
    # not for a metric of CONTENT, which `pair_content` has computed without the base's ruined samples.
    skipped_in_base = results.ruined_in_base if paired.metric in CONTENT else {}
    base = corrected(paired.base, results.base_samples, skipped_in_base)
    # Noise is recognised by comparing a sample with the other side's. Against a ruined sample of the base, the
    # student's texture could be mistaken for noise, so those pairs are skipped.
    student = corrected(paired.student, results.student_samples, results.ruined_in_base)
    return replace(paired, base=base, student=student)
