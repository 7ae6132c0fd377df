"""Works out what a verdict does not cover, and why, as in "passed, but sharpness was not judged".

`caveats_of` lists all kinds of gap. Each kind has a function that can be read alone, and that yields nothing if there
is no such gap. In these functions, `judged` names the metrics whose gates were applied.

`turned_off_gates` is a second entry point, because it needs the finished comparison.
"""

from collections.abc import Iterator, Sequence

from pdmd.errors import listed, suggest

from ..artefacts.faults import names_of_counts
from ..features.known_weights import alternative_in
from ..metrics.table import BACKS_UP, LIKENESS, UNKNOWN_METRIC, compares_seeds, plain_title, spec, title
from ..suites import SUITES
from .align.aligned_results import AlignedResults
from .align.comparability import Cause
from .align.estimators import networks_behind
from .align.values import Aligned
from .checks import NOT_MEASURED, PASSED, UNDECIDED, Caveat
from .comparison import Comparison
from .evidence import Outcome
from .gate_files import Gate, Gates
from .user_metric_caveats import caveats_on_user_metrics


def caveats_of(aligned: Aligned, gates: Gates, outcomes: Sequence[Outcome]) -> tuple[Caveat, ...]:
    """Return the caveats on a comparison. `outcomes` are what the `gates` have decided."""
    results = aligned.results
    judged = [outcome.metric for outcome in outcomes if outcome.status != NOT_MEASURED]
    return (
        *_reworded_prompts(results),
        *_prompts_with_one_seed(results),
        *_skipped_gates(results, [gate for gate in gates.gates if gate.metric not in judged]),
        *_lenient_lpips(results, outcomes),
        *_prompts_beyond_a_metric(aligned, judged),
        *caveats_on_user_metrics(aligned, gates, judged),
    )


def _reworded_prompts(results: AlignedResults) -> Iterator[Caveat]:
    if results.student.result.made.model.reworded_prompts:
        yield Caveat("the student's prompts are worded otherwise than the base's", "the files are paired by name alone")


def _prompts_with_one_seed(results: AlignedResults) -> Iterator[Caveat]:
    """Yield a caveat if some or all prompts have a single pair of samples, which cannot show any diversity."""
    suite = SUITES.get(results.base.result.suite)
    if not (suite and suite.compares_seeds):
        return
    _, student_by_prompt = results.readable
    seed_counts = [len(rows) for rows in student_by_prompt.values()]
    with_one_seed = seed_counts.count(1)
    if with_one_seed == len(seed_counts):
        yield Caveat("diversity between seeds was not judged", "no two files are known to share a prompt; see --names")
    elif with_one_seed:
        prompts = f"{with_one_seed} of {len(seed_counts)} prompts"
        yield Caveat(f"diversity between seeds was not judged in {prompts}", "each has only one pair of samples")


def _skipped_gates(results: AlignedResults, skipped: Sequence[Gate]) -> Iterator[Caveat]:
    """Yield caveats for the gates that were not measured.

    Gates whose causes read the same share one caveat, so that the user does not see that sentence twice.
    """
    metrics_by_cause: dict[str, list[str]] = {}
    for gate in skipped:
        if cause := _why_skipped(gate, results):
            metrics_by_cause.setdefault(cause, []).append(gate.metric)
    for cause, metrics in metrics_by_cause.items():
        titles = ", ".join(map(title, metrics))
        if len(metrics) == 1:
            yield Caveat(f"{titles} was not judged", cause)
            continue
        # One cause needs a plural: "the student was measured without it". `lacking` names that side.
        first = results.comparability(metrics[0])
        if first.lacking and not first.is_lost:
            cause = f"the {first.lacking} was measured without them"
        yield Caveat(f"{titles} were not judged", cause)


def _why_skipped(gate: Gate, results: AlignedResults) -> str:
    """Return why a gate was not measured, or an empty string if that is to be expected and needs no caveat.

    An optional gate needs no caveat in three cases:

    - It compares seeds, and each prompt has only one. `_prompts_with_one_seed` says so if the suite is about seeds.
    - Its network is lacking. Unless the user does without it, lacking_networks.py rules out a pass.
    - Neither side has tried to measure its metric.
    """
    comparability = results.comparability(gate.metric)
    needs_seeds = gate.metric in ("seeds_alike", LIKENESS) or compares_seeds(gate.metric)
    if gate.optional and ((needs_seeds and not results.has_seeds) or comparability.cause is Cause.NO_NETWORK):
        return ""
    if cause := comparability.reason or results.why_unpaired(gate.metric):
        return cause
    is_only_for_toys = spec(gate.metric).world  # only the built-in test worlds have the metric
    return "" if gate.optional or is_only_for_toys else "measured on neither side"


def _lenient_lpips(results: AlignedResults, outcomes: Sequence[Outcome]) -> Iterator[Caveat]:
    """Yield a caveat if LPIPS has not failed a student, but was measured with VGG-16 instead of AlexNet."""
    has_not_failed = any(outcome.metric == "lpips" and outcome.status in (PASSED, UNDECIDED) for outcome in outcomes)
    uses_vgg = alternative_in(networks_behind(results.student).get(spec("lpips").network or "", {}))
    if has_not_failed and uses_vgg and not results.same_files:  # equal files have no loss for VGG-16 to understate
        cause = "it shows smaller losses of diversity than AlexNet, for which the default margin was chosen"
        yield Caveat("LPIPS used the more lenient VGG-16", cause)


def _prompts_beyond_a_metric(aligned: Aligned, judged: Sequence[str]) -> Iterator[Caveat]:
    """Yield a caveat for each judged metric that does not suit some prompts, such as one that looks for faces."""
    results = aligned.results
    prompts = set(results.student_samples.prompts.tolist())
    for values in aligned.values:
        skipped = prompts - set(values.ids)
        if skipped and values.metric in judged and results.may_not_apply(values.metric) and not values.problem:
            how_many = f"{len(skipped)} of {len(prompts)} {results.base.result.units}"
            yield Caveat(f"{title(values.metric)} has no value in {how_many}", listed(sorted(skipped)))


def turned_off_gates(comparison: Comparison, gates: Gates) -> Iterator[Caveat]:
    """Yield one caveat for the gates that the file turns off, and one for each such name that is no metric."""
    results = comparison.results
    measured = *results.base.result.metrics, *results.student.result.metrics
    known = sorted({metric.name for metric in measured} | {metric.quantity for metric in measured})
    titles = []
    for metric in gates.turned_off:
        if metric in known or spec(metric) is not UNKNOWN_METRIC:
            titles.append(title(metric))
            continue
        advice = f'an artefact needs allow = ["{metric}"]' if metric in names_of_counts() else suggest(metric, known)
        yield Caveat(f"there is no gate on {metric} to turn off", advice)
    for secondary, main in BACKS_UP.items():  # a secondary gate goes off with its main gate
        was_compared = secondary in comparison.scales
        is_built_in = not results.base.record(secondary).is_custom
        follows_main_gate = gates.includes_defaults and not gates.mentions(secondary)
        if was_compared and is_built_in and follows_main_gate and gates.is_off(main):
            titles.append(plain_title(secondary))
    if titles:
        claim = "the gate on {} was turned off" if len(titles) == 1 else "the gates on {} were turned off"
        yield Caveat(claim.format(", ".join(titles)), f"enabled = false in {gates.source}")
