"""The program behind the gates' error rates puts in the losses that it names."""

import numpy as np
import pytest

from pdmd.benchmark.judging.gate_files import Gate, Gates
from pdmd.benchmark.judging.paired_values import PairedValues
from tests.scripts.gate_error_rates import error_rates, simulated


def unequal_models(count: int) -> list[PairedValues]:
    rng, ids = np.random.default_rng(0), tuple(map(str, range(count)))
    draws = {
        "optical_flow": ("higher", np.exp(rng.normal([[0], [-1]], 0.3, (2, count)))),
        "dynamic_degree": ("higher", (rng.random((2, count)) < [[0.8], [0.6]]).astype(float)),
        "dinov3_similarity": ("lower", rng.normal([[0.5], [0.6]], 0.05, (2, count))),
    }
    return [PairedValues(metric, direction, *sides, ids) for metric, (direction, sides) in draws.items()]


@pytest.mark.parametrize("loss", [0.0, 0.2])
def test_a_simulated_student_loses_what_is_asked_whatever_the_real_one_lost(loss: float) -> None:
    measured = unequal_models(20_000)
    paired = simulated(measured, {values.metric: loss for values in measured}, np.random.default_rng(1))
    for values in paired.values():
        assert values.scale.as_loss(values.losses.drops.mean()) == pytest.approx(loss, abs=0.02), values.metric


def test_the_rates_tell_a_large_loss_from_none() -> None:
    rates = error_rates(unequal_models(200), Gates("here", (Gate("dinov3_similarity", 0.04),)), comparisons=20)
    assert rates["equal models fail"] == 0
    assert rates["`dinov3_similarity` loses twice its margin, and fails"] > 0.9
