"""Keeps a student from passing on something that was not judged, such as a stale result or its suite's main metric.

Each rule is a function that can be read alone. It yields an undecided check, whose evidence says what to do. The table
in judge.py lists them. Single samples that were not judged are in unjudged_samples.py, and changed files in
changed_results.py.
"""

from collections.abc import Iterator, Sequence

from ..metrics.table import TOPICS, compares_seeds, plain_title, spec
from ..results.saved import how_to_renew
from ..results.schema import STATISTICS
from ..results.stale import why_stale
from ..suites import DIVERSITY, FIRST_FRAMES, MOTION
from .align.aligned_results import AlignedResults
from .align.measure_again import is_current
from .align.rescoring import titles_of
from .checks import NOT_MEASURED, UNDECIDED
from .evidence import Check, NotJudged, Outcome
from .gate_files import Gates
from .thumbnails import BETWEEN_SEEDS

VERSIONS = "versions"  # the name of the check


def check_stale(results: AlignedResults) -> Iterator[Check]:
    """Yield a check for each result that a later benchmark of its model has failed to replace."""
    for side, saved in ("base", results.base), ("student", results.student):
        if error := why_stale(saved.path):
            advice = f"benchmark the {side} again; its last benchmark ended with: {error}"
            yield Check(f"stale {side}", UNDECIDED, f"the {side}'s result is stale", evidence=NotJudged(advice))


def check_versions(results: AlignedResults, gates: Gates) -> Iterator[Check]:
    """Yield a check if a gate or the counts of artefacts need a measurement whose version differs between the sides.

    This happens after an upgrade of pdmd, if align/ could not measure the older result again. The advice is to
    benchmark each outdated side again, and then to accept the new result if the base is a baseline.
    """
    needed = {STATISTICS, *(gate.metric for gate in gates.gates)}  # artefacts are counted from the STATISTICS
    names = [name for name in results.other_versions if name in needed]
    if not names or results.same_files:  # equal files would get equal values in any version, so no loss is hidden
        return
    outdated, steps = [], []
    for side, saved in ("base", results.base), ("student", results.student):
        on_disk = saved.stored or saved  # `saved` may be a copy that align/ has changed
        if not all(is_current(on_disk.result, name) for name in names):
            outdated.append(side)
            steps.append(how_to_renew(saved, side, "upgrade"))
    text = f"the {outdated[0]} has another version of {titles_of(names)}"
    advice = f"{results.why_not_measured_again}, so {'; then '.join(steps)}"
    yield Check(VERSIONS, UNDECIDED, text, evidence=NotJudged(advice))


def check_seeds(results: AlignedResults, gates: Gates, outcomes: Sequence[Outcome]) -> Iterator[Check]:
    """Yield a check if somebody has asked for the suite diversity, but no prompt has two samples to compare.

    `pdmd compare` also falls back to that suite for any two folders of images, whose quality it can still judge.
    """
    student = results.student
    if student.result.suite != DIVERSITY.name or results.has_seeds or results.same_files:  # equal files lose nothing
        return
    # Here a gate only counts if it has really compared values between seeds, and so has `losses`.
    if any(compares_seeds(outcome.metric) and outcome.losses for outcome in outcomes):
        return
    was_asked_for = student.result.made.suite.named or not student.is_from_another_tool  # `named`: by --suite
    # With extends = "none", the user has chosen what is judged.
    if was_asked_for and gates.includes_defaults and not any(map(gates.is_off, TOPICS[DIVERSITY.name])):
        advice = "sample several seeds for each prompt, or show with --names which files share a prompt"
        yield Check(BETWEEN_SEEDS, UNDECIDED, "no prompt has two samples to show diversity", evidence=NotJudged(advice))


def check_main_metric(results: AlignedResults, gates: Gates, outcomes: Sequence[Outcome]) -> Iterator[Check]:
    """Yield a check if no gate has judged what the suite is about, such as the flow for `motion`, and the user has not
    waived it. thumbnails.py does the same for diversity."""
    suite = results.base.result.suite
    # TOPICS has each suite's main metrics. The suite for image-to-video, FIRST_FRAMES, is about motion too.
    metrics = TOPICS.get(MOTION.name if suite == FIRST_FRAMES else suite)
    if not metrics or suite == DIVERSITY.name or not gates.includes_defaults:
        return
    # Unlike in the rule above, a gate without values counts too unless it was skipped: it already blocks the pass.
    is_judged = any(outcome.metric in metrics and outcome.status != NOT_MEASURED for outcome in outcomes)
    is_turned_off = any(map(gates.is_off, metrics))
    waived = [metric for metric in metrics if results.student.record(metric).status == "waived"]
    is_waived = any(not spec(metric).of_flow for metric in waived)  # without RAFT, DIS still has to judge the flow
    has_other_version = any(metric in results.other_versions for metric in metrics)  # that has its own check
    if is_judged or is_turned_off or is_waived or has_other_version:
        return
    title = plain_title(metrics[0])
    advice = f"measure {title} for both models, or choose a --suite that fits the samples"
    yield Check(title, UNDECIDED, f"its {title} was not judged", evidence=NotJudged(advice))
