"""Gives a student's samples the ids of the base's, so that a page of several models can show them side by side.

Without prompts, a sample's id is its file name, which may differ between two folders. Each comparison pairs them anew.
"""

from __future__ import annotations

from dataclasses import replace

from ...judging.comparison import Comparison
from ...results.saved import SavedResult


def ids_in_base(base: SavedResult, comparison: Comparison) -> dict[str, str]:
    """The id that each prompt of the comparison has in this `base`; empty if the comparison has kept the base's ids."""
    compared_base = comparison.results.base
    if not compared_base.renamed:
        return {}
    stored_id_by_file = {row["file"]: row["id"] for row in base.items}
    first_file_by_id = compared_base.first("file")
    return {compared_id: stored_id_by_file[file] for compared_id, file in first_file_by_id.items()}


def with_ids_of_base(student: SavedResult, base: SavedResult, comparison: Comparison) -> SavedResult:
    """The student's result, in which each sample that has a partner has that partner's id."""
    results = comparison.results
    if not (results.base.renamed or results.student.renamed):
        return student
    base_ids = ids_in_base(base, comparison)
    new_id_by_file = {row["file"]: base_ids.get(row["id"], row["id"]) for row in results.student.items}
    samples = [replace(sample, id=new_id_by_file.get(sample.file, sample.id)) for sample in student.samples]
    return student.with_samples(samples)
