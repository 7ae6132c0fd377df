"""The content of the reports of `pdmd compare`, for a student and its base model that were compared prompt by prompt.

People read a headline, a few lines on further findings ("answers"), a table, notes and advice. The base class Reporter
lays these out for the terminal, for Markdown and for the HTML page. Programs read JUnit XML and JSON. The wording comes
from ../verdict/, so this module only chooses what each format shows.

A `Check` is a rule with its status. It is either a gate, which limits the loss in one metric and has an Outcome as its
`evidence`, or an ArtefactCount, as in "5 of 10 clips flicker". If the base is a stored baseline that has replaced
others, `comparison.first` is the comparison with the first of them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import fields, is_dataclass, replace
from typing import Any, ClassVar

from pdmd.errors import listed

from ...artefacts.faults import MISSING
from ...judging.checks import FAILED, NOT_MEASURED, UNDECIDED, Check
from ...judging.comparison import Change, Comparison, PromptChange
from ...judging.counts.artefact_counts import ArtefactCount
from ...judging.gates import Outcome
from ...metrics.table import title
from ...samples.speed import SPEED
from ..formats.findings import Findings, markdown_list, markdown_table
from ..formats.markdown_text import escape
from ..formats.reporter import Medium, Reporter
from ..verdict import table_notes, tables, words
from ..verdict.headline import Headline, failed_gates, headline_of
from ..verdict.next_step import STAYS_GREEN, hides_probable_loss, next_step
from ..verdict.suite_answer import gained_and_kept
from . import comparison_page

SHOWN_PROMPTS = 5  # with the greatest losses, and as many with the greatest gains, for each metric in Markdown
PROMPT_LENGTH = 120  # characters of a prompt in Markdown
#: The attributes of a comparison that its JSON has, in this order.
RECORDED = (
    *("verdict", "passed", "schema_version", "suite", "base", "student", "gates", "level", "changes", "outcomes"),
    *("notes", "summary", "first", "same_files", "faults", "people", "coverage", "speedup", "distance", "caveats"),
    *("background", "tone", "follows_its_base", "shares_first_frames"),
)
#: The attributes of a comparison's parts that only serve the wording, and stay out of the JSON.
NOT_RECORDED = "wording", "joint"
#: An attribute -> its key in the JSON. The keys are the attributes' names up to version 0.2.0, which still work in
#: Python too.
JSON_KEYS = {"base": "old", "student": "new", "base_file": "old_file", "student_file": "new_file", "faults": "odd"}


class ComparisonReporter(Reporter[Comparison]):
    """Reports one comparison.

    fail_if_undecided  whether Markdown and JUnit XML say that an undecided verdict fails the job
    has_page           whether the HTML page is written too. Piped output then omits details that the page shows and
                       that do not change the answer
    may_fail_job       False if no verdict changes the exit code, as with --accept
    """

    template = "comparison.html.j2"
    json_layout: ClassVar = {"indent": 2}

    def __init__(
        self, comparison: Comparison, fail_if_undecided: bool = False, has_page: bool = False, may_fail_job: bool = True
    ) -> None:
        super().__init__(comparison, fail_if_undecided)
        self.has_page = has_page
        self.may_fail_job = may_fail_job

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
        # An undecided verdict exits with 0, so warn if a CI job stays green although the student is probably worse.
        undecided_passes_job = self.may_fail_job and not self.undecided_fails
        if undecided_passes_job and medium != Medium.PAGE and hides_probable_loss(comparison):
            answers = {STAYS_GREEN: False} | answers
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

    def script_lines(self) -> list[str]:
        """Return the line with the failed gates that scripts look for in piped output, if any gate failed."""
        gates = failed_gates(self.comparison)
        return [f"FAILED: {', '.join(map(words.with_gate, gates))}"] if gates else []

    def cases(self) -> list[Check]:
        """Return the test cases for JUnit XML: the checks against the base, then against the first baseline."""
        cases = _junit_cases(self.comparison)
        if self.comparison.first is not None:
            cases += [replace(case, since_first=True) for case in _junit_cases(self.comparison.first)]
        return cases

    def record(self) -> dict[str, Any]:
        """Return the content of the JSON. Scripts split `failures` at the first colon to get each gate's name."""
        comparison = self.comparison
        record: dict[str, Any] = {
            "failures": [answer.under(answer.name) for answer in words.answers(comparison) if answer.status == FAILED],
            "next_step": next_step(comparison),
            "titles": {name: title(name) for name in (*comparison.scales, *comparison.statuses)},
            "answer": gained_and_kept(comparison),
            **_as_json(comparison),
        }
        if comparison.round:
            record["round"] = _as_json(comparison.round)
        return record

    def exhibits(self) -> dict[str, Any]:
        return comparison_page.exhibits(self.comparison) | {"headline": headline_of(self.comparison)}


def _without_means(cells: Sequence[str]) -> list[str]:
    return [cell for head, cell in zip(tables.HEAD, cells, strict=True) if head not in ("base", "student")]


# The lines between the headline and the table.


def _answers_beside_the_table(
    comparison: Comparison, headline: Headline, medium: Medium, is_brief: bool
) -> dict[str, bool]:
    """Return the lines between the headline and the table, each mapped to whether it reports a failure.

    The lines are the headline's remarks, then the answers about the base, and last the losses since the first baseline.
    An answer is one sentence about a metric or an artefact, such as "36 % less motion (34 to 38)".

    Most answers get no line, because the headline or the table already shows the same fact. An answer that `is_repeat`
    is skipped too, since another answer has a better name for that fault. After a failure, a terminal also omits the
    undecided answers.
    """
    remarks = [remark.text for remark in headline.remarks if not remark.is_shown_below]
    is_screen = medium in (Medium.TERMINAL, Medium.PIPE)
    said_by_a_count = words.repeated_caveats(comparison) if is_screen else []
    lines = {remark: False for remark in remarks if remark not in said_by_a_count}
    in_table = {change.metric for change in comparison.changes if tables.has_row(change)}
    answers = [answer for answer in words.current_answers(comparison) if not answer.is_repeat]
    if medium == Medium.TERMINAL and comparison.verdict == FAILED:
        answers = [answer for answer in answers if answer.status != UNDECIDED]
    for answer in words.each_count_once(answers):
        if isinstance(answer.evidence, ArtefactCount):
            # The note on what was left out names the unreadable samples too, and gives the reason.
            is_in_notes = is_screen and _are_unreadable(answer.evidence, comparison)
            line = "" if is_in_notes else _line_of_count(answer, answer.evidence, headline, is_brief)
        elif answer.name == SPEED and not answer.status:
            # No gate judges the speed. The table shows it, so only a problem with the timing gets a line.
            line = comparison.speedup.problem if comparison.speedup else ""
        else:
            line = "" if answer.name in in_table else str(answer)
        if line:
            lines[line] = answer.status == FAILED
    for answer in words.answers_since_first(comparison):
        if not answer.is_repeat:
            lines[words.line_of(answer)] = answer.status == FAILED
    return lines


def _are_unreadable(count: ArtefactCount, comparison: Comparison) -> bool:
    """Return whether a count is of samples that the student has, but that cannot be read."""
    return count.name == MISSING and all(prompt in comparison.results.student.by_prompt for prompt in count.prompts)


def _line_of_count(check: Check, count: ArtefactCount, headline: Headline, is_brief: bool) -> str:
    """Return the line for an artefact count, with examples of its prompts, or "" if the count is not worth a line.

    The first of these cases that applies decides:

    - The headline or the table already has the numbers. The line only names the artefact and the examples.
    - The count is `notable`, which means important enough for a headline. The line has its numbers.
    - Only the student has the artefact (`stands_out`). The line has its numbers too, unless the report `is_brief`.
    - Otherwise there is no line, as for a small rise in an artefact that the base has too.
    """
    examples = listed(count.as_judged.prompts)
    # A suspicion is a count that can hold up the verdict but cannot fail. A joint count adds up several artefacts.
    is_suspicion = check.fault is not None and check.fault.is_suspicion
    table_has_numbers = check.blocks_pass and not count.joint and not is_suspicion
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
    for check, count in comparison.with_evidence(ArtefactCount):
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


def _junit_cases(comparison: Comparison) -> list[Check]:
    """Return each check against the base, with the `text` and the `details` of its test case in JUnit XML."""
    # The sentences of the gates, by name. Answers with a `fault` are counts of artefacts, and are not needed here.
    sentences = {answer.name: answer.text for answer in words.current_answers(comparison) if answer.fault is None}
    headline = headline_of(comparison)
    cases = []
    for check in comparison.checks:
        if check.since_first:
            continue
        text, details = check.text, ""
        if isinstance(check.evidence, Outcome) and check.status != NOT_MEASURED:
            text = sentences[check.name]
            details = tables.gate_in_words(check.evidence, comparison.scales.get(check.name, ""))
        if check.would_fail:
            details = "it would fail, but the gates switch it off"
        if check.blocks_pass:
            details = f"{details}; overall {headline}" if details else f"overall {headline}"
        if check.status != FAILED:
            text += f": {check.status}"
        if comparison.round:
            text += f" (after {comparison.round})"
        cases.append(replace(check, text=text, details=details))
    return cases


def _as_json(part: Any) -> Any:
    """Convert a comparison, or any part of it, to lists and dicts with the keys of the JSON."""
    if isinstance(part, tuple | list):
        return [_as_json(item) for item in part]
    if not is_dataclass(part):
        return part
    names = RECORDED if isinstance(part, Comparison) else [field.name for field in fields(part)]
    return {JSON_KEYS.get(name, name): _as_json(getattr(part, name)) for name in names if name not in NOT_RECORDED}
