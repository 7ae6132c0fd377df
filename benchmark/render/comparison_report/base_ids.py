"""Gives a student's samples the ids of the base's, so that a page of several models can show them side by side.

Without prompts, a sample's id is its file name, which may differ between two folders. Each comparison pairs them anew.
"""

from __future__ import annotations

from dataclasses import replace

from ...judging.comparison import Comparison
from ...results.saved import SavedResult


def ids_in_base(base: SavedResult, comparison: Comparison) -> dict[str, str]:
    """The id that each prompt of the comparison has in this `base`; empty if the comparison has kept the base's ids."""
    if not comparison.results.base.renamed:
        return {}
    by_file = {row["file"]: row["id"] for row in base.items}
    return {key: by_file[file] for key, file in comparison.results.base.first("file").items()}


def with_ids_of_base(student: SavedResult, base: SavedResult, comparison: Comparison) -> SavedResult:
    """The student's result, in which each sample that has a partner has that partner's id."""
    results = comparison.results
    if not (results.base.renamed or results.student.renamed):
        return student
    base_ids = ids_in_base(base, comparison)
    by_file = {row["file"]: base_ids.get(row["id"], row["id"]) for row in results.student.items}
    return student.with_samples([replace(sample, id=by_file.get(sample.file, sample.id)) for sample in student.samples])
