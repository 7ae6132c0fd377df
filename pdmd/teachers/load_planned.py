"""Builds the teacher of a dry run, which checks settings and estimates costs without training or sampling.

The teacher has no weights: its networks are on torch's meta device. A published model, such as Wan2.1, does not even
need files, because sources/published.py has its architecture as a `Blueprint`.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch

from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.load_empty import empty_teacher
from pdmd.teachers.load_pipeline import family_of
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.published import Blueprint, build_part


def planned_teacher(source: ModelSource, overrides: Mapping[str, Any]) -> PipelineTeacher:
    """Return a model as a teacher without weights. `overrides` are keys as in a pdmd.json.

    Raises UserError if the settings do not fit the model.
    """
    model = source.pipeline.unpacked()
    family = family_of(model, overrides)
    if model.planned:  # a published model
        pipeline = _empty_pipeline(family, model.planned)
        return family(pipeline, model.name, Path(), family.settings_for(pipeline, {**model.settings, **overrides}))
    student = source.without_alias.student
    if not student:
        return empty_teacher(model, family, overrides)
    # A student may have more experts than its pipeline has transformers. The guidance may have one scale for each
    # expert, so it is set only after the pipeline is loaded.
    teacher = empty_teacher(model, family, {**overrides, "guidance": 1.0})
    teacher.guidance = overrides.get("guidance", 1.0)
    teacher.set_experts([teacher.experts[0]] * student.expert_count, student.bounds)
    return teacher


def _empty_pipeline(family: type[PipelineTeacher], blueprint: Blueprint) -> Any:
    """Build a published model's pipeline on the meta device. It has no tokenizer and no text encoder."""
    with torch.device("meta"):
        transformer = build_part(blueprint.transformer)
        vae = build_part(blueprint.vae)
    parts = {"transformer": transformer, "vae": vae, "scheduler": build_part(blueprint.scheduler)}
    if blueprint.experts > 1:
        parts["transformer_2"] = transformer
    return family.pipeline_class(tokenizer=None, text_encoder=None, **parts, **blueprint.options)
