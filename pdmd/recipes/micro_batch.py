"""How many images of a teacher like Stable Diffusion go into a micro-batch. It is decided from the small files alone,
so a run has the same settings on every machine."""

from __future__ import annotations

from pdmd.teachers.sources.model_source import ModelSource

#: The pixels of a micro-batch: two images of SDXL, or eight of SD 1.5.
PIXELS_AT_ONCE = 2**21
#: The side of an image if the files do not state one, as in a single checkpoint. It is SDXL's.
UNKNOWN_SIDE = 1024
#: The pixels along one side of a latent's cell, in the autoencoders of such teachers.
AUTOENCODER_SCALE = 8


def images_at_once(teacher: ModelSource) -> int | None:
    """The number of images in a micro-batch; None if the teacher does not make images from prompts."""
    if not teacher.makes_only_images:
        return None
    model = teacher.pipeline
    config = model.files.config("unet/config.json") or model.files.config("transformer/config.json")
    size = config.get("sample_size")  # one side of a square, or the height and the width
    latent_sides = size if isinstance(size, list) and len(size) == 2 else [size, size]
    stated = {**(model.settings.get("call") or {}), **model.settings}
    pixels = 1
    for key, cells in zip(("height", "width"), latent_sides, strict=True):
        default_side = AUTOENCODER_SCALE * cells if isinstance(cells, int) and cells > 0 else UNKNOWN_SIDE
        side = stated.get(key)
        pixels *= side if isinstance(side, int) and side > 0 else default_side
    return max(1, PIXELS_AT_ONCE // pixels)
