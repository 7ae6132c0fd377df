"""The teacher of a dry run. It has no weights, and for a published model it needs no files."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch

from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.load_empty import empty_teacher
from pdmd.teachers.load_pipeline import family_of
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.published import build_part


def planned_teacher(source: ModelSource, overrides: Mapping[str, Any]) -> PipelineTeacher:
    """The teacher with these keys of a pdmd.json, and with its networks on the meta device. A published model has no
    tokenizer. Raises UserError if the settings do not fit."""
    model = source.pipeline.unpacked()
    family, blueprint = family_of(model, overrides), model.planned
    student = (source.alias_of or source).student
    if blueprint:
        with torch.device("meta"):
            net, vae = build_part(blueprint.transformer), build_part(blueprint.vae)
        parts = {"transformer": net, "vae": vae, "scheduler": build_part(blueprint.scheduler)}
        parts |= {"transformer_2": net} if blueprint.experts > 1 else {}
        pipeline = family.pipeline_class(tokenizer=None, text_encoder=None, **parts, **blueprint.options)
        return family(pipeline, model.name, Path(), family.settings_for(pipeline, {**model.settings, **overrides}))
    if not student:
        return empty_teacher(model, family, overrides)
    teacher = empty_teacher(model, family, {**overrides, "guidance": 1.0})  # a student may have more experts
    teacher.guidance = overrides.get("guidance", 1.0)
    teacher.set_experts([teacher.experts[0]] * student.expert_count, student.bounds)
    return teacher
