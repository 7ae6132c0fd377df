"""Translates between pdmd's settings and the arguments with which a diffusers pipeline is called.

pdmd has the same `Settings` for every model, but pipelines name their arguments differently. The right names are found
in the signature of the "stock call", which is the unmodified pipeline's `__call__`. For Qwen-Image, for example:

    stock_arguments     Settings(guidance=4, height=512, ...) -> {"true_cfg_scale": 4, "height": 512, ...}
    with_call_unpacked  the other way, for the setting `call`, in which users write further arguments themselves
    default_settings    the settings that the pipeline has if nobody changes them

Pipelines differ most in how they take guidance. `GuidanceConvention` decides that for all callers.

A "family" is pdmd's hand-written class for one architecture, such as `Wan`. The "generic teacher" trains on any other
pipeline, by running the pipeline's own code. pdmd.json is the file of a model's settings.
"""

import math
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Any

from pdmd.errors import OptionError, UserError, suggest, without_logged_warnings
from pdmd.io.strict import check
from pdmd.teachers.families.flux2_klein import Flux2Klein
from pdmd.teachers.families.qwen_image import QwenImage
from pdmd.teachers.families.wan import Wan
from pdmd.teachers.families.wan_i2v import WanI2V
from pdmd.teachers.families.z_image import ZImage
from pdmd.teachers.interface import AS_PIPELINE, AS_TOKENS, GUIDANCE_OFF, Guidance
from pdmd.teachers.sources.kinds import TAKES_IMAGE, call_parameters, length_argument
from pdmd.teachers.sources.model_files import SETTINGS_FILE, Settings

Arguments = dict[str, Any]

#: Arguments that pdmd sets itself.
RESERVED = re.compile(
    r"prompt|image|generator|latents|sigmas|timesteps|eta|output_type|return_dict|callback.*|num_\w+_per_prompt"
)
#: The frame rate if a pipeline neither takes one nor has one in its example.
DEFAULT_FPS = 16
#: Pipelines that sample their image's latents from the seed's generator, before they draw their noise.
DRAWS_FOR_IMAGE_FIRST = re.compile(r"CogVideoXImageToVideo|ConsisID|HunyuanSkyreelsImageToVideo|Cosmos2?VideoToWorld")
#: Pipelines that still guide at guidance_scale=1, because they compute v_cond + guidance_scale (v_cond - v_uncond).
OFF_AT_ZERO = re.compile(r"ZImage|Krea2")
#: The entry of a model_index.json with which Qwen-Image 2.1 fixes its steps. It then ignores `num_inference_steps`.
OWN_SIGMAS = "sample_sigmas"


def stock_arguments(pipeline_class: Any, settings: Settings) -> Arguments:
    """Return the arguments of the stock call for these settings, except for the prompt, its image and the steps.

    A size of 0 and an empty negative prompt are left out, so that the pipeline uses its defaults.
    """
    parameters = call_parameters(pipeline_class)
    arguments = Arguments()
    for setting, name in argument_names(pipeline_class).items():
        value = getattr(settings, setting)
        if value and setting not in ("guidance", "steps"):
            arguments[name] = value

    arguments |= GuidanceConvention.of(pipeline_class).as_arguments(settings.guidance)
    if arguments.get("true_cfg_scale", 1) > 1:  # without a negative prompt, such a pipeline would not guide
        arguments.setdefault("negative_prompt", " ")

    # Some pipelines fill a KV cache in their first step, and reuse it later. In training, pdmd skips the network in
    # that step (loop.py), so the cache would stay unfilled, and has to be off.
    if "use_kv_cache" in parameters:
        arguments["use_kv_cache"] = False

    # The user's further arguments come from JSON, which has no tuples.
    for name, value in (settings.call or {}).items():
        takes_tuple = "tuple" in str(parameters[name].annotation).lower()
        arguments[name] = tuple(value) if takes_tuple and isinstance(value, list) else value
    return arguments


def argument_names(pipeline_class: Any) -> dict[str, str]:
    """Return the argument's name for each setting that the pipeline takes, as in {"steps": "num_inference_steps"}."""
    names = {
        "height": "height",
        "width": "width",
        "frames": length_argument(pipeline_class),
        "steps": "num_inference_steps",
        "guidance": GuidanceConvention.of(pipeline_class).argument,
        "negative_prompt": "negative_prompt",
    }
    parameters = call_parameters(pipeline_class)
    return {setting: name for setting, name in names.items() if name and name in parameters}


def with_call_unpacked(pipeline_class: Any, overrides: dict[str, Any], allowed: Collection[str] = ()) -> dict[str, Any]:
    """Return the content of a pdmd.json (`overrides`), with arguments in "call" moved to their own settings.

    For example, {"call": {"num_inference_steps": 8}} becomes {"steps": 8, "call": {}}. `allowed` names RESERVED
    arguments that "call" may have nevertheless, such as "timesteps".

    Raises UserError for an argument that the pipeline does not take, that pdmd sets, or that contradicts its setting.
    """
    call = dict(overrides.get("call") or {})
    _check_call(pipeline_class, call, allowed)
    if overrides.get("image") and "image" not in call_parameters(pipeline_class):
        raise UserError(f"{SETTINGS_FILE}: {pipeline_class.__name__} takes no image; remove that key")

    unpacked = dict(overrides)
    for setting, name in argument_names(pipeline_class).items():
        value = call.pop(name, None)
        if value is None:  # as in the stock call, None stands for the default
            continue
        # `check` raises UserError if the value is not valid for this setting.
        value = check(Settings, {setting: value}, f"{SETTINGS_FILE}, call")[setting]
        if setting == "guidance" and isinstance(value, int | float):
            value += GuidanceConvention.of(pipeline_class).offset
        if overrides.get(setting, value) != value:
            raise UserError(f"{SETTINGS_FILE} or its base's: {setting} and the call's {name} differ; remove either")
        unpacked[setting] = value
    return unpacked | {"call": call}


def _check_call(pipeline_class: Any, call: Arguments, allowed: Collection[str]) -> None:
    """Raise UserError for an argument that the pipeline does not take, or that pdmd sets and is not `allowed`."""
    parameters = call_parameters(pipeline_class)
    for name in call:
        if name not in parameters:
            suggestion = suggest(name, parameters)
            raise UserError(f"{SETTINGS_FILE}, call: {pipeline_class.__name__} takes no {name!r}; {suggestion}")
        if RESERVED.fullmatch(name) and name not in allowed:
            raise UserError(f"{SETTINGS_FILE}, call: pdmd sets {name} itself; remove it")


def lora_scale_problem(call: Arguments | None) -> str:
    """Return a message if `call` scales a LoRA, as in {"attention_kwargs": {"scale": 0.5}}, and otherwise "".

    pdmd merges the user's LoRA into the weights, so this scale has no effect on that LoRA. It would scale the student's
    own adapters instead, though no longer once the student is exported.
    """
    for name, value in (call or {}).items():
        if name.endswith("attention_kwargs") and isinstance(value, dict) and value.get("scale", 1) != 1:
            return (
                f"the scale in the call's {name} does not reach a merged LoRA; remove it, and give the LoRA a strength"
            )
    return ""


# A pipeline's defaults


def default_settings(pipeline: Any) -> Settings:
    """Return a pipeline's default settings, which are usually the defaults of its stock call.

    Height, width and frames are then 0, because most pipelines decide them only during a call.

    Pipelines that have a family in pdmd get that family's defaults:

    - Wan takes all its settings from there. They may include a time shift, and a guidance scale for each expert.
    - FLUX.2 klein, Qwen-Image and Z-Image take only the guidance and the steps from there.
    """
    for family in Wan, WanI2V:
        if isinstance(pipeline, family.pipeline_class):
            return replace(family.defaults(pipeline), image=family.first_frames, call={})
    pipeline_class = type(pipeline)
    parameters = call_parameters(pipeline_class)
    image = parameters.get("image")
    needs_image = False
    if image is not None:  # the image is needed if the argument has no default, or if the class's name says so
        needs_image = image.default is image.empty or bool(TAKES_IMAGE.search(pipeline_class.__name__))
    own_sigmas = pipeline.config.get(OWN_SIGMAS) or ()
    settings = Settings(
        domain="open",
        frames=0,
        fps=default_fps(pipeline_class),
        height=0,
        width=0,
        guidance=_default_guidance(pipeline),
        steps=len(own_sigmas) or default_of_argument(pipeline_class, "num_inference_steps") or 50,
        image=needs_image,
        call={},
    )
    for image_family in Flux2Klein, QwenImage, ZImage:
        if isinstance(pipeline, image_family.pipeline_class):
            published = image_family.defaults(pipeline)
            return replace(settings, guidance=published.guidance, steps=published.steps)
    return settings


def _default_guidance(pipeline: Any) -> float:
    """Return the guidance scale that a pipeline uses by default, or 1 if it has none."""
    if guider := getattr(pipeline, "guider", None):
        if not guider.config.get("enabled", True):
            return 1.0
        return float(guider.config.get("guidance_scale", 1.0))
    return GuidanceConvention.of(type(pipeline)).default


def default_of_argument(pipeline_class: Any, name: str | None) -> Any:
    """Return the default value of the stock call's argument `name`.

    Return None if there is no argument or no default.
    """
    parameter = call_parameters(pipeline_class).get(name or "")
    return None if parameter is None or parameter.default is parameter.empty else parameter.default


def fps_in_call(pipeline_class: Any) -> int:
    """Return the default frame rate in the stock call, or 0 if the call has none."""
    return int(default_of_argument(pipeline_class, "frame_rate") or default_of_argument(pipeline_class, "fps") or 0)


def default_fps(pipeline_class: Any) -> int:
    """Return the default frame rate in the stock call, or else the rate in its docstring's example. Images have 1."""
    if not length_argument(pipeline_class):
        return 1
    if fps := fps_in_call(pipeline_class):
        return fps
    example = re.search(r"fps=(\d+)", pipeline_class.__call__.__doc__ or "")
    return int(example[1]) if example else DEFAULT_FPS


def noise_order_of(pipeline_class: Any) -> str:
    """Return the order in which a seed's random numbers fill the generic teacher's latent: AS_PIPELINE or AS_TOKENS.

    The generic teacher draws its noise in the shape of the latents that the scheduler gets. For most pipelines, a seed
    then gives the same noise as in the stock call (AS_PIPELINE). It gives other noise (AS_TOKENS) if the stock call
    draws its noise first and packs it into tokens afterwards, or if it draws other random numbers before the noise.
    """
    if hasattr(pipeline_class, "_pack_latents") or DRAWS_FOR_IMAGE_FIRST.match(pipeline_class.__name__):
        return AS_TOKENS
    return AS_PIPELINE


# Guidance


@dataclass(frozen=True)
class GuidanceConvention:
    """How a class of pipelines takes pdmd's setting `guidance`, the scale w in v_uncond + w (v_cond - v_uncond).

    Most pipelines take w unchanged, as `guidance_scale`. The fields describe the exceptions.
    """

    pipeline_name: str
    #: The argument that gets w: "true_cfg_scale" if there is one, or else "guidance_scale". None if there is neither.
    argument: str | None
    #: The arguments that take a scale for each expert, in order. Wan2.2 has a second, "guidance_scale_2".
    arguments_of_experts: tuple[str, ...]
    #: How much larger w is than the argument. It is 1 for Z-Image and Krea 2, whose guidance_scale=4 is guidance=5.
    offset: float
    #: The w of the argument's default, or 1 if there is none.
    default: float
    #: A pipeline with "true_cfg_scale" may have "guidance_scale" too, as the input of a guidance-distilled network.
    #: This is the default of that input, which a student keeps. It is None for any other pipeline.
    embedded_scale: float | None

    @staticmethod
    def of(pipeline_class: Any) -> GuidanceConvention:
        parameters = call_parameters(pipeline_class)
        argument, embedded_scale = None, None
        if "true_cfg_scale" in parameters:
            argument, embedded_scale = "true_cfg_scale", default_of_argument(pipeline_class, "guidance_scale")
        elif "guidance_scale" in parameters:
            argument = "guidance_scale"
        offset = 1.0 if OFF_AT_ZERO.match(pipeline_class.__name__) else 0.0
        default_scale = default_of_argument(pipeline_class, argument)
        return GuidanceConvention(
            pipeline_name=pipeline_class.__name__,
            argument=argument,
            arguments_of_experts=tuple(name for name in (argument, "guidance_scale_2") if name and name in parameters),
            offset=offset,
            default=default_scale + offset if isinstance(default_scale, int | float) else 1.0,
            embedded_scale=embedded_scale,
        )

    def as_arguments(self, guidance: Guidance) -> Arguments:
        """Return the call's arguments for this guidance. Raises UserError if it has more scales than the call takes."""
        if not isinstance(guidance, Sequence):
            return {self.argument: self._value(guidance)} if self.argument else {}
        if len(guidance) > len(self.arguments_of_experts):
            raise OptionError(f"{self.pipeline_name} does not take {len(guidance)} guidance weights; give one")
        scales = [1.0 if scale in GUIDANCE_OFF else scale for scale in guidance]
        if scales[0] == 1 and max(scales) > 1:  # Wan's pipeline guides no expert unless the first scale is above 1
            scales[0] = math.nextafter(1.0, 2.0)
        return dict(zip(self.arguments_of_experts, scales, strict=False))

    def _value(self, guidance: float) -> float:
        return 0.0 if guidance in GUIDANCE_OFF and self.offset else guidance - self.offset

    def note(self, guidance: float, call: Collection[str]) -> str:
        """Return a note for the user if `guidance` is not the `guidance_scale` that model cards quote, or else "".

        No note is needed if guidance is off, or if the user has set `guidance_scale` among the arguments in `call`.
        """
        if guidance in GUIDANCE_OFF or "guidance_scale" in call:
            return ""
        if self.offset:
            name, scale = self.pipeline_name, self._value(guidance)
            return f"guidance {guidance:g} is {name}'s guidance_scale={scale:g}; add 1 to the value in a card"
        if self.embedded_scale:
            return (
                f"guidance {guidance:g} is the pipeline's true_cfg_scale, and doubles the NFE; its guidance_scale "
                f'stays {self.embedded_scale:g} unless a {SETTINGS_FILE} has "call": {{"guidance_scale": X}}'
            )
        return ""


def stock_parts(pipeline: Any, guidance: float) -> dict[str, Any]:
    """Return the components that must replace the pipeline's own to get this guidance.

    Most pipelines take the scale as an argument, and need none. A pipeline with a `guider` component gets a new guider.
    """
    guider = getattr(pipeline, "guider", None)
    if guider is None:
        return {}
    options = {"enabled": False} if guidance in GUIDANCE_OFF else {"enabled": True, "guidance_scale": guidance}
    with without_logged_warnings():  # diffusers warns that guiders are experimental
        return {"guider": guider.new(**options)}


def with_guidance(settings: Settings, guidance: float) -> Settings:
    """Return the settings with another guidance scale. If that turns guidance off, the negative prompt is dropped."""
    negative_prompt = "" if guidance in GUIDANCE_OFF else settings.negative_prompt
    return replace(settings, guidance=guidance, negative_prompt=negative_prompt)
