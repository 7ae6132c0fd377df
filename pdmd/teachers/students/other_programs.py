"""How other programs sample a LoRA student as pdmd does: the files that they open, and what the model card says."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from pdmd.flow import shift_of
from pdmd.io.hub import HUB_ID, split
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.stock.teacher import StockTeacher
from pdmd.teachers.runtime.lora import FineTune
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.kinds import call_parameters
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.sources.published import PUBLISHED
from pdmd.teachers.students.model_card import DIFFUSERS, as_arguments, install, saved, stated_name

COMFYUI = """
### ComfyUI

Copy the files `expert_K_comfyui.safetensors` into `models/loras`, and drag `comfyui.json` into the window. Write a
prompt and press Run.
"""
#: ComfyUI patches the parameters of a module only if that has no modules of its own: `_load_list` in its ModelPatcher.
TABLES = """It leaves out what the teacher's own LoRA changes in tables of scales and shifts, so its samples differ from
pdmd's.
"""
#: ComfyUI's nodes that put a first frame into the latent, or pass it to the transformer as extra channels.
IN_PLACE_OF_NOISE, BESIDE_NOISE = "Wan22ImageToVideoLatent", "WanImageToVideo"
STOCK = """
### diffusers

First run `{1}`. Then, with diffusers {0} or newer:

{2}
"""
MERGE = """
### diffusers

It has no place for these files, because {}.
`pdmd export FOLDER DIR --format diffusers` merges them into the base.
"""
#: The key in a student's record of its teacher which says that the base's weights are stored with scales.
SCALED = "scaled_weights"
#: The layers of a text encoder that diffusers loads a LoRA into.
CLIP_LAYER = re.compile(r"text_model\.encoder\..+\.([qkv]_proj|out_proj|fc1|fc2)")
#: ComfyUI's workflow loads a LoRA only into the denoiser, and so does LightX2V.
ENCODERS = """ComfyUI's workflow and LightX2V leave out what the teacher's own LoRA changes in the text encoder, so
their samples differ from pdmd's.
"""
LIGHTX2V = """
### LightX2V

In this folder. BASE is the folder of {2}:

    python -m lightx2v.infer --model_cls {0} --task {1} --model_path BASE --config_json lightx2v.json \\
        --prompt PROMPT --save_result_path clip.mp4
"""
NO_LIGHTX2V = "LightX2V cannot run this student, because it needs exactly one expert on each transformer of the base"


def other_programs(teacher: PipelineTeacher, student: StudentFile, on: Sequence[int]) -> tuple[dict[str, Any], str]:
    """The files for other programs (name -> JSON content), and Markdown that explains how to use them. `on` has the
    index of each expert's base transformer."""
    files, name = dict[str, Any](), stated_name(student.teacher)
    text = _for_diffusers(teacher, name, student, on)
    if name not in SHIPPED and teacher.comfyui:  # other programs do not have the built-in teachers
        files["comfyui.json"] = workflow(teacher, name, student, on)
        tables = any(_changes_tables(tuned) for tuned in teacher.merged)
        encoders = any(tuned.encoders for tuned in teacher.merged)
        text = COMFYUI + TABLES * tables + ENCODERS * encoders + text
        if teacher.in_lightx2v and one_expert_each(teacher, on):
            files["lightx2v.json"] = _lightx2v(teacher, student)
            kind = "wan2.1_distill" if len(on) == 1 else "wan2.2_moe_distill"
            task = "i2v --image_path IMAGE" if teacher.first_frames else "t2v"
            text += LIGHTX2V.format(kind, task, _original_name(name))
        elif teacher.in_lightx2v:
            text += f"\n### LightX2V\n\n{NO_LIGHTX2V}.\n"
    first_steps = [student.experts.index(k) + 1 for k in range(student.expert_count)]  # counted from 1
    changes = "".join(f"Expert {k} takes over at step {step}.\n" for k, step in enumerate(first_steps, 1) if step > 1)
    return files, changes + text


def _changes_tables(fine_tune: FineTune) -> bool:
    """Whether the teacher's own LoRA changes a scale-shift table."""
    return any("scale_shift_table" in name for name in fine_tune.others)


def _original_name(name: str) -> str:
    """The name of the base's original release, before its conversion to the diffusers format."""
    return f"`{name.removesuffix('-Diffusers')}`" if HUB_ID.fullmatch(name) else "the base as its makers published it"


def one_expert_each(teacher: PipelineTeacher, on: Sequence[int]) -> bool:
    """Whether each of the teacher's transformers carries exactly one expert, in order."""
    return list(on) == list(range(len(teacher.experts)))


def obstacle_in_diffusers(teacher: PipelineTeacher, student: StudentFile, on: Sequence[int]) -> str:
    """Why the stock pipeline would not be the student after loading its LoRA files; empty if it would be."""
    kind = teacher.pipeline_class
    if not hasattr(kind, "load_lora_weights"):
        return f"{kind.__name__} loads no LoRA files"
    if len(teacher.experts) > 1 and not one_expert_each(teacher, on):
        return "the base's transformers do not carry one expert each"
    if teacher.source.student and teacher.source.student.lora:
        return "their base is a LoRA student itself"
    if student.teacher.get(SCALED):
        return "it drops the scales of the base's weights"
    for tuned in teacher.merged:
        if tuned.others:
            return "the teacher's own LoRA changes more than low-rank factors hold"
        for name, change in tuned.encoders.items():
            is_loadable = name in kind._lora_loadable_modules and all(map(CLIP_LAYER.fullmatch, change.factors))
            if change.others or not is_loadable:
                return f"it would leave out changes of {name} by the teacher's own LoRA"
    return ""


def _for_diffusers(teacher: PipelineTeacher, name: str, student: StudentFile, on: Sequence[int]) -> str:
    """Lines that sample the student with the stock pipeline."""
    if obstacle := obstacle_in_diffusers(teacher, student, on):
        return MERGE.format(obstacle)
    kind, scheduler = teacher.pipeline_class.__name__, teacher.scheduler(student.grid)
    base = repr(name) if HUB_ID.fullmatch(name) else "BASE"
    if student.teacher_pin:
        base += f", revision={split(student.teacher_pin)[1]!r}"
    load = "from_single_file" if name.endswith(".safetensors") else "from_pretrained"
    lines = [
        "import torch",
        f"from diffusers import {type(scheduler).__name__}, {kind}",
        f"pipe = {kind}.{load}({base}, dtype={teacher.stock_dtype})",
        f"pipe.scheduler = {_scheduler_code(teacher, scheduler)}",
    ]
    if getattr(teacher.pipeline, "guider", None):
        lines.append("pipe.guider = pipe.guider.new(enabled=False)")
    for k, transformer in enumerate(on, 1):
        where = ", load_into_transformer_2=True" if transformer else ""
        file = f'weight_name="expert_{k}.safetensors", adapter_name="expert_{k}"'
        lines.append(f"pipe.load_lora_weights(FOLDER, {file}{where})")
    switching, callback = _switching_code(teacher, student)
    image = "image=IMAGE, " if teacher.first_frames else ""
    arguments = as_arguments({"num_inference_steps": len(student.experts), **teacher.stock_arguments})
    lines += [*switching, 'pipe.to("cuda")', *saved(teacher, f"pipe({image}prompt=PROMPT, {arguments}{callback})")]
    return STOCK.format(DIFFUSERS, install(teacher, "peft"), "\n".join(f"    {line}" for line in lines))


def _scheduler_code(teacher: PipelineTeacher, scheduler: Any) -> str:
    """An expression for the student's scheduler. A stock teacher's is in the student's folder."""
    kind = type(scheduler)
    if isinstance(teacher, StockTeacher):
        return f'{kind.__name__}.from_pretrained(FOLDER, subfolder="scheduler")'
    defaults = kind().config
    changed = {key: x for key, x in scheduler.config.items() if key[0] != "_" and x != defaults[key]}
    return f"{kind.__name__}({as_arguments(changed)})"


def _switching_code(teacher: PipelineTeacher, student: StudentFile) -> tuple[list[str], str]:
    """Lines that give each step its expert, and what the pipeline's call needs for that."""
    if len(teacher.experts) > 1:
        return [f"pipe.register_to_config(boundary_ratio={student.bounds[0]:.6g})"], ""
    if student.expert_count == 1:
        return [], ""
    experts = [f"expert_{k + 1}" for k in student.experts]
    if "callback_on_step_end" not in call_parameters(teacher.pipeline_class):
        return [
            "import itertools",
            f"experts = itertools.cycle({experts})  # of each step",
            f"pipe.{teacher.denoiser}.register_forward_pre_hook(lambda *_: pipe.set_adapters(next(experts)))",
        ], ""
    return [
        f"experts = {experts}  # of each step",
        "def next_expert(pipe, step, t, kwargs):",
        f"    pipe.set_adapters(experts[min(step + 1, {len(experts) - 1})])",
        "    return kwargs",
        "pipe.set_adapters(experts[0])",
    ], ", callback_on_step_end=next_expert"


def _lightx2v(teacher: PipelineTeacher, student: StudentFile) -> dict[str, Any]:
    """LightX2V's configuration for a distilled LoRA. It takes the student's noise levels before the time shift."""
    n, files = len(student.experts), [f"expert_{k + 1}_comfyui.safetensors" for k in range(student.expert_count)]
    config: dict[str, Any] = {
        "infer_steps": n,
        "denoising_step_list": [round(1000 * (1 - i / n)) for i in range(n)],
        "sample_shift": round(shift_of(student.grid), 6),
        "enable_cfg": False,
        "sample_guide_scale": 1.0,
        "target_height": teacher.size[0],
        "target_width": teacher.size[1],
        "target_video_length": teacher.frames,
        "text_len": 512,
        "self_attn_1_type": "torch_sdpa",
        "cross_attn_1_type": "torch_sdpa",
        "cross_attn_2_type": "torch_sdpa",
        "lora_configs": [{"path": file, "strength": 1.0} for file in files],
    }
    if teacher.first_frames:
        config["use_image_encoder"] = False  # Wan2.2 has none
    if len(files) == 2:
        config["boundary_step_index"] = student.experts.index(1)
        for lora, model_name in zip(config["lora_configs"], ("high_noise_model", "low_noise_model"), strict=True):
            lora["name"] = model_name
    return config


def workflow(teacher: PipelineTeacher, name: str, student: StudentFile, on: Sequence[int]) -> dict[str, Any]:
    """A ComfyUI workflow, in the format that both its window and its server accept. Each expert has a sampler node."""
    parts, nodes = teacher.comfyui, dict[str, Any]()
    assert parts

    def add(kind: str, title: str, **inputs: Any) -> list[Any]:
        """Add a node, and return its first output."""
        nodes[str(len(nodes) + 1)] = {"class_type": kind, "_meta": {"title": title}, "inputs": inputs}
        return [str(len(nodes)), 0]

    size = {"width": teacher.size[1], "height": teacher.size[0], "batch_size": 1}
    if teacher.frames > 1:
        size["length"] = teacher.frames
    vae = add("VAELoader", "Autoencoder", vae_name=parts.vae)
    text = add("CLIPLoader", "Text encoder", clip_name=parts.text, type=parts.text_type)
    prompt = negative = add("CLIPTextEncode", "Prompt", clip=text, text="")
    leaf = name.rpartition("/")[2]
    published = {model.hub_id.rpartition("/")[2]: model.comfyui for model in PUBLISHED.values() if model.hub_id}
    files = published.get(leaf) or [f"{leaf}_{k + 1}.safetensors" for k in range(len(teacher.experts))]
    bases = [add("UNETLoader", "Base model", unet_name=file, weight_dtype="default") for file in files]
    # This node comes last in its column, because it grows with its image.
    image = {"start_image": add("LoadImage", "First frame", image="first_frame.png")} if teacher.first_frames else {}
    in_place = parts.latent == IN_PLACE_OF_NOISE
    if parts.latent == BESIDE_NOISE:
        prompt = add(parts.latent, "Size", positive=prompt, negative=prompt, vae=vae, **size, **image)
        negative, latent = [prompt[0], 1], [prompt[0], 2]
    else:
        latent = add(parts.latent, "Size", **({"vae": vae, **size, **image} if in_place else size))
    last = student.expert_count - 1
    restore_first_frame = in_place and image and last
    if restore_first_frame:
        first_frame = add("LatentCut", "First frame alone", samples=latent, dim="t", index=0, amount=1)
    for k, transformer in enumerate(on):
        model = add(
            "LoraLoaderModelOnly",
            f"Expert {k + 1}",
            model=bases[transformer],
            lora_name=f"expert_{k + 1}_comfyui.safetensors",
            strength_model=1.0,
        )
        if k and restore_first_frame:  # the previous sampler has left noise on the first frame
            latent = add(
                "ReplaceVideoLatentFrames", "First frame again", destination=latent, source=first_frame, index=0
            )
        steps = [i for i, expert in enumerate(student.experts) if expert == k]
        model = add(parts.shift, "Time shift", model=model, shift=shift_of(student.grid))
        latent = add(
            "KSamplerAdvanced", f"Steps of expert {k + 1}", model=model, positive=prompt, negative=negative,
            latent_image=latent, add_noise="disable" if k else "enable", noise_seed=0, steps=len(student.experts),
            cfg=1.0, sampler_name="euler", scheduler="simple", start_at_step=steps[0], end_at_step=steps[-1] + 1,
            return_with_leftover_noise="disable" if k == last else "enable",
        )  # fmt: skip
    pixels = add("VAEDecode", "Decode", samples=latent, vae=vae)
    if teacher.frames > 1:
        video = add("CreateVideo", "Frames to video", images=pixels, fps=float(teacher.fps))
        add("SaveVideo", "Save", video=video, filename_prefix="video/pdmd", format="auto", codec="auto")
    else:
        add("SaveImage", "Save", images=pixels, filename_prefix="pdmd")
    return nodes
