"""Draws everything that is random in a training update: where the rollouts stop, the noise levels t, and the noise.

In an update, the student takes some sampling steps from `start`, which is a "rollout". Noise is added to the result up
to a level t, from 0 (clean) to 1 (pure noise), and the teacher and the critic are compared there. `draw` returns these
inputs as a Batch. The `plan` describes the method, and a `phase` is the part of the student's steps that is trained.
"""

from collections.abc import Iterator
from dataclasses import dataclass, fields, replace
from enum import IntEnum

import numpy as np
import torch
from torch import Tensor

from pdmd.flow import shift_time
from pdmd.plan import Phase, Plan
from pdmd.protocol import Cond

__all__ = ["EVERYWHERE", "T_MARGIN", "Batch", "Stream", "draw", "draw_noise", "draw_stop", "draw_t", "random_stream"]

#: t stays away from both ends of its interval by this fraction of the interval, before the time shift.
T_MARGIN = 0.02
#: All noise levels.
EVERYWHERE = (0.0, 1.0)


@dataclass(frozen=True)
class Batch:
    """The inputs of an update, for n samples.

    start  (n, ...), the samples at which the rollouts begin
    cond   a condition for each sample, such as an encoded prompt
    stop   the number of steps that the rollouts take; the last of these steps jumps to the phase's end
    t      (n,), the noise level to which each of the student's samples is brought
    eps    (n, ...), the noise that is added for that

    A subclass can add tensors (n, ...) as fields, and they are split with the batch.
    """

    start: Tensor
    cond: Cond
    stop: int
    t: Tensor
    eps: Tensor

    def __len__(self) -> int:
        return len(self.start)

    def __getitem__(self, rows: slice) -> Batch:
        selected = {}
        for field in fields(self):
            value = getattr(self, field.name)
            if field.name == "cond" or (isinstance(value, Tensor) and value.shape[:1] == self.start.shape[:1]):
                selected[field.name] = value[rows]
        return replace(self, **selected)

    def parts(self, count: int) -> Iterator[tuple[Batch, float]]:
        """Yield at most `count` micro-batches of nearly equal size, each with its fraction of the batch."""
        for rows in torch.arange(len(self)).chunk(count):
            yield self[int(rows[0]) : int(rows[-1]) + 1], len(rows) / len(self)


def draw(
    plan: Plan,
    phase: Phase,
    start: Tensor,
    cond: Cond,
    rng: torch.Generator,
    between: tuple[float, float] = EVERYWHERE,
) -> Batch:
    """Draw a batch that begins at `start`, with t `between` two noise levels. Its micro-batches draw nothing new."""
    return Batch(start, cond, draw_stop(phase, rng), draw_t(plan, phase, start, rng, between), draw_noise(start, rng))


def draw_stop(phase: Phase, rng: torch.Generator) -> int:
    """Return a rollout's number of steps: uniform from 1 to `phase.steps` if the phase has a random stop, else all."""
    if not phase.random_stop:
        return phase.steps
    return int(torch.randint(1, phase.steps + 1, (), generator=rng, device=rng.device))


def draw_t(
    plan: Plan, phase: Phase, like: Tensor, rng: torch.Generator, between: tuple[float, float] = EVERYWHERE
) -> Tensor:
    """Return a noise level t (n,) for each sample in `like`, inside the phase's interval and inside `between`.

    t is drawn uniformly from `phase.low` to `phase.high` before the time shift, and then shifted towards noise by the
    plan's `t_shift`. A t below `phase.floor`, the lowest level that the phase allows, is raised to that floor.

    `between` restricts the draw to a part of that same distribution. A run uses it to stay within the noise levels of
    one of the teacher's networks.
    """
    # The phase's interval before the time shift. A shift by 1 / k undoes a shift by k.
    low, high = float(shift_time(phase.low, 1 / plan.t_shift)), float(shift_time(phase.high, 1 / plan.t_shift))

    def quantile(t: float) -> Tensor:
        """Return the fraction of all draws that would fall below the noise level t, leaving the floor aside."""
        position = (shift_time(t, 1 / plan.t_shift) - low) / (high - low)
        return ((position - T_MARGIN) / (1 - 2 * T_MARGIN)).clamp(0, 1)

    # Draw a uniform quantile u between those of the two ends of `between`, and turn it into t. If `between` begins at
    # or below the floor, u begins at 0: all lower draws are raised to the floor, and so end up inside `between`.
    first, last = quantile(between[0] if between[0] > phase.floor else 0.0), quantile(between[1])
    u = torch.rand(len(like), generator=rng, device=rng.device).to(like.device)
    u = first + (last - first) * u
    t = shift_time(low + (high - low) * (T_MARGIN + (1 - 2 * T_MARGIN) * u), plan.t_shift)
    return t.clamp(min=phase.floor)


def draw_noise(like: Tensor, rng: torch.Generator) -> Tensor:
    return torch.randn(like.shape, generator=rng, device=rng.device).to(like.device)


class Stream(IntEnum):
    """What a run draws random numbers for. The numbers are part of the seeds, so they must never change."""

    UPDATE = 0
    POOL = 1  # the cached samples from which a later phase starts
    VALIDATION = 2
    STUDENT_LORA = 3
    CRITIC_LORA = 4
    TEACHER_EXPERT = 5  # which of a teacher's several networks an update uses
    WARM_START = 6
    DITHER = 7  # stochastic rounding of weights
    PROMPTS = 8  # the subset of a long list of prompts


def random_stream(*key: int) -> torch.Generator:
    """Return the random generator for a key such as (seed, Stream.UPDATE, phase, step). It depends only on the key, so
    a resumed run gets the same numbers."""
    hashed_key = int(np.random.SeedSequence(key).generate_state(1, np.uint64)[0])
    return torch.Generator().manual_seed(hashed_key >> 1)
