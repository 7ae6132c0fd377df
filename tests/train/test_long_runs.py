"""In long runs memory and open files do not grow, and logs continue in new files.

PDMD_STEPS and PDMD_CLIPS are the lengths; `nox -s torture` uses 10,000 steps and 2,000 clips.
"""

import json
import logging
import mmap
import os
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest

from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.features.sprites import SpritesEncoder
from pdmd.benchmark.generate import generate
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.samples.manifest import Sample
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.score import score
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import get_suite
from pdmd.config import make_config
from pdmd.io.prompt_files.prompt_set import parse_prompts
from pdmd.media import write_png, write_video
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.sprites import grammar, world
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from tests.support.forks import DONE, Process
from tests.support.systems import needs_linux

pytestmark = [needs_linux, pytest.mark.fault("a long run: memory, open files, logs")]
STEPS = int(os.environ.get("PDMD_STEPS", "100"))
CLIPS = int(os.environ.get("PDMD_CLIPS", "40"))
GROWTH = 0.02  # of the memory, at most
SPARE = (
    2  # files that something opens for good when first used; a leak would open one a checkpoint, a validation or a clip
)


def footprint() -> tuple[int, int]:
    """Resident memory in pages, and the number of open files."""
    return int(Path("/proc/self/statm").read_text().split()[1]), len(os.listdir("/proc/self/fd"))


def check_flat(work: Callable[[Callable[[], None]], object], tmp_path: Path) -> None:
    """Do the work in a new process. It regularly calls a function that measures memory and open files. The maximum over
    the last fifth of these calls must not exceed the one over the second fifth.

    Work that collects a result returns its size in bytes, as an int. Three fifths of it come between those two maxima.
    """

    def watched() -> None:
        logging.disable(logging.DEBUG)  # pytest would keep the records that torch makes for each checkpoint
        seen: list[tuple[int, int]] = []
        returned = work(lambda: seen.append(footprint()))
        (tmp_path / "seen").write_text(json.dumps([seen, returned if isinstance(returned, int) else 0]))

    assert Process(watched).end() == DONE
    footprints, result_bytes = json.loads((tmp_path / "seen").read_text())
    seen = np.array(footprints)
    fifth = len(seen) // 5
    (pages, files), (last_pages, last_files) = (part.max(0) for part in (seen[fifth : 2 * fifth], seen[-fifth:]))
    assert last_pages < (1 + GROWTH) * pages + 3 / 5 * result_bytes / mmap.PAGESIZE
    assert last_files <= files + SPARE


@pytest.mark.slow
def test_a_long_training_is_flat(tmp_path):
    every = max(2, STEPS // 50)
    config = make_config(
        "phased",
        "mixture",
        None,
        f"generator_steps={STEPS} batch=8 pool=16 checkpoint_every={every} probe_every={every} prompt_count=8".split(),
    )
    task = prepare(config)
    task.teacher.network()
    run = Run.create(tmp_path / "run", config)
    check_flat(lambda call: train(run, task, False, Reporter(lambda *_: call())), tmp_path)
    assert len(run.metrics.read_text().splitlines()) == STEPS + 1


def test_many_clips_are_flat(tmp_path):
    model = load_model("sprites", 1)
    texts = [text for text in grammar.training_prompts(2 * CLIPS, 0, False) if text][:CLIPS]
    rows = "".join(json.dumps({"id": f"p{i}", "text": text}) + "\n" for i, text in enumerate(texts))
    prompts = parse_prompts(rows.encode(), "p.jsonl", "sprites", 0)
    generation = Generation(get_suite("motion"), prompts, model, batch_size=4)
    check_flat(lambda call: generate(generation, tmp_path, lambda *_: call()), tmp_path)
    assert len((tmp_path / "manifest.jsonl").read_text().splitlines()) == CLIPS


@pytest.mark.parametrize("suite", ["motion", "diversity"])
def test_measuring_many_is_flat(suite, tmp_path):
    """Measures rendered clips, and prompts with two images each."""
    samples = []
    for i in range(CLIPS):
        scene = world.sample_scene(np.random.default_rng(i))
        video = world.render(scene, 9)
        if suite == "motion":
            samples.append(Sample(f"p{i}", "a red circle", 0, f"{i}.mp4"))
            write_video(tmp_path / f"{i}.mp4", video, world.FPS)
        else:
            for seed in (0, 1):
                samples.append(Sample(f"p{i}", "a red circle", seed, f"{i}-{seed}.png"))
                write_png(tmp_path / f"{i}-{seed}.png", video[-seed])
    networks = {"sprites": SpritesEncoder(), "dis": Dis()}
    scorer = Scorer(get_suite(suite), networks)

    def measure(call):
        media = SampleFolder(tmp_path, suite, "renders", "sprites", samples, CLIPS, len(samples) // CLIPS)
        scored = score(media, scorer, lambda *_: call())
        assert all(metric.n == CLIPS for metric in scored.metrics)
        assert len(scored.metrics) == 5
        return sum(len(item.signature) for item in scored.items)  # they are kept until the result is written

    check_flat(measure, tmp_path)
