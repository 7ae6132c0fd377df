"""Reads a diffusers pipeline with all of its parts, and puts it on a device, so that it can be called unchanged.

A "part" is one of the pipeline's components, such as its transformer or its VAE. pipeline_loader.py loads a model for
sampling in three steps from this file:

1. `whole_pipeline` reads the parts. For one of diffusers' modular pipelines, `fill_modular_pipeline` does.
2. `convert_for_autoencoder` lets a 16-bit pipeline use its float32 VAE.
3. `move_to` puts the pipeline on its device.

If the GPU later runs out of memory during sampling, `save_memory` makes room for another try.
"""

from importlib import import_module
from pathlib import Path
from typing import Any

import diffusers
import torch
from diffusers.models.autoencoders.vae import DiagonalGaussianDistribution
from torch import Tensor, nn
from torch.utils._pytree import tree_map, tree_map_only

from pdmd.errors import explained, without_logged_warnings
from pdmd.io.checksums import cached_sha256, json_sha256
from pdmd.io.console.once import log_once_per_command
from pdmd.io.libraries.differences import dtype_option, todays_tokenizer_name
from pdmd.sample.foreign import modular
from pdmd.sample.model import OFFLOADED
from pdmd.teachers.families.stock.recording import in_float32
from pdmd.teachers.families.stock.tiles import enable_tiles
from pdmd.teachers.runtime.embeddings import load_encoder, model_class
from pdmd.teachers.runtime.reading import AUTOENCODER, finish_loading_part, read_pipeline
from pdmd.teachers.runtime.runner import fit_on
from pdmd.teachers.sources.pipeline_folder import (
    LIBRARIES,
    SAFETY_CHECKER,
    WEIGHT_SUFFIXES,
    PipelineFolder,
    chosen_weights,
    variant_of,
)


def whole_pipeline(files: PipelineFolder, pipeline_type: Any, dtype: torch.dtype, name: str) -> Any:
    """Read the pipeline in a downloaded folder, and return it.

    The safety checker and the watermark are left out, because they would distort measurements. Raises UserError if a
    part is missing or damaged.
    """
    ready_parts: dict[str, Any] = {}  # the parts that diffusers is given, and so does not load itself
    if SAFETY_CHECKER in files.parts and SAFETY_CHECKER in pipeline_type._optional_components:
        ready_parts[SAFETY_CHECKER] = None
    with explained(f"cannot load {name} as a {files.class_name}"):
        for part, (library, class_name) in files.parts.items():
            if library == "transformers" and model_class(class_name) and part not in ready_parts:
                ready_parts[part] = load_encoder(files, part, dtype)
        pipeline = read_pipeline(files, pipeline_type, ready_parts, {"default": dtype})
    if getattr(pipeline, "watermark", None):
        pipeline.watermark = None
    return pipeline


def fill_modular_pipeline(pipeline: Any, files: PipelineFolder, dtype: torch.dtype, name: str) -> str:
    """Load the parts and options that a modular pipeline's folder names into the empty `pipeline`.

    Parts may lie in the folders of other models. Returns a checksum of the weights of those parts, which results record
    so that pdmd notices when the model has changed. Raises UserError if a part is missing or damaged, which diffusers
    would only log.
    """
    parts = {}
    outside_checksums = []
    for part, (library, class_name) in files.parts.items():
        place = modular.place_of(files, part)
        if place is None:  # the pipeline does without this part
            continue
        folder, subfolder = place
        loading_options = files.index[part][2]  # an entry of the index is [library, class, options]
        weights = chosen_weights(folder.inside(subfolder), loading_options.get("variant"))
        part_dtype = torch.float32 if part == AUTOENCODER else dtype
        with explained(f"cannot load the {part} of {name}"):
            parts[part] = _read_part(library, class_name, folder.path / subfolder, weights, part_dtype)
            finish_loading_part(parts[part], folder, subfolder, weights)
        is_from_another_model = folder is not files
        if is_from_another_model:
            weight_files = [folder.path / file for file in weights if file.endswith(WEIGHT_SUFFIXES)]
            outside_checksums += [cached_sha256(file) for file in weight_files]
    options = {key: value for key, value in files.options.items() if key in pipeline.config}
    with without_logged_warnings():  # about where the parts came from
        pipeline.update_components(**parts, **options)
    return json_sha256(outside_checksums)


def _read_part(library: str, class_name: str, folder: Path, weights: list[str], dtype: torch.dtype) -> Any:
    """Read one part of a modular pipeline. The names of the files of `weights` give its variant, such as fp16."""
    module_name = library if library in LIBRARIES else f"diffusers.pipelines.{library}"
    with todays_tokenizer_name():
        part_type = getattr(import_module(module_name), class_name)
    if not issubclass(part_type, nn.Module):
        return part_type.from_pretrained(folder)
    variant = variant_of(weights[0]) if weights else None
    precision = dtype_option("diffusers" if issubclass(part_type, diffusers.ModelMixin) else "transformers", dtype)
    return part_type.from_pretrained(folder, **precision, variant=variant)


def convert_for_autoencoder(pipeline: Any, dtype: torch.dtype) -> bool:
    """Let a pipeline that computes in `dtype` use its autoencoder, which stays in float32.

    `encode` and `decode` are wrapped so that they get float32, and the encoded latents are converted back to `dtype`.
    Returns whether they were wrapped. Wan's pipelines need no wrapping, because they convert the tensors themselves.
    """
    vae = getattr(pipeline, AUTOENCODER, None)
    if vae is None or dtype == torch.float32 or isinstance(vae, diffusers.AutoencoderKLWan):
        return False
    decode, encode = vae.decode, vae.encode

    def decode_in_float32(*args: Any, **kwargs: Any) -> Any:
        args, kwargs = tree_map_only(Tensor, in_float32, (args, kwargs))
        return decode(*args, **kwargs)

    def encode_in_float32(*args: Any, **kwargs: Any) -> Any:
        args, kwargs = tree_map_only(Tensor, in_float32, (args, kwargs))
        return tree_map(in_dtype, encode(*args, **kwargs))

    def in_dtype(latents: Any) -> Any:
        if isinstance(latents, DiagonalGaussianDistribution):
            return type(latents)(latents.parameters.to(dtype))
        return latents.to(dtype) if isinstance(latents, Tensor) else latents

    vae.decode, vae.encode = decode_in_float32, encode_in_float32
    return True


def move_to(pipeline: Any, device: torch.device, name: str) -> None:
    """Put a pipeline on a device. If its weights do not fit on a GPU, only the running part is kept there."""
    nets = [part for part in pipeline.components.values() if isinstance(part, nn.Module)]
    if fit_on(device, nets):
        pipeline.to(device)
        return
    is_offloaded = offload(pipeline, device, name)
    if not is_offloaded:  # it cannot be offloaded, so try the whole pipeline anyway
        pipeline.to(device)


def save_memory(pipeline: Any, device: torch.device, name: str) -> bool:
    """Take the next measure after a GPU has run out of memory. Returns False if nothing is left to try.

    The first measure is to offload the pipeline's idle parts, and the second is to decode in tiles.
    """
    if device.type != "cuda":
        return False
    if offload(pipeline, device, name):
        return True
    if enable_tiles(getattr(pipeline, "vae", None)):
        log_once_per_command(f"{name} has too little memory on {device}, so its samples are decoded in tiles")
        return True
    return False


def offload(pipeline: Any, device: torch.device, name: str) -> bool:
    """Keep only the running part of a pipeline on the GPU. Returns False if the pipeline already does so, or cannot."""
    # diffusers keeps the hooks of an offloaded pipeline in `_all_hooks`.
    if not hasattr(pipeline, "enable_model_cpu_offload") or getattr(pipeline, "_all_hooks", None):
        return False
    log_once_per_command(OFFLOADED.format(name=name, device=device))
    index = torch.cuda.current_device() if device.index is None else device.index  # diffusers would take cuda:0
    pipeline.enable_model_cpu_offload(device=torch.device("cuda", index))
    return True
