"""Measures what batches gain a stock teacher, side by side and in CPU time.

    python -m tests.scripts.batch_speed

It compares a guided velocity of tests/support/tiny_sd in one batch and in single samples, and a training step of
`sprites` through its own loop and in the Wan family.
"""

import json
import statistics
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import torch

from pdmd.config import make_config
from pdmd.teachers.load import load_teacher
from pdmd.train.preparation import prepare
from pdmd.train.run_trainer import RunTrainer
from tests.scripts.tiny_sd_student import TEACHER

SAMPLES, ROUNDS = 16, 5


def compare(name: str, first: Callable[[], object], second: Callable[[], object]) -> None:
    """Print how many times as long the first takes as the second. They take turns, after a round that warms up."""
    ratios = []
    for _ in range(1 + ROUNDS):
        seconds = []
        for work in first, second:
            start = time.process_time()
            work()
            seconds.append(time.process_time() - start)
        ratios.append(seconds[0] / seconds[1])
    ratios = ratios[1:]
    print(f"{name}: {statistics.median(ratios):.2f} (from {min(ratios):.2f} to {max(ratios):.2f} in {ROUNDS} rounds)")


def guided_velocity(joined: bool) -> Callable[[], object]:
    teacher, rng = load_teacher(str(TEACHER)), torch.Generator().manual_seed(0)
    teacher.joins_samples = joined
    x, t = torch.randn(SAMPLES, *teacher.shape(1), generator=rng), 0.9 * torch.rand(SAMPLES, generator=rng)
    return partial(teacher.guided, x, t, teacher.encode(teacher.training_prompts(SAMPLES, 0, True).texts))


def training_steps(teacher: str, embeddings: Path) -> Callable[[], object]:
    """Four steps of the recipe `sprites`, of which one is on single frames."""
    overrides = ["prompt_count=64", f"embeddings={embeddings}"]
    task = prepare(make_config(teacher=teacher, recipe=Path("sprites"), overrides=overrides))
    trainer = RunTrainer(task)

    def steps() -> None:
        for step in range(task.config.image_every):
            trainer.done = step
            trainer.update()

    return steps


def main() -> None:
    torch.set_num_threads(1)
    compare("a guided velocity, single samples / one batch", guided_velocity(False), guided_velocity(True))
    with tempfile.TemporaryDirectory() as folder:
        settings = {"base": "sprites", "call": {"max_sequence_length": 16}}
        Path(folder, "pdmd.json").write_text(json.dumps(settings))
        embeddings = Path(folder, "embeddings")
        stock, family = training_steps(folder, embeddings), training_steps("sprites", embeddings)
        compare("a training step, own loop / Wan family", stock, family)


if __name__ == "__main__":
    main()
