"""Accept a new result as the baseline. Its result.json then says which one it replaced, when and why.

The first baseline is kept beside it, so that small losses add up. If a result is accepted although a gate failed, the
loss is known and wanted: the judgement then begins anew with that result. So it does if the two cannot be compared.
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

from ..report.history import summary
from ..results import result
from ..results.provenance import without_folders
from ..results.saved import BESIDE, FIRST, locate, read_saved
from .align.values import align, first_of
from .gate_files import read_gates
from .judge.comparison import Comparison
from .judge.verdict import judge
from .render.words import with_summary


@dataclass(frozen=True)
class Accepted:
    """The baseline's file, the new entry of its history, and the comparison (None if the two cannot be compared).
    `anew`: see `keep_first`."""

    path: Path
    entry: dict[str, Any]
    comparison: Comparison | None
    anew: str = ""


def accept(baseline: Path, new: Path, reason: str, gates: Path | None = None, *, same_noise: bool = True) -> Accepted:
    """Replace the baseline by `new`: result.json and the files beside it that a comparison reads, result.json last.

    The two are compared as by `compare`, but a failed gate does not stop it, nor do prompts or estimators of another
    version. provenance["accepted"] keeps the old baseline's history and gains an entry. The first baseline is kept, too
    (see align/values.py). Raises UserError if the new result is incomplete, the suites differ, or the baseline is not a
    result.
    """
    if not reason.strip():
        raise UserError("a new baseline needs a reason: --reason TEXT")
    asked = read_gates(gates) if gates else None  # an invalid file is no reason why two results do not compare
    target, saved = locate(baseline), read_saved(new)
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
            comparison = with_summary(judge(align(target, saved.path, same_noise), asked))
            outcome = ": ".join(filter(None, [f"gates {comparison.verdict}", ", ".join(comparison.failed)]))
        except UserError as error:
            outcome = str(error)
        anew = keep_first(target, comparison)
    now = datetime.now(UTC).isoformat(timespec="seconds")
    entry = {"when": now, "reason": reason.strip(), "replaced": replaced, "comparison": without_folders(outcome)}
    copy_beside(saved.path, target)
    provenance = dict(saved.result.provenance) | {"accepted": [*history, entry]}
    generation = dict(saved.result.generation)
    if folder := result.media_folder(saved.result, saved.path):
        generation["model"] = {**generation["model"], "path": without_folders(str(folder.resolve()))}
    result.save(replace(saved.result, generation=generation, provenance=provenance), target)
    return Accepted(target, entry, comparison, anew)


def keep_first(baseline: Path, comparison: Comparison | None) -> str:
    """Keep what the next comparisons need of the first baseline. Call this before `baseline` is replaced by a result;
    `comparison` is of these two, or None if they cannot be compared.

    Returns the baseline from which losses add up anew, and why; nothing if they add up as before.
    """
    first = baseline.parent / FIRST
    if comparison is None or comparison.failed:
        shutil.rmtree(first, ignore_errors=True)
        return f"this one, since {'a gate failed' if comparison else 'it cannot be compared with the one before'}"
    if comparison.first is None:
        anew = "the one before, since the first one cannot be compared" if first_of(baseline) else ""
        copy_beside(baseline, locate(first))
        write_whole(locate(first), partial(shutil.copyfile, baseline))
        return anew
    return ""


def copy_beside(source: Path, target: Path) -> None:
    """Copy the files beside a result.json that a comparison reads, and delete those that the result does not have."""
    for name in BESIDE:
        here, there = source.with_name(name), target.with_name(name)
        if here.is_file():
            write_whole(there, partial(shutil.copyfile, here))
        else:
            there.unlink(missing_ok=True)
