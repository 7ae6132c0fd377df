"""The study's students, as protocol-shift.md fixes them. Each is a line in OUT/results/shift.jsonl."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from types import SimpleNamespace
from typing import Any

from pdmd.commands.api import distill
from pdmd.reproduce.on_pans.pans_protocol import (
    PHASED,
    RATES,
    SGTS,
    SGTS_FINISHED,
    TRAJECTORY,
    TUNING_SEEDS,
    MotionAndBlur,
)
from pdmd.reproduce.on_pans.pans_trials import PansMethod, Teacher, Trial, column, measured_values, true_motion
from pdmd.reproduce.on_sprites.replicates import Values
from pdmd.reproduce.students import ReproduceOptions
from pdmd.sample import Sampler
from tests.scripts.saved_students import complete
from tests.support.scaled_pans import SCALE, scaled_pans

RESULTS = "shift"
SEEDS = (300, 301, 302, 303)
WITH_CRITIC = (PHASED, SGTS, SGTS_FINISHED)
METHODS = (*WITH_CRITIC, TRAJECTORY)
SWEEPS = {method: RATES[method] for method in METHODS} | {PHASED: (*RATES[PHASED], 2e-3)}
#: The learning rates that the table `fast-motion` chose.
RATES_ON_PANS = {PHASED: 6e-4, SGTS: 2e-4, SGTS_FINISHED: 2e-4}


@dataclass(frozen=True)
class Setting:
    """A `world`, "scaled" or "pans", with the settings that replace those of the recipe `pans`."""

    world: str
    shift: int
    t_shift: int
    others: Mapping[str, Any] = field(default_factory=dict)

    @property
    def changes(self) -> dict[str, Any]:
        return {"shift": self.shift, "t_shift": self.t_shift, **self.others}


BY_SHIFT = {shift: Setting("scaled", shift, shift) for shift in (1, 3, 5, 10)}
FITTING = BY_SHIFT[5]
ONLY_SHIFT, ONLY_T_SHIFT = Setting("scaled", 5, 1), Setting("scaled", 1, 5)
ON_PANS = (Setting("pans", 5, 5), Setting("pans", 1, 1, {"weight": "paper"}))
DEFAULT_RECIPE = replace(FITTING, others={"pool": 256, "batch": 16, "generator_steps": 360})
PARTS_OF_RECIPE = [replace(FITTING, others={key: value}) for key, value in DEFAULT_RECIPE.others.items()]


@dataclass(frozen=True)
class Student:
    setting: Setting
    method: PansMethod
    lr: float
    seed: int
    study = RESULTS

    @property
    def name(self) -> str:
        changes = "-".join(f"{key}{value}" for key, value in self.setting.changes.items())
        return f"{self.setting.world}-{changes}-{self.method.name}-lr{self.lr:g}-seed{self.seed}"

    def settings(self, options: ReproduceOptions) -> dict[str, Any]:
        """Its settings, with as many updates as take the training compute of Phased DMD in its setting."""
        overrides = [f"{key}={value}" for key, value in self.setting.changes.items()]
        trial = Trial(self.method, self.lr, self.seed)
        return self.setting.changes | trial.settings(replace(options, overrides=(*overrides, *options.overrides)))

    def load(self, options: ReproduceOptions) -> Sampler:
        """The student, which is trained first unless its run is finished."""
        teacher = scaled_pans() if self.setting.world == "scaled" else "pans"
        settings = self.settings(options) | {"method": self.method.method}
        return distill(teacher, out=options.runs / RESULTS / self.name, recipe="pans", quiet=True, **settings)

    def measure(self, options: ReproduceOptions) -> Values:
        model, scale = self.load(options), SCALE if self.setting.world == "scaled" else 1.0
        unscaled = SimpleNamespace(latents=lambda prompts, seeds: model.latents(prompts, seeds) / scale)
        return true_motion(unscaled, scaled_pans().prompts)


def outcome(options: ReproduceOptions, students: Sequence[Student]) -> MotionAndBlur:
    (teacher,), values = measured_values(options, [Teacher()]), complete(options, students)
    return MotionAndBlur(100 * column(values, "speed") / teacher["speed"], column(values, "blur"))


def tuning_students(method: PansMethod, lr: float) -> list[Student]:
    return [Student(FITTING, method, lr, seed) for seed in TUNING_SEEDS]


class Study:
    """The judged students. Making a study chooses each method's learning rate, by the least blur."""

    def __init__(self, options: ReproduceOptions) -> None:
        self.options, self.rates = options, {}
        for method, rates in SWEEPS.items():
            blur = {lr: outcome(options, tuning_students(method, lr)).blur.mean() for lr in rates}
            self.rates[method] = min(blur, key=blur.get)

    def students(self, setting: Setting, method: PansMethod) -> list[Student]:
        rates = self.rates if setting.world == "scaled" else RATES_ON_PANS
        return [Student(setting, method, rates[method], seed) for seed in SEEDS]

    def outcome(self, setting: Setting, method: PansMethod) -> MotionAndBlur:
        return outcome(self.options, self.students(setting, method))

    def all_students(self) -> list[Student]:
        cells = [(ONLY_SHIFT, PHASED), (ONLY_T_SHIFT, PHASED)]
        cells += [(setting, method) for method in METHODS for setting in BY_SHIFT.values()]
        cells += product((*ON_PANS, DEFAULT_RECIPE), WITH_CRITIC)
        cells += product(PARTS_OF_RECIPE, [PHASED])
        return [student for cell in cells for student in self.students(*cell)]
