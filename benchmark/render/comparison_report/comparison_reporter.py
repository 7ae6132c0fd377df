"""The content of the reports of `pdmd compare`, for a student and its base model that were compared prompt by prompt.

People read a headline, a few answers, a table, notes and advice. The base class Reporter lays these out for the
terminal, for Markdown and for the HTML page. Programs read JUnit XML and JSON. The wording comes from ../verdict/, so
this module only chooses what each format shows.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import fields, is_dataclass, replace
from pathlib import Path
from typing import Any, ClassVar, assert_never

from pdmd.errors import listed

from ...judging.checks import FAILED, NOT_MEASURED, UNDECIDED, Statement
from ...judging.comparison import Change, Comparison, PromptChange
from ...judging.evidence import (
    Check,
    Count,
    MeasuredGate,
    MissingSamples,
    NotJudged,
    Outcome,
    TooEarly,
    UnmeasuredGate,
)
from ...metrics.table import title
from ..formats.findings import Findings, markdown_list, markdown_table
from ..formats.markdown_text import escape
from ..formats.reporter import Medium, Reporter
from ..page.report_page import page
from ..record.report import report_of_comparison
from ..verdict import sentences, table_notes, tables, words
from ..verdict.answers import all_answers, answers_since_first, metric_answers, sampling_answers, vote_answers
from ..verdict.causes import without_repeats
from ..verdict.headline import Headline, headline_of
from ..verdict.next_step import next_step
from ..verdict.suite_answer import gained_and_kept
from ..verdict.unchecked import unchecked_line

SHOWN_PROMPTS = 5  # with the greatest losses, and as many with the greatest gains, for each metric in Markdown
PROMPT_LENGTH = 120  # characters of a prompt in Markdown
#: The attributes of a comparison that its JSON has, in this order.
RECORDED = (
    *("verdict", "passed", "schema_version", "suite", "base", "student", "gates", "level", "changes", "outcomes"),
    *("notes", "summary", "first", "same_files", "faults", "people", "coverage", "speedup", "distance", "caveats"),
    *("background", "tone", "follows_its_base", "shares_first_frames", "camera"),
)
#: The attributes of a comparison's parts that only serve the wording, and stay out of the JSON.
NOT_RECORDED = (
    *("wording", "joint", "aspect", "measured_means", "is_base_still", "matters", "differs", "role"),
    "affected_files",
)
#: The attributes that have another key in the JSON. Each such key is a property too, which supplies the value.
JSON_KEYS = {
    "base": "old",
    "student": "new",
    "base_file": "old_file",
    "student_file": "new_file",
    "faults": "odd",
    "figures": "rows",
    "losses": "rows",
    "basis": "name",
    "decides": "counts",
    "noun": "what",
    "description": "says",
    "total": "of",
}


class ComparisonReporter(Reporter[Comparison]):
    """Reports one comparison.

    has_page  whether the HTML page is written too. Piped output then omits details that the page shows and that do not
              change the answer
    command   the command line, if it has measured both sides
    """

    json_layout: ClassVar = {"indent": 2}

    def __init__(
        self,
        comparison: Comparison,
        allow_undecided: bool = False,
        has_page: bool = False,
        command: str = "",
    ) -> None:
        super().__init__(comparison, allow_undecided)
        self.has_page = has_page
        self.command = command

    @property
    def suite(self) -> str:
        return self.comparison.suite

    def findings(self, medium: Medium) -> Findings:
        """Return what people read in this medium: the headline, the answers, the table, the notes and the advice.

        A terminal only gets the table's key rows (verdict/tables.py).
        """
        comparison = self.comparison
        in_terminal = medium == Medium.TERMINAL
        is_brief = in_terminal or (medium == Medium.PIPE and self.has_page)  # the details are elsewhere
        headline = headline_of(comparison)
        answers = _answers_beside_the_table(comparison, headline, medium, is_brief or medium == Medium.PAGE)
        if not_checked := unchecked_line([comparison]):
            answers[not_checked] = False
        rows = [row for row in tables.main_rows(comparison) if row.is_key or not in_terminal]
        notes = table_notes.notes(comparison)
        # Markdown has the background notes in a folded section instead, and a terminal leaves them out.
        if medium == Medium.PAGE or (medium == Medium.PIPE and not is_brief):
            notes += table_notes.background(comparison)
        full = Findings(
            headline=headline.in_full(comparison),
            answers=list(answers),
            failed_answers=[index for index, has_failed in enumerate(answers.values()) if has_failed],
            head=tables.HEAD,
            rows=[row.cells for row in rows],
            failed_rows=[index for index, row in enumerate(rows) if row.status == FAILED],
            wrapping_columns=(),
            legend=tables.legend(comparison, rows),
            notes=notes,
            next_step=next_step(comparison),
            folded=_folded_sections(comparison) if medium == Medium.MARKDOWN else (),
        )
        narrow = replace(
            full,
            head=_without_means(full.head),
            rows=[_without_means(cells) for cells in full.rows],
            legend=tables.legend(comparison, rows, has_means=False),
        )
        return replace(full, narrow=narrow)

    def cases(self) -> list[Statement]:
        return _junit_cases(self.comparison)

    def cases_since_first(self) -> list[Statement]:
        return [] if self.comparison.first is None else _junit_cases(self.comparison.first)

    def record(self) -> dict[str, Any]:
        """Return the content of the JSON. Scripts split `failures` at the first colon to get each gate's name."""
        comparison = self.comparison
        record: dict[str, Any] = {
            "failures": [answer.line(answer.name) for answer in all_answers(comparison) if answer.status == FAILED],
            "next_step": next_step(comparison),
            "titles": {name: title(name) for name in (*comparison.scales, *comparison.statuses)},
            "answer": gained_and_kept(comparison),
            **_as_json(comparison),
        }
        if comparison.round:
            record["round"] = _as_json(comparison.round) | {"error_share": comparison.round.error_share}
        return record

    def page(self, folder: Path = Path()) -> str:
        return page(report_of_comparison(self.comparison), folder)


def _without_means(cells: Sequence[str]) -> list[str]:
    return [cell for head, cell in zip(tables.HEAD, cells, strict=True) if head not in ("base", "student")]


# The lines between the headline and the table.


def _answers_beside_the_table(
    comparison: Comparison, headline: Headline, medium: Medium, is_brief: bool
) -> dict[str, bool]:
    """Return the lines between the headline and the table, each mapped to whether it reports a failure.

    The lines are the headline's remarks, then the answers about the base, and last the losses since the first baseline.
    Most answers get no line, because the headline or the table already shows the same fact.
    """
    remarks = [remark.text for remark in headline.remarks if not remark.is_shown_below]
    is_screen = medium in (Medium.TERMINAL, Medium.PIPE)
    lines = dict.fromkeys(remarks, False)

    about_base = _lines_about_base(comparison, headline, is_screen, is_brief)
    hides_undecided = medium == Medium.TERMINAL and comparison.verdict == FAILED
    for line, status in sorted(about_base, key=lambda entry: entry[1] != FAILED):
        if line and not (hides_undecided and status == UNDECIDED):
            lines[line] = status == FAILED
    for answer in answers_since_first(comparison, is_shown=lambda check, count: not check.is_repeat):
        lines[str(answer)] = answer.status == FAILED
    return lines


def _lines_about_base(
    comparison: Comparison, headline: Headline, is_screen: bool, is_brief: bool
) -> list[tuple[str, str]]:
    """Return what the table does not show of the answers about the base, as pairs of a line and a status."""
    not_in_table = [answer for answer in metric_answers(comparison) if answer.name not in comparison.compared]
    lines = [(str(answer), answer.status) for answer in not_in_table]
    for check in without_repeats(filter(_may_get_a_line, comparison.current_checks)):
        if check.count and not (is_screen and _is_named_in_notes(check, comparison)):
            lines.append((_line_of_count(check, check.count, headline, is_brief), check.status))
    lines += [(str(answer), "") for answer in vote_answers(comparison)]
    if comparison.speed_gate:
        lines.append((str(comparison.speed_gate), comparison.speed_gate.status))
    elif comparison.speedup:  # the table shows the speed, so only a problem with the timing gets a line
        lines.append((comparison.speedup.problem, ""))
    return lines + [(str(answer), "") for answer in sampling_answers(comparison)]


def _may_get_a_line(check: Check) -> bool:
    match check.evidence:
        case Count() as count:
            return count.student > count.base
        case Outcome() | TooEarly() | NotJudged():  # the table and the headline have these
            return False
        case _:
            assert_never(check.evidence)


def _is_named_in_notes(check: Check, comparison: Comparison) -> bool:
    """Return whether a check only counts unreadable samples, which a note names together with the reason."""
    match check.evidence:
        case MissingSamples(prompts=prompts):
            return all(prompt in comparison.results.student.by_prompt for prompt in prompts)
    return False


def _line_of_count(check: Check, count: Count, headline: Headline, is_brief: bool) -> str:
    """Return a count's line, with examples of its prompts, or "" if the count is not worth a line. The line only has
    numbers that the reader has not seen already."""
    examples = listed(count.as_judged.prompts)
    table_has_numbers = check.blocks_pass and not count.joint and not count.fault.is_suspicion
    headline_has_numbers = count.brief in headline.reason
    if headline_has_numbers or table_has_numbers:
        return f"{count.title}: {examples}"
    if count.notable or (count.stands_out and not is_brief):
        return f"{count.brief}: {examples}"
    return ""


# Markdown.


def _folded_sections(comparison: Comparison) -> list[tuple[str, str]]:
    """Return the collapsible sections at the end of the Markdown, each as a heading and the Markdown below it."""
    gates = markdown_table(tables.GATE_HEAD, tables.gate_rows(comparison))
    sections = [("Gates in numbers", f"{gates}\n\n{escape(tables.gate_legend(comparison))}")]
    slight_rises = []
    for check, count in comparison.counts:
        if count.student > count.base and not (count.notable or check.is_repeat):
            slight_rises.append(check.text)
    if slight_rises:
        sections.append(("Artefacts that rose only slightly", markdown_list(slight_rises)))
    for change in comparison.changes:
        rows = _changed_most(change)
        if rows and comparison.has_prompts:
            heading = f"Prompts that changed most: {words.with_gate(change.metric)}"  # CI jobs search for the gate
            sections.append((heading, markdown_table(["id", "prompt", "base", "student"], rows)))
    origins = [f"{what}: {origin}" for what, origin in tables.origins(comparison)]
    sections.append(("What was compared, and how", markdown_list([*table_notes.background(comparison), *origins])))
    return sections


def _changed_most(change: Change) -> list[list[str]]:
    """Return table rows for the prompts with a metric's greatest losses, followed by those with its greatest gains."""
    losses = [prompt for prompt in change.prompts if prompt.loss > 0][:SHOWN_PROMPTS]
    gains = [prompt for prompt in change.prompts if prompt.loss < 0][-SHOWN_PROMPTS:]
    return [_prompt_row(prompt) for prompt in (*losses, *gains)]


def _prompt_row(prompt: PromptChange) -> list[str]:
    text = prompt.prompt if len(prompt.prompt) <= PROMPT_LENGTH else prompt.prompt[: PROMPT_LENGTH - 1] + "…"
    return [prompt.id, text, f"{prompt.base:.4g}", f"{prompt.student:.4g}"]


# JUnit XML and JSON.


def _junit_cases(comparison: Comparison) -> list[Statement]:
    """Return a test case for each check against the base."""
    headline = headline_of(comparison)
    cases = []
    for check in comparison.current_checks:
        text, details = _text_and_details(check, comparison)
        if check.blocks_pass:
            details = f"{details}; overall {headline}" if details else f"overall {headline}"
        if check.status != FAILED:
            text += f": {check.status}"
        if comparison.round and comparison.round.until_decided:
            text += f" (after {comparison.round})"
        cases.append(Statement(check.name, check.status, text, details))
    return cases


def _text_and_details(check: Check, comparison: Comparison) -> tuple[str, str]:
    match check.evidence:
        case MeasuredGate() | UnmeasuredGate() as gate if check.status != NOT_MEASURED:
            text = next(answer.text for answer in metric_answers(comparison) if answer.name == gate.metric)
            return text, tables.gate_in_words(gate, comparison.scales.get(gate.metric, ""))
        case Count():
            return check.text, sentences.WOULD_FAIL if check.would_fail else ""
        case Outcome() | TooEarly() | NotJudged():
            return check.text, ""
        case _:
            assert_never(check.evidence)


def _as_json(part: Any) -> Any:
    """Convert a comparison, or any part of it, to lists and dicts with the keys of the JSON."""
    if isinstance(part, tuple | list):
        return [_as_json(item) for item in part]
    if not is_dataclass(part):
        return part
    names = RECORDED if isinstance(part, Comparison) else [field.name for field in fields(part)]
    keys = [JSON_KEYS.get(name, name) for name in names if name not in NOT_RECORDED]
    return {key: _as_json(getattr(part, key)) for key in keys}
