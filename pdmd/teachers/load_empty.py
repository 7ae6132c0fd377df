"""Loads a pipeline without its weights: its networks are on the meta device. That is enough to write a student's files,
and to count what a run needs."""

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
    """A pipeline as a teacher whose networks have no weights. It needs only the small files, and raises UserError if
    they cannot be read."""
    files = source.files
    files.check_classes(source.name)
    with explained(f"cannot read {source.name}"):
        given = dict.fromkeys(family.unused_parts)
        given |= {part: family.absent_encoder(files, part) for part in family.encoders}
        given |= {part: empty_network(files.path / part) for part, entry in files.parts.items() if _is_network(*entry)}
        with without_logged_warnings():  # loading the weights logs them
            pipeline = read_pipeline(files, family.pipeline_class, given, {"default": torch.float32})
        settings = family.settings_for(pipeline, {**source.settings, **overrides})
        teacher = family(pipeline, Path(source.name).name, files.path, settings)
    teacher.set_source(source)
    return teacher


def _is_network(library: str, name: str) -> bool:
    kind = getattr(diffusers, str(name), None)
    return library == "diffusers" and isinstance(kind, type) and issubclass(kind, diffusers.ModelMixin)


def empty_network(folder: Path) -> Any:
    """A diffusers network on the meta device, built from the configuration in a folder."""
    config = read_table(folder / "config.json")
    if not _is_network("diffusers", config["_class_name"]):
        raise ValueError(f"{folder} holds no network of diffusers")
    with torch.device("meta"):
        return getattr(diffusers, config["_class_name"]).from_config(config)
