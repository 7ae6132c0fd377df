"""Says on the screen where another program would not run an export as it was trained, and names the way that works.

A warning means that a program makes wrong samples with the export, or none. A note is for an export that works.

For example, a student may have several networks, or "experts", and most of diffusers' pipelines would load only the
first. There is one function for each form of export. The "base" is the model that a student's LoRA files apply to.
"""

from __future__ import annotations

from pdmd.errors import print_message, warn
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.students.comfyui import base_files, has_workflow, left_out_by_comfyui, published_files
from pdmd.teachers.students.model_card import holds_all_experts, loses_lora_in_bfloat16, stated_name
from pdmd.teachers.students.other_programs import NO_LIGHTX2V, has_one_expert_per_transformer, obstacle_in_diffusers

#: The way that works for every student.
USE_THE_CARD = "sample it with the program in the model card, README.md"


def announce_lora(teacher: PipelineTeacher, student: StudentFile) -> None:
    """Print the caveats of an export as LoRA files. `teacher` is the base, and knows what the files change in it."""
    assert student.lora
    if obstacle := obstacle_in_diffusers(teacher, student, student.lora.on):
        way = "--format diffusers merges them into the model" if holds_all_experts(teacher, student) else USE_THE_CARD
        warn(f"diffusers cannot use these files, because {obstacle}; {way}")
    if has_workflow(teacher, student):
        _announce_comfyui(teacher, stated_name(student.teacher))
        if teacher.in_lightx2v and not has_one_expert_per_transformer(teacher, student.lora.on):
            _note(NO_LIGHTX2V)
    _announce_fine_tune(student)


def announce_pipeline(teacher: PipelineTeacher, student: StudentFile, dtype: str) -> None:
    """Print the caveats of an export as a pipeline in `dtype`. `teacher` is the model that the experts go into."""
    if not holds_all_experts(teacher, student):
        works_as_lora = student.lora and not obstacle_in_diffusers(teacher, student, student.lora.on)
        way = "export it with --format lora" if works_as_lora else USE_THE_CARD
        _warn_of_lost_experts(teacher.pipeline_class.__name__, student, way)
    elif loses_lora_in_bfloat16(student, dtype):
        _note(
            "the weights are float32, and loading them in bfloat16, as the model card does, can round away much of a "
            "small LoRA; to run the model in bfloat16, export it with --dtype bfloat16"
        )
    _announce_fine_tune(student)


def announce_unet(student: StudentFile) -> None:
    """Print the caveats of the export of an unconditional U-Net's student."""
    if student.expert_count > 1:
        _warn_of_lost_experts("DDIMPipeline", student, USE_THE_CARD)


def _warn_of_lost_experts(pipeline_name: str, student: StudentFile, way: str) -> None:
    warn(
        f"diffusers' {pipeline_name} would load only the first of this student's {student.expert_count} experts, and "
        f"make wrong samples; {way}"
    )


def _announce_comfyui(teacher: PipelineTeacher, base_name: str) -> None:
    files = " and ".join(base_files(teacher, base_name))
    if not published_files(base_name):
        warn(
            f"only for ComfyUI: it needs the base in its original format, as {files}, and pdmd knows no published copy "
            f"of {base_name}; the model card says how to get one"
        )
    elif "fp8" in files:
        _note('comfyui.json loads the base in FP8; for the precision of training, choose a 16-bit file in "Base model"')
    if left_out := left_out_by_comfyui(teacher):
        warn(f"ComfyUI would leave out what teacher_lora changes in {left_out}; {USE_THE_CARD}")


def _announce_fine_tune(student: StudentFile) -> None:
    if fine_tune := student.teacher.get("fine_tune"):
        _note(f"the export includes the teacher's LoRA ({', '.join(fine_tune['files'])}), so do not apply it again")


def _note(text: str) -> None:
    print_message(f"note: {text}")
