"""The trained models whose verdicts are counted, and the half that each belongs to."""

import contextlib
import runpy
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import pdmd
from pdmd.benchmark.commands.benching.undistilled import untrained_rows
from pdmd.sample import Sampler, load_model

DIGITS_EXAMPLE = Path(__file__).parents[3] / "examples" / "digits.py"
#: Margins are chosen on the first half. A run's training seed is the index of its half.
HALVES = ("tuning", "held out")
#: The recipe of each teacher, and the updates between two checkpoints.
RECIPES = {"digits": ("module", 50), "pans": ("pans", 150), "sprites": ("sprites-short", 40)}


@dataclass(frozen=True)
class Training:
    """A run. Its last student is a model, and so are the checkpoints after the updates in `early`."""

    world: str
    label: str
    method: str
    seed: int
    settings: Mapping[str, Any] = field(default_factory=dict, compare=False)
    early: tuple[int, ...] = ()

    @property
    def name(self) -> str:
        return f"{self.world}-{self.label}-seed{self.seed}"

    def train(self, work: Path) -> Path:
        """The run's folder. An unfinished run is continued first."""
        recipe, interval = RECIPES[self.world]
        settings = {"seed": self.seed, "probe_every": 0, "checkpoint_every": interval, "keep": 100, **self.settings}
        folder = work / "runs" / self.name
        if not (folder / "student").exists():
            pdmd.distill(teacher_of(self.world, work), self.method, out=folder, recipe=recipe, quiet=True, **settings)
        return folder


def trainings_of(seed: int) -> list[Training]:
    long_with_high_cfg = {"guidance": 4.0, "generator_steps": 800, "checkpoint_every": 200}
    return [
        Training("digits", "phased", "phased", seed, early=(50,)),
        Training("digits", "sgts", "sgts", seed, early=(50,)),
        Training("digits", "few-step", "few-step", seed),
        Training("digits", "dmd", "dmd", seed),
        Training("digits", "tdm", "tdm", seed),
        Training("digits", "stepwise", "stepwise", seed),
        Training("digits", "trajectory", "trajectory", seed),
        Training("digits", "path", "path", seed),
        Training("digits", "slow-critic", "sgts", seed, {"fake_lr": 2e-6, "fits": 1}),
        Training("digits", "high-cfg", "sgts", seed, long_with_high_cfg, early=(200,)),
        Training("pans", "phased", "phased", seed, early=(150, 600)),
        Training("pans", "sgts", "sgts", seed, early=(150,)),
        Training("pans", "few-step", "few-step", seed),
        Training("pans", "trajectory", "trajectory", seed, early=(150,)),
        Training("pans", "dmd", "dmd", seed, {"generator_steps": 450}),
        Training("pans", "slow-critic", "phased", seed, {"fake_lr": 1e-5, "fits": 1, "generator_steps": 600}),
        Training("sprites", "phased", "phased", seed, early=(40,)),
        Training("sprites", "slow-critic", "sgts", seed, {"fake_lr": 1e-6, "image_fits": 1, "generator_steps": 80}),
    ]


TRAININGS = trainings_of(0) + trainings_of(1)
#: The solver and the NFE of the undistilled baselines, for each half.
BASELINES = {
    "digits": ([("unguided", 2), ("unguided", 4), ("unguided", 8)], [("euler", 2), ("euler", 4), ("pc", 16)]),
    "pans": ([("unguided", 4), ("unguided", 8), ("unguided", 16)], [("unguided", 3), ("euler", 8), ("euler", 32)]),
    "sprites": ([("unguided", 4)], [("euler", 4)]),
}


@dataclass(frozen=True)
class Model:
    """The student of a `training`, after `step` updates or at its end; an undistilled `baseline`; or else the teacher.
    `guidance` replaces the teacher's own CFG scale."""

    world: str
    name: str
    half: int = 0
    training: Training | None = None
    step: int | None = None
    baseline: tuple[str, int] | None = None
    guidance: float | None = None

    @property
    def teacher(self) -> Model:
        """The teacher, with the CFG that this model was trained with."""
        guidance = self.training.settings.get("guidance") if self.training else None
        return Model(self.world, f"{self.world}-cfg{guidance:g}" if guidance else self.world, guidance=guidance)

    def load(self, work: Path) -> Sampler:
        teacher = teacher_of(self.world, work)
        if self.training:
            run = self.training.train(work)
            folder = run / "checkpoints" / f"step-{self.step:06d}" if self.step else run
            model = pdmd.load_student(folder, None if isinstance(teacher, str) else teacher)
        else:
            model = load_model(teacher, guidance=self.guidance)
        if self.baseline:
            solver, nfe = self.baseline
            (model,) = untrained_rows(model, [nfe], [solver])
        model.name = self.name
        return model


def models_of(world: str) -> list[Model]:
    """All models of a world that get a verdict, the first half first."""
    models = []
    for half, baselines in enumerate(BASELINES[world]):
        for solver, nfe in baselines:
            models.append(Model(world, f"{world}-{solver}-{nfe}-calls", half, baseline=(solver, nfe)))
        for training in TRAININGS:
            if (training.world, training.seed) == (world, half):
                models += [Model(world, f"{training.name}-step{step}", half, training, step) for step in training.early]
                models.append(Model(world, training.name, half, training))
    return models


@cache
def teacher_of(world: str, work: Path) -> pdmd.FlowModel | str:
    """The teacher as `pdmd.distill` takes it. The teacher of the digits is trained once, into `work`."""
    if world != "digits":
        return world
    with contextlib.chdir(work):
        return runpy.run_path(str(DIGITS_EXAMPLE))["make"]()
