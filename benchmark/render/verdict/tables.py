"""Builds the rows and legends of the two tables that compare a student with its base model. The main table is:

    metric              base  student  change              allowed  verdict
    optical flow, mean  2.10  1.34     -36 % (-38 to -34)  -20 %    FAILED
    flicker             0     5        +5 of 20 clips               FAILED

The second table lists the gates, and says how large a loss each could have caught.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import assert_never

from ...judging.checks import UNDECIDED, word
from ...judging.comparison import CameraChange, Change, Comparison, Figure, ResultOrigin, ToneChange, as_change
from ...judging.evidence import (
    Basis,
    Check,
    Count,
    MeasuredGate,
    NotJudged,
    Outcome,
    SpeedGate,
    TooEarly,
    UnmeasuredGate,
)
from ...judging.gate_files import NON_INFERIOR, NOT_WORSE
from ...judging.paired_tests import MIN_PROMPTS, Ratio
from ...metrics.table import FLOW, SUBJECT_MOTION, TABLE_NOUNS, TOPICS, for_each_estimator, title
from ...samples.speed import rounded
from ...stats import Interval
from ..result_report.overview import NFE, TYPICAL_LEGEND
from ..result_report.summary import counted
from . import sentences
from .causes import is_main_metric, open_checks, without_repeats
from .key_numbers import by_noun, is_from_contrast
from .table_notes import unchanged_words
from .words import DIGITS, amount, as_quoted, digits_beside, is_clear_and_large, is_open_ended, number, with_gate

HEAD = "metric", "base", "student", "change", "allowed", "verdict"
GATE_HEAD = "gate", "allowed loss", "loss", "catches"
NOT_COUNTED, GEOMETRIC, AS_MEASURED = "*", "†", "‡"  # the marks of the footnotes in the legend
TONE_DECIMALS = 3


def main_rows(comparison: Comparison) -> list[TableRow]:
    """Return all rows of the main table: counts of artefacts, then the metrics, and then the speed."""
    return [*check_rows(comparison), *table_rows(comparison), *speed_rows(comparison)]


# The main table.


@dataclass(frozen=True)
class TableRow:
    """A row of the main table.

    means    the base's mean and the student's mean, or their counts; None if the change does not follow from them
    scale    how the change is expressed, such as "ratio" for a relative change
    change   from the base to the student, as a number or in words
    allowed  the change at the gate's margin, such as -0.2; None without a gate
    status   such as "passed"; empty if nothing judges the row
    prompts  the number of prompts behind the row, such as "35 prompts", if the legend gives another number
    is_key   whether the row decides the verdict, answers the suite's question, or shows a large change of tone
    """

    title: str
    means: tuple[float, float] | None = None
    scale: str = ""
    change: float | str = ""
    interval: Interval | None = None
    allowed: float | None = None
    status: str = ""
    affects_verdict: bool = True  # False for an undecided gate on a secondary metric
    prompts: str = ""
    mark: str = ""  # GEOMETRIC or AS_MEASURED, if the change is not simply that of two arithmetic means
    is_typical: bool = False  # whether the change is that of the typical prompt
    is_key: bool = False

    @property
    def cells(self) -> list[str]:
        """The text for each column of HEAD."""
        means = ["", ""]
        if self.means:
            means = [str(mean) if isinstance(mean, int) else f"{mean:.4g}{self.mark}" for mean in self.means]
        change = self.change if isinstance(self.change, str) else self._with_interval(self.change)
        allowed = "" if self.allowed is None else amount(self.allowed, self.scale, sign="+")
        verdict = word(self.status) + ("" if self.affects_verdict else NOT_COUNTED)
        name = f"{self.title}, {self.prompts}" if self.prompts else self.title
        return [name, *means, change, allowed, verdict]

    def _with_interval(self, change: float) -> str:
        text = amount(change, self.scale, DIGITS, sign="+")
        if self.interval is None:
            return text
        ends = self.interval.low, self.interval.high
        low, high = (number(end, self.scale, digits_beside(end, self.allowed), sign="+") for end in ends)
        high_can_fail = self.allowed is not None and self.allowed > 0  # a rise is a loss
        if self.scale == Ratio.name and not high_can_fail and is_open_ended(change, *ends):
            return f"{text} (at worst {low})"
        return f"{text} ({low} to {high})"


def table_rows(comparison: Comparison) -> list[TableRow]:
    """Return the rows of the metrics, with the camera's row below those of the flow, and then the rows of the tone."""
    gates = {outcome.metric: outcome for outcome in comparison.outcomes}
    key_names = key_metrics(comparison)
    rows = []
    for metric, change in comparison.compared.items():
        gate = gates.get(metric)
        for figure in _figures_to_show(change, gate):
            row = _figure_row(change, figure)
            row = replace(row, prompts=_other_number(figure, comparison), is_key=metric in key_names)
            rows.append(_with_gate(row, figure, gate, change.direction) if gate else row)
        if change.quantity == FLOW and comparison.camera:
            rows.append(_camera_row(comparison.camera, comparison))
    return rows + [replace(_tone_row(tone), prompts=_other_number(tone, comparison)) for tone in comparison.tone]


def _other_number(figure: Figure, comparison: Comparison) -> str:
    """Return the number of a figure's prompts in words, or "" if it is the number that the legend gives."""
    is_usual = figure.n in (0, _prompt_count(comparison))
    return "" if is_usual else counted(figure.n, "prompts" if comparison.has_prompts else "groups")


def _prompt_count(comparison: Comparison) -> int:
    return max((change.n for change in comparison.changes), default=0)


def _camera_row(camera: CameraChange, comparison: Comparison) -> TableRow:
    """Return the camera's row. It is a key row if the camera may explain a verdict on motion, or a doubt about it."""
    deciding = [check.outcome for check in comparison.current_checks if decides(check, comparison)]
    is_about_motion = any(gate and gate.quantity in (FLOW, SUBJECT_MOTION) for gate in deciding)
    is_key = camera.matters and (is_about_motion or comparison.subject_doubt is not None)
    row = TableRow(title(camera.metric), (camera.base, camera.student), Ratio.name, camera.change, camera.interval)
    if camera.is_base_still:
        row = replace(row, change="hardly any in the base")
    return replace(row, prompts=_other_number(camera, comparison), is_key=is_key)


def _figures_to_show(change: Change, gate: Outcome | None) -> list[Figure]:
    """Return the figures of a metric that get a row. Usually that is only the figure that the headline would quote.

    Optical flow shows both its figures, because each can reveal a loss that the other hides. Sharpness shows both if
    the contrast matters.
    """
    quoted = as_quoted(change).judged
    contrast_matters = quoted.basis is Basis.AT_EQUAL_CONTRAST or (gate and is_from_contrast(change, gate))
    if change.figure(Basis.TYPICAL) or contrast_matters:
        return sorted(change.figures, key=lambda figure: figure is not change.main_figure)
    return [quoted]


def _figure_row(change: Change, figure: Figure) -> TableRow:
    """Return a figure's row, still without anything about a gate."""
    name = title(change.metric)
    if figure.basis is not Basis.PLAIN:
        name += f", {figure.basis.removesuffix(' prompt')}"
    row = TableRow(name, (change.base, change.student), change.scale, figure.change, figure.interval)
    if change.has_still_base:  # a base without motion has no relative change of motion
        return replace(row, change="the base is still", interval=None)
    if figure.basis is Basis.TYPICAL:
        # Before a prompt's ratio is taken, a very small flow is raised to a minimum that depends on the prompt. So the
        # change is not the ratio of two means, and showing any would mislead.
        return replace(row, means=None, is_typical=True)
    if figure.basis is not Basis.MEAN:
        row = replace(row, means=(figure.base, figure.student), mark=GEOMETRIC if change.scale == Ratio.name else "")
    # Corrected means depend on the other side, so the same clips would get another value in each comparison.
    if change.measured_means not in (None, row.means):
        return replace(row, means=change.measured_means, mark=AS_MEASURED)
    return row


def _with_gate(row: TableRow, figure: Figure, gate: Outcome, direction: str) -> TableRow:
    # An undecided figure can be enough to fail a non-inferior gate, so its row shows the status of the whole gate.
    status = gate.status if figure.status == UNDECIDED and gate.require == NON_INFERIOR else figure.status
    return replace(row, allowed=as_change(gate.margin, direction), status=status, affects_verdict=gate.decides)


def _tone_row(tone: ToneChange) -> TableRow:
    """Return the row for a change of tone, rounded to a tenth of a percent."""
    change, interval = round(tone.change, TONE_DECIMALS), tone.interval
    if interval:
        interval = replace(interval, low=round(interval.low, TONE_DECIMALS), high=round(interval.high, TONE_DECIMALS))
    row = TableRow(tone.aspect, (tone.base, tone.student), Ratio.name, change, interval, mark=GEOMETRIC)
    return replace(row, is_key=is_clear_and_large(tone))


def check_rows(comparison: Comparison) -> list[TableRow]:
    """Return a row for each check that blocks a pass, unless `table_rows` shows it already. So the table has every
    reason why the student has not passed."""
    rows = []
    for check in without_repeats(open_checks(comparison)):
        name = f"{check.title}, {sentences.SINCE_FIRST}" if check.since_first else check.title
        row = TableRow(name, change="see above", status=check.status, is_key=decides(check, comparison))
        match check.evidence:
            case Count():
                count = check.evidence.as_judged
                rise = f"{count.student - count.base:+} of {count.total} {count.noun}"
                rows.append(replace(row, means=(count.base, count.student), change=rise))
            case MeasuredGate() | UnmeasuredGate():
                if check.since_first or check.name not in comparison.compared:
                    rows.append(row)
            case SpeedGate() | TooEarly() | NotJudged():
                rows.append(row)
            case _:
                assert_never(check.evidence)
    return rows


def speed_rows(comparison: Comparison) -> list[TableRow]:
    """Return rows for the NFE and for the speed-up from prompt to pixels, as far as they can be compared."""
    base, student = comparison.results.base.result.speed, comparison.results.student.result.speed
    speedup = comparison.speedup
    if base is None or student is None or speedup is None:
        return []
    rows = []
    before, after = base.network_calls, student.network_calls
    if before and after and speedup.network_calls not in (None, 1):
        rows.append(TableRow(NFE, (before, after), change=f"{after} instead of {before}"))
    if speedup.end_to_end is not None and not comparison.speed_gate:  # a gate on speed has a sentence instead
        factors = {"speed": rounded(speedup.end_to_end)}
        if speedup.denoising is not None and rounded(speedup.denoising) != factors["speed"]:
            factors["speed, denoising only"] = rounded(speedup.denoising)
        about = "about " if speedup.doubt else ""
        rows += [TableRow(name, change=f"{about}{factor} times as fast") for name, factor in factors.items()]
    return rows


def rows_in_words(rows: Sequence[TableRow]) -> str:
    """Count the rows that a report leaves out, as in "5 more rows (3 passed, 2 without a verdict)"."""
    kinds = [(row.status or "without a verdict") if row.affects_verdict else "secondary" for row in rows]
    counts = ", ".join(f"{count} {kind}" for kind, count in sorted(Counter(kinds).items()))
    return f"{counted(len(rows), 'more rows')} ({counts})"


def legend(comparison: Comparison, rows: Sequence[TableRow], has_means: bool = True) -> str:
    """Explain how to read these rows of the main table. `has_means` is False if their means are not shown."""
    parts = [about_intervals(comparison)]
    if any(row.interval and row.allowed is not None for row in rows):
        parts.append(_rule_of_gates(comparison))
    if any(row.is_typical for row in rows):
        parts.append(TYPICAL_LEGEND)
    ungated_intervals = [row.interval for row in rows if row.interval and row.allowed is None]
    if ungated_intervals:
        parts.append(sentences.UNGATED_ROWS.format(percent=100 * ungated_intervals[0].level))
    if not all(row.affects_verdict for row in rows):
        parts.append(sentences.SECONDARY_FOOTNOTE.format(mark=NOT_COUNTED))
    shows_speed = any(row in rows for row in speed_rows(comparison))
    if shows_speed and comparison.speedup and comparison.speedup.doubt:
        parts.append(sentences.UNRELIABLE_TIMING.format(doubt=comparison.speedup.doubt))
    for mark, footnote in (GEOMETRIC, sentences.GEOMETRIC_FOOTNOTE), (AS_MEASURED, sentences.MEASURED_FOOTNOTE):
        if has_means and any(row.mark == mark for row in rows):
            parts.append(footnote.format(mark=mark))
    return " ".join(parts)


def about_intervals(comparison: Comparison) -> str:
    """Return a sentence on the confidence level of the gates' intervals, which is the same for all gates."""
    prompt_count = _prompt_count(comparison)
    if prompt_count < MIN_PROMPTS:
        return sentences.NO_INTERVALS.format(number=MIN_PROMPTS, units=comparison.units)
    level = comparison.level  # if no gate has an interval
    for gate in comparison.outcomes:
        if gate.level and gate.losses[0].interval:
            level = gate.losses[0].interval.level
            break
    sentence = sentences.INTERVALS_OVER_SEEDS if comparison.results.is_over_seeds else sentences.INTERVALS
    return sentence.format(percent=100 * level, number=prompt_count, units=comparison.units)


def _rule_of_gates(comparison: Comparison) -> str:
    """Say how a gate's verdict follows from its interval."""
    requirements = {gate.require for gate in comparison.outcomes if gate.level}
    rules = {NOT_WORSE: sentences.RULE_OF_NOT_WORSE, NON_INFERIOR: sentences.RULE_OF_NON_INFERIOR}
    return " ".join(rule for require, rule in rules.items() if require in requirements)


# The key rows, which are all that a terminal shows. If a student fails on sharpness in the motion suite, they are the
# rows of sharpness, which decides the verdict, and of optical flow, which answers the suite's question.


def decides(check: Check, comparison: Comparison) -> bool:
    """Return whether a check is a reason why the student has not passed. Under a failure, only failures are."""
    return check.blocks_pass and check.status == comparison.verdict


def key_metrics(comparison: Comparison) -> set[str]:
    """Return the names of the metrics whose gates decide the verdict, and of those that answer the suite's question."""
    metrics = {check.name for check in comparison.current_checks if decides(check, comparison)}
    for change in by_noun(comparison, TABLE_NOUNS).values():
        if is_main_metric(change.metric, comparison.suite):
            metrics.add(change.metric)
    has_lost_flow = any(name in comparison.failed for name in TOPICS["motion"])  # the camera's, or the subjects'?
    if has_lost_flow or comparison.subject_doubt:
        metrics.update(for_each_estimator(SUBJECT_MOTION))
    return metrics


# The table of gates.


def gate_rows(comparison: Comparison) -> list[list[str]]:
    """Return the rows of the table of gates, with the columns GATE_HEAD. Gates without a measurement are left out."""
    rows = []
    for metric, gate in comparison.metric_gates.items():
        scale = comparison.scales.get(metric, "")
        rows.append([with_gate(metric), amount(gate.margin, scale), _bound_text(gate, scale), _catches(gate, scale)])
    return rows


def _bound_text(gate: Outcome, scale: str) -> str:
    """Describe the end of the loss's interval that can fail the gate, such as "at least 2.54 %" or "none shown"."""
    if gate.bound is None:
        return "–"
    if gate.require == NON_INFERIOR:
        return f"at most {amount(gate.bound, scale)}" if gate.bound > 0 else "none"
    return f"at least {amount(gate.bound, scale)}" if gate.bound > 0 else "none shown"


def _catches(gate: Outcome, scale: str) -> str:
    """Return the smallest loss that a gate would usually catch, or how often a non-inferior gate passes no loss."""
    if gate.bound is None:
        return "–"
    return unchanged_words(gate) if gate.require == NON_INFERIOR else amount(gate.detectable or 0.0, scale)


def gate_in_words(gate: Outcome, scale: str) -> str:
    """Return a gate's row in the table of gates as a sentence, or "" if the gate has no interval."""
    if gate.bound is None:
        return ""
    loss = sentences.LOSS_IS.format(bound=_bound_text(gate, scale)) if gate.bound > 0 else sentences.NO_LOSS_SHOWN
    if gate.require == NON_INFERIOR:
        return f"{loss}; the gate {unchanged_words(gate)}"
    return f"{loss}; {sentences.WOULD_CATCH.format(size=_catches(gate, scale))}"


def gate_legend(comparison: Comparison) -> str:
    return sentences.GATE_LEGEND.format(gates=comparison.gates, percent=100 * comparison.level, units=comparison.units)


# What was compared, and how.


def origins(comparison: Comparison) -> list[tuple[str, str]]:
    """Return pairs of a title and a text: where each result comes from, and how each metric's interval was computed."""
    rows = [("base", _origin_text(comparison.base)), ("student", _origin_text(comparison.student))]
    for change in comparison.changes:
        if interval := change.judged.interval:
            used = f"{change.judged.n} of {change.n}" if change.judged.n < change.n else str(change.n)
            method = interval.method.replace("prompts", comparison.units)
            text = f"{change.unit}; {used} {comparison.units}; {100 * interval.level:.3g} % interval {method}"
            rows.append((title(change.metric), text))
    return rows


def _origin_text(origin: ResultOrigin) -> str:
    """List a result's model, settings, date, commit and path, as far as they are known."""
    commit = f"commit {origin.commit}" if origin.commit else ""
    facts = origin.model, origin.settings, origin.created, commit, origin.path
    return "; ".join(fact for fact in facts if fact)
