"""Computes the four metrics that need the image embeddings of both results, and pairs their values by prompt.

A result stores an embedding of each sample, so no network runs here. The first three metrics (CONTENT) use DINOv2:

content          whether the student's samples are most like the base's samples of the same prompt
prompts_alike    how similar one model's samples of different prompts are
seeds_alike      how similar one model's samples of the same prompt are
dinov3_likeness  how similar the student's samples are to the base's, by DINOv3
"""

import math
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import numpy as np

from pdmd.errors import UserError

from ...metrics.diversity.prompts_alike import prompts_alike
from ...metrics.diversity.seeds_alike import seeds_alike
from ...metrics.quality.content import prompt_discrimination
from ...metrics.quality.dinov3_likeness import likeness
from ...metrics.table import LIKENESS, SIMILARITY, spec
from ...results.saved import SavedResult, seed_of
from ...results.values import values as stored_values
from ...samples.seed_groups import OF_GROUP, in_groups
from ..paired_values import PairedValues
from .aligned_results import AlignedResults
from .paired_embeddings import MIN_CONTENT_PROMPTS, content_embeddings, judged_embeddings, load_embeddings

ROUNDING = 1e-4  # tolerance for a mean that is computed twice


def pair_content(results: AlignedResults, across_prompts: bool) -> list[PairedValues]:
    """Return the paired values of those metrics of CONTENT for which there are enough prompts or seeds."""
    base, student = content_embeddings(results)

    def pair(metric: str, measure: Callable[..., np.ndarray], prompts: list[str]) -> PairedValues:
        in_base = measure([base[prompt] for prompt in prompts])
        in_student = measure([student[prompt] for prompt in prompts])
        return PairedValues(metric, spec(metric).direction, in_base, in_student, tuple(prompts), spec(metric).unit)

    paired = []
    if across_prompts and len(base) >= MIN_CONTENT_PROMPTS:
        content = pair("content", partial(prompt_discrimination, base=list(base.values())), list(base))
        # With one sample for each prompt, the base's `content` compares each of its samples with itself.
        paired.append(replace(content, base_against_itself=all(len(by_seed) == 1 for by_seed in base.values())))
        paired.append(pair("prompts_alike", prompts_alike, list(base)))
    with_several_seeds = [prompt for prompt in base if min(len(base[prompt]), len(student[prompt])) > 1]
    if len(with_several_seeds) > 1:
        paired.append(pair("seeds_alike", seeds_alike, with_several_seeds))
    return paired


def pair_likeness(results: AlignedResults, similarity: PairedValues) -> PairedValues:
    """Return the paired values of `dinov3_likeness`.

    The student's value is its similarity to the base. The base's value is the similarity among its own seeds, which it
    has stored as `dinov3_similarity`. The argument `similarity` has the paired values of that stored metric.

    Raises UserError if a result's embeddings come from another run.
    """
    for saved in results.base, results.student:
        _check_same_run(saved.stored or saved)
    base, student = judged_embeddings(results, LIKENESS)
    to_base = np.array([likeness(student[prompt], base[prompt]) for prompt in similarity.ids])
    metric_spec = spec(LIKENESS)
    return replace(similarity, metric=LIKENESS, direction=metric_spec.direction, unit=metric_spec.unit, student=to_base)


def _check_same_run(saved: SavedResult) -> None:
    """Raise UserError unless a result's DINOv3 embeddings reproduce its stored similarities."""
    vectors = load_embeddings(saved, LIKENESS)
    for prompt, stored in stored_values(saved, SIMILARITY).means.items():
        by_seed, rows = vectors.get(prompt, {}), saved.by_prompt.get(prompt, [])
        groups = in_groups(rows) if rows and SIMILARITY + OF_GROUP in rows[0] else [rows]
        similarity = 0.0
        for group in groups:
            of_group = {seed: by_seed[seed] for seed in map(seed_of, group) if seed in by_seed}
            similarity += likeness(of_group, of_group) * len(group) / len(rows) if len(of_group) > 1 else math.nan
        if not math.isclose(similarity, stored, abs_tol=ROUNDING):
            file = saved.embeddings_file(LIKENESS)
            raise UserError(f"{file} and the values of prompt {prompt} beside it are from different runs")
