"""How a user's network is called, and how its output becomes a velocity in pdmd's convention."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.errors import UserError
from pdmd.flow import euler
from pdmd.flow_model import FlowModel
from pdmd.teachers.families.ddpm_schedule import SIDE, Schedule, radius


class Caller:
    """Calls networks as a FlowModel says. `schedule` is None unless they were trained on DDPM's timesteps."""

    def __init__(self, model: FlowModel, dtype: str) -> None:
        self.model, self.dtype, self.schedule = model, dtype, None
        if model.betas is not None:
            side = max(model.shape[-2:]) if len(model.shape) >= 3 else SIDE
            self.schedule = Schedule.of_betas(model.betas, model.predicts, side)

    @property
    def in_words(self) -> str:
        """The call, for messages."""
        if self.model.forward:
            return "forward(net, x, t, cond)"
        return "net(x, t, cond)" if self.model.condition else "net(x, t)"

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """The velocity (n, ...) at x (n, ...) and t (n,), float32. `cond` is what the user's condition returned.
        Raises UserError if the network's output has another shape."""
        return self._as_velocity(self._output(net, *self._inputs(x, t), cond), x, t)

    def steps(self, grid: Sequence[float]) -> list[dict[str, float]]:
        """The Euler steps over a grid, for a program without pdmd. Each is linear in the network's output:

        x = x_weight * x + output_weight * net(input_scale * x, t)
        """
        one, zero, steps = torch.ones(1, 1), torch.zeros(1, 1), []
        for t, s in pairwise(grid):
            level = torch.full((1,), t)
            scale, time = self._inputs(one, level)
            x_weight = euler(one, self._as_velocity(zero, one, level), t, s)
            output_weight = euler(zero, self._as_velocity(one, zero, level), t, s)
            step = {"t": time, "input_scale": scale, "x_weight": x_weight, "output_weight": output_weight}
            steps.append({name: float(value) for name, value in step.items()})
        return steps

    def _inputs(self, x: Tensor, t: Tensor) -> tuple[Tensor, Tensor]:
        """The sample and the time in the network's own units."""
        if self.schedule is None:
            return x, t
        return x / radius(_per_sample(t, x)), self.schedule.timesteps(t)

    def _as_velocity(self, output: Tensor, x: Tensor, t: Tensor) -> Tensor:
        return output if self.schedule is None else self.schedule.velocity(output, x, _per_sample(t, x))

    def _output(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        model = self.model
        with torch.autocast(x.device.type, torch.bfloat16, enabled=self.dtype == "bfloat16"):
            if model.forward:
                output = model.forward(net, x, t, cond if model.condition else None)
            else:
                output = net(x, t, cond) if model.condition else net(x, t)
        output = getattr(output, "sample", output)  # as diffusers' networks return it
        prediction = _without_variance(output, x)
        if self.schedule and prediction is not None:
            output = prediction
        if not isinstance(output, Tensor) or output.shape != x.shape:
            wanted = model.predicts if self.schedule else "a velocity"
            advice = "let forward= pick that from the output"
            if prediction is not None:
                advice = 'if that is noise and its variance, give predicts="epsilon" and betas='
            raise UserError(
                f"{model.name} returned {described(output)}, not {wanted} in the shape of x, {tuple(x.shape)}; {advice}"
            )
        return output.float()


def _without_variance(output: object, x: Tensor) -> Tensor | None:
    """The first half of an output with twice the channels of x, or else None. DiT's second half is a variance."""
    for axis in range(1, x.ndim):
        doubled = (*x.shape[:axis], 2 * x.shape[axis], *x.shape[axis + 1 :])
        if isinstance(output, Tensor) and output.shape == doubled:
            return output.chunk(2, axis)[0]
    return None


def described(value: object) -> str:
    return f"the shape {tuple(value.shape)}" if isinstance(value, Tensor) else f"a {type(value).__name__}"


def _per_sample(t: Tensor, x: Tensor) -> Tensor:
    return t.float().view(-1, *[1] * (x.ndim - 1))
