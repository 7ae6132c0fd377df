"""The findings of a comparison, of pairs or of sets, for the terminal, as Markdown and as JUnit XML."""

from __future__ import annotations

import re
import warnings
import xml.etree.ElementTree as ET
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from rich import box
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from pdmd.errors import visible

from .markdown import escape, grid

COUNTS = "tests", "failures", "errors", "skipped"  # of a suite in JUnit XML
NOT_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")  # characters that XML 1.0 forbids
#: A suggested command: from a colon to the end of its clause.
COMMAND = re.compile(r": ((?:pdmd|python -m pdmd|hf) [^;]+)(?:; )?")
UNTRAINED_ADVICE = "look at the decoder, the cache and the precision"


@dataclass(frozen=True)
class Findings:
    """What every format says, in this order. `failures` are those of the `answers` that failed. The table of metrics
    has a `head` and `rows`; a terminal puts its intervals below their values if it is `stacked`. The `lead` is one
    sentence right below the headline. Without a `legend`, there is no table."""

    headline: str
    answers: Sequence[str]
    failures: Collection[str]
    head: Sequence[str]
    rows: Sequence[Sequence[str]]
    legend: str
    notes: Sequence[str]
    next_step: str = ""
    stacked: bool = False
    lead: str = ""


def always_true(verdict: str) -> bool:
    """The truth of a comparison in Python. Programs may rely on it, so a failed comparison only warns."""
    if verdict == "failed":
        warnings.warn("this comparison failed, but every comparison is true; test its .passed or .failed", stacklevel=3)
    return True


def terminal(findings: Findings) -> Group:
    """For rich: the answers in words, the table, the notes, the next step."""
    answers = [_plain(answer, "red" if answer in findings.failures else "") for answer in findings.answers]
    lead = [_plain(findings.lead)] if findings.lead else []
    parts: list[RenderableType] = [_plain(findings.headline, "bold"), *lead]
    if answers:
        parts += [Text(), _bullets(answers)]
    if findings.legend:
        parts += [Text(), _terminal_table(findings), Text(), _plain(findings.legend, "dim")]
    if findings.notes:
        parts.append(_bullets([with_commands(note, wrap=True) for note in findings.notes]))
    if findings.next_step:
        parts += [Text(), with_commands(f"What to do: {findings.next_step}")]
    return Group(*parts)


def _terminal_table(findings: Findings) -> Table:
    table = Table(box=box.SIMPLE, padding=(0, 1, 0, 0), show_edge=False, pad_edge=False)
    for name in findings.head:
        table.add_column(
            name, overflow="fold", no_wrap=not findings.stacked and name not in ("metric", "change", "pair")
        )
    for name, *cells in findings.rows:
        before_interval = "\n(" if findings.stacked else " ("
        texts = [Text(visible(cell).replace(" (", before_interval)) for cell in cells]
        table.add_row(_plain(name), *texts, style="red" if "FAILED" in cells else "")
    return table


def _plain(text: str, style: str = "") -> Text:
    """Text with its control characters made visible, so that they have no effect on the terminal."""
    return Text(visible(text), style)


def with_commands(text: str, wrap: bool = False) -> Group:
    """Plain text with each command on a line of its own. A wrapped command cannot be pasted, so only the cell of a
    table should `wrap` it."""
    *parts, rest = COMMAND.split(visible(text))
    lines = []
    for words, command in zip(parts[::2], parts[1::2], strict=True):
        lines += [Text(f"{words}:"), Text(f"  {command}", no_wrap=not wrap, overflow=None if wrap else "ignore")]
    return Group(*lines, *([Text(rest)] if rest else []))


def _bullets(lines: Sequence[RenderableType]) -> Table:
    """A list whose long lines are indented."""
    table = Table.grid(padding=(0, 1, 0, 0))
    for line in lines:
        table.add_row("-", line)
    return table


def markdown(findings: Findings) -> str:
    paragraphs = [f"## {escape(findings.headline)}", escape(findings.lead), markdown_list(findings.answers)]
    if findings.next_step:
        paragraphs.append(f"**What to do:** {escape(findings.next_step)}")
    if findings.legend:
        paragraphs += [markdown_table(findings.head, findings.rows), escape(findings.legend)]
    paragraphs.append(markdown_list(findings.notes))
    return "\n\n".join(filter(None, paragraphs)) + "\n"


def markdown_list(lines: Sequence[str]) -> str:
    return "\n".join(f"- {escape(line)}" for line in lines)


def markdown_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    return grid(head, [list(map(escape, row)) for row in rows])


@dataclass(frozen=True)
class Case:
    """A test case of JUnit XML. Its `status` is "passed" or "failed", or else it counts as skipped: JUnit has no status
    "undecided", and such a case must never look as if it had passed."""

    name: str
    status: str
    message: str
    details: str = ""


#: The test case that makes JUnit XML agree with the exit code of --fail-if-undecided.
UNDECIDED_FAILS = Case("verdict", "failed", "The verdict is undecided, which fails the job with --fail-if-undecided.")


def junit_suite(name: str, classname: str, cases: Sequence[Case]) -> ET.Element:
    statuses = [case.status for case in cases]
    failed, passed = statuses.count("failed"), statuses.count("passed")
    counts = len(cases), failed, 0, len(cases) - failed - passed
    suite = ET.Element("testsuite", {"name": _xml(name), **dict(zip(COUNTS, map(str, counts), strict=True))})
    for case in cases:
        element = ET.SubElement(suite, "testcase", {"classname": _xml(classname), "name": _xml(case.name)})
        if case.status == "passed":
            ET.SubElement(element, "system-out").text = _xml("; ".join(filter(None, [case.message, case.details])))
        else:
            tag = "failure" if case.status == "failed" else "skipped"
            ET.SubElement(element, tag, {"message": _xml(case.message)}).text = _xml(case.details)
    return suite


def junit_root(suites: Sequence[ET.Element]) -> ET.Element:
    """The element around the suites, with their totals. The schema junit-10.xsd allows `skipped` only on a suite."""
    root = ET.Element("testsuites", name=suites[0].attrib["name"])
    for key in "tests", "failures", "errors":
        root.set(key, str(sum(int(suite.attrib[key]) for suite in suites)))
    root.extend(suites)
    return root


def junit_document(root: ET.Element) -> str:
    ET.indent(root)
    return ET.tostring(root, encoding="utf-8", xml_declaration=True).decode() + "\n"


def _xml(text: str) -> str:
    return NOT_XML.sub("\ufffd", visible(text))
