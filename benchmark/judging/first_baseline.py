"""Adds the comparison with the first baseline to a comparison with the current one.

Each accepted baseline may have lost a little against the one before, and these losses add up. `is_early` means that the
benchmark runs in rounds, and that more prompts can follow.
"""

from __future__ import annotations

from dataclasses import replace

from ..metrics.table import title
from ..results.stored_user_metrics import is_edited
from .align.aligned_results import AlignedResults
from .caveats import SAME_VERSION, WITHOUT_FIRST_BASELINE, Caveat
from .checks import FAILED, UNDECIDED, Check
from .comparison import Comparison
from .gate_files import NOT_WORSE, Gates
from .gates import Outcome, may_fail_later


def gates_for_first_baseline(gates: Gates, results: AlignedResults) -> Gates:
    """Return the gates to apply against the first baseline.

    Every gate becomes NOT_WORSE: it fails only if a loss beyond its margin is shown. The gate on speed is dropped,
    because the first baseline may have been timed on another machine. A gate on a user's metric is dropped too, if the
    first baseline was measured with other code.
    """
    comparable = [gate for gate in gates.gates if not results.availability(gate.metric).has_other_code]
    return replace(gates, gates=tuple(replace(gate, require=NOT_WORSE) for gate in comparable), min_speedup=None)


def with_first(comparison: Comparison, since_first: Comparison, is_early: bool) -> Comparison:
    """Return `comparison` with the checks and caveats from `since_first`, the comparison with the first baseline."""
    # A student with the current baseline's files needs no further round: those files have already been judged against
    # the first baseline with all prompts.
    awaits_more_prompts = is_early and not comparison.same_files
    checks = *comparison.checks, *_checks_since_first(since_first, awaits_more_prompts)
    caveats = _caveats_on_changed_code(comparison, since_first.results)
    changes_without_prompts = tuple(replace(change, prompts=()) for change in since_first.changes)
    first = replace(since_first, changes=changes_without_prompts)
    return replace(comparison, checks=checks, first=first).with_caveats(*caveats)


def _caveats_on_changed_code(comparison: Comparison, against_first: AlignedResults) -> list[Caveat]:
    """Return a caveat for each judged metric of the user whose code has changed since the first baseline."""
    caveats = []
    for outcome in comparison.outcomes:
        if not outcome.rows:  # the gate had no values to judge
            continue
        if against_first.availability(outcome.metric).has_other_code:
            claim = f"{title(outcome.metric)} was not judged against the first baseline"
            caveats.append(Caveat(claim, "that was measured with other code"))
        elif is_edited(against_first.base, against_first.student, outcome.metric):
            claim = f"{title(outcome.metric)} has changed since the first baseline without a new version"
            caveats.append(Caveat(claim, SAME_VERSION))
    return caveats


def without_first(comparison: Comparison, reason: str) -> Comparison:
    notes = *comparison.notes, f"the first baseline is left out: {reason}"
    return replace(comparison, notes=notes).with_caveats(WITHOUT_FIRST_BASELINE)


def _checks_since_first(first: Comparison, is_early: bool) -> list[Check]:
    checks = []
    for check in first.checks:
        decides = check.decides and _counts_for_verdict(check, first, is_early)
        checks.append(replace(check, decides=decides, since_first=True))
    return checks


def _counts_for_verdict(check: Check, first: Comparison, is_early: bool) -> bool:
    """Return whether a check against the first baseline counts for the verdict.

    A failure always counts, and a pass never does. An undecided check counts in two cases: it is a gate whose loss is
    significant, or this is an early round and the check may still fail.
    """
    if check.status != UNDECIDED:
        return check.status == FAILED
    is_gate = check.fault is None
    if is_gate and check.name in first.lost:
        return True
    # Only a gate has an Outcome that tells its chances. Any other check is assumed to be able to fail.
    may_still_fail = not isinstance(check.evidence, Outcome) or may_fail_later(check.evidence)
    return is_early and may_still_fail
