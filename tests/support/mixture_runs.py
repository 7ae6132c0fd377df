"""Trains short runs of the mixture teacher, and reads their students."""

import signal
from pathlib import Path

import pytest

from pdmd.config import make_config
from pdmd.errors import Interrupted
from pdmd.run import Run
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.students.trained import find_trained

SHORT = ("generator_steps=12", "batch=16", "pool=32", "checkpoint_every=4", "probe_every=5", "keep=9", "prompt_count=8")
CHECKPOINT_EACH_STEP = "batch=8 pool=16 fits=1 probe_every=0 ema=0.5 checkpoint_every=1 keep=99".split()


def run_once(folder: Path, *overrides: str, method: str = "phased", stop_at: int | None = None) -> Run:
    run = Run.create(folder, make_config(method, "mixture", None, (*SHORT, *overrides)))

    def report(step: int, total: int, stage: int, row: dict) -> None:
        if step == stop_at:
            signal.raise_signal(signal.SIGTERM)

    if stop_at is None:
        train(run, prepare(run.config), False, Reporter(report))
    else:
        with pytest.raises(Interrupted):
            train(run, prepare(run.config), False, Reporter(report))
    return run


def weights(run: Run) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in sorted(run.student.glob("*.safetensors"))}


def trained(folder: Path, method: str, *settings: str) -> Path:
    run = Run.create(folder, make_config(method, "mixture", None, (*CHECKPOINT_EACH_STEP, *settings)))
    train(run, prepare(run.config), False, Reporter())
    return folder


def student_in(run: Path, step: int) -> Path:
    return find_trained(str(run / "checkpoints" / f"step-{step:06d}")).folder
