"""Writes an expert of a LoRA student in the layer names of diffusers, ComfyUI and DiffSynth-Studio.

A `FineTune` holds what the expert changes in its base: low-rank `factors`, `dense` differences, and changes of the text
`encoders`. The last two come only from a LoRA that the user had merged into the teacher.
"""

import re
from dataclasses import replace
from typing import Any

import torch
from diffusers.utils import convert_state_dict_to_kohya
from torch import Tensor

from pdmd.teachers.adapters.layer_names import LayerNames
from pdmd.teachers.adapters.original_names import original_layers
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.lora import FineTune, padded, product
from pdmd.teachers.students.comfyui import ComfyUISupport
from pdmd.teachers.students.comfyui_models import LoraNames, comfyui_model

#: What ComfyUI calls the difference of a layer's weight and bias.
DIFFERENCES = {"weight": "diff", "bias": "diff_b"}


def other_formats(teacher: PipelineTeacher, support: ComfyUISupport) -> dict[str, LoraNames]:
    """Return the layer names of each further copy of an expert's file, by the suffix of that copy's name.

    DiffSynth-Studio and LightX2V get their own copy only if they cannot use ComfyUI's.
    """
    formats = {"_comfyui": support.model.names} if support.model else {}
    model = comfyui_model(teacher)
    if model and model.diffsynth and model.diffsynth not in formats.values():
        formats["_diffsynth"] = model.diffsynth
    return formats


def in_diffusers_names(change: FineTune, denoiser: str) -> dict[str, Tensor]:
    """Return the tensors of an expert's own file. `denoiser` is the pipeline's name for its U-Net or transformer."""
    tensors = _tensors(_with_one_rank(change), f"{denoiser}.")
    for encoder, encoder_change in change.encoders.items():
        tensors |= _tensors(_with_one_rank(encoder_change), f"{encoder}.")
    return tensors


def in_other_names(change: FineTune, names: LoraNames, net: Any) -> dict[str, Tensor]:
    """Return the tensors of an expert's file for another program. `net` is the base, and needs no weights."""
    in_original, remaining = _split_off_original(_with_one_rank(change), net, names.original)
    tensors = _tensors(_folded(in_original), "diffusion_model.")
    for key, x in _tensors(_folded(remaining), names.prefix).items():
        for old, new in names.renames.items():
            key = key.replace(old, new)
        tensors[key] = x
    for encoder, encoder_change in change.encoders.items():
        tensors |= _tensors(_folded(_with_one_rank(encoder_change)), f"{encoder}.")
    return _in_kohya_names(tensors) if names.kohya else tensors


def _with_one_rank(change: FineTune) -> FineTune:
    """Return a network's change on the CPU, with one rank for all layers, as diffusers and PEFT expect."""
    factors = {layer: (a.cpu(), b.cpu()) for layer, (a, b) in change.factors.items()}
    return FineTune(padded(factors), {name: x.cpu() for name, x in change.dense.items()})


def _tensors(change: FineTune, prefix: str) -> dict[str, Tensor]:
    """Return one network's tensors for a LoRA file: low-rank factors, and dense differences in ComfyUI's format."""
    tensors: dict[str, Tensor] = {}
    for layer, (a, b) in change.factors.items():
        tensors |= {f"{prefix}{layer}.lora_A.weight": a, f"{prefix}{layer}.lora_B.weight": b}
    for name, x in change.dense.items():
        layer, _, kind = name.rpartition(".")
        if kind in DIFFERENCES:
            tensors[f"{prefix}{layer}.{DIFFERENCES[kind]}"] = x
        else:  # a parameter that belongs to no layer, such as a scale-shift table
            tensors[f"{prefix}{name}.diff"] = x
    return tensors


def _folded(change: FineTune) -> FineTune:
    """Return the same change with either factors or a dense difference for each weight, as ComfyUI expects."""
    factors, dense = {}, dict(change.dense)
    for layer, (a, b) in change.factors.items():
        if f"{layer}.weight" in dense:
            dense[f"{layer}.weight"] = dense[f"{layer}.weight"].float() + product(a, b)
        else:
            factors[layer] = a, b
    return replace(change, factors=factors, dense=dense)


def _split_off_original(change: FineTune, net: Any, pattern: str) -> tuple[FineTune, FineTune]:
    """Return the change of the layers whose original names match `pattern`, under these names, and the rest.

    An original layer may be several of diffusers' layers. Each of them then changes only its own rows, and the fused
    layer's rank is the sum of their ranks.
    """
    names = LayerNames(net)
    in_original, remaining = FineTune({}, {}), FineTune(dict(change.factors), dict(change.dense))
    for original in original_layers(net):
        if not re.fullmatch(pattern, original):
            continue
        for kind in DIFFERENCES:
            targets = names.by_original_name(original, kind)
            row_count = sum(map(len, targets.values()))
            for name, rows in targets.items():
                if kind == "weight" and (layer := name.removesuffix(".weight")) in remaining.factors:
                    a, b = remaining.factors.pop(layer)
                    in_original.add(FineTune({original: (a, _in_rows(b, rows, row_count))}, {}))
                if name in remaining.dense:
                    difference = _in_rows(remaining.dense.pop(name), rows, row_count)
                    in_original.add(FineTune({}, {f"{original}.{kind}": difference}))
    return in_original, remaining


def _in_rows(x: Tensor, rows: Tensor, row_count: int) -> Tensor:
    """Return a tensor of `row_count` rows that has x in these rows, and zeros in the others."""
    return x.new_zeros(row_count, *x.shape[1:]).index_copy(0, rows, x)


def _in_kohya_names(tensors: dict[str, Tensor]) -> dict[str, Tensor]:
    """Rename a U-Net's tensors as kohya's scripts do. diffusers' converter knows only the low-rank factors."""
    factors = {key: x for key, x in tensors.items() if ".lora_" in key}
    renamed = convert_state_dict_to_kohya(factors) if factors else {}
    for key in tensors.keys() - factors.keys():
        layer, _, kind = key.rpartition(".")
        renamed[f"lora_{layer.replace('.', '_')}.{kind}"] = tensors[key]
    return renamed


def in_precision(tensors: dict[str, Tensor], dtype: torch.dtype) -> dict[str, Tensor]:
    """Return the tensors as a file stores them. Those that are more precise than `dtype` are rounded to it."""
    stored = {}
    for key, x in tensors.items():
        is_more_precise = x.is_floating_point() and x.element_size() > dtype.itemsize
        stored[key] = (x.to(dtype) if is_more_precise else x).contiguous()
    return stored
