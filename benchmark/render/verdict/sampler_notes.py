"""Says whether a student and its base were sampled with different settings.

A change in a metric may then come from the sampler, and not from the weights, so the reports mention each difference.
"""

from __future__ import annotations

from ...results.schema import Result

#: The name under which these remarks appear among a comparison's answers (words.py).
SAMPLING = "sampling"


def other_sampling(base: Result, student: Result) -> list[str]:
    """Return a remark for each known difference in the sampler, the time shift or the noise that a seed gives.

    These settings are unknown for a user's function and for other programs' files.
    """
    remarks = []
    before, after = base.sampling, student.sampling
    if before.sampler and after.sampler and before.sampler != after.sampler:
        remarks.append(f"the samplers differ: {after.sampler}, and {before.sampler} for the base")
    if before.shift and after.shift and before.shift != after.shift:
        remarks.append(f"the time shifts differ: {after.shift:.3g}, and {before.shift:.3g} for the base")
    if has_other_noise(base, student):
        remarks.append("each seed gave the two other noise, so the samples of a pair are unrelated")
    return remarks


def has_other_noise(base: Result, student: Result) -> bool:
    """Return whether the same seed is known to give the two models different noise."""
    before, after = base.sampling.noise, student.sampling.noise
    return bool(before and after and before != after)
