"""Writes a sentence for each metric and count of a comparison, for its `summary`, the JSON's `failures` and JUnit:

optical flow: 36 % less motion (34 to 38), more than the 20 % allowed: FAILED
"""

from dataclasses import replace

from ...judging.change_records import Change
from ...judging.checks import FAILED, PASSED, Statement
from ...judging.comparison import Comparison
from ...judging.evidence import Basis, Outcome
from ...judging.gate_files import NON_INFERIOR
from ...results.schema import Result, is_undistilled
from ...samples.speed import SPEED
from .headline import first_line
from .numbers import amount, counted, digits_beside
from .remarks import remarks_of
from .shares import STILL_BASE, as_quoted, loss_range

BASIS_WORDS = {Basis.TYPICAL: "in the typical prompt ", Basis.AT_EQUAL_CONTRAST: "at equal contrast "}


def with_summary(comparison: Comparison) -> Comparison:
    """Return the comparison with the lines of its `summary`: the headline, its remarks, and the `statements`."""
    line = first_line(comparison)
    if gates := list(dict.fromkeys(check.name for check in comparison.failed_checks if check.outcome)):
        line += f"; failed {'gates' if len(gates) > 1 else 'gate'} {', '.join(gates)}"  # scripts look for these names
    lines = line, *remarks_of(comparison), *map(str, statements(comparison)), *further_findings(comparison)
    # `first` is the comparison with the project's first baseline, which gets its own summary.
    first = None if comparison.first is None else with_summary(comparison.first)
    return replace(comparison, first=first, summary=lines)


def statements(comparison: Comparison, with_repeats: bool = False) -> list[Statement]:
    """Return a statement on each metric, each count that blocks the pass, and the speed. Failures come first.

    Several counts may find the same fault. People get only one of them, and programs get all (`with_repeats`).
    """
    changes = {change.metric: change for change in comparison.changes}
    lines = []
    for metric in dict.fromkeys([*comparison.metric_gates, *changes]):
        gate = comparison.metric_gates.get(metric)
        lines.append(Statement(metric, gate.status if gate else "", metric_words(changes.get(metric), gate)))
    # A `Check` is a statement too.
    lines += [check for check, _ in comparison.counts if check.blocks_pass and (with_repeats or not check.is_repeat)]
    if comparison.speed_gate or comparison.speedup:
        lines.append(comparison.speed_gate or Statement(SPEED, "", str(comparison.speedup)))
    return sorted(lines, key=lambda line: line.status != FAILED)


def statements_since_first(comparison: Comparison, with_repeats: bool = False) -> list[Statement]:
    """Return a statement on each failure or proven loss since the first baseline."""
    first = comparison.first
    if first is None:
        return []
    since = f"since the first baseline ({first.base.created[:10]})"
    losses = [line for line in statements(first, with_repeats) if line.name in first.lost]
    return [replace(line, text=f"{since}: {line.text}") for line in losses]


def further_findings(comparison: Comparison) -> list[str]:
    """Return lines on the losses since the first baseline, on people's votes, and on differences in sampling."""
    lines = [str(line) for line in statements_since_first(comparison)]
    lines += [str(Statement(preference.name, status="", text=str(preference))) for preference in comparison.people]
    student = comparison.results.student.result
    if not is_undistilled(student):  # an undistilled teacher's name has its sampler already
        lines += other_sampling(comparison.results.base.result, student)
    return lines


def other_sampling(base: Result, student: Result) -> list[str]:
    """Return a line for each known difference in sampling, since a change may come from it and not from the weights."""
    lines = []
    before, after = base.sampling, student.sampling
    if before.sampler and after.sampler and before.sampler != after.sampler:
        lines.append(f"the samplers differ: {after.sampler}, and {before.sampler} for the base")
    if before.shift and after.shift and before.shift != after.shift:
        lines.append(f"the time shifts differ: {after.shift:.3g}, and {before.shift:.3g} for the base")
    if before.noise and after.noise and before.noise != after.noise:
        lines.append("each seed gave the two other noise, so the samples of a pair are unrelated")
    return lines


def metric_words(change: Change | None, gate: Outcome | None) -> str:
    """Describe a metric's change and its gate, as in "36 % less motion (34 to 38), more than the 20 % allowed".

    A metric may have no `gate`, and a gate without values has no `change`.
    """
    if change is None or (gate and not gate.losses):
        return f"cannot be judged: {gate.reason if gate else ''}"
    if not change.is_compared:
        return f"unclear: {change.problem}" if change.problem else "no pair can be compared"
    change = as_quoted(change)
    words = change_words(change, gate.margin if gate else None)
    if gate and gate.bound is None:  # it has no confidence interval
        return f"{words} in {counted(change.judged.n, 'prompts')}, too few to judge"
    if gate is None or max(change.losses) <= 0:  # without any possible loss, the margin does not matter
        return words
    relation = {PASSED: "within", FAILED: "more than"}.get(change.judged.status, "perhaps more than")
    return f"{words}, {relation} the {amount(gate.margin, change.scale, digits=3)} allowed"


def change_words(change: Change, margin: float | None = None) -> str:
    """Describe the judged figure in the metric's words, such as "36 % less motion (34 to 38)"."""
    if change.has_still_base:
        return STILL_BASE
    better, worse = change.wording  # such as "more motion" and "less motion"
    figure = change.judged
    least_loss, most_loss = change.losses
    is_gain = (figure.change > 0) == (change.direction == "higher")
    words = f"{amount(abs(figure.change), change.scale)} {better if is_gain else worse}"
    if not (figure.change or least_loss or most_loss):
        words = "no change"
    elif figure.interval and least_loss <= 0 <= most_loss:
        words = f"no clear change (at most {amount(most_loss, change.scale, digits_beside(most_loss, margin))} {worse})"
    elif figure.interval:
        words += f" ({loss_range(change, margin)})"
    if figure.stopped > 0:
        words += f", and {figure.stopped} of {change.n} prompts lost all motion"
    return BASIS_WORDS.get(figure.basis, "") + words


def sensitivity_words(gate: Outcome, scale: str) -> str:
    """Say what a gate could have shown with this many samples, or return "" if it has no interval."""
    if gate.bound is None:
        return ""
    if gate.require == NON_INFERIOR:
        return f"the gate passes an unchanged model {100 * (gate.unchanged or 0):.0f} % of the time"
    return f"with this many samples, a true loss of {amount(gate.detectable or 0.0, scale)} would usually fail the gate"
