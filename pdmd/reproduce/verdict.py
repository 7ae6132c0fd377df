"""Whether one model leads another. Pure functions.

Each ordering is tested twice. The test over prompts takes the mean over training seeds and answers for new prompts; the
test over training seeds takes the mean over prompts and answers for new students. An ordering is shown if both tests
show it, so its p-value is the larger of the two. With one training seed there is no second test and no verdict.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np
import pandas as pd
from scipy import special

from pdmd.benchmark import stats
from pdmd.benchmark.judging.paired_tests import Ratio, scale_of
from pdmd.benchmark.metrics.table import spec

from .tables import BASE, FLOW_READ, Pairs, Part

HOLDS, FAILS, UNDECIDED = "holds", "does not hold", "undecided"
UNEQUAL = "not at equal fidelity"
ALPHA = 0.05
#: Fidelities count as equal if they are this close to each other, and this close to the base model's.
NEAR_EACH_OTHER, NEAR_BASE = 0.02, 0.05
ROUNDING = 1e-9

#: A model's values by metric: a row per training seed, a column per prompt id, NaN where a prompt has no value.
Row = Mapping[str, pd.DataFrame]


@dataclass(frozen=True)
class Ordering:
    """Whether the model `first` has more of `metric` than `second`.

    `lead` is the mean difference over `n` prompts on the metric's scale, and `interval` is its 95 % t interval. `d` is
    the lead divided by its standard deviation over prompts. `over_prompts` and `over_seeds` are the two p-values. These
    are None if there are too few prompts or training seeds.

    `p` is the larger p-value after Holm's adjustment, or None if either is missing. `reason` says why the ordering is
    undecided.
    """

    metric: str
    first: str
    second: str
    n: int
    lead: float = 0.0
    interval: stats.Interval | None = None
    d: float | None = None
    over_prompts: float | None = None
    over_seeds: float | None = None
    reason: str = ""
    p: float | None = None
    verdict: str = UNDECIDED
    is_unequal: bool = False  # whether it is undecided because the fidelities differ

    @property
    def claim(self) -> str:
        """The ordering as the pages print it, such as "phased > sgts"."""
        return f"{self.first} > {self.second}"


def tested(metric: str, pair: tuple[str, str], leads: np.ndarray, reason: str) -> Ordering:
    """Test the leads of a pair's first model over the second: (training seeds, prompts). A `reason` keeps the ordering
    undecided."""
    if leads.size == 0:
        return Ordering(metric, *pair, 0, reason=reason)
    prompts, seeds = leads.mean(0), leads.mean(1)
    spread = prompts.std(ddof=1) if len(prompts) > 1 else 0.0
    return Ordering(
        metric,
        *pair,
        n=len(prompts),
        lead=float(leads.mean()),
        interval=stats.t_interval(prompts),
        d=float(leads.mean() / spread) if spread > 0 else None,
        over_prompts=stats.sign_flip(prompts).p if len(prompts) > 1 else None,
        over_seeds=t_test(seeds),
        reason=reason,
    )


def t_test(differences: np.ndarray) -> float | None:
    """The two-sided p-value of a t test for a mean of zero; None for fewer than two differences.

    Equal differences give 0, or 1 if they are all 0.
    """
    if len(differences) < 2:
        return None
    if np.ptp(differences) <= ROUNDING:
        return float(differences.mean() == 0)
    t = abs(differences.mean()) / differences.std(ddof=1) * np.sqrt(len(differences))
    return float(2 * special.stdtr(len(differences) - 1, -t))


def holm(p_values: Sequence[float]) -> list[float]:
    """The p-values, adjusted by Holm's step-down method (Scand. J. Statist. 6:65, 1979), in the same order."""
    adjusted, largest = [1.0] * len(p_values), 0.0
    for rank, i in enumerate(np.argsort(p_values, kind="stable")):
        largest = max(largest, min(1.0, (len(p_values) - rank) * p_values[i]))
        adjusted[i] = largest
    return adjusted


def unequal(first: float, second: float, base: float, with_base: bool = False) -> str:
    """Why two models of these fidelities may not be compared in diversity or motion; "" if they may.

    They may if they are within 2 points of each other and within 5 of the base model. With `with_base`, the first
    model is the base model, and 5 points suffice.
    """
    if not with_base and abs(first - second) > NEAR_EACH_OTHER + ROUNDING:
        return f"fidelity {first:.3f} against {second:.3f}"
    outliers = [fidelity for fidelity in (first, second) if abs(fidelity - base) > NEAR_BASE + ROUNDING]
    return f"fidelity {outliers[0]:.3f}, the base has {base:.3f}" if outliers else ""


def with_verdicts(family: Sequence[Ordering], looks: int = 1) -> list[Ordering]:
    """The verdicts on one family of orderings, with p-values adjusted by Holm over the family.

    `looks` is the number of interim analyses of the growing data. The p-values are multiplied by it.
    """
    larger = [
        1.0 if x.over_prompts is None or x.over_seeds is None else max(x.over_prompts, x.over_seeds) for x in family
    ]
    return [_judged(x, min(1.0, looks * p)) for x, p in zip(family, holm(larger), strict=True)]


def _judged(ordering: Ordering, adjusted: float) -> Ordering:
    verdict = UNDECIDED
    if ordering.reason:
        reason = f"{UNEQUAL}: {ordering.reason}"
    elif ordering.n == 0:
        reason = "no prompt to compare"
    elif ordering.over_seeds is None:
        reason = "needs two training seeds"
    elif ordering.over_prompts is None:
        reason = "needs two prompts"
    elif adjusted > ALPHA:
        reason = f"adjusted p above {ALPHA}"
    else:
        reason, verdict = "", HOLDS if ordering.lead > 0 else FAILS
    p = None if None in (ordering.over_prompts, ordering.over_seeds) else adjusted
    return replace(ordering, p=p, verdict=verdict, reason=reason, is_unequal=bool(ordering.reason))


def judge_seeds(values: Mapping[str, Sequence[float]], pairs: Pairs, metric: str) -> list[Ordering]:
    """The verdicts on students that have no prompts: whether the first of a pair has more of a positive quantity than
    the second. There is one test only.

    `values` has one value per training seed, with the same seeds for every model, or a single value.
    Leads are logarithms.
    """
    family = []
    for first, second in pairs:
        leads = np.atleast_1d(np.subtract(np.log(values[first]), np.log(values[second])))
        p = t_test(leads)
        interval = stats.t_interval(leads)
        family.append(Ordering(metric, first, second, len(leads), float(leads.mean()), interval, None, p, p))
    return with_verdicts(family)


def seed_means(values: pd.DataFrame) -> list[float]:
    """The mean over prompts of each training seed that has a value."""
    return [float(np.mean(row.dropna().to_numpy())) for _, row in values.iterrows() if row.count()]


def select_prompts(rows: Mapping[str, Row], ids: Container[str]) -> dict[str, Row]:
    """The rows with only the prompts in `ids`."""

    def select(values: pd.DataFrame) -> pd.DataFrame:
        return values[[key for key in values if key in ids]]

    selected: dict[str, Row] = {}
    for label, row in rows.items():
        selected[label] = {metric: select(values) for metric, values in row.items()}
    return selected


def aligned(first: pd.DataFrame, second: pd.DataFrame) -> tuple[np.ndarray, np.ndarray]:
    """Both models' values over the prompts that both have in all seeds: (training seeds, prompts) each. A model with
    one seed, as the base model, is paired with each seed of the other."""
    second = second.dropna(axis=1)
    ids = [key for key in first.dropna(axis=1) if key in second]
    a, b = np.broadcast_arrays(first[ids].to_numpy(), second[ids].to_numpy())
    return a, b


def leads(rows: Mapping[str, Row], pair: tuple[str, str], metric: str) -> np.ndarray:
    """How far a pair's first model leads the second: (training seeds, prompts). Flow is compared by logarithms."""
    a, b = aligned(*(rows[label][metric] for label in pair))
    if metric == FLOW_READ:
        return Ratio(a, b).drops
    scale = scale_of(metric, a.ravel(), b.ravel())
    return (scale(a, b) if spec(metric).direction == "higher" else scale(b, a)).drops


def why_unequal(rows: Mapping[str, Row], pair: tuple[str, str]) -> str:
    """Why a pair may not be compared in diversity or motion; "" if it may."""
    first, second, base = (float(np.mean(seed_means(rows[label]["fidelity"]))) for label in (*pair, BASE))
    return unequal(first, second, base, pair[0] == BASE)


def judge_part(part: Part, rows: Mapping[str, Row]) -> list[Ordering]:
    """The verdict on every claim of a part, for every metric that the rows have. P-values are adjusted by Holm over the
    claims."""
    orderings = []
    metrics = [metric for metric in part.metrics if metric in rows[BASE]]
    for metric in ["fidelity", *metrics] if part.fidelity else metrics:
        family = []
        for pair in part.pairs:
            reason = "" if metric == "fidelity" else why_unequal(rows, pair)
            family.append(tested(metric, pair, leads(rows, pair, metric), reason))
        orderings += with_verdicts(family, part.looks)
    return orderings
