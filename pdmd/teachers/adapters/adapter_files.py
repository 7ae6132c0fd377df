"""Reads an adapter file, such as a LoRA, as one dense change for each parameter that it affects.

It supports LoRA, DoRA, LoHa, LoKr, full parameters and parameter differences, as LyCORIS, PEFT and ComfyUI define them.
A file with a key that is not understood is refused.

Reading has two steps. First, each key is split into a layer and a "role", which says what the tensor is to that layer:
"transformer.blocks.0.ffn.lora_down.weight" has the layer "blocks.0.ffn" and the role "lora_A". Then the tensors of each
layer are multiplied out, and scaled. `scale_of` decides where that scale comes from.
"""

import json
import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property
from pathlib import Path
from typing import Any

import torch
from peft.utils.other import get_pattern_key
from safetensors import safe_open
from torch import Tensor

from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import parse_json
from pdmd.teachers.sources.headers import first_and_count
from pdmd.teachers.sources.quantised import dequantised

#: The prefixes that training tools put before a transformer's layer names. A tool whose prefix ends in "_" also writes
#: the dots in the name as underscores, as in "lora_unet_blocks_0_ffn".
PREFIX = re.compile(
    r"(base_model\.model\.)?(model\.|pipe\.)?"
    r"(transformer(_2)?\.|unet\.|diffusion_model\.|(?<=pipe\.)dit2?\.|lora_(unet|transformer)__?|lycoris_)?"
)
#: What compiled, distributed and checkpointed networks add to the names of their layers.
WRAPPER = re.compile(r"(_orig_mod|_fsdp_wrapped_module|_checkpoint_wrapped_module)[._]|(?<![^.])module\.")
#: Splits a key into the layer, the tensor's role in the naming of PEFT and LyCORIS, and ".bias" if the tensor is the
#: bias of a factor.
KEY = re.compile(
    r"(.+?)\.(lora[._][a-zA-Z_]+|(?:hada|lokr)_\w+|alpha|dora_scale|diff(?:_[bm])?|[wb]_norm|weight|bias)"
    r"(?:\.default)?(?:\.weight|(\.bias))?"
)
#: Other tools' names for roles -> the names that this file uses.
ALIASES = {
    "lora_down": "lora_A", "lora.down": "lora_A", "lora_up": "lora_B", "lora.up": "lora_B", "w_norm": "diff",
    "b_norm": "diff_b", "lora_magnitude_vector": "dora_scale", "lora_alpha": "alpha",
}  # fmt: skip
#: The kinds of adapters that can be merged.
KINDS = "LoRA", "DoRA", "LoHa", "LoKr"
#: Key fragments that identify unsupported kinds of adapters.
UNSUPPORTED = {
    "oft_": "OFT", "boft_": "BOFT", ".on_input": "IA3", ".a1.": "GLoRA", "lora_mid": "LoCon with a Tucker core",
    "hada_t": "LoHa with a Tucker core", "lokr_t": "LoKr with a Tucker core",
}  # fmt: skip
PEFT_CONFIG = "adapter_config.json"  # next to a file that PEFT wrote
DIFFUSERS_CONFIG = "lora_adapter_metadata"  # in the header of a file that diffusers wrote
FINETRAINERS_CONFIG = "lora_config"  # in the header of a file that finetrainers wrote
#: The keys of a header that state one alpha for all layers. The last is that of kohya's scripts and musubi-tuner.
HEADER_ALPHAS = ("lora_alpha", "network_alpha", "alpha", "ss_network_alpha")
#: The roles of the factors whose first dimension is the layer's rank. The first that a layer has counts.
RANK_ROLES = ("lora_A", "hada_w1_b", "lokr_w2_b", "lokr_w1_b")
#: PEFT's initialisations that subtract the initial factors from the base model's weights. Such an adapter does not fit
#: the unchanged base.
CHANGES_BASE = re.compile(r"pissa|olora|corda|loftq")
#: diffusers' older spellings of the factors, and the present ones.
OLDER_KEYS = {
    r"\.lora_linear_layer\.": ".lora.",
    r"(\.processor)?\.to_out_lora\.": ".to_out.0.lora.",
    r"(\.processor)?\.to_([qkv])_lora\.": r".to_\2.lora.",
}
#: The keys of one layer's tensors in a file, by their roles.
LayerKeys = dict[str, str]


@dataclass(frozen=True)
class Reading:
    """What is ignored when a file is read. Usually nothing is.

    only_alpha_tensors  ignore a scale in the file's header or in its adapter_config.json. A training that left it
                        unused must get the same teacher again (sources/recorded_loras.py)
    skipped_layers      the layers to leave out, with underscores for dots
    """

    only_alpha_tensors: bool = False
    skipped_layers: frozenset[str] = frozenset()

    def skips(self, layer: str) -> bool:
        return layer.replace(".", "_") in self.skipped_layers


WHOLE_FILE = Reading()


def read_changes(
    file: Path, wanted: Callable[[str], bool], reading: Reading = WHOLE_FILE, device: str = "cpu"
) -> Iterator[tuple[str, str, ParameterChange]]:
    """Yield the changes in a file as (layer, "weight" or "bias", change). Only the keys that are `wanted` are read.

    The changes are computed one layer at a time, because together they are as large as the model. Layers keep the
    file's names, without the prefix of the tool that wrote it. Raises ValueError if the file contains anything
    unsupported, and names the tensors that have no effect.

    On the `device` "meta", the changes have only their shapes, and take no time to compute.
    """
    scale = scale_of(file, reading)
    with safe_open(file, "pt") as opened:
        if not opened.keys():
            raise ValueError("it has no tensors")
        tensors = {key: opened.get_tensor(key) for key in opened.keys() if wanted(key)}  # noqa: SIM118
    unused_alphas: list[str] = []
    lokr_alphas: list[str] = []
    for layer, stored in _by_layer(dequantised(tensors)).items():
        if reading.skips(layer):
            continue
        by_role = {role: x.float() for role, x in stored.items()}
        alpha = by_role.pop("alpha", None)
        by_role.pop("lora_rank", None)  # FastVideo stores it, although the factors' shape shows it
        # Trainers store an alpha even for a LoKr of two whole matrices, which has no use for one. ai-toolkit's is
        # 9999999999, which is infinite in float16.
        is_whole_lokr = "lokr_w1" in by_role and "lokr_w2" in by_role
        if alpha is not None and layer not in scale.ranks:
            (lokr_alphas if is_whole_lokr else unused_alphas).append(f"{layer}.alpha")
        if not (math.isfinite(scale.of_layer(layer)) and all(x.isfinite().all() for x in by_role.values())):
            raise ValueError(f"its change of {layer} is not finite (NaN or infinite)")
        by_role = {role: x.to(device) for role, x in by_role.items()}
        for part, change in _pop_layer_changes(layer, by_role, scale):
            yield layer, part, change
    if lokr_alphas:
        log_once_per_command(f"LoRA {file}: a LoKr of whole matrices does not use {first_and_count(lokr_alphas)}")
    if unused_alphas:
        log_once_per_command(
            f"{file}: no effect of {first_and_count(unused_alphas)}, because an alpha scales only low-rank factors"
        )


@dataclass(frozen=True)
class ParameterChange:
    """The change of one parameter.

    x        the difference to add or, if `is_new`, the parameter's new value
    is_new   whether x replaces the parameter
    factors  for a plain LoRA, its A and B, with x = B A. B includes the scale
    norms    for DoRA, its magnitudes: the norms that the rows or columns must have after the change
    """

    x: Tensor
    is_new: bool = False
    factors: tuple[Tensor, Tensor] | None = None
    norms: Tensor | None = None

    def difference(self, before: Tensor) -> Tensor:
        """Return what must be added to the parameter `before`, in that parameter's shape."""
        x = self.x.reshape(before.shape)
        if not self.is_new and self.norms is None:
            return x
        after = x if self.is_new else before + x
        if self.norms is not None:  # DoRA: rescale each row, or each column, to its stored norm
            has_norm_per_row = self.norms.ndim == 1 or len(self.norms) == len(after)
            dim_of_norms = 0 if has_norm_per_row else 1
            dims = [dim for dim in range(after.ndim) if dim != dim_of_norms]
            current_norms = torch.linalg.vector_norm(after, dim=dims, keepdim=True) + torch.finfo(after.dtype).eps
            after = after * (self.norms.reshape(current_norms.shape) / current_norms)
        return after - before


def keys_by_layer(file: Path) -> dict[str, LayerKeys]:
    """Return a file's keys by layer. Keys that are not understood are left out; `read_changes` deals with them."""
    layers: dict[str, LayerKeys] = defaultdict(dict)
    with safe_open(file, "pt") as opened:
        for key in opened.keys():  # noqa: SIM118
            with suppress(ValueError):
                layer, role = _split_key(key)
                layers[layer][role] = key
    return layers


def _by_layer(tensors: Mapping[str, Tensor]) -> dict[str, dict[str, Tensor]]:
    """Group a file's tensors as {layer: {role: tensor}}."""
    layers: dict[str, dict[str, Tensor]] = defaultdict(dict)
    for key, x in tensors.items():
        layer, role = _split_key(key)
        if role in layers[layer]:
            raise ValueError(f"it changes {layer} twice")
        if not x.numel():  # DeepSpeed saves empty tensors unless the shards were gathered
            raise ValueError(f"{key} is empty: a sharded model must be gathered before its LoRA is saved")
        # PEFT's magnitudes always belong to rows, although a convolution's have the shape (1, rows, 1, 1).
        layers[layer][role] = x.flatten() if "lora_magnitude_vector" in key else x
    return layers


def _split_key(stored_key: str) -> tuple[str, str]:
    """Return the layer and the role that a tensor's key names. Raises ValueError for a key that is not understood."""
    key = WRAPPER.sub("", stored_key).replace(".base_layer.", ".")
    for older, present in OLDER_KEYS.items():
        key = re.sub(older, present, key)
    for fragment, kind in UNSUPPORTED.items():
        if fragment in key:
            raise ValueError(f"it is {kind} ({key}), which cannot be merged, unlike {', '.join(KINDS)}")
    prefix = PREFIX.match(key)
    assert prefix  # the pattern also matches an empty prefix
    match = KEY.fullmatch(key, prefix.end())
    if not match:
        raise ValueError(f"it has {key}, which pdmd does not know")
    layer, role, bias_suffix = match.groups("")
    if role == "diff_m":  # LightX2V's name for the difference of a scale-shift table
        layer, role = f"{layer}.modulation", "diff"
    return layer, ALIASES.get(role, role) + bias_suffix


def _pop_layer_changes(layer: str, by_role: dict[str, Tensor], scale: Scale) -> list[tuple[str, ParameterChange]]:
    """Return the changes of a layer's "weight" and "bias", from the layer's tensors.

    The tensors that are used are removed from `by_role`. Raises ValueError if any is left.
    """
    changes = {}
    factor = scale.of_layer(layer)
    try:
        weight_change = _pop_factor_product(by_role, factor)
    except KeyError as error:  # the key is the role of a missing factor
        raise ValueError(f"it has no {layer}.{error.args[0]}") from None
    if weight_change is not None:
        changes["weight"] = weight_change
    if "lora_B.bias" in by_role:  # only PEFT has this bias, so only its configuration scales it
        changes["bias"] = ParameterChange(_configured_scale(scale.config, layer) * by_role.pop("lora_B.bias"))
    for role, part in ("diff", "weight"), ("diff_b", "bias"):  # a dense difference
        if role in by_role and part not in changes:
            changes[part] = ParameterChange(by_role.pop(role))
    for part in "weight", "bias":  # a whole new parameter
        if part in by_role and part not in changes:
            changes[part] = ParameterChange(by_role.pop(part), is_new=True)
    all_changes = list(changes.items())
    if "diff" in by_role and weight_change and weight_change.factors:  # a student's factors, and its teacher's LoRA
        all_changes.append(("weight", ParameterChange(by_role.pop("diff"))))
    if by_role:
        raise ValueError(f"it has {layer}.{min(by_role)}, which does not go with the rest of that layer")
    return all_changes


def _pop_factor_product(by_role: dict[str, Tensor], scale: float) -> ParameterChange | None:
    """Return the weight change that a layer's LoRA, LoHa or LoKr factors define; None if it has no such factors.

    The tensors that are used are removed from `by_role`. Raises KeyError if a factor is missing.
    """

    def matrix(role: str) -> Tensor:
        if role in by_role:  # LoKr may store a matrix without factoring it
            return by_role.pop(role)
        return by_role.pop(f"{role}_a") @ by_role.pop(f"{role}_b")

    factors = None
    if "lora_A" in by_role or "lora_B" in by_role:  # LoRA: B A
        a, b = by_role.pop("lora_A"), scale * by_role.pop("lora_B")
        factors = a, b
        x = b.flatten(1) @ a.flatten(1)
    elif any(role.startswith("hada_") for role in by_role):  # LoHa: the elementwise product of two matrices
        x = scale * (matrix("hada_w1") * matrix("hada_w2"))
    elif any(role.startswith("lokr_") for role in by_role):  # LoKr: the Kronecker product of two matrices
        first, second = matrix("lokr_w1"), matrix("lokr_w2")
        kernel_dims = [1] * (second.ndim - 2)  # those of a convolution
        x = scale * torch.kron(first.reshape(*first.shape, *kernel_dims), second)
    else:
        return None
    if "dora_scale" in by_role:  # DoRA rescales the result, so the factors do not describe the change
        return ParameterChange(x, norms=by_role.pop("dora_scale"))
    return ParameterChange(x, factors=factors)


# The scale of a file's factors


def scale_of(file: Path, reading: Reading = WHOLE_FILE) -> Scale:
    """Decide where a file's scale comes from. This reads only the file's header."""
    metadata, layers = _metadata(file), keys_by_layer(file)
    with safe_open(file, "pt") as opened:
        keys = list(opened.keys())
    has_diffusers_config = metadata.get(DIFFUSERS_CONFIG, "{}") != "{}"
    is_of_peft = any(WRAPPER.sub("", key).startswith("base_model.") for key in keys)
    beside = file.with_name(PEFT_CONFIG)
    peft_config = beside if is_of_peft and not has_diffusers_config and beside.is_file() else None

    stated: dict[str, str] = {}
    if any("alpha" in roles for roles in layers.values()):
        origin = ScaleOrigin.ALPHA_TENSORS
    elif has_diffusers_config:
        origin = ScaleOrigin.DIFFUSERS_HEADER
    elif peft_config:
        origin = ScaleOrigin.PEFT_FILE
    else:
        origin, stated = _alphas_in_header(metadata, keys)
    if reading.only_alpha_tensors and origin is not ScaleOrigin.ALPHA_TENSORS:
        origin = ScaleOrigin.EARLIER_TRAINING
    return Scale(file, reading, origin, _ranks(file, layers), peft_config, stated, is_of_peft)


class ScaleOrigin(Enum):
    """Where a file's scale comes from. If a file states it in several ways, `scale_of` decides which counts."""

    ALPHA_TENSORS = auto()  # a tensor "alpha" for each layer
    EARLIER_TRAINING = auto()  # the scale is 1, as in a recorded training that left the stated scale unused
    DIFFUSERS_HEADER = auto()  # PEFT's configuration, in the file's header
    PEFT_FILE = auto()  # PEFT's configuration, in an adapter_config.json beside the file
    HEADER_ALPHA = auto()  # one alpha for all layers, under one of the keys HEADER_ALPHAS
    FOLDED = auto()  # the factors include the scale already
    FINETRAINERS_HEADER = auto()
    UNSTATED = auto()  # the scale is 1


@dataclass(frozen=True)
class Scale:
    """The scale of a file's factors, and where it comes from. Merging, the file's identity and the line on the screen
    all read this record. Its properties raise the errors of `read_changes` if the file is damaged.

    reading      what is ignored in the `file`
    origin       which of the ways to state a scale counts
    ranks        the rank of each layer that has low-rank factors
    peft_config  the adapter_config.json that belongs to the file, if there is one
    stated       the alphas in the header, as text by their keys; empty if alpha tensors or a configuration come first
    is_of_peft   whether PEFT wrote the file, which then needs an adapter_config.json
    """

    file: Path
    reading: Reading
    origin: ScaleOrigin
    ranks: Mapping[str, int]
    peft_config: Path | None
    stated: Mapping[str, str]
    is_of_peft: bool

    def of_layer(self, layer: str) -> float:
        """Return the number by which the product of a layer's factors is multiplied: usually alpha / rank."""
        if layer in self._alphas:
            return self._alphas[layer] / self.ranks[layer]
        return _configured_scale(self.config, layer)

    @property
    def header_alpha(self) -> float | None:
        """The alpha that is taken from the header; None if there is none, or if the scale is 1 anyway.

        A file's identity records it, so that a training can be repeated at the same scale.
        """
        if self.origin not in (ScaleOrigin.HEADER_ALPHA, ScaleOrigin.FINETRAINERS_HEADER):
            return None
        return _first_alpha(self.stated) if any(self.of_layer(layer) != 1 for layer in self.ranks) else None

    @property
    def has_doubtful_header(self) -> bool:
        """Whether the header's alphas contradict each other, or one of them cannot be read."""
        alphas = set(map(_as_alpha, self.stated.values()))
        return None in alphas or len(alphas) > 1

    @cached_property
    def config(self) -> dict[str, Any]:
        """PEFT's configuration of the adapter, or {}. Raises ValueError if it does not fit the unchanged base model."""
        if self.reading.only_alpha_tensors:
            return {}
        if self.origin is ScaleOrigin.FINETRAINERS_HEADER:
            return _finetrainers_config(_metadata(self.file))
        if self.peft_config:
            config = parse_json(self.peft_config.read_bytes())
        else:
            config = json.loads(_metadata(self.file).get(DIFFUSERS_CONFIG, "{}"))
        for name, value in config.items():
            if name.endswith("init_lora_weights") and CHANGES_BASE.match(str(value)):
                raise ValueError(
                    f"it fits only the model that {value} has changed, until PEFT converts it to a plain LoRA"
                )
        return {re.sub(r"^(transformer|unet)\.", "", name): value for name, value in config.items()}

    @cached_property
    def _alphas(self) -> dict[str, float]:
        """The alpha of each layer that has a rank, and an alpha from a tensor or from one of HEADER_ALPHAS."""
        if self.origin is ScaleOrigin.HEADER_ALPHA:
            return dict.fromkeys(self.ranks, float(torch.tensor(_first_alpha(self.stated))))  # rounded like a tensor
        alphas = {}
        with safe_open(self.file, "pt") as opened:
            for layer, keys in keys_by_layer(self.file).items():
                if layer in self.ranks and "alpha" in keys:
                    alphas[layer] = float(opened.get_tensor(keys["alpha"]).float())
        return alphas


def _alphas_in_header(metadata: Mapping[str, str], keys: Sequence[str]) -> tuple[ScaleOrigin, dict[str, str]]:
    """Return the origin of the scale for a file that has nothing but its header to state one, and the header's alphas
    as text by their keys."""
    stated = {key: metadata[key] for key in HEADER_ALPHAS if metadata.get(key, "None") not in ("None", "")}
    # kohya's trainers call the factors lora_down and lora_up. musubi-tuner's convert_lora.py renames them to lora_A and
    # lora_B, multiplies them by the scale and drops the alpha tensors, but keeps the trainer's header.
    is_of_kohya = "ss_network_module" in metadata and "ss_network_alpha" in stated
    is_folded = is_of_kohya and any(".lora_A." in key for key in keys)
    if is_folded:
        del stated["ss_network_alpha"]
    finetrainers_config = _finetrainers_config(metadata)

    if _first_alpha(stated) is not None:
        origin = ScaleOrigin.HEADER_ALPHA
    elif is_folded:
        origin = ScaleOrigin.FOLDED
    elif finetrainers_config:
        origin = ScaleOrigin.FINETRAINERS_HEADER
    else:
        origin = ScaleOrigin.UNSTATED
    if FINETRAINERS_CONFIG in metadata and not is_folded:  # also listed if it does not count, to show a contradiction
        stated[f"{FINETRAINERS_CONFIG}.lora_alpha"] = str(finetrainers_config.get("lora_alpha", "unreadable"))
    return origin, stated


def _metadata(file: Path) -> dict[str, str]:
    with safe_open(file, "pt") as opened:
        return opened.metadata() or {}


def _ranks(file: Path, layers: Mapping[str, LayerKeys]) -> dict[str, int]:
    """Return the rank of each layer that has low-rank factors."""
    ranks = {}
    with safe_open(file, "pt") as opened:
        for layer, keys in layers.items():
            shapes = [opened.get_slice(keys[role]).get_shape() for role in RANK_ROLES if role in keys]
            if shapes and shapes[0] and shapes[0][0]:
                ranks[layer] = shapes[0][0]
    return ranks


def _finetrainers_config(metadata: Mapping[str, str]) -> dict[str, Any]:
    """Return the configuration in finetrainers' header; {} unless it gives a rank and an alpha.

    Other programs store other things under the same key, so a text that cannot be used is no error.
    """
    try:
        config = parse_json(metadata.get(FINETRAINERS_CONFIG, "{}"))
        numbers = [config["r"], config["lora_alpha"]]
        for name in "rank_pattern", "alpha_pattern":
            numbers += (config.get(name) or {}).values()
    except ValueError, KeyError, TypeError, AttributeError:
        return {}
    return config if all(_as_alpha(str(number)) for number in numbers) else {}


def _first_alpha(stated: Mapping[str, str]) -> float | None:
    return next(filter(None, map(_as_alpha, stated.values())), None)


def _as_alpha(text: str) -> float | None:
    """Return the number in a header's text; None unless it is positive and finite."""
    try:
        return float(text) if 0 < float(text) < math.inf else None
    except ValueError:
        return None


def _configured_scale(config: Mapping[str, Any], layer: str) -> float:
    """Return the factor by which PEFT scales a layer's change: usually alpha / rank, or 1 without a configuration."""
    if encoder := re.match(r"(text_encoder(?:_\d)?\.)", layer):  # diffusers stores a configuration for each network
        config = {key.removeprefix(encoder[1]): value for key, value in config.items() if key.startswith(encoder[1])}
    if not config:
        return 1.0

    def for_this_layer(name: str, default: Any) -> float:
        """Return the layer's "rank" or "alpha". PEFT's `rank_pattern` and `alpha_pattern` may override the default."""
        per_layer = {WRAPPER.sub("", key): value for key, value in (config.get(f"{name}_pattern") or {}).items()}
        return float(per_layer.get(get_pattern_key(list(per_layer), layer), default))

    rank = for_this_layer("rank", config["r"])
    alpha = for_this_layer("alpha", config["lora_alpha"] if "lora_alpha" in config else config["alpha"])
    return alpha / (math.sqrt(rank) if config.get("use_rslora") else rank)
