"""Each accepted baseline may have lost a little, so a student is also judged against the first baseline."""

from __future__ import annotations

from dataclasses import replace

from ..metrics.table import title
from ..results.stored_user_metrics import is_edited
from .align.aligned_results import AlignedResults
from .align.paired_values import why_other_code
from .caveats import SAME_VERSION, WITHOUT_FIRST_BASELINE, Caveat
from .checks import FAILED, UNDECIDED, Check
from .comparison import Comparison
from .gate_files import NOT_WORSE, Gates
from .gates import Outcome, may_fail_later


def lenient(gates: Gates, results: AlignedResults) -> Gates:
    """Against the first baseline, a gate fails only if a loss is shown. Its times may be from another machine, and a
    user's metric from earlier code."""
    comparable = [gate for gate in gates.gates if not why_other_code(results, gate.metric)]
    return replace(gates, gates=tuple(replace(gate, require=NOT_WORSE) for gate in comparable), min_speedup=None)


def with_first(comparison: Comparison, since_first: Comparison, is_early: bool) -> Comparison:
    """A comparison with the checks of the comparison against the first baseline."""
    without_prompts = tuple(replace(change, prompts=()) for change in since_first.changes)
    is_unchanged = comparison.same_files  # the baseline has stood against the first one with all prompts
    checks = *comparison.checks, *_checks_since_first(since_first, is_early and not is_unchanged)
    caveats = []
    for outcome in comparison.outcomes:
        if outcome.rows and why_other_code(since_first.results, outcome.metric):
            claim = f"{title(outcome.metric)} was not judged against the first baseline"
            caveats.append(Caveat(claim, "that was measured with other code"))
        elif outcome.rows and is_edited(since_first.results.base, since_first.results.student, outcome.metric):
            claim = f"{title(outcome.metric)} has changed since the first baseline without a new version"
            caveats.append(Caveat(claim, SAME_VERSION))
    first = replace(since_first, changes=without_prompts)
    return replace(comparison, checks=checks, first=first).with_caveats(*caveats)


def without_first(comparison: Comparison, reason: str) -> Comparison:
    """A comparison whose first baseline cannot be compared."""
    notes = *comparison.notes, f"the first baseline is left out: {reason}"
    return replace(comparison, notes=notes).with_caveats(WITHOUT_FIRST_BASELINE)


def _checks_since_first(first: Comparison, is_early: bool) -> list[Check]:
    """Against the first baseline, only failures count, and undecided gates whose loss is significant. In an early
    round, so does whatever may still fail."""
    checks = []
    for check in first.checks:
        is_undecided_loss = check.status == UNDECIDED and check.fault is None and check.name in first.lost
        may_fail = not isinstance(check.evidence, Outcome) or may_fail_later(check.evidence)
        is_open = is_early and check.status == UNDECIDED and may_fail
        decides = check.decides and (check.status == FAILED or is_undecided_loss or is_open)
        checks.append(replace(check, decides=decides, since_first=True))
    return checks
