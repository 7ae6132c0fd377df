"""Names the images and videos that a teacher's pipeline can take, but that training leaves empty.

pdmd gives a teacher a prompt, and at most one kind of image. A pipeline such as Wan's VACE also takes a control video.
Its student is distilled without one, so nothing shows that it still follows a control.
"""

import re
from typing import Any

from pdmd.teachers.interface import PIPELINE
from pdmd.teachers.sources.kinds import call_parameters

#: How diffusers' pipelines name their arguments for pictures, such as "control_video" or "reference_images".
PICTURES = re.compile(r"(\w+_)?(images?|video|mask|conditions)")
#: Attention masks belong to the prompt. An IP-Adapter's image needs further weights, which no teacher has.
NOT_INPUTS = re.compile(r"attention_mask|embeds_mask|ip_adapter")


def empty_inputs(teacher: Any) -> list[str]:
    """Return the optional arguments for pictures in a teacher's pipeline that get no value.

    The list is empty for a built-in test world, whose pipeline was never trained on such inputs.
    """
    if teacher.kind != PIPELINE or teacher.domain != "open":
        return []
    filled = {*(teacher.settings.call or {}), *(["image"] if teacher.first_frames else [])}
    names = []
    for name, parameter in call_parameters(teacher.pipeline_class).items():
        is_picture = PICTURES.fullmatch(name) and not NOT_INPUTS.search(name)
        if is_picture and parameter.default is None and name not in filled:
            names.append(name)
    return names


def empty_inputs_note(teacher: Any) -> str:
    """Return a line that names a teacher's `empty_inputs`, or "" if it has none."""
    names = empty_inputs(teacher)
    if not names:
        return ""
    sources = "prompts and their images" if teacher.first_frames else "prompts"
    return (
        f"the student learns from {sources} alone; these optional inputs of {teacher.name} stay empty: "
        f"{', '.join(names)}"
    )
