"""The model family of Wan's image-to-video pipelines: Wan2.2-I2V-A14B, and Wan2.2-TI2V-5B when it starts from an image.

It adds one thing to the text-to-video family in wan.py: each prompt comes with an image, which becomes the clip's first
frame. Wan2.1's image-to-video models also need an image encoder, so they run through the generic teacher in stock/
instead.
"""

import hashlib
import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import numpy as np
import torch
from diffusers import WanImageToVideoPipeline
from PIL import Image
from torch import Tensor, nn

from pdmd.errors import UserError
from pdmd.flow import velocity_from_x0
from pdmd.io.console.progress import Update
from pdmd.teachers.families.wan import TIMESTEP_SCALE, Wan, settings_of
from pdmd.teachers.input_images import Images, References, only_image
from pdmd.teachers.runtime.embeddings import Embeddings, Rows
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.published import WAN21_I2V, WAN_HEADS

#: Small clips are encoded in batches of up to this many pixels.
PIXELS_AT_ONCE = 2**20


class WanI2V(Wan):
    """A Wan image-to-video teacher. Each prompt needs an image, and every clip has the teacher's own length."""

    family = "wan-i2v"
    pipeline_class = WanImageToVideoPipeline
    matches_pipeline = True
    first_frames = True

    def __init__(self, pipeline: Any, name: str, folder: Path, settings: Settings) -> None:
        """Raises UserError if the pipeline's parts do not fit together."""
        super().__init__(pipeline, name, folder, settings)
        if pipeline.transformer.config.image_dim is not None:
            raise UserError(f"{folder}: its transformer needs an image encoder, which model_index.json does not name")

    @staticmethod
    def defaults(pipeline: Any) -> Settings:
        """Return the pipeline's default settings.

        This class does not run Wan2.1, but the generic teacher that does takes its defaults from here.
        """
        net = pipeline.transformer.config
        is_wan22 = net.image_dim is None  # only Wan2.1 takes the output of an image encoder
        if is_wan22:
            return settings_of(pipeline, ("wan2.2-i2v-a14b", "wan2.2-ti2v-5b-i2v"))
        # A network of another size is not the published Wan2.1, so it does not get that model's negative prompt.
        has_published_size = net.num_attention_heads == WAN_HEADS
        return WAN21_I2V if has_published_size else replace(WAN21_I2V, negative_prompt="")

    @property
    def conditioning_channels(self) -> int:
        vae = self.pipeline.vae.config
        return 0 if self.is_5b else vae.scale_factor_temporal + vae.z_dim

    def shape(self, frames: int) -> tuple[int, ...]:
        if frames != self.frames:
            raise UserError(f"frames {frames}: teacher {self.name} extends a first frame to {self.frames} frames")
        return super().shape(frames)

    def at_size(self, height: int, width: int) -> Any:
        """Return the teacher for samples of another size. It shares this teacher's cache of encoded first frames."""
        resized: Any = super().at_size(height, width)
        if self.embeddings is not None:
            resized._frame_cache = self._frame_cache  # all sizes share one limit on host memory
        return resized

    @torch.no_grad()
    def encode(self, prompts: Sequence[str], images: Images = None) -> FirstFrames:
        """Return the conditions of the prompts and their first frames. Raises UserError if a prompt has no image."""
        if images is None or len(images) != len(prompts):
            raise UserError(f"teacher {self.name} needs a first frame with every prompt")
        if self.embeddings is None:  # the teacher has no cache
            rows = list(self._first_frames(images, range(len(images))))
        else:
            keys, encode_missing = self._by_key(images)
            rows = self._frame_cache.rows(keys, encode_missing, self.device)
        return FirstFrames(super().encode(prompts), torch.stack([row["given"] for row in rows]))

    @torch.no_grad()
    def store(self, prompts: Sequence[str], images: Images, progress: Update | None) -> bool:
        """Cache the encoded first frames as well as the prompts, since the autoencoder takes seconds for each frame."""
        if self.embeddings is not None and images is not None:
            keys, encode_missing = self._by_key(images)
            self._frame_cache.add(keys, encode_missing, self.device, progress)
        return super().store(prompts, images, progress)

    @cached_property
    def _frame_cache(self) -> Embeddings:
        """The cache of encoded first frames, in the same folder as the prompt embeddings."""
        assert self.embeddings
        return self.embeddings.for_part("vae")

    def _by_key(self, images: Sequence[References]) -> tuple[list[str], Callable[[list[str]], Iterator[Rows]]]:
        """Return what the cache needs: the key of each first frame, and a function that encodes the missing frames."""
        geometry = f"{self.frames} {self.size} {self.is_5b}"
        keys = [f"{geometry} {x.shape} {hashlib.sha256(x.tobytes()).hexdigest()}" for x in map(self._array, images)]
        index_of_key = {key: i for i, key in enumerate(keys)}

        def encode_missing(missing_keys: list[str]) -> Iterator[Rows]:
            return self._first_frames(images, [index_of_key[key] for key in missing_keys])

        return keys, encode_missing

    def _first_frames(self, images: Sequence[References], indices: Sequence[int]) -> Iterator[Rows]:
        """Encode the images at these indices, in batches if they are small, and yield {"given": latent} for each.

        `images` may load each image lazily, because all of them together would fill the memory.
        """
        batch_size = max(1, PIXELS_AT_ONCE // (self.frames * math.prod(self.size)))
        for i in range(0, len(indices), batch_size):
            batch = [self._array(images[index]) for index in indices[i : i + batch_size]]
            yield from ({"given": x} for x in self.retry_offloaded(partial(self._encode_frames, batch)))

    def _array(self, image: References) -> np.ndarray:
        """Return a prompt's first frame as an array, also for a PIL image. Raises UserError if there are several."""
        return np.asarray(only_image(image, self.name))

    def _encode_frames(self, images: Sequence[np.ndarray]) -> Tensor:
        """Encode first frames as WanImageToVideoPipeline does, and return their `frame_latents`, on the CPU.

        Each image is uint8 (H, W, 3) of any size.
        """
        vae, processor = self.pipeline.vae, self.pipeline.video_processor
        height, width = self.size
        first = torch.cat([processor.preprocess(Image.fromarray(x), height=height, width=width) for x in images])
        grey_frames = 0 if self.is_5b else self.frames - 1
        clip = torch.cat([first[:, :, None], first.new_zeros(len(first), 3, grey_frames, height, width)], dim=2)
        latent = vae.encode(clip.to(self.device, vae.dtype)).latent_dist.mode().float().cpu()
        mean = torch.tensor(vae.config.latents_mean).view(1, -1, 1, 1, 1)
        std = torch.tensor(vae.config.latents_std).view(1, -1, 1, 1, 1)
        latent = (latent - mean) / std
        return latent if self.is_5b else _with_mask(latent, vae.config.scale_factor_temporal)

    @cached_property
    def _negative_cond(self) -> Tensor:
        """The embedding of the negative prompt. It has no image, because each sample keeps its own first frame."""
        return super().encode([self.negative_prompt_text]).to(self.device)

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: FirstFrames) -> Tensor:
        """Return a network's velocity. A14B, the usual case, gets the encoded first frame as extra channels."""
        frame_latents = cond.frame_latents.to(x)
        if not self.is_5b:
            return self.run(net, torch.cat([x, frame_latents], dim=1), TIMESTEP_SCALE * t, cond.embeds)

        # TI2V-5B gets that latent in place of the first noisy frame, with noise level 0 for that frame's tokens.
        frames = x.shape[2]
        levels = t[:, None].repeat(1, frames)  # of each latent frame
        levels[:, 0] = 0
        frame_tokens = math.prod(x.shape[3:]) // math.prod(self.pipeline.transformer.config.patch_size)
        levels = levels.repeat_interleave(frame_tokens, dim=1)  # of each token
        v = self.run(net, torch.cat([frame_latents, x[:, :, 1:]], dim=2), TIMESTEP_SCALE * levels, cond.embeds)
        # The first frame's velocity leads straight to that latent, so every sample starts with it.
        return torch.cat([velocity_from_x0(x[:, :, :1], frame_latents, t), v[:, :, 1:]], dim=2)

    def with_negative_prompt(self, cond: FirstFrames) -> FirstFrames:
        """Return the doubled batch for guidance. Both halves keep each sample's first frame."""
        return FirstFrames(super().with_negative_prompt(cond.embeds), cond.frame_latents.repeat(2, 1, 1, 1, 1))


@dataclass(frozen=True)
class FirstFrames:
    """An image-to-video condition: prompt embeddings (n, length, dim), and the encoded first frames.

    The two models take the first frame in different ways, and `WanI2V.is_5b` tells them apart:

    - For A14B, `frame_latents` has extra channels (n, c, t, h, w) that are concatenated to the noisy latent. They are a
      mask, which is 1 for the first frame, and the latent of a clip that is grey after its first frame.
    - For TI2V-5B, `frame_latents` is the first frame's latent (n, z, 1, h, w), which replaces the first noisy latent
      frame.

    `frame_latents` stays in host memory, because a network needs only the rows of one batch at a time.
    """

    embeds: Tensor
    frame_latents: Tensor

    def __len__(self) -> int:
        return len(self.embeds)

    def to(self, device: torch.device) -> FirstFrames:
        return FirstFrames(self.embeds.to(device), self.frame_latents)

    def __getitem__(self, index: Any) -> FirstFrames:
        rows = index.cpu() if isinstance(index, Tensor) else index
        return FirstFrames(self.embeds[index], self.frame_latents[rows])


def _with_mask(latent: Tensor, stride: int) -> Tensor:
    """Return A14B's conditioning channels: a mask, followed by the normalised first-frame latents (n, z, t, h, w).

    The mask has `stride` channels, one for each frame in a latent time step, and is 1 for the first frame.
    """
    mask = latent.new_zeros(len(latent), stride, *latent.shape[2:])
    mask[:, :, 0] = 1
    return torch.cat([mask, latent], dim=1)
