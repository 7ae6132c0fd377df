"""Twenty prompts or more, with several seeds each, are judged as these very prompts, by an interval over seeds."""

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
from pdmd.benchmark.judging.scales import Halves
from pdmd.benchmark.render.wording.headline import headline_of
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.samples.rounds import PLANNED_SEEDS, most_seeds
from pdmd.benchmark.suites import MOTION
from tests.scripts import diversity_verdicts, motion_verdicts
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


@pytest.mark.parametrize(("prompts", "seeds"), [(100, 3), (100, 4), (20, 21)])
def test_seeds_decide_twenty_prompts_or_more(compared, prompts, seeds) -> None:
    sound, slow = compared(flows(prompts, seeds, 0.9)), compared(flows(prompts, seeds, 0.7))
    assert (sound.verdict, slow.verdict) == (PASSED, FAILED)
    assert f"passed on these {prompts} prompts" in str(headline_of(sound))
    assert [loss.n for loss in losses(sound).values()] == [prompts, prompts]


def test_fewer_prompts_keep_their_interval_over_prompts(compared) -> None:
    assert compared(flows(19, 21, 0.9)).verdict == compared(flows(19, 21, 0.7)).verdict == UNDECIDED


@pytest.mark.parametrize("seeds", [2, 3, 8, 9])
def test_each_half_of_the_seeds_estimates_the_whole_sum(seeds) -> None:
    halves = Halves(np.arange(3).repeat(seeds), np.tile(np.arange(seeds), 3), seeds)
    assert halves.sums(np.ones(3 * seeds)).sum(axis=0) == pytest.approx([3 * seeds] * 2)


def test_a_mean_flow_that_rests_on_few_clips_does_not_pass_by_its_seeds_alone(compared) -> None:
    """Two seeds of 20 prompts often miss the fast clips, and then show neither the loss nor its scatter."""
    few, many = compared(flows(20, 2, 1.0, between_seeds=0.01)), compared(flows(20, 16, 1.0, between_seeds=0.01))
    assert (losses(few)[Basis.MEAN].status, losses(few)[Basis.TYPICAL].status) == (UNDECIDED, PASSED)
    assert many.verdict == PASSED


def test_one_fast_prompt_gets_an_interval_from_all_of_its_seeds(compared) -> None:
    """The means of its even and of its odd seeds happen to agree, so these two halves alone would show no scatter."""
    base = np.ones((20, 16))
    base[0] = 1000
    student = base.copy()
    student[0] *= np.tile([0.4, 1.3, 1.3, 0.4], 4)
    interval = losses(compared(np.stack([base, student])))[Basis.MEAN].interval
    assert interval.high - interval.low > 0.4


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


def test_the_advice_leads_to_the_samples_of_a_whole_benchmark(compared) -> None:
    assert next_step(compared(flows(100, 1, 0.9))).seeds == 8
    assert next_step(compared(flows(48, 2, 0.82))).seeds == 18
    few_prompts = next_step(compared(flows(10, 4, 0.9)))
    assert "at least 20 prompts" in few_prompts.text
    assert not few_prompts.seeds
    at_the_margin = compared(flows(100, 8, 0.8))
    assert says(next_step(at_the_margin).text, wording.OUT_OF_REACH)
    assert "near its margin" in str(headline_of(at_the_margin))


@pytest.mark.integration
@pytest.mark.parametrize("prompts", [10, 20, 48])
def test_following_the_advice_gives_a_verdict_in_four_cases_of_five(compared, prompts) -> None:
    """The first look has one seed, and its clips scatter as those of MoGAN. The loss is not at the margin."""
    published, rng = motion_verdicts.read_published("MoGAN"), np.random.default_rng(prompts)
    verdicts = []
    for loss in [0.0, 0.1, 0.4] * 4:
        suite = motion_verdicts.with_loss(published.flow.suite(rng, max(prompts, 20)), "mean", loss)

        def look(prompts: int, seeds: int, suite: np.ndarray = suite) -> Comparison:
            clips = motion_verdicts.sampled(suite[:prompts], rng.random((prompts, seeds)))
            return compared(np.exp(clips).transpose(2, 0, 1))

        first = look(prompts, 1)
        if first.verdict == UNDECIDED:
            advice = next_step(first)
            assert not says(advice.text, wording.OUT_OF_REACH)
            has_too_few_prompts = "at least 20 prompts" in advice.text
            followed = look(20, most_seeds(MOTION, 20)) if has_too_few_prompts else look(prompts, advice.seeds)
            verdicts.append(followed.verdict)
    assert len(verdicts) >= 8
    assert verdicts.count(UNDECIDED) <= len(verdicts) / 5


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
@pytest.mark.parametrize("prompts", [20, 220])
def test_the_simulation_of_a_published_student_gets_its_verdicts(prompts) -> None:
    """A few runs of the table in reports/gates."""
    right_verdicts = {("both", 0.0): PASSED, ("typical", 0.1): PASSED, ("typical", 0.4): FAILED}
    with motion_verdicts.quick_subsets():
        results = motion_verdicts.simulate(motion_verdicts.read_published("MoGAN"), list(right_verdicts), 10, prompts)
    for case, verdict in right_verdicts.items():
        assert {run[0] for run in results[case]} == {verdict}


@pytest.mark.integration
@pytest.mark.parametrize(("student", "real_variance"), [("MoGAN", 1.29), ("DMD", 1.57), ("VSD", 1.01)])
@pytest.mark.parametrize("row", motion_verdicts.ROWS)
def test_the_simulated_clips_scatter_like_the_published_ones(student, real_variance, row) -> None:
    """The variance is that of the log ratio of the flows in a pair of clips. Less would flatter the error rates."""
    flow, rng = motion_verdicts.read_published(student).flow, np.random.default_rng(0)
    suites = [motion_verdicts.with_loss(flow.suite(rng, 220), row, 0.1) for _ in range(4)]
    assert 0.95 < np.diff(suites).var() / real_variance < 1.3


@pytest.mark.integration
def test_the_simulation_of_published_images_gets_its_verdicts() -> None:
    """A few runs of the table on diversity in reports/gates."""
    right_verdicts = {("lpips", 0.0): PASSED, ("lpips", 0.5): PASSED, ("lpips", 2.0): FAILED}
    with motion_verdicts.quick_subsets():
        scatters = diversity_verdicts.read_scatters()["SDXL-Turbo"]
        results = diversity_verdicts.simulate(scatters, list(right_verdicts), runs=10)
    for case, verdict in right_verdicts.items():
        assert {run[0] for run in results[case]} == {verdict}
