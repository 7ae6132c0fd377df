"""Builds the rows and legends of the two tables that compare a student with its base model. The main table is:

    metric              base  student  change              allowed  verdict
    optical flow, mean  2.10  1.34     -36 % (-38 to -34)  -20 %    FAILED
    flicker             0     5        +5 of 20 clips               FAILED

A gate allows a metric a certain loss, its margin. An ordinary ("not-worse") gate fails if the loss is shown to exceed
the margin. A non-inferior gate fails unless the loss is shown to be within the margin. The second table, that of the
gates, says how large a loss each gate could have caught.

A `Change` says how one metric differs, with a `ChangeRow` for each way of measuring that. An `Outcome` is what the
metric's gate has decided. A `Check` is any rule with its status, be it a gate or a count of artefacts.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace

from ...judging.checks import NOT_MEASURED, UNDECIDED, Check, word
from ...judging.comparison import Change, ChangeRow, Comparison, ResultOrigin, as_change
from ...judging.counts.artefact_counts import ArtefactCount
from ...judging.gate_files import NON_INFERIOR
from ...judging.gates import AT_EQUAL_CONTRAST, MEAN, TYPICAL, Outcome
from ...judging.paired_tests import MIN_PROMPTS, Ratio
from ...metrics.table import SUBJECT_MOTION, TABLE_NOUNS, TOPICS, for_each_estimator, title
from ...samples.speed import SPEED, rounded
from ...stats import Interval
from ..result_report.overview import NFE, TYPICAL_LEGEND
from ..result_report.summary import counted
from .causes import is_main_metric
from .key_numbers import is_from_contrast
from .number_format import DIGITS, amount, digits_beside, is_open_ended, number
from .shares_kept import by_noun
from .table_notes import unchanged_words
from .words import check_title, each_count_once, tone_changes, tone_words, with_gate, with_leading_row

HEAD = "metric", "base", "student", "change", "allowed", "verdict"
GATE_HEAD = "gate", "allowed loss", "loss", "catches"
NOT_COUNTED, GEOMETRIC = "*", "†"  # the marks of two footnotes in the legend
TONE_DECIMALS = 3


def main_rows(comparison: Comparison) -> list[CheckRow | TableRow]:
    """Return all rows of the main table: counts of artefacts, then the metrics, and then the speed."""
    return [*check_rows(comparison), *table_rows(comparison), *speed_rows(comparison)]


# The main table.


@dataclass(frozen=True)
class TableRow:
    """A row of the main table that has a change with its interval.

    means         the base's mean and the student's mean; None if the change does not follow from two means
    scale         how the change is expressed, such as "ratio" for a relative change
    change        from the base to the student; None if the base has no motion
    allowed       the change at the gate's margin, such as -0.2; None without a gate
    status        such as "passed"; empty without a gate
    is_geometric  whether the means are geometric
    is_key        whether it decides the verdict, answers the suite's question, or shows a large change of tone
    """

    title: str
    means: tuple[float, float] | None
    scale: str
    change: float | None
    interval: Interval | None
    allowed: float | None = None
    status: str = ""
    affects_verdict: bool = True  # False for an undecided gate on a secondary metric
    is_geometric: bool = False
    is_key: bool = False

    @property
    def is_open_ended(self) -> bool:
        """Return whether the upper end of the interval is too uninformative to print."""
        if self.change is None or self.interval is None or self.scale != Ratio.name:
            return False
        if self.allowed is not None and self.allowed > 0:  # a rise is a loss, so the upper end can fail the gate
            return False
        return is_open_ended(self.change, self.interval.low, self.interval.high)

    @property
    def cells(self) -> list[str]:
        """Return the text for each column of HEAD."""
        mark = GEOMETRIC if self.is_geometric else ""
        means = [f"{mean:.4g}{mark}" for mean in self.means] if self.means else ["", ""]
        change = "the base is still" if self.change is None else amount(self.change, self.scale, DIGITS, sign="+")
        if self.interval:
            ends = self.interval.low, self.interval.high
            low, high = (number(end, self.scale, digits_beside(end, self.allowed), sign="+") for end in ends)
            change += f" (at worst {low})" if self.is_open_ended else f" ({low} to {high})"
        allowed = "" if self.allowed is None else amount(self.allowed, self.scale, sign="+")
        verdict = word(self.status) + ("" if self.affects_verdict else NOT_COUNTED)
        return [self.title, *means, change, allowed, verdict]


@dataclass(frozen=True)
class CheckRow:
    """A row of the main table without an interval. `cells` has the text for each column of HEAD, and `is_key` says
    whether the row decides the verdict."""

    cells: list[str]
    status: str
    is_key: bool = False


def table_rows(comparison: Comparison) -> list[TableRow]:
    """Return the rows of the metrics, followed by the rows of tone: contrast, colour and brightness."""
    outcomes = {outcome.metric: outcome for outcome in comparison.outcomes}
    key_metric_names = key_metrics(comparison)
    rows = []
    for change in filter(has_row, comparison.changes):
        outcome = outcomes.get(change.metric)
        for row in _rows_to_show(change, outcome):
            rows.append(replace(_table_row(change, row, outcome), is_key=change.metric in key_metric_names))
    large_changes = tone_changes(comparison)
    for tone in comparison.tone:
        rows.append(replace(_tone_row(tone), is_key=tone_words(tone) in large_changes))
    return rows


def has_row(change: Change) -> bool:
    """Return whether a metric could be compared, and so appears in the main table."""
    return change.n > 0 and not change.problem


def _rows_to_show(change: Change, outcome: Outcome | None) -> list[ChangeRow]:
    """Return those of a metric's rows that the table shows.

    Usually that is one row: the one that the verdict's headline would quote. There are two exceptions:

    - Optical flow shows MEAN and then TYPICAL, because each can reveal a loss that the other hides.
    - Sharpness shows its nameless row and then AT_EQUAL_CONTRAST if the contrast matters. It matters if the headline
      would quote that second row, or if less contrast explains the loss of sharpness.
    """
    quoted_row = with_leading_row(change).judged
    is_optical_flow = any(row.name == TYPICAL for row in change.rows)
    if is_optical_flow:
        return sorted(change.rows, key=lambda row: row.name == TYPICAL)
    contrast_matters = quoted_row.name == AT_EQUAL_CONTRAST or (outcome and is_from_contrast(change, outcome))
    if contrast_matters:
        return sorted(change.rows, key=lambda row: row.name)
    return [quoted_row]


def _table_row(change: Change, row: ChangeRow, outcome: Outcome | None) -> TableRow:
    """Return the table's row for one `row` of a metric's change. `outcome` is None if the metric has no gate."""
    ungated = _ungated_row(change, row)
    if outcome is None:
        return ungated
    allowed = as_change(outcome.margin, change.direction)
    status = row.status
    # An undecided row has not shown its loss to be within the margin, which can be enough to fail a non-inferior gate.
    # So the table shows the status of the whole gate, and not that of the row.
    if status == UNDECIDED and outcome.require == NON_INFERIOR:
        status = outcome.status
    return replace(ungated, allowed=allowed, status=status, affects_verdict=outcome.counts)


def _ungated_row(change: Change, row: ChangeRow) -> TableRow:
    """Return a table's row with its title, means and change, but with nothing about a gate."""
    name = title(change.metric)
    if row.name:
        name += f", {row.name.removesuffix(' prompt')}"
    with_metric_means = TableRow(name, (change.base, change.student), change.scale, row.change, row.interval)
    if change.has_still_base:  # a base without motion has no relative change of motion
        return replace(with_metric_means, change=None, interval=None)
    if row.name == TYPICAL:
        # Before a prompt's ratio is taken, a very small flow is raised to a minimum that depends on the prompt. So the
        # change is not the ratio of two means, and showing any would mislead.
        return replace(with_metric_means, means=None)
    if row.name == MEAN:
        return with_metric_means
    # Every other row has the two averages that its change compares. For a ratio, these are geometric means.
    return replace(with_metric_means, means=(row.base, row.student), is_geometric=change.scale == Ratio.name)


def _tone_row(tone: ChangeRow) -> TableRow:
    """Return the row for a change of tone, rounded to a tenth of a percent."""
    change, interval = round(tone.change, TONE_DECIMALS), tone.interval
    if interval:
        interval = replace(interval, low=round(interval.low, TONE_DECIMALS), high=round(interval.high, TONE_DECIMALS))
    return TableRow(tone.name, (tone.base, tone.student), Ratio.name, change, interval, is_geometric=True)


def check_rows(comparison: Comparison) -> list[CheckRow]:
    """Return a row for each failed or undecided check that blocks a pass, unless `table_rows` shows it already.

    So the table has every reason why the student has not passed. The rows are of two kinds:

    - A count of artefacts shows its numbers, such as 0 for the base, 5 for the student, and "+5 of 20 clips".
    - Any other check says "see above", since a sentence above the table explains it. This is the gate on speed, a gate
      that cannot be judged, or a loss since the first baseline.
    """
    metrics_with_rows = {change.metric for change in comparison.changes if has_row(change)}
    rows = []
    # Each fault gets one row. A check that `is_repeat` is another check's fault under a worse name. And artefacts that
    # were counted together have a check each, but share one count, so `each_count_once` keeps only the first of them.
    blocking_checks = [check for check in comparison.checks if check.blocks_pass and not check.is_repeat]
    for check in each_count_once(blocking_checks):
        is_in_table_rows = check.name in metrics_with_rows and not check.since_first
        if isinstance(check.evidence, ArtefactCount):
            count = check.evidence.as_judged  # the shared count, if there is one
            name = check_title(check)
            values = [str(count.base), str(count.student), f"{count.student - count.base:+} of {count.of} {count.what}"]
        elif is_in_table_rows:
            continue
        else:
            name = title(check.name)
            values = ["", "", "see above"]
        if check.since_first:
            name += ", since the first baseline"
        rows.append(CheckRow([name, *values, "", word(check.status)], check.status, decides(check, comparison)))
    return rows


def speed_rows(comparison: Comparison) -> list[CheckRow]:
    """Return rows for the NFE and for the speed-up from prompt to pixels, as far as they can be compared."""
    base, student = comparison.results.base.result.speed, comparison.results.student.result.speed
    speedup = comparison.speedup
    if base is None or student is None or speedup is None:
        return []
    rows = []
    if speedup.network_calls not in (None, 1):  # the ratio of the two NFEs, so both are known and they differ
        before, after = str(base.network_calls), str(student.network_calls)
        rows.append(CheckRow([NFE, before, after, f"{after} instead of {before}", "", ""], ""))
    if speedup.end_to_end is not None and SPEED not in comparison.statuses:  # a gate on speed has a sentence instead
        factors = {"speed": rounded(speedup.end_to_end)}
        if speedup.denoising is not None and rounded(speedup.denoising) != factors["speed"]:
            factors["speed, denoising only"] = rounded(speedup.denoising)
        about = "about " if speedup.doubt else ""
        for name, factor in factors.items():
            rows.append(CheckRow([name, "", "", f"{about}{factor} times as fast", "", ""], ""))
    return rows


def rows_in_words(rows: Sequence[CheckRow | TableRow]) -> str:
    """Count the rows that a report leaves out, as in "5 more rows (3 passed, 2 without a verdict)"."""
    kinds = []
    for row in rows:
        is_secondary = isinstance(row, TableRow) and not row.affects_verdict
        kinds.append("secondary" if is_secondary else row.status or "without a verdict")
    counts = ", ".join(f"{count} {kind}" for kind, count in sorted(Counter(kinds).items()))
    return f"{counted(len(rows), 'more rows')} ({counts})"


def legend(comparison: Comparison, rows: Sequence[CheckRow | TableRow], has_means: bool = True) -> str:
    """Explain how to read these rows of the main table. `has_means` is False if their means are not shown."""
    metric_rows = [row for row in rows if isinstance(row, TableRow)]
    sentences = [about_intervals(comparison)]
    if any(row.interval and row.allowed is not None for row in metric_rows):
        sentences.append(_rule_of_gates(comparison))
    if any(row.means is None for row in metric_rows):
        sentences.append(TYPICAL_LEGEND)
    ungated_intervals = [row.interval for row in metric_rows if row.interval and row.allowed is None]
    if ungated_intervals:
        percent = 100 * ungated_intervals[0].level
        sentences.append(f"Rows without a verdict never fail, and have {percent:.3g} % intervals.")
    if not all(row.affects_verdict for row in metric_rows):
        sentences.append(f"{NOT_COUNTED} This secondary metric shows no clear loss, so it does not affect the verdict.")
    shows_speed = any(row in rows for row in speed_rows(comparison))
    if shows_speed and comparison.speedup and comparison.speedup.doubt:
        sentences.append(f"The timing is unreliable: {comparison.speedup.doubt}.")
    if has_means and any(row.is_geometric for row in metric_rows):
        sentences.append(f"{GEOMETRIC} Geometric mean.")
    return " ".join(sentences)


def about_intervals(comparison: Comparison) -> str:
    """Return a sentence on the confidence level of the gates' intervals, which is the same for all gates."""
    prompt_count = max((change.n for change in comparison.changes), default=0)
    if prompt_count < MIN_PROMPTS:
        return f"An interval needs {MIN_PROMPTS} {comparison.units} or more."
    level = comparison.level  # if no gate has an interval
    for outcome in comparison.outcomes:
        if outcome.level and outcome.rows[0].interval:
            level = outcome.rows[0].interval.level
            break
    return f"Ranges are {100 * level:.3g} % confidence intervals over {prompt_count} {comparison.units}."


def _rule_of_gates(comparison: Comparison) -> str:
    """Return a sentence on how a gate's verdict follows from its interval."""
    requirements = {outcome.require for outcome in comparison.outcomes if outcome.level}
    sentences = []
    if requirements - {NON_INFERIOR}:
        sentences.append("A gate fails if its whole range is worse than the allowed change.")
    if NON_INFERIOR in requirements:
        sentences.append("A non-inferior gate fails if any part of its range is worse than the allowed change.")
    return " ".join(sentences)


# The key rows, which are all that a terminal shows. If a student fails on sharpness in the motion suite, they are the
# rows of sharpness, which decides the verdict, and of optical flow, which answers the suite's question.


def decides(check: Check, comparison: Comparison) -> bool:
    """Return whether a check is a reason why the student has not passed. Under a failure, only failures are."""
    return check.blocks_pass and check.status == comparison.verdict


def key_metrics(comparison: Comparison) -> set[str]:
    """Return the names of the metrics whose gates decide the verdict, and of those that answer the suite's question."""
    metrics = set()
    for check in comparison.checks:
        if decides(check, comparison) and not check.since_first:
            metrics.add(check.name)
    for change in by_noun(comparison, TABLE_NOUNS).values():
        if is_main_metric(change.metric, comparison.suite):
            metrics.add(change.metric)
    if any(name in comparison.failed for name in TOPICS["motion"]):  # was it the camera's motion or the subject's?
        metrics.update(for_each_estimator(SUBJECT_MOTION))
    return metrics


# The table of gates.


def gate_rows(comparison: Comparison) -> list[list[str]]:
    """Return the rows of the table of gates, with the columns GATE_HEAD. Gates without a measurement are left out."""
    rows = []
    for outcome in comparison.outcomes:
        if outcome.status != NOT_MEASURED and outcome.metric != SPEED:  # the gate on speed has no loss to list
            scale = comparison.scales.get(outcome.metric, "")
            allowed = amount(outcome.margin, scale)
            rows.append([with_gate(outcome.metric), allowed, loss_text(outcome, scale), _catches_text(outcome, scale)])
    return rows


def loss_text(outcome: Outcome, scale: str) -> str:
    """Describe `outcome.bound`, such as "at least 2.54 %" or "none shown".

    The bound is the end of the loss's interval that can fail the gate. It is positive if the student is worse.
    """
    if outcome.bound is None:
        return "–"
    if outcome.bound <= 0:
        return "none" if outcome.require == NON_INFERIOR else "none shown"
    return f"at {'most' if outcome.require == NON_INFERIOR else 'least'} {amount(outcome.bound, scale)}"


def _catches_text(outcome: Outcome, scale: str) -> str:
    """Return the cell "catches": the smallest loss that a not-worse gate would usually catch.

    For a non-inferior gate, the cell says how often the gate passes an unchanged model.
    """
    is_non_inferior = outcome.unchanged is not None  # only such a gate has this probability
    if is_non_inferior:
        return unchanged_words(outcome)
    return "–" if outcome.detectable is None else amount(outcome.detectable, scale)


def gate_in_words(outcome: Outcome, scale: str) -> str:
    """Return a gate's row in the table of gates as a sentence, or "" if the gate has no interval."""
    if outcome.bound is None:
        return ""
    loss = f"the loss is {loss_text(outcome, scale)}" if outcome.bound > 0 else "no loss is shown"
    is_non_inferior = outcome.unchanged is not None  # only such a gate has this probability
    if is_non_inferior:
        return f"{loss}; the gate {unchanged_words(outcome)}"
    if outcome.detectable is None:
        return loss
    return f"{loss}; with this many samples, a true loss of {_catches_text(outcome, scale)} would usually fail the gate"


def gate_legend(comparison: Comparison) -> str:
    return (
        f"Gates: {comparison.gates}. Loss: the end of its interval that can fail the gate, "
        f"{100 * comparison.level:g} % for all gates together. Catches: about the smallest true loss that fails the "
        f"gate 4 times in 5, with this number of {comparison.units}."
    )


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
