"""Describes what a network really got for one sample: its timesteps and its kind of guidance.

A pipeline may accept a setting and then ignore it. So pdmd prints the observed `Schedule`, and uses the functions here
to compare its timesteps with the stated settings. A flow's timestep is its noise level times 1000, and a time shift
above 1 moves evenly spaced levels towards high noise.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import Any

import torch
from torch import nn

from pdmd.flow import shift_time

#: A flow's timestep at the noise level 1.
TRAINING_TIMESTEPS = 1000
#: A longer list of timesteps is printed without its middle.
MAX_PRINTED = 8


class GuidanceKind(StrEnum):
    """How a network was guided. Results store these values."""

    CFG = "cfg"  # with further passes of the network
    EMBEDDED = "embedded"  # the scale is an input of a guidance-distilled network
    NONE = "none"


GUIDANCE_IN_WORDS = {
    GuidanceKind.CFG: "with CFG",
    GuidanceKind.EMBEDDED: "with an embedded guidance scale",
    GuidanceKind.NONE: "without guidance",
}


@dataclass(frozen=True)
class Schedule:
    """The timesteps of one sample, in the units of the model's scheduler, and its guidance.

    `next_expert_at` has the steps, counted from 1, at which another network takes over.
    """

    timesteps: Sequence[float]
    guidance: GuidanceKind
    next_expert_at: Sequence[int] = ()

    @staticmethod
    def of(
        timesteps: Sequence[float], network_calls: int, denoisers: Sequence[nn.Module], experts: Sequence[int]
    ) -> Schedule:
        """Return the schedule of a sample that took `network_calls` passes of these `denoisers`.

        `experts` has each step's expert. The kind of guidance is inferred: more passes than timesteps mean CFG.
        """
        if network_calls > len(timesteps):
            guidance = GuidanceKind.CFG
        elif any(map(_embeds_guidance, denoisers)):
            guidance = GuidanceKind.EMBEDDED
        else:
            guidance = GuidanceKind.NONE
        changes = [step + 1 for step in range(1, len(experts)) if experts[step] != experts[step - 1]]
        return Schedule([round(t, 3) for t in timesteps], guidance, changes)

    def __str__(self) -> str:
        noun = "timestep" if len(self.timesteps) == 1 else "timesteps"
        text = f"{noun} {listed(self.timesteps)}, {GUIDANCE_IN_WORDS[self.guidance]}"
        if self.next_expert_at:
            text += f"; the expert changes at step {' and '.join(map(str, self.next_expert_at))}"
        return text

    @property
    def stored(self) -> dict[str, Any]:
        """The schedule as a result records it. A model with one network has no `next_expert_at`."""
        return {key: value for key, value in asdict(self).items() if value}


def _embeds_guidance(net: nn.Module) -> bool:
    """Return whether a network of diffusers takes the guidance scale as an input."""
    config: Any = getattr(net, "config", None)
    return isinstance(config, Mapping) and bool(config.get("guidance_embeds") or config.get("time_cond_proj_dim"))


def listed(timesteps: Sequence[float]) -> str:
    """Return timesteps as text, such as "1000 937.5 833.3 625". A long list loses its middle."""
    words = [f"{t:.4g}" for t in timesteps]
    return " ".join(words if len(words) <= MAX_PRINTED else [*words[:3], "...", *words[-2:]])


def shifted_timesteps(steps: int, shift: float) -> list[float]:
    """Return the timesteps of a flow with this time shift. Four steps at a shift of 5 give 1000, 937.5, 833.3, 625."""
    evenly_spaced = torch.linspace(1, 0, steps + 1, dtype=torch.float32, device="cpu")[:-1]
    return (TRAINING_TIMESTEPS * shift_time(evenly_spaced, shift)).tolist()


def follows_shift(timesteps: Sequence[float], steps: int, shift: float) -> bool:
    """Return whether a flow's timesteps are those of this time shift.

    The tolerance allows for two errors of diffusers' solvers. Their timesteps are off by one before the shift, which
    magnifies that error up to max(shift, 1 / shift) times. They then round down, which adds up to one more.
    """
    return are_close(timesteps, shifted_timesteps(steps, shift), tolerance=1 + max(shift, 1 / shift))


def are_close(timesteps: Sequence[float], expected: Sequence[float], tolerance: float = 1.0) -> bool:
    """Return whether two lists of timesteps agree. The default tolerance allows for a scheduler that takes integers."""
    if len(timesteps) != len(expected):
        return False
    return all(abs(t - wanted) <= tolerance for t, wanted in zip(timesteps, expected, strict=True))


def missed_shift(timesteps: Sequence[float], steps: int, shift: float) -> str:
    """Return the words for a flow whose timesteps are not those of its time shift. The caller puts the model's name in
    front of them."""
    expected = listed(shifted_timesteps(steps, shift))
    return (
        f"states a shift of {shift:g}, which means the timesteps {expected}, but its network gets {listed(timesteps)}"
    )
