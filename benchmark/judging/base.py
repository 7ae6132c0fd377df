"""Chooses which of several results is the base, against which the others are judged.

The natural base of a student is its teacher. So `pdmd report student/ teacher/` takes the teacher for the base,
although it is named second. `why_swapped` lets `pdmd compare` refuse two sides in the wrong order.

A teacher is recognised by what the results record: the checksum of its weights, the LoRAs that were merged into it or
added to it, and its network calls for a sample (NFE). An undistilled teacher's record says `untrained`.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, suggest

from ..results.saved import SavedResult, labelled, read_all_saved
from ..results.schema import Result, is_teacher, is_undistilled, maker_of
from ..results.values import over_first_seeds


def with_base_first(paths: Sequence[Path], name: str | Path | None = None) -> dict[str, SavedResult]:
    """Load the results at these paths, and return them by label: first the base, then the others in their order.

    `name` is the label or the path of the base. By default, the base is a student's teacher. If no teacher is among the
    results, it is the first result that is not an undistilled teacher. If the others' rounds have ended with fewer
    seeds than the base has, the base is cut to these seeds, so that all means can be compared.

    Raises UserError if a result is named twice, or if `name` is none of the results.
    """
    saved: list[SavedResult] = []
    for path in paths:
        saved += read_all_saved(path)
    candidates = [entry for entry in saved if not is_undistilled(entry.result)] or saved
    if name is None:
        base = _teacher_among(candidates) or candidates[0]
    else:
        base = _find_by_name(saved, str(name))
    others = [entry for entry in saved if entry is not base]
    seeds = [entry.result.round.seeds if entry.result.round else 0 for entry in others]
    if seeds and all(seeds) and max(seeds) < len(base.result.made.suite.seeds):
        base = over_first_seeds(base, max(seeds))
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
    """Return the result of a student's teacher, or None if there is none among the `models`.

    A student records its teacher, and how many network calls that teacher takes for a sample. A result of that teacher
    with the same number of calls is always accepted.

    With another number of calls, the teacher may be meant as a fast model that competes with the student. Such a result
    is only accepted if the student is the first of the `models`, which would otherwise make the student the base.
    """
    for student in models:
        if not student.result.made.model.is_student:
            continue
        recorded = student.result.made.teacher
        teachers = [entry for entry in models if _may_be_teacher(entry.result, recorded)]
        # A teacher with the LoRA that was added to the student comes first.
        added = _added_lora(student.result)
        teachers.sort(key=lambda teacher: _added_lora(teacher.result) != added)
        for teacher in teachers:
            if recorded and nfe_of(teacher.result) == recorded.get("network_calls"):
                return teacher
        if teachers and student is models[0]:
            return teachers[0]
    return None


def _may_be_teacher(result: Result, recorded: Mapping[str, Any] | None) -> bool:
    """Return whether a result comes from a teacher with the weights and LoRAs that a student has `recorded`.

    A teacher of the same name matches as well. If the student has recorded none, any teacher will do.
    """
    if not is_teacher(result):
        return False
    return recorded is None or _has_recorded_weights(result, recorded)


def _has_recorded_weights(result: Result, recorded: Mapping[str, Any]) -> bool:
    model = maker_of(result)
    has_same_checksum = model.get("sha256") == recorded.get("sha256")
    has_same_name = result.model == Path(str(recorded.get("name"))).name
    return (has_same_checksum or has_same_name) and _lora_checksums(model) == _lora_checksums(recorded)


def why_swapped(base: SavedResult | None, student: SavedResult) -> str:
    """Say how the records show that the sides are swapped, so that a loss would count as a gain. Returns "" if they do
    not. An accepted baseline is always meant as a base. `base` is None if it has not been measured yet."""
    if base and base.result.is_baseline:
        return ""
    if student.result.is_baseline:
        return f"{student.path.parent} is an accepted baseline"
    if base and is_teacher_of(student.result, base.result):
        return f"{student.result.model} is the teacher of {base.result.model}"
    return ""


def is_teacher_of(teacher: Result, student: Result) -> bool:
    """Return whether the two results' records show that `student` is a fast version of `teacher`.

    Usually pdmd has trained the student, which then records its teacher. Without such a record, a model counts as a
    student if it has the teacher's weights, and is either undistilled or has another LoRA, such as a few-step LoRA.

    A teacher that was sampled with as few network calls as the student is its rival, and does not count.
    """
    slow, fast = maker_of(teacher), maker_of(student)
    if slow.get("kind") != "teacher" or slow.get("untrained"):
        return False
    knows_both_nfe = bool(nfe_of(teacher) and nfe_of(student))
    if knows_both_nfe and nfe_of(teacher) <= nfe_of(student):
        return False
    if recorded := student.made.teacher:
        return _has_recorded_weights(teacher, recorded)
    if not slow.get("sha256") or slow["sha256"] != fast.get("sha256"):
        return False
    has_other_lora = _lora_checksums(fast) != _lora_checksums(slow) or _added_lora(student) != _added_lora(teacher)
    return bool(fast.get("untrained")) or (has_other_lora and knows_both_nfe)


def compare_command(base: SavedResult, student: SavedResult, gates_file: str = "", other_noise: bool = False) -> str:
    """Return the `pdmd compare` command that judges one stored result against another."""
    command = ["pdmd", "compare", _as_argument(base.path), _as_argument(student.path)]
    if gates_file:
        command += ["--gates", gates_file]
    if other_noise:
        command.append("--other-noise")
    if why_swapped(base, student):
        command.append("--allow-swapped")
    return shlex.join(command)


def _as_argument(result_file: Path) -> str:
    """Return the shortest path that names a result and cannot be taken for an option."""
    path = str(result_file.parent if result_file.name == "result.json" else result_file)
    return f"./{path}" if path.startswith("-") else path


def _added_lora(result: Result) -> object:
    return maker_of(result).get("added_lora")


def _lora_checksums(identity: Mapping[str, Any]) -> list[str]:
    """Return the checksums of the LoRA files that were merged into a teacher, from a result's record of the teacher."""
    return list((identity.get("fine_tune") or {}).get("files", {}).values())


def nfe_of(result: Result) -> int:
    """Return the number of network calls (NFE) for one sample, or 0 if the result does not record it."""
    return (result.speed.network_calls or 0) if result.speed else 0
