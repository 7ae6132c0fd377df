"""Builds teachers that have the architecture of a published pipeline, such as Wan, but random weights.

The time and memory of a training step do not depend on the weights, so the GPU test can measure them without any
download. Stand-ins replace the tokenizer and the text encoder.
"""

from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import torch

from pdmd.teachers import Compute
from pdmd.teachers.families import FAMILIES
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.embeddings import Embeddings, Rows
from pdmd.teachers.runtime.lora import in_dtype
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.published import Blueprint, build_part

#: The number of tokens in every prompt's embedding. Wan pads them to 512.
TOKENS = 128


def blank_teacher(spec: str, blueprint: Blueprint, compute: Compute) -> PipelineTeacher:
    """Return a teacher with random weights and the blueprint's architecture, ready to run as `compute` says.

    `spec` is the model's name or folder, as given to `--teacher`. It supplies the teacher's settings.
    """
    family = FAMILIES[blueprint.pipeline]  # the class that adapts this kind of pipeline
    dtype = getattr(torch, compute.dtype)
    experts = [in_dtype(build_part(blueprint.transformer), dtype) for _ in range(blueprint.experts)]
    second_expert = {"transformer_2": experts[1]} if len(experts) > 1 else {}
    pipeline = family.pipeline_class(
        vae=build_part(blueprint.vae),
        scheduler=build_part(blueprint.scheduler),
        tokenizer=_Tokenizer(),
        text_encoder=None,
        transformer=experts[0],
        **second_expert,
        **blueprint.options,
    )
    settings = family.settings_for(pipeline, find_planned(spec).pipeline.settings)
    teacher = family(pipeline, spec, Path(spec), settings)
    text_width = pipeline.transformer.config[family.text_width]
    teacher.embeddings = _Embeddings({"embeds": torch.zeros(TOKENS, text_width)})
    teacher.run_as(compute)
    return teacher


class _Tokenizer:
    """A stand-in for a tokenizer, which makes a token of each word."""

    model_max_length = 512

    def __call__(self, text: str, **_: object) -> SimpleNamespace:
        return SimpleNamespace(input_ids=text.split())


class _Embeddings(Embeddings):
    """A stand-in for the disk cache of prompt embeddings.

    With a `fixed` embedding, it returns that embedding for every prompt, so no text encoder is needed. Without one, it
    computes embeddings with the caller's `embed`, and caches them in memory.
    """

    def __init__(self, fixed: Rows | None = None) -> None:
        self.fixed = fixed
        self.cache: dict[str, Rows] = {}

    def for_part(self, part: str) -> Embeddings:
        """Return an empty cache for another part of the pipeline, such as the VAE that encodes first frames."""
        return _Embeddings()

    def add(self, prompts: Sequence[str], embed: Any, *_: object) -> None:
        if not self.fixed:
            self.cache.update(zip(prompts, embed(list(prompts)), strict=True))

    def rows(self, prompts: Sequence[str], embed: Any, device: torch.device, changes: str = "") -> list[Rows]:
        """Return each prompt's embedding. `Rows` is the named tensors of one prompt."""
        self.add([prompt for prompt in prompts if prompt not in self.cache], embed)
        return [self.fixed or self.cache[prompt] for prompt in prompts]
