"""Recognises from two results' records that one model is the teacher of the other.

A student that pdmd has trained records its teacher: the checksum of its weights, the LoRAs that were merged into it,
and its network calls for a sample (NFE). A result that matches this record is the teacher's. The record of an
undistilled teacher says `untrained`.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from ..results.saved import SavedResult
from ..results.schema import Result, is_teacher, maker_of


def teacher_among(models: Sequence[SavedResult]) -> SavedResult | None:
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


def is_teacher_of(teacher: Result, student: Result) -> bool:
    """Return whether the two results' records show that `student` is a fast version of `teacher`.

    Usually pdmd has trained the student, which then records its teacher. Without such a record, a model counts as a
    student if it has the teacher's weights, and is either undistilled or has another LoRA, such as a few-step LoRA.

    A teacher that was sampled with as few network calls as the student is its rival, and does not count.
    """
    slow, fast = maker_of(teacher), maker_of(student)  # each result's record of the model that made its samples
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


def _may_be_teacher(result: Result, recorded: Mapping[str, Any] | None) -> bool:
    """Return whether a result comes from a teacher with the weights and LoRAs that a student has `recorded`.

    A teacher of the same name matches as well. If the student has recorded none, any teacher will do.
    """
    return is_teacher(result) and (recorded is None or _has_recorded_weights(result, recorded))


def _has_recorded_weights(result: Result, recorded: Mapping[str, Any]) -> bool:
    model = maker_of(result)
    has_same_checksum = model.get("sha256") == recorded.get("sha256")
    has_same_name = result.model == Path(str(recorded.get("name"))).name
    return (has_same_checksum or has_same_name) and _lora_checksums(model) == _lora_checksums(recorded)


def _added_lora(result: Result) -> object:
    """Return the record of the LoRA that was added for the benchmark, or None if there was none."""
    return maker_of(result).get("added_lora")


def _lora_checksums(identity: Mapping[str, Any]) -> list[str]:
    """Return the checksums of the LoRA files that were merged into a teacher, from a result's record of the teacher."""
    return list((identity.get("fine_tune") or {}).get("files", {}).values())


def nfe_of(result: Result) -> int:
    """Return the number of network calls (NFE) for one sample, or 0 if the result does not record it."""
    return (result.speed.network_calls or 0) if result.speed else 0
