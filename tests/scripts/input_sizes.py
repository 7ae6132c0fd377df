"""How the time of each command and function grows with its input: reports/speed/sizes.md.

    python -m tests.scripts.input_sizes RAFT_WEIGHTS [WORD]

Each case runs once to load its libraries. It is then timed with empty caches, on a small input and on an input that is
ten times as large. The times are CPU seconds of one thread, since the wall clock means little on a shared machine.
With a WORD, only the cases that have it in their title run.
"""

from __future__ import annotations

import io
import os
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import chdir, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from functools import partial
from itertools import islice, product
from pathlib import Path

import cv2
import numpy as np

import pdmd
from pdmd.media import write_video
from pdmd.plan import phased
from pdmd.sample import load_model
from pdmd.teachers import load_teacher
from pdmd.trainer import Trainer
from tests.released.store import pdmd as run_pdmd
from tests.support import own_modules, published_networks, tiny_judge, tiny_pipelines
from tests.support.random_students import write_student

WIDTH, HEIGHT = 224, 128
WITHOUT_NETWORKS = {"flow": "dis-2", "without": ["content"], "quiet": True}

Work = Callable[[], object]


@dataclass(frozen=True)
class Case:
    """`prepare(size)` writes an input of that size into the working folder, and returns the work to time."""

    title: str
    unit: str
    small: int
    prepare: Callable[[int], Work]


def main(raft: Path, word: str = "") -> None:
    import torch

    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    with tempfile.TemporaryDirectory() as folder:
        print("| what | small input | CPU seconds | with 10 times the input | factor |\n|---|---|---|---|---|")
        for case in cases(raft, Path(folder)):
            if word not in case.title:
                continue
            _, small, large = (cpu_seconds(case, times * case.small, folder) for times in (1, 1, 10))
            cells = case.title, f"{case.small} {case.unit}", f"{small:.3f}", f"{large:.3f}", f"{large / small:.1f}"
            print(f"| {' | '.join(cells)} |", flush=True)


def cpu_seconds(case: Case, size: int, parent: str) -> float:
    output = io.StringIO()
    with chdir(tempfile.mkdtemp(dir=parent)), redirect_stdout(output), redirect_stderr(output):
        os.environ["PDMD_CACHE"] = os.path.abspath("cache")
        work = case.prepare(size)
        start = time.process_time()
        try:
            work()
        except Exception as error:
            error.add_note(output.getvalue())
            raise
        return time.process_time() - start


def cases(raft: Path, folder: Path) -> list[Case]:
    """Return all cases. Except for RAFT's, the weights of the metrics' networks are random, and go into `folder`."""
    alexnet = published_networks.write_torchvision(folder, "alexnet", "alexnet-owt")
    dinov3 = published_networks.write_dinov3(folder / "dinov3")
    qwen_vl = tiny_judge.write_judge(folder / "qwen")
    return [
        Case("`pdmd sample --prompts`", "prompts", 10, sample_prompts),
        Case("`pdmd sample --seed`", "seeds", 4, sample_seeds),
        Case("`pdmd export`", "blocks", 4, lambda n: command("export", student(n), "out")),
        Case("`pdmd export --format lora`", "blocks", 4, lambda n: command("export", student(n), "o", "--format=lora")),
        Case("`pdmd prompts`", "prompts", 21, lambda n: command("prompts", "diversity" if n == 21 else "motion")),
        Case("`pdmd doctor`", "other files", 100, doctor),
        Case("`distill`", "updates", 10, distill),
        Case("`load_student`", "blocks", 4, lambda n: partial(pdmd.load_student, student(n))),
        Case("`load_model`", "blocks", 4, lambda n: partial(load_model, teacher(n))),
        Case("`FlowModel` and `generate`", "samples", 100, generate),
        Case("`Trainer`", "updates", 10, train),
        Case("`bench`", "prompts", 8, bench),
        Case("`compare`", "pairs", 8, compare),
        Case("`results`", "rows", 8, results),
        Case("`assert_same_sample`", "frames", 8, same_sample),
        Case("`optical_flow`", "pairs of frames", 1, lambda n: partial(pdmd.optical_flow, pan(n + 1), weights=raft)),
        Case("`optical_flow_dis`", "pairs of frames", 8, lambda n: partial(pdmd.optical_flow_dis, pan(n + 1))),
        Case("`dynamic_degree`", "pairs of frames", 1, partial(dynamic_degree, raft)),
        Case("`dinov3_similarity`", "images", 2, lambda n: partial(pdmd.dinov3_similarity, images(n), weights=dinov3)),
        Case("`lpips`", "images", 8, lambda n: partial(pdmd.lpips, images(n), weights=alexnet)),
        Case("`prompt_match`", "frames", 8, lambda n: partial(pdmd.prompt_match, pan(n), "a cat", 8, weights=qwen_vl)),
    ]


# The inputs


def pan(frames: int, seed: int = 0, speed: int = 2) -> np.ndarray:
    """Return a pan over a random texture, uint8 (frames, HEIGHT, WIDTH, 3)."""
    coarse = np.random.default_rng(seed).integers(0, 256, (HEIGHT // 8, WIDTH // 4, 3), np.uint8)
    texture = cv2.resize(coarse, (2 * WIDTH, HEIGHT), interpolation=cv2.INTER_CUBIC)
    return np.stack([np.roll(texture, speed * frame, axis=1)[:, :WIDTH] for frame in range(frames)])


def images(count: int) -> list[np.ndarray]:
    return [pan(1, seed)[0] for seed in range(count)]


def clips(name: str, count: int, speed: int) -> str:
    for number in range(count):
        write_video(Path(name, f"scene {number}.mp4"), pan(9, number, speed), 8)
    return name


def prompts(count: int) -> list[str]:
    colours, shapes = ("red", "green", "blue", "yellow", "white"), ("circle", "square", "triangle", "cross")
    all_words = product(colours, shapes, ("left", "right", "up"), ("slowly", "quickly"))
    return ["a {} {} moving {} {}".format(*words) for words in islice(all_words, count)]


def teacher(blocks: int) -> str:
    """Write a Wan pipeline with random weights, whose transformer has a million parameters in each block."""
    from diffusers import WanTransformer3DModel

    folder = tiny_pipelines.wan(Path("wan"))
    config = WanTransformer3DModel.load_config(folder / "transformer")
    config |= {"num_layers": blocks, "num_attention_heads": 24, "ffn_dim": 600}
    WanTransformer3DModel.from_config(config).save_pretrained(folder / "transformer")
    return str(folder)


def student(blocks: int) -> str:
    return str(write_student(Path(teacher(blocks)), 1, Path("student")))


# The work


def command(*words: str) -> Work:
    def run() -> None:
        if code := run_pdmd(*words):
            raise RuntimeError(f"pdmd {' '.join(words)} ended with exit code {code}")

    return run


def sample_prompts(count: int) -> Work:
    Path("prompts.txt").write_text("\n".join(prompts(count)))
    return command("sample", student(1), "--prompts=prompts.txt", "--out=samples")


def sample_seeds(count: int) -> Work:
    return command("sample", student(1), "--prompt=a red circle", *(f"--seed={seed}" for seed in range(count)))


def doctor(files: int) -> Work:
    """The command takes no input, so the working folder grows instead."""
    for number in range(files):
        Path(f"{number}.txt").touch()
    return command("doctor")


def distill(updates: int) -> Work:
    return partial(pdmd.distill, own_modules.images(), "dmd", out="run", generator_steps=updates, quiet=True)


def generate(count: int) -> Work:
    return lambda: load_model(own_modules.images()).generate(["a"] * count, list(range(count)))


def train(updates: int) -> Work:
    def run() -> None:
        trainer = Trainer(load_teacher("mixture"), phased(shift=1.0), updates=updates)
        while not trainer.finished:
            trainer.step()

    return run


def bench(count: int) -> Work:
    def make(prompt: str, seed: int) -> np.ndarray:
        return pan(9, seed)

    return partial(pdmd.bench, "motion", [make], "bench", prompts=prompts(count), **WITHOUT_NETWORKS)


def compare(count: int) -> Work:
    return partial(pdmd.compare, clips("base", count, 2), clips("student", count, 1), **WITHOUT_NETWORKS)


def results(count: int) -> Work:
    bench(count)()
    return partial(pdmd.results, "bench")


def same_sample(frames: int) -> Work:
    reference = pan(frames)
    grain = np.random.default_rng(0).integers(-1, 2, reference.shape)
    return partial(pdmd.assert_same_sample, (reference + grain).clip(0, 255).astype(np.uint8), reference)


def dynamic_degree(raft: Path, pairs: int) -> Work:
    """The clip stands still, so that no early pair decides."""
    return partial(pdmd.dynamic_degree, pan(pairs + 1, speed=0), 8, weights=raft)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), *sys.argv[2:])
