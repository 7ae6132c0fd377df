"""Reads a diffusers pipeline with all of its parts, for calling it unchanged."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path
from typing import Any

import diffusers
import torch
from torch import nn

from pdmd.errors import UserError, explained, warn, without_logged_warnings
from pdmd.foreign import modular
from pdmd.io.checksums import cached_sha256, json_sha256
from pdmd.teachers.runtime.embeddings import follow_tokenizer_file, load_encoder, model_class
from pdmd.teachers.runtime.stored_weights import complete_network
from pdmd.teachers.sources.pipeline_folder import (
    LIBRARIES,
    SAFETY_CHECKER,
    WEIGHT_SUFFIXES,
    PipelineFolder,
    chosen_weights,
    variant_of,
)

#: The share of a GPU's free memory that a pipeline's weights may fill. Larger pipelines offload their idle parts.
WEIGHTS_ON_GPU = 0.85


def read_pipeline(files: PipelineFolder, kind: Any, dtype: torch.dtype, name: str) -> Any:
    """The pipeline of the class `kind` in a downloaded folder, without its safety checker and its watermark, which
    would distort measurements. Raises UserError if a part is missing or damaged."""
    given: dict[str, Any] = {}
    if SAFETY_CHECKER in files.parts and SAFETY_CHECKER in kind._optional_components:
        given[SAFETY_CHECKER] = None
    lacking = [part for part in files.lacking(weights=False) if part not in given]
    if lacking:
        raise UserError(f"{name} lacks {', '.join(lacking)}, which its model_index.json names")
    with explained(f"cannot load {name} as a {files.class_name}"):
        for part, (library, model) in files.parts.items():
            if library == "transformers" and model_class(model) and part not in given:
                given[part] = load_encoder(files, part, dtype)
        dtypes = {part: _dtype_of(model, dtype) for part, (_, model) in files.parts.items()} | {"default": dtype}
        pipeline = kind.from_pretrained(files.path, dtype=dtypes, variant=files.variant, **given)
        for part, loaded in pipeline.components.items():
            if part not in given:
                _complete(loaded, files, part, files.weights_of(part))
    if getattr(pipeline, "watermark", None):
        pipeline.watermark = None
    return pipeline


def fill_modular_pipeline(pipeline: Any, files: PipelineFolder, dtype: torch.dtype, name: str) -> str:
    """Give a modular pipeline the parts and options that its folder names. Returns a hash of the weights that are in
    other folders. Raises UserError if a part is missing or damaged, which diffusers would only log."""
    parts, elsewhere = {}, []
    for part, (library, model) in files.parts.items():
        place = modular.place_of(files, part)
        if place is None:
            continue
        folder, subfolder = place
        weights = chosen_weights(folder.inside(subfolder), files.index[part][2].get("variant"))
        with explained(f"cannot load the {part} of {name}"):
            parts[part] = _read_part(library, model, folder.path / subfolder, weights, dtype)
            _complete(parts[part], folder, subfolder, weights)
        if folder is not files:
            elsewhere += [cached_sha256(folder.path / file) for file in weights if file.endswith(WEIGHT_SUFFIXES)]
    options = {key: value for key, value in files.options.items() if key in pipeline.config}
    with without_logged_warnings():  # about where the parts came from
        pipeline.update_components(**parts, **options)
    return json_sha256(elsewhere)


def _read_part(library: str, model: str, folder: Path, weights: list[str], dtype: torch.dtype) -> Any:
    module = import_module(library if library in LIBRARIES else f"diffusers.pipelines.{library}")
    kind = getattr(module, model)
    if not issubclass(kind, nn.Module):
        return kind.from_pretrained(folder)
    variant = variant_of(weights[0]) if weights else None
    return kind.from_pretrained(folder, dtype=_dtype_of(model, dtype), variant=variant)


def _dtype_of(model: str, dtype: torch.dtype) -> torch.dtype:
    """Wan's makers run their autoencoder in float32."""
    return torch.float32 if model == "AutoencoderKLWan" else dtype


def _complete(part: Any, files: PipelineFolder, subfolder: str, weights: list[str]) -> None:
    """Account for all tensors of a network, and make a tokenizer follow its file."""
    if isinstance(part, diffusers.ModelMixin):
        complete_network(part, [files.path / file for file in weights])
    else:
        follow_tokenizer_file(part, files.path / subfolder)


def move_to(pipeline: Any, device: torch.device, name: str) -> None:
    """Put a pipeline on a device. If it does not fit on a GPU, only the part that is running is there."""
    size = 0
    for part in pipeline.components.values():
        if isinstance(part, nn.Module):
            size += sum(p.numel() * p.element_size() for p in part.parameters())
    can_offload = device.type == "cuda" and hasattr(pipeline, "enable_model_cpu_offload")
    if can_offload and size > WEIGHTS_ON_GPU * torch.cuda.mem_get_info(device)[0]:
        warn(f"{name} does not fit on {device}, so its idle parts are offloaded; its seconds include their transfers")
        pipeline.enable_model_cpu_offload(device=device)
    else:
        pipeline.to(device)
