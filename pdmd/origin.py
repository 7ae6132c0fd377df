"""A student's own teacher, as it was in training: the same weights, fine-tune, guidance and negative prompt.

A run's config.json says where all of these are. A student that has left its run has only names and checksums, so its
teacher is looked for on the hub, in the working folder, and beside the student.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.io.hub import HUB_ID
from pdmd.run_config import read_config
from pdmd.teachers import EMBEDDED, Compute, Guidance, Teacher
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.model_files import STUDENT_FILE, recorded_overrides
from pdmd.teachers.sources.names import ModelSource, find_model, relocated


@dataclass(frozen=True)
class Origin:
    """Where a student's teacher is and how it was set up. None means the teacher's own default. `from_run` says that
    these values come from a run's config.json, and are therefore complete."""

    teacher: str
    guidance: Guidance | None = None
    negative_prompt: str | None = None
    lora: Sequence[str] = ()
    strength: float = 1.0
    from_run: bool = False
    settings: Mapping[str, Any] | None = None
    pin: str = ""

    def find(self) -> ModelSource:
        """The teacher, at the commit that the student was trained on."""
        return find_model(self.teacher, self.pin)


def origin_of(source: ModelSource) -> Origin:
    """Where a student's teacher is, and how it was set up. Raises UserError if its folder or a LoRA file is gone."""
    assert source.student
    recorded, run = source.student.teacher, source.folder.parent
    try:
        guidance = _guidance(recorded.get("guidance"))
        if (run / "config.json").is_file() and (run / "metrics.jsonl").is_file():
            return _origin_of_run(run, guidance, source.student.teacher_pin)
        fine_tune, negative_prompt = recorded.get("fine_tune") or {}, recorded.get("negative_prompt")
        files = fine_tune.get("files", {})
        return Origin(
            teacher=_find_teacher(source),
            guidance=guidance,
            negative_prompt=None if negative_prompt is None else str(negative_prompt),
            lora=tuple(_find_lora(name, checksum, source) for name, checksum in files.items()),
            strength=float(fine_tune.get("strength", 1.0)),
            settings=recorded_overrides(source.student),
            pin=source.student.teacher_pin,
        )
    except (AttributeError, TypeError, ValueError) as error:
        raise UserError(f"{source.folder / STUDENT_FILE} is damaged; export or train the student again") from error


def _origin_of_run(run: Path, guidance: Guidance | None, pin: str) -> Origin:
    config, _ = read_config(run)
    return Origin(
        teacher=config.teacher,
        guidance=config.guidance_weights if guidance is None else guidance,
        negative_prompt=config.negative_prompt,
        lora=tuple(config.lora_files),
        strength=config.teacher_lora_strength,
        from_run=True,
        pin=pin,
    )


def load_origin(origin: Origin, source: ModelSource, compute: Compute) -> Teacher:
    """The teacher of the student `source`. Raises UserError if it cannot be loaded, or if it has changed since the
    student was trained."""
    try:
        teacher = load_teacher(
            origin.find(),
            origin.guidance,
            None,
            compute,
            origin.negative_prompt,
            origin.lora,
            origin.strength,
            origin.settings,
        )
    except UserError as error:
        raise UserError(f"cannot load the teacher of {source.name}: {error}") from error
    _check_unchanged(teacher, origin, source)
    return teacher


def _check_unchanged(teacher: Teacher, origin: Origin, source: ModelSource) -> None:
    assert source.student
    recorded, identity = source.student.teacher, teacher.identity()
    checksum = recorded.get("sha256")
    if all(keys.get("sha256") != checksum for keys in chain([identity], teacher.earlier_identities())):
        changed = origin.teacher
    elif not _same_adapters(recorded.get("fine_tune") or {}, identity.get("fine_tune") or {}):
        changed = ", ".join(origin.lora) or "the fine-tune"
    else:
        return
    raise UserError(
        f"{changed} is not what {source.name} was distilled from (its checksum differs); restore it, or name a "
        "teacher with --model in place of --with-teacher"
    )


def _same_adapters(then: dict[str, Any], now: dict[str, Any]) -> bool:
    """Whether two fine-tunes have the same files, under any names. Earlier releases recorded no PEFT configurations."""
    if "peft_configs" in then and then["peft_configs"] != now.get("peft_configs"):
        return False
    return list(then.get("files", {}).values()) == list(now.get("files", {}).values())


def _guidance(recorded: Any) -> Guidance | None:
    if recorded is None:
        return None
    return tuple(map(float, recorded)) if isinstance(recorded, list) else float(recorded)


def _places(name: str, source: ModelSource) -> list[Path]:
    """Where a file or folder of this name may be: in the working folder, or beside the student."""
    return [folder / Path(name).name for folder in (Path(), source.folder.parent)]


def _find_teacher(source: ModelSource) -> str:
    from pdmd.teachers.students.model_card import stated_name  # loads diffusers

    assert source.student
    if source.student.lora:
        return relocated(source.student.lora.base, source.folder)
    name = stated_name(source.student.teacher)
    if name in EMBEDDED or HUB_ID.fullmatch(name):
        return name
    for folder in _places(name, source):
        if folder.exists() and folder.resolve() != source.folder.resolve():
            return str(folder)
    raise UserError(
        f"cannot find the folder {name}, the teacher of {source.name}: give the student's run, or add --model with "
        "that folder and leave out --with-teacher"
    )


def _find_lora(name: str, checksum: str, source: ModelSource) -> str:
    for file in _places(name, source):
        if file.is_file() and sha256(file) == checksum:
            return str(file)
    raise UserError(
        f"cannot find {name}, the fine-tune that {source.name} was distilled from: give the student's run, or put "
        "that file beside the student's folder"
    )
