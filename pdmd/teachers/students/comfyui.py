"""The files from which ComfyUI loads a LoRA student's base, and the model card's advice on how to get them.

ComfyUI reads no diffusers folder. It needs each transformer as one file, which exists for the published models only.
"""

from __future__ import annotations

from collections.abc import Sequence

from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.sources.published import PUBLISHED

AVOID_UNSCALED = """\
The workflow loads the base from {files}. Avoid a base in FP8 without scales, on which other few-step LoRAs are known to
draw a grid.
"""
NO_SUCH_FILE = """\
**The workflow needs the base as {files}, which this folder does not have.** ComfyUI takes each transformer as a single
file in its original format. If the base is published in that format, choose its file in the node "Base model".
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


def published_files(base_name: str) -> Sequence[str]:
    """Return ComfyUI's file for each transformer of a published model; nothing for any other model."""
    name = base_name.rpartition("/")[2]  # without the owner
    by_name = {model.hub_id.rpartition("/")[2]: model.comfyui for model in PUBLISHED.values() if model.hub_id}
    return by_name.get(name, ())


def base_files(teacher: PipelineTeacher, base_name: str) -> Sequence[str]:
    """Return the file that the workflow loads for each of the base's transformers."""
    name = base_name.rpartition("/")[2]
    return published_files(base_name) or [f"{name}_{k + 1}.safetensors" for k in range(len(teacher.experts))]


def base_advice(teacher: PipelineTeacher, base_name: str, has_plain_weights: bool) -> str:
    """Return Markdown on where the workflow's base comes from.

    Renaming the weights converts the base only if it `has_plain_weights`: neither quantised weights, nor LoRA files.
    """
    assert teacher.comfyui
    files = base_files(teacher, base_name)
    listed = " and ".join(f"`{file}`" for file in files)
    if published_files(base_name):
        return AVOID_UNSCALED.format(files=listed)
    renames = teacher.comfyui.base_names
    if renames is None or not has_plain_weights:
        return NO_SUCH_FILE.format(files=listed) + CONVERT_YOURSELF
    files_by_part = dict(zip(teacher.expert_names(len(files)), files, strict=True))
    return NO_SUCH_FILE.format(files=listed) + CONVERSION.format(renames=dict(renames), files_by_part=files_by_part)
