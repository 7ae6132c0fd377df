"""Pairs the samples of two saved results, and refuses results that did not measure the same thing.

A base and a student can only be compared if they had the same prompts, seeds and size of frames, and were measured by
the same estimators. Each group of such properties has a function here that yields `Agreement`s: a property with its
value on each side. The first agreement whose two values differ becomes an error that says what to do, such as:

    not comparable: seeds differs, [0, 1] in BASE, [2, 3] in STUDENT; benchmark both models with the same --seeds

`check_comparable` is the entry point, and lists the groups in order. A result records how its samples were made in
`generation` (`made` is the same, with types), and how they were measured in `provenance` (with types: `measured`).
"""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal, NamedTuple

from pdmd.errors import UserError
from pdmd.io.files import relative_path

from ...features.estimators import RAFT
from ...features.weights_sources import SOURCES
from ...metrics.table import FLOW, parse_name, spec
from ...results.judging import custom_names
from ...results.saved import SavedResult, check_has_samples
from ...results.schema import HOW_TO_COMPLETE, SCHEMA_VERSION, Metric, Result, media_folder
from ...results.stored_user_metrics import advice_to_measure_again, user_metrics_of
from ...results.values import GUARD_KEY
from ...samples.frame_format import FrameFormat, format_of, frame_format, is_rounded_rate, nearly, same_formats
from ...samples.matching.file_names import compact, words
from ...samples.matching.pairing import joint_table, paired_before
from ...samples.record import GenerationRecord
from .aligned_results import AlignedResults
from .estimators import VERSION_KEYS, estimator_versions, flow_of, weights_of
from .pair_checks import check_formats, check_pairs, format_pairs, formats_of
from .versions import other_versions

#: The settings that two results must share: the name in messages -> the section and the key in generation.json. A
#: setting that one result does not record is skipped, which leaves the later checks on the rows of items.csv. The batch
#: size is not listed, because it only changes the last digits of samples.
SETTINGS = {
    "suite version": ("suite", "version"),
    "prompt file's sha256": ("prompts", "sha256"),
    "prompt domain": ("prompts", "domain"),
    "number of prompts": ("prompts", "n"),
    "first frames' sha256": ("first_frames", "sha256"),
    "seeds": ("suite", "seeds"),
    "noise of each prompt": ("suite", "own_noise"),
    "frames a second": ("media", "fps"),
    "video codec": ("media", "video"),
    "image format": ("media", "image"),
}
#: The keys of an estimator's provenance that may differ: the device, the paths of its weights, and the rule for blank
#: frames, which is a part of the metrics' versions. The weights themselves are compared by the key "sha256".
INCIDENTAL = ("device", "weights", "trunk_weights", GUARD_KEY)


def check_comparable(
    base: SavedResult, student: SavedResult, same_noise: bool = True, by_prompt: bool = True
) -> AlignedResults:
    """Return two results with their samples paired. Raises UserError if the results do not measure the same thing.

    The models, their steps and their guidance may differ, since they are what is compared. Without `same_noise`, the
    seeds may differ too.

    `by_prompt` says that the samples will be compared pair by pair, so a result may mix sizes or frame rates. Without
    it, the two results' means are compared, and these must be over samples of the same size and frame rate.
    """
    check_has_samples(base)
    check_has_samples(student)

    # Pair the samples.
    formats = formats_of(base), formats_of(student)  # the samples' sizes and frame rates
    base, student = _without_replaced_metrics(base, student), _without_replaced_metrics(student, base)
    results = with_same_ids(base, student)
    base, student = results.base, results.student

    # Check how the samples were made.
    _require(_settings(base, student, same_noise), base, student)
    results = _limit_to_round(results)
    base = results.base
    _require(_prompt_texts(base, student), base, student)
    _require(_sample_formats(base, student, by_prompt), base, student)
    check_pairs(results.pairs, (base.path, student.path), same_noise)
    check_formats(format_pairs(results.pairs, formats), (base.home, student.home))

    # Check how they were measured. This comes last, since samples of another size get another estimator too.
    _require(_metrics(base, student), base, student)
    _require(_estimators(base, student), base, student)
    return results


class Agreement(NamedTuple):
    """A property that must be equal in both results. `topic` chooses the advice that the error gives."""

    subject: str
    in_base: Any
    in_student: Any
    topic: Literal["", "format", "seeds", "prompts", "metric", "flow", "weights"] = ""


Agreements = Iterator[Agreement]


def with_same_ids(base: SavedResult, student: SavedResult) -> AlignedResults:
    """Pair the samples of two results, so that paired samples have the same id and comparable seeds.

    Another tool's samples may be known only by their file names. If an earlier comparison has paired such files, those
    pairs are kept, together with its notes on how it interpreted the names.
    """
    table = paired_before(base.samples, student.samples)
    if table:
        stored_notes = student.result.made.model.paired
        table = replace(table, readings=[str(note) for note in stored_notes])
    else:
        table = joint_table(base.samples, student.samples)
    base_samples, student_samples = table.sides
    return AlignedResults(base.with_samples(base_samples), student.with_samples(student_samples), table)


def check_planned(base: SavedResult, generation: Mapping[str, Any], folder: Path) -> None:
    """Raise UserError if the samples of a planned benchmark could not be compared with a stored base.

    `generation` is what the benchmark will write to generation.json, and `folder` is where its result will go.
    """
    check_has_samples(base)
    if base.result.stopped_early:
        raise UserError(_stopped_early_message(base))
    made = GenerationRecord.read(generation)
    suite, name, prompts = str(made.suite.name), str(made.model.name), made.prompts.n
    unmeasured = Result(SCHEMA_VERSION, suite, name, generation, {}, prompts, (), (), {})
    planned = SavedResult(folder, unmeasured, items=(), prompts=())
    _require(_settings(base, planned, same_noise=True), base, planned)


def _require(agreements: Agreements, base: SavedResult, student: SavedResult) -> None:
    """Raise UserError for the first agreement whose two values differ."""
    for agreement in agreements:
        if agreement.in_base != agreement.in_student:
            raise UserError(_error_message(agreement, base, student))


def _limit_to_round(results: AlignedResults) -> AlignedResults:
    """Return the results without the base's prompts and seeds that the student's rounds have left out.

    Raises UserError if the base stopped before the student did.
    """
    base, student = results.base, results.student
    if base.result.stopped_early and not student.by_prompt.keys() <= base.by_prompt.keys():
        raise UserError(_stopped_early_message(base))
    round = student.result.round
    if round is None:
        return results
    if round.is_early:
        base = base.with_prompts(student.by_prompt.keys())
    if round.seeds and not base.is_from_another_tool:
        base = base.with_first_seeds(round.seeds)
    return replace(results, base=base)


def _stopped_early_message(base: SavedResult) -> str:
    return f"not comparable: the base {base.path} stopped after {base.result.round}; {HOW_TO_COMPLETE}"


def _without_replaced_metrics(saved: SavedResult, other: SavedResult) -> SavedResult:
    """Return `saved` without each built-in metric whose name a user's metric has in the `other` result.

    The two metrics share only their name, so their values must not be compared.
    """
    replaced = custom_names(other.result) - custom_names(saved.result)
    if not replaced:
        return saved
    metrics = tuple(metric for metric in saved.result.metrics if metric.quantity not in replaced)
    return replace(saved, result=replace(saved.result, metrics=metrics))


# The groups of properties that must agree


def _settings(base: SavedResult, student: SavedResult, same_noise: bool) -> Agreements:
    """Yield the suite, and each of the SETTINGS that both results record."""
    yield Agreement("suite", base.result.suite, student.result.suite)
    has_images = _has_only_images(base) or _has_only_images(student)
    for subject, (section, key) in SETTINGS.items():
        in_base = base.result.generation.get(section, {}).get(key)
        in_student = student.result.generation.get(section, {}).get(key)
        if in_base is None or in_student is None:
            continue
        if key == "seeds":
            # Only the common start of the lists must agree, since a larger --seeds adds further seeds at the end.
            if same_noise and in_base[: len(in_student)] != in_student[: len(in_base)]:
                yield Agreement(subject, in_base, in_student, "seeds")
        elif key == "fps":
            if not has_images and not _is_same_rate(in_base, in_student):
                yield Agreement(subject, in_base, in_student)
        elif key == "n":
            # With --until-decided, a benchmark may stop early. So compare how many prompts each side has planned.
            in_base = base.result.made.prompts.planned or in_base
            in_student = student.result.made.prompts.planned or in_student
            yield Agreement(subject, in_base, in_student, "prompts")
        else:
            yield Agreement(subject, in_base, in_student)


def _is_same_rate(base_fps: object, student_fps: object) -> bool:
    """Return whether two frame rates agree, allowing for tools that round the rate when they convert a clip."""
    if nearly(base_fps, student_fps):
        return True
    # `frame_format` only serves to parse the rates here, so the size of 0 x 0 means nothing.
    return is_rounded_rate(frame_format(0, 0, str(base_fps)).fps, frame_format(0, 0, str(student_fps)).fps)


def _has_only_images(saved: SavedResult) -> bool:
    """Return whether all readable samples have a single frame. An unreadable sample has 0 frames."""
    return {row["frames"] for row in saved.items} - {"0"} == {"1"}


def _prompt_texts(base: SavedResult, student: SavedResult) -> Agreements:
    """Yield the prompts whose texts differ in more than punctuation.

    An empty text is skipped, because the files of one side may be known by their names alone.
    """
    base_texts, student_texts = base.first("prompt"), student.first("prompt")
    for key in sorted(base_texts.keys() & student_texts.keys()):
        base_words, student_words = compact(words(base_texts[key])), compact(words(student_texts[key]))
        if base_words and student_words and base_words != student_words:
            yield Agreement(f"the text of prompt {key}", base_texts[key], student_texts[key])


def _sample_formats(base: SavedResult, student: SavedResult, by_prompt: bool) -> Agreements:
    """Yield the sizes and frame rates of the samples behind the two results' means, if they differ.

    A result's means leave out any sample whose size or frame rate differs from the rest, and `averaged` is false for
    such a sample.

    With `by_prompt`, `check_formats` checks each pair of samples anyway. This check then yields nothing in the two
    cases in which a result may well have several formats: its means have left out a sample, or other tools made the
    samples of both results.
    """
    is_mixed = not all(map(base.averaged, base.items)) or not all(map(student.averaged, student.items))
    by_other_tools = base.is_from_another_tool and student.is_from_another_tool
    if by_prompt and (is_mixed or by_other_tools):
        return
    in_base, in_student = _averaged_formats(base), _averaged_formats(student)
    if in_base and in_student and not same_formats(in_base, in_student):
        yield Agreement("the samples' size or frame rate", _in_words(in_base), _in_words(in_student), "format")


def _in_words(formats: set[FrameFormat]) -> str:
    return ", ".join(sorted(map(str, formats)))


def _averaged_formats(saved: SavedResult) -> set[FrameFormat]:
    """Return the formats of the readable samples that are part of a result's means."""
    formats = [format_of(row) for row in saved.items if saved.averaged(row)]
    return {sample_format for sample_format in formats if sample_format}


def _metrics(base: SavedResult, student: SavedResult) -> Agreements:
    """Yield the unit, the direction and the estimator of each metric that both results have in one version."""
    differing = other_versions(base.result, student.result)
    for metric in base.result.metrics:
        other = student.result.metric(metric.name)
        if other is None or metric.name in differing:
            continue
        topic: Literal["metric", ""] = "metric" if metric.name in user_metrics_of(student.result) else ""
        yield Agreement(f"unit of {metric.name}", metric.unit, other.unit, topic)
        yield Agreement(f"direction of {metric.name}", metric.direction, other.direction, topic)
        estimators = _without_versions(metric, base.result), _without_versions(other, student.result)
        yield Agreement(f"estimator of {metric.name}", *estimators, _topic_of(metric.name))


def _without_versions(metric: Metric, result: Result) -> str:
    """Return the name of a metric's estimator, without the versions of libraries that the name may contain."""
    text = metric.estimator
    for version in estimator_versions(result).values():
        text = text.replace(version, "")
    return text


def _estimators(base: SavedResult, student: SavedResult) -> Agreements:
    """Yield what the provenance records about each network or algorithm that measured both results, its name first."""
    differing = other_versions(base.result, student.result)
    for name, in_base in base.result.measured.estimators.items():
        in_student = student.result.provenance.get(name)
        if not isinstance(in_student, Mapping) or name in differing:
            continue
        keys = (in_base.keys() | in_student.keys()) - {*INCIDENTAL, *VERSION_KEYS}
        if weights_of(in_base) == weights_of(in_student):  # different files can hold the same weights
            keys.discard("sha256")
        for key in sorted(keys, key=lambda key: (key != "name", key)):
            yield Agreement(f"{key} of the {name} estimator", in_base.get(key), in_student.get(key), _topic_of(name))


# The error, and its advice


def _error_message(agreement: Agreement, base: SavedResult, student: SavedResult) -> str:
    """Return the error for a property that differs, followed by the advice for its topic."""

    def text(value: Any) -> str:
        return value if isinstance(value, str) else json.dumps(value, default=str)

    subject, in_base, in_student, topic = agreement
    message = f"not comparable: {subject} differs, {text(in_base)} in {base.path}, {text(in_student)} in {student.path}"
    if topic == "format":
        message += f"; {with_same_ids(base, student).format_advice}"
    if topic == "seeds":
        message += "; benchmark both models with the same --seeds"
    if topic == "metric":
        message += f"; {advice_to_measure_again(base)}"
    if topic == "prompts":
        message += "; use the same --limit for both, or let pdmd bench --until-decided save samples instead"
    flow = flow_of(base)  # the base's estimator of optical flow
    only_raft_weights_differ = topic == "flow" and flow == flow_of(student) == RAFT
    if topic == "weights" or only_raft_weights_differ:
        message += "; benchmark the student again, and name the base's file with --weights"
    elif topic == "flow" and flow:
        message += f"; {_advice_to_remeasure_flow(student, base, flow)}"
    return message


def _topic_of(name: str) -> Literal["", "flow", "weights"]:
    """Return the topic of the advice if an estimator differs. `name` is a metric, or an entry of the provenance.

    "flow"     the estimator of optical flow, or the metric of mean flow. Other metrics of the flow get no advice
    "weights"  a metric whose network has a file of weights that pdmd knows (SOURCES)
    """
    if name == "flow" or spec(name).of_flow:
        return "flow" if parse_name(name).quantity in ("flow", FLOW) else ""
    return "weights" if spec(name).network in SOURCES else ""


def _advice_to_remeasure_flow(student: SavedResult, base: SavedResult, flow: str) -> str:
    """Return advice with the command that measures the student's clips with `flow`, the base's estimator of optical
    flow. The command puts the new result next to the old one."""
    clips = media_folder(student.result, student.path) or student.path.parent
    base_folder = relative_path(base.path.parent)
    out = relative_path(student.path.parent / os.pardir / flow)
    command = ["pdmd", "bench", "--suite", student.result.suite, "--media", relative_path(clips)]
    if flow == RAFT:
        command += ["--base", base_folder, "--out", out]
    else:
        command += ["--flow", flow, "--out", out]
    advice = f"compare the result of: {shlex.join(command)}"
    if any((clips / row["file"]).exists() for row in student.items):
        return advice
    return f"add --base {base_folder} to its pdmd bench, or put its clips back, and {advice}"
