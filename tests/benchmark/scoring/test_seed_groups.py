"""Diversity is measured in groups of eight seeds, and judged over these groups."""

from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.results.values import values
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.samples.seed_groups import in_groups
from pdmd.benchmark.suites import DIVERSITY
from tests.support.renderer import Renderer

METRICS = "factor_diversity", "sprites_distance", "sprites_similarity"


@pytest.mark.parametrize(("seeds", "sizes"), [(1, [1]), (8, [8]), (15, [15]), (16, [8, 8]), (27, [8, 8, 11])])
def test_no_group_has_fewer_seeds_than_it_could(seeds, sizes) -> None:
    groups = in_groups(range(seeds))
    assert list(map(len, groups)) == sizes
    assert [seed for group in groups for seed in group] == list(range(seeds))


class OtherNoise(Renderer):
    """Draws as its base does, from the seeds that `change` makes of the base's."""

    def __init__(self, name: str, change) -> None:
        super().__init__(name)
        self.change = change

    def generate(self, prompts, seeds, frames, images=None):
        return super().generate(prompts, [self.change(seed) for seed in seeds], frames)


def measured(out: Path, model: Renderer, seeds: int = 0, **settings: object) -> Path:
    suite = DIVERSITY.with_seeds(seeds) if seeds else DIVERSITY
    return run_suite(Request(suite, [model], out, quiet=True, reports=False, **settings))[0]


@pytest.mark.integration
def test_the_value_of_sixteen_seeds_is_the_mean_of_their_two_groups(tmp_path) -> None:
    """An entropy over all sixteen would be on another scale than one over eight."""
    both = read_saved(measured(tmp_path, Renderer("both"), 16, limit=2))
    first = read_saved(measured(tmp_path, Renderer("first"), limit=2))
    second = read_saved(measured(tmp_path, OtherNoise("second", lambda seed: seed + 10_000_000), limit=2))
    for metric in METRICS:
        for prompt, value in values(both, metric).means.items():
            of_groups = [values(group, metric).means[prompt] for group in (first, second)]
            assert value == pytest.approx(np.mean(of_groups), abs=1e-5)
        assert values(both.with_first_seeds(8), metric).means == pytest.approx(values(first, metric).means, abs=1e-5)


@pytest.mark.long
def test_groups_pass_an_equal_model_and_fail_a_collapsed_one(tmp_path) -> None:
    baseline = tmp_path / "baseline"
    accept(baseline, measured(tmp_path, Renderer("base"), 24), "first")
    equal = measured(tmp_path, OtherNoise("equal", lambda seed: seed + 1000), stored_base=baseline / "result.json")
    comparison = pdmd.compare(baseline, equal)
    assert comparison.passed, comparison
    assert comparison.results.is_over_seeds
    assert "seeds" in comparison.metric_gates["factor_diversity"].losses[0].interval.method

    collapsed = OtherNoise("collapsed", lambda seed: seed // 4)
    comparison = pdmd.compare(baseline, measured(tmp_path, collapsed, stored_base=baseline / "result.json"))
    assert "factor_diversity" in comparison.failed
    assert comparison.round.seeds == 8


@pytest.mark.integration
def test_a_job_makes_no_more_seeds_than_its_baseline_has(tmp_path) -> None:
    baseline = tmp_path / "baseline"
    accept(baseline, measured(tmp_path / "first", Renderer("base"), 4, limit=4), "first")
    job = measured(tmp_path / "job", Renderer("base"), limit=4, stored_base=baseline / "result.json")
    assert len(read_saved(job).items) == 4 * 4
    assert pdmd.compare(baseline, job).passed
