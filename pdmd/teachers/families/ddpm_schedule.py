"""Converts between a variance-preserving model (DDPM) and pdmd's rectified flow.

DDPM's sample is alpha x0 + sigma eps, with alpha^2 + sigma^2 = 1. The flow's sample x_t = (1 - t) x0 + t eps is the
same sample in other units: the noise level is t = sigma / (alpha + sigma), and DDPM's sample is x_t / radius(t), with
radius(t)^2 = (1 - t)^2 + t^2. An Euler step of the flow is then a step of DDIM (arXiv 2010.02502).
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np
import torch
from torch import Tensor

from pdmd.errors import UserError, check_known
from pdmd.teachers.sources.kinds import is_variance_preserving

if TYPE_CHECKING:  # a user's own module needs no diffusers, which takes seconds to import
    from diffusers import DDIMScheduler

#: The options with which a scheduler clips the network's x0. Euler steps on the velocity cannot follow them.
CLIPPING_OPTIONS = ("clip_sample", "thresholding")
#: What a network can predict, in diffusers' names.
NOISE, SAMPLE, VELOCITY = "epsilon", "sample", "v_prediction"
PREDICTIONS = (NOISE, SAMPLE, VELOCITY)
#: The highest sigma / alpha at which a network that predicts noise is evaluated. Converting its noise to x0 multiplies
#: its error by that ratio, which is 157 at the last of DDPM's 1000 timesteps. A ratio of 24 is timestep 800, where
#: DDIM's authors start on CIFAR-10.
HIGHEST_RATIO = 24.0
#: The image side for which that ratio holds. The ratio grows in proportion to the side, because larger images stay
#: visible through more noise.
SIDE = 32
#: A timestep this close to an integer is rounded to it, because noise levels are only float32.
ROUNDING = 0.01
#: A schedule is short if it ends below this noise level. Stable Diffusion's ends at 0.936.
MIN_USUAL_END = 0.93
#: The approximate number of training timesteps in a student's scheduler.
STUDENT_TIMESTEPS = 1000


def radius(t: Any) -> Any:
    """Return the standard deviation of x_t if x0 has unit variance. t is a number, an array or a tensor."""
    return ((1 - t) ** 2 + t**2) ** 0.5


@dataclass(frozen=True)
class Schedule:
    """A DDPM noise schedule in the flow's units.

    `levels` has the noise level t of each DDPM timestep, in ascending order. `prediction` is the network's prediction
    type. Above the noise level `max_level`, a sample counts as pure noise and the network is evaluated at `max_level`.
    """

    levels: np.ndarray
    prediction: str
    max_level: float

    @property
    def is_short(self) -> bool:
        """Whether the schedule ends while much of the image is left, as DDPM's betas do with fewer timesteps."""
        return bool(self.levels[-1] < MIN_USUAL_END)

    @staticmethod
    def read(config: Mapping[str, Any], side: int | None) -> Schedule:
        """Return the schedule in a scheduler's configuration.

        `side` is the longer side of the images, which limits `max_level`. It is None for a student, which has learned
        the highest noise level of its scheduler, and so needs no such limit.

        Raises UserError for an unknown kind of prediction, and for a scheduler of another kind of model.
        """
        import diffusers

        name = str(config.get("_class_name", "DDPMScheduler"))
        prediction = config.get("prediction_type", NOISE)
        check_known(f"the scheduler's prediction_type {prediction!r} is not supported", prediction, PREDICTIONS)
        if not is_variance_preserving(name, config):
            raise UserError(f"this {name} has other noise levels than DDPM; pdmd distils U-Nets that DDPM can sample")
        scheduler = getattr(diffusers, name).from_config(dict(config))
        return Schedule._of_alphas_cumprod(scheduler.alphas_cumprod, prediction, side)

    @staticmethod
    def of_betas(betas: Sequence[float], prediction: str, side: int) -> Schedule:
        """Return the schedule with these betas. Their product is taken in float32, as in diffusers."""
        alphas_cumprod = torch.cumprod(1 - torch.tensor(betas, dtype=torch.float32), 0)
        return Schedule._of_alphas_cumprod(alphas_cumprod, prediction, side)

    @staticmethod
    def _of_alphas_cumprod(alphas_cumprod: Tensor, prediction: str, side: int | None) -> Schedule:
        """Return the schedule that has this alpha^2 at each timestep.

        Only a network that predicts noise has a `max_level` below 1.
        """
        signal = alphas_cumprod.double().numpy()
        alpha, sigma = np.sqrt(signal), np.sqrt(1 - signal)
        levels = sigma / (alpha + sigma)
        levels = levels[: levels.argmax() + 1]  # drop any timesteps after the highest level is reached
        if prediction != NOISE:
            return Schedule(levels, prediction, 1.0)
        if side is None:
            return Schedule(levels, prediction, float(levels[-1]))
        ratio = HIGHEST_RATIO * max(1.0, side / SIDE)
        return Schedule(levels, prediction, min(float(levels[-1]), ratio / (1 + ratio)))

    def student_grid(self, wanted: Sequence[float]) -> tuple[float, ...]:
        """Return the noise levels at which a student takes its steps. These are usually the `wanted` levels.

        A short schedule may end below the second wanted level. If it ends at 0.7 and the levels are 1, 0.75, 0.5, ...,
        the network would be evaluated at 0.7 in both of the first two steps. All levels after the first are then
        multiplied by `max_level`, which gives 1, 0.525, 0.35, ...
        """
        if self.is_short and wanted[1] >= self.max_level:
            return (wanted[0], *(self.max_level * t for t in wanted[1:]))
        return tuple(wanted)

    def check_grid(self, grid: Sequence[float], name: str) -> None:
        """Raise UserError if the network `name` would get the same timestep in a student's first two steps."""
        if grid[1] >= self.max_level:
            raise UserError(
                f"the student's second step starts at noise level {grid[1]:.3f}, but {name} cannot tell levels "
                f"above {self.max_level:.3f} apart; lower shift or steps"
            )

    def timesteps(self, t: Tensor) -> Tensor:
        """Return the network's timesteps (n,) for the noise levels t (n,). They need not be integers."""
        levels = t.detach().cpu().double().clamp(max=self.max_level).numpy()
        exact = np.interp(levels, self.levels, np.arange(len(self.levels)))
        rounded = exact.round()
        timesteps = np.where(abs(exact - rounded) < ROUNDING, rounded, exact)
        return torch.from_numpy(timesteps).float().to(t.device)

    def velocity(self, output: Tensor, x: Tensor, t: Tensor) -> Tensor:
        """Return the flow's velocity (n, ...) at x, from the network's output for x / radius(t).

        t is (n, 1, ..., 1).
        """
        level = t.clamp(max=self.max_level)
        alpha, sigma = (1 - level) / radius(level), level / radius(level)
        sample = x / radius(t)
        if self.prediction == NOISE:
            x0 = (sample - sigma * output) / alpha
        elif self.prediction == SAMPLE:
            x0 = output
        elif self.prediction == VELOCITY:
            x0 = alpha * sample - sigma * output
        else:
            raise KeyError(self.prediction)
        return (x - x0) / t

    def first_level(self, s: float) -> float:
        """Return the noise level at which DDIM must start, so that its step to s matches the student's from 1.

        That is simply 1, unless the network predicts noise. DDIM would then divide by alpha = 0, so it has to start
        lower.

        With r(t) = t / (1 - t) = sigma / alpha, the student's step weights the predicted noise in proportion to
        r(max_level). DDIM's step from t weights it in proportion to r(t) - r(s). So the level is the t with r(t) =
        r(max_level) + r(s), which is a little above `max_level`. The two steps' weights of the initial noise then
        differ by at most 0.002.
        """
        if self.prediction != NOISE:
            return 1.0
        ratio = self.max_level / (1 - self.max_level) + s / (1 - s)
        return ratio / (1 + ratio)

    def scheduler_for(self, grid: Sequence[float]) -> DDIMScheduler:
        """Return a DDIM scheduler whose N steps follow a student's noise levels 1 = t_0 > ... > t_N = 0.

        DDIM spaces its timesteps evenly, so the betas are chosen to put the student's noise levels on these timesteps.
        """
        from diffusers import DDIMScheduler

        steps = len(grid) - 1
        spacing = STUDENT_TIMESTEPS // steps
        rising_levels = [*reversed(grid[1:-1]), self.first_level(grid[1])]
        levels = np.interp(np.arange(steps * spacing), spacing * np.arange(steps), rising_levels)
        signal = ((1 - levels) / radius(levels)) ** 2  # alpha^2, which diffusers calls alphas_cumprod
        previous_signal = np.concatenate([[1.0], signal[:-1]])
        betas = 1 - np.divide(signal, previous_signal, out=np.ones_like(signal), where=previous_signal > 0)
        return DDIMScheduler(
            num_train_timesteps=len(betas),
            trained_betas=betas.tolist(),
            prediction_type=self.prediction,
            clip_sample=False,
        )
