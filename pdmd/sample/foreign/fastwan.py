"""Samples FastWan, a few-step student of Wan, as its makers do in FastVideo's `DmdDenoisingStage`.

Each step predicts the clean latents x0, and then adds fresh noise to reach the next noise level. diffusers lacks this
sampler, so pdmd uses the scheduler and the pipeline below when it recognises a FastWan model.
"""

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
    """Rearrange noise (n, z, frames, h, w) so that each random number lands where FastVideo puts it.

    FastVideo draws its noise in the shape (n, frames, z, h, w), where z counts the channels. The result has the shape
    of the input.
    """
    n, z, frames, h, w = noise.shape
    return noise.reshape(n, frames, z, h, w).transpose(1, 2)


class FastWanScheduler(FlowMatchEulerDiscreteScheduler):
    """FastVideo's steps as a diffusers scheduler.

    The fresh noise comes from `generator`, which the pipeline sets for each sample.
    """

    generator: torch.Generator | None = None

    def set_timesteps(self, num_inference_steps: int | None = None, device: Any = None, timesteps: Any = None) -> None:
        """Use the given `timesteps`, or else TIMESTEPS. Each gets the noise level of the nearest entry in the table."""
        if timesteps is None and num_inference_steps != len(TIMESTEPS):
            raise ValueError(
                f"FastWan takes {len(TIMESTEPS)} steps, not {num_inference_steps}; give others as --timesteps"
            )
        timesteps = timesteps or TIMESTEPS
        table = FlowMatchEulerDiscreteScheduler(shift=TABLE_SHIFT)
        levels = []
        for timestep in timesteps:
            nearest = (table.timesteps - timestep).abs().argmin()
            levels.append(table.sigmas[nearest].item())
        self.timesteps = torch.tensor(timesteps, dtype=torch.float32, device=device)
        self.sigmas = torch.tensor([*levels, 0.0], device=device)
        self._step_index = 0

    def step(self, model_output: Tensor, timestep: Tensor, sample: Tensor, return_dict: bool = False) -> tuple[Tensor]:
        """Predict x0 from the velocity at the noise level t, and return it with fresh noise of the next level s."""
        t, s = self.sigmas[self._step_index : self._step_index + 2]
        self._step_index += 1
        x0 = sample - t * model_output.float()
        if s == 0:
            return (x0,)
        eps = frames_first(randn_tensor(x0.shape, self.generator, x0.device, x0.dtype))
        return ((1 - s) * x0 + s * eps,)


class FastWanPipeline(WanPipeline):
    """Wan's pipeline with FastVideo's starting noise. Its scheduler is a FastWanScheduler, or the user's choice."""

    def prepare_latents(self, *args: Any) -> Tensor:
        """Return the starting noise in FastVideo's order, and hand the sample's generator to the scheduler."""
        self.scheduler.generator = next(argument for argument in args if isinstance(argument, torch.Generator))
        return frames_first(super().prepare_latents(*args))
