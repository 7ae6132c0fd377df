"""Accepts a new result as the baseline, for `pdmd compare BASELINE NEW --accept`.

A result is a benchmark's result.json with its CSV files. A baseline is a stored result that later models are judged
against, as in a CI job. They pass if no gate fails, which means that no metric has lost more than it may.

Small losses could add up unnoticed over many acceptances. So the first baseline is kept, and models are judged against
it too. Nothing that is replaced is lost:

    BASELINE/result.json  the baseline, with a history of what it has replaced, when and why
    BASELINE/first/       the first baseline; absent while the baseline itself is the first
    BASELINE/earlier/     all other baselines
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, warn
from pdmd.io.checksums import sha256
from pdmd.io.files import write_atomically
from pdmd.io.outputs import EARLIER, free_place, move_aside

from ..features.weights_sources import SOURCES
from ..judge import judge
from ..judging.align.estimators import alternative_in, is_default, networks_behind
from ..judging.align.values import align, first_of
from ..judging.comparison import Comparison
from ..judging.gate_files import Gates, read_gates
from ..render.result_report.history import stored_metrics_of
from ..render.verdict.headline import with_summary
from ..render.verdict.words import with_and
from ..results import schema
from ..results.provenance import without_folders
from ..results.saved import (
    COMPANION_FILES,
    FIRST_BASELINE,
    SETS_FILE,
    SavedResult,
    check_has_samples,
    is_result,
    locate,
    read_saved,
)
from ..samples.folder import Folder
from .by_prompt import checked_metrics, with_flow_of_base
from .pair.sides import check_not_above_results

HAS_SAMPLES = (
    "{} has samples, but --accept replaces one result by another; compare without --accept or use pdmd bench --media, "
    "which write a result into bench/SUITE/NAME, and name that"
)
NEEDS = "to be judged against this baseline, a job needs {networks}; measure with {options}"


@dataclass(frozen=True)
class Accepted:
    """What `accept` has done.

    path        the baseline's result.json
    entry       the new entry in the baseline's history
    comparison  of the new result with the old baseline; None if there was no baseline, or the two cannot be compared
    anew        if the first baseline was reset, words that say to which result and why; otherwise empty
    set_aside   the folders that were written in earlier/, by a description of what they hold
    needs       a line on the user's own weights that a job needs for the new baseline; empty if it needs none
    """

    path: Path
    entry: dict[str, Any]
    comparison: Comparison | None
    anew: str = ""
    set_aside: Mapping[str, Path] = field(default_factory=dict)
    needs: str = ""


def accept(
    baseline: Path, new: Path, reason: str, gates: Path | None = None, *, same_noise: bool = True, metrics: Any = ()
) -> Accepted:
    """Replace the `baseline` by the result `new`, and add an entry with the `reason` to the baseline's history.

    The two results are compared first, but neither a failed gate nor another version of the prompts or estimators stops
    the replacement. `metrics` are the user's metrics from --metric.

    Raises UserError if the new result is incomplete or lacks these metrics, if the suites differ, or if the baseline is
    not a result.
    """
    if not reason.strip():
        raise UserError("a new baseline needs a reason: --reason TEXT")
    # Read the gates now, so that an invalid file is refused. `_compare` catches errors, and would let it pass.
    parsed_gates = read_gates(gates) if gates else None
    _check_not_samples(new)
    target = locate(baseline)  # the path of its result.json, which need not exist yet
    saved = read_saved(new)
    check_has_samples(saved)  # refuses an old kind of result that has no values for single samples
    metrics = checked_metrics(metrics, new) if metrics else ()
    if saved.result.stopped_early:
        raise UserError(f"{new} stopped after {saved.result.round}, but a baseline needs all; {schema.HOW_TO_COMPLETE}")
    _check_destination(baseline, target, saved)

    history: list[Any] = []
    replaced: dict[str, Any] | None = None
    comparison: Comparison | None = None
    outcome = "no baseline before"
    if target.exists():
        old = schema.load(target)
        _check_same_suite(old, target, saved)
        try:
            # Measure the new result again if the old baseline has another version of the estimator of optical flow.
            saved = with_flow_of_base(read_saved(target), saved, metrics)
        except UserError as error:  # a damaged baseline can be replaced too
            warn(f"{new} is accepted as it is: {error}")
        history = list(old.measured.accepted)
        replaced = _describe_replaced(old, target)
        comparison, outcome = _compare(target, saved.path, same_noise, parsed_gates)

    now = datetime.now(UTC).isoformat(timespec="seconds")
    entry = {"when": now, "reason": reason.strip(), "replaced": replaced, "comparison": without_folders(outcome)}
    plan = _plan_for_first(target, comparison)
    set_aside = _keep_old_baselines(target, plan)
    _write_baseline(saved, target, [*history, entry])
    return Accepted(target, entry, comparison, plan.why_reset, set_aside, _needs_of_a_job(saved))


def _needs_of_a_job(baseline: SavedResult) -> str:
    """Name the weights that have measured a baseline and that pdmd cannot download. Returns "" if there are none."""
    titles, options = [], []
    for name, record in networks_behind(baseline).items():
        if not (alternative_in(record) or is_default(name, record)):
            titles.append(f"your {SOURCES[name].name} weights (sha256 {str(record['sha256'])[:8]})")
            options.append(f"--weights {name}=PATH")
    return NEEDS.format(networks=with_and(titles), options=" ".join(options)) if titles else ""


# The checks before anything is written.


def _check_not_samples(new: Path) -> None:
    if not new.is_dir() or is_result(new):
        return
    check_not_above_results(new)
    folder = Folder(new)
    if folder.has_clips or folder.has_images:
        raise UserError(HAS_SAMPLES.format(new))


def _check_destination(baseline: Path, target: Path, new: SavedResult) -> None:
    """Raise UserError if the `new` result must not be written to `target`, the result.json of the path `baseline`."""
    _check_hides_nothing(baseline, new)
    if (target.parent / SETS_FILE).exists() or (baseline / SETS_FILE).exists():
        raise UserError(f"{baseline} is a benchmark's own folder; give the baseline a new folder")
    if target.resolve() == new.path.resolve():
        raise UserError(f"{target} is both the baseline and the new result")


def _check_hides_nothing(baseline: Path, new: SavedResult) -> None:
    """Raise UserError if `baseline` is an existing folder without a result, and a baseline would hide its content.

    Once a folder has a result.json, every later comparison reads that result in place of the folder. Unrelated
    pictures, clips and other baselines do no harm. Two kinds of folder are refused:

    - a benchmark's output folder, such as bench/motion, that holds the `new` result;
    - a folder with a file of the same name for each new sample, since these must be another model's samples.
    """
    if not baseline.is_dir() or is_result(baseline) or baseline.samefile(new.home):
        return
    if new.path.resolve().is_relative_to(baseline.resolve()):
        check_not_above_results(baseline)
    holds_matching_samples = new.items and all((baseline / row["file"]).exists() for row in new.items)
    if holds_matching_samples:
        raise UserError(f"{HAS_SAMPLES.format(baseline)}; a first baseline needs another folder")


def _check_same_suite(old: schema.Result, old_file: Path, new: SavedResult) -> None:
    if old.suite != new.result.suite:
        raise UserError(f"the baseline {old_file} is of the suite {old.suite!r}, {new.path} of {new.result.suite!r}")


# The entry in the history.


def _describe_replaced(old: schema.Result, old_file: Path) -> dict[str, Any]:
    return {
        "model": old.model,
        "sha256": sha256(old_file),
        "created": old.measured.created,
        "git": old.measured.git,
        "metrics": stored_metrics_of(old),
    }


def _compare(old: Path, new: Path, same_noise: bool, gates: Gates | None) -> tuple[Comparison | None, str]:
    """Return the comparison of two results and its outcome in words, such as "gates failed: sharpness".

    If the results cannot be compared, returns None and the reason. If the user's `gates` do not fit the results, this
    warns and uses the default gates, because some verdict has to decide whether the first baseline stays.
    """
    try:
        aligned = align(old, new, same_noise)
        try:
            comparison = with_summary(judge(aligned, gates))
        except UserError as error:
            if gates is None:
                raise
            warn(f"{error}; the default gates are used instead")
            gates = None
            comparison = with_summary(judge(aligned))
    except UserError as error:
        return None, str(error)
    outcome = f"gates {comparison.verdict}"
    if comparison.failed:
        outcome += f": {', '.join(comparison.failed)}"
    if gates and gates.turned_off:
        outcome += f"; turned off: {', '.join(gates.turned_off)}"
    return comparison, outcome


# The old baseline, and the first one.


@dataclass(frozen=True)
class _FirstPlan:
    """What becomes of the folder first/.

    is_cleared          whether the result in it moves to earlier/
    takes_old_baseline  whether the old baseline goes there, and not to earlier/
    why_reset           for the user: which result is the first baseline from now on, and why; empty if it is the same
    """

    is_cleared: bool = False
    takes_old_baseline: bool = False
    why_reset: str = ""


def _plan_for_first(baseline: Path, comparison: Comparison | None) -> _FirstPlan:
    """Decide which result is the first baseline from now on. `comparison` is that of the old and the new baseline."""
    first = _first_file(baseline)
    if not baseline.exists():
        return _FirstPlan(is_cleared=first.is_file())
    if comparison is None:
        return _FirstPlan(first.is_file(), why_reset="this one, since it cannot be compared with the one before")
    if comparison.failed:  # the user accepts this loss on purpose, so losses count from the new result on
        return _FirstPlan(first.is_file(), why_reset="this one, since a gate failed")
    if comparison.first is not None:  # the new result has been judged against first/ too, and has not failed
        return _FirstPlan()
    # first/ is empty or unusable, so the old baseline is the oldest that can be compared.
    why_reset = "the one before, since the first one cannot be compared" if first_of(baseline) else ""
    return _FirstPlan(bool(_files_of(first)), takes_old_baseline=True, why_reset=why_reset)


def _keep_old_baselines(baseline: Path, plan: _FirstPlan) -> dict[str, Path]:
    """Copy the old `baseline` before it is overwritten. Returns the new folders in earlier/, by what they hold."""
    first = _first_file(baseline)
    earlier = baseline.parent / EARLIER
    set_aside = {}
    if plan.is_cleared:
        folder = free_place(earlier / FIRST_BASELINE)
        move_aside({file: folder / file.name for file in _files_of(first)})
        if not any(first.parent.iterdir()):
            first.parent.rmdir()
        set_aside["the first baseline until now"] = folder
    if plan.takes_old_baseline:
        _copy_result(baseline, first)
    elif _files_of(baseline):
        folder = free_place(earlier / "baseline")
        _copy_result(baseline, folder / baseline.name)
        set_aside["what it replaces"] = folder
    return set_aside


def _first_file(baseline: Path) -> Path:
    return baseline.parent / FIRST_BASELINE / "result.json"


# The files.


def _write_baseline(saved: SavedResult, target: Path, history: list[Any]) -> None:
    """Write a result as the baseline `target`, with its `history` in the provenance. result.json comes last."""
    _copy_companion_files(saved.path, target)
    provenance = dict(saved.result.provenance) | {"accepted": history}
    generation = dict(saved.result.generation)
    # The path to another tool's samples is relative to the result, which is moving, so it has to be written anew.
    if folder := schema.media_folder(saved.result, saved.path):
        generation |= {"model": {**saved.result.made.model.stored, "path": without_folders(str(folder.resolve()))}}
    schema.save(replace(saved.result, generation=generation, provenance=provenance), target)


def _files_of(result_file: Path) -> list[Path]:
    """Return a result.json and its companion files, such as items.csv, as far as they exist."""
    companions = [result_file.with_name(name) for name in COMPANION_FILES]
    return [file for file in (result_file, *companions) if file.is_file()]


def _copy_result(source: Path, target: Path) -> None:
    _copy_companion_files(source, target)
    if source.is_file():
        write_atomically(target, partial(shutil.copyfile, source))


def _copy_companion_files(source: Path, target: Path) -> None:
    """Copy the files next to a result.json that a comparison reads, and delete those that the source does not have."""
    for name in COMPANION_FILES:
        source_file, target_file = source.with_name(name), target.with_name(name)
        if source_file.is_file():
            write_atomically(target_file, partial(shutil.copyfile, source_file))
        else:
            target_file.unlink(missing_ok=True)
