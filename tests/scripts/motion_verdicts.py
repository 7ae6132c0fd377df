"""How often the verdict on motion is right, and how many clips it takes: the table in reports/gates.

    python -m tests.scripts.motion_verdicts [--runs N] [--prompts N] [--seeds N] [--until-decided]

Prompts and seeds scatter separately, as in the published clips of three students (reports/real). Each simulated prompt
takes the two models' means of a real prompt. Each of its clips adds the deviation of a real clip from its
prompt's mean. The student's flow is then scaled to a known loss on these prompts, and nothing else is lost. pdmd's
default gates and counts judge the clips round by round.
"""

import argparse
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import product
from pathlib import Path
from unittest import mock

import numpy as np
from scipy import optimize

from pdmd.benchmark import stats
from pdmd.benchmark.artefacts.faults import detectors, find_artefacts
from pdmd.benchmark.judge import for_round
from pdmd.benchmark.judging.align.over_seeds import values_by_seed
from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.checks import FAILED, PASSED, UNDECIDED, worst
from pdmd.benchmark.judging.counts.count_rules import decide_artefacts
from pdmd.benchmark.judging.counts.paired_counts import PairedCounts
from pdmd.benchmark.judging.gate_files import Gates, default_gates
from pdmd.benchmark.judging.gates import decide, scales_of
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.judging.scales import Halves, Ratio
from pdmd.benchmark.metrics.optical_flow import MAX_SLOW_DRIFT
from pdmd.benchmark.metrics.table import FLOW, SHARPNESS, spec
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.results.provenance import commit_text
from pdmd.benchmark.samples.rounds import Round, most_seeds, rounds_of
from pdmd.benchmark.suites import MOTION

REAL = Path(__file__).parents[2] / "reports" / "real"
#: The archive and the folder of each published student.
STUDENTS = {
    "MoGAN": ("results.tar.xz", "mogan-wan/mogan"),
    "DMD": ("excerpts.tar.xz", "mogan-wan/dmd"),
    "VSD": ("excerpts.tar.xz", "dollar-seeds/vsd"),
}
ROWS = MEAN, TYPICAL, BOTH = "mean", "typical", "both"  # the rows of the flow that have the loss
#: The losses as multiples of the margin, with the titles of their columns.
MARGINS = {0.0: "no loss", 0.5: "half the margin", 1.0: "the margin", 2.0: "twice the margin"}
FLOW_MARGIN = 0.2
LOSSES = [FLOW_MARGIN * multiple for multiple in MARGINS]
#: The default gates that the published clips have no values for. They lose nothing, but take their share of the errors.
UNMEASURED = "prompt_match", "content", "prompts_alike", "imaging_quality"
PROMPTS, RUNS = 220, 400
RUNS_OF_A_SUITE = 10  # so many runs have the same prompts, and differ only in their seeds
STUDENT = np.array([0, 1])  # selects the student's side of a pair of values


@dataclass(frozen=True)
class Scatter:
    """How a value scatters in the base and in the student, which are the last axis of both arrays.

    means       of each real prompt (prompts, 2)
    deviations  of single clips from their prompt's mean (clips, 2), from the prompts with several seeds
    """

    means: np.ndarray
    deviations: np.ndarray

    @staticmethod
    def of(values: np.ndarray, prompts: np.ndarray) -> Scatter:
        """Return the scatter of the `values` of pairs of clips (n, 2), whose `prompts` (n,) are numbered."""
        means, deviations = [], []
        for prompt in np.unique(prompts):
            clips = values[prompts == prompt]
            means.append(clips.mean(axis=0))
            if len(clips) > 1:  # the factor makes up for the clip's own part in the mean
                deviations.append((clips - means[-1]) * np.sqrt(len(clips) / (len(clips) - 1)))
        return Scatter(np.array(means), np.concatenate(deviations))

    def without_seed_noise(self, seed_counts: np.ndarray) -> Scatter:
        """Return the scatter with the variance that the prompts' means would have with endless seeds.

        A mean of one or a few clips includes their deviations, which `suite` would add a second time. So each side's
        means are pulled towards their centre. `seed_counts` (prompts,) says how many clips each mean has.
        """
        seed_variance = self.deviations.var(axis=0) * np.mean(1 / seed_counts)
        factors = np.sqrt(1 - seed_variance / self.means.var(axis=0))
        centre = self.means.mean(axis=0)
        return replace(self, means=centre + factors * (self.means - centre))

    def suite(self, rng: np.random.Generator, prompts: int) -> np.ndarray:
        """Draw the prompts of a suite, and return every clip that each of them can have (prompts, clips, 2)."""
        return rng.choice(self.means, prompts)[:, None] + self.deviations


@dataclass(frozen=True)
class Published:
    """The scatter of a published student and its base. Ratios scatter as logarithms.

    others     by metric, without the flow
    contrast   the logarithms of the contrast, relative to the base's
    artefacts  by name, which pairs of clips have it in the base and in the student, bool (n, 2)
    """

    flow: Scatter
    others: Mapping[str, Scatter]
    contrast: Scatter
    artefacts: Mapping[str, np.ndarray]


def read_published(name: str) -> Published:
    archive, student = STUDENTS[name]
    with tempfile.TemporaryDirectory() as temporary, tarfile.open(REAL / archive) as files:
        files.extractall(temporary, [file for file in files if file.name.startswith(f"{student}/")], filter="data")
        folder = Path(temporary, student)
        aligned = align(folder / "base", folder / folder.name)
        by_clip = values_by_seed(aligned.results)

    scatters = {}
    for values in by_clip.values():
        assert values.halves
        sides = np.stack([values.base, values.student], axis=1)
        if values.is_flow:  # differences between invisible flows would turn into large ones in fast prompts
            sides = np.maximum(sides, MAX_SLOW_DRIFT)
        scatter = Scatter.of(np.log(sides) if _is_ratio(values.metric) else sides, values.halves.prompts)
        if values.is_flow:
            scatter = scatter.without_seed_noise(np.bincount(values.halves.prompts))
        scatters[values.quantity] = scatter
    sharpness = by_clip[SHARPNESS]
    assert sharpness.contrast_gain is not None
    assert sharpness.halves
    contrast = Scatter.of(np.outer(np.log(sharpness.contrast_gain), STUDENT), sharpness.halves.prompts)
    base, student_samples = aligned.results.samples
    in_base, in_student = find_artefacts(base, student=False), find_artefacts(student_samples)
    artefacts = {artefact: np.stack([in_base[artefact], in_student[artefact]], axis=1) for artefact in in_base}
    return Published(scatters.pop(FLOW), scatters, contrast, artefacts)


def _is_ratio(metric: str) -> bool:
    return spec(metric).scale == Ratio.name


# The suite, with a known loss


def mirrored(suite: np.ndarray) -> np.ndarray:
    """Return a suite on which both models are exactly equal: its second half is its first, with the sides swapped."""
    half = suite[: len(suite) // 2]
    return np.concatenate([half, half[..., ::-1]])


def true_losses(flows: np.ndarray) -> np.ndarray:
    """Return the mean and the typical loss of a suite of logarithmic `flows`, as endless seeds would measure them."""
    return np.array([scale.loss for scale in scales_of(paired(FLOW, np.exp(flows)).judged).values()])


def with_loss(flows: np.ndarray, row: str, loss: float) -> np.ndarray:
    """Return a suite of logarithmic `flows` whose student has this true loss in a `row`, and no more in the other.

    All three students lose most in the mean as they were published, so swapping the sides makes the typical row the
    worse one. For an equal loss in both rows, the slow and the fast prompts of equal models each get their own factor.
    """
    if row != BOTH:
        flows = flows if row == MEAN else flows[..., ::-1]
        shift = optimize.brentq(lambda shift: true_losses(flows + shift * STUDENT).max() - loss, -3, 3, xtol=1e-4)
        return flows + shift * STUDENT
    # Mirroring turns the published typical loss into a loss in half of the prompts and a gain in the others. That would
    # add scatter which the real table does not have, so that loss is removed first.
    flows = mirrored(flows - np.diff(flows).mean() * STUDENT)
    speeds = np.exp(flows).mean(axis=(1, 2))
    is_fast = speeds > speeds.mean()

    def shifted(shifts: Sequence[float]) -> np.ndarray:
        return flows + np.where(is_fast, *shifts)[:, None, None] * STUDENT

    start = [np.log(1 - loss)] * 2
    return shifted(optimize.least_squares(lambda shifts: true_losses(shifted(shifts)) - loss, start, diff_step=0.05).x)


def sampled(suite: np.ndarray, draws: np.ndarray) -> np.ndarray:
    """Return the clips (prompts, seeds, 2) that the `draws` (prompts, seeds), between 0 and 1, pick from a suite."""
    return suite[np.arange(len(suite))[:, None], (draws * suite.shape[1]).astype(int)]


# The verdict


def part_of(round: Round, order: np.ndarray) -> tuple[np.ndarray, slice]:
    """Return the index of a round's clips in an array (prompts, seeds). The rounds take the prompts in this `order`."""
    return np.sort(order[: round.prompts]), slice(round.seeds or None)


def paired(metric: str, clips: np.ndarray, gain: np.ndarray | None = None, over_prompts: bool = False) -> PairedValues:
    """Return the values of these clips (prompts, seeds, 2) as a comparison has them. `gain` is that of the contrast."""
    prompts, seeds, _ = clips.shape
    by_prompt = PairedValues(metric, spec(metric).direction, *clips.mean(axis=1).T)
    by_prompt = replace(by_prompt, contrast_gain=None if gain is None else gain.mean(axis=1))
    if seeds == 1 or over_prompts:
        return by_prompt
    halves = Halves(np.arange(prompts).repeat(seeds), np.tile(np.arange(seeds), prompts), seeds)
    by_clip = PairedValues(metric, by_prompt.direction, *clips.reshape(-1, 2).T, halves=halves)
    return replace(by_prompt, clips=replace(by_clip, contrast_gain=None if gain is None else gain.ravel()))


def status_of_gates(gates: Gates, values: Sequence[PairedValues], all_rows: int) -> str:
    """Return the worst status of the gates on these values, if the comparison has `all_rows` that share the errors."""
    share = sum(len(scales_of(metric_values)) for metric_values in values) / all_rows
    outcomes = decide(replace(gates, alpha_share=share), {each.metric: each for each in values}, {})
    return worst(outcome.status for outcome in outcomes if outcome.decides)


@dataclass(frozen=True)
class Rest:
    """What a run measures besides the flow. The arrays are (prompts, seeds, 2), and `gain` lacks the last axis."""

    clips: Mapping[str, np.ndarray]
    gain: np.ndarray
    artefacts: Mapping[str, np.ndarray]

    @staticmethod
    def drawn(published: Published, prompts: int, seeds: int, rng: np.random.Generator) -> Rest:
        def draw(scatter: Scatter) -> np.ndarray:
            return sampled(mirrored(scatter.suite(rng, prompts)), rng.random((prompts, seeds)))

        clips = {}
        for metric, scatter in published.others.items():
            clips[metric] = np.exp(draw(scatter)) if _is_ratio(metric) else draw(scatter)
            if spec(metric).scale == "share":  # a yes or a no
                clips[metric] = clips[metric].clip(0, 1).round()
        contrast = draw(published.contrast)

        draws, is_swapped = rng.random((prompts, seeds)), rng.random((prompts, seeds, 1)) < 0.5
        artefacts = {}
        for name, pairs in published.artefacts.items():
            sides = pairs[(draws * len(pairs)).astype(int)]
            artefacts[name] = np.where(is_swapped, sides[..., ::-1], sides)
        return Rest(clips, np.exp(contrast[..., 1] - contrast[..., 0]), artefacts)

    @property
    def rows(self) -> int:
        """The rows of the whole comparison. Sharpness has two, and so has the flow."""
        return len(self.clips) + len(UNMEASURED) + 3

    def status(self, gates: Gates, order: np.ndarray, round: Round) -> str:
        part = part_of(round, order)
        values = []
        for metric, clips in self.clips.items():
            gain = self.gain[part] if metric == SHARPNESS else None
            values.append(paired(metric, clips[part], gain, round.is_early))
        counts = {}
        for name, clips in self.artefacts.items():
            base, student = clips[part].reshape(-1, 2).T
            prompts = np.arange(round.prompts).repeat(clips[part].shape[1])
            if base.any() or student.any():
                counts[name] = PairedCounts(base, student, prompts, prompts, detectors()[name].in_twos)
        gates = for_round(gates, round)
        of_counts = [status for name, status in decide_artefacts(gates, counts).items() if not gates.allows(name)]
        return worst([status_of_gates(gates, values, self.rows), *of_counts])


def run(
    flows: Mapping[Round, np.ndarray], status_of_rest: Callable[[Round], str], rows: int, gates: Gates
) -> tuple[str, int]:
    """Return the verdict on the rounds' `flows` (prompts, seeds, 2), and how many clips each model has made for it."""
    for round, clips in flows.items():
        of_flow = status_of_gates(for_round(gates, round), [paired(FLOW, clips, over_prompts=round.is_early)], rows)
        verdict = worst([of_flow, status_of_rest(round)])
        if verdict == FAILED or (verdict == PASSED and not round.is_early):
            break
    return verdict, clips[..., 0].size


def simulate(
    published: Published,
    cases: Sequence[tuple[str, float]],
    runs: int,
    prompts: int = PROMPTS,
    seeds: int = 0,
    until_decided: bool = False,
) -> dict[tuple[str, float], list[tuple[str, int]]]:
    """Return the verdict and the clips of each run, for each case of a row and its loss. `seeds` is as --seeds."""
    rng, gates = np.random.default_rng(0), default_gates("motion")
    rounds = rounds_of(prompts, 0 if seeds else most_seeds(MOTION, prompts), until_decided)
    seeds = seeds or rounds[-1].seeds
    results: dict[tuple[str, float], list[tuple[str, int]]] = {case: [] for case in cases}
    for number in range(runs):
        if number % RUNS_OF_A_SUITE == 0:
            flows = published.flow.suite(rng, prompts)
            suites = {case: with_loss(flows, *case) for case in cases}
        rest, draws = Rest.drawn(published, prompts, seeds, rng), rng.random((prompts, seeds))
        order = np.random.default_rng(number).permutation(prompts)
        status_of_rest = cache(partial(rest.status, gates, order))  # the same for all cases
        for case, suite in suites.items():
            clips = np.exp(sampled(suite, draws))
            by_round = {round: clips[part_of(round, order)] for round in rounds}
            results[case].append(run(by_round, status_of_rest, rest.rows, gates))
    return results


def quick_subsets() -> AbstractContextManager[object]:
    """Make the intervals ten times as fast: they all take pdmd's usual 8,192 subsets, which are drawn only once."""
    subset_sums = stats._subset_sums
    members = cache(lambda prompts, power: subset_sums(np.eye(prompts), power).astype(np.float32))

    def sums(terms: np.ndarray, power: int) -> np.ndarray:
        return np.stack([members(len(terms), power) @ column for column in terms.T.astype(np.float32, order="C")]).T

    return mock.patch.multiple(stats, _subset_sums=sums, MAX_SUBSET_POWER=stats.SUBSET_POWER)


def table_rows(runs: int, prompts: int, seeds: int, until_decided: bool) -> Iterator[list[str]]:
    for name in STUDENTS:
        results = simulate(read_published(name), list(product(ROWS, LOSSES)), runs, prompts, seeds, until_decided)
        for row in ROWS:
            yield [name, row, *(cell_of(results[row, loss]) for loss in LOSSES)]


def cell_of(runs: Sequence[tuple[str, int]]) -> str:
    """Return the per cent of the runs that passed, stayed undecided and failed, and their mean number of samples."""
    verdicts, samples = zip(*runs, strict=True)
    percents = [f"{100 * verdicts.count(verdict) / len(runs):.0f}" for verdict in (PASSED, UNDECIDED, FAILED)]
    return f"{' / '.join(percents)} ({np.mean(samples):.0f})"


def main(runs: int, prompts: int, seeds: int, until_decided: bool) -> None:
    head = ["scatter of", "row with the loss", *MARGINS.values()]
    with quick_subsets():
        print(grid(head, table_rows(runs, prompts, seeds, until_decided)))
    print(f"\nPer cent passed / undecided / failed (mean clips) of {runs} runs, at commit {commit_text()}.")


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--runs", type=int, default=RUNS)
    parser.add_argument("--prompts", type=int, default=PROMPTS)
    parser.add_argument("--seeds", type=int, default=0)
    parser.add_argument("--until-decided", action="store_true")
    main(**vars(parser.parse_args()))
