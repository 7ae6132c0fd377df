"""Reads a run's config.json, and works out which settings a command changes when it resumes that run.

`content` is the parsed file. run.py writes it.
"""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from shlex import quote
from typing import Any

from pdmd.config import ON_RESUME, RECORDED_CHANGES, Config, Stated, from_dict
from pdmd.errors import UserError, warn
from pdmd.io.checksums import cached_sha256
from pdmd.io.files import parse_json, with_home
from pdmd.io.function_name import FUNCTION_NAME
from pdmd.io.strict import check, read
from pdmd.recipes.compat import with_missing_settings
from pdmd.run_record.recorded_teacher import place_of_loras, place_of_teacher
from pdmd.teachers import MODULE
from pdmd.teachers.compat import earlier_settings
from pdmd.teachers.sources.lora_files import is_on_disk, lora_paths
from pdmd.teachers.sources.model_files import PIN, SettingChange, StudentFile, has_student, pin_record
from pdmd.teachers.sources.moved_files import earlier_places, path_from_here
from pdmd.teachers.sources.run_layout import STUDENT, names_checkpoint
from pdmd.version import is_newer

#: The version of run folders; it rises when their layout or meaning changes.
VERSION = 1


def read_config(folder: Path, check_plan: bool = True, teacher: str = "") -> tuple[Config, dict[str, Any]]:
    """Return a run's settings, with paths that work from the current directory, and the content of its config.json.

    With `check_plan`, the settings must also give a valid training plan; that check loads torch. `teacher` is the
    teacher's new place, if it has moved.

    Raises UserError if the folder holds no run, or if the run is damaged or of a newer version.
    """
    path = folder / "config.json"
    try:
        content = parse_json(path.read_bytes())
        settings = content["config"]
        pdmd_version = str(content.get("pdmd"))
        needs_newer_pdmd = content["version"] > VERSION
    except OSError as error:
        raise UserError(f"{folder} is not a run folder: it has no readable config.json") from error
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise UserError(f"{path} is damaged; start the run again with another --out") from error

    try:
        config = from_dict(with_missing_settings(settings), str(path))
        config = _with_resolved_paths(folder, config, content)
        config = _with_earlier_defaults(config, teacher or config.teacher, pdmd_version)
        if check_plan:
            config.plan()  # only for its errors
    except UserError:
        # A newer pdmd may have written settings that this one refuses. Then the advice is to upgrade.
        needs_newer_pdmd = needs_newer_pdmd or is_newer(pdmd_version)
        if not needs_newer_pdmd:
            raise
    if needs_newer_pdmd:
        raise UserError(f"{folder} was made by a newer pdmd; upgrade pdmd")
    return config, content


def _with_earlier_defaults(config: Config, teacher: str, pdmd_version: str) -> Config:
    """Return the configuration with its unset CFG settings at the defaults of the version that made the run."""
    defaults = earlier_settings(teacher, pdmd_version)
    unset = {key: value for key, value in defaults.items() if getattr(config, key) is None}
    return dataclasses.replace(config, **unset)


def _with_resolved_paths(folder: Path, config: Config, content: Mapping[str, Any]) -> Config:
    """Return the configuration of the run in `folder`, with paths that work from the current directory."""
    resolve = partial(path_from_here, started_in=Path(str(content.get("started_in", ""))), run=folder)
    loras = []
    for file in map(resolve, config.lora_files):
        loras.append(file if os.path.exists(file) else _copy_of_lora(file, folder, content))
    earlier_loras = [list(map(resolve, lora_paths(place))) for place in earlier_places(content, "teacher_lora")]
    teachers = [resolve(place) for place in (config.teacher, *earlier_places(content, "teacher"))]
    recorded = recorded_teacher(content)
    return dataclasses.replace(
        config,
        teacher=teachers[0] if trains_module(content) else place_of_teacher(teachers, recorded),
        prompts=resolve(config.prompts),
        start_from=resolve(config.start_from),
        teacher_lora=",".join(place_of_loras([loras, *earlier_loras], recorded)),
    )


def _copy_of_lora(file: str, folder: Path, content: Mapping[str, Any]) -> str:
    """Look for a `teacher_lora` file that is no longer at its path, and return the path of a copy of it.

    A copy has the same name and the recorded checksum, and lies in the run's folder or in the working directory.
    Returns `file` itself if there is no copy.
    """
    fine_tune = recorded_teacher(content).get("fine_tune") or {}
    for copy in folder / Path(file).name, Path(Path(file).name):
        if copy.is_file() and cached_sha256(copy) in fine_tune.get("files", {}).values():
            return str(copy)
    return file


def check_fine_tune_is_there(folder: Path, config: Config) -> None:
    """Raise UserError if a `teacher_lora` file, which the run in `folder` merged into its teacher, is gone."""
    for file in config.lora_files:
        if is_on_disk(file) and not os.path.exists(with_home(file)):
            raise UserError(
                f"cannot find {file}, the teacher_lora that {folder} was trained with; copy that file, unchanged and "
                f"under the same name, into {folder}"
            )


def recorded_teacher(content: Mapping[str, Any]) -> dict[str, Any]:
    """Return the teacher's identity and commit in the content of a run's config.json, as a student records them. It is
    empty if the run has not begun."""
    begun_with = content.get("made_of")
    if not isinstance(begun_with, dict) or not isinstance(begun_with.get("teacher"), dict):
        return {}
    return begun_with["teacher"] | pin_record(teacher_pin(content))


def teacher_pin(content: Mapping[str, Any]) -> str:
    """Return the teacher's commit on the hub, as owner/name@commit; empty if the run has recorded none."""
    begun_with = content.get("made_of")
    return str(begun_with.get(PIN, "")) if isinstance(begun_with, dict) else ""


def trains_module(content: Mapping[str, Any]) -> bool:
    """Return whether the run's teacher is the user's own torch module, and not a diffusers pipeline.

    A built-in teacher can be a module too. Its record has the key "domain", which a user's module lacks.
    """
    teacher = recorded_teacher(content)
    return teacher.get("family") == MODULE and "domain" not in teacher


@dataclasses.dataclass(frozen=True)
class TrainerRecord:
    """The user's subclass of Trainer: its `name`, the checksum of its code, and its `file` if the user named one."""

    name: str
    sha256: str
    file: str = ""

    @property
    def option(self) -> str:
        """The command-line option that names this class, with a placeholder if its file is unknown."""
        return f"--trainer {quote(self.file or 'FILE.py')}:{self.name}"


def recorded_trainer(folder: Path, content: Mapping[str, Any]) -> TrainerRecord | None:
    """Return the record of the user's subclass; None if the run has none. Raises UserError if the record is damaged."""
    if "trainer" not in content:
        return None
    return read(TrainerRecord, content["trainer"], str(folder / "config.json"))


def recorded_changes(folder: Path, content: Mapping[str, Any]) -> list[SettingChange]:
    """Return the changes of learning rates and critic updates, oldest first. Raises UserError if they are damaged."""
    stored = check(StudentFile, {"changes": content.get("changes")}, str(folder / "config.json"))
    return stored["changes"] or []


def changed_settings(folder: Path, stated: Stated) -> dict[str, Any]:
    """Return the new values of the settings that a command changes when it resumes the run in `folder`.

    These are the `stated` settings, from the command's options and its recipe, that differ from the run's.

    A cluster that requeues a job repeats the command that began the run, and that must not undo later changes. For
    example, a run began with `--teacher sprites --set lr=1e-4`, and the user has since lowered `lr`. If the first
    command comes again, `lr` is left out of the result, and a warning says how to go back on purpose.

    Raises UserError if the command changes a setting that a resumed run may not change.
    """
    settings = (stated.recipe or {}) | stated.options
    config, content = read_config(folder, check_plan=False, teacher=settings.get("teacher", ""))
    changes = {key: value for key, value in settings.items() if value != getattr(config, key)}
    if changes.get("dtype") == "auto":  # the run keeps the dtype that "auto" has chosen
        del changes["dtype"]
    _check_may_change(folder, config, changes)

    # Look at each change that would take a setting back to a value that the run had before.
    earlier = _earlier_values(folder, content)
    # A requeued job never gives the run a length that it has not had before, so such a command is the user's own.
    has_new_length = "generator_steps" in changes and ["generator_steps", changes["generator_steps"]] not in earlier
    for key, value in list(changes.items()):
        if [key, value] not in earlier:
            continue
        current = getattr(config, key)
        is_deliberate = has_new_length and _is_deliberate_beside_new_length(key, stated)
        if not is_deliberate and _is_from_first_command(key, stated, config, content):
            del changes[key]
            command = _command_to_set(key, value, folder, config, content)
            _warn_on_rank_0(
                f"{folder} keeps {key}={current}, which replaced this command's {value}; to go back: {command}"
            )
        elif key in RECORDED_CHANGES:
            _warn_on_rank_0(f"{folder} goes back to {key}={value}, which it had replaced with {current}")
    return changes


def _check_may_change(folder: Path, config: Config, changes: Mapping[str, Any]) -> None:
    """Raise UserError for the first of the `changes` that a resumed run does not allow."""
    for key in changes:
        if key not in ON_RESUME:
            has_weights = has_student(folder / STUDENT) or names_checkpoint(str(folder))
            start_option = f" and --set {quote(f'start_from={folder}')}" if has_weights else ""
            raise UserError(
                f"{folder} has {key} = {getattr(config, key)}, and {key} cannot change; for other "
                f"settings, start a new run with another --out{start_option} (docs/resume.md)"
            )


def _is_deliberate_beside_new_length(key: str, stated: Stated) -> bool:
    """Return whether a command that gives the run a new length also means to bring back this setting's earlier value.

    `--recipe old.toml --set generator_steps=900` does not: it only extends the run, and the learning rate in old.toml
    comes along by accident. The setting is meant if it is typed as an option, or if the new length is in the recipe
    too. This holds only for learning rates and numbers of critic updates (RECORDED_CHANGES).
    """
    if key not in RECORDED_CHANGES:
        return False
    length_is_from_recipe = "generator_steps" not in stated.options
    return key in stated.options or length_is_from_recipe


def _command_to_set(key: str, value: object, folder: Path, config: Config, content: Mapping[str, Any]) -> str:
    """Return the command that resumes the run with one setting deliberately changed."""
    command = f"pdmd train --resume --out {quote(str(folder))}"
    if FUNCTION_NAME.fullmatch(config.teacher):  # FILE.py:FUNCTION
        command += f" --teacher {quote(config.teacher)}"
    command += f" --set {key}={str(value).lower()}"
    if trainer := recorded_trainer(folder, content):
        command += f" {trainer.option}"
    return command


def _earlier_values(folder: Path, content: Mapping[str, Any]) -> list[list[Any]]:
    """Return a pair [setting, value] for each value that the run has had and has since changed."""
    replaced = content.get("replaced", [])
    if not isinstance(replaced, list):
        raise UserError(f'{folder / "config.json"} is damaged; remove its key "replaced"')
    changed = [[change.setting, change.old] for change in recorded_changes(folder, content)]
    return replaced + changed


def _is_from_first_command(key: str, stated: Stated, config: Config, content: Mapping[str, Any]) -> bool:
    """Return whether a setting with an earlier value only repeats the command that began the run.

    A value from the recipe always counts as a repetition. An option counts only if both of these hold:

    - It is a learning rate, a number of critic updates, or a shorter length.
    - The command could begin a run, because it names a teacher, a method or a recipe. A plain
      `--resume --set lr=1e-4` could not, so it is the user's own wish.
    """
    is_from_recipe = key not in stated.options
    if is_from_recipe:
        return True
    undoes_extension = key == "generator_steps" and stated.options[key] < config.generator_steps
    if key not in RECORDED_CHANGES and not undoes_extension:
        return False
    names_method = stated.recipe is not None or "method" in stated.options
    if trains_module(content):
        # The user's own module is named in every command, so naming the teacher says nothing here. If the module was
        # passed as an object from Python, the call's settings are always taken as deliberate.
        is_module_from_file = bool(FUNCTION_NAME.fullmatch(config.teacher))  # FILE.py:FUNCTION
        return names_method and is_module_from_file
    return names_method or "teacher" in stated.options


def _warn_on_rank_0(text: str) -> None:
    """Warn in the first process only. The rank comes from the environment, because torch is not loaded yet."""
    if os.environ.get("RANK", "0") == "0":
        warn(text)
