"""The rules that give each gate and each count its status. judge.py applies the first three.

1. A gate has a margin and one row, or two for flow and sharpness. A row has one loss and one interval.
2. A row fails if its interval lies wholly beyond the margin, passes if it lies wholly within, and is otherwise
   undecided. A gate has the status of its worst row. A non-inferior gate fails unless it passes.
3. The verdict (checks.py) is the worst status of all gates and counts of artefacts. An undecided secondary gate that
   shows no loss does not count.
4. A count of an artefact fails if it is proven to have risen, and by more than is allowed. An unproven rise by more
   than half of the samples is undecided, or fails if no good sample looks like that. Several artefacts are also
   counted together, so that damage of several kinds counts no less than damage of one kind. A blank, noisy or frozen
   sample hides its other artefacts, so it is also counted together with each of them.
5. Damage against a reference, such as a clip's own beginning, fails if most of four or more samples have it.
6. A clear rise beyond those of all good models is undecided, since artefacts raise sharpness and flow too.

A gate without comparable values fails, unless it is optional (gate_fit.py).

One row is enough to fail, so the rows share the rate of false alarms, 1 - level, in the lower ends of their intervals
(Bonferroni). All rows have to pass, so each upper end has the full rate (intersection-union). Neither end falls if a
prompt gets worse (stats.subset_interval), so more damage never improves a verdict.

In a benchmark of several rounds, each round gets a share of both error rates (rounds.py). An early round's verdict ends
the run, so there a rule that has no error rate either gets one or stays undecided:

7. A non-inferior gate fails only if the loss is shown, and the gate on speed does not fail.
8. An undecided secondary gate counts if its loss seems to be over half of its margin.
9. A count fails only if it is proven to exceed what is allowed. A count that has risen passes only if it is proven to
   stay below twice that, and never if the student has a blank, noisy or frozen sample that the base lacks.
10. Whether most samples have damage against a reference must be proven either way.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from ..artefacts.detectors import MIN_SAMPLES, of_nearly_all
from ..artefacts.faults import BRIGHT, TOTAL_FAILURES, detectors
from ..metrics.common.spec import MetricSpec
from ..metrics.table import SHARPNESS
from ..samples.speed import SPEED, STALLED, Speedup
from ..stats import ROUNDING, Interval, at_most, sign_test
from .checks import FAILED, PASSED, UNDECIDED, WORST_FIRST, Check, worst
from .gate_files import NON_INFERIOR, Gates
from .paired_tests import MIN_PROMPTS, Difference, PairedCounts, PairedValues, RatioOfMeans
from .sensitivity import POWER, Sensitivity

#: The names of the rows of a gate that has two.
MEAN, TYPICAL, AT_EQUAL_CONTRAST = "mean", "typical prompt", "at equal contrast"
#: The student may have an artefact in this share of the samples more than the base has. If that is more, it may have
#: ALLOWED_GROWTH times the base's count more: what a base often shows is a part of its style.
ALLOWED_RISE, ALLOWED_GROWTH = 0.05, 0.5
#: A rise by more than this share of the samples is too rare by chance to need a correction for the number of artefacts.
OBVIOUS_RISE = 0.5
#: Artefacts that are detected against a partner get this share of the false-alarm rate, and the others get the rest.
PAIRED_ALPHA_SHARE = 0.2
#: An artefact comes and goes by chance if the base alone has it in this many prompts.
CHANCE_PROMPTS = 3


@dataclass(frozen=True)
class Loss:
    """The loss from the `base`'s average over `n` prompts to the `student`'s, and its interval, in the unit of the
    margin. Too few prompts have no interval."""

    name: str
    n: int
    base: float
    student: float
    loss: float
    interval: Interval | None
    status: str = ""


@dataclass(frozen=True)
class Outcome:
    """What a gate decided. The numbers are those of its worst row, in the unit of the margin.

    bound       the end of the row's interval that can fail the gate: lower for not-worse, upper for non-inferior
    level       the one-sided confidence of that end
    rows        all rows of the gate, the worst first
    counts      False if the gate is undecided and does not hold up the verdict

    sensitivity.py explains the other numbers, which decide nothing.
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
    rows: tuple[Loss, ...] = ()
    counts: bool = True

    @property
    def blind(self) -> bool:
        """Whether there are too few prompts for a non-inferior gate to pass an unchanged model."""
        return self.unchanged is not None and self.unchanged < POWER

    def as_check(self) -> Check:
        return Check(self.metric, self.status, self.reason, decides=self.counts, evidence=self)


def losses_of(paired: PairedValues) -> dict[str, Difference]:
    """A metric's losses, by the names of their rows.

    The mean flow sees a loss in the fast clips, and the typical prompt sees a loss in the slow clips. Sharpness grows
    with the square of the contrast, so its second row takes away what added contrast has given.
    """
    if paired.is_flow and paired.base_moves:
        return {MEAN: RatioOfMeans(paired.base, paired.student, paired.is_visible), TYPICAL: paired.losses}
    if paired.metric == SHARPNESS and paired.contrast_gain is not None:
        at_equal_contrast = paired.scale(paired.base, paired.student / paired.contrast_gain**2)
        return {"": paired.losses, AT_EQUAL_CONTRAST: at_equal_contrast}
    return {"": paired.losses}


def rows_of(paired: PairedValues, tails: tuple[float, float]) -> list[Loss]:
    """A metric's rows, without a status. `tails` are the chances that the true loss lies below or above an interval."""
    rows = []
    for name, losses in losses_of(paired).items():
        first, second = losses.average(losses.first), losses.average(losses.second)
        base, student = (first, second) if paired.direction == "higher" else (second, first)
        row = Loss(name, losses.n, base, student, losses.loss, None)
        if paired.same:
            row = replace(row, loss=0.0, interval=Interval(0.0, 0.0, 1 - sum(tails), "none: the files are the same"))
        elif losses.n >= MIN_PROMPTS:
            row = replace(row, interval=losses.interval(tails))
        rows.append(row)
    return rows


def with_sensitivity(outcome: Outcome, paired: PairedValues, tails: tuple[float, float]) -> Outcome:
    """An outcome with the numbers that say what its gate could have shown, if its worst row has an interval."""
    row = outcome.rows[0]
    if row.interval is None:
        return outcome
    sensitivity = Sensitivity(row.loss, row.interval, tails, outcome.margin, paired.scale.name, paired.direction)
    if outcome.require == NON_INFERIOR:
        p, unchanged = sensitivity.p_of_exceeding, sensitivity.unchanged
        return replace(outcome, bound=row.interval.high, level=1 - tails[1], adjusted=p, unchanged=unchanged)
    return replace(
        outcome,
        bound=row.interval.low,
        level=1 - tails[0],
        adjusted=sensitivity.p_of_staying_within,
        detectable=sensitivity.detectable,
        power=sensitivity.power,
        needed=sensitivity.prompts_needed(len(paired.base)) if outcome.status == UNDECIDED else None,
    )


def may_fail_later(outcome: Outcome) -> bool:
    """Whether a gate that an early round leaves undecided has a real chance to fail with more prompts."""
    return outcome.require == NON_INFERIOR or any(row.loss > outcome.margin / 2 for row in outcome.rows)


def is_secondary_without_loss(outcome: Outcome, paired: PairedValues) -> bool:
    """Whether an undecided gate is secondary, and its interval does not even show a loss. A base that was compared with
    itself is perfect, so a loss against it shows nothing either."""
    if outcome.status != UNDECIDED or not paired.is_secondary:
        return False
    return outcome.bound is None or outcome.bound <= 0 or paired.base_against_itself


def decide_artefacts(gates: Gates, counts: Mapping[str, PairedCounts]) -> dict[str, str]:
    """The status of each artefact's count, before the gates' `allow` applies."""
    return decide_with_groups(gates, counts)[0]


def decide_with_groups(gates: Gates, counts: Mapping[str, PairedCounts]) -> tuple[dict[str, str], list[str]]:
    """The statuses of `decide_artefacts`, and the artefacts that have the worst status only as a joint count."""
    judged = [name for name in counts if not gates.allows(name)]
    total_failures, counts = _discount_hidden_artefacts(judged, counts)
    statuses = {name: _status_of_count([name], paired, counts, gates) for name, paired in counts.items()}
    joint: list[str] = []
    for group in *_artefact_groups(judged), *_groups_with_total_failures(judged, total_failures, counts):
        together = PairedCounts.together([counts[name] for name in group])
        status = _status_of_count(group, together, counts, gates)
        worst_so_far = worst(statuses[name] for name in judged)
        if WORST_FIRST.index(status) < WORST_FIRST.index(worst_so_far):
            joint = _main_artefacts(group, together, counts)
            statuses |= dict.fromkeys(joint, status)
    return statuses, joint


def _discount_hidden_artefacts(
    judged: Sequence[str], counts: Mapping[str, PairedCounts]
) -> tuple[list[str], Mapping[str, PairedCounts]]:
    """Return the student's total failures (blank, pure noise or frozen), and the counts without what these hide.

    For example, a blank clip does not flicker, but that is no improvement on a base that flickers. A total failure that
    has become rarer in any prompt comes and goes by chance, and is not treated as one.
    """
    total_failures = []
    for failure in TOTAL_FAILURES:  # in this order, since a blank clip hides that it stands still
        if failure in judged and not counts[failure].better:
            total_failures.append(failure)
            counts = {name: paired.without_falls_in(counts[failure]) for name, paired in counts.items()}
    return total_failures, counts


def _artefact_groups(names: Sequence[str]) -> list[list[str]]:
    """Return the groups of artefacts that are counted together, from the narrowest group to the group of all.

    A group needs as much evidence as its weakest member, so the artefacts that need less also form groups of their own.
    `Detector` (artefacts/detectors.py) explains the three properties that decide this.
    """
    if BRIGHT in names:  # the partner of a bright sample is dim, which would cancel it
        names = [name for name in names if name != "dim"]
    detector_of = detectors()
    single = [name for name in names if not detector_of[name].in_twos]
    absolute = [name for name in single if not detector_of[name].paired]
    unambiguous = [name for name in absolute if detector_of[name].unambiguous]
    return [group for group in (unambiguous, absolute, single, list(names)) if len(group) > 1]


def _groups_with_total_failures(
    names: Sequence[str], total_failures: list[str], counts: Mapping[str, PairedCounts]
) -> list[list[str]]:
    """The `total_failures`, alone and with each other artefact that has risen. In a larger group, an unrelated artefact
    of the base could cancel them."""
    if not total_failures:
        return []
    groups = [total_failures]
    for name in names:
        if name not in total_failures and counts[name].rise > 0:
            groups.append([name, *total_failures])
    return groups


def _status_of_count(
    names: Sequence[str], paired: PairedCounts, counts: Mapping[str, PairedCounts], gates: Gates
) -> str:
    """The status of the count of one artefact, or of several together.

    It is proven if nearly all samples have it, or if a sign test over prompts shows that it has risen. The tests share
    the false-alarm rate (Bonferroni), but only with the artefacts of their kind that come and go by chance. So a
    further artefact of the student never makes another test stricter.
    """
    detector_of = detectors()
    alpha = _false_alarm_rate(names, paired, counts, gates)
    is_obvious = paired.rise > OBVIOUS_RISE
    is_proven = paired.p <= alpha or of_nearly_all(paired.base, paired.student)
    needs_no_proof = is_obvious and all(detector_of[name].unambiguous for name in names)
    allowance = max(ALLOWED_RISE, ALLOWED_GROWTH * paired.base.mean())
    if paired.rise > allowance - ROUNDING and (is_proven or needs_no_proof):
        if gates.is_early and _p_of_allowed_rise(paired) > alpha:
            return UNDECIDED
        return FAILED
    if is_obvious:
        return UNDECIDED
    if gates.is_early and _may_rise_too_far(names, paired, allowance, 1 - gates.level):
        return UNDECIDED
    return PASSED


def _false_alarm_rate(
    names: Sequence[str], paired: PairedCounts, counts: Mapping[str, PairedCounts], gates: Gates
) -> float:
    """Return the p-value at or below which the rise of a count is proven.

    The counts share the false-alarm rate (Bonferroni). But a count shares it only with the artefacts of its kind,
    paired or not, that come and go by chance. So a further artefact of the student never makes another test stricter.
    An obvious rise gets the whole rate.
    """
    alpha = gates.share * (1 - gates.level)
    if paired.rise > OBVIOUS_RISE:
        return alpha
    detector_of = detectors()
    is_paired = any(detector_of[name].paired for name in names)
    share_of_kind = PAIRED_ALPHA_SHARE if is_paired else 1 - PAIRED_ALPHA_SHARE
    same_kind = [other for other in counts if other not in names and detector_of[other].paired == is_paired]
    by_chance = [other for other in same_kind if counts[other].better >= CHANCE_PROMPTS]
    return alpha * (share_of_kind / (1 + len(by_chance)))


def _p_of_allowed_rise(paired: PairedCounts) -> float:
    """The p-value of "the count has risen by no more than is allowed". Binomial tests must reject both allowances."""
    in_base, in_student = int(paired.base.sum()), int(paired.student.sum())
    n_base, n_student = len(paired.base), len(paired.student)
    # Does the student have too few clean samples for a rise of only ALLOWED_RISE?
    p_of_rise = at_most(n_student - in_student, n_student, 1 - paired.base.mean() - ALLOWED_RISE)
    # Are too few of all affected samples the base's for a growth of only ALLOWED_GROWTH?
    p_of_growth = at_most(in_base, in_base + in_student, n_base / (n_base + (1 + ALLOWED_GROWTH) * n_student))
    return max(p_of_rise, p_of_growth)


def _may_rise_too_far(names: Sequence[str], paired: PairedCounts, allowance: float, alpha: float) -> bool:
    """Whether a count that passes an early round has a real chance to fail with more prompts."""
    if paired.worse and set(names) <= set(TOTAL_FAILURES):
        return True
    too_frequent = paired.base.mean() + 2 * allowance
    return paired.rise > 0 and at_most(int(paired.student.sum()), len(paired.student), too_frequent) > alpha


def _main_artefacts(names: Sequence[str], together: PairedCounts, counts: Mapping[str, PairedCounts]) -> list[str]:
    """The artefacts to report, largest rise first. An artefact is skipped if earlier ones cover all its samples."""
    main: list[str] = []
    unexplained = together.student
    for name in sorted(names, key=lambda name: -counts[name].rise):
        if not main or (counts[name].rise > 0 and (unexplained & counts[name].student).any()):
            main.append(name)
            unexplained = unexplained & ~counts[name].student
    return main


def decide_majority(is_damaged: np.ndarray, gates: Gates) -> str:
    """The status of damage against a reference, from which of the student's samples have it, bool (n,)."""
    damaged, sound = int(is_damaged.sum()), int((~is_damaged).sum())
    if gates.is_early and sign_test(max(damaged, sound), min(damaged, sound)) > gates.share * (1 - gates.level):
        return UNDECIDED
    if is_damaged.mean() <= 0.5:
        return PASSED
    return FAILED if len(is_damaged) >= MIN_SAMPLES else UNDECIDED


def exceeds_sound_rises(row: MetricSpec, factor: float) -> bool:
    return row.max_sound_rise is not None and factor > row.max_sound_rise


def is_inflated(row: MetricSpec, rise: float, interval: Interval | None) -> bool:
    """Whether a metric has clearly risen, and by a larger share than in any sound model."""
    return interval is not None and interval.low > 0 and exceeds_sound_rises(row, 1 + rise)


def decide_speed(gates: Gates, speedup: Speedup | None) -> tuple[Outcome, ...]:
    """The outcome of the gate on speed, if the gates have one. It fails if the two times cannot be compared. A
    slow student is undecided if its time comes from a few stalls, which may be compilation."""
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
    return (Outcome(SPEED, gates.min_speedup, "min_speedup", status, reason),)
