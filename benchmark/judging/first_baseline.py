"""Adds the comparison with the first baseline to the comparison with the current baseline.

Small losses add up: if each of three accepted baselines has lost 10 % of the flow, every step has passed, and yet 27 %
are gone. So judge.py applies the rules twice, the second time with `gates_for_first_baseline`.
`with_checks_against_first` then merges the two comparisons.

A baseline's folder holds the current baseline, and keeps the first baseline in its subfolder first/.
"""

from dataclasses import replace

from ..metrics.table import title
from .align.aligned_results import AlignedResults
from .align.comparability import Cause
from .checks import FAILED, UNDECIDED, Caveat
from .comparison import Comparison
from .evidence import Check, LostPart
from .gate_files import NOT_WORSE, Gates
from .gates import may_fail_later
from .user_metric_caveats import SAME_VERSION, is_edited

NAME_OF_CHECK = "first baseline"


def with_checks_against_first(comparison: Comparison, against_first: Comparison, is_last: bool) -> Comparison:
    """Return the comparison with the checks against the first baseline added. `is_last` is false if more rounds can
    follow."""
    # A student with the current baseline's very files needs no more prompts: those files were judged with all of them.
    awaits_more_prompts = not (is_last or comparison.same_files)
    checks = list(comparison.checks)
    for check in against_first.checks:
        if check in against_first.lost_parts:  # `comparison` already has a check for the lost file
            continue
        decides = check.decides and _decides(check, against_first, awaits_more_prompts)
        checks.append(replace(check, decides=decides, since_first=True))
    # Only the comparison with the current baseline lists the change of every prompt.
    changes_without_prompts = tuple(replace(change, prompts=()) for change in against_first.changes)
    first = replace(against_first, changes=changes_without_prompts)
    caveats = _caveats_on_changed_code(comparison, against_first.results)
    return replace(comparison, checks=tuple(checks), first=first).with_caveats(*caveats)


def without_first(comparison: Comparison, reason: str) -> Comparison:
    """Return the comparison with a check that rules out a pass, since the first baseline is unusable for this
    `reason`."""
    text = "the losses since the first baseline cannot be judged"
    advice = f"restore the baseline's folder first/, or accept a result with --report-only to begin anew ({reason})"
    check = Check(NAME_OF_CHECK, UNDECIDED, text, evidence=LostPart(advice))
    return replace(comparison, checks=(*comparison.checks, check))


def gates_for_first_baseline(gates: Gates, results: AlignedResults) -> Gates:
    """Return the gates to apply against the first baseline. Each fails only if a loss beyond its margin is shown.

    The gate on speed is dropped, because the first baseline may have been timed on another machine. A gate on a user's
    metric is dropped if the first baseline was measured with other code. Any gate is skipped if the first
    baseline lacks its metric.
    """
    comparable = [gate for gate in gates.gates if results.comparability(gate.metric).cause is not Cause.OTHER_CODE]
    lenient = [replace(gate, require=NOT_WORSE, optional=True) for gate in comparable]
    return replace(gates, gates=tuple(lenient), min_speedup=None)


def _decides(check: Check, against_first: Comparison, awaits_more_prompts: bool) -> bool:
    """Return whether a check against the first baseline counts for the verdict.

    This second comparison only looks for losses, so mere doubt should not hold a student back:

        the check is             it counts
        failed                   always
        an undecided gate        if its loss is significant or beyond the margin, or if a later round may fail it
        an undecided count       if a later round follows
        anything else            never
    """
    if check.status != UNDECIDED:
        return check.status == FAILED
    if check.outcome:  # a gate; `lost` names the metrics with a significant loss
        shows_loss = check.name in against_first.lost or check.outcome.is_beyond_margin
        return shows_loss or (awaits_more_prompts and may_fail_later(check.outcome))
    return check.count is not None and awaits_more_prompts


def _caveats_on_changed_code(comparison: Comparison, against_first: AlignedResults) -> list[Caveat]:
    """Return a caveat for each judged metric whose code or version has changed since the first baseline."""
    caveats = []
    for metric, gate in comparison.metric_gates.items():
        if not gate.losses:  # it was not judged against the current baseline either
            continue
        not_judged = f"{title(metric)} was not judged against the first baseline"
        if against_first.comparability(metric).cause is Cause.OTHER_CODE:
            caveats.append(Caveat(not_judged, "that was measured with other code"))
        elif metric in against_first.other_versions:
            caveats.append(Caveat(not_judged, "that has another version of it"))
        elif is_edited(against_first, metric):
            claim = f"{title(metric)} has changed since the first baseline without a new version"
            caveats.append(Caveat(claim, SAME_VERSION))
    return caveats
