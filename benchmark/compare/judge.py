"""Compare two results prompt by prompt: how each metric changed, and which gates pass.

Each accepted baseline may have lost a little, and after some of them half is gone. So a student is also judged
against the first baseline, which lies in a folder beside the present one.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import numpy as np

from pdmd.errors import UserError, suggest

from ..media.file_names import listed
from ..media.frame_format import nearly
from ..metric_table import kind, title
from ..paired_tests import BETTER, UNDECIDED, WORSE, PairedValues, verdict
from ..results.saved import FIRST, SavedResult, locate, read_saved
from ..stats import Interval
from ..suites import NO_PROMPTS
from . import words
from .aligned_results import AlignedResults
from .comparable import check_comparable, other_libraries
from .comparison import SCHEMA_VERSION, Change, Comparison, Judged, PromptChange, Source
from .coverage import coverage_of
from .equal_noise import FLOW, under_equal_noise
from .fault_counts import count_faults
from .gates import FAILED, NOT_WORSE, Gates, check_suite, decide, default_gates
from .missing_samples import count_missing
from .paired_values import COMPANIONS, CONTENT, STATED_BY, has, pair_all
from .votes import Ballots, count_votes


def compare_results(baseline: Path, new: Path, gates: Gates | None = None, same_noise: bool = True) -> Comparison:
    """Compare two results, each a result.json or its folder. Without `gates`, the suite's own apply.

    `same_noise` demands equal seeds. If a first baseline is kept, the student is also judged against that one, and
    each comparison gets half the chance of a false alarm. Raises UserError if a result is incomplete, the two cannot be
    compared, or the gates do not fit them.
    """
    base, student = read_saved(baseline), read_saved(new)
    gates = gates or default_gates(base.result.suite)
    if first := first_of(baseline):
        gates = replace(gates, share=0.5)
    comparison = compare_saved(base, student, gates, same_noise)
    if first:  # its gates fail only if a loss is shown
        shown = replace(gates, gates=tuple(replace(gate, require=NOT_WORSE) for gate in gates.gates))
        try:
            since = compare_saved(read_saved(first), student, shown, same_noise)
        except UserError as error:
            notes = *comparison.notes, f"the first baseline is left out: {error}"
            comparison = replace(comparison, notes=notes)
        else:
            changes = tuple(replace(change, prompts=()) for change in since.changes)
            comparison = replace(comparison, first=_summed_up(replace(since, changes=changes)))
    return _summed_up(comparison)


def with_votes(comparison: Comparison, ballots: Ballots) -> Comparison:
    """The comparison with what people prefer. Raises UserError if no vote is on its clips."""
    people, left_out = count_votes(ballots, comparison.results)
    return _summed_up(replace(comparison, people=people, notes=(*comparison.notes, *left_out)))


def _summed_up(comparison: Comparison) -> Comparison:
    return replace(comparison, summary=(words.headline(comparison), *map(str, words.answers(comparison))))


def first_of(baseline: Path) -> Path | None:
    """The folder of the first baseline, if another one than the present is kept."""
    first = locate(baseline).parent / FIRST
    return first if locate(first).is_file() else None


def compare_saved(base: SavedResult, student: SavedResult, gates: Gates, same_noise: bool) -> Comparison:
    """The comparison of two results, still without its summary in words."""
    results = check_comparable(base, student, same_noise)
    _check_gates(gates, results)
    paired, notes = [replace(values, same=results.same_files) for values in pair_all(results)], list[str]()
    for i, values in enumerate(paired):
        if values.metric.startswith(FLOW):
            paired[i], notes = under_equal_noise(values, results)
    faults = (*count_missing(results, gates), *count_faults(results, gates))
    worse = [str(count) for count in faults if count.status == FAILED]
    outcomes = decide(gates, {values.metric: values for values in paired}, _absent(gates, results), worse)
    by_metric, changes = {outcome.metric: outcome for outcome in outcomes}, []
    for values in paired:
        gate = by_metric.get(values.metric)
        change = change_of(values, gates.level, gate.margin if gate else None)
        if change.verdict == BETTER and gate and gate.status == UNDECIDED:
            notes.append(f"{title(change.metric)} {gate.reason}")
            change = replace(change, verdict=UNDECIDED)
        changes.append(replace(change, prompts=tuple(_by_loss(values, results))))
    if left_out := list(dict.fromkeys(text for values in paired for text in values.left_out)):
        notes.append(f"left out: {listed(left_out, '; ')}")
    return Comparison(
        schema_version=SCHEMA_VERSION,
        suite=results.base.result.suite,
        base=_source(results.base),
        student=_source(results.student),
        gates=gates.source,
        level=gates.level,
        changes=tuple(changes),
        outcomes=outcomes,
        notes=(*notes, *_pairing(results), *results.pairs.readings, *other_libraries(base, student)),
        same_files=results.same_files,
        faults=faults,
        results=results,
        coverage=coverage_of(results),
    )


def _check_gates(gates: Gates, results: AlignedResults) -> None:
    """Raise UserError for gates of another suite, or on metrics that nobody computed."""
    check_suite(gates, results.base.result.suite)
    computed = {m.name for saved in (results.base, results.student) for m in saved.result.metrics}
    computed |= {name for name in STATED_BY if has(results.base, name)}
    others = [gate for gate in gates.gates if gate.metric not in COMPANIONS]
    for gate in others:
        if not kind(gate.metric).by_prompt:
            raise UserError(
                f"gates {gates.source}: {gate.metric} is not a mean over prompts, and a gate can only judge such means"
            )
        if gate.metric not in computed and not gate.optional:
            raise UserError(
                f"gates {gates.source}: neither result has {gate.metric!r}; {suggest(gate.metric, sorted(computed))}"
            )
    if others and not computed & {gate.metric for gate in others}:
        names = ", ".join(gate.metric for gate in others)
        raise UserError(f"gates {gates.source}: neither result has any of {names}; there is nothing to compare")


def _absent(gates: Gates, results: AlignedResults) -> dict[str, str]:
    """The gates that fail because only one of the results has their metric, with the reason.

    An optional gate does not fail if one of them was measured by a pdmd that did not know the metric yet.
    """
    absent = {}
    for gate in gates.gates:
        in_base, in_student = has(results.base, gate.metric), has(results.student, gate.metric)
        if in_base == in_student or (gate.optional and (in_student or not _knew(results.student, gate.metric))):
            continue
        which, lacking = ("student", results.student) if in_base else ("base", results.base)
        reasons = {m.metric: m.reason for m in lacking.result.missing}
        reason = reasons.get(STATED_BY.get(gate.metric, gate.metric))
        absent[gate.metric] = f"the {which} was measured without it" + (f" ({reason})" if reason else "")
    return absent


def _knew(saved: SavedResult, metric: str) -> bool:
    """Whether the pdmd that measured a result knew a metric: then the result has it or says why not. Embeddings lie
    beside a result unstated, since there are `look`s."""
    name, result = STATED_BY.get(metric, metric), saved.result
    stated = {m.name for m in result.metrics} | {m.metric for m in result.missing}
    return name in stated or (name in CONTENT and any("look" in row for row in saved.items[:1]))


def change_of(values: PairedValues, level: float, margin: float | None) -> Change:
    """How a metric changed from the base to the student; without its prompts. `margin` is the gate's, None without
    a gate."""
    scale, judged = values.scale, values.judged
    change, interval = _mean_change(values, level)
    found, stopped = verdict(_gain(judged, level), None if margin is None else scale.inner(margin)), values.stopped
    if found != WORSE and margin is not None and stopped.count > margin * stopped.n:
        found = WORSE if stopped.beyond(margin) <= 1 - level else UNDECIDED
    return Change(
        metric=values.metric,
        unit=values.unit,
        direction=values.direction,
        scale=scale.name,
        n=len(values.base),
        base=_mean(values.base),
        student=_mean(values.student),
        change=change,
        interval=interval,
        test=values.losses.p_value() if interval else None,
        verdict=UNDECIDED if values.problem else found,
        problem=values.problem,
        prompts=(),
        judged=Judged(len(judged.base), *_mean_change(judged, level), stopped.count),
    )


def _gain(values: PairedValues, level: float) -> Interval | None:
    """The interval of the mean gain, on the metric's scale; None for a single prompt."""
    if values.same:
        return Interval(0.0, 0.0, level, "none: the files are the same")
    return values.gains.interval(level) if len(values.base) > 1 else None


def _mean_change(values: PairedValues, level: float) -> tuple[float, Interval | None]:
    """The mean change, student minus base, and its interval, as people state them."""
    scale, gain = values.scale, _gain(values, level)
    change = -scale.stated(_mean(scale(values.base, values.student).drops))
    if gain is None:
        return change, None
    low, high = (gain.low, gain.high) if values.direction == "higher" else (-gain.high, -gain.low)
    return change, replace(gain, low=-scale.stated(-low), high=-scale.stated(-high))


def _mean(x: np.ndarray) -> float:
    return float(x.mean()) if len(x) else 0.0


def _by_loss(values: PairedValues, results: AlignedResults) -> Iterator[PromptChange]:
    """Every prompt, from the greatest loss to the greatest gain; ties in the order of the prompts."""
    texts, losses = results.base.first("prompt"), values.losses.drops
    files = results.base.first("file"), results.student.first("file")
    for i in np.argsort(-losses, kind="stable"):
        key = values.ids[i]
        yield PromptChange(
            id=key,
            prompt=texts.get(key, ""),
            base=float(values.base[i]),
            student=float(values.student[i]),
            loss=float(losses[i]),
            base_file=files[0].get(key, ""),
            student_file=files[1].get(key, ""),
        )


def _source(saved: SavedResult) -> Source:
    provenance, model = saved.result.provenance, saved.result.generation.get("model", {})
    git = provenance.get("git") or {}
    settings = [f"{key} {model[key]}" for key in ("sampler", "steps", "guidance") if model.get(key) is not None]
    return Source(
        model=saved.result.model,
        path=str(saved.path),
        created=str(provenance.get("created", "")),
        commit=str(git.get("commit", ""))[:12] + (" with changes" if git.get("changed") else ""),
        settings=", ".join(settings),
    )


def _pairing(results: AlignedResults) -> Iterator[str]:
    """What a reader has to know of how the samples were paired: by file name, or only some of the suite's prompts."""
    base, student = results.base.by_prompt.keys(), results.student.by_prompt.keys()
    suite = results.base.result.generation.get("prompts", {}).get("n") or 0
    both = len(base & student)
    if results.student.result.generation.get("model", {}).get("domain") == NO_PROMPTS:
        yield f"{both} pairs of files with the same name were compared, since no prompt is known"
    elif both < max(len(base), len(student), suite):
        yield f"prompts on both sides: {both} (base: {len(base)}, student: {len(student)}, suite: {suite or 'unknown'})"
    if (copies := results.copies) and not results.same_files:
        yield f"{len(copies)} of the student's files are identical to the base's: {listed(copies)}"
    if alone := results.seeds_alone:
        yield f"only seeds that both sides have are compared; left out: {listed(alone)}"
    before, after = results.rows
    pairs = [(row, after[key]) for key, row in before.items() if key in after and row["fps"] and after[key]["fps"]]
    # Tools that convert clips often lose a frame.
    if lengths := [(a, b) for a, b in pairs if not nearly(a["frames"], b["frames"], apart=1)]:
        a, b = lengths[0]
        note = f"{a['file']} has {a['frames']} frames in the base, {b['frames']} in the student"
        yield f"{len(lengths)} pairs differ in length: {note}"
    if differing := list(results.other_format.values()):
        yield f"{len(differing)} of them left out for another size or frame rate: {listed(differing, '; ')}"
