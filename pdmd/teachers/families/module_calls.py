"""Calls a user's network, and converts its output to a velocity in pdmd's convention.

The user states in a `FlowModel` how the network is called and what it predicts. Usually it takes pdmd's own x and t,
and returns the velocity, so there is nothing to convert. If the FlowModel has `betas`, the network was trained as in
DDPM, and both its inputs and its output are converted with a `Schedule`.
"""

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
        self.model = model
        self.dtype = dtype
        self.schedule: Schedule | None = None
        if model.betas is not None:
            # The longer side of an image limits the schedule's highest noise level. Other samples take a default.
            side = max(model.shape[-2:]) if len(model.shape) >= 3 else SIDE
            self.schedule = Schedule.of_betas(model.betas, model.predicts, side)

    @property
    def in_words(self) -> str:
        """The call as error messages show it, such as "net(x, t, cond)"."""
        if self.model.forward:
            return "forward(net, x, t, cond)"
        return "net(x, t, cond)" if self.model.condition else "net(x, t)"

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Return the network's velocity (n, ...) at x (n, ...) and t (n,), in float32.

        `cond` is what the user's condition returned. Raises UserError if the network's output has another shape than x.
        """
        return self._as_velocity(self.prediction(net, x, t, cond), x, t)

    def prediction(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Return what the network predicts for the arguments of `velocity`, before that is converted to a velocity."""
        return self._output(net, *self._inputs(x, t), cond)

    def steps(self, grid: Sequence[float]) -> list[dict[str, float]]:
        """Return the coefficients of the Euler steps over `grid`, with which the user can sample without pdmd.

        Each step is linear in x and in the network's output. Its dict has the four numbers of this update:

            x = x_weight * x + output_weight * net(input_scale * x, t)
        """
        one, zero = torch.ones(1, 1), torch.zeros(1, 1)
        steps = []
        for t, s in pairwise(grid):
            level = torch.full((1,), t)
            scale, time = self._inputs(one, level)
            # Each weight is the result of a step in which its own term is 1 and the other term is 0.
            x_weight = euler(one, self._as_velocity(zero, one, level), t, s)
            output_weight = euler(zero, self._as_velocity(one, zero, level), t, s)
            step = {"t": time, "input_scale": scale, "x_weight": x_weight, "output_weight": output_weight}
            steps.append({name: float(value) for name, value in step.items()})
        return steps

    def _inputs(self, x: Tensor, t: Tensor) -> tuple[Tensor, Tensor]:
        """Return the sample and the time in the network's own units."""
        if self.schedule is None:
            return x, t
        return x / radius(_per_sample(t, x)), self.schedule.timesteps(t)  # DDPM's sample is x scaled to unit variance

    def _as_velocity(self, output: Tensor, x: Tensor, t: Tensor) -> Tensor:
        return output if self.schedule is None else self.schedule.velocity(output, x, _per_sample(t, x))

    def _output(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Call the network, and return its prediction in float32. x and t are in the network's own units."""
        model = self.model
        with torch.autocast(x.device.type, torch.bfloat16, enabled=self.dtype == "bfloat16"):
            if model.forward:
                output = model.forward(net, x, t, cond if model.condition else None)
            elif model.condition:
                output = net(x, t, cond)
            else:
                output = net(x, t)
        output = getattr(output, "sample", output)  # as diffusers' networks return it
        return self._prediction_in(output, x).float()

    def _prediction_in(self, output: object, x: Tensor) -> Tensor:
        """Return the prediction in a network's output. Raises UserError unless it has the shape of x.

        A network that was trained on DDPM's timesteps may also predict a variance, which is dropped.
        """
        first_half = _without_variance(output, x)
        if self.schedule and first_half is not None:
            output = first_half
        if isinstance(output, Tensor) and output.shape == x.shape:
            return output

        wanted = self.model.predicts if self.schedule else "a velocity"
        advice = "let forward= pick that from the output"
        if first_half is not None:
            advice = 'if that is noise and its variance, give predicts="epsilon" and betas='
        raise UserError(
            f"{self.model.name} returned {described(output)}, not {wanted} in the shape of x, {tuple(x.shape)}; "
            f"{advice}"
        )


def _without_variance(output: object, x: Tensor) -> Tensor | None:
    """Return the first half of an output that has twice the channels of x, and None for any other output.

    The channels may be on any axis but the batch. In models such as DiT, the second half is a predicted variance.
    """
    for axis in range(1, x.ndim):
        doubled = (*x.shape[:axis], 2 * x.shape[axis], *x.shape[axis + 1 :])
        if isinstance(output, Tensor) and output.shape == doubled:
            return output.chunk(2, axis)[0]
    return None


def described(value: object) -> str:
    """Describe an unexpected value for an error message, as in "the shape (2, 3)" or "a tuple"."""
    return f"the shape {tuple(value.shape)}" if isinstance(value, Tensor) else f"a {type(value).__name__}"


def _per_sample(t: Tensor, x: Tensor) -> Tensor:
    """Reshape t (n,) to (n, 1, ..., 1), so that it broadcasts against x."""
    return t.float().view(-1, *[1] * (x.ndim - 1))
