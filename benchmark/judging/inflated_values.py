"""A rise that no sound student shows is no merit: blotches multiply the sharpness, and boiling multiplies the flow."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from ..artefacts.faults import FAULTS, INFLATED
from ..metrics.table import BUILT_IN, DIS, FLOW, title
from ..results.judging import is_custom
from ..results.stored_user_metrics import gate_spec_in
from ..stats import sign_test
from .align.aligned_results import AlignedResults
from .artefact_counts import ArtefactCount
from .checks import UNDECIDED, Check
from .comparison import Change
from .gates import MEAN, is_inflated

#: A student may restore the motion that its base had lost. So up to this factor, more flow is only suspicious if the
#: steadiness has fallen by more than the default gate's margin, as it does in boiling clips.
MAX_RESTORED, MAX_STEADINESS_LOSS = 4.0, 0.05


def without_merit(changes: Sequence[Change], results: AlignedResults) -> tuple[tuple[Change, ...], tuple[Check, ...]]:
    """Mark inflated changes as undecided. Returns all changes, and a count that names the inflated metrics."""
    judged, factors, prompts = [], [], list[str]()
    for change in changes:
        row = next(row for row in change.rows if row.name in ("", MEAN))
        is_redefined = change.metric in BUILT_IN and is_custom(results.base.result, change.metric)
        is_restored = _is_restored_motion(change.metric, 1 + row.change, changes)
        spec = gate_spec_in(results.student.result, change.metric)
        if is_inflated(spec, row.change, row.interval) and not (is_redefined or is_restored):
            factor = float(f"{1 + row.change:.2g}")
            times = f"{factor:g} times the base's {title(change.metric.removesuffix(DIS))}"
            factors.append("motion where the base has none" if change.has_still_base else times)
            prompts += [prompt.id for prompt in reversed(change.prompts) if prompt.loss < 0]
            change = replace(change, verdict=UNDECIDED)
        judged.append(change)
    if not factors:
        return tuple(judged), ()
    risen, total = tuple(dict.fromkeys(prompts)), max(change.n for change in changes)
    count = ArtefactCount(
        name=INFLATED,
        what=results.base.result.units,
        says=f"{FAULTS[INFLATED].says} ({' and '.join(factors)})",
        of=total,
        base=0,
        student=len(risen),
        prompts=risen,
        p=sign_test(len(risen), total - len(risen)),
        notable=True,
        status=UNDECIDED,
    )
    return tuple(judged), (count.as_check(),)


def _is_restored_motion(metric: str, factor: float, changes: Sequence[Change]) -> bool:
    if metric.removesuffix(DIS) != FLOW or factor > MAX_RESTORED:
        return False
    steadiness = [change for change in changes if change.metric.removesuffix(DIS) == "steadiness"]
    return any(change.n and not change.problem and change.change >= -MAX_STEADINESS_LOSS for change in steadiness)
