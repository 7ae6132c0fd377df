"""How a model is sampled, in a few words."""

from __future__ import annotations

from collections.abc import Sequence

from pdmd.teachers.interface import GUIDANCE_OFF, Guidance

OFFLOADED = "{name} does not fit on {device}, so its idle parts are offloaded, which takes time"


def sampling_in_words(scheduler: str, steps: int, guidance: Guidance) -> str:
    """Such as "LCMScheduler, 4 steps, no guidance"."""
    weights = " and ".join(f"{w:g}" for w in _each(guidance))
    return (
        f"{scheduler}, {steps} step{'s' * (steps != 1)}, {f'guidance {weights}' if guides(guidance) else 'no guidance'}"
    )


def guides(guidance: Guidance) -> bool:
    return any(w not in GUIDANCE_OFF for w in _each(guidance))


def _each(guidance: Guidance) -> Sequence[float]:
    return guidance if isinstance(guidance, Sequence) else [guidance]
