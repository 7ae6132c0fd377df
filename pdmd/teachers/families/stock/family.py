"""Makes the teacher's class for a diffusers pipeline that has no model family of its own.

A hand-written family states in class attributes which parts of its pipeline are the denoiser and the text encoders.
`stock_family` reads the same facts from model_index.json. That needs no weights, so an unsuitable pipeline is refused
before anything large is downloaded or loaded.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from pdmd.errors import UserError
from pdmd.io.libraries.requirements import LibraryError, missing_class
from pdmd.teachers.families.stock.arguments import OWN_SIGMAS, default_of_argument
from pdmd.teachers.families.stock.loop import refusal
from pdmd.teachers.families.stock.teacher import StockTeacher
from pdmd.teachers.runtime.embeddings import model_class
from pdmd.teachers.sources.kinds import call_parameters, pipeline_class
from pdmd.teachers.sources.model_files import SETTINGS_FILE
from pdmd.teachers.sources.pipeline_folder import SAFETY_CHECKER, PipelineFolder

#: The names of the parts that denoise.
DENOISER = re.compile(r"unet|transformer")
#: The arguments with which a pipeline lets a language model rewrite each prompt, and the part that is this model.
REWRITES_PROMPTS = {"use_pe": "pe", "enable_prompt_rewrite": "text_encoder"}
GUIDER_CONFIG, MOMENTUM = "guider/guider_config.json", "adaptive_projected_guidance_momentum"


def stock_family(files: PipelineFolder, spec: str, call: Mapping[str, Any]) -> type[StockTeacher]:
    """Return a subclass of StockTeacher whose class attributes name the pipeline's class and its parts.

    `files` describes the pipeline's folder, and `spec` is the model's name for messages. `call` has the user's
    further arguments for the pipeline. Raises UserError if these or the folder show that it cannot be a teacher.
    """
    class_name = files.class_name
    parts = list(files.parts)
    pipeline_type = pipeline_class(class_name)
    if pipeline_type is None:
        raise LibraryError(f"{spec} is a {class_name}, {missing_class('diffusers')}")
    denoisers = [part for part in parts if DENOISER.search(part)]
    if problem := _problem(pipeline_type, parts, denoisers) or _problem_of_settings(pipeline_type, files, call):
        raise refusal(spec, class_name, problem)

    encoders = []
    for part, (library, model) in files.parts.items():
        if library == "transformers" and model_class(model):
            encoders.append(part)
    has_optional_checker = SAFETY_CHECKER in parts and SAFETY_CHECKER in pipeline_type._optional_components
    unused = [SAFETY_CHECKER] if has_optional_checker else []
    # Any remaining part, such as the autoencoder, may affect the conditions that are cached for the prompts.
    conditioning_parts = [part for part in parts if part not in (*denoisers, *encoders, *unused, "scheduler")]
    _refuse_pickles(files, [part for part in parts if part not in unused])

    class_attributes = {
        "pipeline_class": pipeline_type,
        "denoiser": denoisers[0],
        "encoders": tuple(encoders),
        "conditioning_parts": tuple(conditioning_parts),
        "unused_parts": tuple(unused),
    }
    return type(StockTeacher.__name__, (StockTeacher,), class_attributes)


def check_guiders(files: PipelineFolder, spec: str) -> None:
    """Raise UserError if a student cannot learn the guidance of a pipeline's guiders. Without guidance, it trains."""
    if "ocr_guider" in files.parts:  # HunyuanImage
        reason = "it chooses between two guiders for each prompt; distil its guidance-distilled version, which has none"
        raise refusal(spec, files.class_name, reason)
    if files.config(GUIDER_CONFIG).get(MOMENTUM):
        reason = f"its guidance depends on the earlier steps; set {MOMENTUM} to null in its {GUIDER_CONFIG}"
        raise refusal(spec, files.class_name, reason)


def _problem(pipeline_type: Any, parts: Sequence[str], denoisers: Sequence[str]) -> str:
    """Return why a pipeline with these parts cannot be a teacher, or "" if nothing shows that yet."""
    parameters = call_parameters(pipeline_type)
    if "prompt" not in parameters:
        return "it takes no prompt"
    if "strength" in parameters:
        return "it starts from a noisy copy of an image; distil the text-to-image pipeline of the same model"
    if "Audio" in pipeline_type.__name__ or any("audio" in part or "vocoder" in part for part in parts):
        return "it makes sound"
    if "ar_step" in parameters or "num_latent_frames_per_chunk" in parameters:
        return "it denoises a clip piece by piece, and a student makes the whole clip at once"
    if "vision_language_encoder" in parts:  # GLM-Image
        return "a language model draws random tokens for each of its samples"
    if pipeline_type.__name__ == "DreamLitePipeline":
        return "it takes two passes for a step even without guidance, and a student takes one"
    if "motion_adapter" in parts:  # AnimateDiff
        return "its denoiser is put together from a U-Net and a motion adapter"
    if any("controlnet" in part or "adapter" in part for part in parts):
        return "it has a ControlNet or an adapter; distil its base model"
    if list(denoisers) not in (["unet"], ["transformer"]):
        return f"it needs one U-Net or transformer, and has {', '.join(denoisers) or 'none'}"
    if "scheduler" not in parts or "vae" not in parts:
        return "it has no scheduler or no autoencoder"
    return ""


def _problem_of_settings(pipeline_type: Any, files: PipelineFolder, call: Mapping[str, Any]) -> str:
    """Return which setting keeps a pipeline from being a teacher, and how to change it; "" if there is none."""
    for argument, part in REWRITES_PROMPTS.items():
        if part in files.parts and call.get(argument, default_of_argument(pipeline_type, argument)):
            setting = f'"call": {{"{argument}": false}}'
            return f"a language model rewrites its prompts; turn that off with {setting} in a {SETTINGS_FILE}"
    if files.options.get(OWN_SIGMAS):
        return f"the {OWN_SIGMAS} in its model_index.json would fix its student's steps too; remove that entry"
    return ""


def _refuse_pickles(files: PipelineFolder, parts: Sequence[str]) -> None:
    """Raise UserError if a part has its weights only as pickles, as old Stable Diffusion models do.

    A student would pass these files on to its users.
    """
    for part in parts:
        if any(file.endswith(".bin") for file in files.weights_of(part)):
            raise UserError(
                f"{files.path / part} has its weights only as .bin files; if you trust them, load the pipeline with "
                "diffusers and write it again with save_pretrained"
            )
