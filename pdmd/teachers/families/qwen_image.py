"""Lets pdmd use Qwen-Image, a text-to-image model, as a teacher: how to embed prompts and call its transformer.

The base class `ImageTeacher` does the rest. Its method `run` calls a network, and `unprompted` returns the condition of
the negative prompt. `stock_arguments` are those with which diffusers' own pipeline samples a finished student.

Qwen-Image's guidance differs from the usual formula: the guided velocity is rescaled to the norm of the conditional
prediction.
"""

from pathlib import Path
from typing import Any

import torch
from diffusers import QwenImagePipeline
from torch import Tensor, nn

from pdmd.errors import UserError
from pdmd.flow import guide
from pdmd.teachers.families.images import PATCH, ImageTeacher, pack, unpack
from pdmd.teachers.runtime.embeddings import Rows, Text
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.published import PUBLISHED


class QwenImage(ImageTeacher):
    """A Qwen-Image teacher. Latents are packed into tokens only around the network's call."""

    family = "qwen-image"
    pipeline_class = QwenImagePipeline
    matches_pipeline = True  # its samples have been compared with the pipeline's
    licence = "apache-2.0"
    template_tokens = 5  # the tokens that the prompt template adds after the prompt
    unstated_prompt = " "  # the default negative prompt, which runs and results need not record
    prompts_at_once = 64  # the text encoder's batch size
    text_width = "joint_attention_dim"  # the key in the transformer's config for the width of the embeddings
    adapted_layers = (  # the layers that get LoRA adapters
        r"transformer_blocks\.\d+\."
        r"(attn\.(to_(q|k|v|out\.0)|add_(q|k|v)_proj|to_add_out)|(img|txt)_mlp\.net\.(0\.proj|2))"
    )

    def __init__(self, pipeline: Any, name: str, folder: Path, settings: Settings) -> None:
        super().__init__(pipeline, name, folder, settings)
        channels = pipeline.vae.config.z_dim
        config = pipeline.transformer.config
        if channels != config.out_channels:
            raise UserError(
                f"{folder}: the autoencoder has {channels} latent channels, the transformer makes {config.out_channels}"
            )
        if config.guidance_embeds:
            raise UserError(f"{folder}: a transformer that takes its guidance as an input is not supported")

    @staticmethod
    def defaults(pipeline: Any) -> Settings:
        return PUBLISHED["qwen-image"].settings

    @property
    def stock_arguments(self) -> dict[str, Any]:
        return {"height": self.size[0], "width": self.size[1], "true_cfg_scale": 1.0}

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Text) -> Tensor:
        return unpack(self._tokens(net, x, t, cond), x.shape)

    def _tokens(self, net: nn.Module, x: Tensor, t: Tensor, cond: Text) -> Tensor:
        """Return the velocity as the network gives it: packed into tokens, in float32."""
        patch_grid = (1, x.shape[-2] // PATCH, x.shape[-1] // PATCH)  # frames, height and width, counted in patches
        positions = torch.arange(cond.embeds.shape[1], device=x.device)
        is_prompt_token = positions < cond.lengths.to(x.device)[:, None]  # False for padding
        return self.run(
            net,
            pack(x),
            timestep=t,
            encoder_hidden_states=cond.embeds,
            encoder_hidden_states_mask=is_prompt_token,
            img_shapes=[[patch_grid]] * len(x),
        )

    def guided_by(self, net: nn.Module, w: float, x: Tensor, t: Tensor, cond: Text) -> Tensor:
        """Return the velocity at guidance scale w. The norm is taken per token, so guidance comes before unpacking."""
        if w == 1:
            return self.velocity(net, x, t, cond)
        v_uncond = self._tokens(net, x, t, self.unprompted(len(x)))
        v = guide_rescaled(self._tokens(net, x, t, cond), v_uncond, w)
        return unpack(v, x.shape)

    def embed(self, prompts: list[str]) -> list[Rows]:
        """Return each prompt's embedding (tokens, width), without padding, and cut to at most `self.length` tokens."""
        padded, masks = self.pipeline._get_qwen_prompt_embeds(prompts, device=self.pipeline.text_encoder.device)
        rows = []
        for embeds, mask in zip(padded, masks.bool(), strict=True):
            rows.append({"embeds": embeds[mask][: self.length].float()})
        return rows


def guide_rescaled(v_cond: Tensor, v_uncond: Tensor, w: float) -> Tensor:
    """Apply classifier-free guidance, and rescale each token (..., channels) to the norm of the conditional prediction.

    This is what `true_cfg_scale` does in diffusers' QwenImagePipeline.
    """
    v = guide(v_cond, v_uncond, w)
    return v * (v_cond.norm(dim=-1, keepdim=True) / v.norm(dim=-1, keepdim=True))
