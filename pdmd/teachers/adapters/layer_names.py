"""Finds the parameters of a network that the layer names in an adapter file stand for.

The programs that train LoRAs name layers in different ways. Some use diffusers' names, some those of the model's
original code, and kohya's scripts write underscores for dots. A layer of the original code may also be several layers
in diffusers: the rows of one fused `qkv` go to `to_q`, `to_k` and `to_v`. A layer's "rows" are its output channels.
"""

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
from pdmd.teachers.adapters.original_names import original_layers, original_name

#: The programs whose names for layers pdmd reads.
PROGRAMS = "diffusers", "ComfyUI", "PEFT", "kohya", "DiffSynth-Studio", "musubi-tuner", "OneTrainer"
MAX_WORDS = 12  # the most words in a layer name for which each underscore is also tried as a dot
#: The prefix of a text encoder's layers. Its groups are the encoder's number in kohya's scripts, its number in
#: diffusers, and its name in ComfyUI.
TEXT_ENCODER = re.compile(r"lora_te(\d?)_|text_encoder(?:_(\d))?\.|text_encoders\.(\w+)\.transformer\.")
#: The prefixes that an encoder's layers may or may not have, depending on its class and on the version of transformers.
ENCODER_WRAPPERS = re.compile(r"^((text_|language_)?model_)+")
#: Wan2.1-I2V's layers for the input image, in the original code and in diffusers: in each block, and before the blocks.
WAN_IMAGE_ATTENTION = (
    *(f"cross_attn.{layer}" for layer in ("k_img", "v_img", "norm_k_img")),
    *(f"attn2.{layer}" for layer in ("add_k_proj", "add_v_proj", "norm_added_k")),
)
WAN_IMAGE_EMBEDDER = (
    *(f"img_emb.proj.{index}" for index in (0, 1, 3, 4)),
    *(f"condition_embedder.image_embedder.{layer}" for layer in ("norm1", "ff.net.0.proj", "ff.net.2", "norm2")),
)
#: What diffusers' converters raise for a name that they do not know, or because they need a whole file.
NOT_CONVERTED = (LookupError, TypeError, ValueError, StopIteration, RuntimeError, AssertionError, UnboundLocalError)
#: A pipeline's `lora_state_dict`, which translates the tensors of a plain LoRA into diffusers' names.
Convert = Callable[[dict[str, Tensor]], Any]
#: Where the rows of one layer in an adapter file go. Each key is a parameter of the network, and its value has the
#: indices of the rows that it gets. For a fused `qkv`, the weight of `to_q` gets the first third of the rows.
Targets = dict[str, Tensor]


class LayerNames:
    """Finds the parameters of a denoiser by the names that an adapter file may give their layers.

    diffusers has converters for other programs' names, but they drop what they do not support, such as DoRA's
    magnitudes. So they are never given the user's file, and are only used to find out where a layer's rows go. They get
    a made-up tensor that holds the row numbers. If [0, 1, 2, 3, 4, 5] goes in as `qkv`, and [0, 1] comes out as `to_q`,
    then the first two rows belong to `to_q`. That answer serves every kind of adapter.
    """

    def __init__(self, net: Any, convert: Convert | None = None) -> None:
        self.net, self.convert = net, convert
        #: The parameters by name, without the "base_layer" that PEFT inserts when it wraps a layer.
        self.parameters = {name.replace(".base_layer.", "."): p for name, p in net.named_parameters()}
        #: Finds a parameter's name from its spelling with underscores: "attn_to_q_weight" gives "attn.to_q.weight". For
        #: a U-Net, the names in the original code are keys too.
        self.names = {name.replace(".", "_"): name for name in self.parameters}
        if isinstance(net, UNet2DConditionModel):
            self.names |= {original_name(net, name).replace(".", "_"): name for name in self.parameters}
        #: Maps a layer's name in the original code, with underscores, to the one or more layers that diffusers has for
        #: it. It is empty unless original_names.py has a table for this transformer.
        self.layers_by_original_name = {name.replace(".", "_"): layers for name, layers in original_layers(net).items()}

    def targets(self, layer: str, part: str, count: int) -> Targets:
        """Return where the `count` rows of a file's layer go. `part` is "weight" or "bias".

        The layer may have its diffusers name or its name in the original model, where queries, keys and values are
        fused. Raises UnknownLayer if the network has no such layer.
        """
        rows = torch.arange(count)
        for name in (f"{layer}.{part}", layer):  # some parameters belong to no layer
            if parameter := self.names.get(name.replace(".", "_")):
                return {parameter: rows}
        for targets in self._candidates(layer, part, rows):
            all_exist = targets.keys() <= self.parameters.keys()
            if all_exist and sum(map(len, targets.values())) == count:
                return targets
        raise UnknownLayer(f"the transformer has no layer {layer} with {count} rows")

    def _candidates(self, layer: str, part: str, rows: Tensor) -> Iterator[Targets]:
        """Yield the result of each way to translate a layer's name. A way that does not know the name gives {}."""
        yield self.by_original_name(layer, part)
        for spelling in _spellings(layer):
            for name in (f"{spelling}.{part}", spelling):
                yield self._by_checkpoint_converter(name, rows)
        yield self._by_lora_converter(f"diffusion_model.{layer}", ("lora_A", "lora_B"), part, rows)
        yield self._by_lora_converter(f"lora_unet_{layer.replace('.', '_')}", ("lora_down", "lora_up"), part, rows)

    def by_original_name(self, layer: str, part: str) -> Targets:
        """Return the targets according to the tables in original_names.py; empty if they do not have the layer.

        The layer's rows are handed out to its targets in order, and each target takes as many rows as it has.
        """
        targets = {}
        first_row = 0
        for target in self.layers_by_original_name.get(layer.removesuffix(".scale").replace(".", "_"), ()):
            name = f"{target}.{part}"
            if name not in self.parameters:
                return {}
            rows = first_row + torch.arange(len(self.parameters[name]))
            parent = self.net.get_submodule(target.rpartition(".")[0])
            if isinstance(parent, AdaLayerNormContinuous):
                rows = rows.roll(len(rows) // 2)  # the original has the shift first, and diffusers the scale
            targets[name] = rows
            first_row += len(rows)
        return targets

    def _by_checkpoint_converter(self, name: str, rows: Tensor) -> Targets:
        """Return the targets according to diffusers' converter of original checkpoints; empty if it fails.

        The converter gets a checkpoint whose only tensor holds the row numbers, and renames or splits that tensor.
        """
        try:
            convert = SINGLE_FILE_LOADABLE_CLASSES[type(self.net).__name__]["checkpoint_mapping_fn"]
            return dict(convert({name: rows}))
        except NOT_CONVERTED:
            return {}

    def _by_lora_converter(self, layer: str, factors: tuple[str, str], part: str, rows: Tensor) -> Targets:
        """Return the targets according to the pipeline's converter of LoRAs; empty if it does not know the name.

        The converter gets a LoRA of rank 1 whose B holds the row numbers. `factors` are the names for its A and B.
        """
        if self.convert is None:
            return {}
        down, up = (f"{layer}.{factor}.weight" for factor in factors)
        try:
            with without_logged_warnings():
                converted = self.convert({down: torch.ones(1, 1), up: rows[:, None].float()})
        except NOT_CONVERTED:
            return {}
        if not isinstance(converted, dict):
            return {}
        targets = {}
        for key, b in converted.items():
            if target := re.fullmatch(r"transformer\.(.+)\.lora_B\.weight", key):
                targets[f"{target[1]}.{part}"] = b.flatten().long()
        has_each_row = bool(targets) and torch.equal(torch.cat(list(targets.values())).sort().values, rows)
        return targets if has_each_row else {}


class UnknownLayer(ValueError):  # noqa: N818 - says what is wrong
    """A file names a layer that the network does not have."""


def _spellings(layer: str) -> Iterator[str]:
    """Yield every name that a layer's name could stand for, since its dots may have been written as underscores.

    "attn_to_q" gives "attn_to_q", "attn_to.q", "attn.to_q" and "attn.to.q". A name with a dot stands only for itself.
    """
    words = layer.split("_")
    if "." in layer or len(words) > MAX_WORDS:
        yield layer
        return
    for separators in product("_.", repeat=len(words) - 1):
        yield words[0] + "".join(separator + word for separator, word in zip(separators, words[1:], strict=True))


def image_layers_that_wan22_lacks(pipeline: Any) -> frozenset[str]:
    """Return the layers with which Wan2.1 attends to the input image, if the pipeline is a Wan2.2; otherwise nothing.

    LoRAs of Wan2.1-I2V are often used on Wan2.2. The names have underscores for dots.
    """
    net = pipeline.components.get("transformer")
    is_wan22 = pipeline.config.get("boundary_ratio") is not None or pipeline.config.get("expand_timesteps")
    if net is None or not type(net).__name__.startswith("Wan") or not is_wan22 or net.config.get("image_dim"):
        return frozenset()
    names = list(WAN_IMAGE_EMBEDDER)
    for block in range(len(net.blocks)):
        names += [f"blocks.{block}.{layer}" for layer in WAN_IMAGE_ATTENTION]
    return frozenset(name.replace(".", "_") for name in names)


class EncoderNames:
    """Finds the parameters of a pipeline's text encoders by the names that an adapter file may give their layers."""

    def __init__(self, encoders: Mapping[str, nn.Module]) -> None:
        #: The names of the encoders that are CLIP models.
        self.clip_encoders = sorted(name for name, net in encoders.items() if type(net).__name__.startswith("CLIP"))
        #: For each encoder: its parameters, by their names in its checkpoint.
        self.parameters: dict[str, dict[str, nn.Parameter]] = {}
        #: For each encoder: those names, by their `_lookup_key`.
        self.names: dict[str, dict[str, str]] = {}
        for encoder, net in encoders.items():
            parameters = {}
            for name, parameter in net.named_parameters(remove_duplicate=False):
                if encoder in self.clip_encoders and not name.startswith(("text_model.", "text_projection.")):
                    name = f"text_model.{name}"  # transformers 5 leaves out this prefix of CLIP's checkpoints
                parameters[name] = parameter
            self.parameters[encoder] = parameters
            self.names[encoder] = {_lookup_key(name): name for name in parameters}

    def target(self, layer: str, part: str) -> tuple[str, str]:
        """Return the encoder that a file's layer belongs to, and the name of the layer's "weight" or "bias" in it.

        Raises UnknownLayer if there is no such parameter.
        """
        prefix = TEXT_ENCODER.match(layer)
        assert prefix
        kohya_number, diffusers_number, comfyui_name = prefix.groups()
        key = _lookup_key(f"{layer[prefix.end() :]}.{part}")
        for encoder in self._encoders_for_prefix(kohya_number or diffusers_number or "1", comfyui_name):
            if name := self.names.get(encoder, {}).get(key):
                return encoder, name
        raise UnknownLayer(f"the text encoders have no layer {layer}")

    def _encoders_for_prefix(self, number: str, comfyui_name: str | None) -> list[str]:
        """Return the encoders that a prefix may stand for, given the number or ComfyUI's name in that prefix.

        Usually the number 2 stands for "text_encoder_2", and so on. But kohya's scripts give T5 the number 3 even in
        FLUX.1, which has only two encoders. Such a 3 stands for any encoder that is not a CLIP model.
        """
        # In ComfyUI, "clip_g" is the second CLIP model, and any other "clip..." is the first.
        if comfyui_name == "clip_g":
            return self.clip_encoders[1:]
        if comfyui_name and comfyui_name.startswith("clip"):
            return self.clip_encoders[:1]
        if comfyui_name or (number == "3" and "text_encoder_3" not in self.names):
            return [name for name in self.names if name not in self.clip_encoders]
        return ["text_encoder" if number == "1" else f"text_encoder_{number}"]


def _lookup_key(name: str) -> str:
    """Return a parameter's name in the form that all its spellings share: with underscores, and without wrappers."""
    return ENCODER_WRAPPERS.sub("", name.replace(".", "_"))
