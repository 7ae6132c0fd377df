"""The table of all prompts on a report's HTML page. It has a row for each prompt, worst first, and a column for each
metric. A student's cells have its changes against the base. For a model without a base, the cells have its values."""

import math
from collections.abc import Mapping
from dataclasses import dataclass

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

    rank    its place in the column, from 0 for the worst. The page's script sorts by it
    text    such as "-53 %"
    detail  the base's and the student's value, such as "4.00 → 1.88"; empty without a base
    """

    rank: int
    text: str
    detail: str = ""


@dataclass(frozen=True)
class PromptTable:
    """One model's table.

    order      the model, its prompts from the worst to the best, and the metric or the artefact that orders them
    caption    what "worst" means here, such as "greatest loss of sharpness, in per cent"
    columns    the cells, by the metric's title and then by the prompt's id
    artefacts  the model's artefacts by their titles, with which the rows are tagged
    """

    order: WorstFirst
    caption: str
    columns: Mapping[str, Mapping[str, Cell]]
    artefacts: Mapping[str, Artefact]


def prompt_table(order: WorstFirst) -> PromptTable:
    """Return the table of `order.model`. The metric that orders the prompts has the first column."""
    model = order.model
    if not model.saved.result.has_prompts:  # its rows are groups of samples, whose values mean nothing alone
        return PromptTable(order, order.reason, {}, {})
    if isinstance(model, Student):
        caption, columns = _student_caption(model, order), _changes(model, order.metric)
    else:
        caption, columns = order.reason, _values(model, order.metric)
    filled_columns = {head: cells for head, cells in columns.items() if cells}
    artefacts = {TITLES.get(artefact.name, artefact.name): artefact for artefact in model.artefacts}
    return PromptTable(order, caption, filled_columns, artefacts)


def _student_caption(student: Student, order: WorstFirst) -> str:
    """Return what "worst" means in a student's table, with the unit of the loss if that could be in doubt.

    A metric that is compared by ratios usually ranks the prompts by their relative losses. But if a student's verdict
    rests on the mean optical flow (Basis.MEAN), its prompts are ranked by their absolute losses.
    """
    for change in student.comparison.changes:
        if change.metric == order.metric and change.scale == Ratio.name and not order.artefact:
            unit = change.unit if loss_basis(change) is Basis.MEAN else "per cent"
            return f"{order.reason}, in {unit}"
    return order.reason


def _values(model: Model, first_metric: str) -> dict[str, dict[str, Cell]]:
    """Return the columns of a model without a base."""
    columns = {}
    for metric in sorted(model.saved.result.metrics, key=lambda metric: metric.name != first_metric):
        cells = {}
        for rank, (prompt_id, value) in enumerate(by_value(model.saved, metric.name).items()):
            cells[prompt_id] = Cell(rank, prompt_figure(value, metric.unit))
        columns[title(metric.name)] = cells
    return columns


def _changes(student: Student, first_metric: str) -> dict[str, dict[str, Cell]]:
    """Return the columns of a student. `by_loss` lists a metric's prompts from the greatest loss to the least."""
    columns = {}
    for change in sorted(student.comparison.changes, key=lambda change: change.metric != first_metric):
        cells = {}
        for rank, prompt in enumerate(by_loss(change, student.comparison)):
            values = f"{prompt_figure(prompt.base, change.unit)} → {prompt_figure(prompt.student, change.unit)}"
            # The table knows each prompt by its id in the base, which the comparison may have renamed.
            cells[student.base_ids.get(prompt.id, prompt.id)] = Cell(rank, _change_text(prompt, change), values)
        columns[loss_title(change)] = cells
    return columns


def _change_text(prompt: PromptChange, change: Change) -> str:
    """Return a prompt's change in the terms by which its column is sorted, such as "-53 %" or "-12.40".

    A metric that is compared by ratios gets a relative change, unless its prompts are ranked by their absolute losses
    (Basis.MEAN). A share, such as that of the clips that move, gets percentage points. The rest get a plain difference.
    """
    basis = loss_basis(change)
    if prompt.loss == 0:  # the values are equal, or both clips move too slowly for anybody to see a difference
        return "same"
    if basis is Basis.AT_EQUAL_CONTRAST:
        # This sharpness is corrected for contrast, which only `loss` reflects. It is log(base / student), so
        # exp(-loss) - 1 is the relative change: a loss of 0.69 is -50 %.
        return f"{100 * math.expm1(-prompt.loss):+.0f}\xa0%"
    if change.scale == Ratio.name and basis is not Basis.MEAN and prompt.base > 0:
        return f"{100 * (prompt.student / prompt.base - 1):+.0f}\xa0%"
    difference = prompt.student - prompt.base
    if change.scale == Share.name:
        return f"{100 * difference:+.0f}\xa0points"
    return ("+" if difference > 0 else "") + figure(difference)
