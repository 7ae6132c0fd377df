"""Translates between the scheduler of a diffusers pipeline and pdmd's flow (flow.py).

pdmd trains in the units of a rectified flow, x_t = (1 - t) x0 + t eps. To distil any pipeline, it needs to know which
timestep belongs to a noise level t, and how the network's output gives a velocity. `noise_levels` returns an object
that knows both. A "grid" is the list of a sampler's noise levels, down to 0.

pdmd takes Euler steps. So it replaces the pipeline's scheduler by the first-order scheduler for the same kind of
network: FlowMatchEulerDiscreteScheduler for a flow model, and DDIMScheduler for a variance-preserving model.
"""

from collections.abc import Sequence
from contextlib import suppress
from inspect import signature
from typing import Any, Protocol

import numpy as np
from diffusers import DDIMScheduler, FlowMatchEulerDiscreteScheduler
from torch import Tensor

from pdmd.errors import OptionError, UserError
from pdmd.flow import shift_of
from pdmd.teachers.families.ddpm_schedule import CLIPPING_OPTIONS, NOISE, Schedule, radius
from pdmd.teachers.families.wan import stretched_scheduler
from pdmd.teachers.sources.kinds import is_variance_preserving

#: Converting predicted noise to x0 multiplies its error by sigma / alpha. A student starts where this ratio is at most
#: 61. For Stable Diffusion that is the last timestep, 999, as in DMD2. For PixArt it is timestep 899, as in TDM.
HIGHEST_STUDENT_RATIO = 61.0
#: A teacher starts at its last timestep if the ratio there is at most this, as PixArt's 157 is. A schedule with zero
#: terminal SNR has 4096 or more, which would make the latents explode. Such a teacher starts where its student does.
HIGHEST_TEACHER_RATIO = 200.0
#: The schedulers of students, by name.
SCHEDULERS = {kind.__name__: kind for kind in (FlowMatchEulerDiscreteScheduler, DDIMScheduler)}


def noise_levels(scheduler: Any, shift: float) -> NoiseLevels:
    """Return the noise levels of the network that a pipeline's scheduler samples.

    A `shift` other than 0 replaces a flow's time shift. Raises ValueError if Euler steps cannot stand in for the
    scheduler.
    """
    if is_variance_preserving(type(scheduler).__name__, dict(scheduler.config)):
        return _diffusion_levels(scheduler, shift)
    return _flow_levels(scheduler, shift)


class NoiseLevels(Protocol):
    """How one kind of model relates to pdmd's flow.

    A `sample` is the latent that the scheduler steps, and x is the same latent in the flow's units. t is a noise level,
    from 1 for pure noise down to 0.
    """

    def scheduler(self, steps: int) -> Any:
        """Return a new scheduler for this many Euler steps of the teacher."""

    def student_schedulers(self, grid: Sequence[float]) -> list[Any]:
        """Return the schedulers to try, in order, so that a pipeline samples at a student's noise levels.

        The last scheduler is the fallback if none of them gives these levels.
        """

    def grid(self, scheduler: Any) -> tuple[float, ...]:
        """Return the noise levels of a scheduler whose timesteps are set, down to 0."""

    def timesteps(self, t: Tensor) -> Tensor:
        """Return the scheduler's timesteps (n,) for the noise levels t (n,)."""

    def scale(self, t: Any) -> Any:
        """Return the factor x / sample at noise level t."""

    def velocity(self, output: Tensor, x: Tensor, t: Tensor) -> Tensor:
        """Return the velocity at x, from the model output that the scheduler gets. t broadcasts against x."""


class FlowLevels:
    """A rectified flow, whose samples and model outputs are pdmd's own x and v."""

    def __init__(self, config: dict[str, Any]) -> None:
        self.config = config

    def scheduler(self, steps: int) -> Any:
        return FlowMatchEulerDiscreteScheduler.from_config(self.config)

    def student_schedulers(self, grid: Sequence[float]) -> list[Any]:
        """Return a scheduler for each of two kinds of pipeline, and then the teacher's scheduler as the fallback.

        Most pipelines pass evenly spaced levels to their scheduler, which only has to shift them. The other pipelines
        pass only the number of steps, and need `stretched_scheduler`, which arrives at the grid from that number alone.
        """
        schedulers = [FlowMatchEulerDiscreteScheduler(self.config["num_train_timesteps"], shift_of(grid))]
        with suppress(UserError):  # the shift is too large for it
            schedulers.append(stretched_scheduler(grid))
        return [*schedulers, self.scheduler(len(grid) - 1)]

    def grid(self, scheduler: Any) -> tuple[float, ...]:
        return tuple(scheduler.sigmas.tolist())

    def timesteps(self, t: Tensor) -> Tensor:
        return t * self.config["num_train_timesteps"]

    def scale(self, t: Any) -> Any:
        return 1.0

    def velocity(self, output: Tensor, x: Tensor, t: Tensor) -> Tensor:
        return output


def _flow_levels(scheduler: Any, shift: float) -> FlowLevels:
    """Return the levels of a flow model, by translating its scheduler's configuration to the Euler scheduler's."""
    name, config = type(scheduler).__name__, dict(scheduler.config)
    if config.get("invert_sigmas"):
        raise ValueError("its scheduler has invert_sigmas, so its time runs from noise to data")
    if name in ("FlowMatchEulerDiscreteScheduler", "FlowMatchHeunDiscreteScheduler"):
        euler_config = config | {"stochastic_sampling": False}
    elif config.get("use_flow_sigmas") and config.get("prediction_type") == "flow_prediction":
        euler_config = {"num_train_timesteps": config["num_train_timesteps"], "shift": config["flow_shift"]}
    else:
        raise ValueError(f"pdmd does not know the noise levels of its {name}")
    if shift:
        euler_config = {"num_train_timesteps": config["num_train_timesteps"], "shift": shift}
    return FlowLevels(euler_config)


class DiffusionLevels:
    """A variance-preserving model, such as Stable Diffusion. ddpm_schedule.py has the change of units."""

    def __init__(self, signal: np.ndarray, prediction: str) -> None:
        """`signal` is alpha^2 at each training timestep."""
        previous_signal = np.concatenate([[1.0], signal[:-1]])
        self.betas = (1 - signal / previous_signal).tolist()
        self.schedule = Schedule.read({"trained_betas": self.betas, "prediction_type": prediction}, side=None)

    def scheduler(self, steps: int) -> Any:
        """Return DDIM from the last timestep. If that timestep is too noisy, DDIM starts where a student would."""
        can_start_at_last = self._timesteps_up_to(HIGHEST_TEACHER_RATIO) == len(self.betas)
        if can_start_at_last:
            return self._ddim(len(self.betas), steps)
        return self._ddim(self._timesteps_up_to(HIGHEST_STUDENT_RATIO), steps)

    def student_schedulers(self, grid: Sequence[float]) -> list[Any]:
        """Return one DDIM scheduler.

        It spaces its timesteps evenly, so only the number of the student's steps counts.
        """
        return [self._ddim(self._timesteps_up_to(HIGHEST_STUDENT_RATIO), len(grid) - 1)]

    def _timesteps_up_to(self, ratio: float) -> int:
        """Return the number of training timesteps at which computing x0 multiplies an error by at most this ratio."""
        if self.schedule.prediction != NOISE:  # only an error in predicted noise is amplified
            return len(self.betas)
        # The noise level is sigma / (alpha + sigma), so sigma / alpha = ratio at the level ratio / (1 + ratio).
        return int((self.schedule.levels <= ratio / (1 + ratio)).sum())

    def _ddim(self, timestep_count: int, steps: int) -> DDIMScheduler:
        """Return a DDIM scheduler on the first `timestep_count` training timesteps, which starts at the highest.

        Their number is rounded down to a multiple of `steps`. Otherwise a step of DDIM would not end exactly at the
        timestep at which the next step starts.
        """
        if steps > timestep_count:
            raise OptionError(f"{steps} steps are more than the {timestep_count} timesteps of the teacher's scheduler")
        rounded_count = timestep_count - timestep_count % steps
        return DDIMScheduler(
            num_train_timesteps=rounded_count,
            trained_betas=self.betas[:rounded_count],
            prediction_type=self.schedule.prediction,
            timestep_spacing="trailing",
            clip_sample=False,
            steps_offset=1,  # it has no effect on trailing timesteps, but Stable Diffusion's pipeline warns without it
        )

    def grid(self, scheduler: Any) -> tuple[float, ...]:
        levels = self.schedule.levels[scheduler.timesteps.tolist()]
        return (*levels.tolist(), 0.0)

    def timesteps(self, t: Tensor) -> Tensor:
        return self.schedule.timesteps(t)

    def scale(self, t: Any) -> Any:
        return radius(t)

    def velocity(self, output: Tensor, x: Tensor, t: Tensor) -> Tensor:
        return self.schedule.velocity(output, x, t)


def _diffusion_levels(scheduler: Any, shift: float) -> DiffusionLevels:
    """Return the levels of a variance-preserving model. Raises ValueError if it clips, or if a shift is given."""
    name, config = type(scheduler).__name__, dict(scheduler.config)
    options = signature(type(scheduler)).parameters
    clipping = [option for option in CLIPPING_OPTIONS if option in options and config[option]]
    if clipping and not name.startswith("CogVideoX"):  # CogVideoX's schedulers have such an option, but ignore it
        raise ValueError(f"its scheduler has {clipping[0]}, which a student cannot follow; set it to false")
    if shift:
        raise ValueError("it is not a flow model, so it has no time shift; leave out shift")
    return DiffusionLevels(scheduler.alphas_cumprod.double().numpy(), config["prediction_type"])
