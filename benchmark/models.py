"""Loads the models that `pdmd bench` measures, with the students' own teacher, sweeps and untrained rows."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import without_path
from pdmd.memory.machine import duration
from pdmd.teachers import Compute
from pdmd.teachers.sources.names import ModelSource

from .report.markdown import is_teacher
from .report.terminal import log
from .request import Request
from .results.result import Result

if TYPE_CHECKING:  # folders of media need no torch
    from pdmd.origin import Origin
    from pdmd.sample import Model

#: The network calls of a teacher's sample if its student does not record them: 40 steps with guidance.
DEFAULT_TEACHER_CALLS = 80


@dataclass(frozen=True)
class Sampling:
    """How models are sampled. `steps`, `guidance` and `negative_prompt` override a teacher's defaults if they are
    given. Several `steps` make a sweep."""

    compute: Compute
    steps: Sequence[int] = ()
    guidance: float | None = None
    negative_prompt: str | None = None

    @property
    def first_steps(self) -> int | None:
        return self.steps[0] if self.steps else None


def load_models(sources: Sequence[ModelSource], sampling: Sampling, with_teacher: bool) -> list[Model]:
    """Load the models, in order. `with_teacher` puts the students' teacher first, which makes it the base.

    Raises UserError if a model cannot be loaded, if the teacher cannot be found, or if the students' teachers differ.
    """
    from pdmd.sample import load_source

    students = [source for source in sources if source.student]
    origin = _common_origin(students, sampling) if with_teacher else None  # before minutes of loading
    models = []
    for source in sources:
        # With --with-teacher, the steps, guidance and negative prompt are meant for the teacher alone.
        options = Sampling(sampling.compute) if with_teacher and source.student else sampling
        models.append(
            load_source(source, options.first_steps, options.guidance, options.compute, options.negative_prompt)
        )
    if origin is not None:
        teacher = _load_teacher(origin, students[0], models[sources.index(students[0])], sampling)
        models = _teacher_first(teacher, models)
    swept = []
    for model in models:
        swept += _sweep(model, sampling.steps)
    return swept


def _teacher_first(teacher: Model, models: Sequence[Model]) -> list[Model]:
    """The teacher, then the other models. If the teacher is among the models, it is measured once."""
    for model in models:
        if _same(teacher, model):
            return [model, *(other for other in models if other is not model)]
    if teacher.name in [model.name for model in models]:
        teacher.name += "-teacher"
    return [teacher, *models]


def _sweep(model: Model, all_steps: Sequence[int]) -> list[Model]:
    """A teacher with each of several numbers of steps, on the same networks. Otherwise only the model itself."""
    from pdmd.sample import Guided

    if len(set(all_steps)) < 2 or not isinstance(model, Guided):
        return [model]
    sweep: list[Model] = []
    for steps in dict.fromkeys(all_steps):
        variant = Guided(model.teacher, steps, model.compute)
        variant.name = f"{model.name}-{steps}-steps"
        sweep.append(variant)
    return sweep


def with_untrained(models: Sequence[Model], calls: Sequence[int], solvers: Sequence[str]) -> list[Model]:
    """The models, of which the first is a teacher, with that teacher's untrained rows after it."""
    from pdmd.sample import Guided

    from .untrained import untrained_rows

    teacher, *others = models
    assert isinstance(teacher, Guided)
    return [teacher, *untrained_rows(teacher, calls, solvers), *others]


def _common_origin(students: Sequence[ModelSource], sampling: Sampling) -> Origin:
    """The teacher that all students were distilled from. Raises UserError if their teachers differ."""
    from pdmd.origin import origin_of

    overrides = {"guidance": sampling.guidance, "negative_prompt": sampling.negative_prompt}
    overrides = {key: value for key, value in overrides.items() if value is not None}
    origins = [origin_of(student) for student in students]
    for student, origin in zip(students, origins, strict=True):
        if _teacher_identity(student, origin, overrides) != _teacher_identity(students[0], origins[0], overrides):
            raise UserError(
                f"{students[0].name} and {student.name} differ in their teacher, its fine-tune or its guidance; "
                "measure one at a time, or name a teacher with --model in place of --with-teacher"
            )
    return replace(origins[0], **overrides)  # type: ignore[arg-type]


def _teacher_identity(student: ModelSource, origin: Origin, overrides: Mapping[str, object]) -> dict[str, object]:
    """What identifies a student's teacher, wherever its files are."""
    assert student.student
    recorded = student.student.teacher
    setup = {key: recorded.get(key) for key in ("sha256", "fine_tune", "negative_prompt", "settings")}
    return {**setup, "guidance": origin.guidance, **overrides}


def _load_teacher(origin: Origin, source: ModelSource, student: Model, sampling: Sampling) -> Model:
    """The student's teacher, set to the student's size."""
    from pdmd.origin import load_origin
    from pdmd.sample import NO_GUIDANCE, Guided, Sampler

    teacher = load_origin(origin, source, sampling.compute)
    if sampling.guidance in NO_GUIDANCE:
        teacher.turn_guidance_off()
    assert isinstance(student, Sampler)
    teacher.resize(student.teacher)
    if origin.guidance is None and not origin.from_run:
        log(f"{source.name} does not record its teacher's guidance: using {teacher.guidance}, or add --guidance W")
    return Guided(teacher, sampling.first_steps, sampling.compute)


def _same(first: Model, second: Model) -> bool:
    """Whether two models make the same samples."""
    return json_sha256(without_path(first.identity), True) == json_sha256(without_path(second.identity), True)


def how_to_compare(request: Request, sources: Sequence[ModelSource], results: Sequence[Result]) -> str:
    """Advice for students that were measured without their teacher: how to add it, and about how long that takes."""
    if request.media or not sources or any(map(is_teacher, results)) or not sources[0].student:
        return ""
    advice = "To see what the student gains and keeps against its teacher, add --with-teacher"
    speed, calls = results[0].speed, sources[0].student.teacher.get("network_calls")
    if speed is None:
        return f"{advice}."
    if not isinstance(calls, int) or not 0 < calls < 10**6:
        calls = DEFAULT_TEACHER_CALLS
    seconds = speed.seconds + speed.denoising_seconds * (calls / speed.network_calls - 1)
    samples = results[0].expected * len(request.suite.seeds) / request.shard.count
    return f"{advice}: its samples take about {duration(samples * seconds)}."
