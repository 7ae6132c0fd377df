"""Brings the results that earlier versions of pdmd saved into today's form."""

from __future__ import annotations

import html
import math
import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError

from ..metrics.sets.jackknife import GROUPS
from ..metrics.table import spec
from ..stats import LEVEL
from ..suites import NO_PROMPTS, UNCONDITIONAL

#: The sentences by which versions up to 0.9.0 knew a cause. They never change, whatever today's sentences say.
NO_WEIGHTS = re.compile("no .* weights in the caches")
FAILED_NETWORK = "none: remove that cause, and repeat the command"
UNUSABLE_FILES = "none: correct the files that Problems lists"
NOT_A_SAMPLE = "is not a sample"


def causes_from_sentences(result: Any) -> dict[str, Any]:
    """The record of causes.py for a `Result` that has none."""
    left_out = {file: problems.get("left out", "") for file, problems in result.problems.items()}
    return {
        "no_weights": [entry.metric for entry in result.missing if NO_WEIGHTS.fullmatch(entry.reason)],
        "failed_network": [entry.metric for entry in result.missing if entry.command == FAILED_NETWORK],
        "unusable_files": [entry.metric for entry in result.missing if entry.command == UNUSABLE_FILES],
        "not_samples": [file for file, reason in left_out.items() if reason.startswith(NOT_A_SAMPLE)],
        "chose_flow": " --flow" in str(result.provenance.get("command")),
    }


def is_page_of_sets(page: str, base: str, student: str) -> bool:
    """Whether a page of version 0.9.0 or before, which names its sides only in its title, compares these two sets."""
    return f"<title>{student} against {base}, as sets" in html.unescape(page)


def counted_in_prompts(result: Any) -> Any:
    """A `Result` whose counts are prompts. Older results count clips: `expected` is prompts times seeds there.

    If clips are missing, the counts assume that as few prompts as possible have a value."""
    prompts = result.generation.get("prompts")
    prompt_count = prompts.get("n") if isinstance(prompts, Mapping) else None
    if not isinstance(prompt_count, int) or not 0 < prompt_count < result.expected:
        return result
    seeds_per_prompt = math.ceil(result.expected / prompt_count)
    metrics = []
    for metric in result.metrics:
        n = math.ceil(metric.n / seeds_per_prompt) if spec(metric.name).by_prompt else metric.n
        metrics.append(replace(metric, n=n, missing=max(0, prompt_count - n)))
    return replace(result, expected=prompt_count, metrics=tuple(metrics))


def with_corrected_digests(result: Any, other: Any) -> Any:
    """A `Result` with the true sha256 of each network whose recorded one is the `other` result's "earlier_sha256".
    Versions up to 0.10.0 took the names of files in the hub's shared store for their checksums."""
    for name, record in result.provenance.items():
        corrected = other.provenance.get(name)
        if not (isinstance(record, Mapping) and isinstance(corrected, Mapping)):
            continue
        wrong, right = corrected.get("earlier_sha256"), str(corrected.get("sha256"))
        if isinstance(wrong, str) and wrong == record.get("sha256"):
            metrics = [replace(m, estimator=m.estimator.replace(wrong[:8], right[:8])) for m in result.metrics]
            provenance = {**result.provenance, name: {**record, "sha256": right}}
            result = replace(result, metrics=tuple(metrics), provenance=provenance)
    return result


def has_unescaped_cells(provenance: Mapping[str, Any]) -> bool:
    """Whether a result is from version 0.1, which put no apostrophe before CSV cells that look like formulas."""
    return str((provenance.get("packages") or {}).get("pdmd")).startswith("0.1.")


def matched_by_name(model: Mapping[str, Any]) -> bool:
    """Whether the samples of an older result have no prompts, so that their ids are their file names."""
    return model.get("domain") == NO_PROMPTS and not str(model.get("matched")).startswith("by manifest")


def add_why_column(items: Iterable[dict[str, str]], model: Mapping[str, Any]) -> None:
    """Add the column `why`, how a file was matched to its prompt, to the rows of an older items.csv."""
    from ..samples.manifest import MANIFEST, NAME, NO_SEED  # slow to import, and result.json alone does not need it
    from ..samples.matching.named_prompts import stated_seed

    by_prompt = str(model.get("matched")).startswith("by prompt")
    for row in items:
        if matched_by_name(model):
            row["why"] = NAME
        elif by_prompt:
            row["why"] = "prompt" + (NO_SEED if stated_seed(row["file"]) is None else "")
        else:
            row["why"] = MANIFEST


def from_sets_file(content: Mapping[str, Any], path: Path) -> list[dict[str, Any]]:
    """The content of a result.json for each model in the sets.json of a version that wrote no results of unconditional
    models. Raises UserError if the file is incomplete, or is a comparison of two folders."""
    if "teacher" not in content:
        raise UserError(f"{path} is a comparison of two sets, and not a model's result")
    try:
        models = content["models"] or {"teacher, second draw": content["teacher"]}
        return [_set_result(content, name, identity) for name, identity in models.items()]
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        raise UserError(f"{path} is not complete") from error


def _set_result(content: Mapping[str, Any], name: str, identity: Mapping[str, Any]) -> dict[str, Any]:
    estimates = dict(content["sets"][name])
    estimator = f"DINOv2, {estimates.pop('n')} images against the {content['reference']['name']}"
    if "paired_kernel_distance" in estimates:
        estimates["kernel_distance"] = estimates.pop("paired_kernel_distance")
    speed = content.get("speeds", {}).get(name)
    return {
        "schema_version": 1,
        "suite": UNCONDITIONAL,
        "model": name,
        "expected": GROUPS,
        "generation": {"model": {**identity, "name": name}},
        "provenance": {**content["provenance"], "dinov2": content["encoder"], "speed": speed},
        "metrics": [_set_metric(metric, estimate, estimator) for metric, estimate in estimates.items()],
        "missing": [],
        "problems": {},
    }


def _set_metric(name: str, estimate: Mapping[str, float], estimator: str) -> dict[str, Any]:
    return {
        "name": name,
        "value": estimate["value"],
        "unit": spec(name).unit,
        "direction": spec(name).direction,
        "n": GROUPS,
        "missing": 0,
        "interval": {"low": estimate["low"], "high": estimate["high"], "level": LEVEL, "method": "jackknife"},
        "estimator": estimator,
        "comparable_with_paper": False,
    }
