"""Gives a student's samples the ids of the base's samples, so that a page of several models can show them side by side.

A sample's id is usually that of its prompt, and is the same in all results. Without prompts, the id is the file's name,
which may differ between two folders. Each comparison then pairs the files anew, and may rename the ids on either side.
"""

from __future__ import annotations

from dataclasses import replace

from ...judging.comparison import Comparison
from ...results.saved import SavedResult


def ids_in_base(base: SavedResult, comparison: Comparison) -> dict[str, str]:
    """Map each id in the comparison to the id in the stored `base`. Returns {} if the base's ids were not renamed."""
    compared_base = comparison.results.base
    if not compared_base.renamed:
        return {}
    stored_id_by_file = {row["file"]: row["id"] for row in base.items}
    first_file_by_id = compared_base.first("file")
    return {compared_id: stored_id_by_file[file] for compared_id, file in first_file_by_id.items()}


def with_ids_of_base(student: SavedResult, base: SavedResult, comparison: Comparison) -> SavedResult:
    """Return the student's result, in which each sample that is paired with a sample of the `base` has that id."""
    results = comparison.results
    if not (results.base.renamed or results.student.renamed):
        return student
    base_ids = ids_in_base(base, comparison)
    new_id_by_file = {row["file"]: base_ids.get(row["id"], row["id"]) for row in results.student.items}
    samples = [replace(sample, id=new_id_by_file.get(sample.file, sample.id)) for sample in student.samples]
    return student.with_samples(samples)
