"""Loads the metrics of `--metric FILE.py:NAME` and of `metrics=[...]`, and refuses those that cannot work."""

from __future__ import annotations

import inspect
import math
import sys
import uuid
from collections.abc import Callable, Sequence
from dataclasses import fields, replace
from pathlib import Path
from types import ModuleType
from typing import Any, NamedTuple

import numpy as np

from pdmd.errors import UserError, suggest, warn
from pdmd.io.checksums import json_sha256, sha256
from pdmd.io.function_name import FUNCTION_NAME
from pdmd.io.python_file import directory_of_calls, keeping_directory, run_file
from pdmd.io.python_imports import sha256_with_imports, users_imports

from ..artefacts.clip_statistics import ClipStatistics
from ..artefacts.faults import names_of_counts
from ..features.weights import SOURCES
from ..judging.gate_files import check_margin
from ..metrics.common.spec import DefaultVersion, MetricSpec
from ..metrics.table import DIS, METRICS
from ..results.judging import recorded_judging
from ..results.saved import SavedResult
from ..results.stored_user_metrics import USER_CODE, MetricCode, other_code, record_of, user_metrics_of
from ..scoring.call_user_metrics import UserMetric
from ..scoring.items import Item
from .metric_code import code_in_file, code_in_memory, definition_of, plain_values, weights_in

CHECKSUM_LENGTH = 12
#: A value can rise by more than itself, but a margin of this share or more was probably meant in percent.
MAX_RISE = 5.0
#: Keys of a result's provenance, beside which each metric has its estimator.
PROVENANCE_KEYS = "accepted causes command created flow git judging name packages platform python speed stopped threads"


class LoadedFile(NamedTuple):
    """A file that has run, and the `directory` in which its functions are called if that is not the job's."""

    module: ModuleType
    directory: Path | None


def load_metrics(metrics: Sequence[Any]) -> tuple[UserMetric, ...]:
    """The metrics that texts FILE.py:NAME, functions and MetricSpecs stand for. Each file runs once. Raises UserError
    for a metric that cannot be loaded or measured."""
    loaded: dict[Path, LoadedFile] = {}
    by_name: dict[str, UserMetric] = {}
    imported_before = list(sys.modules.values())
    called = [str(metric).rpartition(":")[2] for metric in metrics if isinstance(metric, str | Path)]
    for metric in metrics:
        if isinstance(metric, str | Path):
            metric = _from_file(str(metric), loaded, imported_before, called)
        elif not isinstance(metric, UserMetric):
            metric = _from_memory(metric)
        if metric.name in by_name:
            raise UserError(f"{metric.source}: another metric is called {metric.name} too; leave one out, or rename it")
        by_name[metric.name] = metric
    return tuple(by_name.values())


def file_and_name(text: str) -> tuple[Path, str]:
    """Raises UserError unless the text is FILE.py:NAME, and the file exists."""
    match = FUNCTION_NAME.fullmatch(text)
    if not match:
        hint = "pdmd's own metrics come with their suites" if text in METRICS else "such as my_metrics.py:redness"
        raise UserError(f"--metric {text}: give your own metric as FILE.py:NAME; {hint}")
    file = Path(match[1]).expanduser()
    if not file.is_file():
        raise UserError(f"--metric {text}: there is no file {file}")
    return file, match[2]


def _from_file(
    text: str, loaded: dict[Path, LoadedFile], imported_before: Sequence[ModuleType], called: Sequence[str]
) -> UserMetric:
    """Python does not import a module twice. If the file needs one that a program or a notebook has imported already,
    the code that runs may not be the code on disk, so its scores stay out of the cache."""
    file, name = file_and_name(text)
    if file not in loaded:
        loaded[file] = _load(file, called)
    names = vars(loaded[file].module)
    if name not in names:
        known = [key for key, value in names.items() if isinstance(value, MetricSpec) or inspect.isfunction(value)]
        raise UserError(f"--metric {text}: {file} has no {name!r}; {suggest(name, known)}")
    source, checksum = f"--metric {text}", sha256_with_imports(file)
    spec = replace(_checked_spec(names[name], name, source), version=checksum[:CHECKSUM_LENGTH])
    code = _as_declared(code_in_file(file, name, str(spec.version)), names[name])
    helpers = users_imports(file)
    inputs = [checksum, code.stated_version, code.weights, *map(sha256, helpers), *_weights_beside([file, *helpers])]
    cache_key = uuid.uuid4().hex if _any_among(helpers, imported_before) else json_sha256(inputs)
    return UserMetric(name, spec, source, str(file), cache_key, code, loaded[file].directory)


def _load(file: Path, called: Sequence[str]) -> LoadedFile:
    """Run a file of metrics. Warns if it leaves the job in another working directory."""
    job_directory = Path.cwd()
    with keeping_directory(file):
        module, chosen = run_file(file, called), Path.cwd()
    if Path.cwd() != job_directory:
        warn(f"{file} changes the working directory to {Path.cwd()}; give all other paths as absolute paths too")
    return LoadedFile(module, directory_of_calls(file, chosen))


def _as_declared(code: MetricCode, metric: Any) -> MetricCode:
    if not isinstance(metric, MetricSpec):
        return replace(code, states_direction=False)
    return code if isinstance(metric.version, DefaultVersion) else replace(code, stated_version=str(metric.version))


def _weights_beside(files: Sequence[Path]) -> list[tuple[str, int, int]]:
    """The name, size and time of all weights in these files' folders. Code may load weights without naming them."""
    described = []
    for folder in dict.fromkeys(file.parent for file in files):
        described += [(path.name, path.stat().st_size, path.stat().st_mtime_ns) for path in weights_in(folder)]
    return described


def _any_among(files: Sequence[Path], modules: Sequence[ModuleType]) -> bool:
    paths = [Path(str(getattr(module, "__dict__", {}).get("__file__"))) for module in modules]  # loads no lazy module
    names = {file.name for file in files}
    return not {path.resolve() for path in paths if path.name in names}.isdisjoint(files)


def _from_memory(metric: Any) -> UserMetric:
    """A function in memory may depend on any variable, so its scores are never taken from the cache."""
    formula: Any = metric
    if isinstance(metric, MetricSpec):
        formula = metric.of_sample or metric.of_seeds or metric.of_flow
    definition = definition_of(formula)
    name = definition.__name__
    if not (callable(formula) and name.isidentifier()):
        raise UserError("metrics: give FILE.py:NAME, a function with a __name__ (no lambda), or a MetricSpec with one")
    source, file = f"the metric {name}", getattr(getattr(definition, "__code__", None), "co_filename", "")
    spec = replace(_checked_spec(metric, name, source), version=_checksum_of(definition)[:CHECKSUM_LENGTH])
    code = _as_declared(code_in_memory(formula, str(spec.version)), metric)
    return UserMetric(name, spec, source, file, uuid.uuid4().hex, code)


def _checksum_of(formula: Callable[..., Any]) -> str:
    """Of a function's code, and of the numbers and texts among its defaults and in its closure."""
    try:
        code: object = inspect.getsource(formula)
    except (OSError, TypeError):  # it was typed at Python's prompt
        compiled = getattr(formula, "__code__", None)
        code = formula.__name__
        if compiled:
            code = [compiled.co_code.hex(), compiled.co_names, plain_values(compiled.co_consts)]
    if not inspect.isfunction(formula):
        return json_sha256(code)
    bound = [*(formula.__defaults__ or ()), *inspect.getclosurevars(formula).nonlocals.values()]
    return json_sha256([code, plain_values(bound)])


def _checked_spec(metric: Any, name: str, source: str) -> MetricSpec:
    """The row of a MetricSpec or of a plain function. Raises UserError if pdmd could not measure or judge it."""
    if name in _taken_names() or name.endswith(DIS):
        raise UserError(f"{source}: pdmd has a metric, a count or a column that is named like this; rename your metric")
    if not isinstance(metric, MetricSpec):
        if not callable(metric):
            raise UserError(f"{source} is a {type(metric).__name__}; give a function of one sample, or a MetricSpec")
        return MetricSpec("no unit", "higher", "higher", "lower", of_sample=metric, max_margin=math.inf)

    formulas = [formula for formula in (metric.of_sample, metric.of_seeds, metric.of_flow) if formula]
    if len(formulas) != 1 or metric.of_reading or metric.of_folder or not metric.by_prompt:
        raise UserError(f"{source}: a MetricSpec needs an interval, and one of of_sample, of_seeds and of_flow")
    if metric.network not in (None, "ocr", "sprites", *SOURCES):
        raise UserError(
            f"{source}: pdmd has no network {metric.network!r}; load yours in the function (docs/extend.md)"
        )
    if metric.margin is not None:
        if metric.scale == "difference" and metric.max_margin == MetricSpec.max_margin:  # it is in the user's own unit
            metric = replace(metric, max_margin=math.inf)
        if (metric.scale, metric.direction, metric.max_margin) == ("ratio", "lower", MetricSpec.max_margin):
            metric = replace(metric, max_margin=MAX_RISE)
        if isinstance(metric.margin, bool) or not isinstance(metric.margin, int | float) or metric.margin <= 0:
            raise UserError(f"{source}: its margin must be a number above 0, not {metric.margin!r}")
        check_margin(f"of {source}", name, metric.margin, metric.max_margin)
    if metric.title or metric.ends:
        warn(f"{source}: reports show it under its name, and do not use `title` or `ends`")
    return metric


def _taken_names() -> set[str]:
    """A metric's name becomes a column of items.csv, the name of a check, and a key in the provenance."""
    statistics = ClipStatistics(np.random.default_rng(0).integers(0, 256, (3, 64, 64, 3), np.uint8), None)
    for _ in statistics:
        pass
    columns = {*statistics.values(), *(field.name for field in fields(Item)), "image"}
    return {*METRICS, *names_of_counts(), *columns, *PROVENANCE_KEYS.split(), USER_CODE}


def check_measured(saved: SavedResult, metrics: Sequence[UserMetric]) -> None:
    """Raises UserError unless a stored result has each of these metrics, from the same code and with the same gate."""
    for metric in metrics:
        name = metric.name if saved.result.metric(metric.name) else metric.name + DIS
        judging, stored = recorded_judging(saved.result, name), user_metrics_of(saved.result).get(name)
        if judging is None or stored is None:
            how = "without"
        elif difference := other_code(saved, name, metric.code):
            how = f"with {difference} for"
        elif record_of(stored) != record_of(metric.spec) or judging.scale != metric.spec.scale:
            how = "with another margin or description of"
        else:
            continue
        advice = f"repeat its benchmark with {metric.source}, which reuses the samples"
        raise UserError(f"{saved.path.parent} was measured {how} {metric.name}; {advice}")
