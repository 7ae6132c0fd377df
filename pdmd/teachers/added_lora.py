"""Merges LoRA files, such as a style, into a model that has its experts and its own LoRAs already.

The files go into the weights of the teacher's networks. A student's adapters that share a transformer stay adapters on
top of it, so the files need no further memory, and each expert keeps its own steps.
"""

from __future__ import annotations

from typing import Any

from pdmd.teachers.adapters.fine_tune import identity_of, merge
from pdmd.teachers.adapters.student_header import by_transformer
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.fused_lora import is_merge_rounded_away
from pdmd.teachers.sources.sampling import Loras, lora_file


def add_loras(teacher: PipelineTeacher, loras: Loras) -> None:
    """Merge the files into the teacher's networks, and record them in its identity.

    Raises UserError if a file does not fit.
    """
    if not loras.files:
        return
    files, strength = [str(lora_file(name)) for name in loras.files], loras.strength
    if loras.transformer_of_network:
        files, strength = by_transformer(teacher.source, files, strength)
    transformer_of_network = loras.transformer_of_network or [0] * len(teacher.experts)
    transformer_count = 2 if loras.transformer_of_network else 1
    nets_by_transformer = []
    for transformer in range(transformer_count):
        pairs = zip(teacher.experts, transformer_of_network, strict=True)
        nets_by_transformer.append([net for net, ancestor in pairs if ancestor == transformer])
    changes = merge(teacher.pipeline, nets_by_transformer, files, strength, teacher.name, teacher.settings, teacher)
    teacher.added_lora = added_identity(loras)
    if teacher.compute.dtype == "float32":
        for nets, change in zip(nets_by_transformer, changes, strict=True):
            teacher.warns_of_autocast |= bool(nets) and is_merge_rounded_away(nets[0], change.factors)


def added_identity(loras: Loras) -> dict[str, Any] | None:
    """Return the entry "added_lora" of a model's identity; None without files."""
    if not loras.files:
        return None
    identity = identity_of([str(lora_file(name)) for name in loras.files], loras.strength)
    if loras.transformer_of_network:
        identity["transformers"] = list(loras.transformer_of_network)
    return identity
