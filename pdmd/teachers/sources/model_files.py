"""pdmd's own files in a model's folder: `student.json` describes a student, `pdmd.json` changes settings."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Any

from pdmd.errors import UserError, first_line
from pdmd.io.files import decode, parse_json
from pdmd.io.strict import CountOr0, Range, check, read
from pdmd.version import __version__, is_newer

STUDENT_FILE, SETTINGS_FILE = "student.json", "pdmd.json"
#: The model card in a student's folder. Users may edit it, so it has no checksum.
CARD = "README.md"
#: To be raised when older versions would misread the file.
FORMAT = 1
#: What version 0.1.0 did not write.
UNSTATED = {"format": 1, "pdmd": "0.1.0"}
#: An expert's lower bound lies this much above the end of its phase: a scheduler meets the grid's levels within 1e-6.
ABOVE = 1e-4
Size = Annotated[int, Range(1, 10**6)]
Number = Annotated[float, Range(0, 10**6)]


@dataclass(frozen=True)
class LoraFiles:
    """A LoRA student's adapters: `files` has one per expert, and `on` the number of the transformer of `base` that each
    of them sits on."""

    base: str
    files: list[str]
    on: list[CountOr0]


@dataclass(frozen=True)
class StudentFile:
    """`grid` has the N + 1 noise levels of the student's N steps, from 1 down to 0; `experts` has the number of the
    expert that makes each step; `teacher` is the teacher's identity, with its guidance in training and the network
    calls of one of its samples. `pdmd` is the version that wrote the file."""

    grid: list[float]
    experts: list[CountOr0]
    teacher: dict[str, Any]
    lora: LoraFiles | None = None
    format: Annotated[int, Range(1, FORMAT)] = FORMAT
    pdmd: str = __version__

    @property
    def expert_count(self) -> int:
        return max(self.experts) + 1

    @property
    def bounds(self) -> list[float]:
        """The noise levels below which the next expert takes over, one per boundary between experts. Each lies just
        above the end of a phase, so that the step that starts there belongs to the next expert."""
        steps = enumerate(pairwise(self.experts))
        ends = [(self.grid[i], self.grid[i + 1]) for i, (expert, following) in steps if expert != following]
        return [end + min(ABOVE, (before - end) / 2) for before, end in ends]

    def write(self, folder: Path) -> None:
        content = {name: value for name, value in asdict(self).items() if value is not None}
        (folder / STUDENT_FILE).write_text(json.dumps(content, indent=1) + "\n")


def has_student(folder: Path) -> bool:
    """Whether a folder holds a finished student."""
    return (folder / STUDENT_FILE).is_file()


def read_student(folder: Path) -> StudentFile:
    """Raises UserError if the folder's student.json is missing or damaged, or if a newer pdmd wrote it."""
    path = folder / STUDENT_FILE
    try:
        student = read(StudentFile, UNSTATED | parse_json(path.read_bytes()), str(path))
        _check(student)
    except (OSError, ValueError, TypeError, UserError):
        refuse_newer(folder)
        raise UserError(f"{path} is damaged; export or train the student again") from None
    return student


def refuse_newer(folder: Path) -> None:
    """Raises UserError if the folder's student.json says that a newer pdmd wrote it. To be called where something in
    the folder is not understood: a newer version's files are welcome otherwise."""
    path = folder / STUDENT_FILE
    try:
        content = parse_json(path.read_bytes())
        newer = content.get("format", 1) > FORMAT or is_newer(content.get("pdmd", ""))
    except (OSError, ValueError, TypeError, AttributeError):
        return
    if newer:
        raise UserError(f"{path} was made by a newer pdmd; upgrade pdmd")


def _check(student: StudentFile) -> None:
    """Raises ValueError if the grid does not fall, or if a step has no expert, an expert no step or no LoRA file."""
    grid, steps, lora = student.grid, student.experts, student.lora
    if not steps or len(grid) != len(steps) + 1 or not all(1 >= a > b >= 0 for a, b in pairwise(grid)):
        raise ValueError("needs a falling grid with one expert per step")
    if set(steps) != set(range(len(set(steps)))):
        raise ValueError("an expert has no step")
    if lora and not len(lora.files) == len(lora.on) == student.expert_count:
        raise ValueError("needs one LoRA file per expert")


@dataclass(frozen=True)
class Settings:
    """A family's defaults, which `pdmd.json` in a teacher's folder can replace.

    `domain` names the prompts it understands; a clip has `frames` of `height` x `width` pixels at `fps`;
    `guidance` is its weight w, one an expert or one for all; `steps` those of its own sampling, over a grid of
    the time shift `shift`; 0: the scheduler's own; `negative_prompt` is what guidance goes away from.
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


def read_settings(folder: Path, settings: Settings) -> Settings:
    """The settings, with the values of the folder's `pdmd.json`. Raises UserError, with the line, if something in that
    file is wrong, and if a newer pdmd wrote it."""
    path = folder / SETTINGS_FILE
    if not path.is_file():
        return settings
    try:
        text = decode(path.read_bytes())
        given = parse_json(text)
    except (OSError, ValueError) as error:
        raise UserError(f"{path} cannot be read: {first_line(error)}") from None
    if not isinstance(given, dict):
        raise UserError(f"{path} is damaged: it is not a JSON object")
    own: dict[str, Any] = {}
    try:
        for key, value in given.items():
            own |= check(Settings, {key: value}, f"{path}, line {_line_of(key, text)}")
    except UserError:
        refuse_newer(folder)
        raise
    return replace(settings, **own)


def _line_of(key: str, text: str) -> int:
    """The line of a key in JSON; of several with the same name the last one counts."""
    places = [match.start() for match in re.finditer(rf'"{re.escape(key)}"\s*:', text)]
    return 1 + text.count("\n", 0, places[-1] if places else 0)
