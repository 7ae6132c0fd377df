"""Finds metrics that have risen too far to be believed, as in "3.5 times the base's sharpness".

Artefacts can look like gains: blotches multiply the sharpness, and boiling (texture that churns from frame to frame)
multiplies the optical flow. So such a metric states the largest rise that good students show, its `max_sound_rise`. A
rise beyond that is "inflated", and is reported as undecided and not as an improvement.
"""

from collections.abc import Sequence
from dataclasses import replace

from ..artefacts.faults import FAULTS, INFLATED
from ..metrics.common.spec import MetricSpec
from ..metrics.table import BUILT_IN, FLOW, plain_title
from ..results.stored_user_metrics import gate_spec_in
from ..stats import sign_test
from .align.aligned_results import AlignedResults
from .change_records import Change
from .checks import UNDECIDED
from .evidence import Check, InflatedValues, count_check

#: A student may restore the motion that its base had lost. So up to MAX_RESTORED_FACTOR times the flow is only
#: suspicious if the metric "steadiness" has fallen too, as it does in boiling clips. It may fall by
#: MAX_STEADINESS_LOSS, which is also the default limit for a student to pass.
MAX_RESTORED_FACTOR, MAX_STEADINESS_LOSS = 4.0, 0.05


def mark_inflated(changes: Sequence[Change], results: AlignedResults) -> tuple[tuple[Change, ...], tuple[Check, ...]]:
    """Return all changes with the inflated ones marked as undecided, and one undecided check that names them.

    There is no check if no metric is inflated.
    """
    marked, phrases = [], []
    risen_prompts: list[str] = []
    for change in changes:
        if _is_suspicious(change, changes, results):
            phrases.append(_rise_in_words(change))
            # A negative loss is a gain. The prompts are sorted by loss, so this lists the largest gains first.
            risen_prompts += [prompt.id for prompt in reversed(change.prompts) if prompt.loss < 0]
            change = replace(change, verdict=UNDECIDED)
        marked.append(change)
    if not phrases:
        return tuple(marked), ()

    risen = tuple(dict.fromkeys(risen_prompts))
    total = max(change.n for change in changes)
    count = InflatedValues(
        name=INFLATED,
        noun=results.base.result.units,
        description=f"{FAULTS[INFLATED].description} ({' and '.join(phrases)})",
        total=total,
        base=0,
        student=len(risen),
        prompts=risen,
        p=sign_test(len(risen), total - len(risen)),
        notable=True,
        status=UNDECIDED,
    )
    return tuple(marked), (count_check(count),)


def _is_suspicious(change: Change, all_changes: Sequence[Change], results: AlignedResults) -> bool:
    """Return whether a metric has risen further than in any good student, without a harmless explanation."""
    rise = change.main_figure
    has_clearly_risen = rise.interval is not None and rise.interval.low > 0
    spec = gate_spec_in(results.student.result, change.metric)
    if not (has_clearly_risen and exceeds_sound_rises(spec, 1 + rise.change)):
        return False
    is_redefined_by_user = change.metric in BUILT_IN and results.base.record(change.metric).is_custom
    return not is_redefined_by_user and not _is_restored_motion(change.quantity, 1 + rise.change, all_changes)


def exceeds_sound_rises(spec: MetricSpec, factor: float) -> bool:
    """Return whether a rise of a metric by this `factor` is more than any good model shows."""
    return spec.max_sound_rise is not None and factor > spec.max_sound_rise


def _rise_in_words(change: Change) -> str:
    """Return a phrase such as "3.5 times the base's sharpness"."""
    if change.has_still_base:
        return "motion where the base has none"
    factor = float(f"{1 + change.main_figure.change:.2g}")  # two significant digits
    return f"{factor:g} times the base's {plain_title(change.metric)}"


def _is_restored_motion(quantity: str, factor: float, changes: Sequence[Change]) -> bool:
    """Return whether a rise by this `factor` is more optical flow that looks like real motion: the rise is moderate,
    and the steadiness was measured and has hardly fallen."""
    if quantity != FLOW or factor > MAX_RESTORED_FACTOR:
        return False
    steadiness = [change for change in changes if change.quantity == "steadiness"]
    return any(change.is_compared and change.change >= -MAX_STEADINESS_LOSS for change in steadiness)
