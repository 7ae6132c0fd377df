"""The model family of Z-Image, a text-to-image model.

Z-Image's time runs from noise at 0 to the image at 1, which is the reverse of pdmd's noise level t. So its network gets
1 - t, and the sign of its velocity is flipped.
"""

from typing import Any

from torch import Tensor, nn

from pdmd.io.libraries.differences import pipeline_or_placeholder
from pdmd.teachers.families.images import ImageTeacher
from pdmd.teachers.runtime.embeddings import Rows, Text
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.published import PUBLISHED


class ZImage(ImageTeacher):
    family = "z-image"
    pipeline_class = pipeline_or_placeholder("ZImagePipeline")
    matches_pipeline = True
    licence = "apache-2.0"
    text_width = "cap_feat_dim"
    packed = 1  # the transformer cuts the latent into patches itself
    template_tokens = 8
    adapted_layers = r"(layers|noise_refiner|context_refiner)\.\d+\.(attention\.to_(q|k|v|out\.0)|feed_forward\.w[123])"

    @staticmethod
    def defaults(pipeline: Any) -> Settings:
        return PUBLISHED["z-image"].settings

    @property
    def stock_arguments(self) -> dict[str, Any]:
        return super().stock_arguments | {"guidance_scale": 0.0}  # this pipeline still guides at 1

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Text) -> Tensor:
        """Return a network's velocity. The network takes a list of latents, and a list of prompts without padding."""
        prompts = [embeds[:n] for embeds, n in zip(cond.embeds, cond.lengths.tolist(), strict=True)]
        return -self.run(net, list(x), 1 - t, prompts)

    def embed(self, prompts: list[str]) -> list[Rows]:
        device = self.pipeline.text_encoder.device
        batch = self.pipeline._encode_prompt(list(prompts), device, max_sequence_length=self.length)
        return [{"embeds": embeds.float()} for embeds in batch]

    def denormalised(self, x: Tensor) -> Tensor:
        """Return latents (n, z, 1, h, w) as the autoencoder takes them: (n, z, h, w), scaled and shifted."""
        config = self.pipeline.vae.config
        return x[:, :, 0] / config.scaling_factor + config.shift_factor
