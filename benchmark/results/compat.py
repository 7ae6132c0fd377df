"""Brings the results that earlier versions of pdmd saved into today's form.

Users keep results for a long time, so every earlier format must still open, and its rows must keep their meaning. Each
function here handles one change of format. They run when a result is read, so later code sees only today's form.

A result is a result.json with the means of its metrics, and an items.csv with a row for each sample.

A parameter `result` is a `schema.Result`. Its type is given as Any because schema.py imports this module.
"""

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
from ..samples.record import ModelRecord
from ..stats import LEVEL
from ..suites import NO_PROMPTS, UNCONDITIONAL
from .provenance import Provenance

#: Versions up to 0.9.0 recorded why a metric or file is missing only in sentences for the user. These are their words,
#: so they must never change, even if today's messages do. "none: ..." stood in place of a command that would help.
NO_WEIGHTS = re.compile("no .* weights in the caches")
FAILED_NETWORK = "none: remove that cause, and repeat the command"
UNUSABLE_FILES = "none: correct the files that Problems lists"
NOT_A_SAMPLE = "is not a sample"


def causes_from_sentences(result: Any) -> dict[str, Any]:
    """Return the fields of `causes.Causes` for a result that does not store them, by recognising its sentences."""
    left_out = {file: problems.get("left out", "") for file, problems in result.problems.items()}
    return {
        "no_weights": [entry.metric for entry in result.missing if NO_WEIGHTS.fullmatch(entry.reason)],
        "failed_network": [entry.metric for entry in result.missing if entry.command == FAILED_NETWORK],
        "unusable_files": [entry.metric for entry in result.missing if entry.command == UNUSABLE_FILES],
        "not_samples": [file for file, reason in left_out.items() if reason.startswith(NOT_A_SAMPLE)],
        "chose_flow": " --flow" in str(result.measured.command),
    }


def counted_in_prompts(result: Any) -> Any:
    """Return the result with all its counts in prompts. Older results count clips, and newer ones are unchanged.

    For example, an older result of 10 prompts with 2 seeds each has `expected` 20, which becomes 10. If clips are
    missing, the counts assume that as few prompts as possible have a value: a metric's n of 17 becomes 9.
    """
    prompt_count = result.made.prompts.n
    if not isinstance(prompt_count, int) or not 0 < prompt_count < result.expected:
        return result
    seeds_per_prompt = math.ceil(result.expected / prompt_count)
    metrics = []
    for metric in result.metrics:
        n = math.ceil(metric.n / seeds_per_prompt) if spec(metric.name).by_prompt else metric.n
        metrics.append(replace(metric, n=n, missing=max(0, prompt_count - n)))
    return replace(result, expected=prompt_count, metrics=tuple(metrics))


def has_unescaped_cells(provenance: Mapping[str, Any]) -> bool:
    """Return whether a result is from version 0.1, which put no apostrophe before CSV cells that look like formulas."""
    return str((Provenance.of(provenance).packages or {}).get("pdmd")).startswith("0.1.")


def matched_by_name(model: ModelRecord) -> bool:
    """Return whether the samples of an older result have no prompts, so that their ids are their file names."""
    return model.domain == NO_PROMPTS and not str(model.matched).startswith("by manifest")


def add_why_column(items: Iterable[dict[str, str]], model: ModelRecord) -> None:
    """Add the column `why` to the rows of an older items.csv, in place.

    The column says how a file was matched to its prompt: by its name alone, by a prompt in its name, or by a manifest.
    Older results state that only once for all files, in `model.matched`.
    """
    from ..samples.manifest import MANIFEST, NAME, NO_SEED  # slow to import, and result.json alone does not need it
    from ..samples.matching.named_prompts import stated_seed

    by_prompt = str(model.matched).startswith("by prompt")
    for row in items:
        if matched_by_name(model):
            row["why"] = NAME
        elif by_prompt:
            row["why"] = "prompt" + (NO_SEED if stated_seed(row["file"]) is None else "")
        else:
            row["why"] = MANIFEST


def from_sets_file(content: Mapping[str, Any], path: Path) -> list[dict[str, Any]]:
    """Convert the `content` of an older sets.json into the content of a result.json for each of its models.

    Earlier versions wrote no result.json for unconditional models, only one sets.json for the whole benchmark. Raises
    UserError if the file is incomplete, or if it holds a comparison of two folders instead.
    """
    if "teacher" not in content:
        raise UserError(f"{path} is a comparison of two sets, and not a model's result")
    try:
        # A benchmark without other models has only measured a second set of the teacher's own samples.
        models = content["models"] or {"teacher, second draw": content["teacher"]}
        return [_set_result(content, name, identity) for name, identity in models.items()]
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        raise UserError(f"{path} is not complete") from error


def _set_result(content: Mapping[str, Any], name: str, identity: Mapping[str, Any]) -> dict[str, Any]:
    """Return the content of a result.json for the model `name` of a sets.json. `identity` is its record of the model.

    A result's `expected` and a metric's `n` usually count prompts. Samples without prompts are split into GROUPS groups
    for the jackknife, so here these fields count the groups.
    """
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
    """Return the fields of a `schema.Metric` for one estimate of a sets.json, which has a value and an interval."""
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


def is_page_of_sets(page: str, base: str, student: str) -> bool:
    """Return whether the HTML `page` compares the two sets of images with the names `base` and `student`. Pages of
    version 0.9.0 and before name the two sets only in their title."""
    return f"<title>{student} against {base}, as sets" in html.unescape(page)
