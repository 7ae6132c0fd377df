"""Loads the metrics of `--metric FILE.py:NAME` and of `metrics=[...]`, and refuses those that cannot work.

The user gives a plain function of one sample, or a MetricSpec, which is such a function with its unit, its direction
and its margin (the loss that a comparison allows). `load_metrics` turns each into a UserMetric, which the scoring then
calls. A UserMetric has three checksums:

cache_key     decides whether cached scores can be reused. Any edit of the metric's files changes it
code          decides whether two stored results have measured the same thing. It ignores edits that change no value,
              such as a new comment (metric_code.py)
spec.version  is a short checksum of the source. It replaces any version that the user has stated, which is kept as
              `code.stated_version`
"""

import inspect
import math
import sys
import uuid
from collections.abc import Callable, Sequence
from contextlib import chdir
from dataclasses import replace
from pathlib import Path
from types import ModuleType
from typing import Any

from pdmd.errors import UserError, note, suggest
from pdmd.io.checksums import json_sha256, sha256
from pdmd.io.user_code.function_name import FUNCTION_NAME
from pdmd.io.user_code.python_file import run_file
from pdmd.io.user_code.python_imports import sha256_with_imports, users_imports

from ..features.weights_sources import SOURCES
from ..judging.gate_schema import check_margin
from ..metric_record import MetricCode
from ..metrics.common.spec import DefaultVersion, MetricSpec
from ..metrics.reserved_names import RESERVED_NAMES
from ..metrics.table import METRICS, name_by_dis, parse_name
from ..results.saved import SavedResult
from ..results.stored_user_metrics import record_of, user_metrics_of
from ..scoring.call_user_metrics import UserMetric
from .metric_code import code_in_file, code_in_memory, definition_of, plain_values, weights_in

CHECKSUM_LENGTH = 12
#: The limit for the margin of a metric such as an error, which is compared by ratio and in which lower is better. An
#: error can more than double, so a margin of 2 (a rise by 200%) is valid. But 5 or more probably means percent.
MAX_RISE = 5.0


def load_metrics(metrics: Sequence[Any]) -> tuple[UserMetric, ...]:
    """Return a UserMetric for each of the `metrics`: a text FILE.py:NAME, a function, a MetricSpec or a UserMetric.

    Each file runs only once. Raises UserError for a metric that cannot be loaded or measured.
    """
    loaded_files: dict[Path, ModuleType] = {}
    by_name: dict[str, UserMetric] = {}
    imported_before = list(sys.modules.values())
    wanted_names = [str(metric).rpartition(":")[2] for metric in metrics if isinstance(metric, str | Path)]
    for metric in metrics:
        if isinstance(metric, str | Path):
            metric = _from_file(str(metric), loaded_files, imported_before, wanted_names)
        elif not isinstance(metric, UserMetric):
            metric = _from_memory(metric)
        if metric.name in by_name:
            raise UserError(f"{metric.source}: another metric is called {metric.name} too; leave one out, or rename it")
        by_name[metric.name] = metric
    return tuple(by_name.values())


# --- A metric in a file


def file_and_name(text: str) -> tuple[Path, str]:
    """Return the file and the name in a text FILE.py:NAME. Raises UserError for any other text, and if the file does
    not exist."""
    match = FUNCTION_NAME.fullmatch(text)
    if not match:
        hint = "pdmd's own metrics come with their suites" if text in METRICS else "such as my_metrics.py:redness"
        raise UserError(f"--metric {text}: give your own metric as FILE.py:NAME; {hint}")
    file = Path(match[1]).expanduser()
    if not file.is_file():
        raise UserError(f"--metric {text}: there is no file {file}")
    return file, match[2]


def _from_file(
    text: str, loaded_files: dict[Path, ModuleType], imported_before: Sequence[ModuleType], wanted_names: Sequence[str]
) -> UserMetric:
    """Load the metric FILE.py:NAME. Its file is run and added to `loaded_files`, unless it is there already.

    `imported_before` are the modules from before any metric was loaded, and `wanted_names` the NAMEs of all metrics.
    """
    file, name = file_and_name(text)
    if file not in loaded_files:
        loaded_files[file] = _load(file, wanted_names)
    defined = vars(loaded_files[file])
    if name not in defined:
        known = [key for key, value in defined.items() if isinstance(value, MetricSpec) or inspect.isfunction(value)]
        raise UserError(f"--metric {text}: {file} has no {name!r}; {suggest(name, known)}")

    source = f"--metric {text}"
    checksum = sha256_with_imports(file)
    spec = replace(_checked_spec(defined[name], name, source), version=checksum[:CHECKSUM_LENGTH])
    code = _with_declarations(code_in_file(file, name, str(spec.version)), defined[name])
    cache_key = _cache_key(file, checksum, code, imported_before)
    return UserMetric(name, spec, source, str(file), cache_key, code)


def _cache_key(file: Path, checksum: str, code: MetricCode, imported_before: Sequence[ModuleType]) -> str:
    """Return the key under which the scores of a file's metric are cached. It covers the file's `checksum`, the user's
    modules that the file imports, and any weights that they may load.

    The key is random if a notebook or script had imported one of those modules before it called pdmd. The user may have
    edited the module since, and Python does not import it again. The files on disk then do not show which code runs, so
    no cached score may be used.
    """
    helpers = users_imports(file)
    inputs = [checksum, code.stated_version, code.weights, *map(sha256, helpers), *_weights_beside([file, *helpers])]
    if _is_any_imported(helpers, imported_before):
        return uuid.uuid4().hex
    return json_sha256(inputs)


def _load(file: Path, wanted_names: Sequence[str]) -> ModuleType:
    """Run a file of metrics. If it changes the working directory, change back, or relative paths would go astray."""
    with chdir(Path.cwd()):
        return run_file(file, wanted_names)


def _with_declarations(code: MetricCode, metric: Any) -> MetricCode:
    """Return `code` with what the user has declared. A MetricSpec says which values are better, and may state a
    version. A plain function does neither."""
    if not isinstance(metric, MetricSpec):
        return replace(code, states_direction=False)
    if isinstance(metric.version, DefaultVersion):
        return code
    return replace(code, stated_version=str(metric.version))


def _weights_beside(files: Sequence[Path]) -> list[tuple[str, int, int]]:
    """Return the name, size and modification time of all weights in the folders of these files. They all count, because
    code may load weights without naming them."""
    described = []
    for folder in dict.fromkeys(file.parent for file in files):
        described += [(path.name, path.stat().st_size, path.stat().st_mtime_ns) for path in weights_in(folder)]
    return described


def _is_any_imported(files: Sequence[Path], modules: Sequence[ModuleType]) -> bool:
    """Return whether one of the `modules` was loaded from one of these files, whose paths are resolved."""
    file_names = {file.name for file in files}
    imported = set()
    for module in modules:
        attributes = getattr(module, "__dict__", {})  # asking for module.__file__ could load a lazy module
        path = Path(str(attributes.get("__file__")))
        if path.name in file_names:
            imported.add(path.resolve())
    return not imported.isdisjoint(files)


# --- A metric that is passed from Python


def _from_memory(metric: Any) -> UserMetric:
    """Return the UserMetric for a function or a MetricSpec that was passed in a call from Python.

    Such a function may depend on any variable. So it gets a random cache key, and no score of an earlier run is reused.
    """
    formula: Any = metric
    if isinstance(metric, MetricSpec):
        formula = metric.of_sample or metric.of_seeds or metric.of_flow
    definition = definition_of(formula)
    name = definition.__name__
    if not (callable(formula) and name.isidentifier()):
        raise UserError("metrics: give FILE.py:NAME, a function with a __name__ (no lambda), or a MetricSpec with one")
    source = f"the metric {name}"
    compiled = getattr(definition, "__code__", None)  # the class of a callable object has none
    file = getattr(compiled, "co_filename", "")
    spec = replace(_checked_spec(metric, name, source), version=_checksum_of_function(definition)[:CHECKSUM_LENGTH])
    code = _with_declarations(code_in_memory(formula, str(spec.version)), metric)
    return UserMetric(name, spec, source, file, uuid.uuid4().hex, code)


def _checksum_of_function(formula: Callable[..., Any]) -> str:
    """Return the checksum of a function's code, and of the numbers and texts among its defaults and in its closure."""
    try:
        code: object = inspect.getsource(formula)
    except OSError, TypeError:  # it was typed at Python's prompt
        compiled = getattr(formula, "__code__", None)
        code = formula.__name__
        if compiled:
            code = [compiled.co_code.hex(), compiled.co_names, plain_values(compiled.co_consts)]
    if not inspect.isfunction(formula):
        return json_sha256(code)
    bound = [*(formula.__defaults__ or ()), *inspect.getclosurevars(formula).nonlocals.values()]
    return json_sha256([code, plain_values(bound)])


# --- Whether pdmd can measure and judge a metric


def _checked_spec(metric: Any, name: str, source: str) -> MetricSpec:
    """Return the MetricSpec of a user's metric. A plain function gets a spec without a unit and without a gate.

    `source` is what messages call the metric. Raises UserError if pdmd could not measure or judge the metric.
    """
    if name in RESERVED_NAMES or parse_name(name).is_by_dis:
        raise UserError(f"{source}: pdmd has a metric, a count or a column that is named like this; rename your metric")
    if not isinstance(metric, MetricSpec):
        if not callable(metric):
            raise UserError(f"{source} is a {type(metric).__name__}; give a function of one sample, or a MetricSpec")
        # The unit, the direction, and the words for a better and for a worse value
        return MetricSpec("no unit", "higher", "higher", "lower", of_sample=metric, max_margin=math.inf)

    formulas = [formula for formula in (metric.of_sample, metric.of_seeds, metric.of_flow) if formula]
    # A spec needs exactly one of these three formulas. `of_reading` and `of_folder` are formulas that only pdmd's own
    # metrics may have. It also needs an `interval`, and `by_prompt` is true if it has one.
    if len(formulas) != 1 or metric.of_reading or metric.of_folder or not metric.by_prompt:
        raise UserError(f"{source}: a MetricSpec needs an interval, and one of of_sample, of_seeds and of_flow")
    if metric.network not in (None, "ocr", "sprites", *SOURCES):
        raise UserError(
            f"{source}: pdmd has no network {metric.network!r}; load yours in the function (docs/extend.md)"
        )
    if metric.margin is not None:
        metric = _with_fitting_max_margin(metric)
        if isinstance(metric.margin, bool) or not isinstance(metric.margin, int | float) or metric.margin <= 0:
            raise UserError(f"{source}: its margin must be a number above 0, not {metric.margin!r}")
        check_margin(f"of {source}", name, metric.margin, metric.max_margin)
    if metric.title or metric.ends:
        note(f"{source}: reports show it under its name, and do not use `title` or `ends`")
    return metric


def _with_fitting_max_margin(metric: MetricSpec) -> MetricSpec:
    """Return the spec with a limit for its margin that fits its scale, unless the user has set that limit.

    A margin is usually a share, so the default limit of 1 catches a user who writes 5 for 5%. That limit is too tight
    in two cases. A margin for a difference is in the metric's own unit, and gets no limit. A margin for a ratio in
    which lower is better gets the limit MAX_RISE.
    """
    is_set_by_user = metric.max_margin != MetricSpec.max_margin
    if is_set_by_user:
        return metric
    if metric.scale == "difference":  # the margin is in the user's own unit
        return replace(metric, max_margin=math.inf)
    if metric.scale == "ratio" and metric.direction == "lower":
        return replace(metric, max_margin=MAX_RISE)
    return metric


# --- Whether a stored result has these metrics already


def check_measured(saved: SavedResult, metrics: Sequence[UserMetric]) -> None:
    """Raise UserError unless a stored result has each of these metrics, from the same code and with the same gate."""
    for metric in metrics:
        mismatch = _mismatch(saved, metric)
        if mismatch:
            advice = f"repeat its benchmark with {metric.source}, which reuses the samples"
            raise UserError(f"{saved.path.parent} was measured {mismatch} {metric.name}; {advice}")


def _mismatch(saved: SavedResult, metric: UserMetric) -> str:
    """Return how a stored result differs from this metric, as the words between "was measured" and the metric's name.
    The string is empty if nothing differs."""
    # A metric of optical flow is stored as NAME_dis if OpenCV's DIS has estimated the flow instead of RAFT.
    name = metric.name if saved.result.metric(metric.name) else name_by_dis(metric.name)
    record = saved.record(name)
    stored_spec = user_metrics_of(saved.result).get(name)
    if record.code is None or stored_spec is None:
        return "without"
    if difference := record.code.difference(metric.code):
        return f"with {difference} for"
    if record_of(stored_spec) != record_of(metric.spec) or record.scale != metric.spec.scale:
        return "with another margin or description of"
    return ""
