"""A comparison in plain words, which all formats share. headline.py has its first line, and tables.py the cells."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import replace

from ...features.weights import SOURCES, can_run, fetch_command
from ...judging.artefact_counts import ArtefactCount
from ...judging.caveats import why_one_sided
from ...judging.checks import FAILED, NOT_MEASURED, PASSED, UNDECIDED, Check
from ...judging.comparison import Change, Comparison, Judged, as_change
from ...judging.gates import AT_EQUAL_CONTRAST, TYPICAL, Outcome
from ...judging.paired_tests import Ratio, Share
from ...metrics.table import DIS, MISSING_REASON_FROM, PROMPT_FIDELITY_METRICS, compares_seeds, spec, title
from ...samples.speed import SPEED
from ..result_report.overview import DISTANCE, DISTANCE_LEGEND, distance_text
from ..result_report.summary import EARLY_STOP, counted
from .sampler_notes import SAMPLING, other_sampling

UNGUARDED = "nothing here checks that the samples show their prompts: look at them before you trust a gain"
ARTEFACT_CAVEAT = "artefacts also raise motion and diversity"
SAME_FILES = "both folders hold the same files: was the student's LoRA applied?"
UNCHANGED = "it is unchanged, with the same files as its baseline"
STILL_BASE = "the base has no visible motion to lose"
DIGITS, MAX_DIGITS = 2, 6  # significant digits of a change
LARGE_CHANGE = 1.2  # the factor from which the headline names a clear change of tone
#: An interval is open-ended if it reaches beyond this gain, and this many times as far up as down.
LARGE_GAIN, LOPSIDED = 0.5, 2
#: How a sentence says which of a metric's two rows it is about.
ROW_WORDS = {TYPICAL: "in the typical prompt ", AT_EQUAL_CONTRAST: "at equal contrast "}


def switched_off(comparison: Comparison) -> str:
    """A clause that names the counts that only pass because the gates allow them; empty if there is none."""
    allowed = dict.fromkeys(check.name for check in comparison.checks if check.would_fail)
    names = [f'"{name}"' for name in allowed]
    if not names:
        return ""
    return f"the gates allow {with_and(names)}, which would fail"


def tone_changes(comparison: Comparison) -> list[str]:
    """The clear and large changes of tone, the largest first, such as "32 % more colour"."""
    changes = []
    for tone in sorted(comparison.tone, key=lambda tone: -abs(math.log1p(tone.change))):
        if is_clear(tone) and not 1 / LARGE_CHANGE < 1 + tone.change < LARGE_CHANGE:
            changes.append(tone_words(tone))
    return changes


def is_clear(row: Judged) -> bool:
    return row.interval is not None and (row.interval.low > 0 or row.interval.high < 0)


def tone_words(tone: Judged) -> str:
    return f"{amount(abs(tone.change), Ratio.name, DIGITS)} {'more' if tone.change > 0 else 'less'} {tone.name}"


def with_and(items: Sequence[str]) -> str:
    return f"{', '.join(items[:-1])} and {items[-1]}" if len(items) > 1 else items[0]


def with_gate(metric: str) -> str:
    """A metric's title, with its name in gates files if that differs."""
    return metric if title(metric) == metric else f"{title(metric.removesuffix(DIS))} (gate {metric})"


def check_title(check: Check) -> str:
    """The plain title of a gate or of a count."""
    return check.evidence.title if isinstance(check.evidence, ArtefactCount) else title(check.name.removesuffix(DIS))


def more_prompts(comparison: Comparison) -> str:
    """A single prompt more or less can change the number that is needed severalfold, so it is rounded up to one
    digit."""
    n, what = needed(comparison), "prompts" if comparison.has_prompts else "samples"
    step = 10 ** max(1, len(str(n)) - 1)
    return f"compare more {what}" + (f" (roughly {math.ceil(n / step) * step})" if n else "")


def needed(comparison: Comparison) -> int:
    """How many prompts, or samples without prompts, will probably decide what is undecided; 0 if that is not known."""
    base = comparison.results.base
    samples_per_prompt = 1 if comparison.has_prompts else len(base.items) / len(base.by_prompt)
    return int(comparison.prompts_needed * samples_per_prompt)


def line_of(check: Check) -> str:
    """A check as one line, under its title. The title of a gate names its estimator."""
    return check.under(check_title(check)) if isinstance(check.evidence, ArtefactCount) else str(check)


def each_count_once(checks: Iterable[Check]) -> list[Check]:
    """The checks, in which the first part of a joint count stands for all its parts."""
    once, joint_counts = [], set()
    for check in checks:
        joint = check.evidence.joint if isinstance(check.evidence, ArtefactCount) else None
        if joint is None or (joint, check.since_first) not in joint_counts:
            once.append(check)
        joint_counts.add((joint, check.since_first))
    return once


def notable_counts(comparison: Comparison) -> list[Check]:
    """The counts that have not failed, but are worth a remark; the most frequent first."""
    counts = [(check, count) for check, count in comparison.with_evidence(ArtefactCount) if count.notable]
    counts.sort(key=lambda pair: -pair[1].student)
    return each_count_once(check for check, _ in counts if check.status != FAILED and not check.is_repeat)


def artefacts_in_brief(comparison: Comparison) -> list[str]:
    """The failed and the notable counts, such as "5 of 10 clips stand still"."""
    failed = [check for check, _ in comparison.with_evidence(ArtefactCount) if check.status == FAILED]
    checks = *each_count_once(check for check in failed if not check.is_repeat), *notable_counts(comparison)
    return [check.evidence.brief for check in checks if isinstance(check.evidence, ArtefactCount)]


def answers(comparison: Comparison) -> list[Check]:
    """One sentence for every metric that either result has, with failures first. They are followed by one sentence for
    every significant loss or failure since the first accepted baseline."""
    return current_answers(comparison) + answers_since_first(comparison)


def answers_since_first(comparison: Comparison) -> list[Check]:
    first = comparison.first
    if first is None:
        return []
    since = f"since the first baseline ({first.base.created[:10]}): "
    return [replace(a, text=since + a.text) for a in current_answers(first) if a.name in first.lost]


def current_answers(comparison: Comparison) -> list[Check]:
    """The answers about the current baseline only."""
    outcomes = {o.metric: o for o in comparison.outcomes if o.status != NOT_MEASURED}
    changes = {c.metric: c for c in comparison.changes}
    speed_gate = outcomes.pop(SPEED, None)
    sentences = [answer(changes.get(metric), outcome) for metric, outcome in outcomes.items()]
    sentences += [answer(change, None) for metric, change in changes.items() if metric not in outcomes]
    for check, count in comparison.with_evidence(ArtefactCount):
        if count.student > count.base:
            sentences.append(replace(check, status="") if check.status == PASSED else check)
    sentences += [Check(preference.name, "", str(preference)) for preference in comparison.people]
    if speed_gate:
        sentences.append(speed_gate.as_check())
    elif comparison.speedup:
        sentences.append(Check(SPEED, "", str(comparison.speedup)))
    if remarks := other_sampling(comparison.results.base.result, comparison.results.student.result):
        sentences.append(Check(SAMPLING, "", "; ".join(remarks)))
    return sorted(sentences, key=lambda a: a.status != FAILED)


def answer(change: Change | None, outcome: Outcome | None) -> Check:
    """A sentence such as "36 % less motion (34 to 38), more than the 20 % allowed", with the gate's status."""
    if outcome and (change is None or (outcome.bound is None and outcome.status == FAILED)):
        return replace(outcome.as_check(), text=f"cannot be judged: {outcome.reason}")
    assert change is not None
    change = leading(change)
    if change.problem:
        text = f"unclear: {change.problem}"
    elif not change.n:
        text = "no pair can be compared"
    elif outcome is None:
        text = change_words(change)
    elif outcome.bound is None:
        text = f"{change_words(change)} in {counted(change.judged.n, 'prompts')}, too few to judge"
    else:
        margin = abs(as_change(outcome.margin, change.direction))
        text = change_words(change, margin) + limit(change, margin)
    return replace(outcome.as_check(), text=text) if outcome else Check(change.metric, "", text)


def limit(change: Change, margin: float) -> str:
    """How a loss compares with what its gate allows, such as ", more than the 20 % allowed"."""
    least, most = change.losses
    if most <= 0:
        return ""
    row = change.judged
    likely = "probably" if least > 0 and abs(row.change) > margin else "perhaps"
    against = {PASSED: "within", FAILED: "more than"}.get(row.status, f"{likely} more than")
    return f", {against} the {amount(margin, change.scale)} allowed"


def leading(change: Change) -> Change:
    """The change, set to the row that the headline, the table and the advice quote. That is the worst row if the gate
    is undecided. Otherwise it is the plain row, unless the metric's other row has a worse status."""
    plain = next(row for row in change.rows if row.name not in ROW_WORDS)
    return change.by_row(plain.name) if plain.status == change.judged.status != UNDECIDED else change


def change_words(change: Change, margin: float | None = None) -> str:
    """A change with its interval, such as "36 % less motion (34 to 38)" or "no clear change (7.1 % less to 5.6 % more
    motion)"."""
    if change.has_still_base:
        return STILL_BASE
    judged = change.judged
    text = ROW_WORDS.get(judged.name, "") + _mean_words(change, margin)
    return f"{text}, and {stopped_words(change)}" if judged.stopped > 0 else text


def stopped_words(change: Change) -> str:
    return f"{change.judged.stopped} of {change.n} prompts have lost all motion"


def _mean_words(change: Change, margin: float | None) -> str:
    (better, worse), judged = change.wording, change.judged
    size = amount(abs(judged.change), change.scale, DIGITS)
    if judged.interval is None:
        gained = (judged.change > 0) == (change.direction == "higher")
        return f"{size} {better if gained else worse}" if judged.change else "no change"
    least, most = change.losses
    if least == most == 0:
        return "no change"
    if least <= 0 <= most:
        short = "less" if better.startswith("more") else worse
        down, up = (amount(abs(x), change.scale, digits_beside(x, margin)) for x in (most, least))
        if change.scale == Ratio.name and change.direction == "higher" and is_open_ended(judged.change, -most, -least):
            return f"no clear change (at most {down} {worse})"
        return f"no clear change ({down} {short} to {up} {better})"
    return f"{size} {worse if least > 0 else better} ({loss_range(change, margin)})"


def loss_range(change: Change, margin: float | None = None) -> str:
    """Both ends of an interval that excludes 0, without their signs, such as "34 to 38"."""
    if math.isclose(*change.losses, rel_tol=1e-4):
        return "all prompts alike"
    near, far = (number(abs(x), change.scale, digits_beside(x, margin)) for x in sorted(change.losses, key=abs))
    return f"{near} to {far}"


def is_open_ended(change: float, low: float, high: float) -> bool:
    """Whether the upper bound of a relative change is uninformative, as with a few very uneven prompts. That bound is
    then a large gain, so it cannot decide a gate."""
    return low <= 0 and high > LARGE_GAIN and high - change > LOPSIDED * (change - low)


def digits_beside(end: float, margin: float | None) -> int:
    """The significant digits for an end of an interval: enough to show on which side of the margin it lies."""
    digits = DIGITS
    while (
        margin is not None and digits < MAX_DIGITS and _side(float(f"{end:.{digits}g}"), margin) != _side(end, margin)
    ):
        digits += 1
    return digits


def _side(end: float, margin: float) -> int:
    return 0 if math.isclose(end, margin) else 1 if end > margin else -1


def number(value: float, scale: str, digits: int = 3, sign: str = "") -> str:
    """A change without its unit: in percent or points on the scales that have them."""
    factor = 100 if scale in (Ratio.name, Share.name) else 1
    rounded = float(f"{factor * value:.{digits}g}") + 0.0  # + 0.0: 0, not -0
    return f"{rounded:{sign if rounded else ''}.{max(digits, MAX_DIGITS)}g}"


def amount(value: float, scale: str, digits: int = 3, sign: str = "") -> str:
    """A change with its unit, such as "-9.45 %"."""
    return number(value, scale, digits, sign) + {Ratio.name: " %", Share.name: " points"}.get(scale, "")


def notes(comparison: Comparison) -> list[str]:
    """The notes that bear on the answer: gates that are out of reach, and samples that were left out."""
    blind = [f"{title(o.metric)} {unchanged_words(o)}" for o in comparison.outcomes if o.blind]
    what = "prompts" if comparison.has_prompts else "samples"
    too_few_prompts = [f"too few {what}: {', '.join(blind)}"] if blind else []
    stopped = [EARLY_STOP] if comparison.round and comparison.round.is_early else []
    return [*too_few_prompts, *stopped, *(note for note in comparison.notes if note not in comparison.background)]


def unchanged_words(outcome: Outcome) -> str:
    return f"passes an unchanged model {100 * (outcome.unchanged or 0):.0f} % of the time"


def background(comparison: Comparison) -> list[str]:
    """The notes that do not change the answer: figures without a gate, and what further downloads would judge."""
    judged = {o.metric.removesuffix(DIS) for o in comparison.outcomes if o.status != NOT_MEASURED}
    is_guarded = judged & {*PROMPT_FIDELITY_METRICS, "content"} or not comparison.has_prompts
    unguarded = [] if is_guarded else [UNGUARDED]
    distance = [f"{DISTANCE}: {distance_text(comparison.distance)}; {DISTANCE_LEGEND}"] if comparison.distance else []
    coverage = [str(comparison.coverage)] if comparison.coverage else []
    return [*distance, *coverage, *comparison.background, *unguarded, *_not_judged(comparison, judged)]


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
