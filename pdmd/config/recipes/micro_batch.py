"""Decides how many images of a teacher like Stable Diffusion go into a micro-batch.

The recipe `stable-diffusion` sets `accumulate` from this number. It depends only on the teacher's configuration files,
and not on the GPU, so that a run has the same settings on every machine.
"""

from pdmd.teachers.sources.model_source import ModelSource

#: The pixels of a micro-batch: two images of SDXL, or eight of SD 1.5.
PIXELS_AT_ONCE = 2**21
#: The side of an image if the files do not state one, as in a single checkpoint. It is SDXL's.
UNKNOWN_SIDE = 1024
#: The pixels along one side of a latent's cell, in the autoencoders of such teachers.
AUTOENCODER_SCALE = 8


def images_at_once(teacher: ModelSource) -> int | None:
    """Return the number of images in a micro-batch, or None if the teacher does not make images from prompts.

    The images have the height and width in the teacher's pdmd.json, or else the size in its denoiser's configuration.
    """
    if not teacher.makes_only_images:
        return None
    model = teacher.pipeline
    config = model.files.config("unet/config.json") or model.files.config("transformer/config.json")
    size = config.get("sample_size")  # of the latent: one side of a square, or the height and the width
    latent_height, latent_width = size if isinstance(size, list) and len(size) == 2 else [size, size]
    call_arguments = model.settings.get("call") or {}
    stated = {**call_arguments, **model.settings}
    pixels = _image_side(stated.get("height"), latent_height) * _image_side(stated.get("width"), latent_width)
    return max(1, PIXELS_AT_ONCE // pixels)


def _image_side(stated_pixels: object, latent_cells: object) -> int:
    """Return an image's height or width in pixels. Both arguments come from files, and may be missing or invalid."""
    if isinstance(stated_pixels, int) and stated_pixels > 0:
        return stated_pixels
    if isinstance(latent_cells, int) and latent_cells > 0:
        return AUTOENCODER_SCALE * latent_cells
    return UNKNOWN_SIDE
