"""Keeps a student from passing on something that was not judged, such as a stale result or its suite's main metric.

Each rule is a function that can be read alone. It yields an undecided check, whose evidence says what to do. judge.py
calls `check_not_judged`, which lists the rules, and `check_lost_parts`.

Two such gaps are handled elsewhere: the samples that a student lacks (counts/missing_samples.py), and a gate that the
user has named but that has no values (gate_fit.py).
"""

import shlex
from collections.abc import Iterator, Sequence

from pdmd.errors import listed

from ..artefacts.faults import MISSING, NOISY
from ..metrics.table import TOPICS, compares_seeds, plain_title, spec
from ..results.newer_samples import newer_samples
from ..results.saved import SavedResult, bench_command
from ..results.schema import STATISTICS
from ..results.stale import why_stale
from ..samples.frame_format import is_readable
from ..suites import DIVERSITY, FIRST_FRAMES, MOTION
from .align.aligned_results import AlignedResults
from .align.measure_again import is_current
from .align.rescoring import titles_of
from .align.values import Aligned
from .checks import NOT_MEASURED, UNDECIDED, tolerated_samples
from .corrections import Rule
from .evidence import Check, LostPart, NotJudged, Outcome
from .gate_files import Gates
from .lacking_networks import check_networks
from .thumbnails import BETWEEN_SEEDS, NEEDS_NETWORK, needs_network

VERSIONS, LOST_FILE = "versions", "lost file"  # the names of checks
ACCEPT = "--accept --allow-undecided --reason upgrade"  # the options that renew a baseline after an upgrade of pdmd


def check_not_judged(aligned: Aligned, gates: Gates, outcomes: Sequence[Outcome]) -> list[Check]:
    """Return a check for each gap that rules out a pass. `outcomes` are what the `gates` have decided."""
    results = aligned.results
    checks = [*_stale_results(results), *_replaced_samples(results.student)]
    checks += [*check_networks(results, gates), *_other_versions(results, gates)]
    if not gates.allows(MISSING):  # a user who accepts missing samples also accepts samples without a usable partner
        checks += _unreadable_in_base(results)
        checks += _samples_without_partner(results)
        checks += _pairs_without_flow(aligned, outcomes)
    if not gates.allows(NOISY):
        checks += _flow_hidden_by_grain(aligned, outcomes)
    if gates.includes_defaults:  # with extends = "none", the user has chosen what is judged
        checks += _diversity_without_seeds(results, gates, outcomes)
        checks += _unjudged_main_metric(results, gates, outcomes)
    if needs_network(results, gates, outcomes):  # only thumbnails have judged the diversity
        checks.append(NEEDS_NETWORK)
    return checks


def check_lost_parts(results: AlignedResults, gates: Gates) -> Iterator[Check]:
    """Yield a check for each side that has lost rows of its items.csv, and for the lost values of each gate's
    metric. counts/stored_pairs.py does the same for the signatures."""
    losses = []
    for side, saved in ("base", results.base), ("student", results.student):
        if saved.has_lost_rows:
            losses.append(f"the {side}'s items.csv has lost rows")
    for gate in gates.gates:
        comparability = results.comparability(gate.metric)
        # Lost values matter if the other side still has its own, since the gate could have been judged. If neither
        # side has any, both may have been archived without their embeddings. That is accepted, unless the base is a
        # project's baseline, which has to keep all its files.
        matters = results.base.has(gate.metric) or results.student.has(gate.metric) or results.base.result.is_baseline
        if comparability.is_lost and matters:
            losses.append(comparability.reason)
    for loss in dict.fromkeys(losses):  # several metrics may have lost the same file
        advice = "restore that file, as from version control, or measure the model again"
        yield Check(LOST_FILE, UNDECIDED, loss, evidence=LostPart(advice))


def _stale_results(results: AlignedResults) -> Iterator[Check]:
    """Yield a check for each result that a later benchmark of its model has failed to replace."""
    for side, saved in ("base", results.base), ("student", results.student):
        if error := why_stale(saved.path):
            advice = f"benchmark the {side} again; its last benchmark ended with: {error}"
            yield Check(f"stale {side}", UNDECIDED, f"the {side}'s result is stale", evidence=NotJudged(advice))


def _replaced_samples(student: SavedResult) -> Iterator[Check]:
    """Yield a check if the student's files have changed since its result was measured. A baseline is meant to describe
    an earlier state, so its files may change."""
    if student.result.is_baseline:
        return
    if files := newer_samples(student):
        advice = f"benchmark the student again, since these are new or have changed: {listed(files)}"
        yield Check("replaced samples", UNDECIDED, "its result is older than its samples", evidence=NotJudged(advice))


def _other_versions(results: AlignedResults, gates: Gates) -> Iterator[Check]:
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
            steps.append(f"benchmark the {side}'s own model or samples again with: {_command_to_repeat(saved)}")
    if results.base.result.is_baseline and "base" in outdated:
        baseline = shlex.quote(str(results.base.path.parent))
        steps.append(f"accept that result with: pdmd compare {baseline} RESULT {ACCEPT}")
    text = f"the {outdated[0]} has another version of {titles_of(names)}"
    advice = f"{results.why_not_measured_again}, so {'; then '.join(steps)}"
    yield Check(VERSIONS, UNDECIDED, text, evidence=NotJudged(advice))


def _command_to_repeat(saved: SavedResult) -> str:
    """Return the command that made a result. If that is not known, return a command with placeholders."""
    source = "--media FOLDER" if saved.result.made.model.is_media else "--model MODEL"
    return bench_command(saved.result) or f"pdmd bench --suite {shlex.quote(saved.result.suite)} {source}"


def _unreadable_in_base(results: AlignedResults) -> Iterator[Check]:
    """Yield a check if the base has unreadable samples, whose partners could not be judged. Another tool's files may be
    odd, so a few of them are tolerated."""
    base, _ = results.rows
    unreadable = [key for key, row in base.items() if not is_readable(row)]
    tolerated = tolerated_samples(len(base)) if results.base.is_from_another_tool else 0
    if len(unreadable) > tolerated:
        text = f"{len(unreadable)} of the base's {len(base)} {results.sample_noun} cannot be read"
        advice = f"replace the base's {listed([base[key]['file'] for key in unreadable])}, and measure the base again"
        yield Check("unreadable samples of the base", UNDECIDED, text, evidence=NotJudged(advice))


def _samples_without_partner(results: AlignedResults) -> Iterator[Check]:
    """Yield a check if the base lacks the prompts of more than a few files that another tool has made for the student.
    They may be the student's only bad samples, or its newest. further_seeds.py does the same for seeds."""
    if not results.student.is_from_another_tool:
        return
    _, student = results.rows
    unpaired = [row["file"] for row in student.values() if row["id"] not in results.base.by_prompt]
    if len(unpaired) > tolerated_samples(len(student)):
        text = f"{len(unpaired)} of its {len(student)} {results.sample_noun} have no partner in the base"
        advice = f"give the base its partners for {listed(unpaired)}, or take these files out of the student's folder"
        yield Check("samples without a partner", UNDECIDED, text, evidence=NotJudged(advice))


def _pairs_without_flow(aligned: Aligned, outcomes: Sequence[Outcome]) -> Iterator[Check]:
    """Yield a check if more than a few pairs have no flow on either side, such as clips that are cut to one frame."""
    gated = {outcome.metric for outcome in outcomes}
    pairs = aligned.results.paired_rows
    for values in aligned.values:
        if not (values.is_flow and values.metric in gated):
            continue
        files = [row["file"] for base_row, row in pairs if not base_row[values.metric] and not row[values.metric]]
        if len(files) > tolerated_samples(len(pairs)):
            text = f"{len(files)} of {len(pairs)} pairs of clips have no flow"
            advice = f"replace or remove {listed(files)} on both sides"
            yield Check("pairs without flow", UNDECIDED, text, evidence=NotJudged(advice))


def _flow_hidden_by_grain(aligned: Aligned, outcomes: Sequence[Outcome]) -> Iterator[Check]:
    """Yield a check if the gate on flow has left out more than a few prompts for their noise (align/equal_noise.py)."""
    gated = {outcome.metric for outcome in outcomes}
    for values in aligned.values:
        left_out = set[str]()
        for correction in values.corrections:
            if correction.rule is Rule.EQUAL_NOISE:
                left_out = set(correction.prompts) - set(values.ids)
        total = len(values.ids) + len(left_out)
        if values.metric in gated and len(left_out) > tolerated_samples(total):
            text = f"grain hides the motion in {len(left_out)} of {total} prompts"
            advice = f"judge the motion of {listed(sorted(left_out))} by eye; to accept the grain, allow {NOISY!r}"
            yield Check("grain", UNDECIDED, text, evidence=NotJudged(advice))


def _diversity_without_seeds(results: AlignedResults, gates: Gates, outcomes: Sequence[Outcome]) -> Iterator[Check]:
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
    if was_asked_for and not any(map(gates.is_off, TOPICS[DIVERSITY.name])):
        advice = "sample several seeds for each prompt, or show with --names which files share a prompt"
        yield Check(BETWEEN_SEEDS, UNDECIDED, "no prompt has two samples to show diversity", evidence=NotJudged(advice))


def _unjudged_main_metric(results: AlignedResults, gates: Gates, outcomes: Sequence[Outcome]) -> Iterator[Check]:
    """Yield a check if no gate has judged what the suite is about, such as the flow for `motion`, and the user has not
    waived it. thumbnails.py does the same for diversity."""
    suite = results.base.result.suite
    # TOPICS has each suite's main metrics. The suite for image-to-video, FIRST_FRAMES, is about motion too.
    metrics = TOPICS.get(MOTION.name if suite == FIRST_FRAMES else suite)
    if not metrics or suite == DIVERSITY.name:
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
