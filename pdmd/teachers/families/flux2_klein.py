"""The model family of FLUX.2-klein-base, a text-to-image model with 4B or 9B parameters.

A "family" tells pdmd's training and sampling how to use one architecture: `embed` runs its text encoder, `velocity`
calls its transformer, and `denormalised` prepares latents for its autoencoder. The base class does the rest. The
"stock" pipeline is diffusers' own, which pdmd must match, and with which users sample the finished student.

Unlike in the other families, the time shift depends on the number of steps as well as on the size of the image.
"""

import math
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.flow import time_grid
from pdmd.io.libraries.differences import pipeline_or_placeholder
from pdmd.teachers.families.images import PATCH, ImageTeacher, pack, unpack
from pdmd.teachers.interface import AS_PIXELS
from pdmd.teachers.runtime.embeddings import Rows
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.published import PUBLISHED


class Flux2Klein(ImageTeacher):
    """A FLUX.2-klein teacher. Its condition is a plain tensor (n, length, width) of prompt embeddings."""

    family = "flux2-klein"
    pipeline_class = pipeline_or_placeholder("Flux2KleinPipeline")
    matches_pipeline = True  # its samples have been compared with the stock pipeline's
    text_width = "joint_attention_dim"  # the key in the transformer's config for the width of the embeddings
    adapted_layers = (  # the layers that get LoRA adapters
        r"transformer_blocks\.\d+\.(attn\.(to_(q|k|v|out\.0)|add_(q|k|v)_proj|to_add_out)|ff(_context)?\.linear_(in|out))"
        r"|single_transformer_blocks\.\d+\.attn\.(to_qkv_mlp_proj|to_out)"
    )
    template_tokens = 12  # the tokens that the prompt template uses up
    # Keeps its cached embeddings apart from those of Z-Image, which reads another layer of the same text encoder.
    embeddings_tag = "flux2-klein "
    # pdmd fills the latent with a seed's noise before packing it into tokens. The pipeline fills it in another order.
    noise_order = AS_PIXELS
    # The stock pipeline does not convert latents for its autoencoder. So in the example code of a student's model card,
    # the autoencoder must have the same dtype as the transformer.
    stock_dtype = "torch.bfloat16"

    @property
    def is_9b(self) -> bool:
        return self.pipeline.transformer.config.num_attention_heads > 24

    @property
    def licence(self) -> str:  # type: ignore[override]
        """The 4B model has Apache's licence, the 9B model one for non-commercial use."""
        return "other" if self.is_9b else "apache-2.0"

    @staticmethod
    def defaults(pipeline: Any) -> Settings:
        """Return the base model's settings. A pipeline that is already distilled takes four steps without guidance."""
        base = PUBLISHED["flux.2-klein-base-4b"].settings
        return replace(base, guidance=1.0, steps=4) if pipeline.config.get("is_distilled") else base

    @property
    def stock_arguments(self) -> dict[str, Any]:
        return super().stock_arguments | {"max_sequence_length": self.length}

    @property
    def shift(self) -> float:
        return self._shift(self.steps)

    def _shift(self, steps: int) -> float:
        """Return the time shift for this many steps, as the stock pipeline computes it, unless a fixed shift is set."""
        if self.settings.shift or not self.pipeline.scheduler.config.use_dynamic_shifting:
            return super().shift
        from diffusers.pipelines.flux2.pipeline_flux2_klein import compute_empirical_mu  # not in every diffusers

        tokens = math.prod(side // self.multiple for side in self.size)  # `multiple` is a token's side in pixels
        return math.exp(compute_empirical_mu(tokens, steps))

    def grid(self, steps: int) -> tuple[float, ...]:
        return time_grid(steps, self._shift(steps))

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Tensor) -> Tensor:
        patch_grid = x[:1, :, 0, ::PATCH, ::PATCH]  # positions are the same for all samples
        image_ids = self.pipeline._prepare_latent_ids(patch_grid).to(self.device)
        text_ids = self.pipeline._prepare_text_ids(cond[:1]).to(self.device)
        tokens = self.run(net, pack(x), encoder_hidden_states=cond, timestep=t, img_ids=image_ids, txt_ids=text_ids)
        return unpack(tokens, x.shape)

    def embed(self, prompts: list[str]) -> list[Rows]:
        batch, _ = self.pipeline.encode_prompt(
            prompts, self.pipeline.text_encoder.device, max_sequence_length=self.length
        )
        return [{"embeds": embeds.float()} for embeds in batch]

    def collate(self, rows: Sequence[Rows]) -> Tensor:
        """Stack the embeddings. The pipeline has padded them all to the same length."""
        return torch.stack([row["embeds"] for row in rows])

    def denormalised(self, x: Tensor) -> Tensor:
        """Undo the normalisation of latents, and return them as the autoencoder takes them.

        The mean and variance are those of the autoencoder's batch norm. They are per channel of the packed tokens, so
        the latents are packed first and unpacked afterwards.
        """
        vae = self.pipeline.vae
        std = (vae.bn.running_var + vae.config.batch_norm_eps).sqrt()
        return unpack(pack(x) * std + vae.bn.running_mean, x.shape)[:, :, 0]
