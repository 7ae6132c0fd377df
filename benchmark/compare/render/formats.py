"""A comparison for the terminal, as Markdown for a pull request, and as JUnit XML and JSON for CI."""

from __future__ import annotations

import html
import json
import re
import xml.etree.ElementTree as ET
from collections.abc import Sequence

from rich import box
from rich.console import Console, Group
from rich.table import Table
from rich.text import Text

from pdmd.errors import visible

from ...metrics.table import title
from ...report.markdown import escape, grid
from ...report.terminal import print_for_people
from ..align.aligned_results import AlignedResults
from ..judge.comparison import JSON_KEYS, Change, Comparison, PromptChange
from ..judge.gates import FAILED, NOT_MEASURED, PASSED, UNDECIDED
from . import words
from .answer import gained_and_kept
from .next_step import next_step

SHOWN_PROMPTS = 5  # with the greatest losses, and as many with the greatest gains, for each metric in Markdown
PROMPT_LENGTH = 120  # characters of a prompt in Markdown
FULL_WIDTH = 80  # characters of a terminal that has room for all columns
COUNTS = "tests", "failures", "errors", "skipped"  # of a suite in JUnit XML
NOT_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")  # characters that XML 1.0 forbids


def terminal(comparison: Comparison, width: int) -> Group:
    """For rich: the answers in words, the metrics' table, the notes. `width` is the terminal's, in characters."""
    table = Table(box=box.SIMPLE, padding=(0, 1, 0, 0), show_edge=False, pad_edge=False)
    columns = len(words.METRIC_HEAD) if width >= FULL_WIDTH else words.NARROW
    for name in words.METRIC_HEAD[:columns]:
        table.add_column(name, overflow="fold", no_wrap=name != "change")
    for row in words.metric_rows(comparison):
        table.add_row(*map(_plain, row[:columns]))
    answers = [_plain(answer, "red" if answer.status == FAILED else "") for answer in words.answers(comparison)]
    legend = _plain(words.metric_legend(comparison), "dim")
    headline = _plain(words.headline(comparison), "bold")
    step = next_step(comparison)
    todo = [_plain(f"What to do: {step}"), Text()] if step else []
    parts: list[Text | Table] = [headline, Text(), _bullets(answers), Text(), *todo, table, Text(), legend]
    if notes := words.notes(comparison):
        parts.append(_bullets(list(map(_plain, notes))))
    return Group(*parts)


def _plain(text: object, style: str = "") -> Text:
    """Text with its control characters made visible, so that they have no effect on the terminal."""
    return Text(visible(text), style)


def _bullets(lines: Sequence[Text]) -> Table:
    """A list whose long lines are indented."""
    table = Table.grid(padding=(0, 1, 0, 0))
    for line in lines:
        table.add_row("-", line)
    return table


def show(comparison: Comparison, console: Console | None = None) -> None:
    console = console or Console()
    print_for_people(terminal(comparison, console.width if console.is_terminal else FULL_WIDTH), console)


def markdown(comparison: Comparison) -> str:
    """A pull-request comment or a job summary."""
    lines = [f"## {escape(words.headline(comparison))}", ""]
    lines += [f"- {escape(str(answer))}" for answer in words.answers(comparison)]
    if step := next_step(comparison):
        lines += ["", f"**What to do:** {escape(step)}"]
    rows = [row[: words.NARROW] for row in words.metric_rows(comparison)]
    lines += ["", _table(words.METRIC_HEAD[: words.NARROW], rows)]
    lines += ["", escape(words.metric_legend(comparison))]
    if notes := words.notes(comparison):
        lines += ["", *(f"- {escape(note)}" for note in notes)]
    gates = _table(words.GATE_HEAD, words.gate_rows(comparison))
    lines += _folded("Gates in numbers", [gates, "", escape(words.gate_legend(comparison))])
    for change in comparison.changes:
        rows = _changed_most(change)
        if rows and comparison.has_prompts:
            heading = f"Prompts that changed most: {html.escape(visible(words.with_gate(change.metric)))}"
            lines += _folded(heading, [_table(["id", "prompt", "base", "student"], rows)])
    origins = [f"- {escape(f'{what}: {text}')}" for what, text in words.origins(comparison)]
    return "\n".join([*lines, *_folded("What was compared, and how", origins)]) + "\n"


def _folded(heading: str, lines: Sequence[str]) -> list[str]:
    return ["", f"<details><summary>{heading}</summary>", "", *lines, "", "</details>"]


def _changed_most(change: Change) -> list[list[str]]:

    def row(prompt: PromptChange) -> list[str]:
        text = prompt.prompt if len(prompt.prompt) <= PROMPT_LENGTH else prompt.prompt[: PROMPT_LENGTH - 1] + "…"
        return [prompt.id, text, f"{prompt.base:.4g}", f"{prompt.student:.4g}"]

    lost = [p for p in change.prompts if p.loss > 0][:SHOWN_PROMPTS]
    gained = [p for p in change.prompts if p.loss < 0][-SHOWN_PROMPTS:]
    return [row(prompt) for prompt in (*lost, *gained)]


def _table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    return grid(head, [list(map(escape, row)) for row in rows])


def junit(comparison: Comparison) -> str:
    """JUnit XML with one test case for each gate and each artefact count. The gates against the first accepted
    baseline get their own suite and class, because GitLab and Jenkins show only one of two tests with the same class
    and name."""
    name, classname = f"pdmd compare {comparison.suite}", f"pdmd.{comparison.suite}"
    suites = [_test_suite(comparison, name, classname)]
    if comparison.first:
        suites.append(_test_suite(comparison.first, f"{name}, since the first baseline", f"{classname}.first"))
    counts = {}
    for key in COUNTS:
        counts[key] = str(sum(int(suite.attrib[key]) for suite in suites))
    root = ET.Element("testsuites", {"name": _xml(name), **counts})
    root.extend(suites)
    ET.indent(root)
    return ET.tostring(root, encoding="utf-8", xml_declaration=True).decode() + "\n"


def _test_suite(comparison: Comparison, name: str, classname: str) -> ET.Element:
    answers = {answer.metric: answer for answer in words.current_answers(comparison)}
    statuses = [outcome.status for outcome in comparison.outcomes] + [count.status for count in comparison.faults]
    counts = len(statuses), statuses.count(FAILED), 0, statuses.count(NOT_MEASURED) + statuses.count(UNDECIDED)
    suite = ET.Element("testsuite", {"name": _xml(name), **dict(zip(COUNTS, map(str, counts), strict=True))})
    for outcome in comparison.outcomes:
        case = ET.SubElement(suite, "testcase", {"classname": _xml(classname), "name": _xml(outcome.metric)})
        if outcome.status == NOT_MEASURED:
            _record_status(case, outcome.status, outcome.reason)
            continue
        answer, scale = answers[outcome.metric], comparison.scales.get(outcome.metric, "")
        details = f"loss {words.loss_text(outcome, scale)}, gate catches {words.sensitivity(outcome, scale)}"
        _record_status(case, outcome.status, answer.text, details)
    for count in comparison.faults:
        case = ET.SubElement(suite, "testcase", {"classname": _xml(classname), "name": _xml(count.name)})
        _record_status(case, count.status, count.text)
    return suite


def _record_status(case: ET.Element, status: str, text: str, details: str = "") -> None:
    """Write a status into a test case. JUnit has no status "undecided", so such a case counts as skipped, never as
    passed."""
    if status == PASSED:
        ET.SubElement(case, "system-out").text = _xml("; ".join(filter(None, [f"{text}: {status}", details])))
        return
    message = text if status == FAILED else f"{text}: {status}"
    ET.SubElement(case, "failure" if status == FAILED else "skipped", {"message": _xml(message)}).text = _xml(details)


def _xml(text: str) -> str:
    return NOT_XML.sub("\ufffd", visible(text))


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
