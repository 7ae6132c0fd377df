"""Finds the models that the options of `pdmd bench` name. bench.py calls two functions, in this order:

1. `find_models` looks up each --model, such as "runs/my-run" or "make.py:make". It returns a ModelSource for each,
   which says where the model's files are, and holds no loaded weights.
2. `models_to_measure` has these sources loaded with the options for sampling, such as --steps. It returns a LazyModel
   for each row of the result table, which loads its weights again when its turn comes.

A "module" is the user's own network, wrapped in a FlowModel.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import UserError, visible
from pdmd.io.user_code.function_name import FUNCTION_NAME
from pdmd.teachers import Compute, compute_in
from pdmd.teachers.sources.model_source import FUNCTION, ModelSource, MovedTeacher

from .options import Options

if TYPE_CHECKING:
    from ...running.unloaded import LazyModel
    from .old_results import Marks


def find_models(
    options: Options, own_teacher: ModelSource | None, moved_teacher: MovedTeacher | None, marks: Marks
) -> list[ModelSource]:
    """Return the source of each model in `options.model`.

    --teacher gives at most one of two things: `own_teacher` is the user's module that FILE.py:FUNCTION builds, and
    `moved_teacher` is the new place of a teacher whose files have moved since training.

    Raises UserError if there is no such model, or if its samples are not pictures. It is also an error if --teacher or
    --with-teacher is given, but applies to none of the models.
    """
    from pdmd.train.run_names import warn_of_newer_runs
    from pdmd.train.students.trained import check_is_used

    sources = []
    for name in options.model or []:
        with marks.looking_up([name]):
            sources.append(options.in_memory.get(name) or _find_model(name, options, own_teacher, moved_teacher))
    check_is_used(moved_teacher, sources)
    warn_of_newer_runs(name for name in options.model or [] if name not in options.in_memory)
    if own_teacher and not any(source.module is own_teacher.module for source in sources):
        raise UserError(f"--teacher {own_teacher.name}: no model is named that is its student; name one with --model")
    for source in sources:
        if source.module and not source.module.has_pixels:
            raise UserError(
                f"{source.name} makes samples of the shape {source.module.shape}, but every metric needs pictures; "
                "give its FlowModel a to_pixels"
            )
    # --with-teacher adds the model that another is derived from: a student's teacher, or the model to which a LoRA is
    # applied. An alias, which is a folder with only settings for another model, counts as derived from that model.
    some_model_is_derived = options.lora or any(source.student or source.alias_of or source.loras for source in sources)
    if options.with_teacher and not some_model_is_derived:
        raise UserError(
            "--with-teacher needs a student, or a model with a LoRA; for any other model, name its teacher first: "
            "--model TEACHER --model FAST"
        )
    return sources


def _find_model(
    name: str, options: Options, own_teacher: ModelSource | None, moved_teacher: MovedTeacher | None
) -> ModelSource:
    """Return the source of the model with this name.

    With --teacher FILE.py:FUNCTION, the name may be that of a student of the module, or of an unrelated model. So it is
    first looked up as an ordinary model. If that fails, it is looked up as a student of the module.
    """
    from pdmd.train.students.trained import find_trained

    if options.dry_run:
        return find_trained(name, moved=moved_teacher, dry_run=True)
    if own_teacher and name == own_teacher.name and FUNCTION_NAME.fullmatch(name):
        return own_teacher  # the model to measure is the teacher itself
    try:
        return find_trained(name, options.device, moved=moved_teacher)
    except UserError:
        if own_teacher is None:
            raise
    return find_trained(name, options.device, module=own_teacher.module)


def models_to_measure(options: Options, sources: Sequence[ModelSource]) -> list[LazyModel]:
    """Return the models in the order of the result table, with the teacher, sweeps and undistilled teachers that the
    options ask for. Print how each model is sampled."""
    from pdmd.io.console.terminal import show

    from .rows import plan_models

    def compute_of(source: ModelSource) -> Compute:
        """A module and its students run in the module's precision by default, as they do in training. A module that
        was passed to `pdmd.bench` stays on its device."""
        compute, module = chosen_compute(options), source.module
        if module is None:
            return compute
        return compute_in(
            module.device if module in options.modules_in_memory else compute.device, options.dtype or module.dtype
        )

    models = plan_models(sources, options, compute_of)
    for model in models:
        is_undistilled = model.identity.get("untrained")  # its name already says how it is sampled
        if not options.quiet and model.sampling and not is_undistilled:
            show(f"{model.name}: {model.sampling}")
    return models


def chosen_compute(options: Options) -> Compute:
    """Return the device and the precision in which the models run. Raises UserError for an unknown device or dtype.

    A dry run may name a GPU that this machine lacks, since the estimate may be for another machine.
    """
    if options.lacks_gpu:
        return replace(compute_in("cpu", options.dtype or "bfloat16"), device=options.device)
    return compute_in(options.device, options.dtype)


def table_name(source: ModelSource) -> str:
    """Return a model's name in the result table, provided that the model is sampled in only one way."""
    if source.module and not source.student:
        return source.module.name
    return f"{source.folder.stem}-{source.spec}" if source.kind == FUNCTION else source.short_name


def with_newest_model(options: Options, teacher_function: str | None) -> Options:
    """Return the options with the model to measure if the user names none, and print its name.

    That is the newest finished run, together with its teacher unless --base names something else to judge it against.
    Without a finished run it is the FILE.py:FUNCTION that --teacher names, or else the built-in teacher `sprites`.

    Raises UserError if a newer run is unfinished, since a job whose training has died would pass on the run before.
    """
    from pdmd.run import newest_finished

    from ...generating.shard import own_shard

    newest = newest_finished()
    if unfinished := _newer_unfinished_run(newest):
        other_model = f"--model {newest}" if newest else "--model"
        raise UserError(
            f"the newest run, {unfinished}, is unfinished; let it finish, or name a model with {other_model}"
        )
    model = str(newest or teacher_function or "sprites")
    adds_teacher = bool(newest) and not (options.base or options.action)
    if own_shard().rank == 0:
        origin = "the newest finished run" if newest else "no finished run in runs/"
        print(f"benchmarking {visible(model)} ({origin}){' and its teacher' if adds_teacher else ''}")
    return replace(options, model=[model], with_teacher=options.with_teacher or adds_teacher)


def _newer_unfinished_run(finished: Path | None) -> Path | None:
    """Return a run in runs/ without a student that has begun or saved a checkpoint after the `finished` run ended."""
    from pdmd.teachers.sources.model_files import STUDENT_FILE, has_student
    from pdmd.teachers.sources.run_layout import CHECKPOINTS, RUNS, STUDENT

    finished_at = (finished / STUDENT / STUDENT_FILE).stat().st_mtime if finished else 0.0
    for config in sorted(RUNS.glob("*/config.json"), reverse=True):
        run = config.parent
        written_at = max(path.stat().st_mtime for path in (config, run / CHECKPOINTS) if path.exists())
        if written_at >= finished_at and not has_student(run / STUDENT):
            return run
    return None
