"""Says which other programs cannot run an export, and names the way that works. The model card says so too.

For example, a student may have several experts, and most of diffusers' pipelines load only the first. Such an export is
refused unless the user has stated its format. There is one function for each form of export.
"""

from pdmd.errors import UserError, note
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.students.comfyui import comfyui_support, published_files
from pdmd.teachers.students.model_card import holds_all_experts, stated_name
from pdmd.teachers.students.other_programs import (
    NO_LIGHTX2V,
    has_one_expert_per_transformer,
    is_in_lightx2v,
    obstacle_in_diffusers,
)

#: The way that works for every student.
USE_THE_CARD = "sample it with the program in the model card, README.md"


def announce_lora(teacher: PipelineTeacher, student: StudentFile) -> None:
    """Print the caveats of an export as LoRA files. `teacher` is the base, and knows what the files change in it."""
    assert student.lora
    if obstacle := obstacle_in_diffusers(teacher, student, student.lora.on):
        way = "--format diffusers merges them into the model" if holds_all_experts(teacher, student) else USE_THE_CARD
        note(f"diffusers cannot use these files, because {obstacle}; {way}")
    _announce_comfyui(teacher, student)
    if is_in_lightx2v(teacher, student) and not has_one_expert_per_transformer(teacher, student.lora.on):
        note(NO_LIGHTX2V)
    _announce_fine_tune(student)


def check_pipeline(teacher: PipelineTeacher, student: StudentFile, format_is_stated: bool) -> None:
    """Print the caveats of an export as a pipeline. `teacher` is the model that the experts go into.

    Raises UserError if diffusers' pipeline has no place for an expert, unless the user has stated the format.
    """
    if not holds_all_experts(teacher, student):
        works_as_lora = bool(student.lora and not obstacle_in_diffusers(teacher, student, student.lora.on))
        _check_extra_experts(teacher.pipeline_class.__name__, student, format_is_stated, works_as_lora)
    _announce_fine_tune(student)


def check_unet(student: StudentFile, format_is_stated: bool) -> None:
    """Raise UserError if an unconditional student has several U-Nets, unless the user has stated the format."""
    if student.expert_count > 1:
        _check_extra_experts("DDIMPipeline", student, format_is_stated, works_as_lora=False)


def _check_extra_experts(pipeline: str, student: StudentFile, format_is_stated: bool, works_as_lora: bool) -> None:
    problem = f"diffusers' {pipeline} has no place for all {student.expert_count} experts of this student"
    if format_is_stated:
        note(f"{problem}; {USE_THE_CARD}")
        return
    as_lora = "--format lora for files that work in diffusers, or " if works_as_lora else ""
    raise UserError(f"{problem}; add {as_lora}--format diffusers for a folder that needs the program in its model card")


def _announce_comfyui(teacher: PipelineTeacher, student: StudentFile) -> None:
    support = comfyui_support(teacher, student)
    if support.obstacle:
        note(f"{support.caveat}; {USE_THE_CARD}")
    elif any("fp8" in file for file in published_files(stated_name(student.teacher))):
        note('comfyui.json loads the base in FP8; for the precision of training, choose a 16-bit file in "Base model"')


def _announce_fine_tune(student: StudentFile) -> None:
    if fine_tune := student.teacher.get("fine_tune"):
        note(f"the export includes the teacher's LoRA ({', '.join(fine_tune['files'])}), so do not apply it again")
