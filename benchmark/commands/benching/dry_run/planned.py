"""Describes models for `pdmd bench --dry-run`, without loading or downloading their weights.

`plan_model` reads a PlannedModel from a source's configuration files. It has what the cost depends on, such as the size
of a sample and the NFE.

A model's identity is the dict of its weights' checksums and its settings, by which existing samples are recognised. A
PlannedModel predicts as much of it as it can. In an identity, the kind "teacher" just means any model but a student.

A pipeline is sampled in one of two ways. Either pdmd wraps it as a teacher and takes its own Euler steps (the sampler
EULER), or pdmd calls the pipeline unchanged.
"""

import ast
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from pdmd.errors import OptionError, UserError, explained, warn_once
from pdmd.io.network import hub
from pdmd.sample.foreign.fastwan import FastWanPipeline, FastWanScheduler
from pdmd.sample.foreign.function_model import DEFAULT_FPS
from pdmd.sample.foreign.noise import noise_order
from pdmd.sample.foreign.unused_options import default_guidance
from pdmd.sample.resolve import resolve
from pdmd.teachers import MODULE, Compute
from pdmd.teachers.adapters.fine_tune import report_planned
from pdmd.teachers.families.stock import arguments
from pdmd.teachers.families.stock.teacher import StockTeacher
from pdmd.teachers.frame_rate import frame_rate_warning
from pdmd.teachers.interface import AS_PIPELINE
from pdmd.teachers.load_pipeline import planned_teacher
from pdmd.teachers.sources.kinds import TAKES_IMAGE
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.model_source import FUNCTION, SIZE_KEYS, ModelSource
from pdmd.teachers.sources.sampling import EULER, LEVELS, SamplingSettings
from pdmd.train.memory.sampling import network_calls
from pdmd.train.memory.sizes import Size, size_of

from ....running.first_frames import UNKNOWN_PARAMETERS
from ....suites import PREDICTOR_CORRECTOR, UNGUIDED
from ..undistilled import plan_rows


@dataclass
class PlannedModel:
    """A stand-in for a model that is not loaded. It has the attributes that are needed to plan a benchmark.

    domain         which prompts it gets: "open" for a real model, or a built-in toy world such as "sprites"
    first_frames   whether it takes an input image
    identity       the known entries of the loaded model's identity; None marks an entry that it will not have
    frames, size   a sample's length, and its height and width; 0 where only the loaded model knows them
    network_calls  the NFE of one sample, or None if it is not known
    requested      the settings for sampling it, from the command line and from its own files
    architecture   its sizes and its counts of operations, or None if they are not known
    unknown        why the architecture is not known, as words for the user
    """

    name: str
    source: ModelSource
    identity: dict[str, Any]
    domain: str = "open"
    first_frames: bool = False
    fps: int = DEFAULT_FPS
    frames: int = 0
    size: tuple[int, int] = (0, 0)
    one_at_a_time: bool = False
    requested: SamplingSettings = field(default_factory=SamplingSettings)
    network_calls: int | None = None
    architecture: Size | None = None
    unknown: str = ""

    @property
    def is_small(self) -> bool:
        return self.architecture is not None and self.architecture.is_small


def plan_model(source: ModelSource, compute: Compute) -> PlannedModel:
    """Return the stand-in for a named model. Raises UserError if the model's files show that it cannot follow a
    setting."""
    if source.kind == FUNCTION:
        if source.options:
            raise OptionError(f"{source.name} samples by its own code, so it takes no {' or '.join(source.options)}")
        return _plan_function(source)
    requested = resolve(source, downloads=False)
    if warning := frame_rate_warning(source):
        warn_once(warning)
    identity: dict[str, Any] = {"kind": "student" if source.is_sampled_as_student else "teacher"}
    identity |= {"spec": source.spec, "lora": list(requested.lora)}  # they stand for the checksums of its weights
    identity |= {key: compute.stated.get(key) for key in ("dtype", "device")}
    model = PlannedModel(source.short_name, source, identity, requested=requested)
    return _plan_module(model) if source.kind == MODULE else _plan_pipeline(model)


def plan_loaded(source: ModelSource, model: Any) -> PlannedModel:
    """Return the stand-in for a function or a loaded model that the user has passed to `pdmd.bench` in Python.

    An attribute that the object lacks keeps its default.
    """
    if source.options:
        raise OptionError(f"{source.name} is handed in ready to sample, so it takes no {' or '.join(source.options)}")
    planned = PlannedModel(source.name.strip("<>"), source, {"kind": source.kind}, unknown="it is your own code")
    for name in "domain", "first_frames", "fps", "frames", "one_at_a_time", "network_calls":
        setattr(planned, name, getattr(model, name, getattr(planned, name)))
    return planned


# --- A user's function or module


def _plan_function(source: ModelSource) -> PlannedModel:
    """Return the stand-in for FILE.py:FUNCTION. The file is only parsed, because running it may load weights.

    The function takes first frames if it has a parameter `image`, and a line such as `make.domain = "sprites"` sets its
    domain. The identity's entry UNKNOWN_PARAMETERS is true if only running the file would show the function's
    parameters, for example because it has a decorator.

    Here `source.folder` is the file, and `source.spec` is the function's name.
    """
    identity = {"kind": FUNCTION, "spec": source.name, UNKNOWN_PARAMETERS: True}
    name = f"{source.folder.stem}-{source.spec}"
    model = PlannedModel(name, source, identity, one_at_a_time=True, unknown="it is a function")
    with explained(f"cannot read {source.folder}"):
        statements = ast.parse(source.folder.read_bytes(), str(source.folder)).body
    for statement in statements:
        if isinstance(statement, ast.FunctionDef) and statement.name == source.spec:
            parameters = [*statement.args.args, *statement.args.kwonlyargs]
            model.first_frames = any(parameter.arg == "image" for parameter in parameters)
            identity[UNKNOWN_PARAMETERS] = bool(statement.decorator_list)
        elif domain := _text_assigned(statement, f"{source.spec}.domain"):
            model.domain = domain
        elif _mentions(statement, source.spec):
            identity[UNKNOWN_PARAMETERS] = True
    return model


def _mentions(statement: ast.stmt, name: str) -> bool:
    """Return whether a statement uses, defines or imports this name. Such a statement may change the function's
    parameters, as `make = wrap(make)` does."""
    for node in ast.walk(statement):
        if isinstance(node, ast.Name) and node.id == name:
            return True
        if isinstance(node, ast.FunctionDef | ast.ClassDef) and node.name == name:
            return True
        if isinstance(node, ast.alias) and (node.asname or node.name) in (name, "*"):
            return True
    return False


def _text_assigned(statement: ast.stmt, target: str) -> str:
    """Return the constant that a statement assigns to `target`, as text. For any other statement, return ""."""
    if not (isinstance(statement, ast.Assign) and isinstance(statement.value, ast.Constant)):
        return ""
    return str(statement.value.value) if target in map(ast.unparse, statement.targets) else ""


def _plan_module(model: PlannedModel) -> PlannedModel:
    """Return the stand-in completed with the steps and guidance of a module, which is the user's own PyTorch network.
    Its cost is not estimated."""
    source, requested, module = model.source, model.requested, model.source.module
    assert module
    steps = requested.get("steps") or module.steps
    guidance = requested.values.get("guidance", module.guidance)
    return replace(
        model,
        name=model.name if source.student else module.name,
        identity=model.identity | {"sampler": EULER, "steps": steps, "guidance": guidance},
        domain=source.settings.get("domain", model.domain),
        network_calls=network_calls(steps, guidance),
        unknown="pdmd cannot count the operations of a plain PyTorch module",
    )


# --- A diffusers pipeline, or its student


def _plan_pipeline(model: PlannedModel) -> PlannedModel:
    """Return the stand-in completed with a pipeline's defaults and architecture.

    Both come from building the pipeline as a teacher without weights. A pipeline that cannot be a teacher may still be
    sampled by its own call. It then gets the defaults of that call, and its architecture stays unknown.
    """
    requested = model.requested
    source = _source_for_teacher(model.source, requested)
    takes_euler_steps = requested.get("sampler") == EULER
    # `changes` are the settings that replace those of the pipeline's own file of settings, pdmd.json.
    changes = {**requested.teacher_settings, **requested.pick("guidance", "shift", "negative_prompt", *SIZE_KEYS)}
    # That file may list arguments for the pipeline under "call". `resolve` has turned some into settings, for example
    # num_inference_steps into steps. Pass on only the remaining arguments, which are the requested "call".
    if "call" in {**source.pipeline.settings, **requested.teacher_settings}:
        changes |= requested.pick("call")
    try:
        if source.pipeline.folder.is_file():  # caught below, where the message becomes `unknown`
            raise UserError("a single file would have to be converted first")
        teacher = planned_teacher(source, changes)
        architecture = size_of(source, changes)
    except UserError as error:
        # Two errors would stop the real run too, so they stop the dry run: an error of the hub, and a setting that the
        # teacher refuses when Euler steps need that teacher. After any other error the pipeline can still be called.
        refuses_setting = isinstance(error, OptionError) and takes_euler_steps
        if isinstance(error, hub.HubError) or refuses_setting:
            raise
        _report_loras(model, None)
        model = _with_settings(model, _defaults_of_call(source, requested))
        return replace(model, unknown=str(error))
    _report_loras(model, teacher.pipeline)
    settings = replace(teacher.settings, image=teacher.first_frames, frames=teacher.frames or architecture.frames)
    # Predict the time shift that the loaded model will report. FastWan, a public few-step Wan, has its own scheduler.
    if requested.get("sampler") == FastWanScheduler.__name__:
        settings = replace(settings, shift=0.0)  # 0 stands for the scheduler's shift
    elif takes_euler_steps and not isinstance(teacher, StockTeacher):
        settings = replace(settings, shift=teacher.shift)
    return _with_settings(replace(model, architecture=architecture), settings)


def _report_loras(model: PlannedModel, pipeline: Any) -> None:
    """Report on the model's LoRAs as loading them would. `pipeline` has no weights, and is None if none was built."""
    own, added = model.requested.own_loras, model.requested.added_loras
    report_planned(own.files, pipeline, model.name, model.source.recorded_loras)
    report_planned(added.files, pipeline, model.name, None)


def _source_for_teacher(source: ModelSource, requested: SamplingSettings) -> ModelSource:
    """Return the source from which to build the teacher. It differs only for FastWan, whose folder names a pipeline
    that diffusers lacks. FastWan has Wan's networks, so it is planned as a WanPipeline."""
    if requested.pipeline_class is not FastWanPipeline:
        return source
    files = source.pipeline.files
    return replace(source.pipeline, files=replace(files, index={**files.index, "_class_name": "WanPipeline"}))


def _with_settings(model: PlannedModel, settings: Settings) -> PlannedModel:
    """Return a pipeline's stand-in with the size, steps and NFE that follow from these settings."""
    requested, architecture = model.requested, model.architecture
    steps = requested.get("steps") or settings.steps
    takes_euler_steps = requested.get("sampler") == EULER
    ignores_guidance = model.source.pipeline.ignores_guidance and not takes_euler_steps
    has_cfg = not ignores_guidance and (architecture is None or architecture.guided)
    identity = model.identity | {"steps": steps}
    is_student = identity["kind"] != "teacher"
    if not is_student:
        identity |= _sampling_identity(model.source, requested, settings)
    return replace(
        model,
        identity=identity,
        domain=settings.domain,
        first_frames=bool(settings.image),
        fps=settings.fps,
        frames=settings.frames,
        size=(settings.height, settings.width),
        one_at_a_time=not takes_euler_steps,
        network_calls=network_calls(steps, settings.guidance, has_cfg) or None,
    )


def _defaults_of_call(source: ModelSource, requested: SamplingSettings) -> Settings:
    """Return the settings of a pipeline that cannot be built as a teacher. A setting that is not stated gets the
    default from the signature of the pipeline's call. Steps and sizes are 0 if they are not known."""
    pipeline_class = requested.pipeline_class
    steps = guidance = None
    if pipeline_class:
        steps = arguments.default_of_argument(pipeline_class, "num_inference_steps")
        guidance = default_guidance(source, pipeline_class)
    frames = 1 if source.pipeline.makes_only_images else 0
    takes_image = bool(TAKES_IMAGE.search(source.pipeline.files.class_name))
    defaults = Settings(
        "open", frames, fps=0, height=0, width=0, guidance=guidance or 1.0, steps=steps or 0, image=takes_image
    )
    return replace(defaults, **requested.pick("domain", "guidance", "negative_prompt", "image", *SIZE_KEYS))


def _sampling_identity(source: ModelSource, requested: SamplingSettings, settings: Settings) -> dict[str, Any]:
    """Return the entries of the identity that say how a model is sampled. The model must not be a student.

    "untrained" is set only for the undistilled teachers of `with_untrained_rows`. "noise" is the order in which a
    seed's random numbers fill the latent, and is left out if that is the pipeline's own order.
    """
    _, own_scheduler = source.pipeline.files.parts.get("scheduler", ("", ""))
    identity = {key: requested.get(key) for key in ("scheduler", "prompt_suffix", *LEVELS)}
    identity |= {key: getattr(settings, key) for key in ("guidance", "shift", "negative_prompt")}
    identity |= {
        "sampler": requested.get("sampler") or own_scheduler,
        "call": requested.get("call") or {},
        "untrained": None,
    }
    if requested.get("sampler") != EULER:
        order = noise_order(source, requested, takes_image=bool(settings.image))
        identity["noise"] = None if order == AS_PIPELINE else order
    return identity


# --- The rows of --with-untrained


def with_untrained_rows(teacher: PlannedModel, calls: Sequence[int], solvers: Sequence[str]) -> list[PlannedModel]:
    """Return the teacher, followed by stand-ins for the undistilled teachers, which take fewer steps.

    There is a stand-in for each of the `solvers` at each NFE in `calls`, and each is a row of the benchmark's table.
    Raises UserError unless the model is a teacher that takes pdmd's Euler steps, and has a known number of them.
    """
    steps, teacher_nfe = teacher.identity.get("steps"), teacher.network_calls
    if teacher.identity["kind"] != "teacher" or teacher.one_at_a_time or not (steps and teacher_nfe):
        raise OptionError(
            f"--with-untrained needs a teacher with pdmd's own steps as the first model, not {teacher.name}"
        )
    models = [teacher]
    for row in plan_rows(teacher.name, steps, lambda n: n * teacher_nfe // steps, calls, solvers):
        sampler = "predictor-corrector" if row.solver == PREDICTOR_CORRECTOR else EULER
        identity = teacher.identity | {"sampler": sampler, "steps": row.steps, "untrained": True}
        if row.solver == UNGUIDED:
            identity["guidance"] = 1.0
        models.append(replace(teacher, name=row.name, identity=identity, network_calls=row.calls))
    return models
