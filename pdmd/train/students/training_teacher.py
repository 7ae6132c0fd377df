"""Finds a student's teacher, set up as it was in training, as `bench --with-teacher` needs it.

That setup includes the CFG and the teacher's "fine-tune", the LoRA files that were merged into it. If the student still
lies in its run, the run's config.json says where the teacher and its fine-tune are. A student that has left its run
records only names and checksums, so its teacher is looked for on the hub, in the working folder, and beside the
student. In both cases the user can name the teacher's new place with --teacher.

`training_teacher` takes and returns a ModelSource, which says where a model is and how to sample it, but holds no
weights.
"""

from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from pdmd.config import Config
from pdmd.config.run_record.run_config import check_fine_tune_is_there, read_config
from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.io.network.hub import HUB_ID
from pdmd.teachers import EMBEDDED, PIPELINE, Guidance, Teacher
from pdmd.teachers.sources.find import find_planned, find_teacher, of_module, place_of_base
from pdmd.teachers.sources.lora_files import Strength
from pdmd.teachers.sources.model_files import STUDENT_FILE, StudentFile, recorded_overrides
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.recorded_loras import RecordedLoras
from pdmd.teachers.sources.run_layout import names_checkpoint, run_of_checkpoint
from pdmd.teachers.sources.sampling import EULER, Origin, stated_by
from pdmd.upgrade.identities import identities_of, recounted_guidance


class _TrainingSetup(NamedTuple):
    """How a teacher was used in training: its name, the LoRA files that were merged into it, and its CFG."""

    name: str
    loras: list[str]
    lora_strength: Strength
    guidance: Guidance | None
    negative_prompt: object


def training_teacher(source: ModelSource) -> ModelSource:
    """Return the teacher of the student `source`. Raises UserError if the teacher or its fine-tune is gone."""
    assert source.student
    if source.module:  # the teacher is the user's own network, a FlowModel
        guidance = {
            key: value for key, value in source.student.teacher.items() if key in ("guidance", "negative_prompt")
        }
        sampling = stated_by(Origin.TRAINING, guidance)
        return replace(of_module(source.module), settings=source.settings, sampling=sampling, teacher_of=source)
    try:
        teacher = _teacher_of(source, source.student)
    except (AttributeError, TypeError, ValueError) as error:
        raise UserError(f"{source.folder / STUDENT_FILE} is damaged; export or train the student again") from error
    if teacher.kind != PIPELINE:  # only a diffusers pipeline takes options for sampling
        return replace(teacher.without_options(), teacher_of=None)
    return teacher


def run_of(source: ModelSource) -> Path | None:
    """Return the folder of the run that a student lies in; None if the student has left its run."""
    if source.checkpoint:
        return run_of_checkpoint(source.checkpoint)
    run = source.folder.parent
    return run if (run / "config.json").is_file() and (run / "metrics.jsonl").is_file() else None


def _teacher_of(source: ModelSource, student: StudentFile) -> ModelSource:
    """Return a student's teacher at the recorded commit, with training's fine-tune, CFG and Euler steps."""
    run = run_of(source)
    setup = _setup_from_run(run, student) if run else _setup_from_student(source, student)
    teacher = find_teacher(setup.name, student.teacher, source.name, source.moved_teacher)

    teacher = teacher.without_options()
    is_named_by_run = run is not None and teacher.name == setup.name
    if not is_named_by_run:
        # The teacher in training may have been a folder of settings on top of this model. Loading the teacher by the
        # run's name would apply those settings, but it was found in another way. So apply the student's record of them.
        teacher = teacher.with_teacher_settings(recorded_overrides(student))
    lora_settings = {"lora": setup.loras, "lora_strength": setup.lora_strength} if setup.loras else {}
    merged_loras = stated_by(Origin.TRAINING, lora_settings)
    teacher = replace(teacher, sampling=merged_loras, teacher_of=source, recorded_loras=_recorded_loras(source))

    negative_prompt = None if setup.negative_prompt is None else str(setup.negative_prompt)
    guidance = recounted_guidance(teacher.files.class_name, student.teacher) or setup.guidance
    return teacher.with_options(Origin.TRAINING, scheduler=EULER, guidance=guidance, negative_prompt=negative_prompt)


def _setup_from_run(run: Path, student: StudentFile) -> _TrainingSetup:
    """Return the teacher's setup for a student that lies in its run, from the run's config.json."""
    config, _ = read_config(run)
    check_fine_tune_is_there(run, config)
    return _TrainingSetup(
        name=config.teacher,
        loras=list(config.lora_files),
        lora_strength=config.teacher_lora_strength,
        guidance=_read_guidance(student.teacher.get("guidance"), config.guidance_weights),
        negative_prompt=config.negative_prompt,
    )


def _setup_from_student(source: ModelSource, student: StudentFile) -> _TrainingSetup:
    """Return the teacher's setup for a student that has left its run, from the names and checksums that it records."""
    recorded = student.teacher
    fine_tune = recorded.get("fine_tune") or {}
    loras = [_find_lora(file, checksum, source) for file, checksum in fine_tune.get("files", {}).items()]
    strength = fine_tune.get("strength", 1.0)
    return _TrainingSetup(
        name=_name_of_teacher(source, student),
        loras=loras,
        lora_strength=list(map(float, strength)) if isinstance(strength, list) else float(strength),
        guidance=_read_guidance(recorded.get("guidance")),
        negative_prompt=recorded.get("negative_prompt"),
    )


def _read_guidance(recorded: Any, default: Guidance | None = None) -> Guidance | None:
    """Return the CFG scale that a student records: one number, or a number for each of the teacher's experts."""
    if recorded is None:
        return default
    return tuple(map(float, recorded)) if isinstance(recorded, list) else float(recorded)


def _candidate_paths(name: str, source: ModelSource) -> list[Path]:
    """Return where a file or folder of this name may be: in the working folder, or beside the student `source`."""
    return [folder / Path(name).name for folder in (Path(), source.folder.parent)]


def _name_of_teacher(source: ModelSource, student: StudentFile) -> str:
    """Return the built-in name, hub id or folder of the teacher of a student that has left its run."""
    from pdmd.teachers.students.model_card import stated_name  # loads diffusers

    if student.lora:
        return place_of_base(source)
    name = stated_name(student.teacher)
    if name in EMBEDDED or HUB_ID.fullmatch(name):
        return name
    for folder in _candidate_paths(name, source):
        if folder.exists() and folder.resolve() != source.folder.resolve():
            return str(folder)
    moved = source.moved_teacher
    if moved and moved.has_weights(student.teacher.get("sha256")):
        return moved.source.name
    raise UserError(f"cannot find the folder {name}, the teacher of {source.name}; name it with --teacher FOLDER")


def _find_lora(name: str, checksum: str, source: ModelSource) -> str:
    """Return the path of the fine-tune's file with this name and checksum. Raises UserError if it is not found."""
    for file in _candidate_paths(name, source):
        if file.is_file() and sha256(file) == checksum:
            return str(file)
    raise UserError(
        f"cannot find {name}, the fine-tune that {source.name} was distilled from: give the student's run, or put "
        "that file beside the student's folder"
    )


def _recorded_loras(source: ModelSource) -> RecordedLoras | None:
    """Return how the LoRAs of a student's teacher were merged; None if it had none, or if the model is no student.

    The student records that itself. If it still lies in its run, the run's record completes the student's.
    """
    recorded = RecordedLoras.of(source.student.teacher) if source.student else None
    if not recorded:
        return recorded
    run = run_of(source)
    begun_with: Any = _begun_with(run) if run else {}
    return recorded.completed_by_run(begun_with) if RecordedLoras.of_run(begun_with) else recorded


def _begun_with(run: Path) -> Any:
    """Return what a run has recorded about the teacher and the prompts that it began with."""
    _, content = read_config(run, check_plan=False)
    return content.get("made_of")


# Other uses of what a student records about its teacher


def check_unchanged(teacher: Teacher, teacher_source: ModelSource) -> None:
    """Raise UserError if a student's teacher or its fine-tune has changed since the student was trained.

    `teacher_source` is what `training_teacher` has returned, and `teacher` is the model that was loaded from it.
    """
    source = teacher_source.teacher_of
    assert source
    assert source.student
    recorded, identity = source.student.teacher, teacher.identity()
    checksum = recorded.get("sha256")
    has_same_weights = any(candidate.get("sha256") == checksum for candidate in identities_of(teacher))
    if not has_same_weights:
        changed = teacher_source.name
        advice = "restore it, or name the right model with --teacher FOLDER"
    elif not _same_adapters(recorded.get("fine_tune") or {}, identity.get("fine_tune") or {}):
        changed = ", ".join(teacher_source.loras) or "the fine-tune"
        advice = "restore it, or name a teacher with --model in place of --with-teacher"
    else:
        if teacher.kind == PIPELINE:
            from pdmd.teachers.students.pipeline_students import check_other_files  # loads diffusers

            check_other_files(teacher, source.name, source.student)
        return
    raise UserError(f"{changed} is not what {source.name} was distilled from (its checksum differs); {advice}")


def _same_adapters(recorded: dict[str, Any], current: dict[str, Any]) -> bool:
    """Return whether two fine-tunes have files with the same checksums, under any names, and the same PEFT settings.

    A record without PEFT settings does not say whether there were any (recorded_loras.py), so it matches either way.
    """
    if "peft_configs" in recorded and recorded["peft_configs"] != current.get("peft_configs"):
        return False
    return list(recorded.get("files", {}).values()) == list(current.get("files", {}).values())


def with_loras_of_start(teacher: ModelSource, config: Config) -> ModelSource:
    """Return the teacher of a new run, set to merge its LoRA files at the same scales as an earlier run did.

    That earlier run made the student in the setting `start_from`, from which the new run takes its weights. Those
    weights have learnt the LoRAs at the earlier scales.
    """
    name = config.start_from
    if teacher.recorded_loras or not config.lora_files or not name or name.endswith(".safetensors"):
        return teacher
    if names_checkpoint(name):
        path = Path(name).absolute()
        run = next((folder for folder in (path, *path.parents[:2]) if (folder / "config.json").is_file()), None)
        recorded = RecordedLoras.of_run(_begun_with(run)) if run else None
    else:
        start = find_planned(name)
        recorded = _recorded_loras(start.without_alias)
    return replace(teacher, recorded_loras=replace(recorded, allows_other_files=True)) if recorded else teacher
