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

    For example, a student records that its teacher takes 50 network calls. A result of that teacher with 50 calls is
    always accepted. A result with 8 calls may be meant as a fast rival of the student. So it is only accepted if the
    student is the first of the `models`, and would otherwise become the base itself.
    """
    for student in models:
        if not student.result.made.model.is_student:
            continue
        recorded = student.result.made.teacher
        teachers = [entry for entry in models if _may_be_teacher(entry.result, recorded)]
        # If a LoRA, such as a style, was added to the student, prefer a teacher that got the same. False sorts first.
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
    teacher_model, student_model = maker_of(teacher), maker_of(student)  # the records of what made the samples
    if teacher_model.get("kind") != "teacher" or teacher_model.get("untrained"):
        return False
    knows_both_nfe = bool(nfe_of(teacher) and nfe_of(student))
    if knows_both_nfe and nfe_of(teacher) <= nfe_of(student):
        return False
    if recorded := student.made.teacher:
        return _has_recorded_weights(teacher, recorded)

    if not teacher_model.get("sha256") or teacher_model["sha256"] != student_model.get("sha256"):
        return False
    if student_model.get("untrained"):
        return True
    has_other_merged_lora = _lora_checksums(student_model) != _lora_checksums(teacher_model)
    has_other_added_lora = _added_lora(student) != _added_lora(teacher)
    # Another LoRA may be just a style. Only fewer network calls, which were checked above, make it a few-step LoRA.
    return (has_other_merged_lora or has_other_added_lora) and knows_both_nfe


def _may_be_teacher(result: Result, recorded: Mapping[str, Any] | None) -> bool:
    """Return whether a result comes from a teacher with the weights and LoRAs that a student has `recorded`.

    A teacher of the same name matches as well. If the student has recorded none, any teacher will do.
    """
    return is_teacher(result) and (recorded is None or _has_recorded_weights(result, recorded))


def _has_recorded_weights(result: Result, recorded: Mapping[str, Any]) -> bool:
    return has_recorded_weights(result.model, maker_of(result), recorded)


def has_recorded_weights(name: str, model: Mapping[str, Any], recorded: Mapping[str, Any]) -> bool:
    """Return whether the model with this name and identity is the teacher that a student has `recorded`."""
    has_same_checksum = model.get("sha256") == recorded.get("sha256")
    has_same_name = name == Path(str(recorded.get("name"))).name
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
