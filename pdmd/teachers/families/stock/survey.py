"""Finds out by trial what a diffusers pipeline does not state about itself.

The generic teacher, which distils pipelines that pdmd has no special code for, needs to know the size of the samples,
the shape of the latents, and the guidance scale that turns guidance off. `survey` finds these with a few passes of the
denoiser and one of the decoder.

A `Loop` is one way to call the pipeline, rigged to run a single step. `loop.record` encodes a prompt, which gives a
`Condition`. `loop.measured` runs a step, and notes the latent's shape and the denoiser's "passes": two with
classifier-free guidance, and one without.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import torch
from PIL import Image

from pdmd.errors import first_line
from pdmd.teachers.families.stock.arguments import GuidanceConvention, stock_arguments, stock_parts, with_guidance
from pdmd.teachers.families.stock.loop import Loop, Network
from pdmd.teachers.families.stock.recording import Condition, PromptImage
from pdmd.teachers.families.stock.tiles import in_tiles_if_needed
from pdmd.teachers.interface import GUIDANCE_OFF
from pdmd.teachers.sources.kinds import call_parameters, length_argument
from pdmd.teachers.sources.model_files import SETTINGS_FILE, Settings

EXAMPLE_PROMPT = "a photo"
#: The side of the example image if neither the settings nor the pipeline have a size.
DEFAULT_SIDE = 1024
#: How many sizes `with_aspect_ratio` tries. FLUX Kontext makes another size than it is asked for. If it is then asked
#: for that size, it may change the size again, up to three more times.
SIZE_ATTEMPTS = 8


@dataclass(frozen=True)
class Survey:
    """What a pipeline does with some settings.

    settings      the settings, with the size and length that the pipeline actually makes
    guided        the loop with these settings
    unguided      the loop without classifier-free guidance. It is `guided` itself if the settings have no guidance
    guidance_off  the setting `guidance` of the unguided loop
    example       the condition of EXAMPLE_PROMPT, recorded for both loops
    """

    settings: Settings
    guided: Loop
    unguided: Loop
    guidance_off: float
    example: Condition

    @property
    def guidance_in_words(self) -> str:
        """Whether and how the pipeline is guided, as the end of a sentence for the log."""
        argument = GuidanceConvention.of(type(self.guided.pipeline)).argument or "guidance"
        weight = f"{argument}={self.guided.arguments.get(argument, self.settings.guidance):g}"
        if self.guided is self.unguided:
            return f"which has no classifier-free guidance at {weight}"
        negative_prompt = self.guided.arguments.get("negative_prompt")
        negative = "its default negative prompt" if negative_prompt is None else f"negative_prompt={negative_prompt!r}"
        return f"without guidance and with {weight} and {negative}"

    def record(self, prompt: str, image: PromptImage) -> Condition:
        """Return the condition of a prompt and its image, for both loops. The pipeline's encoders must be loaded."""
        return _record([self.guided, self.unguided], prompt, image)


def survey(loop: Loop, settings: Settings, network: Network) -> Survey:
    """Survey the pipeline of a loop with these settings. Its encoders must be loaded, and `network` runs its denoiser.

    Raises ValueError if the pipeline makes another size than the settings ask for, or if its guidance is always on.
    """
    image = example_image(loop.pipeline, settings, seed=0)
    guided = _loop_with_settings(loop, "guided", settings)
    example = _record([guided], EXAMPLE_PROMPT, image)
    guided = guided.measured(network, example)
    settings = _with_actual_size(settings, guided, example)
    # Rebuild the loop with the actual size among its arguments. Otherwise the size could follow each prompt's image.
    guided = _loop_with_settings(guided, "guided", settings)

    assert isinstance(settings.guidance, float)
    if guided.passes > 1:
        unguided, guidance_off = _without_guidance(loop, settings, network, image)
    else:  # these settings have no classifier-free guidance anyway
        unguided, guidance_off = guided, settings.guidance
    return Survey(settings, guided, unguided, guidance_off, _record([guided, unguided], EXAMPLE_PROMPT, image))


def _without_guidance(loop: Loop, settings: Settings, network: Network, image: PromptImage) -> tuple[Loop, float]:
    """Find the guidance scale, 1 or 0, at which a step takes one pass. Return the loop with that scale, and the scale.

    Raises ValueError if neither scale turns guidance off.
    """
    for weight in GUIDANCE_OFF:
        unguided = _loop_with_settings(loop, "unguided", with_guidance(settings, weight))
        unguided = unguided.measured(network, _record([unguided], EXAMPLE_PROMPT, image))
        if unguided.passes <= 1:
            return unguided, weight
    raise ValueError(f"it takes {unguided.passes} passes for a step even without guidance; a student takes one")


def at_length(surveyed: Survey, frames: int, network: Network) -> Survey:
    """Return the survey of a text-to-video pipeline for clips of another length. The encoders are not needed.

    Raises ValueError if the pipeline makes no clips of this length.
    """
    length = {str(length_argument(type(surveyed.guided.pipeline))): frames}  # such as {"num_frames": 49}
    loops = {}
    distinct = {loop.name: loop for loop in (surveyed.guided, surveyed.unguided)}  # one loop if there is no guidance
    for name, loop in distinct.items():
        with_length = replace(loop, arguments={**loop.arguments, **length})
        loops[name] = with_length.measured(network, surveyed.example)
    guided, unguided = loops[surveyed.guided.name], loops[surveyed.unguided.name]
    settings = _with_actual_size(replace(surveyed.settings, frames=frames), unguided, surveyed.example)
    return replace(surveyed, settings=settings, guided=guided, unguided=unguided)


def with_aspect_ratio(surveyed: Survey, ratio: float, network: Network) -> Settings:
    """Return the settings of an editing pipeline for samples whose width / height is about `ratio`.

    The samples keep about the area that they have now. The encoders must be loaded. Raises ValueError if the pipeline
    keeps no such size.
    """
    pipeline, settings = surveyed.guided.pipeline, surveyed.settings
    takes_size = "height" in call_parameters(type(pipeline))
    # Both sides must be multiples of the autoencoder's scale factor. A pipeline that takes a size gets multiples of
    # twice that factor, because a transformer cuts its latents into patches of 2 x 2.
    multiple = getattr(pipeline, "vae_scale_factor", 8) * (2 if takes_size else 1)
    side = math.sqrt(settings.height * settings.width)
    height = multiple * max(1, round(side * ratio**-0.5 / multiple))
    width = multiple * max(1, round(side * ratio**0.5 / multiple))

    # A pipeline may make another size than it is asked for. Then ask for that size, until the pipeline keeps it. In the
    # loop, `settings` has the size that was last asked for, and `height` and `width` become the size that it gave.
    for _ in range(SIZE_ATTEMPTS):
        if (height, width) == (settings.height, settings.width):
            return settings
        settings = replace(settings, height=height, width=width)
        loop = _loop_with_settings(surveyed.guided, "guided", settings)
        try:
            example = _record([loop], EXAMPLE_PROMPT, example_image(pipeline, settings, seed=0))
        except ValueError as error:
            advice = f"give a size in {SETTINGS_FILE}, or crop the images"
            raise ValueError(
                f"in the shape of its images, {width} x {height}: {first_line(error)}; {advice}"
            ) from error
        _, height, width = _decoded_size(loop.measured(network, example), example)
    raise ValueError(f"it keeps no size with an aspect ratio of {ratio:.2f}; give a size in {SETTINGS_FILE}")


def example_image(pipeline: Any, settings: Settings, seed: int) -> Image.Image | None:
    """Return an image of random colour patches in the size of the samples, or None if the prompts have no image."""
    if not settings.image:
        return None
    side = _default_side(pipeline)
    patches = np.random.default_rng(seed).integers(0, 256, (4, 4, 3), dtype=np.uint8)
    return Image.fromarray(patches).resize((settings.width or side, settings.height or side), Image.Resampling.NEAREST)


def _default_side(pipeline: Any) -> int:
    """Return the side in pixels of a pipeline's default samples, or DEFAULT_SIDE if it does not state one."""
    unet = getattr(pipeline, "unet", None)
    latent_side = getattr(pipeline, "default_sample_size", None)
    if not latent_side:
        latent_side = unet.config.sample_size if unet else None
    return latent_side * pipeline.vae_scale_factor if isinstance(latent_side, int) else DEFAULT_SIDE


def _loop_with_settings(loop: Loop, name: str, settings: Settings) -> Loop:
    """Return a loop of this name that calls the pipeline with these settings."""
    assert isinstance(settings.guidance, float)
    arguments = stock_arguments(type(loop.pipeline), settings)
    parts = stock_parts(loop.pipeline, settings.guidance)
    return replace(loop, name=name, arguments=arguments, replaced_parts=parts)


def _record(loops: Sequence[Loop], prompt: str, image: PromptImage) -> Condition:
    """Return the condition of a prompt, with a recording for each of the loops. A repeated loop is recorded once."""
    by_name = {loop.name: loop for loop in loops}
    return Condition(prompt, image, {name: loop.record(prompt, image) for name, loop in by_name.items()})


def _decoded_size(loop: Loop, example: Condition) -> tuple[int, int, int]:
    """Decode a latent of zeros, and return the frames, height and width of the result."""
    latent = torch.zeros(1, *loop.latent_shape, device=loop.device)
    pixels = in_tiles_if_needed(loop.pipeline.vae, latent, lambda: loop.decode(latent, example))
    frames, _, height, width = pixels.shape
    return frames, height, width


def _with_actual_size(settings: Settings, loop: Loop, example: Condition) -> Settings:
    """Return the settings with the size and length of the samples that the loop decodes.

    A size of 0 in the settings leaves the choice to the pipeline. Raises ValueError if they state another size.
    """
    frames, height, width = _decoded_size(loop, example)
    size = {"frames": frames, "height": height, "width": width}
    for key, actual in size.items():
        asked = getattr(settings, key)
        if asked not in (0, actual):
            raise ValueError(f"asked for {key} = {asked}, it makes {actual}; give a size that it keeps")
    return replace(settings, **size)  # type: ignore[arg-type]
