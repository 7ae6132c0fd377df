"""Exports a LoRA student as LoRA files for diffusers, PEFT, ComfyUI and other programs.

Besides low-rank factors, a file may hold dense differences of other parameters, and changes to a text encoder.
"""

from pathlib import Path

import torch

from pdmd.export.caveats import announce_lora
from pdmd.export.stored import Export, base_of, read_changes
from pdmd.teachers.sources.model_files import read_student
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.moved_files import remember_teacher
from pdmd.teachers.students.model_card import public_name
from pdmd.teachers.students.pipeline_students import save_lora

#: Each LoRA file is written up to this many times, with the layer names of different programs.
COPIES = 4


def as_lora(source: ModelSource, dtype: str = "float32") -> Export:
    """Prepare the export of a student's LoRA files in `dtype`, and name the programs that will not be able to use them.

    Usually only the base model's configuration files are needed. If the base has moved and the user has said where to,
    its weights are checked too, to verify that it is the same model. Raises UserError if the base is gone.
    """
    student = source.student
    assert student
    assert student.lora
    base = base_of(source, download_weights=source.moved_teacher is not None)
    base_indices = student.lora.on  # for each file, the transformer of the base that it changes
    files = [source.folder / file for file in student.lora.files]
    changes = read_changes(source, base)
    announce_lora(base, student)

    def write(to: Path) -> None:
        save_lora(base, public_name(base.spec), changes, base_indices, student, to, dtype=getattr(torch, dtype))
        remember_teacher(student.teacher, base.spec)
        _write_for_peft(to)

    file_bytes = sum(file.stat().st_size for file in files)
    has_dense_differences = any(change.dense for change in changes)
    copies_in_memory = 3 if has_dense_differences else 2  # ComfyUI needs the factors folded into those differences
    return Export(write, memory=copies_in_memory * file_bytes, disk=COPIES * file_bytes)


def _write_for_peft(folder: Path) -> None:
    """Write the adapter of each expert again, as a folder for `PeftModel.from_pretrained`."""
    from peft import LoraConfig
    from safetensors.torch import load_file, save_file

    student = read_student(folder)
    if not student.lora:
        return
    for name in student.lora.files:
        stored = load_file(folder / name)
        has_dense_differences = any(".lora_" not in key for key in stored)
        changes_text_encoder = any(key.startswith("text_encoder") for key in stored)
        if has_dense_differences or changes_text_encoder:
            continue  # PEFT cannot store dense differences, or the changes of a second network
        tensors = {key.partition(".")[2]: x for key, x in stored.items()}  # without a prefix such as "transformer."
        to = folder / f"{Path(name).stem}_peft"
        to.mkdir()
        save_file({f"base_model.model.{key}": x for key, x in tensors.items()}, to / "adapter_model.safetensors")
        first_factor_a = next(x for key, x in tensors.items() if ".lora_A." in key)
        rank = len(first_factor_a)
        layers = sorted({key.partition(".lora_")[0] for key in tensors})
        LoraConfig(r=rank, lora_alpha=rank, target_modules=layers).save_pretrained(str(to))
