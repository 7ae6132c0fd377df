"""A student's model card, and its teacher's name without private paths."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import visible
from pdmd.flow import shift_of, time_grid
from pdmd.io.files import parse_json
from pdmd.io.hub import HUB_ID
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.embeddings import lacks_text_model
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.licence import UNKNOWN, Licence
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.sources.run_layout import STUDENT

#: The first diffusers whose pipelines know `dtype`. Before 0.39 it also samples Z-Image at other noise levels.
DIFFUSERS = "0.40"
#: The keys under which diffusers and transformers record the folder that a part was loaded from.
PATHS = {"_name_or_path", "name_or_path"}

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
{fine_tune}
"""
PIPELINE = """## Load it

{words} First run `{install}`. Then, with diffusers {diffusers} or newer:

    import torch
    from diffusers import {pipeline}
    pipe = {pipeline}.from_pretrained(FOLDER, dtype={dtype}).to("cuda")
    {saved}

The scheduler gives exactly the noise levels above at {steps} steps, and at no other number.
"""
BESIDE = """## Load it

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
#: The sentence about a LoRA student's base, for a base that is on the hub, built in, or neither.
ON_HUB = "These LoRA files fit `{}` on the hub, and no other model."
SHIPPED_BASE = (
    "These LoRA files fit `{}`, which ships with pdmd, and no other model. BASE is the folder `pdmd/sprites/{}`."
)
ELSEWHERE = """**These LoRA files need the model that they were trained on**, called `{}`, here BASE.
Publish it too, or say where it is. If it has moved since the training, name its folder with `--teacher` in pdmd's
commands, or with `pdmd.load_student(FOLDER, teacher=BASE)` in Python."""


def public_name(spec: str) -> str:
    """A teacher's name without its path: its hub id (owner/name), its built-in name, or the name of its folder. `spec`
    is a name that `load_teacher` takes; a path must be absolute."""
    path = Path(spec)
    if spec in SHIPPED or HUB_ID.fullmatch(spec):
        return spec
    if cached := re.search(r"models--([\w.-]+?)--([\w.-]+)[/\\]snapshots", spec):
        return f"{cached[1]}/{cached[2]}"
    for name, folder in SHIPPED.items():
        if path.parts[-2:] == folder.parts[-2:]:
            return name
    return (path.parent if path.name == STUDENT else path).name  # a run's student has the run's name


def stated_name(teacher: Mapping[str, Any]) -> str:
    """The public name of the `teacher` in a student.json. Earlier versions wrote its path alone."""
    return visible(teacher.get("name") or public_name(f"/{teacher.get('path')}"))


def remove_private_path(config: Path) -> None:
    """Remove the private path that a part was loaded from out of its configuration file."""
    content = parse_json(config.read_bytes(), allow_infinity=True)
    if PATHS & content.keys():
        public = {key: value for key, value in content.items() if key not in PATHS}
        config.write_text(json.dumps(public, indent=2) + "\n")


def saved(teacher: PipelineTeacher, call: str) -> list[str]:
    """Lines of code that save the result of `call`, a call of the stock pipeline, as an image or a clip."""
    if teacher.frames == 1:
        return [*_for_clip_skip(teacher), f'{call}.images[0].save("image.png")']
    written = f'export_to_video({call}.frames[0], "clip.mp4", fps={teacher.fps})'
    return ["from diffusers.utils import export_to_video", written]


def _for_clip_skip(teacher: PipelineTeacher) -> list[str]:
    """The line without which Stable Diffusion's pipeline fails on a `clip_skip`, if the call has one."""
    is_needed = teacher.stock_arguments.get("clip_skip") is not None and "text_encoder_2" not in teacher.encoders
    if not (is_needed and lacks_text_model(teacher.pipeline.text_encoder)):
        return []
    return ['vars(pipe.text_encoder)["text_model"] = pipe.text_encoder  # for clip_skip, with transformers 5']


def install(teacher: PipelineTeacher, *packages: str) -> str:
    """The pip command for what the model card's code needs besides torch and diffusers. Without imageio and
    imageio-ffmpeg, diffusers samples a clip and then cannot write it."""
    video_packages = ["ftfy", "imageio", "imageio-ffmpeg"] if teacher.frames > 1 else []
    return " ".join(["pip install transformers accelerate", *packages, *video_packages])


def as_arguments(arguments: Mapping[str, Any]) -> str:
    """Keyword arguments as Python code."""
    return ", ".join(f"{key}={value!r}" for key, value in arguments.items())


def _licence(teacher: PipelineTeacher) -> dict[str, str]:
    """The licence that a student inherits: for the front matter, and in words."""
    licence = teacher.students_licence
    if licence.stated_in:
        name = licence.identifier if licence.name == UNKNOWN else licence.name
        words = f"{name}, as the base's {licence.stated_in} states"
    elif licence.identifier == UNKNOWN:
        words = "unknown: the base model has no model card that states one. Find out before you publish this student"
    else:
        words = f"{licence.identifier}, that of the family's published weights"
    if teacher.fine_tune:
        words += ". The student includes the teacher's own LoRA, whose licence applies too"
    return {"licence": licence.front_matter, "licence_in_words": words}


def card(teacher: PipelineTeacher, student: StudentFile, kind: str, programs: str = "") -> str:
    """A student's model card, as Markdown with front matter.

    `kind` is "pipeline" if the stock pipeline runs the student, "beside" if it has no slots for all experts, or "lora".
    `programs` is Markdown on how other programs load the LoRA files.
    """
    name, grid, bounds = stated_name(student.teacher), student.grid, student.bounds
    on_hub, shipped = HUB_ID.fullmatch(name), SHIPPED.get(name)
    n, image, from_image = len(bounds) + 1, teacher.frames == 1, teacher.first_frames
    inputs = "image=IMAGE, prompt=PROMPT" if from_image else "prompt=PROMPT"
    call = f"pipe({inputs}, {as_arguments({'num_inference_steps': len(grid) - 1, **teacher.stock_arguments})})"
    its_image = "the image to edit" if image else "its first frame"
    is_shifted = np.allclose(time_grid(len(grid) - 1, shift_of(grid)), grid)
    values = {
        **_licence(teacher),
        "diffsynth": DIFFSYNTH if teacher.lora_formats else "",
        "shift_row": f"| time shift | {shift_of(grid):.4g} |\n" if is_shifted else "",
        "spacing": f"a time shift of {shift_of(grid):.4g}" if is_shifted else "the noise levels above",
        "fine_tune": "",
        "base": f'base_model: "{name}"\n' if on_hub else "",  # the hub takes nothing but its own ids
        "needs": (ON_HUB if on_hub else SHIPPED_BASE if shipped else ELSEWHERE).format(name, shipped and shipped.name),
        "tag": f"{'image' if from_image else 'text'}-to-{'image' if image else 'video'}",
        "images": ", images=[IMAGE]" if from_image else "",
        "lora": ", lora" if kind == "lora" else "",
        "steps": len(grid) - 1,
        "name": name,
        "experts": "one network" if n == 1 else f"{n} experts, each for its own noise levels",
        "grid": ", ".join(f"{t:.6g}" for t in grid),
        "bounds": ", ".join(f"{t:.6g}" for t in bounds) or "none",
        "height": teacher.size[0],
        "width": teacher.size[1],
        "frames": "single images" if image else f"{teacher.frames} frames at {teacher.fps} a second",
        "words": "FOLDER is this folder, PROMPT your text" + (f", IMAGE {its_image}." if from_image else "."),
        "saved": "\n    ".join(saved(teacher, call)),
        "pipeline": teacher.pipeline_class.__name__,
        "dtype": teacher.stock_dtype,
        "diffusers": DIFFUSERS,
        "install": install(teacher),
        "programs": programs,
    }
    if teacher.fine_tune:
        files, strength = ", ".join(teacher.fine_tune["files"]), teacher.fine_tune["strength"]
        strengths = ", ".join(f"{x:g}" for x in (strength if isinstance(strength, Sequence) else [strength]))
        values["fine_tune"] = f"| the teacher's own LoRA | {files}, strength {strengths} |\n"
    return (HEAD + {"pipeline": PIPELINE, "beside": BESIDE, "lora": LORA}[kind]).format(**values)


def unconditional_card(student: StudentFile, shape: Sequence[int], folders: Sequence[str], licence: Licence) -> str:
    """The model card for the student of an unconditional U-Net. `shape` is (channels, height, width), `folders` hold
    its experts, and `licence` is its teacher's."""
    name, steps = stated_name(student.teacher), len(student.experts)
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
