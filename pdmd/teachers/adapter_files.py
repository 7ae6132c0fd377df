"""Reads an adapter file as changes of parameters.

It supports LoRA, DoRA, LoHa, LoKr, full parameters and parameter differences, as LyCORIS, PEFT and ComfyUI define them.
A file with a key that is not understood is refused.
"""

from __future__ import annotations

import json
import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from peft.utils.other import get_pattern_key
from safetensors import safe_open
from torch import Tensor

from pdmd.errors import warn
from pdmd.io.files import parse_json
from pdmd.teachers.sources.headers import listed
from pdmd.teachers.sources.quantised import dequantised

#: The prefixes that programs put before a transformer's layer names. After a prefix that ends in "_", all dots in the
#: name are underscores.
PREFIX = re.compile(
    r"(base_model\.model\.)?(model\.)?(transformer(_2)?\.|unet\.|diffusion_model\.|lora_(unet|transformer)_|lycoris_)?"
)
#: What compiled, distributed and checkpointed networks add to the names of their layers.
WRAPPER = re.compile(r"(_orig_mod|_fsdp_wrapped_module|_checkpoint_wrapped_module)[._]|(?<![^.])module\.")
#: Splits a key into the layer and the tensor's role, in the naming of PEFT and LyCORIS.
KEY = re.compile(
    r"(.+?)\.(lora[._][a-zA-Z_]+|(?:hada|lokr)_\w+|alpha|dora_scale|diff(?:_[bm])?|[wb]_norm|weight|bias)"
    r"(?:\.default)?(?:\.weight|(\.bias))?"
)
#: Other programs' names for the same tensors.
ALIASES = {
    "lora_down": "lora_A", "lora.down": "lora_A", "lora_up": "lora_B", "lora.up": "lora_B", "w_norm": "diff",
    "b_norm": "diff_b", "lora_magnitude_vector": "dora_scale",
}  # fmt: skip
#: Key fragments that identify unsupported kinds of adapters.
UNSUPPORTED = {
    "oft_": "OFT", "boft_": "BOFT", ".on_input": "IA3", ".a1.": "GLoRA", "lora_mid": "LoCon with a Tucker core",
    "hada_t": "LoHa with a Tucker core", "lokr_t": "LoKr with a Tucker core",
}  # fmt: skip
PEFT_CONFIG = "adapter_config.json"  # next to a file that PEFT wrote
DIFFUSERS_CONFIG = "lora_adapter_metadata"  # in the header of a file that diffusers wrote
#: PEFT's initialisations that take the first factors out of the base's weights.
CHANGES_BASE = re.compile(r"pissa|olora|corda|loftq")
#: diffusers' older spellings of the factors, and the present ones.
OLDER_KEYS = {
    r"\.lora_linear_layer\.": ".lora.",
    r"(\.processor)?\.to_out_lora\.": ".to_out.0.lora.",
    r"(\.processor)?\.to_([qkv])_lora\.": r".to_\2.lora.",
}


@dataclass(frozen=True)
class ParameterChange:
    """The change of one parameter.

    `x` is the difference or, if `is_new`, the new value. `factors` are A and B if x = B A. `norms` are DoRA's
    magnitudes: the norms of the new value's rows or columns.
    """

    x: Tensor
    is_new: bool = False
    factors: tuple[Tensor, Tensor] | None = None
    norms: Tensor | None = None

    def difference(self, before: Tensor) -> Tensor:
        """What is added to the parameter `before`, in its shape."""
        x = self.x.reshape(before.shape)
        if not self.is_new and self.norms is None:
            return x
        after = x if self.is_new else before + x
        if self.norms is not None:
            by_row = self.norms.ndim == 1 or len(self.norms) == len(after)
            dims = [d for d in range(after.ndim) if d != (0 if by_row else 1)]
            current_norms = torch.linalg.vector_norm(after, dim=dims, keepdim=True) + torch.finfo(after.dtype).eps
            after = after * (self.norms.reshape(current_norms.shape) / current_norms)
        return after - before


def read_changes(file: Path, wanted: Callable[[str], bool]) -> Iterator[tuple[str, str, ParameterChange]]:
    """Yields the changes in a file as (layer, "weight" or "bias", change). Only the keys that are `wanted` are read.

    Layers keep the file's names, without the prefix of the program that wrote it. Raises ValueError if the file
    contains anything unsupported, and warns of tensors that have no effect.
    """
    with safe_open(file, "pt") as opened:
        config = _config(file, opened.metadata() or {})
        if not opened.keys():
            raise ValueError("it has no tensors")
        tensors = {key: opened.get_tensor(key) for key in opened.keys() if wanted(key)}  # noqa: SIM118
    idle_alphas = []
    for layer, stored in _by_layer(dequantised(tensors)).items():  # all dense changes are as large as the model
        parts = {name: x.float() for name, x in stored.items()}
        if not all(x.isfinite().all() for x in parts.values()):
            raise ValueError(f"its change of {layer} is not finite (NaN or infinite)")
        for part, change in _changes(layer, parts, config).items():
            yield layer, part, change
        if "alpha" in parts:
            idle_alphas.append(f"{layer}.alpha")
    if idle_alphas:
        warn(f"{file}: no effect of {listed(idle_alphas)}, because an alpha scales only low-rank factors")


def peft_config_of(file: Path) -> Path | None:
    """The configuration beside an adapter that PEFT wrote; None if there is none, or if the file's header has one."""
    with safe_open(file, "pt") as opened:
        in_header = json.loads((opened.metadata() or {}).get(DIFFUSERS_CONFIG, "{}"))
        is_of_peft = any(WRAPPER.sub("", key).startswith("base_model.") for key in opened.keys())  # noqa: SIM118
    beside = file.with_name(PEFT_CONFIG)
    return beside if is_of_peft and not in_header and beside.is_file() else None


def _config(file: Path, metadata: Mapping[str, str]) -> dict[str, Any]:
    """PEFT's configuration of the adapter, from the file's header or from beside the file; empty if there is none.
    Raises ValueError if the adapter does not fit the unchanged base."""
    beside = peft_config_of(file)
    config = parse_json(beside.read_bytes()) if beside else json.loads(metadata.get(DIFFUSERS_CONFIG, "{}"))
    for name, value in config.items():
        if name.endswith("init_lora_weights") and CHANGES_BASE.match(str(value)):
            raise ValueError(f"it fits only the base that {value} has changed, until PEFT converts it to a plain LoRA")
    return {re.sub(r"^(transformer|unet)\.", "", name): value for name, value in config.items()}


def _by_layer(tensors: Mapping[str, Tensor]) -> dict[str, dict[str, Tensor]]:
    """The tensors of each layer, by their roles."""
    layers: dict[str, dict[str, Tensor]] = defaultdict(dict)
    for stored, x in tensors.items():
        layer, role = _split(stored)
        if role in layers[layer]:
            raise ValueError(f"it changes {layer} twice")
        if not x.numel():  # DeepSpeed saves empty tensors unless the shards were gathered
            raise ValueError(f"{stored} is empty: a sharded model must be gathered before its LoRA is saved")
        # PEFT's magnitudes always belong to rows, although a convolution's have the shape (1, rows, 1, 1).
        layers[layer][role] = x.flatten() if "lora_magnitude_vector" in stored else x
    return layers


def _split(stored: str) -> tuple[str, str]:
    """The layer and the role of a tensor. Raises ValueError for a key that is not understood."""
    key = WRAPPER.sub("", stored).replace(".base_layer.", ".")
    for older, present in OLDER_KEYS.items():
        key = re.sub(older, present, key)
    for fragment, kind in UNSUPPORTED.items():
        if fragment in key:
            raise ValueError(f"it is {kind} ({key}), which cannot be merged")
    match = KEY.fullmatch(key, PREFIX.match(key).end())  # type: ignore[union-attr]
    if not match:
        raise ValueError(f"it has {key}, which pdmd does not know")
    layer, role, bias = match.groups("")
    if role == "diff_m":  # LightX2V's name for the difference of a scale-shift table
        layer, role = f"{layer}.modulation", "diff"
    return layer, ALIASES.get(role, role) + bias


def _changes(layer: str, parts: dict[str, Tensor], config: Mapping[str, Any]) -> dict[str, ParameterChange]:
    """The changes of a layer's weight and bias. Of its `parts`, only an alpha without effect is left."""
    changes, scale = {}, _scale(config, layer)
    try:
        if (weight_change := _product(parts, scale)) is not None:
            changes["weight"] = weight_change
    except KeyError as error:
        raise ValueError(f"it has no {layer}.{error.args[0]}") from None
    if "lora_B.bias" in parts:
        changes["bias"] = ParameterChange(scale * parts.pop("lora_B.bias"))
    for key, part in {"diff": "weight", "diff_b": "bias", "weight": "weight", "bias": "bias"}.items():
        if key in parts and part not in changes:
            changes[part] = ParameterChange(parts.pop(key), is_new=key == part)
    if left_over := parts.keys() - {"alpha"}:
        raise ValueError(f"it has {layer}.{min(left_over)}, which does not go with the rest of that layer")
    return changes


def _product(parts: dict[str, Tensor], scale: float) -> ParameterChange | None:
    """The weight change that a layer's LoRA, LoHa or LoKr factors define, or None if it has no such factors.

    The tensors that are used are removed from `parts`. `scale` applies if the file has no alpha. Raises KeyError if a
    factor is missing.
    """

    def scaled(x: Tensor, rank: int | None) -> Tensor:
        return x * (float(parts.pop("alpha")) / rank if rank and "alpha" in parts else scale)

    def factored(name: str) -> tuple[Tensor, int | None]:
        if name in parts:  # LoKr may store a small matrix without factoring it
            return parts.pop(name), None
        a, b = parts.pop(f"{name}_a"), parts.pop(f"{name}_b")
        return a @ b, len(b)

    factors = None
    if "lora_A" in parts or "lora_B" in parts:
        a, b = parts.pop("lora_A"), parts.pop("lora_B")
        factors = a, scaled(b, len(a))
        x = factors[1].flatten(1) @ a.flatten(1)
    elif any(name.startswith("hada_") for name in parts):
        (first, rank), (second, _) = factored("hada_w1"), factored("hada_w2")
        x = scaled(first * second, rank)
    elif any(name.startswith("lokr_") for name in parts):
        (first, rank), (second, second_rank) = factored("lokr_w1"), factored("lokr_w2")
        x = scaled(torch.kron(first.reshape(*first.shape, *[1] * (second.ndim - 2)), second), second_rank or rank)
    else:
        return None
    norms = parts.pop("dora_scale", None)
    return ParameterChange(x, factors=factors if norms is None else None, norms=norms)


def _scale(config: Mapping[str, Any], layer: str) -> float:
    """The factor by which PEFT scales a layer's change, according to the adapter's configuration."""
    if encoder := re.match(r"(text_encoder(?:_\d)?\.)", layer):  # diffusers stores a configuration for each network
        config = {key.removeprefix(encoder[1]): value for key, value in config.items() if key.startswith(encoder[1])}
    if not config:
        return 1.0

    def stated(name: str, default: Any) -> float:
        per_layer = {WRAPPER.sub("", key): value for key, value in (config.get(f"{name}_pattern") or {}).items()}
        return float(per_layer.get(get_pattern_key(list(per_layer), layer), default))

    rank = stated("rank", config["r"])
    alpha = stated("alpha", config["lora_alpha"] if "lora_alpha" in config else config["alpha"])
    return alpha / (math.sqrt(rank) if config.get("use_rslora") else rank)
