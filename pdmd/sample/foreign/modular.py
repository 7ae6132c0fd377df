"""Builds one of diffusers' modular pipelines, and lets pdmd call it like an ordinary pipeline.

A modular pipeline is assembled from blocks of code. Its index file lists its parts, such as the transformer, and these
may lie in the folders of other models.
"""

import inspect
from pathlib import Path
from typing import Any

import diffusers

from pdmd.errors import UserError
from pdmd.io.network.hub import HUB_ID, MODULAR_INDEX
from pdmd.teachers.sources.download import small_files
from pdmd.teachers.sources.pipeline_folder import PipelineFolder, chosen_weights


def empty_pipeline(files: PipelineFolder) -> Any:
    """Return the modular pipeline of a folder, still without its networks.

    Raises UserError if the pipeline's code is not part of diffusers.
    """
    pipeline_type = _diffusers_class(files, files.class_name, diffusers.ModularPipeline)
    blocks_name = files.index.get("_blocks_class_name") or pipeline_type.default_blocks_name
    blocks = _diffusers_class(files, blocks_name, diffusers.ModularPipelineBlocks)
    if not getattr(blocks, "block_classes", None):
        # A pipeline that was saved with only some of the default blocks names a generic class, which lists no blocks.
        # Use all the default blocks instead.
        blocks = _diffusers_class(files, pipeline_type.default_blocks_name, diffusers.ModularPipelineBlocks)
    pipeline = pipeline_type(blocks=blocks())
    _give_ordinary_call(pipeline, pipeline_type)
    return pipeline


def _give_ordinary_call(pipeline: Any, pipeline_type: Any) -> None:
    """Make a modular pipeline's `__call__` look like an ordinary pipeline's.

    The new call returns a tuple that holds the images or clips. Its signature has a parameter for each input of the
    blocks, because pdmd reads from the signature which settings a pipeline takes.
    """

    def call(self: Any, **arguments: Any) -> tuple[Any]:
        state = pipeline_type.__call__(self, **arguments)
        return (state.get("images") if state.get("videos") is None else state.get("videos"),)

    inputs = {parameter.name: parameter.default for parameter in pipeline.blocks.inputs if parameter.name}
    keyword = inspect.Parameter.KEYWORD_ONLY
    parameters = [inspect.Parameter(name, keyword, default=default) for name, default in inputs.items()]
    call.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    # Python looks `__call__` up on the class, so this one pipeline gets a subclass of its own, with the same name.
    pipeline.__class__ = type(pipeline_type.__name__, (pipeline_type,), {"__call__": call})


def _diffusers_class(files: PipelineFolder, name: object, base: type) -> Any:
    """Return diffusers' subclass of `base` with this name. Raises UserError if there is none."""
    candidate = getattr(diffusers, str(name), None)
    if not (isinstance(candidate, type) and issubclass(candidate, base)):
        raise UserError(
            f"{files.path / MODULAR_INDEX} names {name}, which the installed diffusers does not have; pdmd runs no "
            "downloaded code, so load it in a function of your own: --model mine.py:make"
        )
    return candidate


def place_of(files: PipelineFolder, part: str) -> tuple[PipelineFolder, str] | None:
    """Return the model folder that holds a part, and the part's subfolder in it.

    A part of another model on the hub is downloaded. Returns None if the pipeline does without the part, and raises
    UserError if the part is not found.
    """
    if files.inside(part):
        return files, part
    options = files.index[part][2]  # an entry of the index is [library, class, options]
    model = options.get("pretrained_model_name_or_path") or options.get("repo")
    subfolder = options.get("subfolder") or ""
    if not model:
        return None
    if Path(model).is_dir():
        return PipelineFolder.read(Path(model)), subfolder
    if not HUB_ID.fullmatch(model):
        raise UserError(f"{files.path / MODULAR_INDEX}: its {part} is in {model}, but there is no such folder")
    hub_id = f"{model}@{options['revision']}" if options.get("revision") else model
    snapshot, hub_folder = small_files(hub_id)
    part_files = hub_folder.small_files_of(subfolder)
    weights = chosen_weights(hub_folder.inside(subfolder), options.get("variant"))
    snapshot.download([*part_files, *weights])
    return hub_folder, subfolder
