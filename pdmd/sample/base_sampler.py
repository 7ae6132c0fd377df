"""The base class of pdmd's own sampling loops. A `Teacher` encodes the prompts and decodes, also for a student."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import Any

import numpy as np
import torch
from torch import Tensor

from pdmd.errors import during, warn
from pdmd.io.arguments import as_request
from pdmd.io.modes import ordinary_modes, sampling_modes
from pdmd.io.progress import Update
from pdmd.sample.model import OFFLOADED, check_finite, warn_of_shape
from pdmd.sample.schedule import Schedule
from pdmd.sample.settings_in_words import in_brief, in_words
from pdmd.sample.stopwatch import DECODER, DENOISING, TEXT_ENCODER, Stopwatch
from pdmd.teachers import MODULE, PIPELINE, Cond, Pictured, Teacher
from pdmd.teachers.interface import Images, TokenLimit
from pdmd.teachers.solvers import noise
from pdmd.teachers.sources.built_in import BUILT_IN
from pdmd.teachers.sources.sampling_settings import SamplingSettings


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


def format_settings(teacher: Teacher) -> dict[str, Any]:
    """Return the settings that describe a teacher's prompts, samples and noise."""
    height, width = teacher.size
    order = teacher.noise_order if teacher.kind == PIPELINE else None
    return dict(domain=teacher.domain, frames=teacher.frames, fps=teacher.fps, height=height, width=width, noise=order)


class Sampler(ABC):
    """What a guided teacher and a student share: the way from prompts and seeds to pixels.

    `generate` draws each seed's noise, encodes the prompts, denoises with the subclass's `flow`, and decodes. The
    caller may set these attributes:

    progress   is called at each sampling step
    stopwatch  times the text encoder, the denoising and the decoder
    """

    progress: Update | None = None
    stopwatch: Stopwatch | None = None
    has_warned_of_shape = False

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

    def earlier_identities(self) -> Iterable[dict[str, Any]]:
        """Return the entries of `identity` that earlier versions of pdmd computed differently, with their old values.

        There is one dictionary for each old way of computing them. With these, old samples are still recognised.
        """
        return self.teacher.earlier_identities()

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
        return Schedule.of(timesteps.tolist(), self.network_calls, self.teacher.experts)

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
        with during("encoding the prompts"), self._timing(TEXT_ENCODER, len(x)):
            cond = self.teacher.encode(self._with_suffix(prompts), images)
        if images is None:  # a prompt may carry its image itself
            images = [prompt.image for prompt in prompts if isinstance(prompt, Pictured)]
        for references in images:
            warn_of_shape(self, references, self.size)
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
        warn(OFFLOADED.format(name=self.name, device=self.device))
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

    def _decode(self, x: Tensor, cond: Cond, seeds: Sequence[int]) -> np.ndarray:
        check_finite(x, self.name, seeds)
        with during("decoding"), self._timing(DECODER, len(x)):
            return self.teacher.pixels(x, cond)
