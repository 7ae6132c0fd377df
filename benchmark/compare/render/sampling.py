"""Says if two results were sampled in other ways. A change may then come from the sampler, and not from the weights."""

from __future__ import annotations

from pdmd.teachers.interface import AS_PIPELINE

from ...results.result import Result

#: The name of these remarks in an answer.
SAMPLING = "sampling"


def other_sampling(base: Result, student: Result) -> list[str]:
    """A remark if the samplers differ, and one if a seed gave the two other noise. Nothing is known of functions and of
    other programs' files."""
    remarks = []
    before, after = _sampler(base), _sampler(student)
    if before and after and before != after:
        remarks.append(f"the samplers differ: {after}, and {before} for the base")
    before, after = _noise(base), _noise(student)
    if before and after and before != after:
        remarks.append("each seed gave the two other noise, so the samples of a pair are unrelated")
    return remarks


def _sampler(result: Result) -> str | None:
    sampler: str | None = result.generation.get("model", {}).get("sampler")
    return sampler


def _noise(result: Result) -> str | None:
    """The order of the noise. Version 0.4.0 did not record it, but left it to each pipeline that it called."""
    was_called = "call" in result.generation.get("model", {})
    order: str | None = result.generation.get("noise", AS_PIPELINE if was_called else None)
    return order
