"""Writes what diffusers, ComfyUI and LightX2V need to sample a LoRA student as pdmd does.

`other_programs` returns the files for the student's folder, comfyui.json and lightx2v.json, and a section of the model
card for each program. For diffusers, that section is a short Python program, which is put together line by line here.

Two things make this harder than loading one LoRA:

- A student may have several "experts", which each take some of its steps. Each expert is a LoRA file, so a program must
  switch files between steps. `transformer_of_expert` says which transformer of the base model each file changes.
- If the user has merged a LoRA into the teacher ("the teacher's own LoRA"), the student's files include its changes.
  Not every program can load all of them, and the card then says so.

The argument `teacher` is the base model. `teacher.experts` are its transformers, usually one, and `teacher.merged` has
the changes of its own LoRA. `student.experts` has the index of the expert for each step, such as [0, 0, 1, 1].
"""

from collections.abc import Sequence
from typing import Any

from pdmd.flow import shift_of
from pdmd.io.network.hub import HUB_ID, split
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.stock.teacher import StockTeacher
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.kinds import call_parameters
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.students.comfyui import ComfyUISupport, comfyui_section, has_only_clip_factors
from pdmd.teachers.students.comfyui_workflow import workflow
from pdmd.teachers.students.model_card import (
    DIFFUSERS,
    as_arguments,
    further_lora_section,
    holds_all_experts,
    pip_command,
    saving_code,
    stated_name,
)

IN_DIFFUSERS = """
### diffusers

First run `{install}`. Then, with diffusers {version} or newer:

{code}
"""
DO_NOT_FUSE = "\nDo not call `pipe.fuse_lora()`, because one expert would then take all steps.\n"
NOT_IN_DIFFUSERS = """
### diffusers

It has no place for these files, because {}.
"""
MERGE_THEM = "`pdmd export FOLDER DIR --format diffusers` merges them into the base.\n"
#: A key in `StudentFile.teacher`. It says that the base's weights are quantised, and stored with scales.
SCALED = "scaled_weights"
LIGHTX2V_SKIPS = "\nIt leaves out what the teacher's own LoRA changes in the text encoder.\n"
LIGHTX2V = """
### LightX2V

In this folder. BASE is the folder of {base}:

    python -m lightx2v.infer --model_cls {model_class} --task {task} --model_path BASE --config_json lightx2v.json \\
        --prompt PROMPT --save_result_path clip.mp4
"""
NO_LIGHTX2V = "LightX2V cannot run this student, because it needs exactly one expert on each transformer of the base"


def other_programs(
    teacher: PipelineTeacher, student: StudentFile, transformer_of_expert: Sequence[int], support: ComfyUISupport
) -> tuple[dict[str, Any], str]:
    """Return the files for other programs (name -> JSON content), and Markdown that explains how to use them."""
    base_name = stated_name(student.teacher)
    files: dict[str, Any] = {}
    if support.model and not support.obstacle:
        files["comfyui.json"] = workflow(support.model, teacher, base_name, student, transformer_of_expert)
    has_plain_weights = not (student.teacher.get(SCALED) or _is_lora_student(teacher))
    text = comfyui_section(support, teacher, base_name, has_plain_weights)
    text += _diffusers_section(teacher, base_name, student, transformer_of_expert)
    if is_in_lightx2v(teacher, student):
        if has_one_expert_per_transformer(teacher, transformer_of_expert):
            files["lightx2v.json"] = _lightx2v_config(teacher, student, "_comfyui" if support.model else "_diffsynth")
            text += _lightx2v_section(teacher, base_name, transformer_of_expert)
        else:
            text += f"\n### LightX2V\n\n{NO_LIGHTX2V}.\n"
    return files, _when_experts_take_over(student) + text


def _when_experts_take_over(student: StudentFile) -> str:
    """Return a line for each expert but the first, which says at what step it takes over. Both are counted from 1."""
    lines = []
    for k in range(student.expert_count):
        first_step = student.experts.index(k)
        if first_step > 0:
            lines.append(f"Expert {k + 1} takes over at step {first_step + 1}.\n")
    return "".join(lines)


def is_in_lightx2v(teacher: PipelineTeacher, student: StudentFile) -> bool:
    """Return whether LightX2V supports the student's base. It does not have pdmd's built-in teachers."""
    return teacher.in_lightx2v and stated_name(student.teacher) not in SHIPPED


def _lightx2v_section(teacher: PipelineTeacher, base_name: str, transformer_of_expert: Sequence[int]) -> str:
    """Return the model card's section with the command for LightX2V."""
    text = LIGHTX2V.format(
        model_class="wan2.1_distill" if len(transformer_of_expert) == 1 else "wan2.2_moe_distill",
        task="i2v --image_path IMAGE" if teacher.first_frames else "t2v",
        base=_original_name(base_name),
    )
    if any(fine_tune.encoders for fine_tune in teacher.merged):
        text += LIGHTX2V_SKIPS
    return text


def _is_lora_student(teacher: PipelineTeacher) -> bool:
    return bool(teacher.source.student and teacher.source.student.lora)


def _original_name(name: str) -> str:
    """Return words for the base's original release, before its conversion to the diffusers format."""
    return f"`{name.removesuffix('-Diffusers')}`" if HUB_ID.fullmatch(name) else "the base as its makers published it"


def has_one_expert_per_transformer(teacher: PipelineTeacher, transformer_of_expert: Sequence[int]) -> bool:
    """Return whether each of the teacher's transformers carries exactly one expert, in order."""
    return list(transformer_of_expert) == list(range(len(teacher.experts)))


def obstacle_in_diffusers(teacher: PipelineTeacher, student: StudentFile, transformer_of_expert: Sequence[int]) -> str:
    """Return why loading the LoRA files into diffusers' pipeline would not give the student; empty if it would."""
    pipeline_class = teacher.pipeline_class
    if not hasattr(pipeline_class, "load_lora_weights"):
        return f"{pipeline_class.__name__} loads no LoRA files"
    if len(teacher.experts) > 1 and not has_one_expert_per_transformer(teacher, transformer_of_expert):
        return "the base's transformers do not carry one expert each"
    if _is_lora_student(teacher):
        return "their base is a LoRA student itself"
    if student.teacher.get(SCALED):
        return "it drops the scales of the base's weights"
    for fine_tune in teacher.merged:
        if fine_tune.dense:
            return "the teacher's own LoRA changes more than low-rank factors hold"
        for encoder, change in fine_tune.encoders.items():
            takes_loras = encoder in pipeline_class._lora_loadable_modules
            if not takes_loras or not has_only_clip_factors(change):
                return f"it would leave out changes of {encoder} by the teacher's own LoRA"
    return ""


def _diffusers_section(
    teacher: PipelineTeacher, base_name: str, student: StudentFile, transformer_of_expert: Sequence[int]
) -> str:
    """Return the model card's section on diffusers: code that samples the student, or why there is no such code."""
    if obstacle := obstacle_in_diffusers(teacher, student, transformer_of_expert):
        return NOT_IN_DIFFUSERS.format(obstacle) + (MERGE_THEM if holds_all_experts(teacher, student) else "")
    lines = _loading_code(teacher, base_name, student, transformer_of_expert)
    switching_lines, callback_argument = _switching_code(teacher, student)
    image_argument = "image=IMAGE, " if teacher.first_frames else ""
    arguments = as_arguments({"num_inference_steps": len(student.experts), **teacher.stock_arguments})
    arguments = f"{image_argument}prompt=PROMPT, {arguments}{callback_argument}"
    lines += [*switching_lines, 'pipe.to("cuda")', *saving_code(teacher, arguments)]
    code = "\n".join(f"    {line}" for line in lines)
    further_lora = further_lora_section(teacher, len(teacher.experts), _activation_code(teacher, student))
    program = IN_DIFFUSERS.format(version=DIFFUSERS, install=pip_command(teacher, "peft"), code=code)
    return program + (DO_NOT_FUSE if student.expert_count > len(teacher.experts) else "") + further_lora


def _activation_code(teacher: PipelineTeacher, student: StudentFile) -> list[str]:
    """Return lines of code that keep a further LoRA active with each expert. `set_adapters` turns all others off."""
    if len(teacher.experts) > 1:
        return [
            'pipe.transformer.set_adapters(["expert_1", "style"])',
            'pipe.transformer_2.set_adapters(["expert_2", "style_2"])',
        ]
    if student.expert_count == 1:
        return ['pipe.set_adapters(["expert_1", "style"])']
    # These lines change the variable `experts` that `_switching_code` has defined: an endless iterator, or else a list.
    if "callback_on_step_end" not in call_parameters(teacher.pipeline_class):
        return ['experts = ([expert, "style"] for expert in experts)']
    return ['experts = [[expert, "style"] for expert in experts]', "pipe.set_adapters(experts[0])"]


def _loading_code(
    teacher: PipelineTeacher, base_name: str, student: StudentFile, transformer_of_expert: Sequence[int]
) -> list[str]:
    """Return lines of code that load the base as `pipe`, with the student's scheduler and LoRA files."""
    class_name = teacher.pipeline_class.__name__
    scheduler = teacher.scheduler(student.grid)
    base = repr(base_name) if HUB_ID.fullmatch(base_name) else "BASE"
    if student.teacher_pin:
        _, commit = split(student.teacher_pin)
        base += f", revision={commit!r}"
    load = "from_single_file" if base_name.endswith(".safetensors") else "from_pretrained"
    lines = [
        "import torch",
        f"from diffusers import {type(scheduler).__name__}, {class_name}",
        f"pipe = {class_name}.{load}({base}, dtype={teacher.stock_dtype})",
        f"pipe.scheduler = {_scheduler_code(teacher, scheduler)}",
    ]
    if getattr(teacher.pipeline, "guider", None):  # a component that applies guidance, which the student does not use
        lines.append("pipe.guider = pipe.guider.new(enabled=False)")
    for number, transformer in enumerate(transformer_of_expert, 1):
        file = f'weight_name="expert_{number}.safetensors", adapter_name="expert_{number}"'
        where = ", load_into_transformer_2=True" if transformer > 0 else ""
        lines.append(f"pipe.load_lora_weights(FOLDER, {file}{where})")
    return lines


def _scheduler_code(teacher: PipelineTeacher, scheduler: Any) -> str:
    """Return a Python expression that makes the student's scheduler.

    It usually lists the options that differ from their defaults. A `StockTeacher`, which serves pipelines that pdmd has
    no special code for, saves the scheduler in the student's folder instead.
    """
    scheduler_class = type(scheduler)
    if isinstance(teacher, StockTeacher):
        return f'{scheduler_class.__name__}.from_pretrained(FOLDER, subfolder="scheduler")'
    defaults = scheduler_class().config
    changed = {key: x for key, x in scheduler.config.items() if not key.startswith("_") and x != defaults[key]}
    return f"{scheduler_class.__name__}({as_arguments(changed)})"


def _switching_code(teacher: PipelineTeacher, student: StudentFile) -> tuple[list[str], str]:
    """Return lines of code that give each step its expert, and any text to append to the arguments of `pipe(...)`.

    Several experts on one transformer are switched by the pipeline's callback after each step. If the pipeline takes no
    such callback, a hook switches them before each call of the denoiser.
    """
    if len(teacher.experts) > 1:  # the pipeline itself switches between its two transformers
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
        f"    pipe.set_adapters(experts[(step + 1) % {len(experts)}])  # after the last step, the first again",
        "    return kwargs",
        "pipe.set_adapters(experts[0])",
    ], ", callback_on_step_end=next_expert"


def _lightx2v_config(teacher: PipelineTeacher, student: StudentFile, suffix: str) -> dict[str, Any]:
    """Return LightX2V's configuration for the student, whose files in Wan's names end in `suffix`.

    LightX2V takes the timesteps before the time shift.
    """
    steps = len(student.experts)
    files = [f"expert_{k + 1}{suffix}.safetensors" for k in range(student.expert_count)]
    config: dict[str, Any] = {
        "infer_steps": steps,
        "denoising_step_list": [round(1000 * (1 - i / steps)) for i in range(steps)],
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
