"""2, 4 and 6 ranks generate and measure a benchmark's samples once each, with the result of one process."""

from dataclasses import replace

import numpy as np
import pytest

from pdmd.benchmark.generate import generate
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.generating.shard import Shard, own_shard
from pdmd.benchmark.running.ranks import score_on_all_ranks
from pdmd.benchmark.score import score
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import MOTION, load_prompts
from pdmd.io.console.progress import no_progress
from tests.support.fingerprints import Network, fingerprint_suite, image_folder, measured_values, new_networks
from tests.support.folder_contents import contents
from tests.support.renderer import Renderer
from tests.support.thread_ranks import on_ranks

COUNTS = 2, 4, 6


@pytest.mark.parametrize("count", COUNTS)
def test_the_unfinished_batches_are_shared_evenly_and_stay_whole(count):
    """A resumed run must not leave all remaining work to one rank, or cut its batches anew."""
    keys, missing = list("abcdefghijklmnopq"), set("bcdjmq")
    shares = [Shard(rank, count).own_batches(keys, missing, 2) for rank in range(count)]
    batches = []
    for share in shares:
        batches += map("".join, share)
    assert sorted(batches) == ["ab", "cd", "ij", "mn", "q"]
    assert np.ptp([len(share) for share in shares]) <= 1


@pytest.mark.parametrize("count", COUNTS)
def test_several_ranks_generate_the_folder_of_one_process(count, tmp_path, monkeypatch):
    """With six ranks, one has nothing to do."""
    suite, prompts = replace(MOTION, frames=1), load_prompts(MOTION, "sprites", limit=9)
    alone, models = Renderer(), [Renderer() for _ in range(count)]
    expected = generate(Generation(suite, prompts, alone, batch_size=2), tmp_path / "one")
    monkeypatch.setenv("WORLD_SIZE", str(count))

    def generate_share(rank: int) -> list:
        return generate(Generation(suite, prompts, models[rank], batch_size=2), tmp_path / "several", shard=own_shard())

    assert on_ranks(count, generate_share)[0] == expected
    assert contents(tmp_path / "several") == contents(tmp_path / "one")
    asked = []
    for model in models:
        asked += model.asked
    assert sorted(asked) == sorted(alone.asked)


@pytest.mark.parametrize(("count", "odd_rank"), [(2, None), (4, 1), (6, 2)])
def test_several_ranks_measure_the_values_of_one_process(count, odd_rank, tmp_path, monkeypatch):
    """No rank can write its cache, so all scores have to be gathered. A rank with other weights measures nothing."""
    suite, folder = fingerprint_suite(monkeypatch), image_folder(tmp_path / "images", prompts=7)
    (tmp_path / "no-folder").touch()
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "no-folder"))
    monkeypatch.setenv("WORLD_SIZE", str(count))
    scorers = []
    for rank in range(count + 1):
        networks = new_networks() | {"judge": Network(weights=int(rank == odd_rank))}
        scorers.append(Scorer(suite, networks, "again"))
    alone = scorers.pop()
    expected = measured_values(score(folder, alone))

    with_all_scores = on_ranks(count, lambda rank: score_on_all_ranks(folder, scorers[rank], own_shard(), no_progress))
    assert measured_values(score(folder, with_all_scores[0])) == expected
    for name in "judge", "dinov2":
        calls = [scorer.networks[name].calls for rank, scorer in enumerate(scorers) if rank != odd_rank]
        assert sum(calls) == alone.networks[name].calls
        assert min(calls) > 0
