"""The scales of a comparison, what an interval could have seen, and the direction of a change."""

import math

import numpy as np
import pytest

from pdmd.benchmark.judging.changes import BETTER, SAME, WORSE, verdict_on_loss
from pdmd.benchmark.judging.checks import UNDECIDED
from pdmd.benchmark.judging.gate_files import Gate
from pdmd.benchmark.judging.gates import decide_gate
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.judging.scales import FLOW_FLOOR, Difference, MeanShare, Ratio, Share, scale_of
from pdmd.benchmark.stats import Interval

RNG = np.random.default_rng(0)
OLD, NEW = RNG.normal(0.5, 0.1, 30), RNG.normal(0.45, 0.1, 30)
YES, NO = (RNG.random(220) < 0.6).astype(float), (RNG.random(220) < 0.4).astype(float)


def test_ratios_are_of_geometric_means_and_still_clips_count_as_the_floor() -> None:
    first, second = np.array([0.0, 0.0, 0.4, 0.005]), np.array([0.0, 0.04, 0.1, 0.0])
    assert Ratio(first, second).drops == pytest.approx([0, math.log(FLOW_FLOOR / 0.04), math.log(4), 0])
    assert -Ratio.as_loss(-math.log(1.3)) == pytest.approx(0.3)
    assert Difference.as_loss(0.2) == 0.2


def test_scales_by_metric() -> None:
    assert scale_of("optical_flow_dis", OLD, NEW) is Ratio
    assert scale_of("lpips", OLD, NEW) is Difference
    assert scale_of("dynamic_degree", YES, NO) is Share
    assert scale_of("dynamic_degree", YES, (YES + NO) / 2) is MeanShare  # several seeds a prompt


def test_a_loss_is_the_old_one_s_lead_where_higher_is_better() -> None:
    assert PairedValues("lpips", "higher", OLD, NEW).losses.drops == pytest.approx(OLD - NEW)
    assert PairedValues("dinov3_similarity", "lower", OLD, NEW).losses.drops == pytest.approx(NEW - OLD)


@pytest.mark.parametrize(
    ("low", "high", "margin", "says"),
    [
        (-0.04, 0.04, 0.05, SAME),
        (0.01, 0.04, 0.05, SAME),  # a gain, but within the margin
        (-0.04, -0.01, 0.05, SAME),
        (0.01, 0.06, 0.05, BETTER),
        (0.06, 0.09, 0.05, BETTER),
        (-0.06, -0.01, 0.05, WORSE),
        (-0.09, -0.06, 0.05, WORSE),
        (-0.06, 0.01, 0.05, UNDECIDED),
        (-0.01, 0.06, 0.05, UNDECIDED),
        (-0.05, 0.04, 0.05, UNDECIDED),  # the margin itself is not within
        (-0.01, 0.01, None, UNDECIDED),
        (0.01, 0.02, None, BETTER),
        (-0.02, -0.01, None, WORSE),
    ],
)
def test_verdicts(low: float, high: float, margin: float | None, says: str) -> None:
    assert verdict_on_loss(Interval(-high, -low, 0.95, "t"), margin) == says


def test_a_detectable_loss_fails_about_four_times_in_five() -> None:
    rng, tails, margin = np.random.default_rng(1), (0.0125, 0.05), 0.05

    def drawn(loss: float) -> Difference:
        return Difference(rng.normal(loss, 0.1, 30), np.zeros(30))

    seen = [PairedValues("lpips", "higher", drawn(0).first, np.zeros(30)) for _ in range(30)]
    detectable = np.mean([decide_gate(Gate("lpips", margin), values, tails, True).detectable for values in seen])
    assert np.mean([drawn(detectable).interval(tails).low > margin for _ in range(300)]) == pytest.approx(0.8, abs=0.08)


def test_the_interval_of_a_share_stays_within_100_points() -> None:
    interval = MeanShare(np.array([0.0, 0.25, 1, 1]), np.array([1.0, 1, 0.5, 0])).interval((0.005, 0.05))
    assert (interval.low, interval.high) == (-1, 1)
