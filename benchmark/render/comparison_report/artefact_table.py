"""The table of artefacts of a base and its students, with the counts that their verdicts rest on."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from ...artefacts.faults import BLANK, STATIC
from ...judging.artefact_counts import ArtefactCount
from ...judging.checks import FAILED
from ...judging.comparison import Comparison
from ...results.saved import SavedResult
from ..result_report.visible_artefacts import ArtefactTable, ModelCount, is_read_exactly, unpaired_table
from .base_ids import ids_in_base


def artefact_table(by_label: Mapping[str, SavedResult], comparisons: Mapping[str, Comparison]) -> ArtefactTable:
    """The artefact table of these results, the base first. A student's paired counts from `comparisons`, which are by
    label, replace its unpaired counts, so that the table agrees with the headlines."""
    unpaired = unpaired_table(by_label)
    columns = {label: dict(column) for label, column in unpaired.columns.items()}
    base = next(iter(by_label.values()))
    for label, comparison in comparisons.items():
        base_ids = ids_in_base(base, comparison)
        for check, count in comparison.with_evidence(ArtefactCount):
            if check.is_repeat or (is_read_exactly(count.name, base) and not count.notable):
                continue
            has_failed = check.status == FAILED
            judged = _model_count(count, has_failed and not count.joint, comparison, base_ids)
            judged = replace(judged, is_part=count.joint is not None)
            columns[label][count.says] = _merged(judged, columns[label].get(count.says))
            if count.joint:  # its parts name the samples
                joint = _model_count(count.joint, has_failed, comparison, base_ids)
                columns[label][count.joint.says] = replace(joint, prompts=(), files=(), stands_out=False)
    return replace(unpaired, columns=columns)


def _model_count(count: ArtefactCount, failed: bool, comparison: Comparison, base_ids: Mapping[str, str]) -> ModelCount:
    return ModelCount(
        name=count.name,
        affected=count.student,
        total=count.of,
        prompts=[base_ids.get(key, key) for key in count.prompts],
        files=_names(count.prompts, comparison),
        in_base=count.base,
        stands_out=count.stands_out,
        failed=failed,
    )


def _names(prompts: Sequence[str], comparison: Comparison) -> list[str]:
    """The student's file for each prompt, or the prompt's id unless exactly one of its files was compared."""
    _, student = comparison.results.samples
    files: dict[str, list[str]] = {key: [] for key in prompts}
    for row in student.rows:
        if row["id"] in files:
            files[row["id"]].append(row["file"])
    return [names[0] if len(names) == 1 else key for key, names in files.items()]


def _merged(judged: ModelCount, unpaired: ModelCount | None) -> ModelCount:
    """The comparison's count, with the file names of the `unpaired` count if both counts cover the same samples. A
    blank or noisy sample counts even if the comparison has left it out."""
    if unpaired is None:
        return judged
    if judged.name in (BLANK, STATIC) and unpaired.affected > judged.affected:
        return replace(unpaired, failed=judged.failed, in_pairs=judged)
    if unpaired.affected == judged.affected and set(unpaired.prompts) == set(judged.prompts):
        return replace(judged, files=unpaired.files)
    return judged
