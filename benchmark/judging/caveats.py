"""What a verdict does not cover, and why. Every headline, report and file takes its caveats from here.

A caveat never changes the verdict or the exit code. An optional gate that was measured on neither side gets no caveat,
unless its network has failed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from ..artefacts.decay import COLOUR
from ..artefacts.detectors import PURE_NOISE, judged_by_thumbnail
from ..metrics.table import (
    CONTENT,
    MISSING_REASON_FROM,
    PICTURES_ALIKE,
    SHARPNESS,
    TOPICS,
    UNKNOWN_METRIC,
    compares_seeds,
    spec,
    title,
)
from ..results.causes import causes_of, reasons_of
from ..results.judging import is_custom, recorded_judging
from ..results.stale import why_stale
from ..results.stored_user_metrics import STATE_A_VERSION, is_edited, user_metrics_of
from ..samples.matching.file_names import listed
from ..suites import SUITES
from .align.aligned_results import AlignedResults
from .align.paired_values import CONTRAST, can_compare, lost_embeddings, why_other_code
from .align.values import Aligned
from .checks import NOT_MEASURED
from .gate_files import Gate, Gates
from .gates import Outcome


@dataclass(frozen=True)
class Caveat:
    """A `claim` that can follow "passed, but", and its `cause`. If it is about frames or prompts that are missing, they
    are this `share` of all."""

    claim: str
    cause: str
    share: float = 0.0

    def __str__(self) -> str:
        return f"{self.claim} ({self.cause})"


WITHOUT_FIRST_BASELINE = Caveat("the losses since the first baseline were not judged", "it cannot be compared")
SAME_VERSION = "the checksums of its code or weights differ; raise its version if that changes its values"


def caveats_of(aligned: Aligned, gates: Gates, outcomes: Sequence[Outcome]) -> tuple[Caveat, ...]:
    results = aligned.results
    judged = [outcome.metric for outcome in outcomes if outcome.status != NOT_MEASURED]
    return (
        *_stale_results(results),
        *_missing_frames(results),
        *_unmeasured_decay(results),
        *_roughly_judged_noise(results),
        *_open_question(results, gates, judged),
        *_skipped_gates(results, [gate for gate in gates.gates if gate.metric not in judged]),
        *_rough_gates(aligned, judged),
        *_skipped_prompts(results),
        *_prompts_without_values(aligned, judged),
        *_changed_metrics(aligned, judged),
        *_edited_metrics(aligned),
        *_one_sided_user_metrics(results, gates),
    )


def missing_parts(results: AlignedResults) -> list[Caveat]:
    """The caveats on prompts and frames that no figure includes."""
    return [*_skipped_prompts(results), *_missing_frames(results)]


def why_one_sided(results: AlignedResults, metric: str, pronoun: str = "it") -> str:
    """Why a metric that was measured on at least one side cannot be compared; empty otherwise."""
    sides = {"base": results.base, "student": results.student}
    for side, saved in sides.items():
        if file := lost_embeddings(saved, metric):
            return f"the {side}'s {file} is missing"
    lacking = [side for side, saved in sides.items() if not can_compare(saved, metric)]
    return f"the {lacking[0]} was measured without {pronoun}" if len(lacking) == 1 else ""


def _stale_results(results: AlignedResults) -> Iterator[Caveat]:
    for side, saved in ("base", results.base), ("student", results.student):
        if error := why_stale(saved.path):
            yield Caveat(f"the {side}'s result is from an earlier run", f"its last benchmark ended with: {error}")


def _missing_frames(results: AlignedResults) -> Iterator[Caveat]:
    student = results.samples[1]
    lengths, expected = student.own("frames"), student.partner("frames")
    is_short = lengths < expected
    if is_short.any():
        shortest, in_base = min(zip(lengths[is_short], expected[is_short], strict=True))
        example = f"{shortest:.0f} instead of {in_base:.0f}"
        share = float((expected - lengths)[is_short].sum() / expected.sum())
        yield Caveat(f"{is_short.sum()} of {len(lengths)} clips lack frames", example, share)


def _unmeasured_decay(results: AlignedResults) -> Iterator[Caveat]:
    in_base, in_student = (side.has(COLOUR.column) for side in results.samples)
    are_clips = all((side.own("frames") > 2).any() for side in results.samples)
    if in_base != in_student and are_clips:
        yield Caveat(
            "decay was not compared", f"the {'student' if in_base else 'base'} was measured by a pdmd before 0.9.0"
        )


def _roughly_judged_noise(results: AlignedResults) -> Iterator[Caveat]:
    student = results.samples[1]
    is_uncertain = judged_by_thumbnail(student) & (student.own("noise") <= PURE_NOISE)
    if is_uncertain.any():
        cause = "the base was measured by a pdmd before 0.10.0; measure it again"
        yield Caveat(f"noise was only roughly told from texture in {is_uncertain.sum()} {results.what}", cause)


def _open_question(results: AlignedResults, gates: Gates, judged: Sequence[str]) -> Iterator[Caveat]:
    """The suite's own question, if it was not asked. Users' own gates may ask another one."""
    suite = SUITES.get(results.base.result.suite)
    if suite is None:
        return
    if suite.compares_seeds:
        seeds = [len(rows) for rows in results.readable[1].values()]
        if 0 < seeds.count(1) < len(seeds):
            prompts = f"{seeds.count(1)} of {len(seeds)} prompts"
            yield Caveat(f"diversity between seeds was not judged in {prompts}", "each has only one pair of samples")
        elif seeds.count(1) == len(seeds):
            yield Caveat(
                "diversity between seeds was not judged", "no two files are known to share a prompt; see --names"
            )
    elif gates.is_default and suite.name in TOPICS and not set(TOPICS[suite.name]) & set(judged):
        yield Caveat(f"{title(TOPICS[suite.name][0])} was not judged", "it has no default gate")


def _skipped_gates(results: AlignedResults, skipped: Sequence[Gate]) -> Iterator[Caveat]:
    base, student = results.base.result, results.student.result
    failures = reasons_of(base, causes_of(base).failed_network)
    failures |= reasons_of(student, [*causes_of(student).unusable_files, *causes_of(student).failed_network])
    metrics_by_cause: dict[str, list[str]] = {}
    for gate in skipped:
        metric = gate.metric
        needs_seeds = metric == "seeds_alike" or compares_seeds(MISSING_REASON_FROM.get(metric, metric))
        if gate.optional and needs_seeds and not results.has_seeds:
            continue
        cause = why_one_sided(results, metric) or failures.get(MISSING_REASON_FROM.get(metric, metric))
        if not cause and metric in CONTENT and can_compare(results.base, metric):
            cause = "too few samples"
        if not (cause or gate.optional or spec(metric).world):
            cause = "measured on neither side"
        if cause:
            metrics_by_cause.setdefault(cause, []).append(metric)
    for cause, metrics in metrics_by_cause.items():
        titles = ", ".join(map(title, metrics))
        if len(metrics) == 1:
            yield Caveat(f"{titles} was not judged", cause)
        else:
            yield Caveat(f"{titles} were not judged", why_one_sided(results, metrics[0], "them") or cause)


def _rough_gates(aligned: Aligned, judged: Sequence[str]) -> Iterator[Caveat]:
    """The gates that lack a part of their evidence."""
    results = aligned.results
    compares_by_network = any(metric == "seeds_alike" or compares_seeds(metric) for metric in judged)
    if results.has_seeds and PICTURES_ALIKE in judged and not compares_by_network:
        yield Caveat("only thumbnails judged the diversity", "--fetch downloads LPIPS and DINOv3")
    if SHARPNESS in judged and not is_custom(results.base.result, SHARPNESS):
        for side, saved in ("base", results.base), ("student", results.student):
            if not any(CONTRAST in row for row in saved.items):
                yield Caveat("contrast was not compared", f"the {side} was measured by a pdmd before 0.8.0")


def _skipped_prompts(results: AlignedResults) -> Iterator[Caveat]:
    """The student's prompts that no gate saw. Prompts that the student lacks are counted in missing_samples.py."""
    base, student = results.base.by_prompt.keys(), results.student.by_prompt.keys()
    prompts_by_cause = {
        "the base lacks them": student - base,
        "no pair of their samples can be read": (student & base) - results.readable[1].keys(),
        "their size or frame rate differs from the base's": set(results.other_format),
    }
    for cause, prompts in prompts_by_cause.items():
        if prompts:
            claim = f"{len(prompts)} of {len(student)} {results.base.result.units} were not judged"
            yield Caveat(claim, cause, len(prompts) / len(student))


def _prompts_without_values(aligned: Aligned, judged: Sequence[str]) -> Iterator[Caveat]:
    """The prompts that have a pair of samples, but no pair of values for some gates."""
    results = aligned.results
    paired = set(results.samples[1].prompts.tolist())
    skipped, titles, causes = set[str](), list[str](), list[str]()
    for values in aligned.values:
        without_value = paired - set(values.ids)
        if without_value and values.metric in judged and not values.problem:
            skipped |= without_value
            titles.append(title(values.metric))
            causes += values.left_out or (aligned.noise_notes if values.is_flow else ())
    if skipped:
        cause = causes[0] if causes else "they have too few samples"
        units = results.base.result.units
        yield Caveat(f"{len(skipped)} of {len(paired)} {units} were not judged on {listed(titles)}", cause)


def _changed_metrics(aligned: Aligned, judged: Sequence[str]) -> Iterator[Caveat]:
    """The metrics whose definition differs between the two results, or is not known."""
    base, student = aligned.results.base.result, aligned.results.student.result
    if is_custom(base, SHARPNESS) != is_custom(student, SHARPNESS) and SHARPNESS not in judged:
        yield Caveat("sharpness was not judged", "only one result has your own metric of that name")
    for saved in aligned.results.base, aligned.results.student:
        if saved.stored and saved.stored.result.metric("factor_diversity") != saved.result.metric("factor_diversity"):
            yield Caveat("factor diversity has only the factors that an earlier pdmd read", "measure both again")
    for values in aligned.values:
        metric, name = values.metric, title(values.metric)
        before, after = recorded_judging(base, metric), recorded_judging(student, metric)
        recorded = before or after
        if before and after:
            if values.user_spec and why_other_code(aligned.results, metric):
                if metric not in judged:  # else its gate has failed
                    yield Caveat(f"the base has other code for {name}", "measure both with the same --metric")
            elif values.user_spec and why_other_code(aligned.results, metric, unreached=True):
                yield Caveat(f"the base may have other code for {name}", STATE_A_VERSION)
            elif before.version != after.version and not values.user_spec:
                yield Caveat(
                    f"{name} has changed from version {before.version} to {after.version}", "measure both again"
                )
            elif before.scale != after.scale:
                yield Caveat(f"{name} was judged by its {after.scale}", f"the base records the scale {before.scale}")
        elif is_custom(student, metric):
            if recorded and recorded.version != "1":
                yield Caveat(f"{name} may have changed", "only one result records its version; measure both again")
            elif not recorded and metric in judged and spec(metric) is UNKNOWN_METRIC:
                yield Caveat(
                    f"{name} was judged by its difference", "neither result records its scale; measure both again"
                )


def _edited_metrics(aligned: Aligned) -> Iterator[Caveat]:
    """Name the metrics that are compared only because both results state the same version."""
    for values in aligned.values:
        if is_edited(aligned.results.base, aligned.results.student, values.metric):
            yield Caveat(f"{title(values.metric)} has changed without a new version", SAME_VERSION)


def _one_sided_user_metrics(results: AlignedResults, gates: Gates) -> Iterator[Caveat]:
    """The student's metrics of --metric that the base lacks. Those with a gate are among the skipped gates."""
    gated = {gate.metric for gate in gates.gates}
    for metric in user_metrics_of(results.student.result):
        if metric not in gated and (cause := why_one_sided(results, metric)):
            yield Caveat(f"{title(metric)} was not compared", cause)
