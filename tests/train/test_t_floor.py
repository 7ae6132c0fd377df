"""The floor of t, which leaves Wan2.2's first phase to the teacher's high-noise expert."""

import pytest
import torch

from pdmd.config import make_config
from pdmd.draw import draw_t
from pdmd.errors import UserError
from pdmd.plan import phased, with_floor
from pdmd.teachers import expert_at
from pdmd.train.trainers.run_trainer import draw_expert_level, expert_range
from tests.support.random_tensors import rng


@pytest.mark.parametrize("floor", [0.875, 0.9])
def test_t_is_clamped_and_all_of_it_goes_to_the_high_noise_expert(floor):
    """In float32, 0.9 is a little less than the boundary."""
    config = make_config("phased", "sprites", None, ["prompt_count=1", "shift=5", "t_shift=5", f"t_floor={floor}"])
    plan, like = config.plan(), torch.empty(1000)
    unclamped = draw_t(plan, phased().phases[0], like, rng())
    assert unclamped.min() < floor
    for step in range(20):
        between = expert_range([floor], draw_expert_level(config, [floor], plan.phases[0], 0, step))
        t = draw_t(plan, plan.phases[0], like, rng(), between)
        assert torch.equal(t, unclamped.clamp(min=floor))
        assert not expert_at(t, [floor]).any()
    assert [len(plan.fake_levels(stage, [floor])) for stage in (0, 1)] == [1, 2]


def test_only_phases_on_the_high_noise_expert_have_the_floor():
    assert [phase.floor for phase in with_floor(phased(phases=4), 0.875).phases] == [0.875, 0.875, 0, 0]
    assert with_floor(phased(phases=4), 0.9).level(1) == 0.9  # the middle of that phase is below the boundary
    with pytest.raises(UserError, match="set t_floor=0"):
        make_config("sgts", "mixture", None, ["t_floor=0.875"])
