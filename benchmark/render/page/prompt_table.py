"""The table of all prompts, for one student or for a model without a base. It has a row for each prompt, worst first,
and a column for each metric."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace

from ...artefacts.faults import TITLES
from ...judging.change_records import Change, PromptChange
from ...judging.evidence import Basis
from ...judging.scales import Ratio, Share
from ...metrics.table import title
from ..formats.charts import figure, prompt_figure
from ..record.artefacts import Artefact
from ..record.models import Model, Student
from ..record.worst import WorstFirst, by_value
from ..wording.losses import by_loss, loss_basis, loss_title


@dataclass(frozen=True)
class Cell:
    """A prompt's value of a metric, or its change.

    rank    its place in the column, from 0 for the worst
    detail  the base's and the student's value
    """

    rank: int
    text: str
    detail: str = ""


@dataclass(frozen=True)
class PromptTable:
    """`columns` has the cells by the metric's title and the prompt's id. `artefacts` are by their titles."""

    order: WorstFirst
    columns: Mapping[str, Mapping[str, Cell]]
    artefacts: Mapping[str, Artefact]


def prompt_table(order: WorstFirst) -> PromptTable:
    """Return the table of the model that `order` is about. The metric of the order has the first column."""
    model = order.model
    if not model.saved.result.has_prompts:  # its rows are groups of samples, whose values mean nothing alone
        return PromptTable(order, {}, {})
    columns = _changes(model, order.metric) if isinstance(model, Student) else _values(model, order.metric)
    artefacts = {TITLES.get(artefact.name, artefact.name): artefact for artefact in _artefacts_with_files(model)}
    return PromptTable(order, {head: cells for head, cells in columns.items() if cells}, artefacts)


def _artefacts_with_files(model: Model) -> list[Artefact]:
    """Return a model's artefacts, in which `files` are the affected samples, also if a comparison has counted them."""
    counts = model.comparison.faults if isinstance(model, Student) else ()
    files = {count.name: count.affected_files for count in counts}
    return [replace(artefact, files=files.get(artefact.name) or artefact.files) for artefact in model.artefacts]


def _values(model: Model, first: str) -> dict[str, dict[str, Cell]]:
    columns = {}
    for metric in sorted(model.saved.result.metrics, key=lambda metric: metric.name != first):
        cells = {}
        for rank, (prompt_id, value) in enumerate(by_value(model.saved, metric.name).items()):
            cells[prompt_id] = Cell(rank, prompt_figure(value, metric.unit))
        columns[title(metric.name)] = cells
    return columns


def _changes(student: Student, first: str) -> dict[str, dict[str, Cell]]:
    columns = {}
    for change in sorted(student.comparison.changes, key=lambda change: change.metric != first):
        cells = {}
        for rank, prompt in enumerate(by_loss(change, student.comparison)):
            values = f"{prompt_figure(prompt.base, change.unit)} → {prompt_figure(prompt.student, change.unit)}"
            cells[student.base_ids.get(prompt.id, prompt.id)] = Cell(rank, _change_text(prompt, change), values)
        columns[loss_title(change)] = cells
    return columns


def _change_text(prompt: PromptChange, change: Change) -> str:
    """Return a prompt's change in the terms by which its column is sorted, such as "-53 %" or "-12.40"."""
    basis = loss_basis(change)
    if prompt.loss == 0:  # also if both clips move too slowly for anybody to see a difference
        return "same"
    if basis is Basis.AT_EQUAL_CONTRAST:
        return f"{100 * math.expm1(-prompt.loss):+.0f}\xa0%"
    if change.scale == Ratio.name and basis is not Basis.MEAN and prompt.base > 0:
        return f"{100 * (prompt.student / prompt.base - 1):+.0f}\xa0%"
    difference = prompt.student - prompt.base
    if change.scale == Share.name:
        return f"{100 * difference:+.0f}\xa0points"
    return ("+" if difference > 0 else "") + figure(difference)
