"""Gives a diffusers pipeline the same starting noise that its pdmd students get from the same seed.

Both draw the same random numbers. But a pipeline that packs its latents into tokens puts the numbers in other places
than pdmd's samplers do. A model and its student would then show unrelated scenes, which cannot be compared one by one.
The "order" says how the numbers fill the latents:

AS_PIPELINE  as the pipeline does by itself, so nothing is changed
AS_TOKENS    token by token, in the shape of the packed latents
AS_PIXELS    pixel by pixel, before the latents are packed

`noise_order` chooses the order when a pipeline is loaded, and `starting_from` applies it to each sample. A pipeline
keeps its own noise if it is for image-to-video or img2img, or if it has the setting "noise": "pipeline".
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import torch
from torch import Tensor

from pdmd.teachers.families.images import PATCH, pack
from pdmd.teachers.families.stock.arguments import noise_order_of
from pdmd.teachers.interface import AS_PIPELINE, AS_PIXELS, AS_TOKENS
from pdmd.teachers.load_pipeline import own_family
from pdmd.teachers.sources.kinds import call_parameters, length_argument
from pdmd.teachers.spec import ModelSpec


def noise_order(spec: ModelSpec, takes_image: bool) -> str:
    """Return the order of the noise that a pipeline starts from, which is usually the order of its students.

    The pipeline keeps its own order if that is requested, or if it mixes an image into its first latents.
    """
    pipeline_type = spec.pipeline_class
    # A pipeline with an argument for the length is image-to-video, and a pipeline with "strength" is img2img.
    mixes_image = takes_image and (length_argument(pipeline_type) or "strength" in call_parameters(pipeline_type))
    if spec.sampling.get("noise") or mixes_image or not hasattr(pipeline_type, "prepare_latents"):
        return AS_PIPELINE
    family = own_family(spec.source.pipeline, spec.overrides)  # pdmd's class for this architecture, if any
    return family.noise_order if family else noise_order_of(pipeline_type)


@contextmanager
def starting_from(pipeline: Any, order: str, seed: int) -> Iterator[None]:
    """Make the pipeline start from the seed's noise in this order, for the duration of a `with` block."""
    if order == AS_PIPELINE:
        yield
        return
    prepare_latents = pipeline.prepare_latents

    def with_students_noise(*args: Any, **kwargs: Any) -> Any:
        prepared = prepare_latents(*args, **kwargs)
        if isinstance(prepared, Tensor):
            return _noise_like(prepared, order, seed)
        tokens, *others = prepared
        return _noise_like(tokens, order, seed, others[0]), *others

    pipeline.prepare_latents = with_students_noise
    try:
        yield
    finally:
        del pipeline.prepare_latents  # uncovers the class's own method again


def _noise_like(tokens: Tensor, order: str, seed: int, positions: Any = None) -> Tensor:
    """Return the seed's noise in this order, in the shape of the packed latents `tokens` (1, tokens, channels).

    AS_PIXELS needs the height and width, which come from FLUX.2's `positions` (1, tokens, 4). A token's second
    coordinate there is its row, and the third is its column.
    """
    noise = torch.randn(tokens.shape, generator=torch.Generator().manual_seed(seed))
    if order == AS_TOKENS:
        return noise.to(tokens)
    assert order == AS_PIXELS
    rows = int(positions[..., 1].max()) + 1
    columns = int(positions[..., 2].max()) + 1
    return pack(noise.view(1, -1, 1, PATCH * rows, PATCH * columns)).to(tokens)
