"""Decides what ComfyUI gets of a LoRA student, and writes the model card's section on it.

ComfyUI skips the layers that it does not know, and shows no error. So a LoRA file is written for it only if it loads
all of that file, and a workflow only if it gives the student's samples. `comfyui_support` decides both.

ComfyUI reads no diffusers folder. It needs the "base", the model that the LoRAs fit, as single files, and such files
exist only for published models. For any other base, the card tells the user how to make them.

The argument `teacher` is the base, and `teacher.merged` has the changes of any LoRA that the user had merged into it.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import torch
from diffusers import DDIMScheduler

from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.lora import FineTune
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.students.comfyui_models import PUBLISHED_FILES, ComfyUIModel, comfyui_model
from pdmd.teachers.students.model_card import stated_name

WORKFLOW = """\
Copy the files `expert_K_comfyui.safetensors` into `models/loras`, and drag `comfyui.json` into the window. Write a
prompt and press Run.
"""
AVOID_UNSCALED = """\
The workflow loads the base from {files}. Avoid a base in FP8 without scales, on which other few-step LoRAs are known to
draw a grid.
"""
NO_SUCH_FILE = """\
**The workflow needs the base as {files}, which this folder does not have.** ComfyUI takes a model as a single file in
its original format. If the base is published in that format, choose its file in the node "Base model".
"""
CONVERT_YOURSELF = "Otherwise convert the base with another tool, because pdmd cannot convert this one.\n"
CONVERSION = """\
Otherwise convert BASE with this program, and move what it writes into `models/diffusion_models`:

    from pathlib import Path
    from safetensors.torch import load_file, save_file
    renames = {renames}
    for part, file in {files_by_part}.items():
        weights = dict()
        for shard in Path(BASE, part).glob("*.safetensors"):
            for name, weight in load_file(shard).items():
                for old, new in renames.items():
                    name = name.replace(old, new)
                weights[name] = weight
        save_file(weights, file)
"""
#: The layers of a CLIP text encoder that diffusers and ComfyUI load a LoRA into.
CLIP_LAYER = re.compile(r"text_model\.encoder\..+\.([qkv]_proj|out_proj|fc1|fc2)")
#: The arguments of a pipeline's call that set its guidance or its teacher's steps. A student's workflow needs none of
#: them, except for the `guidance_scale` that FLUX.1 and HunyuanVideo take as an input.
TEACHERS_ARGUMENT = re.compile(r"guidance_.*|negative_.*|cfg_.*|sigmas|eta")
#: The noise schedule that ComfyUI assumes for Stable Diffusion.
SD_SCHEDULE = {"beta_start": 0.00085, "beta_end": 0.012, "beta_schedule": "scaled_linear"}


@dataclass(frozen=True)
class ComfyUISupport:
    """What ComfyUI gets of a student.

    model     the student's model; None if ComfyUI gets no LoRA files
    obstacle  why it gets no workflow, or no files at all; empty if it gets both
    """

    model: ComfyUIModel | None
    obstacle: str = ""

    @property
    def caveat(self) -> str:
        """The sentence for the screen and the model card, if there is an obstacle."""
        missing = "LoRA files for ComfyUI, but no workflow" if self.model else "no files for ComfyUI"
        return f"there are {missing}, because {self.obstacle}"


def comfyui_support(teacher: PipelineTeacher, student: StudentFile) -> ComfyUISupport:
    """Decide whether a LoRA student gets LoRA files and a workflow for ComfyUI."""
    model = comfyui_model(teacher)
    if model is None:
        return ComfyUISupport(None, f"pdmd does not know its names for the layers of {teacher.pipeline_class.__name__}")
    for fine_tune in teacher.merged:
        if part := _part_left_out(model, fine_tune):
            return ComfyUISupport(None, f"it would leave out what the teacher's own LoRA changes in {part}")
    return ComfyUISupport(model, _obstacle_to_workflow(model, teacher, student))


def _part_left_out(model: ComfyUIModel, fine_tune: FineTune) -> str:
    """Return in words a part of the model in which ComfyUI would skip a LoRA's changes; empty if there is none."""
    # ComfyUI patches only modules without submodules (`_load_list` in its ModelPatcher). So it misses a parameter that
    # belongs to a whole block, such as a scale-shift table.
    for name in fine_tune.dense:
        if not name.endswith((".weight", ".bias")):
            return name
    for encoder, change in fine_tune.encoders.items():
        if encoder not in model.clip_encoders or not has_only_clip_factors(change):
            return encoder
    return ""


def has_only_clip_factors(change: FineTune) -> bool:
    """Return whether the change of a text encoder consists of low-rank factors for CLIP_LAYERs."""
    return not change.dense and all(CLIP_LAYER.fullmatch(layer) for layer in change.factors)


def _obstacle_to_workflow(model: ComfyUIModel, teacher: PipelineTeacher, student: StudentFile) -> str:
    """Return why a workflow would not give the student's samples; empty if it would."""
    if stated_name(student.teacher) in SHIPPED:
        return "ComfyUI does not have pdmd's built-in teachers"
    if teacher.first_frames and not model.image_latent:
        return "pdmd has no workflow for editing images"
    for argument in teacher.settings.call or {}:
        if argument not in model.arguments and not TEACHERS_ARGUMENT.fullmatch(argument):
            return f"its nodes do not follow the teacher's {argument}"
    scheduler = teacher.scheduler(student.grid)
    if isinstance(scheduler, DDIMScheduler) and diffusion_sampling(scheduler) is None:
        return "its nodes do not have the teacher's noise schedule"
    return ""


def diffusion_sampling(scheduler: DDIMScheduler) -> dict[str, Any] | None:
    """Return the inputs with which the node ModelSamplingDiscrete has this noise schedule; None if there are none."""
    sampling = {"epsilon": "eps", "v_prediction": "v_prediction", "sample": "x0"}[scheduler.config.prediction_type]
    signal = scheduler.alphas_cumprod  # a student's schedule may lack the last timesteps
    for zero_snr in False, True:
        known_signal = DDIMScheduler(**SD_SCHEDULE, rescale_betas_zero_snr=zero_snr).alphas_cumprod
        if len(signal) <= len(known_signal) and torch.allclose(signal, known_signal[: len(signal)], atol=1e-5):
            return {"sampling": sampling, "zsnr": zero_snr}
    return None


def published_files(base_name: str) -> Sequence[str]:
    """Return ComfyUI's file for each network of a published model, or the base's own single file; otherwise nothing."""
    name = base_name.rpartition("/")[2]  # without the owner
    return [name] if name.endswith(".safetensors") else PUBLISHED_FILES.get(name, ())


def base_files(teacher: PipelineTeacher, base_name: str) -> Sequence[str]:
    """Return the file that the workflow loads for each of the base's networks."""
    name = base_name.rpartition("/")[2]
    return published_files(base_name) or [f"{name}_{k + 1}.safetensors" for k in range(len(teacher.experts))]


def comfyui_section(support: ComfyUISupport, teacher: PipelineTeacher, base_name: str, has_plain_weights: bool) -> str:
    """Return the model card's section on ComfyUI.

    Renaming the weights converts the base only if it `has_plain_weights`: neither quantised weights, nor LoRA files.
    """
    heading = "\n### ComfyUI\n\n"
    if support.obstacle:
        return f"{heading}In this folder, {support.caveat}.\n"
    assert support.model
    files = base_files(teacher, base_name)
    listed = " and ".join(f"`{file}`" for file in files)
    renames = support.model.base_names
    if published_files(base_name):
        advice = AVOID_UNSCALED.format(files=listed)
    elif renames is None or not has_plain_weights:
        advice = NO_SUCH_FILE.format(files=listed) + CONVERT_YOURSELF
    else:
        files_by_part = dict(zip(teacher.expert_names(len(files)), files, strict=True))
        conversion = CONVERSION.format(renames=dict(renames), files_by_part=files_by_part)
        advice = NO_SUCH_FILE.format(files=listed) + conversion
    return f"{heading}{WORKFLOW}\n{advice}"
