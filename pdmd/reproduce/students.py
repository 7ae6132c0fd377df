"""Trains the students that the experiments of `pdmd reproduce` compare, and defines that command's options.

A `StudentRun` describes one student: a `Variant`, which is a distillation method with its settings, and a teacher, a
learning rate and a seed. The teacher is a toy: `sprites`, whose clips show moving shapes, or a Gaussian mixture. A
"recipe" is the file of default training settings that the student's settings override.

`train_all` trains a list of students. A student's description decides its folder, so it is trained once, however many
experiments it is in. A run locks its folder, so several processes can share the list.
"""

import dataclasses
import math
import shutil
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

import numpy as np
from scipy.stats import zscore

from pdmd.config import Config, from_dict, make_config
from pdmd.errors import UserError
from pdmd.io.files import lock_folder, parse_json
from pdmd.run import Run
from pdmd.sample import Guided
from pdmd.teachers.families.mixture import Mixture, lattice
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.run_layout import STUDENT
from pdmd.train import loop
from pdmd.train.data.batches import Batches
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.task import Task

from .tables import Variant

#: Settings that override the recipe of `sprites`:
#:   keep=1               keeps only one checkpoint
#:   probe_every=0        turns validation off, because it would take a tenth of the time
#:   generator_steps=480  doubles the student updates, because the drawback of the method `sgts` shows late in training
#:   pool=0               samples new starts for the second phase in each step, instead of caching them
SPRITES_SETTINGS = ("keep=1", "probe_every=0", "generator_steps=480", "pool=0")
DEFAULT_RECIPE_SETTINGS = ("keep=1", "probe_every=0")  # for the default recipe; they do not affect the student
MIXTURE_SETTINGS = ("keep=1", "probe_every=180")
#: The critic's learning rate divided by the student's, as in the built-in teacher's recipe.
CRITIC_LR_FACTOR = 2.0
#: A saved student or result is reused even if these settings differ. They are for speed, and change only the rounding,
#: as another CPU does.
SPEED_ONLY = ("compile", "tune")
POLL_SECONDS = 20.0  # how often to check on a student that another process trains


def unequal_weights(count: int) -> tuple[float, ...]:
    """Return weights for `count` modes. They differ by a factor of up to 4, and are in a scrambled order."""
    return tuple((count / 3 + (7 * k) % count) / count for k in range(count))


RING = tuple((1.4 * math.cos(k * math.pi / 4), 1.4 * math.sin(k * math.pi / 4)) for k in range(8))
POINTS = zscore(np.random.default_rng(0).standard_normal((12, 10)))
#: The default mixture, whose name is "", and held-out mixtures, on which no setting was tuned. Each has about unit
#: variance, as the students' networks expect.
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
    weights: Mapping[str, Path] = field(default_factory=dict)  # the user's files for the metrics' networks
    fetch: bool = False  # download the weights that are missing

    @property
    def lr(self) -> float | None:
        """The learning rate that the user has set in `overrides`; None if each method's rate is to be chosen."""
        lr_overrides = [text for text in self.overrides if text.partition("=")[0].strip() == "lr"]
        if not lr_overrides:
            return None
        # The config is made only to parse and check the value.
        return make_config("phased", self.teacher, recipe(self.teacher), lr_overrides).lr

    def default_lr(self, method: str) -> float:
        """Return the learning rate in `overrides`, or else the method's rate in the recipe that users get."""
        return self.lr or make_config(method, self.teacher).lr


@dataclass(frozen=True)
class StudentRun:
    """One training run of a variant. `mixture` is a key of MIXTURES, and matters only for the teacher `mixture`."""

    variant: Variant
    teacher: str
    lr: float
    seed: int
    mixture: str = ""

    @property
    def name(self) -> str:
        return f"{Path(self.teacher).name}-{self.variant.name}-lr{self.lr:g}-seed{self.seed}"

    @property
    def recipe(self) -> Path | None:
        """The name of the student's recipe; None for its teacher's default recipe."""
        return None if self.variant.default_recipe else recipe(self.teacher)

    def settings(self, options: ReproduceOptions) -> list[str]:
        """Return all settings that override the recipe, as key=value."""
        if self.variant.default_recipe:
            return [*DEFAULT_RECIPE_SETTINGS, *self.variant.settings, f"seed={self.seed}", *options.overrides]
        settings = [
            *(MIXTURE_SETTINGS if self.teacher == "mixture" else SPRITES_SETTINGS),
            *self.variant.settings,
            f"seed={self.seed}",
            f"lr={self.lr:g}",
            f"fake_lr={CRITIC_LR_FACTOR * self.lr:g}",
            *(text for text in options.overrides if text.partition("=")[0] != "lr"),
        ]
        # With a factor of 4, the usual 240 + 240 student updates become 240 + 960.
        if self.variant.last_phase_factor > 1:
            usual_steps = make_config(self.variant.method, self.teacher, self.recipe, settings).generator_steps
            first_phase = usual_steps // 2
            second_phase = self.variant.last_phase_factor * (usual_steps - first_phase)
            settings += [f"early_steps={first_phase}", f"generator_steps={first_phase + second_phase}"]
        return settings

    def config(self, options: ReproduceOptions) -> Config:
        return make_config(self.variant.method, self.teacher, self.recipe, self.settings(options))

    def folder(self, options: ReproduceOptions) -> Path:
        return options.runs / "students" / self.mixture / self.name

    def task(self, options: ReproduceOptions) -> Task:
        """Load the teacher, and return the config, teacher and batches of this training run."""
        config = self.config(options)
        if self.teacher != "mixture":
            return prepare(config)
        teacher = MIXTURES[self.mixture]
        return Task(config, teacher, Batches(teacher, config))

    def command(self, options: ReproduceOptions) -> str:
        """Return the `pdmd train` command that trains this student. No command can train on a non-default mixture."""
        parts = [f"pdmd train --method {self.variant.method} --teacher {self.teacher}"]
        if self.recipe:
            parts.append(f"--recipe {self.recipe}")
        parts += [f"--set {text}" for text in self.settings(options)]
        return " ".join([*parts, f"--out {self.folder(options)}"])


def recipe(teacher: str) -> Path | None:
    """Return the name of the recipe that the tables use with this teacher, or None for the teacher's default recipe."""
    if teacher == "sprites-i2v":
        return None
    return Path("mixture-paper" if teacher == "mixture" else "sprites-paper")


@cache
def base_model(teacher: str) -> Guided:
    """Return the base model that students are compared with, which is the teacher, sampled with CFG.

    Raises UserError unless the teacher's domain is `sprites`.
    """
    model = Guided(load_teacher(teacher))
    if model.domain != "sprites":
        raise UserError(
            f"teacher {teacher} is of domain {model.domain!r}; the tables need a teacher of the built-in world"
        )
    return model


def teacher_sha256(teacher: str) -> str | None:
    """Return the checksum of a teacher's weights, or None for `mixture`, which has no weights."""
    return None if teacher == "mixture" else str(base_model(teacher).identity["sha256"])


def train(
    options: ReproduceOptions, students: Sequence[StudentRun], measure: Callable[[StudentRun], object]
) -> dict[str, str]:
    """Train the students that are not finished, and call `measure` with each student as soon as it is finished.

    A stopped student continues from its newest checkpoint. A student that another process is training is skipped, and
    waited for at the end.

    Returns the name of each student that diverged, with the message that says what was not finite. Raises UserError if
    a folder holds a student with other settings or of another teacher. Raises Interrupted after Ctrl-C, with the state
    saved.
    """
    diverged: dict[str, str] = {}
    waiting = list(dict.fromkeys(students))
    for student in waiting:
        check_folder(options, student)  # before hours of training
    while waiting:
        locked = []
        for student in waiting:
            try:
                if train_unless_locked(options, student):
                    measure(student)
                else:
                    locked.append(student)
            except loop.Diverged as error:
                diverged[student.name] = str(error)
        if locked == waiting:  # other processes have all the remaining students
            time.sleep(POLL_SECONDS)
        waiting = locked
    return diverged


def train_all(
    options: ReproduceOptions, students: Sequence[StudentRun], measure: Callable[[StudentRun], object]
) -> None:
    """Train and measure the students as `train` does, but raise UserError if any student diverged."""
    diverged = train(options, students, measure)
    if diverged:
        first_message, *_ = diverged.values()
        raise UserError(f"{', '.join(diverged)}: {first_message}")


def check_folder(options: ReproduceOptions, student: StudentRun) -> None:
    """Check that a run in the student's folder really is this student's run.

    Raises UserError if the run has other settings, or a teacher with the same name but other weights.
    """
    path = student.folder(options) / "config.json"
    if not path.is_file():
        return
    content = parse_json(path.read_bytes())
    before = dataclasses.asdict(from_dict(dict(content["config"]), str(path)))
    wanted = dataclasses.asdict(student.config(options))
    changed = [key for key in wanted if key not in SPEED_ONLY and before[key] != wanted[key]]
    # "made_of" records the teacher that the run began with. A run that has not begun lacks the key.
    if "made_of" in content and content["made_of"]["teacher"].get("sha256") != teacher_sha256(student.teacher):
        changed.append("teacher")
    if changed:
        raise UserError(f"{path.parent} was trained with another {', '.join(changed)}; give another --runs")


def train_unless_locked(options: ReproduceOptions, student: StudentRun) -> bool:
    """Train a student to the end, and return True. Return False at once if another process is training it."""
    check_folder(options, student)
    folder, config = student.folder(options), student.config(options)
    if has_student(folder / STUDENT):
        return True
    resume = (folder / "config.json").is_file()
    try:
        run = Run.reopen(folder) if resume else Run.create(folder, config)
    except UserError:  # opening a run locks its folder, which fails if another process has it
        if folder.is_dir() and _is_locked(folder):
            return False
        raise

    def print_progress(step: int, total: int, *_: object) -> None:
        if step % 100 == 0 or step in (1, total):
            print(f"{folder.name}: {step} of {total} student updates", flush=True)

    with closing(run):
        if not has_student(run.student):  # another process may have finished it meanwhile
            has_command = not student.mixture  # `pdmd train` knows only the default mixture, whose key is ""
            if has_command:
                print(student.command(options), flush=True)
            loop.train(run, student.task(options), resume, Reporter(on_step=print_progress, warn=print))
            shutil.rmtree(run.checkpoints)  # each checkpoint is a copy of all networks
    return True


def _is_locked(folder: Path) -> bool:
    """Return whether the folder cannot be locked, as when another process is using it."""
    try:
        lock_folder(folder).close()
    except UserError:
        return True
    return False
