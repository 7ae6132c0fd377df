"""Finds the layers of a denoiser or a text encoder by the names that other programs give them in adapter files."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Any

import torch
from diffusers import UNet2DConditionModel
from diffusers.loaders.single_file_model import SINGLE_FILE_LOADABLE_CLASSES
from diffusers.models.normalization import AdaLayerNormContinuous
from torch import Tensor, nn

from pdmd.errors import without_logged_warnings
from pdmd.teachers.original_names import original_layers, original_name

MAX_WORDS = 12  # the most words in a layer name for which each underscore is also tried as a dot
#: The prefix of a text encoder's layers: with its number for kohya's scripts and diffusers, with its name for ComfyUI.
TEXT_ENCODER = re.compile(r"lora_te(\d?)_|text_encoder(?:_(\d))?\.|text_encoders\.(\w+)\.transformer\.")
#: What stands before an encoder's layers or not, depending on its class and on the version of transformers.
ENCODER_WRAPPERS = re.compile(r"^((text_|language_)?model_)+")
#: What diffusers' converters raise for a name that they do not know, or because they need a whole file.
NOT_CONVERTED = (LookupError, TypeError, ValueError, StopIteration, RuntimeError, AssertionError, UnboundLocalError)
#: A pipeline's `lora_state_dict`, which translates the tensors of a plain LoRA into diffusers' names.
Convert = Callable[[dict[str, Tensor]], Any]
#: The parameters that a file's layer maps to, each with the indices of its rows in that layer.
Targets = dict[str, Tensor]


class LayerNames:
    """The parameters of a denoiser, by the names that a file may give their layers.

    diffusers' converters drop what they do not support, such as DoRA's magnitudes. So they never see a file: they are
    only asked where the rows of one layer go, and the answer serves every kind of adapter.
    """

    def __init__(self, net: Any, convert: Convert | None = None) -> None:
        self.net, self.convert = net, convert
        # PEFT wraps adapted layers
        self.parameters = {name.replace(".base_layer.", "."): p for name, p in net.named_parameters()}
        #: Each parameter's name, by its spellings with underscores for dots.
        self.names = {name.replace(".", "_"): name for name in self.parameters}
        if isinstance(net, UNet2DConditionModel):
            self.names |= {original_name(net, name).replace(".", "_"): name for name in self.parameters}
        self.original = {name.replace(".", "_"): layers for name, layers in original_layers(net).items()}

    def targets(self, layer: str, part: str, count: int) -> Targets:
        """Where the `count` rows of a file's layer go. `part` is "weight" or "bias".

        The layer may have its diffusers name or its name in the original model, where queries, keys and values are
        fused. Raises UnknownLayer if the network has no such layer.
        """
        rows = torch.arange(count)
        for name in (f"{layer}.{part}", layer):  # some parameters belong to no layer
            if parameter := self.names.get(name.replace(".", "_")):
                return {parameter: rows}
        for targets in self._candidates(layer, part, rows):
            if targets.keys() <= self.parameters.keys() and sum(map(len, targets.values())) == count:
                return targets
        raise UnknownLayer(f"the transformer has no layer {layer} with {count} rows")

    def _candidates(self, layer: str, part: str, rows: Tensor) -> Iterator[Targets]:
        yield self._by_original_name(layer, part)
        for spelling in _spellings(layer):
            for name in (f"{spelling}.{part}", spelling):
                yield self._as_in_a_checkpoint(name, rows)
        yield self._as_in_a_lora(f"diffusion_model.{layer}", ("lora_A", "lora_B"), part, rows)
        yield self._as_in_a_lora(f"lora_unet_{layer.replace('.', '_')}", ("lora_down", "lora_up"), part, rows)

    def _by_original_name(self, layer: str, part: str) -> Targets:
        targets, start = {}, 0
        for target in self.original.get(layer.removesuffix(".scale").replace(".", "_"), ()):
            if f"{target}.{part}" not in self.parameters:
                return {}
            rows = start + torch.arange(len(self.parameters[f"{target}.{part}"]))
            if isinstance(self.net.get_submodule(target.rpartition(".")[0]), AdaLayerNormContinuous):
                rows = rows.roll(len(rows) // 2)  # the original has the shift first, and diffusers the scale
            targets[f"{target}.{part}"] = rows
            start += len(rows)
        return targets

    def _as_in_a_checkpoint(self, name: str, rows: Tensor) -> Targets:
        """What diffusers makes of one tensor of an original checkpoint; empty if it does not know the name."""
        try:
            return dict(SINGLE_FILE_LOADABLE_CLASSES[type(self.net).__name__]["checkpoint_mapping_fn"]({name: rows}))
        except NOT_CONVERTED:
            return {}

    def _as_in_a_lora(self, layer: str, factors: tuple[str, str], part: str, rows: Tensor) -> Targets:
        """What diffusers makes of a LoRA of one layer whose B numbers the rows; empty if it does not know the name."""
        if self.convert is None:
            return {}
        down, up = (f"{layer}.{factor}.weight" for factor in factors)
        try:
            with without_logged_warnings():
                converted = self.convert({down: torch.ones(1, 1), up: rows[:, None].float()})
        except NOT_CONVERTED:
            return {}
        targets = {}
        for key, b in converted.items() if isinstance(converted, dict) else ():
            if target := re.fullmatch(r"transformer\.(.+)\.lora_B\.weight", key):
                targets[f"{target[1]}.{part}"] = b.flatten().long()
        has_each_row = bool(targets) and torch.equal(torch.cat(list(targets.values())).sort().values, rows)
        return targets if has_each_row else {}


class UnknownLayer(ValueError):  # noqa: N818 - says what is wrong
    """A file names a layer that the network does not have."""


def _spellings(layer: str) -> Iterator[str]:
    """The layer's name. If its dots were written as underscores, every name that it could stand for."""
    words = layer.split("_")
    if "." in layer or len(words) > MAX_WORDS:
        yield layer
        return
    for marks in product("_.", repeat=len(words) - 1):
        yield "".join(word + mark for word, mark in zip(words, (*marks, ""), strict=True))


class EncoderNames:
    """The parameters of a pipeline's text encoders, by the names that a file may give their layers."""

    def __init__(self, encoders: Mapping[str, nn.Module]) -> None:
        self.clips = sorted(name for name, net in encoders.items() if type(net).__name__.startswith("CLIP"))
        #: For each encoder, its parameters by their names in its checkpoint, and those by their plainest spelling.
        self.parameters: dict[str, dict[str, nn.Parameter]] = {}
        self.names: dict[str, dict[str, str]] = {}
        for encoder, net in encoders.items():
            parameters = {}
            for name, p in net.named_parameters(remove_duplicate=False):
                lacks_prefix = encoder in self.clips and not name.startswith(("text_model.", "text_projection."))
                parameters["text_model." * lacks_prefix + name] = p
            self.parameters[encoder] = parameters
            self.names[encoder] = {_plainest(name): name for name in parameters}

    def target(self, layer: str, part: str) -> tuple[str, str]:
        """The encoder that a file's layer belongs to, and the name of the layer's "weight" or "bias" in that encoder.
        Raises UnknownLayer if there is no such parameter."""
        prefix = TEXT_ENCODER.match(layer)
        assert prefix
        for encoder in self._encoders(prefix[1] or prefix[2] or "1", prefix[3]):
            if name := self.names.get(encoder, {}).get(_plainest(f"{layer[prefix.end() :]}.{part}")):
                return encoder, name
        raise UnknownLayer(f"the text encoders have no layer {layer}")

    def _encoders(self, number: str, comfyui_name: str | None) -> list[str]:
        """The encoders that a prefix may stand for. kohya's scripts give T5 the number 3, also in FLUX.1."""
        if comfyui_name == "clip_g":
            return self.clips[1:]
        if comfyui_name and comfyui_name.startswith("clip"):
            return self.clips[:1]
        if comfyui_name or (number == "3" and "text_encoder_3" not in self.names):
            return [name for name in self.names if name not in self.clips]
        return ["text_encoder" if number == "1" else f"text_encoder_{number}"]


def _plainest(name: str) -> str:
    return ENCODER_WRAPPERS.sub("", name.replace(".", "_"))
