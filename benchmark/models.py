"""Builds the list of models for `pdmd bench`: the named models, their teacher, sweeps and untrained baselines."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import without_path
from pdmd.memory.machine import duration
from pdmd.teachers import Compute
from pdmd.teachers.interface import GUIDANCE_OFF
from pdmd.teachers.sources.names import FUNCTION, SIZE_KEYS, ModelSource
from pdmd.teachers.sources.sampling import EULER, Sampling, short_name

from .media.unloaded import Group, Memory, Unloaded
from .report.markdown import is_teacher
from .report.terminal import log
from .request import Request
from .results.result import Result

if TYPE_CHECKING:  # folders of media need no torch
    from pdmd.origin import Origin
    from pdmd.sample import Model

#: The network calls of a teacher's sample if its student does not record them: 40 steps with guidance.
DEFAULT_TEACHER_CALLS = 80
#: The settings that a base shares with a model that is built on it, so that their samples can be compared.
SHARED_WITH_BASE = (*SIZE_KEYS, "domain", "image")


@dataclass(frozen=True)
class Overrides:
    """What the command line changes in the models. Several `steps` or `strengths` make a sweep."""

    compute: Compute
    steps: Sequence[int] = ()
    guidance: float | None = None
    negative_prompt: str | None = None
    lora: Sequence[str] = ()
    strengths: Sequence[float] = ()
    scheduler: str | None = None

    @property
    def first_steps(self) -> int | None:
        return self.steps[0] if self.steps else None


@dataclass(frozen=True)
class Untrained:
    """The rows of the untrained teacher: its network `calls` and its `solvers`. Empty stands for the defaults."""

    calls: Sequence[int] = ()
    solvers: Sequence[str] = ()


def plan_models(
    sources: Sequence[ModelSource], overrides: Overrides, with_teacher: bool, untrained: Untrained | None = None
) -> list[Unloaded]:
    """The models in the order of the table. Only the first model stays in memory. With `with_teacher`, the teacher
    comes first and is the base. The `untrained` rows follow the teacher.

    Each model is loaded once here, so that none fails after hours of sampling the others. Raises UserError if a model
    cannot be loaded, if an override fits no model, or if the teacher cannot be found.
    """
    students = [source for source in sources if source.student]
    has_lora = bool(overrides.lora) or any(source.sampling.lora for source in sources)
    with_teacher = with_teacher or bool(untrained and (students or has_lora))
    if untrained and not with_teacher:  # the first model is the teacher
        sources = [_with_euler_steps(sources[0]), *sources[1:]]
    # With --lora, the steps and the guidance are the LoRA's.
    of_teacher = Overrides(overrides.compute) if overrides.lora else overrides
    origin = _common_origin(students, of_teacher) if with_teacher and students else None  # before minutes of loading
    base = _common_base(sources, overrides, bool(untrained)) if with_teacher and not students else None

    loaders = _loaders(sources, overrides, teacher_takes_overrides=origin is not None)
    if untrained and not with_teacher:
        loaders[0] = sources[0], partial(_with_untrained, loaders[0][1], untrained)
    memory, models, student_size = Memory(), list[Unloaded](), None
    for source, load in reversed(loaders):  # so that the first is still in memory when its turn comes
        models[:0] = memory.describe(Group(load, runs_user_code=source.kind == FUNCTION))
        if source.student:
            student_size = _size_of(models[0].load())
    if origin:
        load_teacher = partial(_load_origin, origin, students[0], student_size, of_teacher)
    elif base:
        load_teacher = partial(_load, base, Overrides(overrides.compute), None)
    if origin or base:
        load_rows = partial(_with_untrained, load_teacher, untrained) if untrained else load_teacher
        models = _teacher_first(memory.describe(Group(load_rows)), models)
    _complete_functions(models)
    return models


def _loaders(
    sources: Sequence[ModelSource], overrides: Overrides, teacher_takes_overrides: bool
) -> list[tuple[ModelSource, Callable[[], list[Model]]]]:
    """A loader for each named model and LoRA strength. The overrides apply to pipelines and to the teacher. If there is
    neither, students and functions get the overrides, and refuse them."""
    pipelines = [source for source in sources if not source.student and source.kind != FUNCTION]
    if overrides.strengths and not overrides.lora and not any(source.sampling.lora for source in pipelines):
        raise UserError("--lora-strength needs a LoRA: add --lora FILE, or leave it out")
    if not pipelines and (overrides.lora or overrides.scheduler):
        raise UserError("--lora and --scheduler change a pipeline, but no student or function; name one with --model")
    loaders: list[tuple[ModelSource, Callable[[], list[Model]]]] = []
    for source in sources:
        if source.student or source.kind == FUNCTION:
            own = Overrides(overrides.compute) if pipelines or teacher_takes_overrides else overrides
            loaders.append((source, partial(_load, source, own, None)))
            continue
        changed = source.sampled_with(Sampling(lora=overrides.lora or None, scheduler=overrides.scheduler))
        name = "-".join([Path(source.name).name, *dict.fromkeys(map(short_name, overrides.lora))])
        strengths: list[float | None] = list(dict.fromkeys(overrides.strengths)) if changed.sampling.lora else []
        for strength in strengths or [None]:
            variant = changed.sampled_with(Sampling(lora_strength=strength))
            label = f"{name}-strength-{strength:g}" if len(strengths) > 1 else name
            loaders.append((variant, partial(_load, variant, overrides, label)))
    return loaders


def _load(source: ModelSource, overrides: Overrides, name: str | None) -> list[Model]:
    from pdmd.sample import load_source

    model = load_source(source, overrides.first_steps, overrides.guidance, overrides.compute, overrides.negative_prompt)
    model.name = name or model.name
    return _sweep(model, overrides.steps)


def _sweep(model: Any, all_steps: Sequence[int]) -> list[Model]:
    """A model with each of several numbers of steps, on the same networks. Otherwise only the model itself."""
    if len(set(all_steps)) < 2:
        return [model]
    sweep = []
    for steps in dict.fromkeys(all_steps):
        variant = model.with_steps(steps)
        variant.name = f"{model.name}-{steps}-steps"
        sweep.append(variant)
    return sweep


def _with_untrained(load: Callable[[], list[Model]], untrained: Untrained) -> list[Model]:
    """Load the models, and insert the untrained rows after the first model, which must be a teacher."""
    from pdmd.sample import Guided

    from .untrained import untrained_rows

    teacher, *others = load()
    if not isinstance(teacher, Guided):
        raise UserError(
            f"--with-untrained needs a teacher with pdmd's own steps as the first model, not {teacher.name}"
        )
    return [teacher, *untrained_rows(teacher, untrained.calls, untrained.solvers), *others]


def _with_euler_steps(source: ModelSource) -> ModelSource:
    """A pipeline with the steps of pdmd's training, which the untrained rows have too, unless it states a scheduler."""
    if source.kind == FUNCTION or source.sampling.scheduler:
        return source
    return source.sampled_with(Sampling(scheduler=EULER))


def _teacher_first(teacher: Sequence[Unloaded], models: Sequence[Unloaded]) -> list[Unloaded]:
    """The teacher's rows, then the other models. A model that is one of these rows is measured once."""
    others = list(models)
    for row in teacher:
        duplicates = [model for model in others if _same(row, model)]
        if duplicates:
            others.remove(duplicates[0])
            row.name = duplicates[0].name
        elif row.name in [model.name for model in others]:
            row.name += "-teacher"
    return [*teacher, *others]


def _complete_functions(models: Sequence[Unloaded]) -> None:
    """Give functions the prompts of a test world if the other models have them, so that they can be compared."""
    other = next((model for model in models if not model.group.runs_user_code), None)
    for model in models:
        if other and model.group.runs_user_code and model.domain == "open":
            model.domain = other.domain


def _common_base(sources: Sequence[ModelSource], overrides: Overrides, with_euler_steps: bool) -> ModelSource:
    """The model that the named ones add a LoRA or other settings to, at their size. Raises UserError if they have
    different bases."""
    from pdmd.foreign.choice import choose

    pipelines = [source for source in sources if source.kind != FUNCTION]
    changed = [source for source in pipelines if source.stands_for or source.sampling.lora or overrides.lora]
    first, *others = changed
    for other in others:
        if other.spec != first.spec:
            raise UserError(f"{first.name} and {other.name} have different bases; name one first with --model instead")
    model = first.stands_for or first
    shared = {key: value for key, value in first.overrides.items() if key in SHARED_WITH_BASE}
    if size := _size_in_call(first.overrides):
        shared["call"] = {**(model.settings.get("call") or {}), **size}
    suffix = choose(first.sampled_with(Sampling(lora=overrides.lora or None)), overrides.first_steps or 1).sampling
    sampling = replace(model.sampling, lora=None, lora_strength=None, prompt_suffix=suffix.prompt_suffix)
    base = replace(model, student=None, stands_for=model, overrides=shared, sampling=sampling)
    return _with_euler_steps(base) if with_euler_steps else base


def _size_in_call(settings: Mapping[str, Any]) -> dict[str, Any]:
    from pdmd.teachers.sources.kinds import LENGTH_ARGUMENTS

    call = settings.get("call") or {}
    return {name: value for name, value in call.items() if name in ("height", "width", *LENGTH_ARGUMENTS)}


def _common_origin(students: Sequence[ModelSource], overrides: Overrides) -> Origin:
    """The teacher that all students were distilled from. Raises UserError if their teachers differ."""
    from pdmd.origin import origin_of

    changes = {"guidance": overrides.guidance, "negative_prompt": overrides.negative_prompt}
    changes = {key: value for key, value in changes.items() if value is not None}
    origins = [origin_of(student) for student in students]
    for student, origin in zip(students, origins, strict=True):
        if _teacher_identity(student, origin, changes) != _teacher_identity(students[0], origins[0], changes):
            raise UserError(
                f"{students[0].name} and {student.name} differ in their teacher, its fine-tune or its guidance; "
                "measure one at a time, or name a teacher with --model in place of --with-teacher"
            )
    return replace(origins[0], **changes)  # type: ignore[arg-type]


def _teacher_identity(student: ModelSource, origin: Origin, overrides: Mapping[str, object]) -> dict[str, object]:
    """What identifies a student's teacher, wherever its files are."""
    assert student.student
    recorded = student.student.teacher
    setup = {key: recorded.get(key) for key in ("sha256", "fine_tune", "negative_prompt", "settings")}
    return {**setup, "guidance": origin.guidance, **overrides}


@dataclass(frozen=True)
class SampleSize:
    """What `Teacher.resize` reads of another teacher, without its networks."""

    settings: Any
    size: tuple[int, int]
    frames: int
    fps: int


def _size_of(student: Any) -> SampleSize:
    teacher = student.teacher
    return SampleSize(teacher.settings, teacher.size, teacher.frames, teacher.fps)


def _load_origin(origin: Origin, source: ModelSource, size: SampleSize | None, overrides: Overrides) -> list[Model]:
    """The teacher of the student `source`, set to the student's size."""
    from pdmd.origin import load_origin
    from pdmd.sample import Guided

    teacher = load_origin(origin, source, overrides.compute)
    if overrides.guidance in GUIDANCE_OFF:
        teacher.turn_guidance_off()
    teacher.resize(size)
    if origin.guidance is None and not origin.from_run:
        log(f"{source.name} does not record its teacher's guidance: using {teacher.guidance}, or add --guidance W")
    return _sweep(Guided(teacher, overrides.first_steps, overrides.compute), overrides.steps)


def _same(first: Model, second: Model) -> bool:
    """Whether two models make the same samples."""
    return json_sha256(without_path(first.identity), True) == json_sha256(without_path(second.identity), True)


def how_to_compare(request: Request, sources: Sequence[ModelSource], results: Sequence[Result]) -> str:
    """Advice for students that were measured without their teacher: how to add it, and about how long that takes."""
    if request.media or not sources or any(map(is_teacher, results)) or not sources[0].student:
        return ""
    advice = "To see what the student gains and keeps against its teacher, add --with-teacher"
    speed, calls = results[0].speed, sources[0].student.teacher.get("network_calls")
    if speed is None or speed.network_calls is None:
        return f"{advice}."
    if not isinstance(calls, int) or not 0 < calls < 10**6:
        calls = DEFAULT_TEACHER_CALLS
    seconds = speed.seconds + speed.denoising_seconds * (calls / speed.network_calls - 1)
    samples = results[0].expected * len(request.suite.seeds) / request.shard.count
    return f"{advice}: its samples take about {duration(samples * seconds)}."
