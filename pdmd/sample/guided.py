"""Samples a teacher with CFG in many steps: Euler steps, or those of a second-order solver."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from torch import Tensor

from pdmd.flow import euler
from pdmd.io.modes import sampling_modes
from pdmd.io.progress import Update
from pdmd.regression import SHRINK, along_path, predict_and_correct
from pdmd.sample.base_sampler import Sampler, format_settings
from pdmd.sample.schedule import TRAINING_TIMESTEPS, follows_shift
from pdmd.teachers import Compute, Cond, Teacher
from pdmd.teachers.interface import Guidance
from pdmd.teachers.solvers import guided_flow
from pdmd.teachers.sources.sampling import EULER
from pdmd.teachers.sources.sampling_settings import RequestedSettings, SamplingSettings

#: A teacher warms up with this many steps: all of them could take minutes.
WARM_UP_STEPS = 2


def guided_settings(teacher: Teacher, requested: RequestedSettings) -> SamplingSettings:
    """Return the complete settings of a teacher that was loaded as `requested`."""
    steps = requested.get("steps") or teacher.steps
    return requested.completed(
        **format_settings(teacher),
        sampler=requested.get("sampler") or EULER,
        steps=steps,
        grid=_grid_if_it_fits(requested.get("grid"), steps),
        guidance=teacher.guidance,
        negative_prompt=teacher.negative_prompt_text,
    )


def _grid_if_it_fits(grid: Sequence[float] | None, steps: int) -> Sequence[float] | None:
    return grid if grid and len(grid) == steps + 1 else None


class Guided(Sampler):
    """The teacher, sampled with guidance in Euler steps.

    Without `settings`, it keeps its defaults. `steps` then replaces its number of steps. The benchmark sets `untrained`
    if it samples the teacher in fewer steps, as the undistilled teacher of a student.
    """

    untrained = False

    def __init__(
        self,
        teacher: Teacher,
        steps: int | None = None,
        compute: Compute | None = None,
        *,
        settings: SamplingSettings | None = None,
    ) -> None:
        super().__init__(
            teacher, teacher.name, settings or guided_settings(teacher, RequestedSettings({"steps": steps}))
        )
        self.compute = compute or Compute()

    @property
    def steps(self) -> int:
        return self.settings.steps

    @steps.setter
    def steps(self, steps: int) -> None:
        self.settings = replace(self.settings, steps=steps)

    @property
    def guidance(self) -> Guidance:
        return self.teacher.guidance

    @property
    def identity(self) -> dict[str, Any]:
        """Return what identifies the weights and the way of sampling.

        The shift and the guidance are read from the teacher, which a caller may have changed in memory. If the user's
        code makes the samples, `first_sample` is the checksum of one sample, which reveals a change in that code.
        """
        teacher_identity = self.teacher.identity()
        sampler = self.settings.pick("sampler", "steps") | {"shift": self.teacher.shift, "guidance": self.guidance}
        optional = {"untrained": self.untrained, "first_sample": self.teacher.first_sample}
        optional |= self.settings.pick("prompt_suffix", "grid")
        optional = {key: value for key, value in optional.items() if value}
        return teacher_identity | sampler | self.compute.stated_with(teacher_identity) | optional

    @property
    def sampling(self) -> str:
        """Return the settings in words. The shift is left out if it does not describe the noise levels, as under a
        scheduler that stretches them."""
        shift = self.settings.shift or self.teacher.shift
        if not self.follows_shift(shift):
            shift = 0.0
        return self._in_words(replace(self.settings, shift=shift, guidance=self.guidance))

    @property
    def noise_levels(self) -> Sequence[float]:
        with sampling_modes():  # the levels must not depend on a default dtype or device that the caller has set
            return self._grid(self.steps)[:-1]

    def follows_shift(self, shift: float) -> bool:
        """Return whether the noise levels are those that this time shift gives."""
        return follows_shift([TRAINING_TIMESTEPS * t for t in self.noise_levels], self.steps, shift)

    def _grid(self, steps: int) -> Sequence[float]:
        """Return the teacher's noise levels, or those of a pdmd student whose LoRA is merged into the teacher."""
        return _grid_if_it_fits(self.settings.grid, steps) or self.teacher.grid(steps)

    def flow(self, x: Tensor, cond: Cond) -> Tensor:
        return self._euler_steps(x, cond, self.steps, self.progress)

    def short_flow(self, x: Tensor, cond: Cond) -> Tensor:
        return self._euler_steps(x, cond, min(WARM_UP_STEPS, self.steps))

    def _euler_steps(self, z: Tensor, cond: Cond, steps: int, progress: Update | None = None) -> Tensor:
        grid = self._grid(steps)
        # With `settle`, an offloaded expert stays on the device for all of its steps, and is not moved for each call.
        return guided_flow(
            self.teacher, self.teacher.from_noise(z, grid[0]), cond, grid, settle=True, progress=progress
        )

    @property
    def network_calls(self) -> int:
        with sampling_modes():  # this computes the noise levels too, with torch's default dtype and device
            return self.teacher.network_calls(self.steps)


class PredictorCorrector(Guided):
    """The guided teacher with a second-order solver that evaluates one velocity per step.

    The solver has an Adams-Bashforth predictor and a trapezoidal corrector. Step k of n starts at the noise level
    (1 - k / n) ** shrink, so with the default `shrink` the steps get shorter towards the end. If `shrink` is None, the
    solver uses the teacher's own grid.
    """

    def __init__(
        self, teacher: Teacher, steps: int, compute: Compute | None = None, shrink: float | None = SHRINK
    ) -> None:
        super().__init__(teacher, steps, compute)
        self.settings = replace(self.settings, sampler="predictor-corrector")
        self.shrink = shrink

    @property
    def identity(self) -> dict[str, Any]:
        return super().identity | {"shrink": self.shrink}

    @property
    def noise_levels(self) -> Sequence[float]:
        if self.shrink is None:
            return super().noise_levels
        return [(1 - step / self.steps) ** self.shrink for step in range(self.steps)]

    def flow(self, x: Tensor, cond: Cond) -> Tensor:
        if self.shrink is None:
            grid = self.teacher.grid(self.steps)
            return predict_and_correct(self.teacher, self.teacher.from_noise(x, grid[0]), cond, grid, euler_last=True)
        # along_path runs the solver from 1 to 0 and returns the path's mean velocity, so one Euler step with that
        # velocity reaches the path's end. The second x fills an argument that along_path ignores.
        mean_velocity = along_path(self.teacher, x, x, cond, 1.0, 0.0, self.steps, self.shrink)
        return euler(x, mean_velocity, 1.0, 0.0)
