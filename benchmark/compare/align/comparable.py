"""Which samples of two results belong together, and whether the results measured the same thing."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from pdmd.errors import UserError

from ...features.dis import VERSIONS
from ...media.file_names import compact, words
from ...media.frame_format import format_of, nearly, same_formats
from ...media.table import joint_table, paired_before
from ...results.result import Metric, Result
from ...results.saved import SavedResult
from ..pair.checks import check_pairs, formats_of
from .aligned_results import AlignedResults

#: What two results must agree on, and where generation.json has it. If one of them does not state it, items.csv
#: decides. The batch size may differ: it only changes the last digits of samples.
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
#: What may differ in an estimator's provenance: the device, and the path of its weights. Their sha256 may not.
INCIDENTAL = ("device", "weights", "trunk_weights")
#: And the versions of libraries, which are the same method: a comparison names them (docs/compare.md).
LIBRARIES = ("opencv", "timm", "rapidocr", "package")


def with_same_ids(base: SavedResult, student: SavedResult) -> AlignedResults:
    """Two results in which samples that belong together have the same id, and seeds that can be compared."""
    if table := paired_before(base.samples, student.samples):
        table = replace(table, readings=[*map(str, student.result.generation.get("model", {}).get("paired", []))])
    else:
        table = joint_table(base.samples, student.samples)
    return AlignedResults(base.with_samples(table.sides[0]), student.with_samples(table.sides[1]), table)


def check_comparable(
    base: SavedResult, student: SavedResult, same_noise: bool = True, by_prompt: bool = True
) -> AlignedResults:
    """`with_same_ids`. Raises UserError, naming both values, if the results do not measure the same thing.

    The models, their steps and their guidance may differ: they are what is compared. Without `same_noise`, the seeds
    may differ too. `by_prompt`, samples of mixed sizes or frame rates are left to `pair_values`, which compares them
    one by one; without it, the means have to be over the same kind of samples.
    """
    formats = formats_of(base), formats_of(student)
    results = with_same_ids(base, student)
    base, student = results.base, results.student
    settings = [*_settings(base, student, same_noise)]
    clips = [{f for row in side.items if side.averaged(row) and (f := format_of(row))} for side in (base, student)]
    mixed = not all(side.averaged(row) for side in (base, student) for row in side.items)
    by_tools = base.may_lack_prompts and student.may_lack_prompts  # which lose whole clips
    if all(clips) and not (by_prompt and (by_tools or mixed)) and not same_formats(*clips):
        a, b = (", ".join(sorted(map(str, side))) for side in clips)
        settings.append(("the samples' size or frame rate", a, b))
    for what, a, b in settings:
        if a != b:
            a, b = (x if isinstance(x, str) else json.dumps(x, default=str) for x in (a, b))
            advice = ""
            if "flow" in what and (flow := base.result.provenance.get("flow", {}).get("name")) in VERSIONS:
                advice = f"; measure {student.path.parent} again, with pdmd bench --flow {flow}"  # its clips are gone
            raise UserError(f"not comparable: {what} differs, {a} in {base.path}, {b} in {student.path}{advice}")
    check_pairs(results.pairs, (base.path, student.path), formats, same_noise)
    return results


def _settings(base: SavedResult, student: SavedResult, same_noise: bool) -> Iterator[tuple[str, Any, Any]]:
    """Everything that must agree, as a name and both values. The seeds are left out without `same_noise`."""
    a, b = base.result, student.result
    yield "suite", a.suite, b.suite
    for what, (part, key) in SETTINGS.items():
        before, after = (result.generation.get(part, {}).get(key) for result in (a, b))
        if before is None or after is None or (key == "seeds" and not same_noise):
            continue
        if key != "fps" or not nearly(before, after):  # tools that convert clips round it
            yield what, before, after
    for metric in a.metrics:
        if (other := b.metric(metric.name)) is not None:
            for key in ("unit", "direction"):
                yield f"{key} of {metric.name}", getattr(metric, key), getattr(other, key)
            yield f"estimator of {metric.name}", _without_versions(metric, a), _without_versions(other, b)
            before, after = (m.details.get("seeds_a_prompt") for m in (metric, other))
            if None not in (before, after) and not (base.may_lack_prompts or student.may_lack_prompts):
                yield f"the number of seeds a prompt of {metric.name}", before, after
    for name, record in a.provenance.items():
        other = b.provenance.get(name)
        if isinstance(record, Mapping) and isinstance(other, Mapping) and "name" in record:
            for key in sorted((record.keys() | other.keys()) - {*INCIDENTAL, *LIBRARIES}):
                yield f"{key} of the {name} estimator", record.get(key), other.get(key)
    texts, others = base.first("prompt"), student.first("prompt")
    for key in sorted(texts.keys() & others.keys()):
        a_text, b_text = (compact(words(text)) for text in (texts[key], others[key]))
        if a_text and b_text and a_text != b_text:  # the files of one side may be known by their names alone
            yield f"the text of prompt {key}", texts[key], others[key]


def _without_versions(metric: Metric, of: Result) -> str:
    """A metric's estimator, without the versions of libraries that its name may have."""
    text = metric.estimator
    for version in _libraries(of).values():
        text = text.replace(version, "")
    return text


def _libraries(of: Result) -> dict[tuple[str, str], str]:
    """The versions of the libraries behind a result's estimators, by estimator and library."""
    records = {name: r for name, r in of.provenance.items() if isinstance(r, Mapping) and "name" in r}
    return {(name, key): str(record[key]) for name, record in records.items() for key in LIBRARIES if key in record}


def other_libraries(base: SavedResult, student: SavedResult) -> Iterator[str]:
    """A line for each library of which two results had different versions."""
    after = _libraries(student.result)
    for (name, key), before in _libraries(base.result).items():
        if (version := after.get((name, key), before)) != before:
            what = name if key == "package" else key
            yield f"measured with {what} {before} and {version}, whose last digits differ: in doubt, measure both again"
