"""Adds the comparison with the first baseline to the comparison with the current baseline.

Small losses add up: if each of three accepted baselines has lost 10 % of the flow, every step has passed, and yet 27 %
are gone. So judge.py applies the rules twice, the second time with `gates_for_first_baseline`.
`checks_against_first` then chooses the checks that count for the verdict.

A baseline's folder holds the current baseline, and keeps the first baseline in its subfolder first/.
"""

from collections.abc import Sequence
from dataclasses import replace

from ..metrics.table import title
from .align.aligned_results import AlignedResults
from .align.comparability import Cause
from .checks import FAILED, UNDECIDED, Caveat
from .comparison import Comparison
from .evidence import Check, LostPart, NotJudged
from .gate_files import NOT_WORSE, Gates
from .gates import may_fail_later
from .user_metric_caveats import SAME_VERSION, is_edited

NAME_OF_CHECK = "first baseline"


def checks_against_first(
    against_first: Comparison | str | None, checks: Sequence[Check], awaits_more_prompts: bool
) -> list[Check]:
    """Return the checks of the comparison with the first baseline. That is a reason if it could not be made, and None
    if no first baseline is kept. `checks` are those against the current baseline."""
    if against_first is None:
        return []
    if isinstance(against_first, str):
        return [_unusable(against_first)]
    for check in against_first.lost_parts:
        if check not in checks:  # so the first baseline has lost this part, and not the student
            return [_unusable(check.text)]
    since_first = []
    for check in against_first.checks:
        if not isinstance(check.evidence, NotJudged):  # `checks` has such a check already
            decides = check.decides and _decides(check, against_first, awaits_more_prompts)
            since_first.append(replace(check, decides=decides, since_first=True))
    return since_first


def with_first(comparison: Comparison, against_first: Comparison) -> Comparison:
    """Return the comparison with its field `first` filled in, and with the caveats on that."""
    # Only the comparison with the current baseline lists the change of every prompt.
    changes_without_prompts = tuple(replace(change, prompts=()) for change in against_first.changes)
    first = replace(against_first, changes=changes_without_prompts)
    return replace(comparison, first=first).with_caveats(*_caveats_on_changed_code(comparison, against_first.results))


def _unusable(reason: str) -> Check:
    text = "the losses since the first baseline cannot be judged"
    advice = f"restore the baseline's folder first/, or accept a result with --report-only to begin anew ({reason})"
    return Check(NAME_OF_CHECK, UNDECIDED, text, evidence=LostPart(advice))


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
