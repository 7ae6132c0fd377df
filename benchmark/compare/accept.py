"""Accept a new result as the baseline. Its result.json then records which baseline it replaced, when and why.

The first baseline is kept too, so that a series of small losses is noticed. If a result is accepted although a gate
failed, the loss is intended, and that result becomes the first baseline. The same happens if the two results cannot be
compared.
"""

from __future__ import annotations

import shutil
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.io.files import write_whole

from ..media.folder_files import has_images, has_videos
from ..report.history import summary
from ..results import result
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
from .align.values import align, first_of
from .gate_files import read_gates
from .judge.comparison import Comparison
from .judge.verdict import judge
from .pair.sides import check_not_above_results
from .render.words import with_summary

HAS_SAMPLES = (
    "{} has samples, but --accept replaces one result by another; compare without --accept or use pdmd bench --media, "
    "which write a result into bench/SUITE/NAME, and name that"
)


@dataclass(frozen=True)
class Accepted:
    """The baseline's file, the new entry of its history, and the comparison (None if the two cannot be compared). If
    the first baseline was reset, `anew` says to which result and why; otherwise it is empty."""

    path: Path
    entry: dict[str, Any]
    comparison: Comparison | None
    anew: str = ""


def accept(baseline: Path, new: Path, reason: str, gates: Path | None = None, *, same_noise: bool = True) -> Accepted:
    """Replace the baseline by `new`: first the other files that a comparison reads, then result.json.

    The two results are compared first, but neither a failed gate nor another version of the prompts or estimators stops
    the replacement. provenance["accepted"] keeps the old baseline's history and gains an entry. Raises UserError if the
    new result is incomplete, the suites differ, or the baseline is not a result.
    """
    if not reason.strip():
        raise UserError("a new baseline needs a reason: --reason TEXT")
    parsed_gates = read_gates(gates) if gates else None  # outside the try: an invalid file is an error
    _check_not_samples(new)
    target, saved = locate(baseline), read_saved(new)
    check_has_samples(saved)
    _check_first_folder(baseline, saved)
    if (target.parent / SETS_FILE).exists() or (baseline / SETS_FILE).exists():
        raise UserError(f"{baseline} is a benchmark's own folder; give the baseline a new folder")
    if target.resolve() == saved.path.resolve():
        raise UserError(f"{target} is both the baseline and the new result")
    history: list[Any] = []
    replaced: dict[str, Any] | None = None
    comparison, outcome, anew = None, "no baseline before", ""
    if target.exists():
        old = result.load(target)
        if old.suite != saved.result.suite:
            raise UserError(
                f"the baseline {target} is of the suite {old.suite!r}, {saved.path} of {saved.result.suite!r}"
            )
        history = list(old.provenance.get("accepted", []))
        origin = {key: old.provenance.get(key) for key in ("created", "git")}
        replaced = {"model": old.model, "sha256": sha256(target), **origin, "metrics": summary(old)}
        try:
            comparison = with_summary(judge(align(target, saved.path, same_noise), parsed_gates))
            outcome = ": ".join(filter(None, [f"gates {comparison.verdict}", ", ".join(comparison.failed)]))
        except UserError as error:
            outcome = str(error)
        anew = keep_first(target, comparison)
    now = datetime.now(UTC).isoformat(timespec="seconds")
    entry = {"when": now, "reason": reason.strip(), "replaced": replaced, "comparison": without_folders(outcome)}
    copy_companion_files(saved.path, target)
    provenance = dict(saved.result.provenance) | {"accepted": [*history, entry]}
    generation = dict(saved.result.generation)
    if folder := result.media_folder(saved.result, saved.path):
        generation["model"] = {**generation["model"], "path": without_folders(str(folder.resolve()))}
    result.save(replace(saved.result, generation=generation, provenance=provenance), target)
    return Accepted(target, entry, comparison, anew)


def _check_not_samples(new: Path) -> None:
    """Raises UserError if the new side is a folder of samples or of several results."""
    if not new.is_dir() or is_result(new):
        return
    check_not_above_results(new)
    if has_videos(new) or has_images(new):
        raise UserError(HAS_SAMPLES.format(new))


def _check_first_folder(baseline: Path, new: SavedResult) -> None:
    """A first baseline stands for its folder in every later comparison. The folder may hold pictures, clips and other
    baselines. Raises UserError if it is the benchmark's folder above the `new` result, or if it holds another model's
    counterpart of every new sample."""
    if not baseline.is_dir() or is_result(baseline) or baseline.samefile(new.home):
        return
    if new.path.resolve().is_relative_to(baseline.resolve()):
        check_not_above_results(baseline)
    if new.items and all((baseline / row["file"]).exists() for row in new.items):
        raise UserError(f"{HAS_SAMPLES.format(baseline)}; a first baseline needs another folder")


def keep_first(baseline: Path, comparison: Comparison | None) -> str:
    """Save or reset the copy of the first baseline. Call this before `baseline` is replaced. `comparison` is that of
    the old and the new baseline, or None if they cannot be compared.

    If the first baseline was reset, returns to which result and why; otherwise an empty string.
    """
    first = baseline.parent / FIRST_BASELINE
    if comparison is None or comparison.failed:
        shutil.rmtree(first, ignore_errors=True)
        return f"this one, since {'a gate failed' if comparison else 'it cannot be compared with the one before'}"
    if comparison.first is None:
        anew = "the one before, since the first one cannot be compared" if first_of(baseline) else ""
        copy_companion_files(baseline, locate(first))
        write_whole(locate(first), partial(shutil.copyfile, baseline))
        return anew
    return ""


def copy_companion_files(source: Path, target: Path) -> None:
    """Copy the files next to a result.json that a comparison reads, and delete those that the source does not have."""
    for name in COMPANION_FILES:
        source_file, target_file = source.with_name(name), target.with_name(name)
        if source_file.is_file():
            write_whole(target_file, partial(shutil.copyfile, source_file))
        else:
            target_file.unlink(missing_ok=True)
