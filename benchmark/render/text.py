"""Lays a `Report` out as text: for the screen, and as Markdown.

Both go through `Findings`, the plain sentences and table that formats/findings.py knows how to print.
"""

from collections.abc import Sequence
from dataclasses import replace

from rich.console import Console

from ..judging.checks import FAILED
from ..metrics.table import title
from ..results.schema import Result
from .formats import findings
from .formats.findings import Findings, markdown_list, markdown_table
from .record.models import Student
from .record.report import Report
from .record.rows import HEAD
from .record.sharpness import as_shown
from .record.tables import Table
from .wording.losses import by_loss, loss_title

WORST_PROMPTS = 5  # for each student, in Markdown
PROMPT_LENGTH = 120  # characters


def show(report: Report, quiet: bool = False, console: Console | None = None) -> None:
    """Print the report's headline, table and next step. With `quiet`, print only one line for each student."""
    if not quiet:
        findings.show(on_screen(report), console)
    elif len(report.ranked) > 1:
        findings.show_headlines([student.headline for student in report.ranked], console)
    else:
        findings.show_headlines([report.headline], console)


def on_screen(report: Report) -> Findings:
    """Return the findings with the widest table for the screen.

    They form a chain, from which the terminal prints the first that fits: `screen` has the widest table,
    `screen.narrow` has the next narrower one, and so on. The chain is built from its narrow end.
    """
    *wider_tables, narrowest = report.screen_tables
    screen = _findings(report, narrowest)
    for table in reversed(wider_tables):
        screen = replace(_findings(report, table), narrow=screen)
    return screen


def in_markdown(report: Report) -> Findings:
    """Return the findings for a comment on a pull request: the whole table, and then the details in folded sections."""
    sections = []
    for student in report.students:
        if len(report.students) > 1:
            sections.append((f"{student.label} against {report.base.label}", _markdown_of_student(student)))
        sections += _worst_prompts(student)
    if report.artefact_table.rows:
        sections.append(("Visible artefacts", markdown_table(report.artefact_table.head, report.artefact_table.rows)))
    if report.method:
        sections.append(("What was compared, and how", markdown_list(report.method)))
    return replace(_findings(report, report.table), folded=sections)


def report_md(report: Report, further_lines: Sequence[str] = ()) -> str:
    """Return the text of report.md, which adds `further_lines` of Markdown and the facts about each result."""
    lines = [findings.markdown(in_markdown(report)), *further_lines]
    sections: dict[str, list[str]] = {"Not measured": [], "Problems": [], "How it was made": []}
    for model in report.models:
        label = f"{model.label}: " if len(report.models) > 1 else ""
        sections["Not measured"] += [label + line for line in model.not_measured]
        sections["Problems"] += [label + line for line in model.problems]
        sections["How it was made"] += [f"{label}{subject}: {text}" for subject, text in model.facts.items()]
    sections["Not measured"] += filter(None, [report.paper_note])
    for heading, items in sections.items():
        if items:
            lines += ["", f"## {heading}", "", markdown_list(items)]
    return "\n".join(lines) + "\n"


def for_model_card(result: Result) -> str:
    """Return a table with one row: a result's means, with their 95 % intervals."""
    head = ["model", "n"]
    cells = [result.model, f"{min((metric.n for metric in result.metrics), default=0)} of {result.planned}"]
    for metric in as_shown(result.metrics):
        head.append(f"{title(metric.name)} ({metric.unit})")
        ends = f" ({metric.interval.low:.4g} to {metric.interval.high:.4g})" if metric.interval else ""
        cells.append(f"{metric.value:.4g}{ends}")
    return markdown_table(head, [cells])


def _findings(report: Report, table: Table) -> Findings:
    return Findings(
        headline=report.headline,
        answers=[answer.text for answer in report.answers],
        failed_answers=[index for index, answer in enumerate(report.answers) if answer.status == FAILED],
        head=table.head,
        rows=table.rows,
        failed_rows=[index for index, status in enumerate(table.statuses) if status == FAILED],
        titles_wrap=len(report.students) == 1,  # its titles are then metrics, and not the names of models
        legend=report.legend,
        notes=report.notes,
        next_step=report.next_step,
    )


def _markdown_of_student(student: Student) -> str:
    """Return the section on one of several students: its headline, its remarks, its next step and its table."""
    section = Findings(
        headline="",  # the section has its own heading, so the student's headline is only its first sentence
        answers=[student.headline, *student.remarks],
        head=HEAD,
        rows=[row.cells for row in student.rows],
        legend="",
        notes=(),
        next_step=student.next_step.text,
    )
    return findings.markdown(section)


def _worst_prompts(student: Student) -> list[tuple[str, str]]:
    """Return [(heading, Markdown table)] of the prompts that lost most in the headline's metric, or [] if none lost."""
    change = student.cause_change or student.main_change  # the metric behind the verdict, or else the suite's main one
    if change is None or not student.comparison.has_prompts:
        return []
    rows = []
    worst_first = [prompt for prompt in by_loss(change, student.comparison) if prompt.loss > 0]
    for prompt in worst_first[:WORST_PROMPTS]:
        text = prompt.prompt if len(prompt.prompt) <= PROMPT_LENGTH else prompt.prompt[: PROMPT_LENGTH - 1] + "…"
        rows.append([prompt.id, text, f"{prompt.base:.4g}", f"{prompt.student:.4g}"])
    heading = f"The worst prompts of {student.label}, by {loss_title(change)} ({change.metric})"
    return [(heading, markdown_table(["id", "prompt", "base", "student"], rows))] if rows else []
