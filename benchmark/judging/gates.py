"""Gives each gate its status: passed, undecided or failed.

For example, take a margin of 20 % of the optical flow. If the confidence interval of the loss is 5 to 15 %, the gate
passes. With 25 to 40 % it fails, and with 10 to 30 % it is undecided. There are three refinements:

- Optical flow and sharpness have a loss on two bases, and the worse one decides.
- An ordinary gate is "not-worse". A "non-inferior" gate is stricter: it fails where the ordinary gate is undecided.
- A secondary metric only backs up the main ones. Its undecided gate is ignored if it shows no loss, and if its
  estimate lies within the margin.

A pass or a failure in any round ends the benchmark. So before the last round, an undecided non-inferior gate stays
undecided, and a secondary gate is not ignored if it `may_fail_later`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from ..metrics.table import SHARPNESS
from ..samples.speed import SPEED, STALLED, Speedup
from ..stats import ROUNDING, Interval
from .checks import FAILED, NOT_MEASURED, PASSED, UNDECIDED, WORST_FIRST
from .evidence import Basis, Loss, MeasuredGate, Outcome, SpeedGate, UnmeasuredGate
from .gate_files import NON_INFERIOR, NOT_WORSE, Gate, Gates
from .paired_values import MIN_PROMPTS, PairedValues
from .scales import Difference, Ratio, RatioOfMeans
from .sensitivity import with_sensitivity

REASONS = {FAILED: "the loss is shown to exceed the margin", UNDECIDED: "the loss may exceed the margin", PASSED: ""}


def decide(
    gates: Gates, paired: Mapping[str, PairedValues], unjudged: Mapping[str, str]
) -> tuple[MeasuredGate | UnmeasuredGate, ...]:
    """Return the outcome of every gate, in the order of the gates file.

    `paired` holds the values of the metrics that both results have. A gate fails if its values have a `problem`, or if
    `unjudged` gives a reason why it has no comparable values. Any other gate without values is NOT_MEASURED.
    """
    problems = {metric: values.problem for metric, values in paired.items() if values.problem} | dict(unjudged)
    measured = [gate for gate in gates.gates if gate.metric in paired and gate.metric not in problems]
    has_primary = any(not paired[gate.metric].is_secondary for gate in measured)
    tails = _tails(gates, [paired[gate.metric] for gate in measured if gate.require == NOT_WORSE])

    outcomes: list[MeasuredGate | UnmeasuredGate] = []
    for gate in gates.gates:
        if gate.metric in problems:
            outcomes.append(UnmeasuredGate(gate.metric, gate.margin, gate.require, FAILED, problems[gate.metric]))
        elif gate.metric not in paired:
            reason = "not both results have it"
            outcomes.append(UnmeasuredGate(gate.metric, gate.margin, gate.require, NOT_MEASURED, reason))
        else:
            outcome = decide_gate(gate, paired[gate.metric], tails, gates.is_last)
            # A secondary gate can only be ignored beside a main gate, and if no later round is likely to fail it.
            may_be_ignored = has_primary and (gates.is_last or not may_fail_later(outcome))
            if may_be_ignored and is_secondary_without_loss(outcome, paired[gate.metric]):
                outcome = replace(outcome, decides=False, needed=None)
            outcomes.append(outcome)
    return tuple(outcomes)


def _tails(gates: Gates, not_worse: Sequence[PairedValues]) -> tuple[float, float]:
    """Return the chances that a true loss lies below and above its interval, given the metrics of the not-worse gates.

    Any interval's lower end can fail the student, so these ends split the rate of false alarms: at a level of 0.95,
    five intervals get 1 % each (Bonferroni). A pass needs all upper ends within their margins, so each upper end may
    use the whole 5 % (intersection-union).
    """
    interval_count = sum(len(scales_of(values.judged)) for values in not_worse)
    alpha = 1 - gates.level
    return gates.alpha_share * alpha / max(1, interval_count), alpha


def decide_gate(gate: Gate, paired: PairedValues, tails: tuple[float, float], is_last: bool) -> MeasuredGate:
    """Return the outcome of one gate. `tails` are the chances that a true loss lies below and above its interval."""
    margin = margin_of(gate, paired)
    losses = [replace(loss, status=status_of(loss.interval, margin)) for loss in losses_of(paired, tails)]
    losses.sort(key=lambda loss: (WORST_FIRST.index(loss.status), -loss.loss))
    worst = losses[0]
    status, reason = worst.status, REASONS[worst.status]
    if gate.require == NON_INFERIOR and status == UNDECIDED and is_last:
        status, reason = FAILED, "the loss is not shown to be below the margin"
    if worst.interval is None:
        reason = f"fewer than {MIN_PROMPTS} prompts"
    outcome = MeasuredGate(gate.metric, margin, gate.require, status, reason, losses=tuple(losses))
    return with_sensitivity(outcome, paired, tails)


def margin_of(gate: Gate, paired: PairedValues) -> float:
    """Return the loss that a gate allows: its `margin`, or its `relative_margin` times the base's mean if that is less.

    If the base's mean is 0, that product would allow no loss at all, so `margin` applies.
    """
    if gate.relative_margin is None or not len(paired.base):
        return gate.margin
    base_mean = 1.0 if paired.scale.name == Ratio.name else abs(float(paired.base.mean()))  # a ratio is a share already
    smaller_margin = min(gate.margin, gate.relative_margin * base_mean)
    return smaller_margin or gate.margin


def status_of(interval: Interval | None, margin: float) -> str:
    """Return FAILED if a loss's interval lies wholly beyond the margin, PASSED if wholly within, and else UNDECIDED."""
    if interval is None:
        return UNDECIDED
    if interval.low > margin + ROUNDING:
        return FAILED
    return PASSED if interval.high <= margin + ROUNDING else UNDECIDED


def scales_of(paired: PairedValues) -> dict[Basis, Difference]:
    """Return a metric's values on each basis, in the form that computes the `loss` and its `interval` (scales.py)."""
    if paired.is_flow and paired.base_moves:
        mean = RatioOfMeans(paired.base, paired.student, paired.is_visible, paired.halves)
        return {Basis.MEAN: mean, Basis.TYPICAL: paired.losses}
    if paired.metric == SHARPNESS and paired.contrast_gain is not None:  # sharpness grows with the contrast squared
        at_equal_contrast = paired.scale(paired.base, paired.student / paired.contrast_gain**2, halves=paired.halves)
        return {Basis.PLAIN: paired.losses, Basis.AT_EQUAL_CONTRAST: at_equal_contrast}
    return {Basis.PLAIN: paired.losses}


def losses_of(paired: PairedValues, tails: tuple[float, float]) -> list[Loss]:
    """Return a metric's loss on each basis, still without a status."""
    losses = []
    for basis, scale in scales_of(paired.judged).items():
        loss = Loss(basis, scale.n, *scale.averages(paired.direction), scale.loss, None)
        if paired.same_files:
            loss = replace(loss, loss=0.0, interval=Interval(0.0, 0.0, 1 - sum(tails), "none: the files are the same"))
        elif scale.n >= MIN_PROMPTS:
            loss = replace(loss, interval=scale.interval(tails))
        losses.append(loss)
    return losses


def may_fail_later(outcome: Outcome) -> bool:
    """Return whether an undecided gate has a real chance to fail with more samples: it is non-inferior, or its
    estimated loss is more than half the margin."""
    return outcome.require == NON_INFERIOR or any(loss.loss > outcome.margin / 2 for loss in outcome.losses)


def is_secondary_without_loss(outcome: Outcome, paired: PairedValues) -> bool:
    """Return whether an undecided secondary gate gives no reason to worry.

    Its estimated loss must lie within the margin, and its interval must not show a loss. The interval is disregarded if
    the base's samples were compared with themselves, because any other model loses against such perfect values.
    """
    if outcome.status != UNDECIDED or not paired.is_secondary or outcome.is_beyond_margin:
        return False
    shows_a_loss = outcome.bound is not None and outcome.bound > 0  # `bound` is the end that can fail the gate
    return not shows_a_loss or paired.base_against_itself


def decide_speed(gates: Gates, speedup: Speedup | None) -> tuple[SpeedGate, ...]:
    """Return the outcome of the gate on speed, or an empty tuple if the gates have no `min_speedup`.

    The gate fails if the student is too slow, or if the two times cannot be compared. A slow student is only undecided
    in an early round, or if its time comes from a few stalls, which may be compilation.
    """
    if gates.min_speedup is None:
        return ()
    if speedup is None:
        status, reason = FAILED, "cannot be judged: only samples that pdmd bench makes are timed"
    elif speedup.denoising is None:
        status, reason = FAILED, f"cannot be judged: {speedup.problem}"
    else:
        if_slower = UNDECIDED if speedup.doubt == STALLED or gates.is_early else FAILED
        status = PASSED if speedup.denoising >= gates.min_speedup else if_slower
        reason = f"{speedup}, where {gates.min_speedup:g} times as fast is required"
    return (SpeedGate(SPEED, gates.min_speedup, "min_speedup", status, reason),)
