"""pdmd's own sampling loops, which turn prompts and seeds into pixels.

    pixels = sampler.generate(["a red circle"], seeds=[0])  # uint8 (n, frames, H, W, 3)

`Sampler.generate` draws each seed's noise, encodes the prompts, denoises, and decodes. Its subclasses differ only in
how they denoise, which is their method `flow`:

Student             a distilled student, in its few steps and without guidance
Guided              a teacher, in many Euler steps with CFG
PredictorCorrector  a teacher with a second-order solver

Each holds a `Teacher`, even the student, because that object has the text encoder and the decoder. A sampler's
`identity` is a dict of checksums and settings. The benchmark reuses stored samples if their identity is the same.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from pdmd.errors import during
from pdmd.flow import euler
from pdmd.io.arguments import as_request
from pdmd.io.checksums import json_sha256
from pdmd.io.console.once import log_once_per_command
from pdmd.io.console.progress import Update
from pdmd.io.modes import ordinary_modes, sampling_modes
from pdmd.plan import expert_at
from pdmd.regression import SHRINK, along_path, predict_and_correct
from pdmd.sample.model import OFFLOADED, check_finite
from pdmd.sample.schedule import TRAINING_TIMESTEPS, Schedule, follows_shift
from pdmd.sample.settings_in_words import in_brief, in_words
from pdmd.sample.stopwatch import DECODER, DENOISING, TEXT_ENCODER, Stopwatch
from pdmd.teachers import MODULE, PIPELINE, Compute, Cond, Teacher
from pdmd.teachers.families.module import ModuleTeacher
from pdmd.teachers.families.module_fingerprint import coarse_sha256, weights_sha256
from pdmd.teachers.input_images import fitted
from pdmd.teachers.interface import Guidance, Images, TokenLimit
from pdmd.teachers.solvers import expert_flow, guided_flow, noise
from pdmd.teachers.sources.built_in import BUILT_IN
from pdmd.teachers.sources.sampling import EULER, SamplingSettings

#: A teacher warms up with this many steps: all of them could take minutes.
WARM_UP_STEPS = 2


class Sampler(ABC):
    """What a guided teacher and a student share: the way from prompts and seeds to pixels.

    `generate` draws each seed's noise, encodes the prompts, denoises with the subclass's `flow`, and decodes. The
    caller may set these attributes:

    progress   is called at each sampling step
    stopwatch  times the text encoder, the denoising and the decoder
    """

    progress: Update | None = None
    stopwatch: Stopwatch | None = None
    crops_images = True

    def __init__(self, teacher: Teacher, name: str, settings: SamplingSettings) -> None:
        self.teacher = teacher
        self.name = name
        self.settings = settings
        self.domain = teacher.domain
        self.first_frames = teacher.first_frames
        self.fps = teacher.fps
        self.frames = teacher.frames
        self.noise_order = teacher.noise_order
        #: For a model from the hub, owner/name@commit.
        self.pin = teacher.pin
        self.device = teacher.device
        teacher.keep_all_if_they_fit()
        speed_up_decoder(teacher)

    @sampling_modes()
    @torch.no_grad()
    def generate(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> np.ndarray:
        """Return one sample for each prompt and seed, as uint8 (n, frames, H, W, 3).

        `frames` replaces the default length. `images` has each prompt's image, for a model that needs one. Raises
        UserError if a sample is not finite.
        """
        prompts, seeds, frames, images = self._checked_arguments(prompts, seeds, frames, images)
        x, cond = self._denoise(self.flow, prompts, seeds, frames, images)
        return self._decode(x, cond, seeds)

    @property
    @abstractmethod
    def identity(self) -> dict[str, Any]:
        """Return what identifies the weights and the way of sampling."""

    @property
    def is_from_pdmd(self) -> bool:
        """Return whether the model is a student or a built-in teacher.

        The settings of these models are described only briefly, because no other library is involved that might ignore
        a setting.
        """
        return self.identity.get("kind") == "student" or self.teacher.name in BUILT_IN

    @property
    def sampling(self) -> str:
        """Return the settings in words, such as "Euler, 4 steps, no guidance, 64 x 64"."""
        return self._in_words(self.settings)

    def _in_words(self, settings: SamplingSettings) -> str:
        height, width = self.size  # a model that edits images follows the aspect ratio of its input
        settings = replace(settings, height=height, width=width)
        return in_brief(settings) if self.is_from_pdmd else in_words(settings)

    @property
    def size(self) -> tuple[int, int]:
        """Return the height and width of the samples, in pixels."""
        return self.teacher.size

    def token_limits(self) -> list[TokenLimit]:
        return self.teacher.token_limits()

    @abstractmethod
    def flow(self, x: Tensor, cond: Cond) -> Tensor:
        """Denoise the noise x (n, ...) under the encoded prompts `cond`, and return the finished latents (n, ...)."""

    @property
    @abstractmethod
    def network_calls(self) -> int:
        """Return how many network calls one sample takes (its NFE)."""

    @property
    @abstractmethod
    def noise_levels(self) -> Sequence[float]:
        """Return the noise level at which each step starts."""

    @property
    def schedule(self) -> Schedule:
        """Return the timesteps and the kind of guidance that the networks get."""
        timesteps = self.teacher.timesteps_at(torch.tensor(self.noise_levels, dtype=torch.float32, device="cpu"))
        return Schedule.of(timesteps.tolist(), self.network_calls, self.teacher.experts, self._expert_of_each_step())

    def _expert_of_each_step(self) -> Sequence[int]:
        return [expert_at(level, self.teacher.bounds) for level in self.noise_levels]

    def short_flow(self, x: Tensor, cond: Cond) -> Tensor:
        """Denoise as `flow` does, but with no more steps than a warm-up needs."""
        return self.flow(x, cond)

    @sampling_modes()
    @torch.no_grad()
    def warm_up(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> None:
        """Run every network on this batch without timing it. The first call of a network is slower than later ones."""
        stopwatch, self.stopwatch = self.stopwatch, None
        try:
            x, cond = self._denoise(self.short_flow, prompts, seeds, frames, images)
            self._decode(x, cond, seeds)
        finally:
            self.stopwatch = stopwatch

    def _timing(self, part: str, sample_count: int) -> AbstractContextManager[None]:
        return self.stopwatch.timing(part, sample_count) if self.stopwatch else nullcontext()

    def _checked_arguments(
        self, prompts: object, seeds: object, frames: object, images: Images
    ) -> tuple[list[str], list[int], int | None, Images]:
        """Check and convert the arguments of `generate`. A model that ignores its prompts gets an empty prompt, and
        only a user's module may get prompts that are not text."""
        kind = self.teacher.kind
        if kind not in (PIPELINE, MODULE):
            prompts = [""]
        return as_request(prompts, seeds, frames, images, only_text=kind != MODULE)

    @sampling_modes()
    @torch.no_grad()
    def latents(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> Tensor:
        """Return the samples before they are decoded, as float32 (n, ...)."""
        prompts, seeds, frames, images = self._checked_arguments(prompts, seeds, frames, images)
        x, _ = self._denoise(self.flow, prompts, seeds, frames, images)
        return x

    def _denoise(
        self,
        flow: Callable[[Tensor, Cond], Tensor],
        prompts: Sequence[str],
        seeds: Sequence[int],
        frames: int | None,
        images: Images,
    ) -> tuple[Tensor, Cond]:
        """Draw the noise, encode the prompts and run `flow`. Returns the finished latents and the encoded prompts."""
        x = noise(self.teacher, seeds, frames or self.teacher.frames)
        if images is not None:
            images = [fitted(references, self.size) for references in images]
        with during("encoding the prompts"), self._timing(TEXT_ENCODER, len(x)):
            cond = self.teacher.encode(self._with_suffix(prompts), images)
        with during("sampling"), self._timing(DENOISING, len(x)):
            return self._offloading_if_needed(flow, x, cond.to(self.teacher.device)), cond

    def _offloading_if_needed(self, flow: Callable[[Tensor, Cond], Tensor], x: Tensor, cond: Cond) -> Tensor:
        """Return flow(x, cond). If the GPU runs out of memory while it holds several of the teacher's experts, try
        again, and offload the idle experts from now on."""
        try:
            return flow(x, cond)
        except torch.OutOfMemoryError:
            holds_several_experts = self.teacher.experts_fit_on_device and len(self.teacher.experts) >= 2
            if not holds_several_experts:
                raise
        # Retry outside the except block. Inside it, the error's traceback would keep the first try's tensors alive.
        self.teacher.experts_fit_on_device = False
        log_once_per_command(OFFLOADED.format(name=self.name, device=self.device))
        return flow(x, cond)

    @sampling_modes()
    @torch.no_grad()
    def encode_ahead(self, batches: Sequence[Sequence[str]]) -> None:
        """Encode the prompts of several coming calls of `generate` together, and forget any earlier encodings.

        A text encoder can fill a GPU, so it should not be loaded for each call. The time is recorded for 0 samples,
        because `generate` will count them.
        """
        with during("encoding the prompts"), self._timing(TEXT_ENCODER, 0):
            self.teacher.encode_ahead([self._with_suffix(batch) for batch in batches])

    @property
    def prompt_suffix(self) -> str:
        """Return the text that is appended to each prompt."""
        return self.settings.prompt_suffix

    @prompt_suffix.setter
    def prompt_suffix(self, suffix: str) -> None:
        self.settings = replace(self.settings, prompt_suffix=suffix)

    def _with_suffix(self, prompts: Sequence[str]) -> Sequence[str]:
        return [prompt + self.prompt_suffix for prompt in prompts] if self.prompt_suffix else prompts

    def _decode(self, x: Tensor, cond: Cond, seeds: Sequence[int]) -> np.ndarray:
        check_finite(x, self.name, seeds)
        with during("decoding"), self._timing(DECODER, len(x)):
            return self.teacher.pixels(x, cond)


class Student(Sampler):
    """A finished student, which takes a few steps without guidance.

    Step k goes from the noise level `grid[k]` to `grid[k + 1]`, and is made by `experts[expert_of_step[k]]`.

    A caller may change the experts in memory, for example to quantise them. The samples of the unchanged student must
    then not be reused, so the identity has to change too. To notice that, the class takes a checksum of the experts
    when a caller first reads or sets `experts`, and `identity` compares it with their present checksum.
    """

    #: What the student's file student.json records about its teacher.
    distilled_from: Mapping[str, Any] | None = None

    def __init__(
        self,
        teacher: Teacher,
        name: str,
        experts: Sequence[nn.Module],
        expert_of_step: Sequence[int],
        settings: SamplingSettings,
        identity: dict[str, Any],
    ) -> None:
        super().__init__(teacher, name, settings)
        assert settings.grid
        self._experts = experts
        self.grid = settings.grid
        self.expert_of_step = expert_of_step
        self._identity = identity
        #: The checksum of the experts as they were loaded. It is None until a caller reads or sets `experts`.
        self._loaded_sha256: str | None = None

    @property
    def experts(self) -> Sequence[nn.Module]:
        """Return the student's networks, which the caller may change."""
        self._remember_loaded_checksum()
        return self._experts

    @experts.setter
    def experts(self, experts: Sequence[nn.Module]) -> None:
        self._remember_loaded_checksum()
        self._experts = experts

    def _remember_loaded_checksum(self) -> None:
        """Take the experts' checksum, the first time that a caller gets access to them."""
        self._loaded_sha256 = self._loaded_sha256 or self._experts_sha256()

    @ordinary_modes()
    def _experts_sha256(self) -> str:
        """Return a checksum of the experts' layers and weights.

        For a user's module, it also covers what the experts compute.
        """
        states = [[repr(net), weights_sha256(net)] for net in self._experts]
        if isinstance(self.teacher, ModuleTeacher):
            torch.default_generator.manual_seed(0)  # a module may draw a random condition, but the checksum is fixed
            states.append([coarse_sha256(map(self.teacher.projected_velocity, self._experts))])
        return json_sha256(states)

    @property
    def identity(self) -> dict[str, Any]:
        identity = self._identity | self.settings.in_effect("sampler", "steps", "grid", "guidance")
        caller_had_access = bool(self._loaded_sha256)
        if caller_had_access:  # the caller may have changed the experts
            sha256 = self._experts_sha256()
            if sha256 != self._loaded_sha256:
                identity["changed_in_memory"] = sha256
        return identity

    def flow(self, x: Tensor, cond: Cond) -> Tensor:
        x = self.teacher.from_noise(x, self.grid[0])
        return expert_flow(self.teacher, self._experts, self.expert_of_step, x, cond, self.grid, self.progress)

    @property
    def network_calls(self) -> int:
        return len(self.expert_of_step)

    def _expert_of_each_step(self) -> Sequence[int]:
        return self.expert_of_step

    @property
    def noise_levels(self) -> Sequence[float]:
        return self.grid[:-1]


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
            teacher, teacher.name, settings or guided_settings(teacher, SamplingSettings(steps=steps or 0))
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

        The shift and the guidance are read from the teacher, which a caller may have changed in memory.
        """
        weights = self.teacher.identity()
        identity = weights | self.settings.in_effect("sampler", "steps")
        identity |= {"shift": self.teacher.shift, "guidance": self.guidance}
        identity |= self.compute.stated_with(weights)  # the device and the dtype

        # These entries only appear if they apply. An entry that every model had would change all identities, and no
        # stored sample would be reused.
        if self.untrained:
            identity["untrained"] = self.untrained
        if checksum := self.teacher.first_sample:  # if the user's code makes the samples, it reveals a change there
            identity["first_sample"] = checksum
        for name, value in self.settings.in_effect("prompt_suffix", "grid").items():
            if value:
                identity[name] = value
        return identity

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


# Setting a sampler up


def student_settings(teacher: Teacher, requested: SamplingSettings, grid: Sequence[float]) -> SamplingSettings:
    """Return the complete settings of a student with the noise levels `grid`, which runs on this teacher."""
    return requested.completed(
        **format_settings(teacher), sampler=EULER, steps=len(grid) - 1, grid=list(grid), guidance=1.0
    )


def guided_settings(teacher: Teacher, requested: SamplingSettings) -> SamplingSettings:
    """Return the complete settings of a teacher that was loaded as `requested`."""
    steps = requested.steps or teacher.steps
    return requested.completed(
        **format_settings(teacher),
        sampler=requested.sampler or EULER,
        steps=steps,
        grid=_grid_if_it_fits(requested.grid, steps),
        guidance=teacher.guidance,
        negative_prompt=teacher.negative_prompt_text,
    )


def _grid_if_it_fits(grid: Sequence[float] | None, steps: int) -> Sequence[float] | None:
    return grid if grid and len(grid) == steps + 1 else None


def format_settings(teacher: Teacher) -> dict[str, Any]:
    """Return the settings that describe a teacher's prompts, samples and noise."""
    height, width = teacher.size
    order = teacher.noise_order if teacher.kind == PIPELINE else None
    return dict(domain=teacher.domain, frames=teacher.frames, fps=teacher.fps, height=height, width=width, noise=order)


@ordinary_modes()
def speed_up_decoder(teacher: Teacher) -> None:
    """On a CPU, give Wan's decoder the channels-last layout, which is 1.5 times as fast.

    This layout changes the rounding, so that a few pixel values in 100,000 differ by one. It is therefore used only for
    sampling. Training keeps the usual layout, so that its validation metrics stay exactly as they are.
    """
    vae: Any = getattr(getattr(teacher, "pipeline", None), "vae", None)
    if type(vae).__name__ != "AutoencoderKLWan" or teacher.device.type != "cpu":  # diffusers may not be installed
        return
    layouts = {4: torch.channels_last, 5: torch.channels_last_3d}
    for weight in vae.decoder.parameters():
        weight.data = weight.data.to(memory_format=layouts.get(weight.ndim, torch.preserve_format))
