"""Loads a pipeline without its weights, with its networks on torch's meta device.

That needs only the configuration files. It is enough to export a student's files, to estimate the memory that a run
needs, and to refuse an unsuitable model before its weights are downloaded.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import diffusers
import torch

from pdmd.errors import explained, without_logged_warnings
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.reading import read_pipeline
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.pipeline_folder import read_table


def empty_teacher(source: ModelSource, family: type[PipelineTeacher], overrides: Mapping[str, Any]) -> PipelineTeacher:
    """Return a pipeline as a teacher of the class `family`, whose networks have no weights.

    `overrides` are keys as in a pdmd.json. Raises UserError if the configuration files cannot be read.
    """
    files = source.files
    files.check_classes(source.name)  # raises if a network's class is missing or cannot be loaded safely
    with explained(f"cannot read {source.name}"):
        # Make a stand-in for each part that has weights or is not needed: None, or a network without weights. diffusers
        # takes the stand-ins as they are, and loads only the other parts, such as the scheduler.
        stand_ins: dict[str, Any] = dict.fromkeys(family.unused_parts)
        for part in family.encoders:
            stand_ins[part] = family.absent_encoder(files, part)
        for part, (library, class_name) in files.parts.items():
            if _is_network(library, class_name):
                stand_ins[part] = empty_network(files.path / part)
        with without_logged_warnings():  # the same warnings are logged when the weights are loaded
            pipeline = read_pipeline(files, family.pipeline_class, stand_ins, {"default": torch.float32})
        settings = family.settings_for(pipeline, {**source.settings, **overrides})
        teacher = family(pipeline, Path(source.name).name, files.path, settings)
    teacher.set_source(source)
    return teacher


def _is_network(library: str, class_name: str) -> bool:
    """Return whether a part's class is one of diffusers' networks, such as a transformer or an autoencoder."""
    part_class = getattr(diffusers, str(class_name), None)
    return library == "diffusers" and isinstance(part_class, type) and issubclass(part_class, diffusers.ModelMixin)


def empty_network(folder: Path) -> Any:
    """Build a diffusers network on the meta device, from the config.json in a folder."""
    config = read_table(folder / "config.json")
    if not _is_network("diffusers", config["_class_name"]):
        raise ValueError(f"{folder} holds no network of diffusers")
    with torch.device("meta"):
        return getattr(diffusers, config["_class_name"]).from_config(config)
