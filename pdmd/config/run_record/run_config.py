"""Reads a run's config.json, which pdmd/run.py writes. The entry point is `read_config`.

The run may have been copied to another machine, or resumed from another working directory. So its paths are resolved
anew.

`content` is the parsed file, which pdmd/upgrade/runs.py has brought into today's form. These keys are read here:

    config      the run's settings
    started_in  the working directory from which the paths in the settings start
    made_of     what the run began with: the checksums and settings of its teacher (its "identity"), and of its prompts
    changes     the learning rates and numbers of critic updates that the user has changed since
    trainer     the user's subclass of Trainer, if there is one
    stated      the settings that the command which began the run has given
    usual_ema   the recipe's decay of the EMA, if the run began too short for it

A teacher's "fine-tune" is the LoRA files that the setting `teacher_lora` merges into it.
"""

import dataclasses
import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from shlex import quote
from typing import Any

from pdmd.config import Config, from_dict
from pdmd.config.run_record.recorded_teacher import place_of_loras, place_of_teacher
from pdmd.errors import UserError
from pdmd.io.checksums import cached_sha256
from pdmd.io.files import parse_json, with_home
from pdmd.io.network.hub import HUB_ID
from pdmd.io.strict import check, read
from pdmd.plan import METHODS
from pdmd.teachers import EMBEDDED, MODULE
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.lora_files import is_on_disk, lora_paths
from pdmd.teachers.sources.model_files import PIN, SettingChange, StudentFile, pin_record
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.moved_files import earlier_places, path_from_here
from pdmd.upgrade.defaults import guidance_defaults
from pdmd.upgrade.runs import VERSION, WARM_START_LR_WIDTH, upgraded_run
from pdmd.version import is_newer


def read_config(folder: Path, check_plan: bool = True, teacher: str = "") -> tuple[Config, dict[str, Any]]:
    """Return a run's settings, with paths that work from the current directory, and the content of its config.json.

    With `check_plan`, the settings must also give a valid training plan; that check loads torch. `teacher` is the
    teacher's new place, if it has moved.

    Raises UserError if the folder holds no run, or if the run is damaged or of a newer version.
    """
    path = folder / "config.json"
    try:
        content = upgraded_run(parse_json(path.read_bytes()))
        settings = content["config"]
        pdmd_version = str(content.get("pdmd"))
        needs_newer_pdmd = content["version"] > VERSION
    except OSError as error:
        raise UserError(f"{folder} is not a run folder: it has no readable config.json") from error
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise UserError(f"{path} is damaged; start the run again with another --out") from error

    try:
        config = from_dict(settings, str(path))
        config = _with_resolved_paths(folder, config, content)
        config = _with_defaults_as_begun(config, teacher or config.teacher, content)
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


def stored_method(folder: Path) -> str | None:
    """Return the method of the run in `folder`; None if its config.json is damaged, which `read_config` reports."""
    try:
        method = parse_json((folder / "config.json").read_bytes())["config"]["method"]
        return method if method in METHODS else None
    except OSError, ValueError, KeyError, TypeError:
        return None


def _with_defaults_as_begun(config: Config, teacher: str, content: Mapping[str, Any]) -> Config:
    """Return the configuration with its unset CFG settings at the defaults that the teacher had when the run began."""

    def find_teacher() -> ModelSource | None:
        is_there = Path(teacher).exists() or HUB_ID.fullmatch(teacher)
        return find_model(teacher) if is_there and teacher not in EMBEDDED else None

    defaults = guidance_defaults(content, find_teacher)
    unset = {key: value for key, value in defaults.items() if getattr(config, key) is None}
    return dataclasses.replace(config, **unset)


def _with_resolved_paths(folder: Path, config: Config, content: Mapping[str, Any]) -> Config:
    """Return the configuration of the run in `folder`, with paths that work from the current directory.

    If the teacher or its LoRA files have moved, the run also remembers their `earlier_places`. Of all these places,
    the first that still has the recorded files is taken.
    """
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
    """The user's subclass of Trainer: its `name`, and its `file` if the user named one.

    `sha256` covers the whole files of its methods, and `reached` only the code that the class uses. A run that has
    recorded `reached` is compared by that.

    `values` has a checksum of each value that the class reads, such as a global. Training may change a value itself,
    such as a counter, and `values_left` has the checksums of those values from when the run last stopped.
    """

    name: str
    sha256: str
    file: str = ""
    reached: str = ""
    values: dict[str, str] = dataclasses.field(default_factory=dict)
    values_left: dict[str, str] = dataclasses.field(default_factory=dict)

    @property
    def option(self) -> str:
        """The command-line option that names this class, with a placeholder if its file is unknown."""
        return f"--trainer {quote(self.file or 'FILE.py')}:{self.name}"


def recorded_trainer(folder: Path, content: Mapping[str, Any]) -> TrainerRecord | None:
    """Return the record of the user's subclass; None if the run has none. Raises UserError if the record is damaged."""
    if "trainer" not in content:
        return None
    return read(TrainerRecord, content["trainer"], str(folder / "config.json"))


def recorded_stated(folder: Path, content: Mapping[str, Any]) -> list[str]:
    """Return the names of the settings that the run's first command gave. Raises UserError if they are damaged."""
    names = content.get("stated", [])
    if not isinstance(names, list):
        raise UserError(f'{folder / "config.json"} is damaged; remove its key "stated"')
    return list(map(str, names))


def recorded_usual_ema(folder: Path, content: Mapping[str, Any]) -> float | None:
    """Return the recipe's decay of the EMA if the run began too short for it. Raises UserError if it is damaged."""
    decay: float | None = check(Config, {"ema": content.get("usual_ema")}, str(folder / "config.json"))["ema"]
    return decay


def recorded_warm_start_lr_width(folder: Path, content: Mapping[str, Any]) -> int:
    """Return the width that scales the run's `warm_start_lr`, or 0. Raises UserError if it is damaged."""
    width = content.get(WARM_START_LR_WIDTH, 0)
    return int(check(Config, {"lr_width": width}, str(folder / "config.json"))["lr_width"] or 0)


def recorded_changes(folder: Path, content: Mapping[str, Any]) -> list[SettingChange]:
    """Return the changes of learning rates and critic updates, oldest first. Raises UserError if they are damaged."""
    stored = check(StudentFile, {"changes": content.get("changes")}, str(folder / "config.json"))
    return stored["changes"] or []
