"""Reads a diffusers pipeline, or one of its networks, from a folder, and checks that the result matches the files.

If a weight is missing, or a stored tensor has no place in the network, diffusers and transformers only log that. pdmd
would then run another model than the user meant. So each loaded network is compared with its files, and a mismatch that
matters is an error.

A quantised file may store a weight together with a scale, and the true weight is their product. Both libraries ignore
these scales, so they are applied here.
"""

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from diffusers import ModelMixin
from torch import nn

from pdmd.io.libraries.differences import dtype_option, todays_tokenizer_name
from pdmd.teachers.runtime.lora import encoder_parameter, round_merged_weight
from pdmd.teachers.sources.headers import (
    NEEDS_SPARSE_ATTENTION,
    QUANTISATION_MARK,
    SPARSE_GATE,
    first_and_count,
    report_unused,
    scales_in,
    tensor_files,
)
from pdmd.teachers.sources.pipeline_folder import PipelineFolder, chosen_weights, variant
from pdmd.teachers.sources.quantised import WeightReader

#: The name of a pipeline's autoencoder, which always runs in float32.
AUTOENCODER = "vae"
TOKENIZER_FILE = "tokenizer.json"
#: Matches the names of tensors that belong to an adapter or to a quantised layer. A network that leaves such tensors
#: out is another model.
CHANGES_WEIGHTS = re.compile(r"lora[._]|lokr_|hada_|absmax|quant_state|qweight|weight_scale|scale_weight|\.SCB$")


def read_pipeline(
    files: PipelineFolder, pipeline_class: Any, given_parts: Mapping[str, Any], dtypes: Mapping[str, torch.dtype]
) -> Any:
    """Load the pipeline in a folder as a `pipeline_class`, and return it.

    `given_parts` has the parts that the caller supplies, by name. They are not read from the folder. `dtypes` has the
    precision of parts by their names, and the precision of all other parts under "default".

    Raises ValueError if a network lacks weights, or if loading has left out tensors of its files that it needs.
    """
    dtypes = {**dtypes, AUTOENCODER: torch.float32}
    reads_weights = any(files.weights_of(name) for name in files.parts if name not in given_parts)
    # If no weights are read, those of the variant (such as fp16) may not be downloaded, and diffusers would refuse it.
    variant = files.variant if reads_weights else None
    with todays_tokenizer_name():
        pipeline = pipeline_class.from_pretrained(
            files.path, **dtype_option("diffusers", dtypes), variant=variant, **given_parts
        )
    for name, part in pipeline.components.items():
        if name not in given_parts:
            finish_loading_part(part, files, name, files.weights_of(name))
        if type(part).__name__ == "AutoencoderKLAllegro":  # it can only work in tiles
            part.enable_tiling()
    return pipeline


def finish_loading_part(part: Any, files: PipelineFolder, subfolder: str, weights: list[str]) -> None:
    """Finish loading one part of a pipeline, which lies in `subfolder`.

    A network is checked against `weights`, the files that it was read from. A T5 tokenizer is made to follow its
    tokenizer.json exactly. Any other part is left as it is.
    """
    if isinstance(part, torch.nn.Module):
        complete_network(part, [files.path / file for file in weights])
    else:
        follow_tokenizer_file(part, files.path / subfolder)


def follow_tokenizer_file(tokenizer: Any, folder: Path) -> None:
    """Make a T5 tokenizer, such as Wan's, follow its tokenizer.json exactly, as it did when the model was trained.

    transformers 5 takes the vocabulary from that file, but not the handling of characters outside the vocabulary.
    """
    import transformers

    file = folder / TOKENIZER_FILE
    if isinstance(tokenizer, transformers.T5TokenizerFast) and file.is_file():
        tokenizer._tokenizer = type(tokenizer.backend_tokenizer).from_file(str(file))


def load_network(architecture: Any, folder: Path, dtype: torch.dtype = torch.float32) -> Any:
    """Load a network of the diffusers class `architecture` from a folder. Raises ValueError like `complete_network`."""
    net = architecture.from_pretrained(folder, **dtype_option("diffusers", dtype), variant=variant(folder))
    complete_network(net, _weight_files(folder))
    return net


def _weight_files(folder: Path) -> list[Path]:
    """Return the files that the network in a folder is loaded from. The folder may hold other variants as well."""
    names = chosen_weights(file.name for file in folder.glob("*"))
    return [folder / name for name in names]


def round_stochastically(net: nn.Module, folder: Path) -> None:
    """Read a network's bfloat16 weights from its folder again, and this time round them stochastically.

    This is for files that have a LoRA merged into their weights. diffusers rounds to the nearest bfloat16 as it loads
    them, which loses most of a small LoRA.
    """
    reader = WeightReader(tensor_files(_weight_files(folder)), {})
    for name, p in net.named_parameters():
        if p.dtype == torch.bfloat16:
            p.data = round_merged_weight(reader.read(name).float(), p.dtype)


def complete_network(net: Any, files: Sequence[Path]) -> None:
    """Finish loading a network that diffusers has read from these files: apply scales, and report unused tensors.

    Raises ValueError if weights are missing, or if the network would be wrong without the unused tensors.
    """
    class_name = type(net).__name__
    stored = tensor_files(files)
    lacking = [name for name, p in net.named_parameters() if p.is_meta]  # diffusers leaves them on the meta device
    if lacking:
        raise ValueError(f"{class_name}: {missing_weights_message(lacking)}")
    # The rest needs one of diffusers' own networks. If it is quantised, its quantiser has dealt with the files.
    if not isinstance(net, ModelMixin) or net.config.get("quantization_config"):
        return

    unused = _unused_tensors(net, stored)
    if any(SPARSE_GATE in name for name in unused):  # the layers that FastVideo's sparse attention adds
        raise ValueError(NEEDS_SPARSE_ATTENTION)

    is_autoencoder = class_name.startswith("Autoencoder")
    if is_autoencoder and scales_in(stored):
        raise ValueError(f"{class_name}: its weights have scales; give the autoencoder in 16 or 32 bits")
    unused -= _apply_scales(stored, net.get_parameter)  # changes the weights, and so uses the scales' tensors

    extra_layers = [name for name in unused if name.endswith(".weight") and not CHANGES_WEIGHTS.search(name)]
    if extra_layers and not is_autoencoder:
        raise ValueError(
            f"{class_name}: its files have {first_and_count(extra_layers)}, for which its config.json has no place"
        )
    _check_unused(class_name, unused, stored)


def _unused_tensors(net: Any, stored: Mapping[str, Path]) -> set[str]:
    """Return the names of the stored tensors that a network has no place for, except those that its class ignores."""
    renamed = dict(stored)
    ModelMixin._fix_state_dict_keys_on_load(net, renamed)  # updates old names of attention layers, in place
    unused = renamed.keys() - net.state_dict().keys() - dict(net.named_buffers()).keys()
    for pattern in net._keys_to_ignore_on_load_unexpected or ():
        unused = {name for name in unused if not re.search(pattern, name)}
    return unused


def complete_encoder(encoder: nn.Module, files: Sequence[Path], loading_info: Mapping[str, Collection[str]]) -> None:
    """Finish loading a model that transformers has read from these files, as `complete_network` does for diffusers.

    `loading_info` is what `from_pretrained` has reported. Missing weights raise a ValueError, because transformers has
    initialised them randomly.
    """
    if lacking := sorted(loading_info["missing_keys"]):
        raise ValueError(missing_weights_message(lacking))
    if getattr(encoder.config, "quantization_config", None):
        return
    stored = tensor_files(files)
    applied = _apply_scales(stored, lambda name: encoder_parameter(encoder, name))
    applied |= {name.removeprefix("text_model.") for name in applied}  # CLIP lacks this prefix in transformers 5
    _check_unused(type(encoder).__name__, set(loading_info["unexpected_keys"]) - applied, stored)


def _apply_scales(stored: Mapping[str, Path], get_parameter: Callable[[str], nn.Parameter]) -> set[str]:
    """Give each parameter that is stored with a scale its true value. Return the names of the scales' tensors."""
    scales = scales_in(stored)
    reader = WeightReader(stored, scales)
    for name in scales:
        p = get_parameter(name)
        p.data = reader.read(name).to(p)
    return set(scales.values())


def _check_unused(class_name: str, names: Collection[str], stored: Mapping[str, Path]) -> None:
    """Report the unused tensors with these names. Raises ValueError if one of them should have changed the weights."""
    # A quantisation mark only says how to compute in eight bits. pdmd computes in 16 or 32, so it needs no message.
    unused = [name for name in names if not QUANTISATION_MARK.search(name)]
    if needed := [name for name in unused if CHANGES_WEIGHTS.search(name)]:
        raise ValueError(
            f"{class_name}: its files have {first_and_count(needed)}; save it with plain weights, with adapters merged"
        )
    if unused and stored:
        first_file = next(iter(stored.values()))
        report_unused(first_file.parent, unused)


def missing_weights_message(names: Sequence[str]) -> str:
    others = " and others" if len(names) > 1 else ""
    return f"its files lack {len(names)} of its weights: {names[0]}{others}"
