"""The study's students, as protocol-length.md fixes them. Each run is a line in OUT/results/length.jsonl."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np

from pdmd.benchmark.run import run_suite
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.suites import MOTION
from pdmd.commands.api import distill, load_student
from pdmd.domains.pans_world import teacher as pans
from pdmd.reproduce.on_pans.pans_protocol import PHASED, SGTS, SGTS_FINISHED, SWEEP, TRAJECTORY, TUNING_SEEDS
from pdmd.reproduce.on_pans.pans_trials import PansMethod, Trial, column, true_motion
from pdmd.reproduce.on_sprites.replicates import Values, means_of
from pdmd.reproduce.students import ReproduceOptions
from pdmd.sample import Sampler, load_model
from tests.scripts.saved_students import complete

RESULTS = "length"
SEEDS = range(400, 406)
#: A length is the training compute, as a multiple of that of the default run of Phased DMD.
DEFAULT_LENGTH = Fraction(1)
LENGTHS = (Fraction(1, 6), Fraction(1, 3), Fraction(2, 3), DEFAULT_LENGTH, Fraction(2))
TUNING_LENGTHS = (Fraction(1, 12), *LENGTHS)
#: The methods, with the learning rates that the table `fast-motion` chose.
RATES = {PHASED: 6e-4, SGTS: 2e-4, SGTS_FINISHED: 2e-4, TRAJECTORY: 6e-4}
#: The recipe's decay of the EMA. Every length has it, although a short run's default is lower.
EMA = 0.98
TUNED_METHODS = (SGTS, SGTS_FINISHED)
#: The measures that are given as a percentage of the teacher's, with their keys among the saved values.
RELATIVE_MEASURES = {
    "motion": "speed",
    "optical flow": "optical_flow_dis",
    "steadiness": "steadiness_dis",
    "sharpness": "sharpness",
}

#: Each measure's values, one for each training seed.
Outcome = dict[str, np.ndarray]


def measure_model(model: Sampler) -> Values:
    """Return the true speed and blur of a model's clips, and the means of the suite `motion`."""
    with TemporaryDirectory() as out:
        request = Request(MOTION, [model], Path(out), batch_size=55, flow="dis-3", quiet=True, reports=False)
        (result,) = run_suite(request)
        means = means_of(result.parent, "optical_flow_dis", "steadiness_dis", "sharpness")
    return true_motion(model, pans.load().prompts) | means


class Teacher:
    study, name = RESULTS, "pans"

    def settings(self, options: ReproduceOptions) -> dict[str, Any]:
        return {}

    def measure(self, options: ReproduceOptions) -> Values:
        return measure_model(load_model("pans"))


@dataclass(frozen=True)
class Run:
    """A run that is measured at each of its `lengths`, and is extended from one length to the next."""

    method: PansMethod
    lr: float
    seed: int
    lengths: tuple[Fraction, ...]
    study = RESULTS

    @property
    def name(self) -> str:
        return f"{self.method.name}-lr{self.lr:g}-seed{self.seed}-length{float(self.lengths[-1]):.2f}"

    def settings(self, options: ReproduceOptions) -> dict[str, Any]:
        """Return the run's settings. `generator_steps` has the number of updates for each length."""
        settings = Trial(self.method, self.lr, self.seed).settings(options) | {"method": self.method.method}
        updates = [round(length * settings["generator_steps"]) for length in self.lengths]
        return settings | {"generator_steps": updates}

    def measure(self, options: ReproduceOptions) -> dict[str, Values]:
        """Return the values for each length, such as "1/6"."""
        folder, settings = options.runs / RESULTS / self.name, self.settings(options)
        settings["ema"] = EMA
        shutil.rmtree(folder, ignore_errors=True)  # a stopped run may already be past its first length
        values = {}
        for length, updates in zip(self.lengths, settings.pop("generator_steps"), strict=True):
            student = distill("pans", out=folder, recipe="pans", quiet=True, generator_steps=updates, **settings)
            values[str(length)] = measure_model(student)
        return values


@dataclass(frozen=True)
class ValidatedRun:
    """The run of `pdmd train --teacher pans --method sgts`. The student that its validation prefers is measured."""

    seed: int
    study = RESULTS

    @property
    def name(self) -> str:
        return f"sgts-validated-seed{self.seed}"

    def settings(self, options: ReproduceOptions) -> dict[str, Any]:
        return {"method": "sgts", "seed": self.seed}

    def measure(self, options: ReproduceOptions) -> dict[str, Any]:
        folder = options.runs / RESULTS / self.name
        distill("pans", out=folder, quiet=True, **self.settings(options))
        chosen = next(folder.glob("best-*"), folder / "student")
        return measure_model(load_student(chosen)) | {"folder": chosen.name}


@dataclass(frozen=True)
class Candidate:
    """A method with a learning rate and a length of training."""

    method: PansMethod
    lr: float
    length: Fraction

    def judged_runs(self) -> list[Run]:
        """Return the run that has this candidate's student, for each judged seed."""
        is_on_curve = self.lr == RATES[self.method] and self.length in LENGTHS
        can_be_extended = self.method != PHASED  # the length decides where the phases of Phased DMD begin
        lengths = LENGTHS if is_on_curve and can_be_extended else (self.length,)
        return [Run(self.method, self.lr, seed, lengths) for seed in SEEDS]

    def tuning_runs(self) -> list[Run]:
        return [Run(self.method, self.lr, seed, TUNING_LENGTHS) for seed in TUNING_SEEDS]


def on_curve(method: PansMethod, length: Fraction) -> Candidate:
    return Candidate(method, RATES[method], length)


def candidates(method: PansMethod) -> list[Candidate]:
    return [Candidate(method, lr, length) for lr, length in product(SWEEP, TUNING_LENGTHS)]


class Study:
    """The study's outcomes. Asking for an outcome trains the students that have no saved results."""

    def __init__(self, options: ReproduceOptions) -> None:
        self.options = options
        (self.teacher,) = complete(options, [Teacher()])

    def train_all(self) -> None:
        """Train the students in two large groups, so that several processes can share the work."""
        runs = []
        for method in TUNED_METHODS:
            for candidate in candidates(method):
                runs += candidate.tuning_runs()
        runs += [ValidatedRun(seed) for seed in SEEDS]
        for method, length in product(RATES, LENGTHS):
            runs += on_curve(method, length).judged_runs()
        complete(self.options, runs)

        tuned_runs = []
        for method in TUNED_METHODS:
            tuned_runs += self.tuned(method).judged_runs()
        complete(self.options, tuned_runs)

    def outcome(self, candidate: Candidate) -> Outcome:
        return self._outcome_at(candidate.judged_runs(), candidate.length)

    def score(self, candidate: Candidate) -> float:
        """Return the lowest of the candidate's mean motion, steadiness and sharpness on the tuning seeds."""
        outcome = self._outcome_at(candidate.tuning_runs(), candidate.length)
        return min(outcome[measure].mean() for measure in ("motion", "steadiness", "sharpness"))

    def tuned(self, method: PansMethod) -> Candidate:
        return max(candidates(method), key=self.score)

    def validations_choice(self) -> tuple[list[str], Outcome]:
        """Return the folder that validation prefers in each run of SGTS, and the outcome of those students."""
        students = complete(self.options, [ValidatedRun(seed) for seed in SEEDS])
        return [student["folder"] for student in students], self._relative_to_teacher(students)

    def _outcome_at(self, runs: Sequence[Run], length: Fraction) -> Outcome:
        students = [by_length[str(length)] for by_length in complete(self.options, runs)]
        return self._relative_to_teacher(students)

    def _relative_to_teacher(self, students: Sequence[Values]) -> Outcome:
        outcome = {"blur": column(students, "blur")}
        for measure, key in RELATIVE_MEASURES.items():
            outcome[measure] = 100 * column(students, key) / self.teacher[key]
        return outcome
