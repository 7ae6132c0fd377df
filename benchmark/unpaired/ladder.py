"""Expresses a model's quality as a number of its teacher's steps, as in "as good as 16 steps of Euler".

A ladder is the teacher sampled with more and more steps of one solver, and each number of steps is a rung. Each rung
has a kernel distance (as in KID) to the teacher's converged images, which falls as the steps rise. A model's kernel
distance places it between two rungs.

`pdmd bench` does this for unconditional models (unconditional.py). `rung` makes the teacher's sampler for each rung.
Once their images are scored, `Ladder.standing` places a model, and `Ladder.in_words` writes the sentence.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import pairwise

from pdmd.errors import check_known
from pdmd.sample import Guided, PredictorCorrector

from ..suites import EULER, SOLVERS
from .result import SetScores


def rung(teacher: Guided, solver: str, steps: int, shrink: float | None = None) -> Guided:
    """Return a sampler for the teacher with this many steps of one of the SOLVERS. It shares the teacher's networks.

    By default it has the teacher's noise levels too. If the predictor-corrector gets a `shrink`, its step k of n starts
    at the noise level (1 - k / n) ** shrink instead.
    """
    check_known(f"no solver {solver!r}", solver, SOLVERS)
    if solver == EULER:
        return Guided(teacher.teacher, steps, teacher.compute)
    return PredictorCorrector(teacher.teacher, steps, teacher.compute, shrink)


@dataclass(frozen=True)
class EquivalentSteps:
    """A model's place on a ladder.

    steps   the steps at which the teacher has the model's kernel distance; None if even the lowest rung is better
    beats   the steps of the highest rung that is significantly worse than the model, or None if no rung is
    trails  the steps of the lowest rung that is significantly better than the model, or None if no rung is
    """

    steps: float | None
    beats: int | None
    trails: int | None


@dataclass(frozen=True)
class Ladder:
    """The teacher's scores with one solver. `rungs` maps numbers of steps, in rising order, to their scores. `solver`
    is the solver's name in sentences, and its error falls as 1 / steps^order."""

    solver: str
    order: int
    rungs: Mapping[int, SetScores]

    def standing(self, model: SetScores) -> EquivalentSteps:
        """Return a model's place on the ladder. A difference from a rung is significant if its interval excludes 0."""
        differences = {steps: model.minus(rung) for steps, rung in self.rungs.items()}
        beats = [steps for steps, difference in differences.items() if difference.high < 0]
        trails = [steps for steps, difference in differences.items() if difference.low > 0]
        return EquivalentSteps(self.equal_steps(model.distance), max(beats, default=None), min(trails, default=None))

    def equal_steps(self, distance: float) -> float | None:
        """Return the fewest steps with which the teacher reaches this kernel distance.

        A model that is better than all rungs gets the steps of the highest rung. A model that is worse than the lowest
        rung gets None. Otherwise the result is interpolated between two rungs. The kernel distance is the square of the
        solver's error, so it is linear in 1 / steps^(2 order).
        """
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
        """Return a place as text, such as "as good as 16 steps of Euler (clearly better than 12, clearly worse than
        50)"."""
        fewest = min(self.rungs)
        if place.steps is None:
            return f"{'worse' if place.trails == fewest else 'no better'} than {fewest} steps of {self.solver}"
        better = f"clearly better than {place.beats}" if place.beats else "not clearly better than any"
        worse = f"clearly worse than {place.trails}" if place.trails else "not clearly worse than any"
        return f"as good as {place.steps:.0f} steps of {self.solver} ({better}, {worse})"
