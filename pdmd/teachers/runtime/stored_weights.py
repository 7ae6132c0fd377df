"""Accounts for all tensors in a network's files. diffusers and transformers only log those that they leave out."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from diffusers import ModelMixin
from torch import nn

from pdmd.libraries.differences import dtype_option
from pdmd.teachers.runtime.lora import encoder_parameter, rounded
from pdmd.teachers.sources.headers import (
    NEEDS_SPARSE_ATTENTION,
    QUANTISATION_MARK,
    SPARSE_GATE,
    listed,
    scales_in,
    tensor_files,
    warn_of_unused,
)
from pdmd.teachers.sources.pipeline_folder import chosen_weights, variant
from pdmd.teachers.sources.quantised import read_weight

#: Tensors of an adapter or of a quantised layer. A network that leaves them out is another model.
CHANGES_WEIGHTS = re.compile(r"lora[._]|lokr_|hada_|absmax|quant_state|qweight|weight_scale|scale_weight|\.SCB$")


def load_network(architecture: Any, folder: Path, dtype: torch.dtype = torch.float32) -> Any:
    """A network of diffusers from its own folder. Raises ValueError as `complete_network` does."""
    net = architecture.from_pretrained(folder, **dtype_option("diffusers", dtype), variant=variant(folder))
    complete_network(net, [folder / name for name in chosen_weights(file.name for file in folder.glob("*"))])
    return net


def round_stochastically(net: nn.Module, folder: Path) -> None:
    """Read the weights that a network has in bfloat16 again from its folder, where a LoRA is merged into them. In
    loading them, diffusers has rounded most of a small LoRA away."""
    stored = tensor_files(folder / name for name in chosen_weights(file.name for file in folder.glob("*")))
    for name, p in net.named_parameters():
        if p.dtype == torch.bfloat16:
            p.data = rounded(read_weight(name, stored, {}).float(), p.dtype)


def complete_network(net: Any, files: Sequence[Path]) -> None:
    """Apply the scales in the `files` that diffusers has loaded a network from, and warn of tensors that are not used.

    Raises ValueError if weights are missing, which diffusers leaves on the meta device, or if the network would be
    wrong without the unused tensors.
    """
    kind, stored = type(net).__name__, tensor_files(files)
    if lacking := [name for name, p in net.named_parameters() if p.is_meta]:
        raise ValueError(f"{kind}: {missing_weights_message(lacking)}")
    if not isinstance(net, ModelMixin) or net.config.get("quantization_config"):  # its quantiser reads the files
        return
    renamed = dict(stored)
    ModelMixin._fix_state_dict_keys_on_load(net, renamed)  # the older names of attention layers
    unused = renamed.keys() - net.state_dict().keys() - dict(net.named_buffers()).keys()
    for pattern in net._keys_to_ignore_on_load_unexpected or ():
        unused = {name for name in unused if not re.search(pattern, name)}
    if any(SPARSE_GATE in name for name in unused):
        raise ValueError(NEEDS_SPARSE_ATTENTION)
    is_denoiser = not kind.startswith("Autoencoder")
    if not is_denoiser and scales_in(stored):
        raise ValueError(f"{kind}: its weights have scales; give the autoencoder in 16 or 32 bits")
    unused -= _apply_scales(stored, net.get_parameter)
    layers = [name for name in unused if name.endswith(".weight") and not CHANGES_WEIGHTS.search(name)]
    if is_denoiser and layers:
        raise ValueError(f"{kind}: its files have {listed(layers)}, for which its config.json has no place")
    _check_unused(kind, unused, stored)


def complete_encoder(encoder: nn.Module, files: Sequence[Path], loading_info: Mapping[str, Collection[str]]) -> None:
    """As `complete_network`, for a model that transformers has loaded. It would initialise missing weights randomly."""
    if lacking := sorted(loading_info["missing_keys"]):
        raise ValueError(missing_weights_message(lacking))
    if getattr(encoder.config, "quantization_config", None):
        return
    stored = tensor_files(files)
    applied = _apply_scales(stored, lambda name: encoder_parameter(encoder, name))
    applied |= {name.removeprefix("text_model.") for name in applied}
    _check_unused(type(encoder).__name__, set(loading_info["unexpected_keys"]) - applied, stored)


def _apply_scales(stored: Mapping[str, Path], parameter: Callable[[str], nn.Parameter]) -> set[str]:
    """Give each parameter that is stored with a scale its true value. Returns the names of the scales."""
    scales = scales_in(stored)
    for name in scales:
        p = parameter(name)
        p.data = read_weight(name, stored, scales).to(p)
    return set(scales.values())


def _check_unused(kind: str, names: Collection[str], stored: Mapping[str, Path]) -> None:
    unused = [name for name in names if not QUANTISATION_MARK.search(name)]
    if needed := [name for name in unused if CHANGES_WEIGHTS.search(name)]:
        raise ValueError(f"{kind}: its files have {listed(needed)}; save it with plain weights, with adapters merged")
    if unused and stored:
        warn_of_unused(next(iter(stored.values())).parent, unused)


def missing_weights_message(names: Sequence[str]) -> str:
    return f"its files lack {len(names)} of its weights: {names[0]}{' and others' if len(names) > 1 else ''}"
