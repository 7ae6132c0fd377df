"""pdmd's own files in a model's folder: `student.json` describes a student, `pdmd.json` changes settings."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Any, Literal

from pdmd.errors import UserError, first_line
from pdmd.io.files import decode, parse_json
from pdmd.io.strict import CountOr0, Range, check, read
from pdmd.teachers.sources.sampling import STRENGTHS, located_loras
from pdmd.version import __version__, is_newer

STUDENT_FILE, SETTINGS_FILE = "student.json", "pdmd.json"
#: The model card in a student's folder. Users may edit it, so it has no checksum.
CARD = "README.md"
#: The key under which runs, students and results record a model's commit on the hub, as owner/name@commit.
PIN = "hub"
#: The key in a student's `teacher` which says that its weights are that teacher's with adapters merged into them.
MERGED = "merged_lora"
#: A key in a whole student's model_index.json. It shows when student.json was not downloaded with the rest.
STUDENT_MARK = "_pdmd_student"
#: The format of student.json. Increase it when older versions would misread the file.
FORMAT = 1
#: Defaults for the keys that version 0.1.0 did not write.
MISSING_KEYS = {"format": 1, "pdmd": "0.1.0"}
#: An expert's lower boundary lies this far above the end of its phase, because a scheduler reproduces the grid's levels
#: only within 1e-6.
BOUNDARY_MARGIN = 1e-4
Size = Annotated[int, Range(1, 10**6)]
Number = Annotated[float, Range(0, 10**6)]


@dataclass(frozen=True)
class LoraFiles:
    """A LoRA student's adapters. `files` has one file per expert, and `on` has the index of the transformer in `base`
    that each file applies to."""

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


@dataclass(frozen=True)
class StudentFile:
    """The content of student.json.

    grid     the N + 1 noise levels of the student's N steps, from 1 down to 0
    experts  the index of the expert for each step
    teacher  the teacher's identity, with its guidance in training and its network calls per sample, and under
             PIN its commit on the hub
    pdmd     the version that wrote the file
    changes  the settings that changed while it was trained, if any did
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
        """The teacher as owner/name@commit; empty if it was not on the hub, or if an earlier version trained it."""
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


def pin_record(pin: str) -> dict[str, str]:
    """What runs, students and results record of a model's commit: nothing if it is not on the hub."""
    return {PIN: pin} if pin else {}


def has_student(folder: Path) -> bool:
    """Whether a folder holds a finished student."""
    return (folder / STUDENT_FILE).is_file()


def read_student(folder: Path) -> StudentFile:
    """Raises UserError if the folder's student.json is missing or damaged, or if a newer pdmd wrote it."""
    path = folder / STUDENT_FILE
    try:
        student = read(StudentFile, MISSING_KEYS | parse_json(path.read_bytes()), str(path))
        _check(student)
    except (OSError, ValueError, TypeError, UserError) as error:
        refuse_newer(folder)
        raise UserError(f"{path} is damaged; export or train the student again") from error
    return student


def refuse_newer(folder: Path) -> None:
    """Raises UserError if a newer pdmd wrote the folder's student.json. Call it only when something in the folder is
    not understood, because a newer version's files are accepted otherwise."""
    path = folder / STUDENT_FILE
    try:
        content = parse_json(path.read_bytes())
        newer = content.get("format", 1) > FORMAT or is_newer(content.get("pdmd", ""))
    except (OSError, ValueError, TypeError, AttributeError):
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


@dataclass(frozen=True)
class Settings:
    """A family's defaults, which `pdmd.json` in a teacher's folder can override.

    domain           the kind of prompts that the teacher understands
    frames, fps      the length and frame rate of a clip
    height, width    its size in pixels
    guidance         the guidance scale w: one number, or one for each expert
    steps, shift     the teacher's own sampling steps and time shift; a shift of 0 means the scheduler's
    negative_prompt  the prompt of the unconditional branch of guidance
    image            whether each prompt comes with an image, for a pipeline that can do both
    call             further arguments of the pipeline's stock call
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
    """All keys of a pdmd.json: the settings, and these SAMPLING_KEYS, which training does not follow.

    lora           LoRA files that are merged into the model, on the disk or on the hub
    lora_strength  the factor of their changes, or one for each file
    scheduler      a scheduler of diffusers: its name, or its `_class_name` with options; or EULER
    timesteps      the timesteps of the steps
    prompt_suffix  text that is appended to each prompt
    noise          "pipeline" lets the pipeline order its noise, also if its students get another order
    """

    lora: Sequence[str] | str | None = None
    lora_strength: Annotated[float, STRENGTHS] | Sequence[Annotated[float, STRENGTHS]] | None = None
    scheduler: dict[str, Any] | str | None = None
    timesteps: Sequence[int | float] | None = None
    prompt_suffix: str | None = None
    noise: Literal["pipeline"] | None = None


def recorded_overrides(student: StudentFile) -> dict[str, Any]:
    """The settings that a student's teacher had in training, if its own folder does not state them. Raises UserError if
    they are damaged."""
    recorded = student.teacher.get("settings") or {}
    if not isinstance(recorded, dict):
        raise UserError(f"{STUDENT_FILE} is damaged: its teacher's settings are not a table")
    return check(Settings, recorded, f"{STUDENT_FILE}, its teacher's settings")


def read_overrides(folder: Path) -> dict[str, Any]:
    """The keys in the folder's `pdmd.json`, if it has one. A value of null stands for the default.
    Raises UserError, with the line number, if that file has a mistake, or if a newer pdmd wrote something unknown."""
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
    overrides: dict[str, Any] = {}
    try:
        for key, value in content.items():
            asks_for_default = value is None and key in SettingsFile.__dataclass_fields__
            if not asks_for_default:
                overrides |= check(SettingsFile, {key: value}, f"{path}, line {_line_of(key, text)}")
    except UserError:
        refuse_newer(folder)
        raise
    if "lora" in overrides:
        overrides["lora"] = located_loras(overrides["lora"], folder)
    return overrides


def _line_of(key: str, text: str) -> int:
    """The line of a key in JSON; of several with the same name the last one counts."""
    offsets = [match.start() for match in re.finditer(rf'"{re.escape(key)}"\s*:', text)]
    return 1 + text.count("\n", 0, offsets[-1] if offsets else 0)
