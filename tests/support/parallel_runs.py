"""Trains the same run in one process or in two, and compares the losses."""

import contextlib
import json
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from pdmd.config import make_config
from pdmd.distributed import processes
from pdmd.run import Run
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from tests.support.forks import Process, train_together

SMALL = (
    "dtype=float32 checkpointing=false accumulate=1 generator_steps=4 batch=4 fits=1 prompt_count=4 probe_every=0 "
    "checkpoint_every=2 keep=9"
).split()
LORA = ("student=lora", "student_rank=2")
#: The second of three phases spans the boundary of the teacher.
WARM_THREE_PHASES = ("phases=3", "warm_start=1", "student_experts=false")
#: name -> method, teacher, settings. The teacher `wan`, in the folder that `start` gets, has two experts.
RUNS = {
    "mixture": ("phased", "mixture", (*SMALL, "batch=16", "pool=31", "ema=0.5", "lr=1e-4")),
    "full": ("few-step", "wan", (*SMALL, "generator_steps=2", "student=full", "fake=full")),
    "lora": ("phased", "wan", (*SMALL, *LORA, "fake=lora", "fake_rank=2", "pool=5", "checkpointing=true", "ema=0.5")),
    "half": ("few-step", "wan", (*SMALL, *LORA, "generator_steps=2", "fake=lora", "fake_rank=2", "dtype=bfloat16")),
    "half-paper": ("sgts", "wan", (*SMALL, *LORA, "generator_steps=2", "fake=full", "dtype=bfloat16", "probe_every=2")),
    "context": ("few-step", "wan", (*SMALL, "generator_steps=2", "student=full", "fake=full", "context={size}")),
    "context-lora": (
        "phased",
        "wan",
        (*SMALL, *LORA, "fake=lora", "fake_rank=2", "pool=5", "checkpointing=true", "accumulate=2", "context={size}"),
    ),
    "warm": ("phased", "wan", (*SMALL, *LORA, "fake=lora", "fake_rank=2", "pool=4", *WARM_THREE_PHASES)),
    "experts": ("sgts", "wan", (*SMALL, *LORA, "fake_experts=true", "fake=full", "student_experts=true", "ema=0.5")),
    "full-experts": ("sgts", "wan", (*SMALL, "student=full", "fake=full", "student_experts=true", "probe_every=4")),
    "sizes": ("phased", "wan", (*SMALL, *LORA, "pool=4", "generator_steps=6", "sizes=[32x32,16x48]", "image_every=3")),
    "judged": ("phased", "mixture", (*SMALL, "batch=16", "pool=16", "probe_every=1")),
    "paper": ("phased", "wan", (*SMALL, *LORA, "fake=full", "pool=0", "accumulate=2", "checkpointing=true")),
}
CUT = 3  # a run is stopped or killed after this step, the first one of the second phase


def start(folder: Path, name: str, run: str) -> Run:
    """Create the run RUNS[run] in `folder / name`."""
    method, teacher, settings = RUNS[run]
    settings = [setting.format(size=processes.world_size()) for setting in settings]
    teacher = str(folder / teacher) if teacher == "wan" else teacher
    return Run.create(folder / name, make_config(method, teacher, None, settings))


def finish(run: Run, resume: bool = False, at_cut: Callable[[], object] = lambda: None) -> None:
    """Train a run to its end, and call `at_cut` after step CUT."""

    def report(step: int, *_: object) -> None:
        if step == CUT:
            at_cut()

    train(run, prepare(run.config), resume, Reporter(report))


def two_train(folder: Path, *works: str | Callable[[Path], object]) -> tuple[str, list[str]]:
    """Train runs of RUNS, or do something else, in two processes. Returns how they ended and the lines that they
    printed."""

    def share() -> None:
        for one in works:
            one(folder) if callable(one) else finish(start(folder, f"two-{one}", one))

    def work() -> None:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # the others get it if one is killed; they end by themselves
        with (folder / "output.txt").open("w") as file, contextlib.redirect_stdout(file):
            train_together(2, share)

    ended = Process(work).end()
    return ended, (folder / "output.txt").read_text().splitlines()


def same_losses(a: Path, b: Path, within: float = 1e-5) -> None:
    """Two runs logged the same metrics, but for the time and this relative difference."""
    rows, expected = ([json.loads(x) for x in (run / "metrics.jsonl").read_text().splitlines()] for run in (a, b))
    for row, other in zip(rows, expected, strict=True):
        assert row.keys() == other.keys()
        for name in row.keys() - {"seconds"}:
            value = other[name] if isinstance(other[name], str) else pytest.approx(other[name], rel=within, abs=1e-9)
            assert row[name] == value, (name, row["step"])
