"""The students that the tables compare: how each is trained, and where it lies.

A student is trained once, however many tables it is in.
"""

from __future__ import annotations

import dataclasses
import math
import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import numpy as np
from scipy.stats import zscore

from pdmd import train as trainer
from pdmd.config import Config, from_dict, make_config
from pdmd.errors import UserError
from pdmd.io.files import claim, parse_json
from pdmd.run import Run
from pdmd.sample import Guided
from pdmd.teachers.families.mixture import Mixture, lattice
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.names import STUDENT
from pdmd.training.batches import Batches

from .tables import Variant

#: Settings over the recipe. On the embedded world: twice the recipe's student updates, because what SGTS costs shows
#: late in training; new starts of the second phase in each step (`pool=0`); no health figures, which would take a tenth
#: of the time.
WORLD_SETTINGS = ("keep=1", "probe_every=0", "generator_steps=480", "pool=0")
MIXTURE_SETTINGS = ("keep=1", "probe_every=180")
#: F's learning rate over the student's, as in the embedded teacher's recipe.
FAKE_LR = 2.0
WAIT = 20.0  # seconds between two looks at what another process does


def unequal_weights(count: int) -> tuple[float, ...]:
    """Weights of up to 1 : 4, without order."""
    return tuple((count / 3 + (7 * k) % count) / count for k in range(count))


RING = tuple((1.4 * math.cos(k * math.pi / 4), 1.4 * math.sin(k * math.pi / 4)) for k in range(8))
POINTS = zscore(np.random.default_rng(0).standard_normal((12, 10)))
#: The usual mixture, and others that no setting was chosen on. Each has about unit variance, as the students' networks
#: expect.
MIXTURES = {
    "": Mixture(),
    "ring-of-8": Mixture(RING, unequal_weights(8)),
    "27-in-3-dimensions": Mixture(lattice(3, 3), unequal_weights(27)),
    "12-in-10-dimensions": Mixture(tuple(map(tuple, POINTS.tolist())), unequal_weights(12), std=0.3),
}


@dataclass(frozen=True)
class ReproduceOptions:
    """The options of `pdmd reproduce`."""

    teacher: str = "sprites"
    i2v_teacher: str = "sprites-i2v"
    seeds: int | None = None  # training seeds per student; None: each table's own number
    limit: int | None = None  # only the first prompts of a suite
    overrides: tuple[str, ...] = ()  # key=value settings for every student
    runs: Path = Path("runs/paper")  # students and samples
    out: Path = Path("reports/paper")  # tables
    command: str = "pdmd reproduce"  # as typed

    @property
    def lr(self) -> float | None:
        """The learning rate in `overrides`; None if each method's rate is to be chosen."""
        texts = [text for text in self.overrides if text.partition("=")[0].strip() == "lr"]
        return make_config("phased", self.teacher, recipe(self.teacher), texts).lr if texts else None


@dataclass(frozen=True)
class StudentRun:
    """One training run of a variant. `mixture`: which of MIXTURES, if that is its teacher."""

    variant: Variant
    teacher: str
    lr: float
    seed: int
    mixture: str = ""

    @property
    def name(self) -> str:
        return f"{Path(self.teacher).name}-{self.variant.name}-lr{self.lr:g}-seed{self.seed}"

    def settings(self, options: ReproduceOptions) -> list[str]:
        """All settings over the recipe, as key=value."""
        texts = [
            *(MIXTURE_SETTINGS if self.teacher == "mixture" else WORLD_SETTINGS),
            *self.variant.settings,
            f"seed={self.seed}",
            f"lr={self.lr:g}",
            f"fake_lr={FAKE_LR * self.lr:g}",
            *(text for text in options.overrides if text.partition("=")[0] != "lr"),
        ]
        if self.variant.last_phase > 1:
            steps = make_config(self.variant.method, self.teacher, recipe(self.teacher), texts).generator_steps
            early = steps // 2
            texts += [f"early_steps={early}", f"generator_steps={early + self.variant.last_phase * (steps - early)}"]
        return texts

    def config(self, options: ReproduceOptions) -> Config:
        return make_config(self.variant.method, self.teacher, recipe(self.teacher), self.settings(options))

    def folder(self, options: ReproduceOptions) -> Path:
        return options.runs / "students" / self.mixture / self.name

    def task(self, options: ReproduceOptions) -> trainer.Task:
        """What `trainer.train` needs. Loads the teacher."""
        config = self.config(options)
        if self.teacher != "mixture":
            return trainer.prepare(config)
        teacher = MIXTURES[self.mixture]
        return trainer.Task(config, teacher, Batches(teacher, config))

    def command(self, options: ReproduceOptions) -> str:
        """The `pdmd train` command that trains this student, if it has the usual mixture or another teacher."""
        parts = [f"pdmd train --method {self.variant.method} --teacher {self.teacher}"]
        if name := recipe(self.teacher):
            parts.append(f"--recipe {name}")
        parts += [f"--set {text}" for text in self.settings(options)]
        return " ".join([*parts, f"--out {self.folder(options)}"])


def recipe(teacher: str) -> Path | None:
    """The name of the recipe of the tables' students; None if it is the embedded teacher's default one."""
    return None if teacher == "sprites-i2v" else Path("mixture-paper" if teacher == "mixture" else "sprites-paper")


@cache
def base_model(teacher: str) -> Guided:
    """The teacher as the base model. Raises UserError unless it is one of the embedded world."""
    model = Guided(load_teacher(teacher))
    if model.domain != "sprites":
        raise UserError(
            f"teacher {teacher} is of domain {model.domain!r}; the tables need a teacher of the built-in world"
        )
    return model


def teacher_sha256(teacher: str) -> str | None:
    """The checksum of a teacher's weights; None for `mixture`, which has none."""
    return None if teacher == "mixture" else str(base_model(teacher).identity["sha256"])


def train(
    options: ReproduceOptions, students: Sequence[StudentRun], measure: Callable[[StudentRun], object]
) -> dict[str, str]:
    """Train the students that are not finished, and call `measure` with each as soon as it is finished.

    A stopped student continues from its newest checkpoint. Students that another process trains are waited for at the
    end. Returns the students that diverged: name -> what was not finite. Raises UserError if a folder holds a student
    with other settings or of another teacher, and Interrupted after Ctrl-C, with the state saved.
    """
    diverged: dict[str, str] = {}
    waiting = list(dict.fromkeys(students))
    for student in waiting:
        check_folder(options, student)  # before hours of training
    while waiting:
        elsewhere = []
        for student in waiting:
            try:
                if train_here(options, student):
                    measure(student)
                else:
                    elsewhere.append(student)
            except trainer.Diverged as error:
                diverged[student.name] = str(error)
        if elsewhere == waiting:
            time.sleep(WAIT)
        waiting = elsewhere
    return diverged


def train_all(
    options: ReproduceOptions, students: Sequence[StudentRun], measure: Callable[[StudentRun], object]
) -> None:
    """Like `train`, for students that are all needed. Raises UserError if one diverged."""
    if diverged := train(options, students, measure):
        raise UserError(f"{', '.join(diverged)}: {next(iter(diverged.values()))}")


def check_folder(options: ReproduceOptions, student: StudentRun) -> None:
    """Raises UserError if the student's folder has a run with other settings, or of another teacher of this name."""
    path = student.folder(options) / "config.json"
    if not path.is_file():
        return
    content = parse_json(path.read_bytes())
    before = dataclasses.asdict(from_dict(dict(content["config"]), str(path)))
    other = [key for key, value in dataclasses.asdict(student.config(options)).items() if before[key] != value]
    if "made_of" in content and content["made_of"]["teacher"].get("sha256") != teacher_sha256(student.teacher):
        other.append("teacher")
    if other:
        raise UserError(f"{path.parent} was trained with another {', '.join(other)}; give another --runs")


def train_here(options: ReproduceOptions, student: StudentRun) -> bool:
    """Train a student to its end, unless another process does; whether it is finished."""
    check_folder(options, student)
    folder, config = student.folder(options), student.config(options)
    if has_student(folder / STUDENT):
        return True
    resume = (folder / "config.json").is_file()
    try:
        run = Run.reopen(folder) if resume else Run.create(folder, config)
    except UserError:
        if folder.is_dir():
            try:
                claim(folder).close()
            except UserError:
                return False
        raise

    def report(step: int, total: int, *_: object) -> None:
        if step % 100 == 0 or step in (1, total):
            print(f"{folder.name}: {step} of {total} student updates", flush=True)

    with closing(run):
        if not has_student(run.student):  # another process was faster
            if not student.mixture:  # else no command trains it
                print(student.command(options), flush=True)
            trainer.train(run, student.task(options), resume, report, print)
            shutil.rmtree(run.checkpoints)  # each is a copy of all networks
    return True
