"""Decide all gates jointly. Every verdict comes from here; text, pages and files only report it.

A gate allows a metric a mean loss over prompts, its margin:

    not-worse      (default) fails if the loss is shown to exceed the margin. Holm's correction covers all such gates: a
                   model that stays within every margin fails one of them in at most 1 - level of comparisons.
    non-inferior   fails unless the loss is shown to stay below the margin. Each gate uses the full level, since all
                   have to pass (intersection-union): a model that loses more than a margin passes in at most 1 - level
                   of comparisons, or more often if it loses much in few prompts: a small set may have none of them.

A gate on flow has three tests, and fails by any: the loss of the typical prompt, which sees slow clips; the loss of the
mean flow, which sees fast clips; and the share of prompts that have lost all motion.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from ... import stats
from ...metrics.table import SHARPNESS, spec, title
from ...paired_tests import MIN_PROMPTS, POWER, UNDECIDED, PairedValues
from ...speed import SPEED, Speedup
from ...stats import Step
from ..gate_files import NOT_WORSE, Gate, Gates

PASSED, FAILED, NOT_MEASURED = "passed", "failed", "not measured"
#: Why a gate passes although its own interval reaches beyond the margin.
BY_FLOW = "but the optical flow shows that the motion is kept"
ABOVE_CHANCE = "but clearly better than chance, and one sample of the base per prompt cannot show more"
BY_TYPICAL = "but the typical prompt keeps its motion"
NO_LOSS_SHOWN = "but no loss is shown, and pairs of different scenes cannot show more"
NOTHING_VISIBLE = "but no visible motion is lost"
OTHER_EVIDENCE = BY_FLOW, ABOVE_CHANCE, BY_TYPICAL, NO_LOSS_SHOWN, NOTHING_VISIBLE
#: The tests of a not-worse gate, by what a rejection means. Only a gate on flow runs STOPPED and MEAN_FLOW.
STOPPED = "too many prompts have lost all motion"
MEAN_FLOW = "the loss of mean flow is shown to exceed the margin"
MEAN_LOSS = "the loss is shown to exceed the margin"
#: Below FEW_PROMPTS, the tests of mean flow and of sharpness have this weight in Holm's correction, so that the other
#: tests keep their power. The mean flow then proves little anyway, and clear blur lies far beyond its margin.
LOW_WEIGHT, FEW_PROMPTS = 0.25, 100
#: The `content` that is lost if samples have nothing to do with their prompts.
CONTENT_AT_CHANCE = 0.5
ARTEFACT_CAVEAT = "artefacts also raise motion and diversity"


@dataclass(frozen=True)
class Outcome:
    """What a gate decided. Losses are in the unit of its margin.

    bound       one-sided confidence bound of the loss at `level`: lower for not-worse, upper for non-inferior
    adjusted    p-value of "the loss is within the margin", Holm's; for non-inferior of "the loss exceeds it", plain
    detectable  smallest true loss that a not-worse gate catches with probability POWER
    power       its probability to catch a loss of twice the margin
    unchanged   probability that a non-inferior gate passes a model that lost nothing
    needed      prompts that will probably decide an undecided gate
    """

    metric: str
    margin: float
    require: str
    status: str
    reason: str = ""
    bound: float | None = None
    level: float | None = None
    adjusted: float | None = None
    detectable: float | None = None
    power: float | None = None
    unchanged: float | None = None
    needed: int | None = None

    @property
    def blind(self) -> bool:
        """Whether there are too few prompts for a non-inferior gate to pass an unchanged model."""
        return self.unchanged is not None and self.unchanged < POWER


def decide(
    gates: Gates, paired: Mapping[str, PairedValues], absent: Mapping[str, str], artefacts: Sequence[str] = ()
) -> tuple[Outcome, ...]:
    """The outcome of every gate, in the file's order.

    `paired` holds the metrics that both results have, `absent` why a metric that only one of them has fails its gate. A
    gate on any other metric was not measured. `artefacts` describes the artefacts that increased significantly. Like a
    failed guard metric, they make a gain doubtful.
    """
    alpha = gates.share * (1 - gates.level)
    outcomes, tested = {}, {}
    for gate in gates.gates:
        settled = _settled(gate, paired.get(gate.metric), absent.get(gate.metric))
        if settled:
            outcomes[gate.metric] = settled
        elif gate.require == NOT_WORSE:
            tested[gate] = _p_values(gate, paired[gate.metric])
        else:
            outcomes[gate.metric] = _non_inferior(gate, paired[gate.metric], gates.level)

    all_p_values, weights = list[float](), list[float]()
    for gate, p_values in tested.items():
        all_p_values += p_values.values()
        weights += [_weight(paired[gate.metric], test) for test in p_values]
    steps = iter(stats.holm(all_p_values, alpha, weights))
    for gate, p_values in tested.items():
        gate_steps = {test: next(steps) for test in p_values}
        weight = _weight(paired[gate.metric], MEAN_LOSS)
        strictest = alpha * weight / max(weight, sum(weights))
        outcomes[gate.metric] = _not_worse(gate, paired[gate.metric], gate_steps, strictest, gates.level)

    in_order = []
    for gate in gates.gates:
        outcome = outcomes[gate.metric]
        if outcome.status == UNDECIDED and outcome.bound is not None:
            outcome = _with_other_evidence(outcome, paired[gate.metric], outcomes, gates.level)
        in_order.append(outcome)
    doubts = [*(f"{title(metric)} failed" for metric in failed_guards(in_order)), *artefacts]
    for i, outcome in enumerate(in_order):
        if outcome.status == PASSED:
            in_order[i] = _doubted(outcome, paired[outcome.metric], gates.level, doubts)
    return tuple(in_order)


def failed_guards(outcomes: Sequence[Outcome]) -> list[str]:
    """The metrics of quality whose gates failed."""
    return [outcome.metric for outcome in outcomes if outcome.status == FAILED and spec(outcome.metric).is_guard]


def decide_speed(gates: Gates, speedup: Speedup | None) -> tuple[Outcome, ...]:
    """The outcome of the gate on speed, if the gates have one. It fails if the two times cannot be compared."""
    if gates.min_speedup is None:
        return ()
    if speedup is None:
        status, reason = FAILED, "cannot be judged: only samples that pdmd bench makes are timed"
    elif speedup.denoising is None:
        status, reason = FAILED, f"cannot be judged: {speedup.problem}"
    else:
        status = PASSED if speedup.denoising >= gates.min_speedup else FAILED
        reason = f"{speedup}, where {gates.min_speedup:g} times as fast is required"
    return (Outcome(SPEED, gates.min_speedup, "min_speedup", status, reason),)


def _settled(gate: Gate, paired: PairedValues | None, absent: str | None) -> Outcome | None:
    """The outcome of a gate that needs no statistical test; None if the gate needs a test."""
    problem = absent or (paired and paired.problem)
    if problem:
        return _outcome(gate, FAILED, problem)
    if paired is None:
        return _outcome(gate, NOT_MEASURED, "not both results have it")
    if paired.same:
        return _outcome(gate, PASSED, "the files are the same", bound=0.0)
    judged, stopped = len(paired.judged.base), paired.stopped.count > 0
    if len(paired.base) >= MIN_PROMPTS and not (judged or stopped):
        return _outcome(gate, PASSED, NOTHING_VISIBLE, bound=0.0)
    if gate.require == NOT_WORSE:
        return (
            None if judged >= MIN_PROMPTS or stopped else _outcome(gate, UNDECIDED, f"fewer than {MIN_PROMPTS} prompts")
        )
    return None if judged > 1 else _outcome(gate, FAILED, "a single prompt shows nothing")


def _p_values(gate: Gate, paired: PairedValues) -> dict[str, float]:
    """The p-value of "the loss is within the margin" by each of the gate's tests. Each runs only if it has enough
    prompts: a test that cannot reject would weaken the others."""
    losses, p_values = paired.judged.losses, {}
    if len(losses.drops) >= MIN_PROMPTS:
        p_values[MEAN_LOSS] = losses.margin_p_value(losses.inner(gate.margin))
    if paired.stopped.count >= MIN_PROMPTS:
        p_values[STOPPED] = paired.stopped.margin_p_value(gate.margin)
    if paired.mean_flow:
        p_values[MEAN_FLOW] = paired.mean_flow.losses(gate.margin).margin_p_value(gate.margin)
    return p_values


def _weight(paired: PairedValues, test: str) -> float:
    may_be_low = test == MEAN_FLOW or paired.metric == SHARPNESS
    return LOW_WEIGHT if may_be_low and len(paired.base) < FEW_PROMPTS else 1.0


def _not_worse(gate: Gate, paired: PairedValues, steps: Mapping[str, Step], alpha: float, level: float) -> Outcome:
    """The outcome of a not-worse gate. `steps` are Holm's steps for the gate's tests. `alpha` is the level of Holm's
    first and strictest step, which applies if only this metric has a loss."""
    rejected = {test for test, step in steps.items() if step.rejected}
    if STOPPED in rejected:
        step = steps[STOPPED]
        bound = paired.stopped.bound(step.level)
        return _outcome(gate, FAILED, STOPPED, bound=bound, level=step.level, adjusted=step.adjusted)
    test, losses = MEAN_LOSS, paired.judged.losses
    if paired.mean_flow and rejected == {MEAN_FLOW}:
        test, losses = MEAN_FLOW, paired.mean_flow.losses(gate.margin)
    if len(losses.drops) < MIN_PROMPTS:
        return _outcome(gate, UNDECIDED, f"fewer than {MIN_PROMPTS} prompts move on both sides")
    step, margin = steps[test], losses.inner(gate.margin)
    status, reason = (FAILED, test) if step.rejected else _passed_or_undecided(gate, paired, level)
    return _outcome(
        gate,
        status,
        reason,
        bound=losses.stated(losses.bound(step.level)),
        level=step.level,
        adjusted=step.adjusted,
        detectable=losses.stated(losses.detectable(margin, alpha)),
        power=losses.power(2 * margin, margin, alpha),
        needed=_prompts_needed(gate, paired, alpha) if status == UNDECIDED else None,
    )


def _passed_or_undecided(gate: Gate, paired: PairedValues, level: float) -> tuple[str, str]:
    """The status and reason of a gate whose tests do not reject. It passes if the two-sided interval of the loss stays
    within the margin. Flow has two intervals: one has to stay within it, and the other may show a small loss."""
    undecided = UNDECIDED, "the loss may exceed the margin"
    if paired.stopped.count > gate.margin * paired.stopped.n:
        return undecided
    losses, mean_flow = paired.judged.losses, paired.mean_flow
    interval = losses.interval(level)
    assert interval is not None
    loss, highest = losses.stated(float(losses.drops.mean())), losses.stated(interval.high)
    is_within = highest < gate.margin or math.isclose(highest, gate.margin)
    if mean_flow is None:
        return (PASSED, "") if is_within else undecided
    if mean_flow.highest_loss(level) < gate.margin + stats.ROUNDING:
        return (PASSED, "") if is_within or _is_small(loss, highest, gate.margin) else undecided
    if is_within and _is_small(mean_flow.loss, mean_flow.highest_loss(level), gate.margin):
        return PASSED, BY_TYPICAL
    return undecided


def _is_small(loss: float, highest: float, margin: float) -> bool:
    """Whether a loss, with the upper end of its interval, may pass on other evidence."""
    return loss <= margin / 2 and highest < 2 * margin


def _prompts_needed(gate: Gate, paired: PairedValues, alpha: float) -> int:
    """About how many prompts will decide a gate, including those that its tests leave out."""
    tested = [paired.judged.losses]
    if paired.mean_flow and paired.mean_flow.loss > gate.margin / 2:
        tested.append(paired.mean_flow.losses(gate.margin))
    beyond_margin = [losses for losses in tested if losses.drops.mean() > losses.inner(gate.margin)]
    growths = [
        losses.needed(losses.inner(gate.margin), alpha) / len(losses.drops) for losses in beyond_margin or tested
    ]
    growth = min(growths) if beyond_margin else max(growths)  # one test is enough to fail
    return round(growth * len(paired.base))


def _non_inferior(gate: Gate, paired: PairedValues, level: float) -> Outcome:
    gains = paired.judged.gains
    margin = gains.inner(gate.margin)
    p = max(gains.margin_p_value(-margin), paired.stopped.within(gate.margin))
    bound, mean_flow = gains.stated(-gains.bound(level)), paired.mean_flow
    if mean_flow:
        highest = mean_flow.highest_loss(2 * level - 1)
        if highest > gate.margin and not _is_small(mean_flow.loss, highest, gate.margin):
            p = max(p, 1 - mean_flow.losses(gate.margin).margin_p_value(gate.margin))
            bound = max(bound, highest)
    return _outcome(
        gate,
        FAILED if p > 1 - level else PASSED,
        "the loss is not shown to be below the margin" if p > 1 - level else "",
        bound=bound,
        level=level,
        adjusted=p,
        unchanged=gains.power(0.0, -margin, 1 - level),
    )


def _with_other_evidence(
    outcome: Outcome, paired: PairedValues, outcomes: Mapping[str, Outcome], level: float
) -> Outcome:
    """An undecided gate passes in three cases where its own test would stay undecided for any good student.

    The dynamic degree is a yes or no about the optical flow, so it needs many more prompts than the flow does. A base
    with one sample of each prompt has a `content` of 1 by construction, which no student can reach. And two scenes
    differ far more in sharpness than the gate allows.
    """
    loss, interval = float(paired.losses.drops.mean()), paired.losses.interval(level)
    if outcome.metric.startswith("dynamic_degree"):
        flow = outcomes.get(outcome.metric.replace("dynamic_degree", "optical_flow"))
        small_loss = interval is not None and _is_small(loss, interval.high, outcome.margin)
        if flow and flow.status == PASSED and small_loss:
            return replace(outcome, status=PASSED, reason=BY_FLOW, needed=None)
    if paired.base_against_itself and interval and interval.high < CONTENT_AT_CHANCE:
        return replace(outcome, status=PASSED, reason=ABOVE_CHANCE, needed=None)
    if outcome.metric == SHARPNESS and paired.other_scenes and interval and interval.low <= 0:
        is_plausible = paired.base.mean() > 0 and stats.ratio_interval(paired.student, paired.base, level).high >= 1
        if is_plausible:  # the shown interval of the means must include "no loss" too
            return replace(outcome, status=PASSED, reason=NO_LOSS_SHOWN, needed=None)
    return outcome


def _doubted(outcome: Outcome, paired: PairedValues, level: float, doubts: Sequence[str]) -> Outcome:
    """A passed gate is undecided if its metric improved only where artefacts may have raised it."""
    gain = paired.judged.gains.interval(level)
    if not doubts or gain is None or gain.low <= 0 or spec(outcome.metric).is_guard:
        return outcome
    return replace(outcome, status=UNDECIDED, reason=f"improved, but {doubts[0]}: {ARTEFACT_CAVEAT}")


def _outcome(gate: Gate, status: str, reason: str, **numbers: Any) -> Outcome:
    return Outcome(gate.metric, gate.margin, gate.require, status, reason, **numbers)
