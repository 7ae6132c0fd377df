"""Accepts a new result as the baseline, for `pdmd compare BASELINE NEW --accept`.

A result is a benchmark's result.json with its CSV files. A baseline is a stored result that later models are judged
against, as in a CI job. A new result has to pass against the baseline that it replaces.

Small losses could add up unnoticed over many acceptances. So the first baseline is kept, and models are judged against
it too. Nothing that is replaced is lost:

    BASELINE/result.json  the baseline, with a history of what it has replaced, when and why
    BASELINE/first/       the first baseline; absent while the baseline itself is the first
    BASELINE/earlier/     all other baselines
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, warn
from pdmd.io.checksums import sha256
from pdmd.io.outputs import EARLIER, free_place

from ..features.known_weights import alternative_in, is_default
from ..features.weights_sources import SOURCES
from ..judge import judge, judge_strictly
from ..judging.align.estimators import networks_behind
from ..judging.align.values import align, align_saved
from ..judging.checks import exit_code
from ..judging.comparison import Comparison
from ..judging.gate_files import Gates, read_gates
from ..render.history.points import stored_metrics_of
from ..render.wording.numbers import with_and
from ..render.wording.summary import with_summary
from ..results import schema
from ..results.provenance import without_folders
from ..results.replacing import Change, locked, replacing
from ..results.saved import (
    COMPANION_FILES,
    FIRST_BASELINE,
    SETS_FILE,
    SavedResult,
    check_has_samples,
    has_own_items,
    is_result,
    locate,
    read_saved,
)
from ..results.seal import FIRST_RESULT, SEAL, changed_files, checksum, checksums_in
from ..results.stale import why_stale
from .by_prompt import checked_metrics, results_of, with_flow_of_base
from .ignored import warn_for_sides
from .pair.sides import check_not_above_results, pair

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


class NotPassedError(UserError):
    """The new result has not passed its `comparison` with the baseline, which therefore stays."""

    def __init__(self, comparison: Comparison) -> None:
        option = "--report-only" if comparison.failed or comparison.lost_parts else "--allow-undecided"
        super().__init__(f"the baseline stays, since the new result has not passed; to accept it anyway, add {option}")
        self.comparison = comparison


def accept(
    baseline: Path,
    new: Path,
    reason: str,
    gates: Path | None = None,
    *,
    same_noise: bool = True,
    allow_undecided: bool = False,
    report_only: bool = False,
    metrics: Any = (),
    **settings: Any,
) -> Accepted:
    """Replace the `baseline` by `new`, and add an entry with the `reason` to the baseline's history.

    `new` is a result, or a folder of samples that is first measured with the `settings`. `metrics` are the user's
    metrics from --metric. The new result must get exit code 0 against an existing baseline, and with `report_only` it
    need not even be comparable. With `same_noise`, it must have as many seeds.

    Raises NotPassedError if it has not passed. Raises UserError if it is incomplete or lacks the metrics, if the suites
    differ, or if the baseline is not a result.
    """
    if not reason.strip():
        raise UserError("a new baseline needs a reason: --reason TEXT")
    parsed_gates = read_gates(gates) if gates else None
    metrics = checked_metrics(metrics, new) if metrics else ()
    if new.is_dir() and not is_result(new):
        new = _measure(baseline, new, parsed_gates, same_noise, report_only, settings | {"metrics": metrics})
    target = locate(baseline)  # the path of its result.json, which need not exist yet
    saved = read_saved(new)
    _check_complete(saved)
    _check_destination(baseline, target, saved)

    # The lock covers the verdict too, so that the result is judged against the very baseline that it replaces.
    with locked(target.parent):
        history: list[Any] = []
        replaced: dict[str, Any] | None = None
        comparison: Comparison | None = None
        outcome = "no baseline before"
        if target.exists():
            old = schema.load(target)
            _check_same_suite(old, target, saved)
            if same_noise:
                _check_keeps_seeds(target, saved)
            try:
                # Measure the new result again if the baseline has another version of the estimator of optical flow.
                saved = with_flow_of_base(read_saved(target), saved, metrics)
            except UserError as error:  # a damaged baseline can be replaced too
                warn(f"{new} is taken as it is: {error}")
            history = list(old.measured.accepted)
            replaced = _describe_replaced(old, target)
            comparison, outcome = _compare(target, saved.path, same_noise, parsed_gates)
            if comparison is None and not report_only:
                raise UserError(f"{outcome}; to accept the result without a verdict, add --report-only")
            # A lost part may hide a failure, and accepting would erase the evidence, so only `report_only` waives it.
            if comparison is not None:
                may_be_undecided = allow_undecided and not comparison.lost_parts
                if exit_code([comparison.verdict], may_be_undecided, report_only):
                    raise NotPassedError(comparison)
        elif has_own_items(target.parent) or _first_file(target).is_file():
            outcome = f"the baseline {target.parent} lacks its {target.name}"
            if not report_only:
                raise UserError(f"{outcome}; restore it, or add --report-only to accept the result without a verdict")

        now = datetime.now(UTC).isoformat(timespec="seconds")
        entry = {"when": now, "reason": reason.strip(), "replaced": replaced, "comparison": without_folders(outcome)}
        plan = _plan_for_first(target, saved, comparison, parsed_gates)
        # A file that the result has lost stays in the seal, so that a comparison still misses it.
        lost = dict.fromkeys(changed_files(saved).keys() - {FIRST_RESULT}, "")
        checksums = lost | checksums_in(saved.path.parent)
        if plan.keeps_first:  # so that a comparison notices if first/ is lost or replaced
            checksums[FIRST_RESULT] = checksum(target if plan.takes_old_baseline else _first_file(target))
        with replacing(target.parent) as change:
            set_aside = _keep_old_baselines(change, target, plan)
            _write_baseline(change, saved, target, [*history, entry], checksums)
    return Accepted(target, entry, comparison, plan.why_reset, set_aside, _needs_of_a_job(saved))


def _measure(
    baseline: Path, folder: Path, gates: Gates | None, same_noise: bool, report_only: bool, settings: dict[str, Any]
) -> Path:
    """Measure a folder of samples, and return its result.json. If there is a baseline, the folder is read and measured
    as in a comparison with it."""
    paths = [baseline, folder] if is_result(baseline) else [folder]
    try:
        sides = pair(paths, gates, same_noise, **settings)
    except UserError:
        if not report_only:
            raise
        sides = pair([folder], gates, same_noise, **settings)
    warn_for_sides(sides, settings)
    return results_of(sides)[-1]


def _needs_of_a_job(baseline: SavedResult) -> str:
    """Name the weights that have measured a baseline and that pdmd cannot download. Returns "" if there are none."""
    titles, options = [], []
    for name, record in networks_behind(baseline).items():
        if not (alternative_in(record) or is_default(name, record)):
            titles.append(f"your {SOURCES[name].name} weights (sha256 {str(record['sha256'])[:8]})")
            options.append(f"--weights {name}=PATH")
    return NEEDS.format(networks=with_and(titles), options=" ".join(options)) if titles else ""


# The checks before anything is written.


def _check_complete(new: SavedResult) -> None:
    """Raise UserError for a result that is unfinished, stale or changed, or that has no values for single samples."""
    check_has_samples(new)
    folder = new.path.parent
    if new.result.stopped_early:
        raise UserError(
            f"{folder} stopped after {new.result.round}, but a baseline needs all; {schema.HOW_TO_COMPLETE}"
        )
    if error := why_stale(new.path):
        raise UserError(f"{folder} is stale, since a later benchmark failed to replace it ({error}); measure it again")
    for name, change in changed_files(new).items():  # the baseline's new seal would hide that
        if name in checksums_in(folder):
            raise UserError(f"{folder / name} {change}; restore that file, or measure the model again")


def _check_keeps_seeds(baseline: Path, new: SavedResult) -> None:
    """Raise UserError if the new result has fewer seeds than the baseline, whose seeds limit every later benchmark."""
    try:
        seeds = _seed_count(read_saved(baseline))
    except UserError:  # the comparison reports a damaged baseline
        return
    if _seed_count(new) < seeds:
        raise UserError(
            f"the baseline has {seeds} seeds, but {new.path.parent} has {_seed_count(new)}; sample it with --seeds "
            f"{seeds}, or add --other-noise to go on with fewer"
        )


def _seed_count(saved: SavedResult) -> int:
    return max(map(len, saved.by_prompt.values()), default=0) if saved.result.has_prompts else 0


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
        raise UserError(f"{baseline} has samples, which a baseline would hide; give the first baseline a new folder")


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
        "metrics": stored_metrics_of(old, old_file),
    }


def _compare(old: Path, new: Path, same_noise: bool, gates: Gates | None) -> tuple[Comparison | None, str]:
    """Return the comparison of two results and its outcome in words, such as "gates failed: sharpness".

    If the results cannot be compared, returns None and the reason. Raises UserError if the `gates` do not fit them.
    """
    try:
        aligned = align(old, new, same_noise)
    except UserError as error:
        return None, str(error)
    comparison = with_summary(judge_strictly(aligned, gates))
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

    keeps_first         whether it holds a result afterwards
    is_cleared          whether the result in it moves to earlier/
    takes_old_baseline  whether the old baseline goes there, and not to earlier/
    why_reset           for the user: which result is the first baseline from now on, and why; empty if it is the same
    """

    keeps_first: bool
    is_cleared: bool = False
    takes_old_baseline: bool = False
    why_reset: str = ""


def _plan_for_first(baseline: Path, new: SavedResult, comparison: Comparison | None, gates: Gates | None) -> _FirstPlan:
    """Decide which result is the first baseline from now on. `comparison` is that of the old and the new baseline."""
    first = _first_file(baseline)
    has_first = bool(_files_of(first))
    if not (baseline.exists() or first.is_file()):
        return _FirstPlan(keeps_first=False)
    if comparison is not None and comparison.failed:  # the user accepts this loss, so losses count from the new result
        return _FirstPlan(keeps_first=False, is_cleared=has_first, why_reset="this one, since a gate failed")
    if _is_usable(first, new.path, gates):
        return _FirstPlan(keeps_first=True)
    if comparison is None or not _is_usable(baseline, new.path, gates):
        why_reset = "this one, since it cannot be compared with the one before"
        return _FirstPlan(keeps_first=False, is_cleared=has_first, why_reset=why_reset)
    # first/ is empty or unusable, so the old baseline is the oldest that can be compared.
    why_reset = "the one before, since the first one cannot be compared" if comparison.lost_parts else ""
    return _FirstPlan(keeps_first=True, is_cleared=has_first, takes_old_baseline=True, why_reset=why_reset)


def _is_usable(old: Path, new: Path, gates: Gates | None) -> bool:
    """Return whether an `old` result is whole and can be compared with the `new` one, as a first baseline must."""
    try:
        aligned = align_saved(read_saved(old), read_saved(new), same_noise=False)
        return not judge(aligned, gates).lost_parts
    except UserError:
        return False


def _keep_old_baselines(change: Change, baseline: Path, plan: _FirstPlan) -> dict[str, Path]:
    """Have the `change` keep what it overwrites. Returns the new folders in earlier/, by what they hold."""
    first = _first_file(baseline)
    earlier = baseline.parent / EARLIER
    set_aside = {}
    if plan.is_cleared:
        folder = free_place(earlier / FIRST_BASELINE)
        _copy_result(change, first, folder / first.name)
        set_aside["the first baseline until now"] = folder
    if plan.takes_old_baseline:
        _copy_result(change, baseline, first)
        return set_aside
    if plan.is_cleared:
        for file in _files_of(first):
            change.remove(file)
    if _files_of(baseline):
        folder = free_place(earlier / "baseline")
        _copy_result(change, baseline, folder / baseline.name)
        set_aside["what it replaces"] = folder
    return set_aside


def _first_file(baseline: Path) -> Path:
    return baseline.parent / FIRST_BASELINE / "result.json"


# The files.


def _write_baseline(
    change: Change, saved: SavedResult, target: Path, history: list[Any], checksums: Mapping[str, str]
) -> None:
    """Write a result as the baseline `target`, with its `history`, and with the `checksums` of its files as its seal.

    A baseline describes an earlier state of its folder of samples, so its seal lists no samples.
    """
    _copy_companion_files(change, saved.path, target)
    provenance = dict(saved.result.provenance) | {"accepted": history, SEAL: {"files": dict(checksums)}}
    generation = dict(saved.result.generation)
    # The path to another tool's samples is relative to the result, which is moving, so it has to be written anew.
    if folder := schema.media_folder(saved.result, saved.path):
        generation |= {"model": {**saved.result.made.model.stored, "path": without_folders(str(folder.resolve()))}}
    baseline = replace(saved.result, generation=generation, provenance=provenance)
    change.write(target, schema.to_json(baseline, target.parent))
    change.remove(target.with_name(schema.STALE))


def _files_of(result_file: Path) -> list[Path]:
    """Return a result.json and its companion files, such as items.csv, as far as they exist."""
    companions = [result_file.with_name(name) for name in COMPANION_FILES]
    return [file for file in (result_file, *companions) if file.is_file()]


def _copy_result(change: Change, source: Path, target: Path) -> None:
    _copy_companion_files(change, source, target)
    if source.is_file():
        change.copy(source, target)


def _copy_companion_files(change: Change, source: Path, target: Path) -> None:
    """Copy the files next to a result.json that a comparison reads, and delete those that the source does not have."""
    for name in COMPANION_FILES:
        source_file, target_file = source.with_name(name), target.with_name(name)
        if source_file.is_file():
            change.copy(source_file, target_file)
        else:
            change.remove(target_file)
