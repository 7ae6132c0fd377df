"""A comparison in plain words and in table cells. The terminal, Markdown, the page and JUnit XML share them."""

from __future__ import annotations

import math
from collections.abc import Iterator, Set
from dataclasses import dataclass, replace

from ...features.weights import SOURCES, can_run, fetch_command
from ...metrics.table import DIS, MISSING_REASON_FROM, PROMPT_FIDELITY_METRICS, compares_seeds, spec, title
from ...paired_tests import UNDECIDED, Ratio, Share
from ...report.overview import DISTANCE, DISTANCE_LEGEND, distance_text
from ...speed import SPEED
from ...stats import Interval
from ..gate_files import NON_INFERIOR
from ..judge.caveats import why_one_sided
from ..judge.comparison import DECIMALS, Change, Comparison
from ..judge.gates import ARTEFACT_CAVEAT, FAILED, MEAN_FLOW, NOT_MEASURED, OTHER_EVIDENCE, PASSED, Outcome
from .more_seeds import next_seeds
from .sampling import SAMPLING, other_sampling

UNGUARDED = "nothing here checks that the samples show their prompts: look at them before you trust a gain"
METRIC_HEAD = ("metric", "base", "student", "change", "n", "p")
NARROW = 4  # this many of the columns fit on a phone and in a small terminal
SAME_FILES = "both folders hold the same files: was the student's LoRA applied?"
MAX_KNOWN_FACTOR = 10  # a change is "unknown" if its interval includes both 0 and this factor
RATIO_LEGEND = "For changes in percent, p is about the typical prompt, not the means."
GATE_HEAD = ("gate", "allowed loss", "loss", "catches")


@dataclass(frozen=True)
class MetricAnswer:
    """What happened to a metric, in words, and the status of its gate ("" without a gate)."""

    metric: str
    text: str
    status: str

    def __str__(self) -> str:
        return self.under(title(self.metric))

    def under(self, name: str) -> str:
        """The answer as one line that starts with this name of its metric."""
        return f"{name}: {self.text}" + (f": {word(self.status)}" if self.status else "")


def with_summary(comparison: Comparison) -> Comparison:
    """The comparison with its `summary`: the headline, then one answer for each metric. formats.py prints it."""
    first = comparison.first and with_summary(comparison.first)
    return replace(comparison, first=first, summary=(headline(comparison), *map(str, answers(comparison))))


def word(status: str) -> str:
    """A status as people read it."""
    return "FAILED" if status == FAILED else status


def headline(comparison: Comparison) -> str:
    sides = f"{comparison.student.model} against {comparison.base.model}"
    return f"{comparison.suite}: {sides}: {verdict_words(comparison)}"


def verdict_words(comparison: Comparison) -> str:
    """The verdict with its reason, such as "FAILED: 5 of 10 clips stand still"."""
    verdict, artefacts = comparison.verdict, " and ".join(headline_artefacts(comparison))
    outcome = f"{verdict}, but {artefacts}" if artefacts else verdict
    if verdict == FAILED:
        counts = {count.name for count in comparison.faults}
        metrics = [with_gate(name) for name in comparison.failed if name not in counts]
        outcome = f"FAILED: {', '.join(filter(None, [artefacts, *metrics]))}"
    if verdict == UNDECIDED:
        outcome += f"{';' if artefacts else ','} {advice(comparison)}"
    if comparison.caveats:
        outcome += (", but " if outcome == PASSED else "; ") + "; ".join(comparison.caveats)
    return f"{outcome}; {SAME_FILES}" if comparison.same_files else outcome


def with_gate(metric: str) -> str:
    """A metric's name for people, with its name in gates files if that differs. Scripts look for the latter."""
    return metric if title(metric) == metric else f"{title(metric.removesuffix(DIS))} (gate {metric})"


def advice(comparison: Comparison) -> str:
    """Such as "compare about 970 prompts", or "measure with --seeds 4" if pdmd sampled both models."""
    seeds = next_seeds(comparison)
    return f"measure with --seeds {seeds}" if seeds else more_prompts(comparison)


def more_prompts(comparison: Comparison) -> str:
    n, what = needed(comparison), "prompts" if comparison.has_prompts else "samples"
    return f"compare about {n} {what}" if n else f"compare more {what}"


def needed(comparison: Comparison) -> int:
    """How many prompts, or samples without prompts, will probably decide what is undecided, rounded up to two digits;
    0 if that is not known."""
    n = comparison.prompts_needed
    if not comparison.has_prompts:
        base = comparison.results.base
        n = n * len(base.items) // len(base.by_prompt)
    step = 10 ** max(1, len(str(n)) - 2)
    return -(-n // step) * step


def headline_artefacts(comparison: Comparison) -> list[str]:
    """The artefact counts for a headline: the failed counts, or the notable counts if nothing failed."""
    return [c.brief for c in comparison.faults if (c.status == FAILED if comparison.failed else c.notable)]


def answers(comparison: Comparison) -> list[MetricAnswer]:
    """One sentence for every metric that either result has, with failures first. They are followed by one sentence for
    every significant loss or failure since the first accepted baseline."""
    first = comparison.first
    if first is None:
        return current_answers(comparison)
    since = f"since the first baseline ({first.base.created[:10]}): "
    since_first = [replace(a, text=since + a.text) for a in current_answers(first) if a.metric in first.lost]
    return current_answers(comparison) + since_first


def current_answers(comparison: Comparison) -> list[MetricAnswer]:
    """The answers about the current baseline only."""
    outcomes = {o.metric: o for o in comparison.outcomes if o.status != NOT_MEASURED}
    changes = {c.metric: c for c in comparison.changes}
    speed_gate = outcomes.pop(SPEED, None)
    sentences = [answer(changes.get(metric), outcome) for metric, outcome in outcomes.items()]
    sentences += [answer(change, None) for metric, change in changes.items() if metric not in outcomes]
    for count in comparison.faults:
        if count.student > count.base:
            sentences.append(MetricAnswer(count.name, count.text, count.status if count.status != PASSED else ""))
    sentences += [MetricAnswer(preference.name, str(preference), "") for preference in comparison.people]
    if speed_gate:
        sentences.append(MetricAnswer(SPEED, speed_gate.reason, speed_gate.status))
    elif comparison.speedup:
        sentences.append(MetricAnswer(SPEED, str(comparison.speedup), ""))
    if remarks := other_sampling(comparison.results.base.result, comparison.results.student.result):
        sentences.append(MetricAnswer(SAMPLING, "; ".join(remarks), ""))
    return sorted(sentences, key=lambda a: a.status != FAILED)


def answer(change: Change | None, outcome: Outcome | None) -> MetricAnswer:
    """A sentence such as "36 % less motion (34 to 38), more than the 20 % allowed", with the gate's status."""
    status = outcome.status if outcome else ""
    if outcome and (change is None or (outcome.bound is None and status == FAILED)):
        return MetricAnswer(outcome.metric, f"cannot be judged: {outcome.reason}", status)
    assert change is not None
    if change.problem:
        text = f"unclear: {change.problem}"
    elif not change.n:
        text = "no pair can be compared"
    elif outcome is None:
        text = change_words(change)
    elif outcome.bound is None and change.judged.n < change.n:
        text = f"{change_words(change)}; {outcome.reason}, too few to judge"
    elif outcome.bound is None:
        text = f"{change_words(change)} in {change.n} prompt{'s' * (change.n != 1)}, too few to judge"
    elif outcome.reason.endswith(ARTEFACT_CAVEAT):
        text = f"{change_words(change)}, but {ARTEFACT_CAVEAT}"
    elif rests_on_typical_prompt(change, outcome):
        text = f"{change_words(change)}; in the typical prompt {_mean_words(change)}{limit(change, outcome)}"
    else:
        text = change_words(change) + limit(change.of_means, outcome)
    return MetricAnswer(change.metric, text, status)


def rests_on_typical_prompt(change: Change, outcome: Outcome) -> bool:
    """Whether the change of the two means does not explain a gate's status, but that of the typical prompt does."""
    (least, most), (mean_least, mean_most) = change.losses, change.of_means.losses
    if outcome.status == PASSED:
        return (
            outcome.reason not in OTHER_EVIDENCE
            and change.judged.interval is not None
            and most < outcome.margin < mean_most
        )
    if outcome.status == FAILED and outcome.require != NON_INFERIOR:
        return outcome.reason != MEAN_FLOW and mean_least < min(least, outcome.margin) and most > outcome.margin
    return mean_most < outcome.margin < most


def limit(change: Change, outcome: Outcome) -> str:
    """How a loss compares with what its gate allows, such as ", more than the 20 % allowed". The words name the test if
    it proves what the two-sided interval leaves open."""
    least, most = change.losses
    still = change.judged.stopped > outcome.margin * change.n
    if most <= 0 and not still:
        return ""
    if outcome.reason in OTHER_EVIDENCE:
        return f", {outcome.reason}"
    if outcome.status == PASSED:
        surely, against = most < outcome.margin or math.isclose(most, outcome.margin), "within"
    elif outcome.status == FAILED and outcome.require != NON_INFERIOR:
        surely, against = still or least >= outcome.margin, "more than"
    else:
        likely = still or (least > 0 and abs(change.judged.change) > outcome.margin)
        surely, against = True, f"{'probably' if likely else 'perhaps'} more than"
    test = "" if surely else "by a one-sided test "
    return f", {test}{against} the {amount(outcome.margin, change.scale)} allowed"


def change_words(change: Change) -> str:
    """A change with its interval, such as "36 % less motion (34 to 38)" or "no clear change (7.1 % less to 5.6 % more
    motion)"."""
    change = change.of_means
    judged = change.judged
    if judged.stopped <= 0:
        return _mean_words(change)
    still = f"{judged.stopped} of {change.n} prompts have lost all motion"
    return f"{_mean_words(change)}, and {still}" if judged.interval else still


def _mean_words(change: Change) -> str:
    better, worse, judged = spec(change.metric).better, spec(change.metric).worse, change.judged
    size = amount(abs(judged.change), change.scale, digits=2)
    if judged.interval is None and (change.n > 1 or judged.stopped):
        return "hardly any prompt moves on both sides"
    if judged.interval is None:  # of a single prompt
        gained = (judged.change > 0) == (change.direction == "higher")
        return f"{size} {better if gained else worse}" if judged.change else "no change"
    least, most = change.losses
    if least == most == 0:
        return "no change"
    if least <= 0 <= most:
        if unknown(change):
            return "unknown change"
        short = "less" if better.startswith("more") else worse
        down, up = (amount(abs(x), change.scale, digits=2) for x in (most, least))
        return f"no clear change ({down} {short} to {up} {better})"
    near, far = (number(x, change.scale, digits=2) for x in sorted(map(abs, (least, most))))
    ends = "all prompts alike" if math.isclose(least, most) else f"{near} to {far}"
    return f"{size} {worse if least > 0 else better} ({ends})"


def unknown(change: Change) -> bool:
    """Whether a ratio's interval is too wide to say anything, as it is with few and very uneven prompts."""
    interval = change.judged.interval
    return (
        interval is not None and change.scale == Ratio.name and interval.low <= 0 and interval.high > MAX_KNOWN_FACTOR
    )


def number(value: float, scale: str, digits: int = 3, sign: str = "") -> str:
    """A change without its unit: in percent or points on the scales that have them."""
    factor = 100 if scale in (Ratio.name, Share.name) else 1
    rounded = float(f"{factor * round(value, DECIMALS):.{digits}g}") + 0.0  # + 0.0: 0, not -0
    return f"{rounded:{sign}.{max(digits, 6)}g}"


def amount(value: float, scale: str, digits: int = 3, sign: str = "") -> str:
    """A change with its unit, such as "-9.45 %"."""
    return number(value, scale, digits, sign) + {Ratio.name: " %", Share.name: " points"}.get(scale, "")


def p_text(p: float | None) -> str:
    """A p-value to three decimals."""
    return "–" if p is None else "< 0.001" if p < 0.001 else f"{p:.3f}"


def loss_text(outcome: Outcome, scale: str) -> str:
    """What the data show of the loss: "at least 2.54 %", or "none shown"."""
    if outcome.bound is None:
        return "–"
    if outcome.bound <= 0:
        return "none" if outcome.require == NON_INFERIOR else "none shown"
    return f"at {'most' if outcome.require == NON_INFERIOR else 'least'} {amount(outcome.bound, scale)}"


def sensitivity(outcome: Outcome, scale: str) -> str:
    """The smallest loss that a not-worse gate catches, or how often a non-inferior one passes an unchanged model."""
    if outcome.unchanged is not None:
        return f"passes an unchanged model {100 * outcome.unchanged:.0f} % of the time"
    return "–" if outcome.detectable is None else amount(outcome.detectable, scale)


def notes(comparison: Comparison) -> list[str]:
    """The notes that follow the answers: coverage, what was left out, and what could not be judged."""
    judged = {o.metric.removesuffix(DIS) for o in comparison.outcomes if o.status != NOT_MEASURED}
    is_guarded = judged & {*PROMPT_FIDELITY_METRICS, "content"} or not comparison.has_prompts
    unguarded = [] if is_guarded else [UNGUARDED]
    underpowered = [f"{title(o.metric)} {sensitivity(o, '')}" for o in comparison.outcomes if o.blind]
    what = "prompts" if comparison.has_prompts else "samples"
    too_few_prompts = [f"too few {what}: {', '.join(underpowered)}"] if underpowered else []
    distance = [f"{DISTANCE}: {distance_text(comparison.distance)}; {DISTANCE_LEGEND}"] if comparison.distance else []
    coverage = [str(comparison.coverage)] if comparison.coverage else []
    return [*distance, *coverage, *too_few_prompts, *comparison.notes, *unguarded, *_not_judged(comparison, judged)]


def _not_judged(comparison: Comparison, judged: Set[str]) -> Iterator[str]:
    """The gated metrics that neither result has, and which of them `--fetch` would add. The caveats name the rest."""
    absent = [o.metric for o in comparison.outcomes if o.metric.removesuffix(DIS) not in judged]
    absent = [metric for metric in absent if not why_one_sided(comparison.results, metric)]
    lacking = SOURCES.keys() - {"qwen_vl"} - {spec(metric).network for metric in judged}
    lacking -= {"dinov2", "musiq"} if "fidelity" in judged else set()  # the built-in world does not need them
    fetchable = [metric for metric in absent if spec(metric).network in lacking]
    if all(len(rows) == 1 for rows in comparison.results.student.by_prompt.values()):  # no diversity with one seed
        fetchable = [metric for metric in fetchable if not compares_seeds(MISSING_REASON_FROM.get(metric, metric))]
    unnamed = *PROMPT_FIDELITY_METRICS, "factor_diversity", "seeds_alike", *fetchable
    if others := [metric for metric in absent if metric not in unnamed]:
        yield f"not in both results, so not judged: {', '.join(map(title, others))}"
    if fetchable:
        small = f"; without a GPU, this is enough for content (88 MB): {fetch_command('dinov2')}"
        torch = "" if can_run() else "with torch installed, "
        names = ", ".join(map(title, fetchable))
        yield f"{torch}--fetch would add {names}" + (small if "content" in fetchable and can_run() else "")


def metric_rows(comparison: Comparison) -> list[list[str]]:
    """The table of metrics, under METRIC_HEAD."""
    rows = []
    for change in comparison.changes:
        shown = change.of_means
        judged = shown.judged
        base, student = (f"{shown.base:.4g}", f"{shown.student:.4g}") if shown.n else ("–", "–")
        difference = "unknown" if unknown(shown) else with_interval(judged.change, judged.interval, shown.scale)
        n = str(shown.n) if judged.n == shown.n else f"{judged.n} of {shown.n}"
        p = p_text(shown.test.p if shown.test else None)
        rows.append([title(shown.metric), base, student, difference, n, p])
    return rows


def with_interval(change: float, interval: Interval | None, scale: str) -> str:
    """A change for a table, such as "-9.45 % (-16.1 to -2.27)"; a dash without an interval."""
    if interval is None:
        return "–"
    low, high = (number(end, scale, sign="+") for end in (interval.low, interval.high))
    return f"{amount(change, scale, sign='+')} ({low} to {high})"


def gate_rows(comparison: Comparison) -> list[list[str]]:
    """The rows of the table of gates, under GATE_HEAD. Gates without a measurement are left out."""
    rows = []
    for o in comparison.outcomes:
        if o.status != NOT_MEASURED and o.metric != SPEED:  # the gate on speed has no loss to list
            scale = comparison.scales.get(o.metric, "")
            rows.append([with_gate(o.metric), amount(o.margin, scale), loss_text(o, scale), sensitivity(o, scale)])
    return rows


def origins(comparison: Comparison) -> list[tuple[str, str]]:
    """Where both results come from, as far as it is known, and how each change was judged; by side and metric."""
    rows = []
    for which, source in (("base", comparison.base), ("student", comparison.student)):
        commit = source.commit and f"commit {source.commit}"
        known = filter(None, (source.model, source.settings, source.created, commit, source.path))
        rows.append((which, "; ".join(known)))
    for c in comparison.changes:
        if c.interval and c.test:
            p = p_text(c.test.p) if c.test.p < 0.001 else f"= {p_text(c.test.p)}"
            method = c.interval.method.replace("prompts", comparison.units)
            how = f"{c.unit}; {c.n} {comparison.units}; interval {method}; p {p}, {c.test.method}"
            rows.append((title(c.metric), how))
    return rows


def metric_legend(comparison: Comparison) -> str:
    legend = f"Change: student against base, with its {100 * comparison.level:g} % interval over {comparison.units}."
    return f"{legend} {RATIO_LEGEND}" if Ratio.name in comparison.scales.values() else legend


def gate_legend(comparison: Comparison) -> str:
    return (
        f"Gates: {comparison.gates}. Loss: its one-sided confidence bound, {100 * comparison.level:g} % for all gates "
        f"together. Catches: the smallest true loss that fails the gate 4 times in 5, with this number of "
        f"{comparison.units}."
    )
