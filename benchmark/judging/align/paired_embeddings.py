"""Loads the image embeddings that two results have stored, for the samples that can be compared.

`Embeddings` are vectors by prompt id, and then by seed.
"""

from collections.abc import Iterable

from ...artefacts.detectors import ItemRow
from ...metrics.table import CONTENT
from ...results import embeddings
from ...results.embeddings import Embeddings
from ...results.saved import SavedResult, seed_of
from .aligned_results import AlignedResults

MIN_CONTENT_PROMPTS = 3  # what is computed from DINOv2's embeddings compares prompts with each other
DINOV2_METRIC = CONTENT[0]  # the metrics of CONTENT share one file of embeddings, so any of them finds it


def content_embeddings(results: AlignedResults) -> tuple[Embeddings, Embeddings]:
    """Return DINOv2's embeddings of the base and of the student, with the same prompts in the same order. Both are
    empty if either result has no embeddings."""
    if not all(saved.embeddings_file(DINOV2_METRIC).is_file() for saved in (results.base, results.student)):
        return {}, {}
    base, student = judged_embeddings(results, DINOV2_METRIC)
    shared = [prompt for prompt in base if prompt in student]
    return {prompt: base[prompt] for prompt in shared}, {prompt: student[prompt] for prompt in shared}


def judged_embeddings(results: AlignedResults, metric: str) -> tuple[Embeddings, Embeddings]:
    """Return the base's and the student's embeddings for a metric, without the samples that the ledger leaves out."""
    sides = []
    for saved, judged in zip((results.base, results.student), results.ledger.rows(metric), strict=True):
        sides.append(_of_rows(load_embeddings(saved, metric), judged.values()))
    return sides[0], sides[1]


def _of_rows(vectors: Embeddings, rows: Iterable[ItemRow]) -> Embeddings:
    chosen: Embeddings = {}
    for row in rows:
        prompt, seed = row["id"], seed_of(row)
        if seed in vectors.get(prompt, ()):
            chosen.setdefault(prompt, {})[seed] = vectors[prompt][seed]
    return chosen


def load_embeddings(saved: SavedResult, metric: str) -> Embeddings:
    """Load a result's embeddings for a metric, under the ids and seeds that its samples have in this comparison.

    Pairing can rename a sample. For example, cat_7.png was stored as the prompt "cat_7" with the seed 0, and is
    compared as the prompt "cat" with the seed 7. The file of embeddings still has the stored names.
    """
    new_prompts = {stored_prompt: prompt for (stored_prompt, _), (prompt, _) in saved.renamed.items()}
    vectors: Embeddings = {}
    for stored_prompt, by_seed in embeddings.load(saved.embeddings_file(metric)).items():
        for stored_seed, vector in by_seed.items():
            stored_key = stored_prompt, str(stored_seed)
            if stored_key in saved.renamed:
                prompt, seed = saved.renamed[stored_key]
            else:  # it keeps its seed, and stays with the other samples of its prompt
                prompt, seed = new_prompts.get(stored_prompt, stored_prompt), str(stored_seed)
            vectors.setdefault(prompt, {})[int(seed)] = vector
    return vectors
