"""Gates: how much a student may lose. Read from TOML, decided together. Words, pages and files hand the verdict on.

A gate allows a metric a mean loss over prompts, its margin:

    not-worse      (default) fails if the loss is shown to exceed the margin. Holm's correction covers all such gates: a
                   model that stays within every margin fails one of them in at most 1 - level of comparisons.
    non-inferior   fails unless the loss is shown to stay below the margin. Each gate uses the full level, since all
                   have to pass (intersection-union): a model that loses more than a margin passes in at most 1 - level
                   of comparisons, or more often if it loses much in few prompts: a small set may have none of them.

A gate on flow also fails if it is shown that more prompts than the margin have lost all motion.
"""

from __future__ import annotations

import math
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from importlib.resources import files
from pathlib import Path
from typing import Annotated, Any, Final, Literal

from pdmd.errors import UserError, first_line, visible
from pdmd.files import parse_toml
from pdmd.strict import Range, read

from .. import stats
from ..metric_table import kind, title
from ..paired_tests import FEWEST, POWER, UNDECIDED, PairedValues
from ..stats import Step
from .paired_values import COMPANIONS, CONTENT, STATED_BY

#: Of the gates on COMPANIONS, if a gates file does not mention them. They come beside all others, because motion and
#: diversity also rise with artefacts.
COMPANION_MARGIN = 0.07
NOT_WORSE: Final = "not-worse"
NON_INFERIOR: Final = "non-inferior"
PASSED, FAILED, NOT_MEASURED = "passed", "failed", "not measured"
ARTEFACTS = "artefacts also raise motion and diversity"
#: What is said of the option and the key of this name, which version 0.1.0 asked for.
UNNEEDED = "is no longer needed: results without fidelity are compared anyway"
Between0And1 = Annotated[float, Range(0, 1, without=(0, 1))]


@dataclass(frozen=True)
class Gate:
    """One gate. `margin` is the loss that it allows, in the metric's unit (for optical flow as a share). An `optional`
    gate is left out if the base lacks the metric."""

    metric: str
    margin: float
    require: str = NOT_WORSE
    optional: bool = False


@dataclass(frozen=True)
class Gates:
    """A gates file. `level` is the confidence of all gates together, those against the first baseline included: these
    here may use up `share` of the chance of a false alarm. The counts of faults have as much again. Those that the
    file has to `allow` never fail; without such a list, as in files that are older than the counts, none does."""

    source: str
    gates: tuple[Gate, ...]
    level: float = stats.LEVEL
    suite: str | None = None
    share: float = 1.0
    allow: tuple[str, ...] | None = None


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
        """Whether there are too few prompts for a non-inferior gate to pass a sound model."""
        return self.unchanged is not None and self.unchanged < POWER


def read_gates(path: Path) -> Gates:
    """Raises UserError if a gates file cannot be read or is not valid."""
    try:
        return parse_gates(path.read_bytes(), str(path))
    except OSError as error:
        raise UserError(f"cannot read the gates {path}: {error.strerror or error}") from None


def default_gates(suite: str) -> Gates:
    """The gates that come with the package. Raises UserError for a suite without any."""
    folder = files("pdmd.benchmark").joinpath("gates")
    names = sorted(f.name.removesuffix(".toml") for f in folder.iterdir() if f.name.endswith(".toml"))
    if suite not in names:
        raise UserError(f"no default gates for the suite {suite!r} (only for {', '.join(names)}); use --gates FILE")
    return parse_gates(folder.joinpath(f"{suite}.toml").read_bytes(), f"default ({suite}.toml)")


@dataclass(frozen=True)
class _Table:
    """A gate in a file, under its metric's name."""

    margin: Between0And1
    require: Literal["not-worse", "non-inferior"] = NOT_WORSE
    optional: bool = False


@dataclass(frozen=True)
class _File:
    gate: Mapping[str, _Table] = field(default_factory=dict)
    level: Annotated[float, Range(0.5, 1, without=(0.5, 1))] = stats.LEVEL
    suite: str | None = None
    without_fidelity: bool | None = None
    allow: tuple[str, ...] | None = None


def parse_gates(text: str | bytes, where: str) -> Gates:
    """Gates from TOML text, with a gate on each of COMPANIONS added if there is none. Raises UserError."""
    try:
        file = read(_File, parse_toml(text), f"gates {where}")
    except ValueError as error:
        raise UserError(f"gates {where}: not TOML ({first_line(error)})") from None
    if file.without_fidelity is not None:
        print(f"gates {visible(where)}: without_fidelity {UNNEEDED}", file=sys.stderr)
    if not file.gate:
        raise UserError(f"gates {where}: there is no gate; write [gate.METRIC] and a margin")
    companions = [Gate(name, COMPANION_MARGIN, optional=name != "fidelity") for name in COMPANIONS]
    gates = [gate for gate in companions if gate.metric not in file.gate]
    gates += [Gate(name, **vars(row)) for name, row in file.gate.items()]
    return Gates(where, tuple(gates), file.level, file.suite, allow=file.allow)


def check_suite(gates: Gates, suite: str) -> None:
    """Raises UserError for gates of another suite."""
    if gates.suite not in (None, suite):
        raise UserError(f"gates {gates.source} are for the suite {gates.suite!r}, but the results are of {suite!r}")


def needed(gates: Gates) -> list[str]:
    """The metrics of a result without which these gates cannot be judged."""
    others = *COMPANIONS, *CONTENT
    names = [gate.metric for gate in gates.gates if not gate.optional and gate.metric not in others]
    return [STATED_BY.get(name, name) for name in names]


def decide(
    gates: Gates, paired: Mapping[str, PairedValues], absent: Mapping[str, str], faults: Sequence[str] = ()
) -> tuple[Outcome, ...]:
    """The outcome of every gate, in the file's order.

    `paired` holds the metrics that both results have, `absent` why a metric that only one of them has fails its gate. A
    gate on any other metric was not measured. `faults` say what samples certainly have more often. Like a guard that
    fails, they make a gain doubtful.
    """
    alpha = gates.share * (1 - gates.level)
    settled = {g.metric: _settled(g, paired.get(g.metric), absent.get(g.metric)) for g in gates.gates}
    tested = {g: paired[g.metric] for g in gates.gates if not settled[g.metric] and g.require == NOT_WORSE}
    p_values = [_p_values(gate, values) for gate, values in tested.items()]
    steps = iter(stats.holm([p for several in p_values for p in several], alpha))
    first = alpha / max(1, sum(map(len, p_values)))
    for (gate, values), several in zip(tested.items(), p_values, strict=True):
        settled[gate.metric] = _not_worse(gate, values, [next(steps) for _ in several], first, gates.level)
    outcomes = [settled[g.metric] or _non_inferior(g, paired[g.metric], gates.level) for g in gates.gates]
    doubts = [f"{title(o.metric)} failed" for o in outcomes if o.status == FAILED and kind(o.metric).is_guard] + [
        *faults
    ]
    return tuple(_doubted(o, paired[o.metric], gates.level, doubts) if o.status == PASSED else o for o in outcomes)


def _settled(gate: Gate, paired: PairedValues | None, absent: str | None) -> Outcome | None:
    """The outcome of a gate without a test; None if it needs one."""
    if problem := absent or (paired and paired.problem):
        return _outcome(gate, FAILED, problem)
    if paired is None:
        return _outcome(gate, NOT_MEASURED, "not both results have it")
    if paired.same:
        return _outcome(gate, PASSED, "the files are the same", bound=0.0)
    judged, stopped = len(paired.judged.base), paired.stopped.count > 0
    if len(paired.base) >= FEWEST and not (judged or stopped):
        return _outcome(gate, PASSED, "no prompt has lost its motion", bound=0.0)
    if gate.require == NOT_WORSE:
        return None if judged >= FEWEST or stopped else _outcome(gate, UNDECIDED, f"fewer than {FEWEST} prompts")
    return None if judged > 1 else _outcome(gate, FAILED, "a single prompt shows nothing")


def _p_values(gate: Gate, paired: PairedValues) -> list[float]:
    """Of "the mean loss is within the margin", and of the same for the share of prompts that have lost all motion, if
    they are enough to prove it: an idle test would weaken the others."""
    losses, stopped = paired.judged.losses, paired.stopped
    mean = losses.beyond(losses.inner(gate.margin)) if len(losses.drops) >= FEWEST else 1.0
    return [mean, stopped.beyond(gate.margin)] if stopped.count >= FEWEST else [mean]


def _not_worse(gate: Gate, paired: PairedValues, steps: Sequence[Step], alpha: float, level: float) -> Outcome:
    """`steps` are Holm's for `_p_values`; `alpha` is the first and strictest, that for a loss in this metric alone. The
    loss may exceed the margin if its two-sided interval at `level` does."""
    losses, (step, *of_stopped) = paired.judged.losses, steps
    for last in of_stopped:
        if last.rejected:
            bound, reason = paired.stopped.bound(last.level), "too many prompts have lost all motion"
            return _outcome(gate, FAILED, reason, bound=bound, level=last.level, adjusted=last.adjusted)
    if len(losses.drops) < FEWEST:
        return _outcome(gate, UNDECIDED, f"fewer than {FEWEST} prompts move on both sides")
    margin, interval = losses.inner(gate.margin), losses.interval(level)
    assert interval is not None
    within = interval.high < margin or math.isclose(interval.high, margin)
    within &= paired.stopped.count <= gate.margin * paired.stopped.n
    status = FAILED if step.rejected else PASSED if within else UNDECIDED
    all_to_judged = len(paired.base) / len(losses.drops)
    return _outcome(
        gate,
        status,
        {FAILED: "the loss is shown to exceed the margin", UNDECIDED: "the loss may exceed the margin"}.get(status, ""),
        bound=losses.stated(losses.bound(step.level)),
        level=step.level,
        adjusted=step.adjusted,
        detectable=losses.stated(losses.detectable(margin, alpha)),
        power=losses.power(2 * margin, margin, alpha),
        needed=math.ceil(losses.needed(margin, alpha) * all_to_judged) if status == UNDECIDED else None,
    )


def _non_inferior(gate: Gate, paired: PairedValues, level: float) -> Outcome:
    gains = paired.judged.gains
    margin = gains.inner(gate.margin)
    p = max(gains.beyond(-margin), paired.stopped.within(gate.margin))
    return _outcome(
        gate,
        FAILED if p > 1 - level else PASSED,
        "the loss is not shown to be below the margin" if p > 1 - level else "",
        bound=gains.stated(-gains.bound(level)),
        level=level,
        adjusted=p,
        unchanged=gains.power(0.0, -margin, 1 - level),
    )


def _doubted(outcome: Outcome, paired: PairedValues, level: float, doubts: Sequence[str]) -> Outcome:
    """A passed gate is undecided if its metric improved only where artefacts may have raised it."""
    gain = paired.judged.gains.interval(level)
    if not doubts or gain is None or gain.low <= 0 or kind(outcome.metric).is_guard:
        return outcome
    return replace(outcome, status=UNDECIDED, reason=f"improved, but {doubts[0]}: {ARTEFACTS}")


def _outcome(gate: Gate, status: str, reason: str, **numbers: Any) -> Outcome:
    return Outcome(gate.metric, gate.margin, gate.require, status, reason, **numbers)
