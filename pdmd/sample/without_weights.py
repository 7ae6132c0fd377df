"""Builds the model of a `ModelSpec` without its weights, so that a dry run can say how it would be sampled.

The pipeline is built on torch's meta device, and is then set up by the code that sets up a loaded pipeline. The result
has what the cost depends on, such as the size of a sample and the NFE, and the settings in the model's identity.
"""

from dataclasses import dataclass, replace
from typing import Any

from pdmd.errors import OptionError, UserError
from pdmd.io.network import hub
from pdmd.sample.foreign.fastwan import FastWanPipeline
from pdmd.sample.foreign.function_model import DEFAULT_FPS
from pdmd.sample.foreign.pipeline_loader import as_model
from pdmd.sample.foreign.unused_options import default_guidance
from pdmd.teachers import MODULE
from pdmd.teachers.adapters.fine_tune import report_planned
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.stock import arguments
from pdmd.teachers.families.stock.teacher import StockTeacher
from pdmd.teachers.load_pipeline import planned_teacher
from pdmd.teachers.sources.kinds import TAKES_IMAGE
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.model_source import SIZE_KEYS, ModelSource
from pdmd.teachers.sources.sampling import EULER, LEVELS
from pdmd.teachers.spec import ModelSpec
from pdmd.train.memory.sampling import network_calls
from pdmd.train.memory.sizes import Size, size_of

#: The entries of an identity that say how a model other than a student is sampled.
SAMPLER_ENTRIES = (
    "sampler", "steps", "guidance", "shift", "negative_prompt", "prompt_suffix", "scheduler", *LEVELS, "levels",
    "noise", "call", "untrained",
)  # fmt: skip


@dataclass
class PlannedModel:
    """A stand-in for a model that is not loaded. It has the attributes that are needed to plan a benchmark.

    domain         which prompts it gets: "open" for a real model, or a built-in toy world such as "sprites"
    first_frames   whether it takes an input image
    identity       the known entries of the loaded model's identity; None marks an entry that it will not have
    frames, size   a sample's length, and its height and width; 0 where only the loaded model knows them
    network_calls  the NFE of one sample, or None if it is not known
    architecture   its sizes and its counts of operations, or None if they are not known
    unknown        why the architecture is not known, as words for the user
    """

    name: str
    spec: ModelSpec
    identity: dict[str, Any]
    domain: str = "open"
    first_frames: bool = False
    fps: int = DEFAULT_FPS
    frames: int = 0
    size: tuple[int, int] = (0, 0)
    one_at_a_time: bool = False
    network_calls: int | None = None
    architecture: Size | None = None
    unknown: str = ""

    @property
    def source(self) -> ModelSource:
        return self.spec.source

    @property
    def is_small(self) -> bool:
        return self.architecture is not None and self.architecture.is_small


def without_weights(spec: ModelSpec) -> PlannedModel:
    """Return the stand-in for a pipeline, a module or a student. Raises UserError if it cannot follow a setting."""
    source = spec.source
    identity: dict[str, Any] = {"kind": "student" if source.is_sampled_as_student else "teacher"}
    identity |= {"spec": source.spec, "lora": spec.loras}  # they stand for the checksums of its weights
    identity |= {key: spec.compute.stated.get(key) for key in ("dtype", "device")}
    model = PlannedModel(source.short_name, spec, identity)
    return _plan_module(model) if source.kind == MODULE else _plan_pipeline(model)


def _plan_module(model: PlannedModel) -> PlannedModel:
    """Return the stand-in completed with the steps and guidance of a user's module, whose cost is not estimated."""
    source, requested, module = model.source, model.spec.sampling, model.source.module
    assert module
    steps = requested.steps or module.steps
    guidance = requested.values.get("guidance", module.guidance)
    return replace(
        model,
        name=model.name if source.student else module.name,
        identity=model.identity | {"sampler": EULER, "steps": steps, "guidance": guidance},
        domain=source.settings.get("domain", model.domain),
        network_calls=network_calls(steps, guidance),
        unknown="pdmd cannot count the operations of a plain PyTorch module",
    )


def _plan_pipeline(model: PlannedModel) -> PlannedModel:
    """Return the stand-in completed with a pipeline's defaults and architecture.

    Both come from building the pipeline as a teacher. A pipeline that cannot be a teacher may still be sampled by its
    own call. It then gets the defaults of that call, and its architecture stays unknown.
    """
    spec, requested = model.spec, model.spec.sampling
    takes_euler_steps = requested.sampler == EULER
    try:
        teacher, architecture = _as_teacher(spec)
        settings = replace(teacher.settings, image=teacher.first_frames, frames=teacher.frames or architecture.frames)
    except UserError as error:
        # An error of the hub would stop the real run too, and so would a setting that Euler steps cannot follow.
        if isinstance(error, hub.HubError) or (isinstance(error, OptionError) and takes_euler_steps):
            raise
        teacher, architecture, settings = None, None, _defaults_of_call(spec)
        model = replace(model, unknown=str(error))
    pipeline = teacher.pipeline if teacher else None
    report_planned(spec.own_loras.files, pipeline, model.name, spec.source.recorded_loras)
    report_planned(spec.added_loras.files, pipeline, model.name, None)

    steps = requested.steps or settings.steps
    sampler = {"steps": steps} if spec.source.is_sampled_as_student else _sampler_entries(spec, teacher, settings)
    ignores_guidance = spec.source.pipeline.ignores_guidance and not takes_euler_steps
    has_cfg = not ignores_guidance and (architecture is None or architecture.guided)
    return replace(
        model,
        identity=model.identity | sampler,
        domain=settings.domain,
        first_frames=bool(settings.image),
        fps=settings.fps,
        frames=settings.frames,
        size=(settings.height, settings.width),
        one_at_a_time=not takes_euler_steps,
        network_calls=network_calls(steps, settings.guidance, has_cfg) or None,
        architecture=architecture,
    )


def _as_teacher(spec: ModelSpec) -> tuple[PipelineTeacher, Size]:
    """Return a pipeline as a teacher without weights, and its sizes. Raises UserError if it cannot be built so."""
    source, overrides = spec.source, spec.sampled_overrides
    if source.pipeline.folder.is_file():
        raise UserError("a single file would have to be converted first")
    if spec.pipeline_class is FastWanPipeline:  # its folder names a pipeline that diffusers lacks
        files = source.pipeline.files
        source = replace(source.pipeline, files=replace(files, index={**files.index, "_class_name": "WanPipeline"}))
    return planned_teacher(replace(spec, source=source, overrides=overrides)), size_of(source, overrides)


def _defaults_of_call(spec: ModelSpec) -> Settings:
    """Return the settings of a pipeline that cannot be built. Its steps and its size are 0 if they are not known."""
    model, steps, guidance = spec.source.pipeline, None, None
    if spec.pipeline_class:
        steps = arguments.default_of_argument(spec.pipeline_class, "num_inference_steps")
        guidance = default_guidance(spec.source, spec.pipeline_class)
    frames = 1 if model.makes_only_images else 0
    takes_image = bool(TAKES_IMAGE.search(model.files.class_name))
    defaults = Settings(
        "open", frames, fps=0, height=0, width=0, guidance=guidance or 1.0, steps=steps or 0, image=takes_image
    )
    return replace(
        defaults, **spec.sampling.pick("domain", "guidance", "shift", "negative_prompt", "image", *SIZE_KEYS)
    )


def _sampler_entries(spec: ModelSpec, teacher: PipelineTeacher | None, settings: Settings) -> dict[str, Any]:
    """Return the SAMPLER_ENTRIES of the identity of a model that is no student."""
    requested = spec.sampling
    if teacher and requested.sampler != EULER:
        identity = as_model(teacher.pipeline, spec, weights={}).identity
    else:
        _, own_scheduler = spec.source.pipeline.files.parts.get("scheduler", ("", ""))
        identity = requested.values | {key: getattr(settings, key) for key in ("guidance", "shift", "negative_prompt")}
        identity |= {"sampler": requested.sampler or own_scheduler, "steps": requested.steps or settings.steps}
        identity["noise"] = None  # Euler steps have one order of noise
        if teacher and not isinstance(teacher, StockTeacher):  # which measures its shift once it has weights
            identity["shift"] = teacher.shift
    return {key: identity.get(key) for key in SAMPLER_ENTRIES}
