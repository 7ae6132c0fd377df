"""Loads a modular pipeline of diffusers, and lets it be called like any other."""

from __future__ import annotations

import inspect
from pathlib import Path
from typing import Any

import diffusers

from pdmd.errors import UserError
from pdmd.io.hub import HUB_ID, MODULAR_INDEX
from pdmd.teachers.sources.download import small_files
from pdmd.teachers.sources.pipeline_folder import PipelineFolder, chosen_weights


def empty_pipeline(files: PipelineFolder) -> Any:
    """The modular pipeline of a folder, still without its networks. Its `__call__` has a parameter for each input of
    its blocks, and returns the images or clips first. Raises UserError if its code is not part of diffusers."""
    kind = _of_diffusers(files, files.class_name, diffusers.ModularPipeline)
    blocks_name = files.index.get("_blocks_class_name") or kind.default_blocks_name
    blocks = _of_diffusers(files, blocks_name, diffusers.ModularPipelineBlocks)
    if not getattr(blocks, "block_classes", None):  # a part of the default blocks is saved under a general name
        blocks = _of_diffusers(files, kind.default_blocks_name, diffusers.ModularPipelineBlocks)
    pipeline = kind(blocks=blocks())

    def call(self: Any, **arguments: Any) -> tuple[Any]:
        state = kind.__call__(self, **arguments)
        return (state.get("images") if state.get("videos") is None else state.get("videos"),)

    inputs = {parameter.name: parameter.default for parameter in pipeline.blocks.inputs if parameter.name}
    keyword = inspect.Parameter.KEYWORD_ONLY
    parameters = [inspect.Parameter(name, keyword, default=default) for name, default in inputs.items()]
    call.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    pipeline.__class__ = type(kind.__name__, (kind,), {"__call__": call})
    return pipeline


def _of_diffusers(files: PipelineFolder, name: object, base: type) -> Any:
    kind = getattr(diffusers, str(name), None)
    if not (isinstance(kind, type) and issubclass(kind, base)):
        raise UserError(
            f"{files.path / MODULAR_INDEX} names {name}, which the installed diffusers does not have; pdmd runs no "
            "downloaded code, so load it in a function of your own: --model mine.py:make"
        )
    return kind


def place_of(files: PipelineFolder, part: str) -> tuple[PipelineFolder, str] | None:
    """The folder that has a part, and the part's subfolder there; None if the pipeline does without that part. A part
    of another model on the hub is downloaded. Raises UserError if it is not found."""
    if files.inside(part):
        return files, part
    stated = files.index[part][2]
    model = stated.get("pretrained_model_name_or_path") or stated.get("repo")
    subfolder = stated.get("subfolder") or ""
    if not model:
        return None
    if Path(model).is_dir():
        return PipelineFolder.read(Path(model)), subfolder
    if not HUB_ID.fullmatch(model):
        raise UserError(f"{files.path / MODULAR_INDEX}: its {part} is in {model}, but there is no such folder")
    snapshot, other = small_files(f"{model}@{stated['revision']}" if stated.get("revision") else model)
    snapshot.download(
        [*other.small_files_of(subfolder), *chosen_weights(other.inside(subfolder), stated.get("variant"))]
    )
    return other, subfolder
