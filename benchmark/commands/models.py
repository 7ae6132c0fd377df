"""Builds the list of models that `pdmd bench` measures. Start with `plan_models`, which bench.py calls.

The list has the models that the user has named. The options may add their teacher, a sweep over steps or LoRA
strengths, and undistilled teachers. These are the teacher with fewer steps, and the code calls them
"untrained". Each model is first planned as a `Row` of the result table, and then loaded once to check it.

There are several sorts of models:

student   a model that pdmd has distilled; its steps are fixed
pipeline  a model that pdmd samples in any number of steps, usually a diffusers pipeline
module    the user's own network, wrapped in a FlowModel; it can be sampled like a pipeline
function  the user's Python function, which makes a sample by its own code

Until it is loaded, a model is a `ModelSource`, which says where its files are and which settings it has. Its "base" is
the model to which it adds a LoRA or other settings (`source.alias_of`). A loaded model has an `identity`, which is a
record of its weights and settings.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import OptionError, UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import identity_without_path
from pdmd.io.modes import sampling_modes
from pdmd.io.terminal import log
from pdmd.memory.machine import duration
from pdmd.teachers import MODULE, PIPELINE, Compute, compute_in
from pdmd.teachers.sources.model_source import FUNCTION, ModelSource
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.sources.sampling import EULER, SAMPLING_KEYS, Origin, short_name
from pdmd.train.origin import origin_of, run_of

from ..generating.earlier import TEACHER_SUFFIX
from ..results.schema import Result, is_teacher, is_undistilled, load
from ..results.stale import why_stale, working_on
from ..running.request import Request
from ..running.unloaded import Group, LazyModel, Memory

if TYPE_CHECKING:  # folders of media need no torch
    from pdmd.flow_model import FlowModel
    from pdmd.sample import Model

#: The network calls of a teacher's sample if its student does not record them: 40 steps with guidance.
DEFAULT_TEACHER_CALLS = 80
#: The `kind` of a model that the caller of `pdmd.bench` has loaded already.
LOADED = "loaded"


@dataclass(frozen=True)
class InMemory(ModelSource):
    """The source of a `model` that is passed to `pdmd.bench` in Python: a function, or a model that is loaded."""

    model: Any = field(default=None, compare=False)

    @staticmethod
    def of(model: Any, name: str, kind: str) -> InMemory:
        """Return the source of a Python object, which has no files. `kind` is FUNCTION or LOADED."""
        return InMemory(name, name, kind, PipelineFolder(Path(), (), {}), model=model)


@dataclass(frozen=True)
class SamplingOptions:
    """How the command line overrides the models' settings. None, or an empty collection, keeps a model's setting.

    compute     the device and the precision in which models run
    steps       the numbers of sampling steps; several make a sweep
    strengths   the strengths of the LoRAs; several make a sweep
    spacing     the settings from --shift or --timesteps
    dtype       the precision, if the user has stated one
    in_place    the modules that were passed to `pdmd.bench`, which run on the device where they already are
    is_program  True for a call of `pdmd.bench` from Python, and False for the command line
    dry_run     whether each model is only planned from its configuration files, and not loaded
    """

    compute: Compute
    steps: Sequence[int] = ()
    guidance: float | None = None
    negative_prompt: str | None = None
    lora: Sequence[str] = ()
    strengths: Sequence[float] = ()
    scheduler: str | None = None
    spacing: Mapping[str, Any] = field(default_factory=dict)
    height: int | None = None
    width: int | None = None
    dtype: str | None = None
    in_place: Sequence[FlowModel] = ()
    is_program: bool = False
    dry_run: bool = False

    @property
    def changes_sampling(self) -> bool:
        """Return whether any option is set that a model may refuse."""
        values = self.guidance, self.negative_prompt, self.scheduler, self.height, self.width
        collections = self.steps, self.lora, self.strengths, self.spacing
        return any(collections) or any(value is not None for value in values)

    def compute_of(self, source: ModelSource) -> Compute:
        """Return the device and the precision for a model. A module and its students run in the module's precision by
        default, as they do in training."""
        module = source.module
        if module is None:
            return self.compute
        device = module.device if module in self.in_place else self.compute.device
        return compute_in(device, self.dtype or module.dtype)

    def applied_to(self, source: ModelSource) -> Row:
        """Return a row for the model with the user's steps, guidance and negative prompt. Several numbers of steps
        become the row's sweep."""
        steps = self.steps[0] if len(set(self.steps)) == 1 else None
        source = source.with_options(steps=steps, guidance=self.guidance, negative_prompt=self.negative_prompt)
        return Row(source, sweep=self.steps)


@dataclass(frozen=True)
class Row:
    """A row of the result table, before its model is loaded.

    source  the model, with all its settings
    sweep   numbers of steps; if there are several, `_sweep` turns this row into a row for each number
    name    replaces the model's name, unless it is empty
    suffix  is appended to the name, such as "-4-steps"
    """

    source: ModelSource
    sweep: Sequence[int] = ()
    name: str = ""
    suffix: str = ""

    def matching(self, **options: Any) -> Row:
        """Return the row with further options that the user has not stated, but that it needs to match the other
        models."""
        return replace(self, source=self.source.with_options(Origin.OTHER_MODELS, **options))


@dataclass(frozen=True)
class UndistilledTeachers:
    """The undistilled teachers that the user asks for: their NFE (`calls`) and their `solvers`. An empty sequence
    stands for the defaults."""

    calls: Sequence[int] = ()
    solvers: Sequence[str] = ()


def plan_models(
    sources: Sequence[ModelSource],
    overrides: SamplingOptions,
    with_teacher: bool,
    untrained: UndistilledTeachers | None = None,
) -> list[LazyModel]:
    """Return the models in the order of the result table. Only the first model stays in memory. With `with_teacher`,
    the teacher comes first, and the others are judged against it.

    The `untrained` rows are made from the teacher, and follow it in the table. So asking for them implies
    `with_teacher` if there are students or LoRAs. If no teacher is added, they are made from the first named model.

    Each model is loaded once here, so that none fails after hours of sampling the others. Raises UserError if a model
    cannot be loaded, if an override fits no model, or if the teacher cannot be found.
    """
    # Plan the rows. A missing teacher is found out here, before minutes of loading.
    has_students = any(source.student for source in sources)
    has_lora = bool(overrides.lora) or any(source.loras for source in sources)
    if untrained and (has_students or has_lora):  # these rows are made from the teacher, so it has to be added
        with_teacher = True
    rows = _rows_of_named_models(sources, overrides, teacher_takes_overrides=with_teacher and has_students)
    teacher = _teacher_row(rows, overrides) if with_teacher else None
    if teacher and has_students:
        rows = [_with_euler_steps_if_teacher(teacher.source, row) for row in rows]
    if untrained and teacher:
        teacher = _with_euler_steps(teacher)
    elif untrained:  # the first model is the teacher
        rows[0] = _with_euler_steps(rows[0])

    # Load the models from last to first, so that the first is still in memory when its turn comes.
    memory = Memory()
    models_by_row: list[list[LazyModel]] = []
    for row in reversed(rows):
        serves_as_teacher = row is rows[0] and not teacher
        models_by_row.insert(0, _load_row_once(row, memory, overrides, untrained if serves_as_teacher else None))
    models = list(chain.from_iterable(models_by_row))
    if teacher:
        teacher = _sized_like_first_student(teacher, rows, models_by_row)
        models = _teacher_first(_load_row_once(teacher, memory, overrides, untrained), models)
    _give_functions_a_domain(models)
    return models


def _sized_like_first_student(teacher: Row, rows: Sequence[Row], models_by_row: Sequence[Sequence[LazyModel]]) -> Row:
    """Return the teacher's row with the size, length and frame rate of the first student, if there is a student."""
    if teacher.source.kind == MODULE:  # a module has only one size
        return teacher
    for row, models in zip(rows, models_by_row, strict=True):
        if row.source.student:
            student = models[0]
            height, width = student.size
            return teacher.matching(height=height, width=width, frames=student.frames, fps=student.fps)
    return teacher


def _rows_of_named_models(
    sources: Sequence[ModelSource], overrides: SamplingOptions, teacher_takes_overrides: bool
) -> list[Row]:
    """Return a row for each named model, and for each LoRA strength of a pipeline.

    The height and width apply to all models. The other overrides, such as --steps, only suit pipelines and modules.
    With a student and a pipeline, for example, `--steps 8` changes the pipeline, and the student keeps its steps.
    `teacher_takes_overrides` says that a teacher will be added later, and that the overrides are meant for it too.

    --lora changes the pipelines if any is named, and otherwise the students.

    With neither a pipeline nor such a teacher, --steps would be ignored in silence. So the students and functions then
    get the overrides, and loading them raises an error that explains why they take none.
    """
    sources = [source.with_options(height=overrides.height, width=overrides.width) for source in sources]
    pipelines = [source for source in sources if _is_pipeline(source)]
    students = [source for source in sources if source.student]
    if overrides.strengths and not overrides.lora and not any(source.loras for source in pipelines or students):
        raise UserError("--lora-strength needs a LoRA: add --lora FILE, or leave it out")
    if overrides.lora:
        _say_who_gets_lora(sources, pipelines or students)
    if not pipelines and overrides.scheduler:
        raise UserError("--scheduler changes a pipeline, but no student or function; name one with --model")
    if not pipelines and overrides.spacing:
        raise UserError("--shift and --timesteps change a pipeline, but no student or function; name one with --model")
    rows = []
    for source in sources:
        if _is_pipeline(source) and source.kind == MODULE:
            rows += [replace(row, name="") for row in _rows_of_pipeline(source, overrides)]  # a module keeps its name
        elif _is_pipeline(source):
            rows += _rows_of_pipeline(_with_shared_noise_or_size(source, sources, overrides.is_program), overrides)
        elif pipelines:  # a student or function; the overrides are for another model
            rows.append(Row(source))
        else:  # unless the teacher takes the overrides, loading this model will refuse any that are set
            for row in _rows_with_lora(source, overrides) if source.student else [Row(source)]:
                rows.append(
                    row if teacher_takes_overrides else replace(overrides.applied_to(row.source), name=row.name)
                )
    return rows


def _say_who_gets_lora(sources: Sequence[ModelSource], takers: Sequence[ModelSource]) -> None:
    """Name the models that get --lora, unless all do. Raises UserError if none does."""
    if not takers:
        raise UserError(
            "--lora changes a pipeline or a student, but no function or loaded model; name one with --model"
        )
    if len(takers) < len(sources):
        names = ", ".join(source.name for source in takers)
        has_plain_student = any(source.student for source in sources) and not takers[0].student
        advice = "; a student and its teacher get it only if --model names no pipeline" if has_plain_student else ""
        log(f"--lora applies only to {names}{advice}")


def _is_pipeline(source: ModelSource) -> bool:
    """Return whether pdmd can sample a model in any number of steps. That holds for modules too."""
    return not source.student and source.kind not in (FUNCTION, LOADED)


def _rows_of_pipeline(source: ModelSource, overrides: SamplingOptions) -> list[Row]:
    """Return the pipeline with the overrides, as one row for each LoRA strength."""
    if overrides.lora or source.loras:  # record the base, which --with-teacher may add later
        source = replace(source, alias_of=source.without_alias)
    source = source.with_options(scheduler=overrides.scheduler, **overrides.spacing)
    return [replace(overrides.applied_to(row.source), name=row.name) for row in _rows_with_lora(source, overrides)]


def _rows_with_lora(source: ModelSource, overrides: SamplingOptions) -> list[Row]:
    """Return the model with the --lora files, as one row for each strength. A row is named after the model and these
    files. In a sweep of strengths, the name ends in "-strength-0.5" or the like."""
    source = source.with_options(lora=overrides.lora or None)
    name = _name_with_loras(source, overrides.lora)
    strengths: list[float | None] = list(dict.fromkeys(overrides.strengths)) if source.loras else []
    rows = []
    for strength in strengths or [None]:
        suffix = f"-strength-{strength:g}" if len(strengths) > 1 else ""
        rows.append(Row(source.with_options(lora_strength=strength), name=name + suffix))
    return rows


def _name_with_loras(source: ModelSource, loras: Sequence[str]) -> str:
    """Return a name such as "wan-ink". It is empty for a student without LoRAs, which keeps the name that it has."""
    if source.is_sampled_as_student and not loras:
        return ""
    return "-".join([source.short_name, *dict.fromkeys(map(short_name, loras))])


def _with_shared_noise_or_size(pipeline: ModelSource, sources: Sequence[ModelSource], is_program: bool) -> ModelSource:
    """Return the pipeline with the noise or the size of the other models, so that their samples can be compared.

    Usually nothing has to change. There are two exceptions.

    Noise: pdmd may arrange a seed's random numbers in another order than diffusers does. But a function on the command
    line probably calls diffusers itself, so a pipeline next to it keeps diffusers' order. This rule is skipped if there
    are students, and in a call from Python (`is_program`).

    Size: a student that edits images makes them in the size of its training images. A pipeline of the same class takes
    that size too, unless it states a size.
    """
    student_pipelines = [source.pipeline for source in sources if source.student]
    has_function = any(source.kind == FUNCTION for source in sources)
    if pipeline.kind == PIPELINE and has_function and not student_pipelines and not is_program:
        return pipeline.with_options(Origin.OTHER_MODELS, noise="pipeline")

    settings = pipeline.pipeline.settings
    stated_keys = {*settings, *(settings.get("call") or {}), *pipeline.options}
    if "height" in stated_keys or "width" in stated_keys:
        return pipeline
    for student in student_pipelines:
        edits_images = student.settings.get("image") and student.settings.get("frames") == 1
        if edits_images and student.files.class_name == pipeline.pipeline.files.class_name:
            height, width = student.settings.get("height"), student.settings.get("width")
            return pipeline.with_options(Origin.OTHER_MODELS, height=height, width=width)
    return pipeline


def _teacher_row(rows: Sequence[Row], overrides: SamplingOptions) -> Row:
    """Return the row that --with-teacher adds, which is the students' teacher. Without students, it is the base to
    which the other models add a LoRA or other settings.

    Raises UserError if the models have different teachers or bases.
    """
    students = [row.source for row in rows if row.source.student]
    if students:
        return _teacher_of_students(students, overrides)
    first, *others = [row.source for row in rows if row.source.alias_of]
    for other in others:
        if other.spec != first.spec:
            advice = "name one first with --model instead"
            raise UserError(f"{first.name} and {other.name} have different bases; {advice}")
    return Row(origin_of(first))  # the origin of a model that is not a student is its base


def _teacher_of_students(students: Sequence[ModelSource], overrides: SamplingOptions) -> Row:
    """Return the row of the students' common teacher, with the fine-tune and the CFG of their training.

    A fine-tune is a LoRA that was merged into the teacher before the students were trained. A LoRA that is added to
    the students is added to the teacher too.

    Raises UserError if the students differ in their teacher's weights, fine-tune, settings or guidance.
    """
    added = students[0].options.get("lora"), students[0].options.get("lora_strength")
    if any((source.options.get("lora"), source.options.get("lora_strength")) != added for source in students):
        raise UserError(
            "--with-teacher gives the teacher the students' LoRA, but they differ in it or in its strength; measure "
            "one at a time, or leave out --with-teacher"
        )
    # If --lora has gone to a pipeline, the overrides are meant for that pipeline, and not for the teacher.
    teacher_overrides = SamplingOptions(overrides.compute) if overrides.lora and not students[0].loras else overrides
    teachers, all_traits = [], []
    for source in students:
        assert source.student
        teacher = teacher_overrides.applied_to(origin_of(source))  # a student's origin is its teacher
        # What the students' teachers must have in common. `student.teacher` is the record made in training.
        traits = {key: source.student.teacher.get(key) for key in ("sha256", "fine_tune", "settings")}
        if teacher_overrides.negative_prompt is None:
            traits["negative_prompt"] = source.student.teacher.get("negative_prompt")
        traits["guidance"] = teacher.source.options.get("guidance")
        teachers.append(teacher)
        all_traits.append(traits)
        if traits != all_traits[0]:
            raise UserError(
                f"{students[0].name} and {source.name} differ in their teacher, its fine-tune or its guidance; "
                "measure one at a time, or name a teacher with --model in place of --with-teacher"
            )
    # A student that has been moved out of its training run's folder may have no record of the guidance.
    if "guidance" not in teachers[0].source.options and not run_of(students[0]):
        log(f"{students[0].name} does not record its teacher's guidance: using the default, or add --guidance W")
    teacher, (loras, strength) = teachers[0], added
    if not loras:
        return teacher
    name = _name_with_loras(teacher.source, loras)
    return replace(teacher, source=teacher.source.with_options(lora=loras, lora_strength=strength), name=name)


def _with_euler_steps_if_teacher(teacher: ModelSource, row: Row) -> Row:
    """Return the row with Euler steps if it is the students' teacher itself. Any other row is returned unchanged.

    The user may both name the teacher with --model and add it with --with-teacher. The added teacher takes Euler steps,
    as in training, whereas the named one would use its own scheduler. With Euler steps the two rows are equal, so that
    `_teacher_first` drops the duplicate. A row that is meant to differ, such as by its scheduler or a LoRA, is kept.
    """
    if row.source.spec != teacher.spec or not _is_pipeline(row.source):  # `spec` says which model a source is
        return row
    is_sampled_differently = row.source.options.keys() & SAMPLING_KEYS or teacher.loras
    return row if is_sampled_differently else _with_euler_steps(row)


def _with_euler_steps(row: Row) -> Row:
    """Return a pipeline's row with the Euler steps that pdmd uses in training and for the undistilled teachers. A row
    that states a scheduler keeps it."""
    if row.source.kind != PIPELINE or row.source.options.get("scheduler"):
        return row
    return row.matching(scheduler=EULER)


def _load_row_once(
    row: Row, memory: Memory, overrides: SamplingOptions, untrained: UndistilledTeachers | None
) -> list[LazyModel]:
    """Load each model of a row, and return LazyModels that describe the models and can load them again.

    A row has several models if it is a sweep. The first model is loaded last, so that it stays in `memory`. The
    `untrained` rows follow the first model.
    """
    # `working_on` blames any error on this name. With --lora it is the row's name, so that the base is not blamed.
    name = row.name if overrides.lora and row.name else row.source.name
    runs_user_code = row.source.kind in (FUNCTION, LOADED, MODULE)
    load_row = _plan_without_loading if overrides.dry_run else _load
    variants = _sweep(row)
    models: list[LazyModel] = []
    with working_on(name, has_options=overrides.changes_sampling or untrained is not None):
        for variant in reversed(variants):
            undistilled = untrained if variant is variants[0] else None
            load = partial(load_row, variant, overrides.compute_of(row.source), undistilled)
            models = memory.lazy_models_of(Group(load, runs_user_code)) + models
    return models


def _sweep(row: Row) -> list[Row]:
    """Return a row for each number of steps in the row's sweep, or the row itself if it has no sweep.

    Each row is loaded as if the user had given only its number of steps, because other settings may depend on the
    steps.
    """
    if len(set(row.sweep)) < 2:
        return [row]
    return [
        Row(row.source.with_options(steps=n), name=row.name, suffix=f"-{n}-steps") for n in dict.fromkeys(row.sweep)
    ]


def _load(row: Row, compute: Compute, untrained: UndistilledTeachers | None) -> list[Model]:
    """Load a row's model. Return that model, followed by its `untrained` rows if any are asked for."""
    from pdmd.sample import load_model, load_source

    source = row.source
    if not isinstance(source, InMemory):
        model = load_source(source, compute)
    elif source.options:
        raise OptionError(f"{source.name} is handed in ready to sample, so it takes no {' or '.join(source.options)}")
    else:
        model = load_model(source.model, compute=compute) if source.kind == FUNCTION else source.model
    model.name = (row.name or model.name) + row.suffix
    with sampling_modes():
        return _with_undistilled(model, untrained) if untrained else [model]


def _plan_without_loading(row: Row, compute: Compute, untrained: UndistilledTeachers | None) -> list[Any]:
    """Return what `_load` would return, but as the stand-ins of a dry run, which have no weights."""
    from .dry_run.planned import plan_loaded, plan_model, with_untrained_rows

    source = row.source
    model = plan_loaded(source, source.model) if isinstance(source, InMemory) else plan_model(source, compute)
    model.name = (row.name or model.name) + row.suffix
    return with_untrained_rows(model, untrained.calls, untrained.solvers) if untrained else [model]


def _with_undistilled(teacher: Model, untrained: UndistilledTeachers) -> list[Model]:
    """Return the teacher, followed by the undistilled teachers. Raises UserError if the model is not a teacher that
    pdmd's samplers can run."""
    from pdmd.sample import Guided

    from .undistilled import untrained_rows

    if not isinstance(teacher, Guided):
        raise OptionError(
            f"--with-untrained needs a teacher with pdmd's own steps as the first model, not {teacher.name}"
        )
    return [teacher, *untrained_rows(teacher, untrained.calls, untrained.solvers)]


def _teacher_first(teacher_models: Sequence[LazyModel], models: Sequence[LazyModel]) -> list[LazyModel]:
    """Return the `teacher_models`, which are the teacher with its sweep and undistilled rows, and then the others.

    If another model makes the same samples as a teacher model, it is dropped, and the teacher model takes its name. If
    another model only has the same name, the teacher model's name gets TEACHER_SUFFIX.
    """
    others = list(models)
    for teacher in teacher_models:
        duplicates = [model for model in others if _make_same_samples(teacher, model)]
        if duplicates:
            others.remove(duplicates[0])
            teacher.name = duplicates[0].name
        elif teacher.name in [model.name for model in others]:
            teacher.name += TEACHER_SUFFIX
    return [*teacher_models, *others]


def _give_functions_a_domain(models: Sequence[LazyModel]) -> None:
    """Give each function with the default domain "open" the domain of the first model that is not a function.

    A domain names the set of prompts that a model understands. For example, the tiny built-in model `sprites` has its
    own. A function that is measured next to that model gets the same prompts, so that the two can be compared.
    """
    others = [model for model in models if model.identity.get("kind") != FUNCTION]
    if not others:
        return
    for model in models:
        if model.identity.get("kind") == FUNCTION and model.domain == "open":
            model.domain = others[0].domain


def _make_same_samples(first: Model, second: Model) -> bool:
    """Return whether two models have the same weights and settings, wherever their files are."""
    first_checksum = json_sha256(identity_without_path(first.identity), sort_keys=True)
    second_checksum = json_sha256(identity_without_path(second.identity), sort_keys=True)
    return first_checksum == second_checksum


def how_to_compare(request: Request, sources: Sequence[ModelSource], results: Sequence[Result]) -> str:
    """Return advice for a student that was measured without its teacher: how to add the teacher, and about how long
    that takes, or how to compare with the teacher's result if it exists. For any other benchmark, return ""."""
    if request.media or not sources or any(map(is_teacher, results)) or not sources[0].student:
        return ""
    goal = "To see what the student gains and keeps against its teacher"
    if teacher_folder := _measured_teacher(request.out, sources[0].student.teacher, results[0]):
        command = ["pdmd", "compare", str(teacher_folder), str(request.out / results[0].model)]
        if request.gates:
            command += ["--gates", str(request.gates)]
        return f"{goal}: {shlex.join(command)}"
    advice = f"{goal}, add --with-teacher"
    speed = results[0].speed
    teacher_calls = sources[0].student.teacher.get("network_calls")
    if speed is None or speed.network_calls is None:
        return f"{advice}."
    if not isinstance(teacher_calls, int) or not 0 < teacher_calls < 10**6:
        teacher_calls = DEFAULT_TEACHER_CALLS
    # Only the denoising takes longer for the teacher, in proportion to its network calls.
    seconds_per_sample = speed.seconds + speed.denoising_seconds * (teacher_calls / speed.network_calls - 1)
    samples_per_rank = results[0].expected * len(request.suite.seeds) / request.shard.count
    return f"{advice}: its samples take about {duration(samples_per_rank * seconds_per_sample)}."


def _measured_teacher(out: Path, teacher: Mapping[str, Any], student: Result) -> Path | None:
    """Return the folder in `out` with a result of the student's teacher for the same prompts and seeds, or None.

    `teacher` is the record that the student's training made of its teacher.
    """
    for file in sorted(out.glob("*/result.json")):
        try:
            result = load(file)
        except UserError:
            continue
        if not is_teacher(result) or is_undistilled(result) or why_stale(file):
            continue
        model = result.generation["model"]
        is_its_teacher = all(model.get(key) == teacher.get(key) for key in ("sha256", "fine_tune", "guidance"))
        has_same_work = all(result.generation.get(key) == student.generation.get(key) for key in ("suite", "prompts"))
        has_same_lora = model.get("added_lora") == student.generation["model"].get("added_lora")
        if is_its_teacher and has_same_work and has_same_lora:
            return file.parent
    return None
