"""Computes the four metrics that need the image embeddings of both results, and pairs their values by prompt.

A result stores an embedding of each sample, so no network runs here. The first three metrics (CONTENT) use DINOv2:

content          whether the student's samples are most like the base's samples of the same prompt
prompts_alike    how similar one model's samples of different prompts are
seeds_alike      how similar one model's samples of the same prompt are
dinov3_likeness  how similar the student's samples are to the base's, by DINOv3
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

import numpy as np

from pdmd.errors import UserError

from ...metrics.diversity.prompts_alike import prompts_alike
from ...metrics.diversity.seeds_alike import seeds_alike
from ...metrics.quality.content import prompt_discrimination
from ...metrics.quality.dinov3_likeness import likeness
from ...metrics.table import LIKENESS, spec
from ...results.embeddings import Embeddings
from ...results.saved import SavedResult
from ..corrections import Rule
from ..paired_values import PairedValues
from .aligned_results import AlignedResults
from .corrected_values import corrected
from .paired_embeddings import MIN_CONTENT_PROMPTS, content_embeddings, load_embeddings

ROUNDING = 1e-4  # tolerance for a mean that is computed twice


def pair_content(results: AlignedResults) -> list[PairedValues]:
    """Return the paired values of those metrics of CONTENT for which there are enough prompts or seeds.

    Missing samples are skipped without a note, since the other metrics report them.
    """
    usable = _content_metrics(*content_embeddings(results))
    if not results.skipped_pairs:
        return usable
    # Black images and the base's ruined samples were skipped. Compute the metrics with them too, to record the effect.
    all_embeddings = content_embeddings(results, skipped=frozenset())
    unfiltered = {values.metric: values for values in _content_metrics(*all_embeddings)}
    note = results.note_on_skipped_pairs
    return [corrected(unfiltered[values.metric], values, Rule.UNUSABLE_PAIRS, note) for values in usable]


def _content_metrics(base: Embeddings, student: Embeddings) -> list[PairedValues]:
    def pair(metric: str, measure: Callable[..., np.ndarray], prompts: list[str]) -> PairedValues:
        in_base = measure([base[prompt] for prompt in prompts])
        in_student = measure([student[prompt] for prompt in prompts])
        return PairedValues(metric, spec(metric).direction, in_base, in_student, tuple(prompts), spec(metric).unit)

    paired = []
    if len(base) >= MIN_CONTENT_PROMPTS:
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
    base, student = load_embeddings(results.base, LIKENESS), load_embeddings(results.student, LIKENESS)
    _check_same_run(results.base, base, similarity.ids, similarity.base)
    _check_same_run(results.student, student, similarity.ids, similarity.student)
    to_base = np.array([likeness(student[prompt], base[prompt]) for prompt in similarity.ids])
    metric_spec = spec(LIKENESS)
    return replace(similarity, metric=LIKENESS, direction=metric_spec.direction, unit=metric_spec.unit, student=to_base)


def _check_same_run(saved: SavedResult, vectors: Embeddings, ids: Sequence[str], stored: np.ndarray) -> None:
    """Raise UserError unless a result's DINOv3 embeddings reproduce its `stored` similarities of the prompts `ids`."""
    for prompt, value in zip(ids, stored, strict=True):
        if prompt in vectors and math.isclose(likeness(vectors[prompt], vectors[prompt]), value, abs_tol=ROUNDING):
            continue
        file = saved.embeddings_file(LIKENESS)
        raise UserError(f"{file} and the values of prompt {prompt} beside it are from different runs")
