"""Merges the user's own LoRA files into a teacher, so that the student learns from the fine-tuned model.

It supports LoRA, DoRA, LoHa, LoKr, full parameters and parameter differences, as LyCORIS, PEFT and ComfyUI define them.
A file with a key that is not understood is refused.
"""

from __future__ import annotations

import json
import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from peft.utils.other import get_pattern_key
from safetensors import SafetensorError, safe_open
from torch import Tensor, nn

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import sha256
from pdmd.io.files import parse_json
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.layer_names import TEXT_ENCODER, LayerNames, UnknownLayer, encoder_layer
from pdmd.teachers.runtime.lora import Factors, FineTune, add_factors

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
#: Translates the tensors of a file into diffusers' names.
Convert = Callable[[dict[str, Tensor]], Any]


def merge(teacher: PipelineTeacher, files: Sequence[str], strength: float) -> None:
    """Merge adapter files into a teacher. One denoiser takes any number of files; several denoisers take one each.

    The files may use the layer names of diffusers, ComfyUI, PEFT, kohya, DiffSynth-Studio or OneTrainer. Raises
    UserError if any part of a file does not fit.
    """
    teacher.merged = _merge_files(
        teacher.pipeline, teacher.experts, teacher.tunable_encoders, files, strength, teacher.name
    )
    for merged in teacher.merged:
        teacher.change_encoders(merged.encoders)
    checksums: dict[str, str] = {}
    for number, file in enumerate(map(Path, files), start=1):  # PEFT gives all its files one name
        checksums[f"{number}/{file.name}" if file.name in checksums else file.name] = sha256(file)
    teacher.fine_tune = {"strength": strength, "files": checksums}


def merge_into_pipeline(
    pipeline: Any, denoisers: Sequence[nn.Module], files: Sequence[str], strength: float, name: str
) -> None:
    """Merge adapter files into the `denoisers` and text encoders of a loaded diffusers pipeline, as `merge` does for a
    teacher. `name` is the model's name in messages. Raises UserError if any part of a file does not fit."""
    encoders = {}
    for part, net in pipeline.components.items():
        if part.startswith("text_encoder") and isinstance(net, nn.Module):
            encoders[part] = net
    for merged in _merge_files(pipeline, denoisers, encoders, files, strength, name):
        for part, factors in merged.encoders.items():
            add_factors(encoders[part], factors)


def _merge_files(
    pipeline: Any,
    denoisers: Sequence[nn.Module],
    encoders: Mapping[str, nn.Module],
    files: Sequence[str],
    strength: float,
    name: str,
) -> list[FineTune]:
    """Merge files into the denoisers, and return what changed for each. Changes of `encoders` are only returned."""
    if len(denoisers) > 1 and len(files) != len(denoisers):
        raise UserError(
            f"{name} has {len(denoisers)} transformers and got {len(files)} LoRA file(s); give one for each, "
            "beginning with the transformer for high noise"
        )
    convert = getattr(pipeline, "lora_state_dict", None) if hasattr(pipeline, "transformer") else None
    merged = [FineTune({}, {}) for _ in denoisers]
    for index, file in enumerate(files):
        k = index % len(denoisers)
        try:
            change = merge_file(denoisers[k], Path(file), strength, encoders=encoders, convert=convert)
        except (OSError, SafetensorError, ValueError, KeyError, TypeError, RuntimeError) as error:
            raise UserError(
                f"the LoRA {file} does not fit {name}: {first_line(error)}; give a LoRA for this model, in the names "
                "of diffusers, ComfyUI, PEFT, kohya, DiffSynth-Studio or OneTrainer"
            ) from error
        merged[k] = _sum(merged[k], change)
    return merged


def _sum(first: FineTune, second: FineTune) -> FineTune:
    others = first.others | second.others
    for name in first.others.keys() & second.others.keys():
        others[name] = first.others[name] + second.others[name]
    encoders = {}
    for name in first.encoders | second.encoders:
        encoders[name] = joined(first.encoders.get(name, {}), second.encoders.get(name, {}))
    return FineTune(_stacked(first.factors, second.factors), others, encoders)


def merge_file(
    net: nn.Module,
    file: Path,
    strength: float,
    with_factors: bool = True,
    dry: bool = False,
    encoders: Mapping[str, nn.Module] | None = None,
    convert: Convert | None = None,
) -> FineTune:
    """Merge a LoRA file into a denoiser's weights, and return what changed.

    Without `with_factors`, the low-rank factors are skipped and only the rest of the file is merged. With `dry`, the
    weights stay unchanged. The file may change the text `encoders` too; these
    changes are only returned. Raises ValueError if any part of the file does not fit.
    """
    merged, names = FineTune({}, {}), LayerNames(net)
    if convert and _has_known_names(file, names):
        convert = None
    for layer, part, change in read_lora(file, with_factors, convert):
        if in_encoder := encoder_layer(layer, encoders or {}):
            encoder, path, module = in_encoder
            if not change.factors or change.x.shape != module.weight.shape:
                raise ValueError(f"its change of {layer} is no LoRA of that layer's size")
            a, b = change.factors
            merged.encoders.setdefault(encoder, {})[path] = a, strength * b
            continue
        targets = names.targets(layer, part, len(change.x))
        before = torch.cat([names.parameters[name].detach().float().cpu() for name in targets])
        if before.numel() != change.x.numel() or len(before) != len(change.x):
            name, shape = next(iter(targets)), tuple(change.x.shape)
            raise ValueError(f"the transformer's {name} has the shape {tuple(before.shape)}, the file's {shape}")
        before = before[torch.cat(list(targets.values())).argsort()].reshape(change.x.shape)  # the file's row order
        difference = strength * change.difference(before)
        for name, rows in targets.items():
            p = names.parameters[name]
            added = difference[rows].reshape(p.shape)
            if not dry:
                p.data = (p.float() + added.to(p.device)).to(p.dtype)
            if change.factors and p.ndim in (2, 4):  # a linear layer, or a convolution of images
                a, b = change.factors
                a, b = a.reshape(len(a), *p.shape[1:]), b.reshape(len(b), len(a), *[1] * (p.ndim - 2))
                merged.factors[name.removesuffix(".weight")] = a, strength * b[rows]
            elif added.any():
                merged.others[name] = added.to(p.dtype)
    return merged


def _has_known_names(file: Path, names: LayerNames) -> bool:
    """Whether the denoiser has the first layer that a file changes outside of the text encoders."""
    for layer, part, change in read_lora(file):
        if not TEXT_ENCODER.match(layer):
            try:
                return bool(names.targets(layer, part, len(change.x)))
            except UnknownLayer:
                return False
    return True


def _stacked(first: Factors, second: Factors) -> Factors:
    stacked = {}
    for path in {**first, **second}:
        pairs = [factors[path] for factors in (first, second) if path in factors]
        stacked[path] = torch.cat([a.cpu() for a, _ in pairs]), torch.cat([b.cpu() for _, b in pairs], dim=1)
    return stacked


def joined(first: Factors, second: Factors) -> Factors:
    """The factors of the sum of two low-rank changes. All layers are padded to the same rank, as loaders expect."""
    stacked = _stacked(first, second)
    rank = max((len(a) for a, _ in stacked.values()), default=0)
    padded = {}
    for path, (a, b) in stacked.items():
        spare = rank - len(a)
        zeros_a, zeros_b = a.new_zeros(spare, *a.shape[1:]), b.new_zeros(len(b), spare, *b.shape[2:])
        padded[path] = torch.cat([a, zeros_a]), torch.cat([b, zeros_b], dim=1)
    return padded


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
        if not self.is_new and self.norms is None:
            return self.x
        after = self.x if self.is_new else before + self.x
        if self.norms is not None:
            by_row = self.norms.ndim == 1 or len(self.norms) == len(after)
            dims = [d for d in range(after.ndim) if d != (0 if by_row else 1)]
            current_norms = after.norm(dim=dims, keepdim=True) + torch.finfo(after.dtype).eps
            after = after * (self.norms.reshape(current_norms.shape) / current_norms)
        return after - before


def read_lora(
    file: Path, with_factors: bool = True, convert: Convert | None = None
) -> Iterator[tuple[str, str, ParameterChange]]:
    """Yields each change in a file as (layer, "weight" or "bias", change).

    Layers keep the file's names, without the prefix of the program that wrote it, unless `convert` translates them.
    Raises ValueError if the file contains anything unsupported.
    """
    layers: dict[str, dict[str, Tensor]] = defaultdict(dict)
    with safe_open(file, "pt") as opened:
        config = json.loads((opened.metadata() or {}).get(DIFFUSERS_CONFIG, "{}"))
        names = [name for name in opened.keys() if with_factors or ".lora_" not in name]  # noqa: SIM118
        tensors = {name: opened.get_tensor(name) for name in names}
    if convert:
        tensors = _converted(tensors, convert)
    for stored, x in tensors.items():
        key = WRAPPER.sub("", stored)
        for part, kind in UNSUPPORTED.items():
            if part in key:
                raise ValueError(f"it is {kind} ({key}), which cannot be merged")
        if not (match := KEY.fullmatch(key, PREFIX.match(key).end())):  # type: ignore[union-attr]
            raise ValueError(f"it has {key}, which pdmd does not know")
        layer, part, bias = match.groups("")
        if part == "diff_m":  # LightX2V's name for the difference of a scale-shift table
            layer, part = f"{layer}.modulation", "diff"
        part = ALIASES.get(part, part) + bias
        if part in layers[layer]:
            raise ValueError(f"it changes {layer} twice")
        layers[layer][part] = x
        if not x.numel():  # DeepSpeed saves empty tensors unless the shards were gathered
            raise ValueError(f"{stored} is empty: a sharded model must be gathered before its LoRA is saved")
        peft_config = file.with_name(PEFT_CONFIG)
        if key.startswith("base_model.") and not config and peft_config.is_file():
            config = parse_json(peft_config.read_bytes())
    config = {re.sub(r"^(transformer|unet)\.", "", name): value for name, value in config.items()}
    for layer, parts in layers.items():  # one layer at a time: all dense changes are as large as the model
        in_float32 = {name: x.float() for name, x in parts.items()}
        for part, change in _changes(layer, in_float32, config).items():
            yield layer, part, change


def _converted(tensors: dict[str, Tensor], convert: Convert) -> dict[str, Tensor]:
    """A file's tensors in diffusers' names. Those of text encoders stay as they are. Raises ValueError if a part of the
    file is lost, which diffusers would only log."""
    of_encoders = {name: x for name, x in tensors.items() if TEXT_ENCODER.match(name)}
    of_denoiser = {name: x for name, x in tensors.items() if name not in of_encoders}
    converted = convert(dict(of_denoiser))

    def weights(named: Mapping[str, Tensor]) -> int:
        return sum(x.numel() for x in named.values() if x.ndim)

    if not isinstance(converted, dict) or weights(converted) < weights(of_denoiser):
        raise ValueError("neither pdmd nor diffusers knows all of its layers")
    return converted | of_encoders


def is_plain(file: Path) -> bool:
    """Whether a file contains only low-rank factors and their alphas."""
    with safe_open(file, "pt") as opened:
        return all(".lora_" in key or key.endswith(".alpha") for key in opened.keys())  # noqa: SIM118


def _changes(layer: str, parts: dict[str, Tensor], config: Mapping[str, Any]) -> dict[str, ParameterChange]:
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
    if parts:
        raise ValueError(f"it has {layer}.{next(iter(parts))}, which does not go with the rest of that layer")
    return changes


def _product(parts: dict[str, Tensor], scale: float) -> ParameterChange | None:
    """The weight change that a layer's LoRA, LoHa or LoKr factors define, or None if it has no such factors.

    The tensors that are used are removed from `parts`. `scale` applies if the file has no alpha. Raises KeyError if a
    factor is missing.
    """
    alpha = parts.pop("alpha", None)

    def scaled(x: Tensor, rank: int | None) -> Tensor:
        return x * (scale if alpha is None or rank is None else float(alpha) / rank)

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
