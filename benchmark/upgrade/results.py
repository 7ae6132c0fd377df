"""Brings a stored result into today's form: its result.json, and the files beside it.

A step in STEPS gets the content of a result.json that fits the schema, and returns it with one change of format made.
The versions of its measurements need its rows too, and are in versions.py.
"""

import math
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.teachers.interface import AS_PIPELINE

from ..metrics.sets.jackknife import GROUPS
from ..metrics.table import spec
from ..samples.record import GenerationRecord, ModelRecord
from ..stats import LEVEL
from ..suites import NO_PROMPTS, UNCONDITIONAL

Content = Mapping[str, Any]
#: Versions up to 0.9.0 recorded why a metric or file is missing only in sentences for the user. These are their words,
#: so they must never change, even if today's messages do. "none: ..." stood in place of a command that would help.
NO_WEIGHTS = re.compile("no .* weights in the caches")
FAILED_NETWORK = "none: remove that cause, and repeat the command"
UNUSABLE_FILES = "none: correct the files that Problems lists"
NOT_A_SAMPLE = "is not a sample"
#: Up to 0.17.0, a report's tables had these names beside a table of the user's. They go with their report.
RENAMED_TABLES = "pdmd-table.csv", "pdmd-table.tex"
#: In 0.19.0, this key in a baseline's provenance said whether its folder first/ holds an older baseline.
KEEPS_FIRST = "keeps_first"
#: Up to 0.18.0, only these words of a baseline's latest acceptance showed that it had kept a first baseline.
NOT_FAILED = "gates passed", "gates undecided"


def upgraded(content: Content) -> Content:
    """Return the content of a result.json in today's form."""
    for step in STEPS:
        content = step(content)
    return content


def counted_in_prompts(content: Content) -> Content:
    """The first releases counted clips, and not prompts.

    For example, a result of 10 prompts with 2 seeds each had `expected` 20, which becomes 10. If clips are missing, the
    counts assume that as few prompts as possible have a value: a metric's n of 17 becomes 9.
    """
    prompt_count = GenerationRecord.read(content["generation"]).prompts.n
    if not 0 < prompt_count < content["expected"]:
        return content
    seeds_per_prompt = math.ceil(content["expected"] / prompt_count)
    metrics = []
    for metric in content["metrics"]:
        n = math.ceil(metric["n"] / seeds_per_prompt) if spec(metric["name"]).by_prompt else metric["n"]
        metrics.append({**metric, "n": n, "missing": max(0, prompt_count - n)})
    return {**content, "expected": prompt_count, "metrics": metrics}


def with_kind_of_noise(content: Content) -> Content:
    """0.4.0 recorded no kind of noise. If it called a pipeline, it left the noise to that pipeline."""
    made = GenerationRecord.read(content["generation"])
    if "noise" in made.stored or "call" not in made.model.stored:
        return content
    return {**content, "generation": {**made.stored, "noise": AS_PIPELINE}}


def with_causes(content: Content) -> Content:
    """Up to 0.9.0, only sentences said why a metric or a file is missing."""
    provenance, missing = content["provenance"], content["missing"]
    if "causes" in provenance:
        return content
    left_out = {file: problems.get("left out", "") for file, problems in content["problems"].items()}
    causes = {
        "no_weights": [entry["metric"] for entry in missing if NO_WEIGHTS.fullmatch(entry["reason"])],
        "failed_network": [entry["metric"] for entry in missing if entry["command"] == FAILED_NETWORK],
        "unusable_files": [entry["metric"] for entry in missing if entry["command"] == UNUSABLE_FILES],
        "not_samples": [file for file, reason in left_out.items() if reason.startswith(NOT_A_SAMPLE)],
        "chose_flow": " --flow" in str(provenance.get("command")),
    }
    return {**content, "provenance": {**provenance, "causes": causes}}


def with_keeps_first(content: Content) -> Content:
    """Up to 0.18.0, a baseline did not record whether it keeps a first baseline. It does if it has replaced another
    baseline without failing, except in 0.1.0, which kept none."""
    provenance = content["provenance"]
    history = provenance.get("accepted")
    if KEEPS_FIRST in provenance or "seal" in provenance or not history:
        return content
    is_from_0_1 = has_unescaped_cells(provenance)
    keeps_first = history[-1]["comparison"].startswith(NOT_FAILED) and not is_from_0_1
    return {**content, "provenance": {**provenance, KEEPS_FIRST: keeps_first}}


#: In the order of the releases.
STEPS = counted_in_prompts, with_kind_of_noise, with_causes, with_keeps_first


# The files beside result.json


def has_unescaped_cells(provenance: Mapping[str, Any]) -> bool:
    """Return whether a result is from 0.1.0, which put no apostrophe before CSV cells that look like formulas."""
    return str((provenance.get("packages") or {}).get("pdmd")).startswith("0.1.")


def seeds_of_embeddings(ids: Sequence[str], seeds: Sequence[Any]) -> list[int]:
    """Return the seed of each stored embedding. The first releases rounded large seeds to floats, so a sample's
    position in its prompt then replaces its seed."""
    if not any(isinstance(seed, float) for seed in seeds):
        return [int(seed) for seed in seeds]
    counts: Counter[str] = Counter()
    positions = []
    for prompt_id in ids:
        positions.append(counts[prompt_id])
        counts[prompt_id] += 1
    return positions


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


# Unconditional models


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
        "details": {},
    }
