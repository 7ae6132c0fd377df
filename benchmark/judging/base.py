"""Which of several results is the base that the others are judged against."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, suggest

from ..results.saved import SavedResult, labelled, read_all_saved
from ..results.schema import Result, is_teacher, is_undistilled


def with_base_first(paths: Sequence[Path], name: str | Path | None = None) -> dict[str, SavedResult]:
    """Load the results at these paths, by their labels and in their order, but with the base first. Unless it has a
    `name` or a path, the base is a student's teacher if that is among them, and otherwise the first result that is not
    an undistilled baseline. Raises UserError if a result is named twice, or if `name` is none of them."""
    saved = []
    for path in paths:
        saved += read_all_saved(path)
    candidates = [entry for entry in saved if not is_undistilled(entry.result)] or saved
    if name is None:
        base = _teacher_among(candidates) or candidates[0]
    else:
        base = _find_by_name(saved, str(name))
    others = [entry for entry in saved if entry is not base]
    return labelled([base, *others])


def _find_by_name(saved: Sequence[SavedResult], name: str) -> SavedResult:
    """Return the result that has this label, or that lies at this path. Raises UserError if there is none."""
    by_label = labelled(saved)
    if name in by_label:
        return by_label[name]
    path = Path(name).resolve()
    for entry in saved:
        if path in (entry.path.resolve(), entry.path.resolve().parent):
            return entry
    raise UserError(f"--base {name}: give the name or the folder of one of the results; {suggest(name, by_label)}")


def _teacher_among(models: Sequence[SavedResult]) -> SavedResult | None:
    """The model that a student records as its teacher, with as many network calls as in training. Sampled in another
    way it may be a fast model itself, so then it counts only against a student that is named first."""
    for student in models:
        if student.result.generation.get("model", {}).get("kind") != "student":
            continue
        recorded = student.result.generation.get("teacher")
        teachers = [entry for entry in models if _may_be_teacher(entry.result, recorded)]
        for teacher in teachers:
            if recorded and nfe_of(teacher.result) == recorded.get("network_calls"):
                return teacher
        if teachers and student is models[0]:
            return teachers[0]
    return None


def _may_be_teacher(result: Result, recorded: Mapping[str, Any] | None) -> bool:
    """Whether a model has the weights that a student has `recorded`. Results up to version 0.4.0 have no record. Their
    students may have an older checksum, so the name counts too."""
    if not is_teacher(result):
        return False
    if recorded is None:
        return True
    model = result.generation["model"]
    has_same_checksum = model.get("sha256") == recorded.get("sha256")
    has_same_name = result.model == Path(str(recorded.get("name"))).name
    return (has_same_checksum or has_same_name) and _lora_checksums(model) == _lora_checksums(recorded)


def _lora_checksums(identity: Mapping[str, Any]) -> list[str]:
    return list((identity.get("fine_tune") or {}).get("files", {}).values())


def nfe_of(result: Result) -> int:
    """The NFE of a sample; 0 if the result does not have it."""
    if not result.speed:
        return 0
    return result.speed.network_calls or 0
