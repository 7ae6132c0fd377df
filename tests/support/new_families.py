"""Families that a user might write from docs/extend.md."""

from pathlib import Path
from typing import Any

from diffusers import CogVideoXPipeline
from torch import Tensor, nn

from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.embeddings import Rows, Text
from pdmd.teachers.sources.model_files import Settings


def documented_ltx() -> type[PipelineTeacher]:
    """The page's example."""
    page, names = Path(__file__).parents[2] / "docs" / "extend.md", {}
    (example,) = [block for block in page.read_text(encoding="utf-8").split("```") if "class LTX(" in block]
    exec(example.removeprefix("python"), names)
    return names["LTX"]


class CogVideoX(PipelineTeacher):
    """Unlike LTX, it has patches of 2 x 2 and joint attention over text and video. It is only for counting, because its
    output is not converted to a velocity."""

    family = "cogvideox"
    pipeline_class = CogVideoXPipeline
    text_width = "text_embed_dim"
    adapted_layers = r"transformer_blocks\.\d+\.attn1\.to_[qv]"
    multiple = 16

    @staticmethod
    def defaults(pipeline: Any) -> Settings:
        return Settings(domain="open", frames=49, fps=8, height=480, width=720, guidance=6.0, steps=50, shift=1.0)

    def denormalised(self, x: Tensor) -> Tensor:
        return x / self.pipeline.vae.config.scaling_factor

    def embed(self, prompts: list[str]) -> list[Rows]:
        batch = self.pipeline._get_t5_prompt_embeds(prompts, device=self.pipeline.text_encoder.device)
        return [{"embeds": embeds.float()} for embeds in batch]

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Text) -> Tensor:
        return self.run(net, x.transpose(1, 2), cond.embeds, 1000 * t).transpose(1, 2)
