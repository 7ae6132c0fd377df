"""Which samples of two results belong together, and whether the results measured the same thing."""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from pathlib import Path
from statistics import fmean
from typing import Any, Literal, NamedTuple

from pdmd.domains import domain_of
from pdmd.errors import UserError
from pdmd.io.files import relative_path

from ...features.weights import SOURCES
from ...metrics.table import DIS, FLOW, SHARPNESS, spec
from ...metrics.world.factor_diversity import open_entropies
from ...results.compat import with_corrected_digests
from ...results.judging import is_custom
from ...results.saved import SavedResult, check_has_samples
from ...results.schema import HOW_TO_COMPLETE, SCHEMA_VERSION, Metric, Result, media_folder
from ...results.stored_user_metrics import measure_again, user_metrics_of
from ...samples.frame_format import FrameFormat, format_of, frame_format, is_rounded_rate, nearly, same_formats
from ...samples.matching.file_names import compact, words
from ...samples.matching.pairing import joint_table, paired_before
from ...samples.rounds import PLANNED
from .aligned_results import AlignedResults
from .estimators import RAFT, flow_of, weights_of
from .libraries import VERSION_KEYS, of_estimators
from .pair_checks import check_formats, check_pairs, format_pairs, formats_of

#: The settings that two results must share, and their keys in generation.json. If a result does not record a setting,
#: items.csv decides. The batch size may differ: it only changes the last digits of samples.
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
#: What may differ in an estimator's provenance: the device, and where its weights are stored. The weights may not.
INCIDENTAL = ("device", "weights", "trunk_weights", "earlier_sha256")


class Agreement(NamedTuple):
    """A property that has to agree, with its two values. Its `topic` chooses the advice if they differ."""

    what: str
    in_base: Any
    in_student: Any
    topic: Literal["", "format", "seeds", "prompts", "metric", "flow", "weights", "judge"] = ""


Agreements = Iterator[Agreement]


def with_same_ids(base: SavedResult, student: SavedResult) -> AlignedResults:
    """Pair the samples of two results, so that paired samples have the same id and comparable seeds."""
    if table := paired_before(base.samples, student.samples):
        table = replace(table, readings=[*map(str, student.result.generation.get("model", {}).get("paired", []))])
    else:
        table = joint_table(base.samples, student.samples)
    return AlignedResults(base.with_samples(table.sides[0]), student.with_samples(table.sides[1]), table)


def check_comparable(
    base: SavedResult, student: SavedResult, same_noise: bool = True, by_prompt: bool = True
) -> AlignedResults:
    """Pair the samples of two results. Raises UserError, naming both values, if the results do not measure the same
    thing.

    The models, their steps and their guidance may differ, since they are what is compared. Without `same_noise`, the
    seeds may differ too. With `by_prompt`, mixed sizes or frame rates are allowed, because the samples will be compared
    pair by pair. Without it, both results' means must be over samples of the same format.
    """
    check_has_samples(base)
    check_has_samples(student)
    base = replace(base, result=with_corrected_digests(base.result, student.result))
    student = replace(student, result=with_corrected_digests(student.result, base.result))
    base, student = _with_factors_of(student, base), _with_factors_of(base, student)
    formats = formats_of(base), formats_of(student)
    results = with_same_ids(_without_namesake(base, student), _without_namesake(student, base))
    base, student = results.base, results.student

    def check(*agreements: Agreements) -> None:
        for agreement in chain(*agreements):
            if agreement.in_base != agreement.in_student:
                raise UserError(_difference(agreement, base, student))

    check(_settings(base, student, same_noise))
    results = _in_round_of_student(results)
    base = results.base
    check(_prompt_texts(base, student), _sample_formats(base, student, by_prompt))
    check_pairs(results.pairs, (base.path, student.path), same_noise)
    check_formats(format_pairs(results.pairs, formats), (base.home, student.home))
    check(_metrics(base, student), _estimators(base, student))  # last, since another size gives another estimator too
    return results


def check_planned(base: SavedResult, generation: Mapping[str, Any], folder: Path) -> None:
    """Raises UserError if the samples that this content of generation.json describes could not be compared with a
    stored base. Their result would go into `folder`."""
    check_has_samples(base)
    if base.result.stopped_early:
        raise UserError(_lacks_prompts(base))
    suite, name, prompts = generation["suite"]["name"], generation["model"]["name"], generation["prompts"]["n"]
    planned = SavedResult(folder, Result(SCHEMA_VERSION, suite, name, generation, {}, prompts, (), (), {}), (), ())
    for agreement in _settings(base, planned, same_noise=True):
        if agreement.in_base != agreement.in_student:
            raise UserError(_difference(agreement, base, planned))


def _in_round_of_student(results: AlignedResults) -> AlignedResults:
    """If the student has stopped early, the base keeps only the student's prompts. Raises UserError if the base has
    stopped before the student."""
    base, student = results.base, results.student
    if base.result.stopped_early and not student.by_prompt.keys() <= base.by_prompt.keys():
        raise UserError(_lacks_prompts(base))
    if not student.result.stopped_early:
        return results
    return replace(results, base=base.with_prompts(student.by_prompt.keys()))


def _lacks_prompts(base: SavedResult) -> str:
    return f"not comparable: the base {base.path} stopped after {base.result.round}; {HOW_TO_COMPLETE}"


def _without_namesake(saved: SavedResult, other: SavedResult) -> SavedResult:
    """A result without pdmd's `sharpness`, if the other result has a user's own metric of that name."""
    if is_custom(saved.result, SHARPNESS) or not is_custom(other.result, SHARPNESS):
        return saved
    metrics = tuple(metric for metric in saved.result.metrics if metric.name != SHARPNESS)
    return replace(saved, result=replace(saved.result, metrics=metrics))


def _with_factors_of(other: SavedResult, saved: SavedResult) -> SavedResult:
    """A result whose `factor_diversity` has only the `other` result's factors, if an earlier reader saw fewer there."""
    earlier, metric = other.result.metric("factor_diversity"), saved.result.metric("factor_diversity")
    if not (earlier and metric and metric.estimator.startswith(f"{earlier.estimator} with ")):
        return saved
    reader = domain_of(saved.result.generation["prompts"]["domain"]).reader
    assert reader
    factors = [name for name in reader.choices(clips=True) if name in other.items[0]]
    rows = [dict(row) for row in saved.prompts]
    for row in rows:
        if not row[metric.name]:
            continue
        items, readings = saved.by_prompt[row["id"]], []
        for item in items:
            readings.append({name: item[name] or None for name in factors})
        row[metric.name] = ""
        with suppress(ValueError):  # the prompt leaves none of these factors open
            row[metric.name] = str(fmean(open_entropies(reader, items[0]["prompt"], readings).values()))
    metrics = tuple(replace(m, estimator=earlier.estimator) if m is metric else m for m in saved.result.metrics)
    return replace(saved, result=replace(saved.result, metrics=metrics), prompts=rows, stored=saved)


def _difference(agreement: Agreement, base: SavedResult, student: SavedResult) -> str:
    def text(value: Any) -> str:
        return value if isinstance(value, str) else json.dumps(value, default=str)

    what, in_base, in_student, topic = agreement
    message = f"not comparable: {what} differs, {text(in_base)} in {base.path}, {text(in_student)} in {student.path}"
    if topic == "format":
        message += f"; {with_same_ids(base, student).format_advice}"
    if topic == "seeds":
        message += "; benchmark both models with the same --seeds"
    if topic == "metric":
        message += f"; {measure_again(base)}"
    if topic == "prompts":
        message += "; use the same --limit for both, or let pdmd bench --until-decided save samples instead"
    if topic == "judge":
        message += "; if pdmd 0.10.0 or older fetched the base's weights, measure once with those, and --accept that"
    flow = flow_of(base)
    if topic == "weights" or (topic == "flow" and flow == flow_of(student) == RAFT):
        message += "; benchmark the student again, and name the base's file with --weights"
    elif topic == "flow" and flow:
        message += f"; {_measure_again(student, base, flow)}"
    return message


def _measure_again(saved: SavedResult, base: SavedResult, flow: str) -> str:
    """How to measure a result's clips with the base's `flow`. The new result goes beside the old one."""
    clips = media_folder(saved.result, saved.path) or saved.path.parent
    out = saved.path.parent / os.pardir / flow
    options = {
        "--suite": saved.result.suite,
        "--media": relative_path(clips),
        **({"--base": relative_path(base.path.parent)} if flow == RAFT else {"--flow": flow}),
        "--out": relative_path(out),
    }
    command = shlex.join(["pdmd", "bench", *chain(*options.items()), *["--fetch"] * (flow == RAFT)])
    are_gone = not any((clips / row["file"]).exists() for row in saved.items)
    without_clips = f"add --base {relative_path(base.path.parent)} to its pdmd bench, or put its clips back, and "
    return f"{without_clips if are_gone else ''}compare the result of: {command}"


def _settings(base: SavedResult, student: SavedResult, same_noise: bool) -> Agreements:
    """The settings with which the samples were generated. The seeds are left out without `same_noise`, and the
    frame rate for images."""
    yield Agreement("suite", base.result.suite, student.result.suite)
    has_images = _has_only_images(base) or _has_only_images(student)
    for what, (part, key) in SETTINGS.items():
        before = base.result.generation.get(part, {}).get(key)
        after = student.result.generation.get(part, {}).get(key)
        if before is None or after is None or (key == "seeds" and not same_noise):
            continue
        if key == "seeds" and before[: len(after)] == after[: len(before)]:  # --seeds has added some
            continue
        if key == "fps" and (has_images or _is_same_rate(before, after)):
            continue
        if key == "n":
            before = base.result.generation[part].get(PLANNED, before)
            after = student.result.generation[part].get(PLANNED, after)
            yield Agreement(what, before, after, "prompts")
        else:
            yield Agreement(what, before, after, "seeds" if key == "seeds" else "")


def _is_same_rate(before: object, after: object) -> bool:
    """Tools that convert clips round their frame rate."""
    return nearly(before, after) or is_rounded_rate(*(frame_format(0, 0, str(fps)).fps for fps in (before, after)))


def _has_only_images(saved: SavedResult) -> bool:
    """An unreadable sample has 0 frames."""
    return {row["frames"] for row in saved.items} - {"0"} == {"1"}


def _metrics(base: SavedResult, student: SavedResult) -> Agreements:
    """The unit, direction and estimator of each metric that both results have."""
    for metric in base.result.metrics:
        other = student.result.metric(metric.name)
        if other is None:
            continue
        topic: Literal["metric", ""] = "metric" if metric.name in user_metrics_of(student.result) else ""
        yield Agreement(f"unit of {metric.name}", metric.unit, other.unit, topic)
        yield Agreement(f"direction of {metric.name}", metric.direction, other.direction, topic)
        estimators = _without_versions(metric, base.result), _without_versions(other, student.result)
        yield Agreement(f"estimator of {metric.name}", *estimators, _topic_of(metric.name))


def _topic_of(metric: str) -> Literal["", "flow", "judge", "weights"]:
    if metric == "flow" or spec(metric).of_flow:
        return "flow" if metric.removesuffix(DIS) in ("flow", FLOW) else ""
    return "judge" if metric == "prompt_match" else "weights" if spec(metric).network in SOURCES else ""


def _estimators(base: SavedResult, student: SavedResult) -> Agreements:
    """The provenance of the networks and algorithms that measured the samples."""
    for name, record in base.result.provenance.items():
        other = student.result.provenance.get(name)
        if isinstance(record, Mapping) and isinstance(other, Mapping) and "name" in record:
            keys = (record.keys() | other.keys()) - {*INCIDENTAL, *VERSION_KEYS}
            if weights_of(record) == weights_of(other):
                keys.discard("sha256")
            for key in sorted(keys, key=lambda key: (key != "name", key)):
                yield Agreement(f"{key} of the {name} estimator", record.get(key), other.get(key), _topic_of(name))


def _prompt_texts(base: SavedResult, student: SavedResult) -> Agreements:
    """Prompts that differ in more than punctuation. The files of one side may be known by their names alone."""
    base_texts, student_texts = base.first("prompt"), student.first("prompt")
    for key in sorted(base_texts.keys() & student_texts.keys()):
        before, after = compact(words(base_texts[key])), compact(words(student_texts[key]))
        if before and after and before != after:
            yield Agreement(f"the text of prompt {key}", base_texts[key], student_texts[key])


def _sample_formats(base: SavedResult, student: SavedResult, by_prompt: bool) -> Agreements:
    """The sizes and frame rates behind the means, unless the samples will be compared one by one."""
    mixed = not all(map(base.averaged, base.items)) or not all(map(student.averaged, student.items))
    by_other_tools = base.may_lack_prompts and student.may_lack_prompts
    if by_prompt and (mixed or by_other_tools):
        return
    before, after = _averaged_formats(base), _averaged_formats(student)
    if before and after and not same_formats(before, after):
        yield Agreement("the samples' size or frame rate", _in_words(before), _in_words(after), "format")


def _in_words(formats: set[FrameFormat]) -> str:
    return ", ".join(sorted(map(str, formats)))


def _averaged_formats(saved: SavedResult) -> set[FrameFormat]:
    formats = [format_of(row) for row in saved.items if saved.averaged(row)]
    return set(filter(None, formats))


def _without_versions(metric: Metric, result: Result) -> str:
    """A metric's estimator, without the versions of libraries that its name may have."""
    text = metric.estimator
    for version in of_estimators(result).values():
        text = text.replace(version, "")
    return text
