"""LoRA files of one's own, merged into a teacher: its student learns from the fine-tuned model.

Known are LoRA, DoRA, LoHa, LoKr, whole parameters and their differences, as LyCORIS, PEFT and ComfyUI define them.
Every key of a file is read, or the file is refused.
"""

from __future__ import annotations

import json
import math
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

import torch
from diffusers.loaders.single_file_model import SINGLE_FILE_LOADABLE_CLASSES
from peft.utils.other import get_pattern_key
from safetensors import SafetensorError, safe_open
from torch import Tensor, nn
from torch.nn.functional import pad

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import sha256
from pdmd.io.files import parse_json
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.lora import Factors, FineTune

#: What programs write before the names of a transformer's layers. Behind a "_" these have "_" in place of all dots.
PREFIX = re.compile(
    r"(base_model\.model\.)?(model\.)?(transformer(_2)?\.|diffusion_model\.|lora_(unet|transformer)_|lycoris_)?"
)
#: What compiled, distributed and checkpointed networks add to the names of their layers.
WRAPPER = re.compile(r"(_orig_mod|_fsdp_wrapped_module|_checkpoint_wrapped_module)[._]|(?<![^.])module\.")
#: A layer, and a part of its change by the names of PEFT and LyCORIS.
KEY = re.compile(
    r"(.+?)\.(lora[._][a-zA-Z_]+|(?:hada|lokr)_\w+|alpha|dora_scale|diff(?:_[bm])?|[wb]_norm|weight|bias)"
    r"(?:\.default)?(?:\.weight|(\.bias))?"
)
#: Other programs' names of the same parts.
SAME = {
    "lora_down": "lora_A", "lora.down": "lora_A", "lora_up": "lora_B", "lora.up": "lora_B", "w_norm": "diff",
    "b_norm": "diff_b", "lora_magnitude_vector": "dora_scale",
}  # fmt: skip
#: Parts of kinds that are not read.
OTHER_KINDS = {
    "oft_": "OFT", "boft_": "BOFT", ".on_input": "IA3", ".a1.": "GLoRA", "lora_mid": "LoCon with a Tucker core",
    "hada_t": "LoHa with a Tucker core", "lokr_t": "LoKr with a Tucker core",
}  # fmt: skip
PEFT_CONFIG = "adapter_config.json"  # beside a file of PEFT's
DIFFUSERS_CONFIG = "lora_adapter_metadata"  # in the header of a file of diffusers'
LONGEST = 12  # underscores in a layer's name, each of which may be a dot


def merge(teacher: PipelineTeacher, files: list[str], strength: float) -> None:
    """Add LoRA files to the weights of the teacher's transformers, one file for each. They have the names of diffusers,
    ComfyUI, PEFT, DiffSynth-Studio or OneTrainer. Raises UserError unless a file fits as a whole."""
    if len(files) != (count := len(teacher.experts)):
        raise UserError(
            f"teacher {teacher.name} has {count} transformer(s), teacher_lora names {len(files)} file(s); "
            "it takes one for each, with a comma between them"
        )
    for net, file in zip(teacher.experts, files, strict=True):
        try:
            teacher.merged.append(merge_file(net, Path(file), strength))
        except (OSError, SafetensorError, ValueError, KeyError, TypeError, RuntimeError) as error:
            raise UserError(
                f"teacher_lora {file} does not fit {teacher.name}: {first_line(error)}; give a LoRA for this model, in "
                "the names of diffusers, ComfyUI, PEFT, DiffSynth-Studio or OneTrainer"
            ) from None
    teacher.fine_tune = {"strength": strength, "files": {Path(file).name: sha256(Path(file)) for file in files}}


def merge_file(net: nn.Module, file: Path, strength: float, with_factors: bool = True, dry: bool = False) -> FineTune:
    """Add a LoRA file to a transformer's weights, or only what is in it besides LoRA's factors. Returns what changed;
    with `dry` the weights stay as they are. Raises ValueError if the file does not fit as a whole."""
    made = FineTune({}, {})
    own = {name.replace(".base_layer.", "."): p for name, p in net.named_parameters()}  # PEFT wraps adapted layers
    names = {name.replace(".", "_"): name for name in own}
    for layer, part, change in read_lora(file, with_factors):
        places = _places(type(net).__name__, names, layer, part, len(change.x))
        before = torch.cat([own[name].detach().float().cpu() for name in places])
        if before.numel() != change.x.numel() or len(before) != len(change.x):
            name, shape = next(iter(places)), tuple(change.x.shape)
            raise ValueError(f"the transformer's {name} has the shape {tuple(before.shape)}, the file's {shape}")
        before = before[torch.cat(list(places.values())).argsort()].reshape(change.x.shape)  # as the file has it
        difference = strength * change.difference(before)
        for name, rows in places.items():
            p, added = own[name], difference[rows].reshape(own[name].shape)
            if not dry:
                p.data = (p.float() + added.to(p.device)).to(p.dtype)
            if change.factors and p.ndim == 2:
                a, b = change.factors
                made.factors[name.removesuffix(".weight")] = a, strength * b[rows]
            elif added.any():
                made.others[name] = added.to(p.dtype)
    return made


def _places(kind: str, names: dict[str, str], layer: str, part: str, count: int) -> dict[str, Tensor]:
    """The parameters that a layer of `count` rows is, each with its rows in that layer. The layer may have diffusers'
    name or that of the model's makers, who join queries, keys and values. `names` are
    the parameters' names by their spelling without dots. Raises ValueError if there is none."""
    rows, convert = torch.arange(count), SINGLE_FILE_LOADABLE_CLASSES[kind]["checkpoint_mapping_fn"]
    for name in (f"{layer}.{part}", layer):  # some parameters are in no layer
        if same := names.get(name.replace(".", "_")):
            return {same: rows}
    for spelling in _spellings(layer):
        for name in (f"{spelling}.{part}", spelling):
            try:
                made = convert({name: rows})
            except KeyError:  # of a name that it does not know
                continue
            known = all(names.get(name.replace(".", "_")) == name for name in made)
            if known and sum(map(len, made.values())) == count:
                return made
    raise ValueError(f"the transformer has no layer {layer}")


def _spellings(layer: str) -> Iterator[str]:
    """The layer's name; where all dots were written as underscores, also each name that it can have been."""
    words = layer.split("_")
    if "." in layer or len(words) > LONGEST:
        yield layer
        return
    for marks in product("_.", repeat=len(words) - 1):
        yield "".join(word + mark for word, mark in zip(words, (*marks, ""), strict=True))


def joined(one: Factors, other: Factors) -> Factors:
    """The factors of both changes together. All have the same rank, which loaders expect."""
    made = {}
    for path in {**one, **other}:
        pairs = [factors[path] for factors in (one, other) if path in factors]
        made[path] = torch.cat([a.cpu() for a, _ in pairs]), torch.cat([b.cpu() for _, b in pairs], dim=1)
    rank = max((len(a) for a, _ in made.values()), default=0)
    return {path: (pad(a, (0, 0, 0, rank - len(a))), pad(b, (0, rank - len(a)))) for path, (a, b) in made.items()}


@dataclass(frozen=True)
class ParameterChange:
    """The change of one parameter: the difference `x`, or the new values. `factors` are A and B, where x is B A.
    `norms` are DoRA's magnitudes: those of the new values, by row or by column."""

    x: Tensor
    is_new: bool = False
    factors: tuple[Tensor, Tensor] | None = None
    norms: Tensor | None = None

    def difference(self, before: Tensor) -> Tensor:
        if not self.is_new and self.norms is None:
            return self.x
        after = self.x if self.is_new else before + self.x
        if self.norms is not None:
            by_row = self.norms.ndim == 1 or len(self.norms) == len(after)
            dims = [d for d in range(after.ndim) if d != (0 if by_row else 1)]
            found = after.norm(dim=dims, keepdim=True) + torch.finfo(after.dtype).eps
            after = after * (self.norms.reshape(found.shape) / found)
        return after - before


def read_lora(file: Path, with_factors: bool = True) -> Iterator[tuple[str, str, ParameterChange]]:
    """The changes in a file, each with its layer and "weight" or "bias". The layers have the names that the file gives
    them, without what its program writes before all of them. Raises ValueError if there is more in the file."""
    layers: dict[str, dict[str, Tensor]] = defaultdict(dict)
    with safe_open(file, "pt") as opened:
        config = json.loads((opened.metadata() or {}).get(DIFFUSERS_CONFIG, "{}"))
        for stored in opened.keys():  # noqa: SIM118
            key = WRAPPER.sub("", stored)
            if ".lora_" in key and not with_factors:
                continue
            if kind := next((kind for part, kind in OTHER_KINDS.items() if part in key), None):
                raise ValueError(f"it is {kind} ({key}), which cannot be merged")
            if not (match := KEY.fullmatch(key, PREFIX.match(key).end())):  # type: ignore[union-attr]
                raise ValueError(f"it has {key}, which pdmd does not know")
            layer, part, bias = match.groups("")
            if part == "diff_m":  # LightX2V's, of a table of scales and shifts
                layer, part = f"{layer}.modulation", "diff"
            if (part := SAME.get(part, part) + bias) in layers[layer]:
                raise ValueError(f"it changes {layer} twice")
            layers[layer][part] = x = opened.get_tensor(stored)
            if not x.numel():  # DeepSpeed's, if they were not gathered
                raise ValueError(f"{stored} is empty: a sharded model must be gathered before its LoRA is saved")
            if key.startswith("base_model.") and not config and (beside := file.with_name(PEFT_CONFIG)).is_file():
                config = parse_json(beside.read_bytes())
    config = {name.removeprefix("transformer."): value for name, value in config.items()}
    for layer, tensors in layers.items():  # one after another: whole changes take the memory of the model
        for part, change in _changes(layer, {name: x.float() for name, x in tensors.items()}, config).items():
            yield layer, part, change


def is_plain(file: Path) -> bool:
    """Whether a file has nothing but the factors of linear layers."""
    with safe_open(file, "pt") as opened:
        return all(".lora_" in key or key.endswith(".alpha") for key in opened.keys())  # noqa: SIM118


def _changes(layer: str, parts: dict[str, Tensor], config: Mapping[str, Any]) -> dict[str, ParameterChange]:
    made, scale = {}, _scale(config, layer)
    try:
        if (product := _product(parts, scale)) is not None:
            made["weight"] = product
    except KeyError as error:
        raise ValueError(f"it has no {layer}.{error.args[0]}") from None
    if "lora_B.bias" in parts:
        made["bias"] = ParameterChange(scale * parts.pop("lora_B.bias"))
    for key, part in {"diff": "weight", "diff_b": "bias", "weight": "weight", "bias": "bias"}.items():
        if key in parts and part not in made:
            made[part] = ParameterChange(parts.pop(key), is_new=key == part)
    if parts:
        raise ValueError(f"it has {layer}.{next(iter(parts))}, which does not go with the rest of that layer")
    return made


def _product(parts: dict[str, Tensor], scale: float) -> ParameterChange | None:
    """The change of a weight as LoRA, LoHa or LoKr have it. None if it is none of these. Raises KeyError if a factor
    is missing. Without an alpha in the file the scale is that of PEFT's settings."""
    alpha = parts.pop("alpha", None)

    def scaled(x: Tensor, rank: int | None) -> Tensor:
        return x * (scale if alpha is None or rank is None else float(alpha) / rank)

    def factored(name: str) -> tuple[Tensor, int | None]:
        if name in parts:  # LoKr may store a small matrix whole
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
    """What PEFT multiplies a layer's change with, by the settings of the adapter."""
    if not config:
        return 1.0

    def stated(name: str, usual: Any) -> float:
        own = {WRAPPER.sub("", key): value for key, value in (config.get(f"{name}_pattern") or {}).items()}
        return float(own.get(get_pattern_key(list(own), layer), usual))

    rank = stated("rank", config["r"])
    alpha = stated("alpha", config["lora_alpha"] if "lora_alpha" in config else config["alpha"])
    return alpha / (math.sqrt(rank) if config.get("use_rslora") else rank)
