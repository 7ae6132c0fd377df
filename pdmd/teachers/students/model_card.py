"""Writes a student's model card: the README.md that says what the student is, and has code to sample it.

`card` joins two of the templates below, HEAD and the instructions for the way in which the student is stored, and fills
in their fields. "Experts" are the student's networks, and the "stock pipeline" is diffusers' unmodified class. The
student's "base" is the model that it was distilled from, which the argument `teacher` describes.
"""

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import visible
from pdmd.flow import shift_of, time_grid
from pdmd.io.network.hub import HUB_ID
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.optional_inputs import empty_inputs
from pdmd.teachers.runtime.embeddings import lacks_text_model
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.kinds import length_argument
from pdmd.teachers.sources.licence import UNKNOWN, Licence
from pdmd.teachers.sources.model_files import MERGED, StudentFile
from pdmd.teachers.sources.run_layout import STUDENT
from pdmd.teachers.students.comfyui_models import comfyui_model

#: The version of diffusers that the card's code needs. It is the first whose pipelines take the argument `dtype`.
#: Versions before 0.39 also sample Z-Image at other noise levels.
DIFFUSERS = "0.40"

#: The beginning of the card for a pipeline's student. PIPELINE, MANY_EXPERTS or LORA follows it. `card` fills in the
#: fields in braces. Words in capitals, such as FOLDER, stay for the reader to replace, and {words} explains them.
HEAD = """---
{licence}{base}library_name: diffusers
pipeline_tag: {tag}
tags: [few-step, distribution-matching, pdmd{lora}]
---

# A {steps}-step student of {name}

Distilled with pdmd, by {experts}. Sample without guidance.

| | |
|---|---|
| noise levels | {grid} |
{shift_row}| boundaries between experts | {bounds} |
| size | {height} x {width}, {frames} |
| licence | {licence_in_words} |
{empty_inputs}{fine_tune}
"""
PIPELINE = """## Load it

{words} First run `{install}`. Then, with diffusers {diffusers} or newer:

    import torch
    from diffusers import {pipeline}
    pipe = {pipeline}.from_pretrained(FOLDER, dtype={dtype}).to("cuda")
    {saved}

The scheduler gives exactly the noise levels above at {steps} steps, and at no other number.
{rounding}{further_lora}"""
FURTHER_LORA = """
### Add a LoRA, such as a style

In pdmd, add `--lora FILE`. In diffusers, run these lines before you call the pipeline. {words}

{code}
"""
ROUNDING = """
The code loads float32, because a cast to bfloat16 can round away much of the student's small changes. To run it in
bfloat16, use the folder that `pdmd export FOLDER DIR --dtype bfloat16` writes, which preserves the changes.
"""
MANY_EXPERTS = """## Load it

The stock pipeline has no place for all experts: diffusers loads the first alone and makes wrong samples with it. This
routes each step to its expert, by `student.json`. {words}

    from pdmd.sample import load_model
    pixels = load_model(FOLDER).generate([PROMPT], seeds=[0]{images})  # uint8 (n, frames, H, W, 3)
"""
LORA = """## Load it

{needs}

Whatever the program: {steps} steps by Euler's method, {spacing}, a strength of 1, no guidance.
{words}
{programs}
### pdmd

One copy of the base serves all experts:

    from pdmd.sample import load_model
    pixels = load_model(FOLDER).generate([PROMPT], seeds=[0]{images})  # uint8 (n, frames, H, W, 3)

### Others

A folder `expert_K_peft` is for PEFT.{diffsynth} The files' metadata has the steps of each expert.
"""
DIFFSYNTH = """ DiffSynth-Studio reads `expert_K_comfyui.safetensors`, or if it is there,
`expert_K_diffsynth.safetensors`."""
#: The card for the student of an unconditional U-Net. Its `usage` is ONE_UNET or SEVERAL_UNETS.
UNCONDITIONAL = """---
{licence}{base}library_name: diffusers
pipeline_tag: unconditional-image-generation
tags: [few-step, pdmd]
---

# A {steps}-step student of {name}

Distilled with pdmd. It makes images of {height} x {width} pixels without a prompt, and has its teacher's licence. Its
noise levels are {grid}.

## Load it

{usage}"""
ONE_UNET = """FOLDER is this folder. The student works with exactly {steps} steps, and with no other number.

    from diffusers import DDIMPipeline
    pipe = DDIMPipeline.from_pretrained(FOLDER)
    pipe(num_inference_steps={steps}).images[0].save("image.png")
"""
SEVERAL_UNETS = """The student has several U-Nets, and each makes some of its steps. diffusers' pipeline loads only the
first and makes wrong samples with it, so run the steps yourself. FOLDER is this folder.

    import torch
    from diffusers import DDIMScheduler, UNet2DModel
    scheduler = DDIMScheduler.from_pretrained(FOLDER, subfolder="scheduler")
    scheduler.set_timesteps({steps})
    unets = [UNet2DModel.from_pretrained(FOLDER, subfolder=name) for name in {folders}]
    x = torch.randn({shape})
    with torch.no_grad():
        for t, expert in zip(scheduler.timesteps, {experts}):
            x = scheduler.step(unets[expert](x, t).sample, t, x).prev_sample
    image = (x / 2 + 0.5).clamp(0, 1)
"""
#: The field `needs` of LORA: the sentence about the student's base, which is on the hub, built in, or neither.
ON_HUB = "These LoRA files fit `{}` on the hub, and no other model."
SHIPPED_BASE = (
    "These LoRA files fit `{}`, which ships with pdmd, and no other model. BASE is the folder `pdmd/sprites/{}`."
)
ELSEWHERE = """**These LoRA files need the model that they were trained on**, called `{}`, here BASE.
Publish it too, or say where it is. Unless it lies beside this folder, name its folder with `--teacher` in pdmd's
commands, or with `pdmd.load_student(FOLDER, teacher=BASE)` in Python."""


def card(teacher: PipelineTeacher, student: StudentFile, kind: str, programs: str = "", dtype: str = "float32") -> str:
    """Return the model card for the student of a pipeline, as Markdown with front matter.

    `kind` says how the student is stored:

    - "pipeline": as a folder that the stock pipeline runs, with the experts' weights in `dtype`;
    - "beside": as such a folder, but with more experts than the stock pipeline can load, so that only pdmd runs it;
    - "lora": as LoRA files. `programs` is then Markdown on how to load them in other software, such as ComfyUI.
    """
    needs_float32 = dtype == "float32" and bool(student.teacher.get(MERGED))
    comfyui = comfyui_model(teacher)
    fields = {
        **_base_fields(student),
        **_schedule_fields(student),
        **_licence_fields(teacher),
        **_sample_fields(teacher),
        **_code_fields(teacher, student),
        "empty_inputs": _empty_inputs_row(teacher),
        "fine_tune": _fine_tune_row(teacher),
        "lora": ", lora" if kind == "lora" else "",
        "diffsynth": DIFFSYNTH if comfyui and comfyui.diffsynth else "",
        "programs": programs,
        "further_lora": further_lora_section(teacher, student.expert_count) if kind == "pipeline" else "",
        "dtype": "torch.float32" if needs_float32 else teacher.stock_dtype,
        "rounding": ROUNDING if needs_float32 else "",
    }
    usage = {"pipeline": PIPELINE, "beside": MANY_EXPERTS, "lora": LORA}[kind]
    return (HEAD + usage).format(**fields)


def _base_fields(student: StudentFile) -> dict[str, str]:
    """Return the templates' fields that name the student's base."""
    name = stated_name(student.teacher)
    front_matter = ""  # the hub accepts only its own ids as `base_model`
    if HUB_ID.fullmatch(name):
        front_matter = f'base_model: "{name}"\n'
        needs = ON_HUB.format(name)
    elif name in SHIPPED:
        needs = SHIPPED_BASE.format(name, SHIPPED[name].name)
    else:
        needs = ELSEWHERE.format(name)
    return {"name": name, "base": front_matter, "needs": needs}


def _schedule_fields(student: StudentFile) -> dict[str, Any]:
    """Return the templates' fields for the student's steps, noise levels and experts."""
    grid, bounds = student.grid, student.bounds
    steps = len(grid) - 1
    shift = shift_of(grid)
    shift_gives_grid = np.allclose(time_grid(steps, shift), grid)
    return {
        "steps": steps,
        "grid": ", ".join(f"{t:.6g}" for t in grid),
        "shift_row": f"| time shift | {shift:.4g} |\n" if shift_gives_grid else "",
        "spacing": f"a time shift of {shift:.4g}" if shift_gives_grid else "the noise levels above",
        "experts": f"{len(bounds) + 1} experts, each for its own noise levels" if bounds else "one network",
        "bounds": ", ".join(f"{t:.6g}" for t in bounds) or "none",
    }


def _licence_fields(teacher: PipelineTeacher) -> dict[str, str]:
    """Return the templates' fields for the licence that a student inherits: as front matter, and in words."""
    licence = teacher.students_licence
    if licence.stated_in:
        name = licence.identifier if licence.name == UNKNOWN else licence.name
        words = f"{name}, as the base's {licence.stated_in} states"
    elif licence.identifier == UNKNOWN:
        words = "unknown: the base model has no model card that states one. Find out before you publish this student"
    else:
        words = f"{licence.identifier}, that of the family's published weights"
    if teacher.fine_tune:  # the user has merged LoRA files into the teacher
        words += ". The student includes the teacher's own LoRA, whose licence applies too"
    return {"licence": licence.front_matter, "licence_in_words": words}


def _sample_fields(teacher: PipelineTeacher) -> dict[str, Any]:
    """Return the templates' fields for what the student makes: the hub's tag for its task, and the samples' size."""
    makes_images = teacher.frames == 1
    task_input = "image" if teacher.first_frames else "text"  # `first_frames`: each prompt comes with an image
    task_output = "image" if makes_images else "video"
    return {
        "tag": f"{task_input}-to-{task_output}",
        "height": teacher.size[0],
        "width": teacher.size[1],
        "frames": "single images" if makes_images else f"{teacher.frames} frames at {teacher.fps} a second",
    }


def _code_fields(teacher: PipelineTeacher, student: StudentFile) -> dict[str, str]:
    """Return the templates' fields for the example code, and for the sentence that explains its placeholders."""
    if teacher.first_frames:
        inputs = "image=IMAGE, prompt=PROMPT"
        what_image_is = "the image to edit" if teacher.frames == 1 else "its first frame"
        placeholders = f"FOLDER is this folder, PROMPT your text, IMAGE {what_image_is}."
    else:
        inputs = "prompt=PROMPT"
        placeholders = "FOLDER is this folder, PROMPT your text."
    arguments = as_arguments({"num_inference_steps": len(student.grid) - 1, **teacher.stock_arguments})
    return {
        "words": placeholders,
        "images": ", images=[IMAGE]" if teacher.first_frames else "",
        "saved": "\n    ".join(saving_code(teacher, f"{inputs}, {arguments}")),
        "pipeline": teacher.pipeline_class.__name__,
        "diffusers": DIFFUSERS,
        "install": pip_command(teacher),
    }


def _empty_inputs_row(teacher: PipelineTeacher) -> str:
    """Return the table's row for the pipeline's inputs that the student has never seen; empty if there are none."""
    names = ", ".join(f"`{name}`" for name in empty_inputs(teacher))
    return f"| optional inputs that stayed empty in training | {names} |\n" if names else ""


def _fine_tune_row(teacher: PipelineTeacher) -> str:
    """Return the table's row for the LoRA files that the user merged into the teacher; empty if there are none."""
    if not teacher.fine_tune:
        return ""
    files = ", ".join(teacher.fine_tune["files"])
    strength = teacher.fine_tune["strength"]
    strengths = strength if isinstance(strength, Sequence) else [strength]
    strengths_in_words = ", ".join(f"{x:g}" for x in strengths)
    merged = f"{files}, strength {strengths_in_words}, on top of a file's own scale (alpha / rank)"
    return f"| the teacher's own LoRA, included: do not apply it again | {merged} |\n"


def unconditional_card(student: StudentFile, shape: Sequence[int], folders: Sequence[str], licence: Licence) -> str:
    """Return the model card for the student of an unconditional U-Net.

    `shape` is (channels, height, width), `folders` are the subfolders of its experts, and `licence` is its teacher's.
    """
    name, steps = stated_name(student.teacher), len(student.experts)  # `experts` has each step's expert, as an index
    usage = ONE_UNET if student.expert_count == 1 else SEVERAL_UNETS
    return UNCONDITIONAL.format(
        licence=licence.front_matter if licence.stated_in else "",
        base=f'base_model: "{name}"\n' if HUB_ID.fullmatch(name) else "",
        name=name,
        steps=steps,
        height=shape[1],
        width=shape[2],
        grid=", ".join(f"{t:.4g}" for t in student.grid),
        usage=usage.format(steps=steps, shape=(1, *shape), folders=json.dumps(folders), experts=student.experts),
    )


# Names without the user's private paths


def public_name(spec: str) -> str:
    """Return a teacher's name without its path: its hub id (owner/name), its built-in name, or the name of its folder.

    `spec` is a name that `load_teacher` takes. If it is a path, it must be absolute.
    """
    path = Path(spec)
    if spec in SHIPPED or HUB_ID.fullmatch(spec):
        return spec
    # A folder in the hub's cache has the hub id in its path.
    if cached := re.search(r"models--([\w.-]+?)--([\w.-]+)[/\\]snapshots", spec):
        return f"{cached[1]}/{cached[2]}"
    for name, folder in SHIPPED.items():  # a built-in teacher, wherever pdmd was installed
        if path.parts[-2:] == folder.parts[-2:]:
            return name
    return (path.parent if path.name == STUDENT else path).name  # a run's student has the run's name


def stated_name(teacher: Mapping[str, Any]) -> str:
    """Return the public name of the `teacher` in a student.json. Without a name, it comes from the path."""
    return visible(teacher.get("name") or public_name(f"/{teacher.get('path')}"))


# Pieces of the card's instructions, which other_programs.py uses too


def holds_all_experts(teacher: PipelineTeacher, student: StudentFile) -> bool:
    """Return whether the stock pipeline has a place for each of the student's experts."""
    parts = teacher.student_parts([teacher.experts[0]] * student.expert_count, student.bounds)
    return all(parts.get(name) is not None for name in teacher.expert_names(student.expert_count))


def saving_code(teacher: PipelineTeacher, arguments: str) -> list[str]:
    """Return lines of code that call the stock pipeline with these `arguments`, and save the image or the clip."""
    call = f"pipe({arguments})"
    if teacher.frames == 1 and length_argument(teacher.pipeline_class):  # a video pipeline makes a clip of one frame
        return [f'pipe({arguments}, output_type="pil").frames[0][0].save("image.png")']
    if teacher.frames == 1:
        return [*_clip_skip_workaround(teacher), f'{call}.images[0].save("image.png")']
    return [
        "from diffusers.utils import export_to_video",
        f'export_to_video({call}.frames[0], "clip.mp4", fps={teacher.fps})',
    ]


def _clip_skip_workaround(teacher: PipelineTeacher) -> list[str]:
    """Return a line of code that makes `clip_skip` work in Stable Diffusion's pipeline, or no line if none is needed.

    For `clip_skip`, that pipeline reads `text_encoder.text_model`, an attribute that transformers 5 may lack. Pipelines
    with a second text encoder need no workaround.
    """
    is_needed = teacher.stock_arguments.get("clip_skip") is not None and "text_encoder_2" not in teacher.encoders
    if not (is_needed and lacks_text_model(teacher.pipeline.text_encoder)):
        return []
    return ['vars(pipe.text_encoder)["text_model"] = pipe.text_encoder  # for clip_skip, with transformers 5']


def pip_command(teacher: PipelineTeacher, *packages: str) -> str:
    """Return the pip command for what the card's code needs besides torch and diffusers, with further `packages`.

    Without imageio and imageio-ffmpeg, diffusers would sample a clip and then fail to write it.
    """
    video_packages = ["ftfy"] if length_argument(teacher.pipeline_class) else []
    if teacher.frames > 1:
        video_packages += ["imageio", "imageio-ffmpeg"]
    return " ".join(["pip install transformers accelerate", *packages, *video_packages])


def as_arguments(arguments: Mapping[str, Any]) -> str:
    """Return keyword arguments as Python code, such as "height=480, width=832"."""
    return ", ".join(f"{key}={value!r}" for key, value in arguments.items())


def further_lora_section(teacher: PipelineTeacher, transformers: int, activation: Sequence[str] = ()) -> str:
    """Return the card's section on adding a LoRA in diffusers; empty if the pipeline loads no LoRAs.

    `activation` has the lines of code that turn the LoRA on together with the student's own adapters.
    """
    if not hasattr(teacher.pipeline_class, "load_lora_weights"):
        return ""
    words = "LORA is your file."
    lines = ['pipe.load_lora_weights(LORA, adapter_name="style")']
    if transformers > 1:
        words += " LORA_2 is the file for low noise if the LoRA is a pair, and otherwise the same file."
        lines.append('pipe.load_lora_weights(LORA_2, adapter_name="style_2", load_into_transformer_2=True)')
    return FURTHER_LORA.format(words=words, code="\n".join(f"    {line}" for line in (*lines, *activation)))
