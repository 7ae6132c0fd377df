"""Loads a pipeline without its weights: its networks are on the meta device. That is enough to write a student's files,
and to count what a run needs."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import diffusers
import torch

from pdmd.errors import UserError, first_line, without_logged_warnings
from pdmd.io.files import parse_json
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.load_pipeline import locate
from pdmd.teachers.sources.names import ModelSource


def empty_teacher(source: ModelSource, overrides: Mapping[str, Any], weights: bool) -> PipelineTeacher:
    """A pipeline as a teacher whose networks have no weights. Of a model on the hub, these are downloaded only with
    `weights`. Raises UserError if the files cannot be read."""
    files = locate(source, overrides, weights)
    folder, family = files.folder, files.family
    try:
        given = dict.fromkeys(family.unused_parts) | {
            part: family.absent_encoder(folder, part) for part in family.encoders
        }
        for part, entry in parse_json((folder / "model_index.json").read_bytes()).items():
            if isinstance(entry, list) and _is_network(*entry):
                given[part] = empty_network(folder / part)
        with without_logged_warnings():  # loading the weights logs them
            pipeline = family.pipeline_class.from_pretrained(folder, **given)
        teacher = family(pipeline, Path(source.name).name, folder, family.settings_for(pipeline, files.overrides))
    except UserError:
        raise
    except Exception as error:  # the libraries raise many kinds of errors for a damaged folder
        raise UserError(f"cannot read {source.name}: {first_line(error)}") from None
    teacher.spec = source.spec
    return teacher


def _is_network(library: str | None, name: str | None) -> bool:
    kind = getattr(diffusers, str(name), None)
    return library == "diffusers" and isinstance(kind, type) and issubclass(kind, diffusers.ModelMixin)


def empty_network(folder: Path) -> Any:
    """A diffusers network on the meta device, built from the configuration in a folder."""
    config = parse_json((folder / "config.json").read_bytes())
    if not _is_network("diffusers", config["_class_name"]):
        raise ValueError(f"{folder} holds no network of diffusers")
    with torch.device("meta"):
        return getattr(diffusers, config["_class_name"]).from_config(config)
