"""The base class of the text-to-image families: Qwen-Image, Z-Image and FLUX.2-klein.

A sample is a single frame, the time shift may depend on the size of the image, and the transformer reads the latent in
patches of 2 x 2.
"""

import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any, ClassVar

from diffusers.pipelines.qwenimage.pipeline_qwenimage import calculate_shift
from torch import Tensor

from pdmd.errors import UserError
from pdmd.flow import time_grid
from pdmd.teachers.families.pipeline import PipelineTeacher, check_size
from pdmd.teachers.sources.model_files import Settings

#: The side of the square of latent pixels that becomes one token.
PATCH = 2


class ImageTeacher(PipelineTeacher):
    """A teacher of single images. Latents are (z, 1, height / 8, width / 8), with z channels."""

    #: How many latent pixels the transformer's `in_channels` cover: a whole patch, or 1 if it cuts the patches itself.
    packed: ClassVar[int] = PATCH**2

    def __init__(self, pipeline: Any, name: str, folder: Path, settings: Settings) -> None:
        """Raises UserError if the image size or the number of latent channels does not fit the transformer."""
        super().__init__(pipeline, name, folder, settings)
        self.multiple = pipeline.vae_scale_factor * PATCH  # the side of one token in the image, in pixels
        check_size(self)
        channels = self.shape(1)[0]
        expected = pipeline.transformer.config.in_channels / self.packed
        if channels != expected:
            raise UserError(
                f"{folder}: the autoencoder has {channels} latent channels, the transformer takes {expected:g}"
            )

    @property
    def shift(self) -> float:
        """The scheduler's time shift. With dynamic shifting it is exp(mu), which grows with the number of tokens."""
        config = self.pipeline.scheduler.config
        if self.settings.shift or not config.use_dynamic_shifting:
            return super().shift
        tokens = math.prod(side // self.multiple for side in self.size)
        mu = calculate_shift(
            tokens, config.base_image_seq_len, config.max_image_seq_len, config.base_shift, config.max_shift
        )
        shift_by_type = {"exponential": math.exp(mu), "linear": mu}
        return shift_by_type[config.time_shift_type]

    def grid(self, steps: int) -> tuple[float, ...]:
        """Return the noise levels of the teacher's own steps, as its scheduler computes them.

        If the scheduler has a `shift_terminal`, the shifted levels are stretched so that the last level before 0 equals
        it. A shift in the settings replaces the scheduler's whole schedule, so nothing is stretched then.
        """
        times = time_grid(steps, self.shift)
        terminal = self.pipeline.scheduler.config.shift_terminal
        if not terminal or steps == 1 or self.settings.shift:
            return times
        stretch = (1 - terminal) / (1 - times[-2])
        return (*(1 - (1 - t) * stretch for t in times[:-1]), 0.0)

    def shape(self, frames: int) -> tuple[int, ...]:
        if frames != 1:
            raise UserError(f"frames {frames}: teacher {self.name} makes single images")
        return super().shape(frames)


def pack(x: Tensor) -> Tensor:
    """Turn latents (n, z, 1, h, w) into tokens (n, h/2 * w/2, 4 z). Each token is a patch of 2 x 2."""
    n, z, _, h, w = x.shape
    patches = x.view(n, z, h // PATCH, PATCH, w // PATCH, PATCH).permute(0, 2, 4, 1, 3, 5)
    return patches.reshape(n, h // PATCH * (w // PATCH), z * PATCH**2)


def unpack(tokens: Tensor, shape: Sequence[int]) -> Tensor:
    """Turn tokens (n, h/2 * w/2, 4 z) back into latents of the `shape` (n, z, 1, h, w)."""
    n, z, _, h, w = shape
    patches = tokens.view(n, h // PATCH, w // PATCH, z, PATCH, PATCH).permute(0, 3, 1, 4, 2, 5)
    return patches.reshape(n, z, 1, h, w)
