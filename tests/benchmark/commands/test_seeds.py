"""`pdmd bench --seeds` adds samples, and never makes an existing sample again."""

from itertools import chain

import pytest

import pdmd
from pdmd.benchmark.suites import DIVERSITY, MAX_SEEDS, MOTION, Suite, load_prompts
from tests.support import wording
from tests.support.wording import says


@pytest.mark.parametrize("suite", [MOTION, DIVERSITY], ids=lambda suite: suite.name)
def test_more_seeds_extend_fewer_and_no_two_samples_share_one(suite: Suite) -> None:
    prompts, most = load_prompts(suite, "open").prompts, suite.with_seeds(MAX_SEEDS)
    for fewer in suite, suite.with_seeds(3):
        assert fewer.seeds_of(prompts[5]) == most.seeds_of(prompts[5])[: len(fewer.seeds)]
    seeds = set(chain.from_iterable(map(most.seeds_of, prompts)))
    assert len(seeds) == MAX_SEEDS * len(prompts)
    assert max(seeds) < 2**31


@pytest.mark.integration
def test_a_command_with_more_seeds_reuses_the_samples_that_exist(cli, tmp_path) -> None:
    (result,) = pdmd.bench("motion", ["pans"], tmp_path / "bench/motion", limit=3, seeds=2, quiet=True)
    written = {file: file.stat().st_mtime_ns for file in result.parent.glob("media/*")}
    assert len(written) == 6
    assert cli("bench", "--model", "pans", "--limit", "3", "--seeds", "3") == 0
    assert pdmd.results(result).groupby("id").size().tolist() == [3, 3, 3]
    assert all(file.stat().st_mtime_ns == time for file, time in written.items())


def test_seeds_that_cannot_be_used_are_refused(refused, tmp_path) -> None:
    one_seed = refused("bench", "--suite", "diversity", "--model", "sprites", "--seeds", "1")
    assert says(one_seed, wording.TOO_FEW_SEEDS, least=2)
    assert "--seeds" in refused("bench", "--media", tmp_path, "--seeds", "2")
    assert "--seeds" in refused("bench", "--model", "mixture", "--seeds", "2")


@pytest.mark.integration
def test_more_seeds_do_not_break_a_job_that_has_a_baseline(tmp_path, cli) -> None:
    (first,) = pdmd.bench("motion", ["pans"], tmp_path / "one", limit=8, quiet=True)
    assert cli("compare", tmp_path / "baseline", first, "--accept", "--reason", "the first") == 0
    (more,) = pdmd.bench("motion", ["pans"], tmp_path / "two", limit=8, seeds=2, quiet=True)
    comparison = pdmd.compare(tmp_path / "baseline", more)
    assert comparison.passed
    assert any(says(note, wording.ONLY_SHARED_SEEDS) for note in comparison.notes)
