"""The view of a comparison in a notebook: its summary, and the base's and the student's sample of the worst prompt."""

from dataclasses import replace

from markupsafe import Markup

from pdmd.errors import visible

from ...judging.comparison import Comparison
from ..record.report import report_of_comparison
from ..record.worst import worst_first
from . import strips
from .scenes import any_sample, columns_of, worst_column

FIGURE = Markup(
    '<figure style="margin:.3em 0"><figcaption>{}</figcaption>'
    '<img src="{}" alt="first to last frame" style="max-width:100%"></figure>'
)


def with_notebook_view(comparison: Comparison) -> Comparison:
    """Return the same comparison, able to display itself in a notebook."""
    return replace(comparison, to_html=notebook_cell)


def notebook_cell(comparison: Comparison) -> str:
    """Return the HTML that a notebook shows. `Markup.format` escapes it, and `visible` reveals control characters."""
    headline, *answers = map(visible, comparison.summary)
    items = Markup("").join(Markup("<li>{}</li>").format(answer) for answer in answers)
    return str(Markup("<p><b>{}</b></p><ul>{}</ul>{}").format(headline, items, _worst_pair(comparison)))


def _worst_pair(comparison: Comparison) -> Markup:
    """Return the base's and the student's sample of the worst prompt as HTML, each as a strip of a few frames.

    The result is empty if nothing ranks the prompts, or if either file is gone.
    """
    report = report_of_comparison(comparison)
    order = worst_first(report.students[0])
    if not order.reason:  # it says why the first prompt is the worst, so the prompts are not ranked
        return Markup("")
    prompt_id = order.ids[0]
    columns = columns_of(report.models, prompt_id)  # for each seed, the samples' rows of items.csv by model's label
    if not columns:
        return Markup("")
    column = columns[worst_column(report.base, order, columns)]

    prompt = any_sample(column)["prompt"] or prompt_id
    html = Markup("<p>The worst prompt ({}): {}</p>").format(visible(order.reason), visible(prompt))
    for model in report.models:
        strip = strips.over_time(model.saved, column[model.label]) if model.label in column else ""
        if not strip:
            return Markup("")
        html += FIGURE.format(visible(model.label), strip)
    return html
