"""Notices early in a stage that the student hardly learns."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import torch
from torch import Tensor, nn

from pdmd.distributed import processes
from pdmd.teachers import Cond, expert_at
from pdmd.train.validation_set import MIN_GUIDANCE_NORM, ValidationSet
from pdmd.trainer import Trainer

#: GuidanceProgress measures the student after FIRST_CHECK updates of a stage. The run warns if, at that speed, the
#: student would end the stage with less progress than MIN_PROGRESS, which means that it would hardly learn.
FIRST_CHECK, MIN_PROGRESS = 10, 0.1
#: Scaling a sample by this factor hardly changes it, but gives it independent rounding errors in bfloat16.
NUDGE = 1 + 2**-6


class GuidanceProgress:
    """Measures how far the student has moved since its stage began, to notice early that it hardly learns.

    The student starts as a copy of the teacher without guidance, and must at least learn what guidance does. So its
    progress is how far its velocity has moved, divided by how far guidance moves the teacher's velocity. Both are
    measured at the stage's first noise level. A progress of 0.1 means a tenth of that distance.

    In bfloat16, rounding errors can be larger than a slow student's change, and would pass for progress. The student's
    change is then measured twice, at the samples and at slightly scaled samples. Both measurements have nearly the same
    true change, but independent errors. So their inner product estimates the square of the true change, and the errors
    average out.
    """

    @torch.no_grad()
    def __init__(self, validation_set: ValidationSet, trainer: Trainer, has_rounding_errors: bool = False) -> None:
        self.teacher, self.split, self.cond = validation_set.teacher, validation_set.split, validation_set.cond
        plan = trainer.plan
        phase = plan.stages[trainer.stage][0]
        self.net, self.t = trainer.experts[phase.expert], phase.start
        x = validation_set.run(plan.before(phase), trainer)
        self.sample_sets = [x, NUDGE * x] if has_rounding_errors else [x]
        # The teacher's network from which this expert of the student was initialised.
        initial_net = self.teacher.experts[expert_at(plan.level(phase.expert), self.teacher.bounds)]
        self.initial_velocities = self._velocities(initial_net)
        guidance = self._velocity(self.teacher.guided, x) - self.initial_velocities[0]
        self.guidance_norm = processes.broadcast(float(guidance.norm()))

    @property
    def has_guidance(self) -> bool:
        """Whether guidance changes the teacher's velocity. Without it, progress has no scale."""
        return self.guidance_norm >= MIN_GUIDANCE_NORM

    def _velocities(self, net: nn.Module) -> list[Tensor]:
        """Return a network's velocities (n, ...) at each of the one or two `sample_sets`."""
        return [self._velocity(partial(self.teacher.velocity, net), x) for x in self.sample_sets]

    def _velocity(self, velocity: Callable[[Tensor, Tensor, Cond], Tensor], samples: Tensor) -> Tensor:
        """Evaluate a function velocity(x, t, cond) at the samples (n, ...), at the stage's first noise level."""

        def flow(x: Tensor, cond: Cond) -> Tensor:
            return velocity(x, x.new_full((len(x),), self.t), cond)

        return self.split.sample(flow, samples, self.cond)

    @torch.no_grad()
    def measure(self) -> float:
        """Return how far the student's velocity has moved, as a fraction of the change that guidance makes."""
        changes = [
            now - initial for now, initial in zip(self._velocities(self.net), self.initial_velocities, strict=True)
        ]
        if len(changes) == 1:
            distance = changes[0].norm()
        else:  # measured twice, so that the rounding errors cancel
            distance = (changes[0] * changes[1]).sum().clamp(min=0).sqrt()
        return processes.broadcast(float(distance) / self.guidance_norm)

    def warning(self, moved: float, remaining_updates: int) -> str:
        """Return a warning if the student is too slow for the stage's remaining updates; otherwise an empty string.

        `moved` is the result of `measure` after FIRST_CHECK updates.
        """
        at_end = moved * (FIRST_CHECK + remaining_updates) / FIRST_CHECK
        if at_end >= MIN_PROGRESS:
            return ""
        return (
            f"the student has moved {moved:.2%} of the distance that guidance alone requires; at this speed it will "
            f"reach {at_end:.0%} and hardly learn"
        )
