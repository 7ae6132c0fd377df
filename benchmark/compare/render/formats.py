"""A comparison for the terminal, as Markdown for a pull request, and as JUnit XML and JSON for CI."""

from __future__ import annotations

import html
import json
from collections.abc import Sequence
from dataclasses import replace

from rich.console import Console

from pdmd.errors import visible

from ...artefacts.detectors import ARTEFACTS, INFLATED
from ...metrics.table import title
from ...report import findings
from ...report.findings import Case, Findings, markdown_list, markdown_table
from ...report.markdown import escape
from ...report.terminal import print_for_people
from ..align.aligned_results import AlignedResults
from ..judge.comparison import JSON_KEYS, Change, Comparison, PromptChange
from ..judge.gates import FAILED, NOT_MEASURED
from . import tables, words
from .answer import gained_and_kept, lead
from .next_step import next_step

SHOWN_PROMPTS = 5  # with the greatest losses, and as many with the greatest gains, for each metric in Markdown
PROMPT_LENGTH = 120  # characters of a prompt in Markdown
FULL_WIDTH = 96  # characters of a terminal that has room for all columns


def findings_of(comparison: Comparison, brief: bool = False, narrow: bool = False) -> Findings:
    """What every format says of a comparison. Each fact stands once, so the metrics of the table get no
    sentence. If `brief`, what does not change the answer is left out. A `narrow` table lacks the two means."""
    shown_elsewhere = {change.metric for change in comparison.changes if tables.has_row(change)}
    if brief:  # the headline has the artefacts that matter, and ruined samples are always named
        shown_elsewhere.update(name for name, artefact in ARTEFACTS.items() if not artefact.unambiguous)
        shown_elsewhere.add(INFLATED)
    answers = [answer for answer in words.current_answers(comparison) if answer.metric not in shown_elsewhere]
    answers += words.answers_since_first(comparison)
    rows = [tables.HEAD, *(row.cells for row in tables.table_rows(comparison))]
    head, *rows = [(row[0], *row[3:]) if narrow else row for row in rows]
    return Findings(
        headline=words.headline(comparison),
        answers=[str(answer) for answer in answers],
        failures=[str(answer) for answer in answers if answer.status == FAILED],
        head=head,
        rows=rows,
        legend=tables.legend(comparison),
        notes=[*words.notes(comparison), *([] if brief else words.background(comparison))],
        next_step=next_step(comparison),
        lead=lead(comparison),
    )


def show(comparison: Comparison, console: Console | None = None, has_page: bool = False) -> None:
    """Print the answer. If the comparison `has_page`, the notes that do not change the answer are only there."""
    console = console or Console()
    narrow = console.is_terminal and console.width < FULL_WIDTH
    print_for_people(findings.terminal(findings_of(comparison, has_page, narrow)), console)


def markdown(comparison: Comparison) -> str:
    """A pull-request comment or a job summary."""
    text = findings.markdown(replace(findings_of(comparison), notes=words.notes(comparison)))
    gates = markdown_table(tables.GATE_HEAD, tables.gate_rows(comparison))
    text += _folded("Gates in numbers", f"{gates}\n\n{escape(tables.gate_legend(comparison))}")
    for change in comparison.changes:
        rows = _changed_most(change)
        if rows and comparison.has_prompts:
            heading = f"Prompts that changed most: {html.escape(visible(words.with_gate(change.metric)))}"
            text += _folded(heading, markdown_table(["id", "prompt", "base", "student"], rows))
    origins = [f"{what}: {origin}" for what, origin in tables.origins(comparison)]
    return text + _folded("What was compared, and how", markdown_list([*words.background(comparison), *origins]))


def _folded(heading: str, body: str) -> str:
    return f"\n<details><summary>{heading}</summary>\n\n{body}\n\n</details>\n"


def _changed_most(change: Change) -> list[list[str]]:

    def row(prompt: PromptChange) -> list[str]:
        text = prompt.prompt if len(prompt.prompt) <= PROMPT_LENGTH else prompt.prompt[: PROMPT_LENGTH - 1] + "…"
        return [prompt.id, text, f"{prompt.base:.4g}", f"{prompt.student:.4g}"]

    lost = [p for p in change.prompts if p.loss > 0][:SHOWN_PROMPTS]
    gained = [p for p in change.prompts if p.loss < 0][-SHOWN_PROMPTS:]
    return [row(prompt) for prompt in (*lost, *gained)]


def junit(comparison: Comparison, more_cases: Sequence[Case] = ()) -> str:
    """JUnit XML with one test case for each gate and each artefact count. The gates against the first accepted
    baseline get their own suite and class, because GitLab and Jenkins show only one of two tests with the same class
    and name."""
    name, classname = f"pdmd compare {comparison.suite}", f"pdmd.{comparison.suite}"
    cases = [*_cases(comparison), *more_cases]
    if comparison.caveats:
        cases.append(Case("caveats", NOT_MEASURED, "; ".join(comparison.caveats)))
    suites = [findings.junit_suite(name, classname, cases)]
    first = comparison.first
    if first is not None:
        suites.append(findings.junit_suite(f"{name}, since the first baseline", f"{classname}.first", _cases(first)))
    return findings.junit_document(findings.junit_root(suites))


def _cases(comparison: Comparison) -> list[Case]:
    def case(name: str, status: str, text: str, details: str = "") -> Case:
        return Case(name, status, text if status == FAILED else f"{text}: {status}", details)

    answers = {answer.metric: answer for answer in words.current_answers(comparison)}
    cases = []
    for outcome in comparison.outcomes:
        if outcome.status == NOT_MEASURED:
            cases.append(case(outcome.metric, outcome.status, outcome.reason))
            continue
        scale = comparison.scales.get(outcome.metric, "")
        details = f"loss {tables.loss_text(outcome, scale)}, gate catches {tables.sensitivity(outcome, scale)}"
        cases.append(case(outcome.metric, outcome.status, answers[outcome.metric].text, details))
    return cases + [case(count.name, count.status, count.text) for count in comparison.faults]


def as_json(comparison: Comparison) -> str:
    """The whole comparison as JSON. It starts with the failures, the next step, and the titles of the metrics. Programs
    split `failures` at the first colon, so each starts with its gate's name."""
    failures = [answer.under(answer.metric) for answer in words.answers(comparison) if answer.status == FAILED]
    titles = {name: title(name) for name in (*comparison.scales, *comparison.statuses)}
    content: dict[str, object] = {"failures": failures, "next_step": next_step(comparison), "titles": titles}
    content |= {"answer": gained_and_kept(comparison), **_fields(comparison)}
    return json.dumps(content, indent=2, allow_nan=False, default=_fields) + "\n"


def _fields(part: object) -> dict[str, object]:
    """A part of a comparison for JSON, without all rows of both results."""
    decided = {"verdict": part.verdict, "passed": part.passed} if isinstance(part, Comparison) else {}
    fields = {JSON_KEYS.get(name, name): value for name, value in vars(part).items()}
    return decided | {name: value for name, value in fields.items() if not isinstance(value, AlignedResults)}
