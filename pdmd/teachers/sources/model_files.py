"""Reads pdmd's own two files in a model's folder, and defines their content.

student.json (`StudentFile`) is in the folder of every student that pdmd has trained. It says how the student is
sampled: at which noise levels, and which of its networks, or "experts", takes each step.

    {"grid": [1.0, 0.5, 0.0], "experts": [0, 1], "teacher": {"sha256": ...}}

pdmd.json (`SettingsFile`) is optional, and users write it too. It overrides the model's default `Settings`.

    {"steps": 20, "guidance": 4.5, "height": 512}
"""

import json
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Any, Literal

from pdmd.errors import UserError, first_line
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import decode, parse_json
from pdmd.io.strict import CountOr0, Range, check, read
from pdmd.teachers.sources.lora_files import STRENGTHS, located_loras
from pdmd.upgrade.students import upgraded_student
from pdmd.version import __version__, is_newer

STUDENT_FILE, SETTINGS_FILE = "student.json", "pdmd.json"
#: The model card in a student's folder. Users may edit it, so it has no checksum.
CARD = "README.md"
#: The key under which runs, students and results record a model's commit on the hub, as owner/name@commit.
PIN = "hub"
#: A key in `StudentFile.teacher`. It says that the student's weights are the teacher's, with adapters merged into them.
MERGED = "merged_lora"
#: A key in `StudentFile.teacher`, unless that teacher is a student: the noise levels between its transformers.
TEACHER_BOUNDS = "boundaries"
#: A key in `StudentFile.teacher`: the settings in the teacher's own pdmd.json, as they were in training.
OWN_SETTINGS = "own_settings"
#: A key in the model_index.json of a student that is a whole pipeline. If the key is there and student.json is not, the
#: download was incomplete.
STUDENT_MARK = "_pdmd_student"
#: The format of student.json. It rises when a key changes its meaning, with a step in pdmd/upgrade/students.py.
FORMAT = 1
#: The boundary between two experts lies this far above the noise level at which the second expert starts, because a
#: scheduler reproduces the grid's levels only within 1e-6.
BOUNDARY_MARGIN = 1e-4
Size = Annotated[int, Range(1, 10**6)]
Number = Annotated[float, Range(0, 10**6)]


@dataclass(frozen=True)
class StudentFile:
    """The content of student.json.

    grid     the N + 1 noise levels of the student's N steps, from 1 down to 0
    experts  for each step, the index of the expert that makes it, such as [0, 0, 1, 1]
    teacher  a record of the teacher: what identifies its weights (such as their sha256), its guidance in training, its
             network calls per sample, and under PIN its commit on the hub
    lora     the adapters of a LoRA student; None if the folder holds whole networks
    format   the version of this file's format
    pdmd     the version of pdmd that wrote the file
    changes  the settings that changed while the student was trained; None if none did
    """

    grid: list[float]
    experts: list[CountOr0]
    teacher: dict[str, Any]
    lora: LoraFiles | None = None
    format: Annotated[int, Range(1, FORMAT)] = FORMAT
    pdmd: str = __version__
    changes: list[SettingChange] | None = None

    @property
    def expert_count(self) -> int:
        return max(self.experts) + 1

    @property
    def teacher_pin(self) -> str:
        """The teacher as owner/name@commit; empty if the student records none."""
        return str(self.teacher.get(PIN, ""))

    @property
    def bounds(self) -> list[float]:
        """The noise levels between the experts, in descending order. Below each, the next expert takes over.

        A boundary lies just above the level at which the next expert starts, so that the step from that level belongs
        to the next expert. For the grid [1, 0.5, 0] and the experts [0, 1], the result is [0.5001].
        """
        bounds = []
        for step, (expert, next_expert) in enumerate(pairwise(self.experts)):
            if expert != next_expert:
                start, end = self.grid[step], self.grid[step + 1]
                bounds.append(end + min(BOUNDARY_MARGIN, (start - end) / 2))
        return bounds

    def write(self, folder: Path) -> None:
        content = {name: value for name, value in asdict(self).items() if value is not None}
        (folder / STUDENT_FILE).write_text(json.dumps(content, indent=1) + "\n")


@dataclass(frozen=True)
class LoraFiles:
    """A LoRA student's adapters.

    base   the name of the model that they were trained on
    files  one file for each expert
    on     for each file, the index of the base's transformer that it applies to. Wan2.2 A14B has two transformers
    """

    base: str
    files: list[str]
    on: list[CountOr0]


@dataclass(frozen=True)
class SettingChange:
    """A setting that a run changed after `step` updates. None stands for the setting's default."""

    step: CountOr0
    setting: str
    old: int | float | None
    new: int | float | None


def pin_record(pin: str) -> dict[str, str]:
    """Return the entry in which runs, students and results record a model's commit; empty if it is not on the hub."""
    return {PIN: pin} if pin else {}


def has_student(folder: Path) -> bool:
    return (folder / STUDENT_FILE).is_file()


def read_student(folder: Path) -> StudentFile:
    """Read a folder's student.json. Raises UserError if it is missing or damaged, or needs a newer pdmd."""
    path = folder / STUDENT_FILE
    try:
        student = read(StudentFile, upgraded_student(parse_json(path.read_bytes())), str(path))
        _check(student)
    except (OSError, ValueError, TypeError, UserError) as error:
        refuse_newer(folder)  # a newer pdmd's file only looks damaged, and gets its own error
        raise UserError(f"{path} is damaged; export or train the student again") from error
    return student


def refuse_newer(folder: Path) -> None:
    """Raise UserError if a newer pdmd wrote the folder's student.json.

    A newer version's files are fine as long as they can be read. So call this only after reading has failed, to tell
    the user to upgrade in place of calling the file damaged.
    """
    path = folder / STUDENT_FILE
    try:
        content = parse_json(path.read_bytes())
        newer = content.get("format", 1) > FORMAT or is_newer(content.get("pdmd", ""))
    except OSError, ValueError, TypeError, AttributeError:
        return
    if newer:
        raise UserError(f"{path} was made by a newer pdmd; upgrade pdmd")


def _check(student: StudentFile) -> None:
    """Raise ValueError if the student's noise levels, experts and LoRA files do not fit together."""
    grid, expert_of_step, lora = student.grid, student.experts, student.lora
    is_falling = all(1 >= t > following >= 0 for t, following in pairwise(grid))
    if not expert_of_step or len(grid) != len(expert_of_step) + 1 or not is_falling:
        raise ValueError("needs a falling grid with one expert per step")
    experts = set(expert_of_step)
    if experts != set(range(len(experts))):
        raise ValueError("an expert has no step")
    if lora and not len(lora.files) == len(lora.on) == student.expert_count:
        raise ValueError("needs one LoRA file per expert")


# pdmd.json


@dataclass(frozen=True)
class Settings:
    """A teacher's settings. Each model family has defaults, which a pdmd.json in the teacher's folder can override.

    domain           the kind of prompts that the teacher understands
    frames, fps      the length and frame rate of a clip
    height, width    its size in pixels
    guidance         the guidance scale w: one number, or one for each expert
    steps, shift     the teacher's own sampling steps and time shift; a shift of 0 means the scheduler's
    negative_prompt  the prompt of the unconditional branch of guidance
    image            whether each prompt comes with an image, for a pipeline that can do both
    call             further arguments for calling the diffusers pipeline
    base             in a folder without a model: the model that these settings are for
    """

    domain: str
    frames: Size
    fps: Size
    height: Size
    width: Size
    guidance: Number | Sequence[Number]
    steps: Annotated[int, Range(0, 10**6)]
    shift: Number = 0.0
    negative_prompt: str = ""
    image: bool | None = None
    call: dict[str, Any] | None = None
    base: str | None = None

    @property
    def stated(self) -> dict[str, Any]:
        """The settings as the content of a pdmd.json."""
        return {key: value for key, value in asdict(self).items() if value is not None}


@dataclass(frozen=True)
class SettingsFile(Settings):
    """All keys of a pdmd.json: those of `Settings`, and the following, which affect sampling but not training.

    lora           LoRA files that are merged into the model, on the disk or on the hub
    lora_strength  the factor of their changes: one number, or one for each file
    scheduler      a scheduler of diffusers, by its name or as a table of `_class_name` and options. "euler" stands for
                   pdmd's own Euler steps
    timesteps      the timestep of each sampling step
    prompt_suffix  text that is appended to each prompt
    noise          "pipeline" makes a seed give the same noise as in diffusers. By default, pdmd may reorder a seed's
                   random numbers, so that the model starts from the same noise as its students
    """

    lora: Sequence[str] | str | None = None
    lora_strength: Annotated[float, STRENGTHS] | Sequence[Annotated[float, STRENGTHS]] | None = None
    scheduler: dict[str, Any] | str | None = None
    timesteps: Sequence[int | float] | None = None
    prompt_suffix: str | None = None
    noise: Literal["pipeline"] | None = None


def recorded_overrides(student: StudentFile) -> dict[str, Any]:
    """Return the settings that student.json records for the teacher, as they were while the student was trained.

    They override the teacher's defaults. Raises UserError if the record is damaged.
    """
    return checked_settings(student.teacher.get("settings") or {})


def checked_settings(recorded: object) -> dict[str, Any]:
    """Return a teacher's settings from student.json. Raises UserError if they are damaged."""
    if not isinstance(recorded, dict):
        raise UserError(f"{STUDENT_FILE} is damaged: its teacher's settings are not a table")
    return check(Settings, recorded, f"{STUDENT_FILE}, its teacher's settings")


def read_overrides(folder: Path) -> dict[str, Any]:
    """Return the checked keys of the folder's pdmd.json; empty if there is no such file.

    A known key whose value is null is left out, so that it keeps its default. Raises UserError if the file has a
    mistake, with the line number, or if a newer pdmd wrote something unknown into it.
    """
    path = folder / SETTINGS_FILE
    if not path.is_file():
        return {}
    try:
        text = decode(path.read_bytes())
        content = parse_json(text)
    except (OSError, ValueError) as error:
        raise UserError(f"{path} cannot be read: {first_line(error)}") from error
    if not isinstance(content, dict):
        raise UserError(f"{path} is damaged: it is not a JSON object")
    json.loads(text, object_pairs_hook=partial(_report_repeated_keys, path))
    overrides: dict[str, Any] = {}
    try:
        for key, value in content.items():
            asks_for_default = value is None and key in SettingsFile.__dataclass_fields__
            if not asks_for_default:
                overrides |= check(SettingsFile, {key: value}, f"{path}, line {_line_of(key, text)}")
    except UserError:
        refuse_newer(folder)  # if a newer pdmd wrote this folder, advise an upgrade instead
        raise
    if "lora" in overrides:
        overrides["lora"] = located_loras(overrides["lora"], folder)
    return overrides


def _report_repeated_keys(path: Path, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return the JSON object with these keys and values, and name each value that a later value overrides."""
    content = dict(pairs)
    for key, value in pairs:
        if value != content[key]:
            log_once_per_command(
                f"{path} has {key!r} twice, so pdmd ignores {value!r} and uses {content[key]!r}; keep only one"
            )
    return content


def _line_of(key: str, text: str) -> int:
    """Return the number of the line that has a key in a JSON text, from 1. If the key is repeated, the last counts."""
    offsets = [match.start() for match in re.finditer(rf'"{re.escape(key)}"\s*:', text)]
    return 1 + text.count("\n", 0, offsets[-1] if offsets else 0)
