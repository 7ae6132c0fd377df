"""The table of artefacts of a base and its students, with the counts that their verdicts rest on."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from ...checks import FAILED
from ...report.visible_artefacts import ArtefactTable, ModelCount, unpaired_table
from ...results.saved import SavedResult
from ..judge.artefact_counts import ArtefactCount
from ..judge.comparison import Comparison


def artefact_table(by_label: Mapping[str, SavedResult], comparisons: Mapping[str, Comparison]) -> ArtefactTable:
    """The table of these results, of which the first is the base. The counts of the `comparisons`, by the student's
    label, replace those that a result shows alone, so that the table agrees with the headlines."""
    unpaired = unpaired_table(by_label)
    columns = {label: dict(column) for label, column in unpaired.columns.items()}
    base_counts: dict[str, ModelCount] = {}
    for label, comparison in comparisons.items():
        for check, count in comparison.with_evidence(ArtefactCount):
            if check.is_repeat:
                continue
            judged = ModelCount(
                name=count.name,
                affected=count.student,
                total=count.of,
                prompts=count.prompts,
                in_base=count.base,
                stands_out=count.stands_out,
                failed=check.status == FAILED,
            )
            columns[label][count.says] = _with_names(judged, columns[label].get(count.says))
            base_counts.setdefault(count.says, ModelCount(count.name, count.base, count.of))

    base_column = next(iter(columns.values()))
    for artefact, base_count in base_counts.items():
        base_column[artefact] = _with_names(base_count, base_column.get(artefact))
    return replace(unpaired, columns=columns)


def _with_names(judged: ModelCount, unpaired: ModelCount | None) -> ModelCount:
    """A comparison's count, with the samples that the result names alone, unless the comparison found more."""
    if unpaired is None or unpaired.affected < judged.affected:
        return judged
    return replace(judged, prompts=judged.prompts or unpaired.prompts, files=unpaired.files)
