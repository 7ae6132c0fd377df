"""FastWan as FastVideo samples it (`DmdDenoisingStage`): each step predicts x0, and adds fresh noise to it."""

from __future__ import annotations

from typing import Any

import torch
from diffusers import FlowMatchEulerDiscreteScheduler, WanPipeline
from diffusers.utils.torch_utils import randn_tensor
from torch import Tensor

#: The timesteps that the published FastWan models were trained at.
TIMESTEPS = (1000, 757, 522)
#: FastVideo takes the noise level of a timestep from a table of 1,000 levels with this time shift.
TABLE_SHIFT = 8.0


def frames_first(noise: Tensor) -> Tensor:
    """The noise (n, z, frames, h, w) that the same random numbers give if they fill (n, frames, z, h, w), as in
    FastVideo."""
    n, z, frames, h, w = noise.shape
    return noise.reshape(n, frames, z, h, w).transpose(1, 2)


class FastWanScheduler(FlowMatchEulerDiscreteScheduler):
    """Its noise comes from `generator`, which the pipeline sets for each sample."""

    generator: torch.Generator | None = None

    def set_timesteps(self, num_inference_steps: int | None = None, device: Any = None, timesteps: Any = None) -> None:
        if timesteps is None and num_inference_steps != len(TIMESTEPS):
            raise ValueError(
                f"FastWan takes {len(TIMESTEPS)} steps, not {num_inference_steps}; give others as --timesteps"
            )
        timesteps = timesteps or TIMESTEPS
        table = FlowMatchEulerDiscreteScheduler(shift=TABLE_SHIFT)
        levels = []
        for t in timesteps:
            nearest = (table.timesteps - t).abs().argmin()
            levels.append(table.sigmas[nearest].item())
        self.timesteps = torch.tensor(timesteps, dtype=torch.float32, device=device)
        self.sigmas = torch.tensor([*levels, 0.0], device=device)
        self._step_index = 0

    def step(self, model_output: Tensor, timestep: Tensor, sample: Tensor, return_dict: bool = False) -> tuple[Tensor]:
        t, s = self.sigmas[self._step_index : self._step_index + 2]
        self._step_index += 1
        x0 = sample - t * model_output.float()
        if s == 0:
            return (x0,)
        eps = frames_first(randn_tensor(x0.shape, self.generator, x0.device, x0.dtype))
        return ((1 - s) * x0 + s * eps,)


class FastWanPipeline(WanPipeline):
    """Wan's pipeline with FastVideo's noise. It needs a FastWanScheduler, unless the user has chosen another."""

    def prepare_latents(self, *args: Any) -> Tensor:
        self.scheduler.generator = next(argument for argument in args if isinstance(argument, torch.Generator))
        return frames_first(super().prepare_latents(*args))
