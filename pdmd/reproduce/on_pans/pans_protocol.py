"""Says which students `pdmd reproduce fast-motion` compares, and chooses their learning rates.

The protocols in reports/paper fixed the experiment in advance, and this module says the same in code. Each row is first
tried at three learning rates. The page then reports students with the chosen rates and fresh training seeds.

A "row" is a distillation method with its settings, and a `Trial` is one student of a row. The teacher is the toy
`pans`, whose camera pans over a landscape, and a `World` is that teacher or a variant of it. SGTS is DMD with
stochastic gradient truncation, the main rival of Phased DMD.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import product

import numpy as np

from ..students import ReproduceOptions
from .pans_trials import LATENTS, PansMethod, PansModel, Teacher, Trial, column, measured_values, saved_line
from .pans_worlds import PANS, World

# The rows. Each has a name for files, a label for the page, a method, and the settings that it changes.
FEW_STEP = PansMethod("few-step", "DMD, four steps", "few-step")
SGTS = PansMethod("sgts", "SGTS", "sgts")
SGTS_2 = PansMethod("sgts-2-networks", "SGTS, two networks", "sgts", {"boundary": 2})
SGTS_FINISHED = PansMethod("sgts-finished", "SGTS, critic on finished rollouts", "sgts", {"fake_samples": "finished"})
PHASED = PansMethod("phased", "Phased DMD", "phased")
WARM_START = PansMethod("phased-warm-start", "Phased DMD, warm start", "phased", {"warm_start": 100})
NO_STOP = PansMethod("phased-no-stop", "Phased DMD, no random stop", "phased", {"sgts": False})
NAIVE_TARGET = PansMethod("phased-naive", "Phased DMD, naive target", "phased", {"target": "naive"})
DISJOINT = PansMethod("phased-disjoint", "Phased DMD, disjoint intervals", "phased", {"interval": "disjoint"})
STEPWISE = PansMethod("stepwise", "stepwise", "stepwise")
TRAJECTORY = PansMethod("trajectory", "trajectory", "trajectory")

#: The rows of the main test, which compares Phased DMD with each of the others.
MAIN = (FEW_STEP, SGTS, SGTS_2, SGTS_FINISHED, PHASED)
#: Phased DMD without each of the paper's two ideas.
ABLATIONS = (NAIVE_TARGET, DISJOINT)
#: The rows that might beat Phased DMD.
CHALLENGERS = (WARM_START, NO_STOP, TRAJECTORY, STEPWISE)

SWEEP = (6e-5, 2e-4, 6e-4)
#: The learning rates that each row is tried with. Rows that are not listed take the rate of Phased DMD.
RATES = dict.fromkeys((*MAIN, STEPWISE), SWEEP) | {TRAJECTORY: (2e-4, 6e-4, 2e-3)}
#: The rates for a separate tuning of the ablations.
ABLATION_RATES = dict.fromkeys(ABLATIONS, SWEEP)

TUNING_SEEDS = (0, 1)  # the training seeds on which learning rates are chosen
FIRST_SEED = 100  # the training seeds of the judged students count up from here
MAIN_SEEDS = 8  # how many seeds the main rows and the ablations have
OTHER_SEEDS = 3  # how many seeds all other students have
RAFT_SEEDS = 2  # how many seeds of the main rows are also measured with RAFT, an estimator of optical flow

# The variants of the world: other top speeds, another network, and prompts with a heading, which says where the camera
# starts.
SPEEDS = (World(top_speed=0.25), World(top_speed=1.0), PANS, World(top_speed=3.0))
TRANSFORMER = World(network="transformer")
HEADINGS, HEADINGS_WITHOUT_CFG = World(headings=True), World(headings=True, guidance=1.0)
#: The rows that are trained on prompts with a heading, each with its world.
WITH_HEADINGS = (
    *((row, HEADINGS) for row in (SGTS, PHASED, NO_STOP, WARM_START, FEW_STEP, TRAJECTORY)),
    (PHASED, HEADINGS_WITHOUT_CFG),
)

#: The learning rates to try, by row.
Sweeps = Mapping[PansMethod, Sequence[float]]


@dataclass(frozen=True)
class MotionAndBlur:
    """The `motion` and the `blur` of several models of one world, each with one value per model.

    Motion is the camera's mean speed, in percent of the teacher's. Blur is the distance from perfect frames.
    """

    motion: np.ndarray
    blur: np.ndarray


def motion_and_blur(options: ReproduceOptions, models: Sequence[PansModel]) -> MotionAndBlur:
    """Return the motion and blur of students or teachers of one world. Unmeasured models are measured first, and
    trained if need be."""
    teacher, *values = measured_values(options, [Teacher(models[0].world), *models])
    return MotionAndBlur(100 * column(values, "speed") / teacher["speed"], column(values, "blur"))


def tuning_trials(options: ReproduceOptions, row: PansMethod, lr: float) -> list[Trial]:
    """Return the students with which a row is tried at one learning rate, one for each tuning seed.

    `--seeds` can lower the number of seeds.
    """
    return [Trial(row, lr, seed) for seed in TUNING_SEEDS[: options.seeds]]


def all_tuning_trials(options: ReproduceOptions, sweeps: Sweeps) -> list[Trial]:
    """Return the tuning students of every row and learning rate in `sweeps`."""
    trials = []
    for row, rates in sweeps.items():
        for lr in rates:
            trials += tuning_trials(options, row, lr)
    return trials


def are_saved(options: ReproduceOptions, trials: Sequence[Trial]) -> bool:
    """Return whether the motion and blur of all these students are saved, so that none has to be trained."""
    return all(saved_line(options, trial, LATENTS) for trial in trials)


def choose_rates(options: ReproduceOptions, sweeps: Sweeps = RATES) -> dict[PansMethod, float]:
    """Return each row's learning rate with the least blur on the tuning seeds. Motion plays no part in the choice."""
    # Train and measure all students in one call, so that several processes can share the work. The results are saved,
    # so the loop below only reads them.
    measured_values(options, all_tuning_trials(options, sweeps))
    chosen = {}
    for row, rates in sweeps.items():
        blur = {lr: motion_and_blur(options, tuning_trials(options, row, lr)).blur.mean() for lr in rates}
        chosen[row] = min(rates, key=lambda lr: blur[lr])
    return chosen


@dataclass(frozen=True)
class JudgedStudents:
    """Lists the students that the page reports. `rates` has each row's chosen learning rate."""

    options: ReproduceOptions
    rates: dict[PansMethod, float]
    first_seed: int = FIRST_SEED

    def trials(self, row: PansMethod, seeds: int = OTHER_SEEDS, world: World = PANS) -> list[Trial]:
        """Return a row's students in a world, one for each training seed. `--seeds` can lower the number `seeds`."""
        lr = self.rates.get(row, self.rates[PHASED])
        count = min(seeds, self.options.seeds or seeds)
        return [Trial(row, lr, self.first_seed + number, world) for number in range(count)]

    def main(self, rows: tuple[PansMethod, ...] = MAIN, seeds: int = MAIN_SEEDS) -> list[Trial]:
        """Return the students of all these rows on `pans` itself."""
        trials = []
        for row in rows:
            trials += self.trials(row, seeds)
        return trials

    def others(self) -> list[Trial]:
        """Return the students of the further questions: prompts with headings, challengers, and other worlds."""
        challengers = product(CHALLENGERS, [PANS])
        in_other_worlds = product((SGTS, PHASED), (*SPEEDS, TRANSFORMER))
        trials = []
        for row, world in [*WITH_HEADINGS, *challengers, *in_other_worlds]:
            trials += self.trials(row, world=world)
        return trials
