"""Z-Image: text to image. Its network's time and velocity run from noise to image, the reverse of pdmd's."""

from __future__ import annotations

from typing import Any

from torch import Tensor, nn

from pdmd.libraries.differences import pipeline_or_placeholder
from pdmd.teachers.families.images import ImageTeacher
from pdmd.teachers.families.pipeline import ComfyUI
from pdmd.teachers.runtime.embeddings import Rows, Text
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.published import PUBLISHED


class ZImage(ImageTeacher):
    family = "z-image"
    pipeline_class = pipeline_or_placeholder("ZImagePipeline")
    text_width = "cap_feat_dim"
    packed = 1
    template_tokens = 8
    comfyui = ComfyUI("qwen_3_4b.safetensors", "lumina2", "ae.safetensors", "EmptySD3LatentImage")
    adapted_layers = r"(layers|noise_refiner|context_refiner)\.\d+\.(attention\.to_(q|k|v|out\.0)|feed_forward\.w[123])"

    @staticmethod
    def defaults(pipeline: Any) -> Settings:
        return PUBLISHED["z-image"].settings

    @property
    def stock_arguments(self) -> dict[str, Any]:
        return super().stock_arguments | {"guidance_scale": 0.0}

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Text) -> Tensor:
        prompts = [embeds[:n] for embeds, n in zip(cond.embeds, cond.lengths.tolist(), strict=True)]
        return -self.run(net, list(x), 1 - t, prompts)

    def embed(self, prompts: list[str]) -> list[Rows]:
        device = self.pipeline.text_encoder.device
        batch = self.pipeline._encode_prompt(list(prompts), device, max_sequence_length=self.length)
        return [{"embeds": embeds.float()} for embeds in batch]

    def denormalised(self, x: Tensor) -> Tensor:
        config = self.pipeline.vae.config
        return x[:, :, 0] / config.scaling_factor + config.shift_factor
