"""A large suite of motion with several seeds is judged on its own prompts, by an interval over seeds."""

from dataclasses import replace
from itertools import count
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.judging.checks import FAILED, PASSED, UNDECIDED
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.counts.count_rules import decide_artefacts
from pdmd.benchmark.judging.counts.paired_counts import PairedCounts
from pdmd.benchmark.judging.evidence import Basis, Check, Loss, NotJudged
from pdmd.benchmark.judging.gate_files import Gates
from pdmd.benchmark.render.wording.headline import headline_of
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.samples.rounds import PLANNED_SEEDS
from tests.scripts import motion_verdicts
from tests.support import wording
from tests.support.result_folders import write
from tests.support.wording import says

FLOW = "optical_flow_dis"


def flows(prompts: int, seeds: int, kept: float, between_prompts: float = 0.7, between_seeds: float = 0.3):
    """Return the flows of a base and a student (2, prompts, seeds). On these clips, it keeps exactly `kept`."""
    rng = np.random.default_rng(0)
    logarithms = rng.normal(2, between_prompts, (prompts, 1)) + rng.normal(0, between_seeds, (prompts, seeds))
    return np.exp([logarithms, logarithms[::-1] + np.log(kept)])


@pytest.fixture
def compared(tmp_path: Path):
    """A function that compares such flows. `planned_seeds` marks the student as sampled in rounds."""
    numbers = count()

    def compare(sides: np.ndarray, planned_seeds: int | None = None) -> Comparison:
        folder = tmp_path / str(next(numbers))

        def in_rounds(content: dict) -> None:
            content["generation"]["suite"][PLANNED_SEEDS] = planned_seeds

        base, student = sides
        return pdmd.compare(
            write(folder / "base", {FLOW: base}), write(folder / "new", {FLOW: student}, change=in_rounds)
        )

    return compare


def losses(comparison: Comparison) -> dict[Basis, Loss]:
    return {loss.basis: loss for loss in comparison.metric_gates[FLOW].losses}


@pytest.mark.parametrize("seeds", [3, 4])
def test_seeds_decide_a_large_suite_but_not_a_small_one(compared, seeds) -> None:
    sound, slow = compared(flows(100, seeds, 0.9)), compared(flows(100, seeds, 0.7))
    assert (sound.verdict, slow.verdict) == (PASSED, FAILED)
    assert "passed on these 100 prompts" in str(headline_of(sound))
    assert [loss.n for loss in losses(sound).values()] == [100, 100]
    assert compared(flows(98, seeds, 0.9)).verdict == compared(flows(98, seeds, 0.7)).verdict == UNDECIDED


@pytest.mark.parametrize("seeds", [1, 2, 4])
def test_the_typical_loss_does_not_depend_on_the_number_of_seeds(compared, seeds) -> None:
    """The logarithm of a prompt's mean would count the student's larger scatter as a gain."""
    base = np.full((100, seeds), 2.0)
    student = 0.9 * base * np.where(np.indices(base.shape).sum(axis=0) % 2, 2, 0.5)
    assert losses(compared(np.stack([base, student])))[Basis.TYPICAL].loss == pytest.approx(0.1)


def test_a_model_that_ignores_its_seed_has_an_interval_without_width(compared) -> None:
    for kept, verdict in (0.81, PASSED), (0.79, FAILED):
        comparison = compared(flows(100, 2, kept, between_seeds=0))
        interval = losses(comparison)[Basis.MEAN].interval
        assert (interval.low, interval.high) == pytest.approx((1 - kept, 1 - kept))
        assert comparison.verdict == verdict


def test_a_slower_clip_never_lowers_an_end_of_the_interval(compared) -> None:
    rng, sides = np.random.default_rng(1), flows(100, 3, 0.9, between_seeds=1.5)
    before = losses(compared(sides))
    for _ in range(4):
        sides[1] *= np.where(rng.random(sides[1].shape) < 0.02, 0.01, 1)
        after = losses(compared(sides))
        for basis, loss in after.items():
            assert loss.interval.low >= before[basis].interval.low
            assert loss.interval.high >= before[basis].interval.high
        before = after


def test_more_seeds_are_advised_only_if_they_would_decide(compared) -> None:
    assert next_step(compared(flows(100, 1, 0.9))).seeds == 4
    assert next_step(compared(flows(60, 1, 0.9))).seeds == 0  # one seed does not show what more would do
    assert next_step(compared(flows(60, 2, 0.9))).seeds == 0  # most of the scatter is between prompts
    assert next_step(compared(flows(98, 2, 0.83, between_prompts=0))).seeds > 2

    seeds = next_step(compared(flows(100, 2, 0.88, between_seeds=0.4))).seeds
    assert compared(flows(100, seeds, 0.88, between_seeds=0.4)).verdict == PASSED
    assert says(next_step(compared(flows(100, 4, 0.8))).text, wording.OUT_OF_REACH)


def test_only_a_doubt_that_seeds_can_settle_gets_another_round(compared) -> None:
    undecided = compared(flows(100, 1, 0.9), planned_seeds=4)
    assert undecided.is_unfinished
    no_network = Check("network", UNDECIDED, "a network is missing", evidence=NotJudged())
    assert not replace(undecided, checks=(*undecided.checks, no_network)).is_unfinished
    assert not compared(flows(100, 4, 0.8), planned_seeds=4).is_unfinished


@pytest.mark.parametrize(("student", "status"), [(2, PASSED), (12, UNDECIDED), (30, FAILED)])
def test_a_count_that_has_risen_too_far_does_not_pass_for_want_of_proof(student, status) -> None:
    """A round's share of the errors makes a rise harder to prove."""
    clips = np.arange(100)
    counts = {"flicker": PairedCounts(clips < 3, (clips >= 3) & (clips < 3 + student), clips, clips)}
    assert decide_artefacts(Gates("test", (), level=0.995, allow=(), is_last=False), counts) == {"flicker": status}


@pytest.mark.integration
def test_the_simulation_of_a_published_student_gets_its_verdicts() -> None:
    """A few runs of the table in reports/gates."""
    right_verdicts = {("both", 0.0): PASSED, ("typical", 0.1): PASSED, ("typical", 0.3): FAILED}
    with motion_verdicts.quick_subsets():
        results = motion_verdicts.simulate(motion_verdicts.read_published("MoGAN"), list(right_verdicts), runs=10)
    for case, verdict in right_verdicts.items():
        assert {run[0] for run in results[case]} == {verdict}


@pytest.mark.integration
@pytest.mark.parametrize(("student", "real_variance"), [("MoGAN", 1.29), ("DMD", 1.57), ("VSD", 1.01)])
@pytest.mark.parametrize("row", motion_verdicts.ROWS)
def test_the_simulated_clips_scatter_like_the_published_ones(student, real_variance, row) -> None:
    """The variance is that of the log ratio of the flows in a pair of clips. Less would flatter the error rates."""
    flow, rng = motion_verdicts.read_published(student).flow, np.random.default_rng(0)
    suites = [motion_verdicts.with_loss(flow.suite(rng), row, 0.1) for _ in range(4)]
    assert 0.95 < np.diff(suites).var() / real_variance < 1.3
