"""Says whether results have what a comparison by one metric needs: its values or embeddings, and the same code."""

from __future__ import annotations

from pathlib import Path

from ...metrics.table import CONTENT, LIKENESS, SIMILARITY
from ...results import embeddings
from ...results.saved import SavedResult
from ...results.stored_user_metrics import (
    NAME_THE_PROMPTS,
    advice_to_measure_again,
    code_difference,
    code_in,
    lacked_prompts,
)
from .aligned_results import AlignedResults


def can_compare(saved: SavedResult, metric: str) -> bool:
    """Return whether a result has what a comparison by this metric needs: its values, or the embeddings for it."""
    if metric in CONTENT:  # pdmd's test worlds have the metric `fidelity`, which replaces these metrics and is better
        return has_dinov2(saved) and saved.result.metric("fidelity") is None
    if metric == LIKENESS:
        return saved.result.metric(SIMILARITY) is not None and embeddings_file(saved, metric).is_file()
    return saved.result.metric(metric) is not None


def has_dinov2(saved: SavedResult) -> bool:
    return embeddings_file(saved, CONTENT[0]).is_file()


def lost_embeddings(saved: SavedResult, metric: str) -> str:
    """Return the name of the file of embeddings that a metric needs, if the result was saved with that file and has
    lost it since. Otherwise return an empty string."""
    if metric in CONTENT:
        was_saved = CONTENT[0] in saved.result.provenance and saved.result.metric("fidelity") is None
    else:
        was_saved = metric == LIKENESS and saved.result.metric(SIMILARITY) is not None
    file = embeddings_file(saved, metric)
    return file.name if was_saved and not file.is_file() else ""


def embeddings_file(saved: SavedResult, metric: str) -> Path:
    return saved.path.with_name(embeddings.DINOV3 if metric == LIKENESS else embeddings.DINOV2)


def why_incomparable(results: AlignedResults, metric: str) -> str:
    """Return why a user's metric must not be judged although both results have it, with the remedy. Returns an empty
    string if the metric can be judged."""
    if lacked_prompts([results.base, results.student], metric):
        return f"it reads the prompt, which is not known; {NAME_THE_PROMPTS}"
    return why_other_code(results, metric)


def why_other_code(results: AlignedResults, metric: str, include_unreached: bool = False) -> str:
    """Return how the code of a user's metric differs between the results, with the remedy, or an empty string."""
    code = code_in(results.student, metric)
    difference = code_difference(results.base, metric, code, include_unreached)
    if not difference:
        return ""
    return f"the base was measured with {difference}; {advice_to_measure_again(results.base, code)}"
