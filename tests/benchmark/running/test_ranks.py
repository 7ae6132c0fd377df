"""The ranks of a distributed benchmark share the measuring. Rank 0 did it alone, while the others waited."""

import json
import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from pdmd.benchmark import score
from pdmd.benchmark.generating.shard import ALONE, Shard, own_shard
from pdmd.benchmark.results import provenance
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.running import batch_size
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.scoring.workers import in_parallel
from pdmd.benchmark.suites import DIVERSITY, MOTION
from pdmd.cli import app
from pdmd.distributed import roll_call
from pdmd.media import write_png, write_video
from tests.support.forks import DONE, Process, train_together


@pytest.fixture(autouse=True)
def in_tmp_path(tmp_path, monkeypatch) -> None:
    """Each process notes what it measures in a file."""
    monkeypatch.chdir(tmp_path)
    for name in "score_clip", "score_images":
        score_group = getattr(score, name)

        def noted(folder, scorer, metrics, samples, task, score_group=score_group):
            with open(f"measured-{os.environ.get('RANK')}", "a") as log:
                log.write(f"{samples[0].id}\n")
            return score_group(folder, scorer, metrics, samples, task)

        monkeypatch.setattr(score, name, noted)


def measured_by(rank: int) -> list[str]:
    log = Path(f"measured-{rank}")
    return sorted(log.read_text().split()) if log.exists() else []


def on_two_ranks(work: Callable[[Shard], object]) -> None:
    """The ranks share no cache, as on two machines."""

    def with_own_cache() -> None:
        os.environ["PDMD_CACHE"] = os.path.abspath(f"cache-{os.environ['RANK']}")
        work(own_shard())

    assert Process(lambda: train_together(2, with_own_cache)).end() == DONE


def assert_as_one_process(request: Request) -> None:
    run_suite(replace(request, out=Path("one"), shard=ALONE))
    files = [file for file in Path("one").glob("*/*") if file.suffix in (".csv", ".json")]
    assert files
    for file in files:
        one, two = file.read_text(), (request.out / file.relative_to("one")).read_text()
        if file.name == "result.json":
            one, two = json.loads(one), json.loads(two)
            for result in one, two:
                del result["provenance"]["created"], result["provenance"]["threads"]
        assert one == two, file


def clips() -> Request:
    rng = np.random.default_rng(0)
    for number in range(4):
        write_video(Path(f"clips/m00{number + 1}.mp4"), rng.integers(0, 255, (3, 32, 32, 3), np.uint8), 8)
    return Request(MOTION, (), Path("two"), [Path("clips")], quiet=True)


@pytest.mark.integration
def test_each_rank_measures_half_of_a_folder_of_clips() -> None:
    request = clips()
    on_two_ranks(lambda shard: run_suite(replace(request, shard=shard)))
    assert (measured_by(0), measured_by(1)) == (["m001", "m003"], ["m002", "m004"])
    assert_as_one_process(request)


def test_ranks_that_all_come_share_a_folder() -> None:
    def join(shard: Shard) -> None:
        os.environ["LOCAL_RANK"] = str(shard.rank)
        assert own_shard(generates=False).gather(shard.rank) == [0, 1]

    on_two_ranks(join)


def test_rank_0_measures_alone_if_another_rank_stays_away_or_is_late(monkeypatch) -> None:
    """A training calls `pdmd bench --media` on rank 0, which waited for the others."""
    monkeypatch.setattr(roll_call, "WAIT_SECONDS", 0.5)

    def in_turn(shard: Shard) -> None:
        os.environ["LOCAL_RANK"] = str(shard.rank)
        for rank in 0, 1:
            if rank == shard.rank:
                assert own_shard(generates=False) == Shard(rank)
            shard.wait()

    on_two_ranks(in_turn)


def test_the_images_of_a_prompt_stay_together_and_rank_0_judges_damaged_files() -> None:
    rng = np.random.default_rng(0)
    for name in "d01", "d02", "d03", "d04":
        for seed in range(2):
            write_png(Path(f"images/{name}/{seed}.png"), rng.integers(0, 255, (32, 32, 3), np.uint8))
    Path("images/d04/1.png").write_bytes(Path("images/d04/1.png").read_bytes()[:100])
    request = Request(DIVERSITY, (), Path("two"), [Path("images")], quiet=True)
    on_two_ranks(lambda shard: run_suite(replace(request, shard=shard)))
    assert (measured_by(0), measured_by(1)) == (["d01", "d03", "d04"], ["d02", "d04"])
    assert_as_one_process(request)


def test_the_metric_of_a_user_is_shared_too() -> None:
    Path("mine.py").write_text("def level(sample):\n    return sample.frames.mean()")
    request = replace(clips(), reports=False, metrics=["mine.py:level"])
    on_two_ranks(lambda shard: run_suite(replace(request, shard=shard)))
    assert measured_by(1)
    assert not set(measured_by(0)) & set(measured_by(1))
    assert_as_one_process(request)
    assert "level" in Path("two/clips/items.csv").read_text()


def test_the_embeddings_of_the_content_are_shared_too(monkeypatch) -> None:
    def embed(frames: np.ndarray) -> np.ndarray:
        with open(f"embedded-{os.environ.get('RANK')}", "a") as log:
            log.write("x")
        return frames.mean((1, 2), np.float32)

    encoder = SimpleNamespace(provenance=lambda: {"name": "mean colour"}, embed=embed)
    monkeypatch.setattr(Scorer, "content_encoder", encoder)
    request = replace(clips(), reports=False)
    on_two_ranks(lambda shard: run_suite(replace(request, shard=shard)))
    assert [Path(f"embedded-{rank}").read_text() for rank in (0, 1)] == ["xx", "xx"]
    assert_as_one_process(request)
    one, two = (np.load(f"{out}/clips/dinov2.npz")["embedding"] for out in ("one", "two"))
    np.testing.assert_array_equal(one, two)


def test_a_rank_with_other_libraries_measures_nothing(capfd) -> None:
    request = clips()

    def work(shard: Shard) -> None:
        if shard.rank == 1:
            provenance.packages()["av"] = "0.1"
        run_suite(replace(request, shard=shard))

    on_two_ranks(work)
    assert (len(measured_by(0)), measured_by(1)) == (4, [])
    assert "only 1 of 2 processes measure clips" in capfd.readouterr().err


@pytest.mark.integration
def test_unequal_cards_agree_on_the_batch_size_and_share_a_models_samples(wan_folder) -> None:
    """The batch size is part of a sample's identity, so rank 0 rejected the samples of the smaller card."""

    def work(shard: Shard) -> None:
        batch_size.default_batch_size = lambda *_: 8 if shard.rank == 0 else 2
        app(["bench", f"--model={wan_folder}", "--steps=1", "--scheduler=euler", "--limit=4", "--out=out"])

    on_two_ranks(work)
    record = json.loads(Path("out", wan_folder.name, "generation.json").read_text())
    assert record["media"]["batch_size"] == 2
    assert (measured_by(0), measured_by(1)) == (["m000", "m002"], ["m001", "m003"])


def test_workers_use_the_gpu_of_their_rank(monkeypatch) -> None:
    """torch's current GPU belongs to a thread, and is GPU 0 in a new one."""
    chosen: list[int] = []
    cuda = SimpleNamespace(is_initialized=lambda: True, current_device=lambda: 3, set_device=chosen.append)
    monkeypatch.setattr(torch, "cuda", cuda)
    assert in_parallel([0], lambda *_: [*chosen]) == [[3]]
