"""The statistical tests with which `pdmd reproduce` decides whether one model leads another. Pure functions.

An experiment makes claims such as "phased > sgts". An `Ordering` is the test of one claim on one metric. Its data are
the leads: the first model's value minus the second's, for each training seed and prompt. A "row" is one of the compared
models, a "part" is a set of rows with their claims, and "fidelity" is prompt accuracy. Start at `judge_part`.

Each ordering is tested twice. The test over prompts averages over training seeds, and asks whether the lead would hold
for new prompts. The test over training seeds averages over prompts, and asks whether it would hold for new students. An
ordering needs both tests, so its p-value is the larger of the two. With one training seed there is no second test and
no verdict.

Samples that miss their prompt can pass for diversity and motion. So diversity and motion are judged only between models
of about equal fidelity. Their fidelity must also be near that of the base model, which is their teacher.
"""

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np
import pandas as pd
from scipy import special

from pdmd.benchmark import stats
from pdmd.benchmark.judging.scales import Ratio, scale_of
from pdmd.benchmark.metrics.table import spec

from .tables import BASE, FLOW_READ, Pairs, Part

HOLDS, FAILS, UNDECIDED = "holds", "does not hold", "undecided"
UNEQUAL = "not at equal fidelity"
ALPHA = 0.05
#: Fidelities count as equal if they are this close to each other, and this close to the base model's.
NEAR_EACH_OTHER, NEAR_BASE = 0.02, 0.05
ROUNDING = 1e-9  # smaller differences are rounding errors

#: A row's values by metric. Each DataFrame is (training seeds, prompt ids), with NaN where a prompt has no value.
RowValues = Mapping[str, pd.DataFrame]


@dataclass(frozen=True)
class Ordering:
    """The test of whether the model `first` has more of `metric` than the model `second`.

    n               the number of prompts that were compared
    lead            the mean difference, on the metric's scale
    interval        the lead's 95 % t interval; None if there are too few prompts
    d               the effect size: the lead divided by its standard deviation over prompts; None if there is none
    p_over_prompts  the p-value of the test over prompts; None if there are too few prompts
    p_over_seeds    the p-value of the test over training seeds; None if there are too few seeds
    reason          why the ordering is undecided

    `with_verdicts` completes the `reason`, and sets the remaining fields:

    p               the larger p-value after Holm's adjustment; None if either p-value is missing
    verdict         HOLDS, FAILS (the reverse holds) or UNDECIDED
    """

    metric: str
    first: str
    second: str
    n: int
    lead: float = 0.0
    interval: stats.Interval | None = None
    d: float | None = None
    p_over_prompts: float | None = None
    p_over_seeds: float | None = None
    reason: str = ""
    p: float | None = None
    verdict: str = UNDECIDED
    fidelities_differ: bool = False

    @property
    def claim(self) -> str:
        """The ordering as the pages print it, such as "phased > sgts"."""
        return f"{self.first} > {self.second}"


def judge_part(part: Part, rows: Mapping[str, RowValues]) -> list[Ordering]:
    """Return the verdict on every claim of a comparison, for each of its metrics that the rows have.

    Holm's method adjusts the p-values over the claims, separately for each metric.
    """
    metrics = [metric for metric in part.metrics if metric in rows[BASE]]
    if part.tests_fidelity:
        metrics.insert(0, "fidelity")
    orderings = []
    for metric in metrics:
        family = []
        for pair in part.pairs:
            reason = "" if metric == "fidelity" else why_rows_are_unequal(rows, pair)
            family.append(ordering_of(metric, pair, leads(rows, pair, metric), reason))
        orderings += with_verdicts(family, part.looks)
    return orderings


def ordering_of(metric: str, pair: tuple[str, str], leads: np.ndarray, reason: str) -> Ordering:
    """Return the ordering with both p-values, but no verdict yet, for leads (training seeds, prompts).

    The leads are those of the pair's first model over the second. `reason` says how the models' fidelities differ, and
    keeps the ordering undecided. It is "" if the models may be compared.
    """
    if leads.size == 0:
        return Ordering(metric, *pair, 0, reason=reason)
    by_prompt, by_seed = leads.mean(0), leads.mean(1)
    spread = by_prompt.std(ddof=1) if len(by_prompt) > 1 else 0.0
    return Ordering(
        metric,
        *pair,
        n=len(by_prompt),
        lead=float(leads.mean()),
        interval=stats.t_interval(by_prompt),
        d=float(leads.mean() / spread) if spread > 0 else None,
        p_over_prompts=stats.sign_flip(by_prompt).p if len(by_prompt) > 1 else None,
        p_over_seeds=t_test(by_seed),
        reason=reason,
    )


def t_test(differences: np.ndarray) -> float | None:
    """Return the two-sided p-value of a t test for a mean of zero, or None for fewer than two differences.

    Differences that are all equal have no variance. They give 1 if they are zero, and 0 otherwise.
    """
    if len(differences) < 2:
        return None
    if np.ptp(differences) <= ROUNDING:
        return 1.0 if differences.mean() == 0 else 0.0
    t = abs(differences.mean()) / differences.std(ddof=1) * np.sqrt(len(differences))
    return float(2 * special.stdtr(len(differences) - 1, -t))


def holm(p_values: Sequence[float]) -> list[float]:
    """Return the p-values in the same order, adjusted by Holm's step-down method (Scand. J. Statist. 6:65, 1979)."""
    adjusted, largest = [1.0] * len(p_values), 0.0
    for rank, i in enumerate(np.argsort(p_values, kind="stable").tolist()):
        largest = max(largest, min(1.0, (len(p_values) - rank) * p_values[i]))
        adjusted[i] = largest
    return adjusted


def why_fidelities_differ(first: float, second: float, base: float, first_is_base: bool = False) -> str:
    """Return why two models with these fidelities may not be compared in diversity or motion, or "" if they may.

    They may be compared if they are within 2 percentage points of each other, and both within 5 points of the base
    model. With `first_is_base`, only the limit of 5 points applies.
    """
    if not first_is_base and abs(first - second) > NEAR_EACH_OTHER + ROUNDING:
        return f"fidelity {first:.3f} against {second:.3f}"
    for fidelity in first, second:
        if abs(fidelity - base) > NEAR_BASE + ROUNDING:
            return f"fidelity {fidelity:.3f}, the base has {base:.3f}"
    return ""


def with_verdicts(family: Sequence[Ordering], looks: int = 1) -> list[Ordering]:
    """Return the orderings with their verdicts. Holm's method adjusts the p-values over the whole `family`.

    `looks` says how often the data were analysed while more were being added. Each analysis is another chance of a
    false verdict, so the p-values are multiplied by it.
    """
    adjusted = holm([_larger_p(ordering) for ordering in family])
    return [_with_verdict(ordering, min(1.0, looks * p)) for ordering, p in zip(family, adjusted, strict=True)]


def _larger_p(ordering: Ordering) -> float:
    """Return the larger of an ordering's two p-values, or 1 if either is missing."""
    if ordering.p_over_prompts is None or ordering.p_over_seeds is None:
        return 1.0
    return max(ordering.p_over_prompts, ordering.p_over_seeds)


def _with_verdict(ordering: Ordering, adjusted: float) -> Ordering:
    """Return the ordering with the verdict that its `adjusted` p-value gives, or with the reason why there is none."""
    verdict = UNDECIDED
    fidelities_differ = bool(ordering.reason)  # `ordering_of` sets no other reason
    if fidelities_differ:
        reason = f"{UNEQUAL}: {ordering.reason}"
    elif ordering.n == 0:
        reason = "no prompt to compare"
    elif ordering.p_over_seeds is None:
        reason = "needs two training seeds"
    elif ordering.p_over_prompts is None:
        reason = "needs two prompts"
    elif adjusted > ALPHA:
        reason = f"adjusted p above {ALPHA}"
    else:
        reason = ""
        verdict = HOLDS if ordering.lead > 0 else FAILS
    p = None if None in (ordering.p_over_prompts, ordering.p_over_seeds) else adjusted
    return replace(ordering, p=p, verdict=verdict, reason=reason, fidelities_differ=fidelities_differ)


def judge_seeds(values: Mapping[str, Sequence[float]], pairs: Pairs, metric: str) -> list[Ordering]:
    """Return for each pair of models the verdict on whether the first has the larger `values`.

    This is for models that take no prompts. `values` has each model's value for each training seed, with the same seeds
    for every model. A model with a single value, such as the teacher, is compared with every seed of the other model.
    The values must be positive, since the leads are differences of their logarithms.

    There is only the test over training seeds. So its p-value stands for both tests, and `n` counts seeds.
    """
    family = []
    for first, second in pairs:
        leads = np.atleast_1d(np.subtract(np.log(values[first]), np.log(values[second])))
        p = t_test(leads)
        interval = stats.t_interval(leads)
        lead = float(leads.mean())
        family.append(Ordering(metric, first, second, len(leads), lead, interval, p_over_prompts=p, p_over_seeds=p))
    return with_verdicts(family)


def seed_means(values: pd.DataFrame) -> list[float]:
    """Return the mean over prompts for each training seed that has any value."""
    return [float(np.mean(row.dropna().to_numpy())) for _, row in values.iterrows() if row.count()]


def select_prompts(rows: Mapping[str, RowValues], ids: Container[str]) -> dict[str, RowValues]:
    """Return the rows with only the prompts in `ids`."""

    def select(values: pd.DataFrame) -> pd.DataFrame:
        return values[[key for key in values if key in ids]]

    selected: dict[str, RowValues] = {}
    for label, row in rows.items():
        selected[label] = {metric: select(values) for metric, values in row.items()}
    return selected


def paired_values(first: pd.DataFrame, second: pd.DataFrame) -> tuple[np.ndarray, np.ndarray]:
    """Return two models' values as two arrays of the same shape, (training seeds, prompts).

    Only prompts that have a value in every seed of both models are kept. A model with one seed, such as the base model,
    is paired with each seed of the other model.
    """
    second = second.dropna(axis=1)
    ids = [key for key in first.dropna(axis=1) if key in second]
    a, b = np.broadcast_arrays(first[ids].to_numpy(), second[ids].to_numpy())
    return a, b


def leads(rows: Mapping[str, RowValues], pair: tuple[str, str], metric: str) -> np.ndarray:
    """Return how far a pair's first model leads the second, (training seeds, prompts).

    A lead is a difference on the metric's scale, which is logarithmic for flow. It is positive if the first model is
    better, also for a metric in which lower is better.
    """
    first_label, second_label = pair
    first, second = paired_values(rows[first_label][metric], rows[second_label][metric])
    # `scale(a, b).drops` is a minus b on the metric's scale. For the scale Ratio, that is log(a) - log(b).
    if metric == FLOW_READ:  # a kind of flow that is not among the benchmark's metrics, so `scale_of` does not know it
        return Ratio(first, second).drops
    scale = scale_of(metric, first.ravel(), second.ravel())
    if spec(metric).direction == "higher":
        return scale(first, second).drops
    return scale(second, first).drops


def why_rows_are_unequal(rows: Mapping[str, RowValues], pair: tuple[str, str]) -> str:
    """Return why a pair of rows may not be compared in diversity or motion, or "" if it may."""

    def mean_fidelity(label: str) -> float:
        return float(np.mean(seed_means(rows[label]["fidelity"])))

    first, second = pair
    return why_fidelities_differ(
        mean_fidelity(first), mean_fidelity(second), mean_fidelity(BASE), first_is_base=first == BASE
    )
