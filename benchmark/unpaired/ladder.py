"""A ladder is the teacher with more and more steps of one solver. A model's kernel distance places it on the ladder."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import pairwise

from pdmd.errors import check_known
from pdmd.sample import Guided, PredictorCorrector

from ..suites import EULER, SOLVERS
from .result import SetScores


def rung(teacher: Guided, solver: str, steps: int, shrink: float | None = None) -> Guided:
    """The teacher with this many steps of one of the SOLVERS. The rung shares the teacher's networks. It also has the
    teacher's noise levels, unless `shrink` is given for the predictor-corrector's steps."""
    check_known(f"no solver {solver!r}", solver, SOLVERS)
    if solver == EULER:
        return Guided(teacher.teacher, steps, teacher.compute)
    return PredictorCorrector(teacher.teacher, steps, teacher.compute, shrink)


@dataclass(frozen=True)
class EquivalentSteps:
    """A model's place on a ladder. With `steps` steps, the teacher has the model's kernel distance; None if even the
    lowest rung is better. The model is significantly better than the rung with `beats` steps, and significantly worse
    than the rung with `trails` steps; each is None if there is no such rung."""

    steps: float | None
    beats: int | None
    trails: int | None


@dataclass(frozen=True)
class Ladder:
    """`rungs` has the teacher's sets by their number of steps, in rising order. The error of the `solver` falls as
    1 / steps^order."""

    solver: str
    order: int
    rungs: Mapping[int, SetScores]

    def standing(self, model: SetScores) -> EquivalentSteps:
        differences = {steps: model.minus(rung) for steps, rung in self.rungs.items()}
        beats = [steps for steps, difference in differences.items() if difference.high < 0]
        trails = [steps for steps, difference in differences.items() if difference.low > 0]
        return EquivalentSteps(self.equal_steps(model.distance), max(beats, default=None), min(trails, default=None))

    def equal_steps(self, distance: float) -> float | None:
        """The fewest steps that reach a distance, interpolated between rungs; at most the highest rung. The kernel
        distance is the square of the solver's error, so it is linear in 1 / steps^(2 order)."""
        if distance > self.rungs[min(self.rungs)].distance:
            return None
        power = -2 * self.order
        for few, many in pairwise(self.rungs):
            worse, better = self.rungs[few].distance, self.rungs[many].distance
            if better < distance <= worse:
                share = (worse - distance) / (worse - better)
                return float(((1 - share) * few**power + share * many**power) ** (1 / power))
        return float(max(self.rungs))

    def in_words(self, place: EquivalentSteps) -> str:
        """Such as "as good as 16 steps of Euler (clearly better than 12, clearly worse than 50)"."""
        fewest = min(self.rungs)
        if place.steps is None:
            return f"{'worse' if place.trails == fewest else 'no better'} than {fewest} steps of {self.solver}"
        better = f"clearly better than {place.beats}" if place.beats else "not clearly better than any"
        worse = f"clearly worse than {place.trails}" if place.trails else "not clearly worse than any"
        return f"as good as {place.steps:.0f} steps of {self.solver} ({better}, {worse})"
