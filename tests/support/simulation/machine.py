"""A simulated machine with one or several GPUs, which runs whole commands with the real FSDP.

It joins the simulated card, the stand-in kernels and a process group. Up to MOST_REAL_PROCESSES GPUs each get a real
process, so values and checkpoints are right. With more GPUs, only the first process exists. Its memory is then that of
a large run, but its values mean nothing.

Each command runs in forked processes, so it leaves nothing behind in the test's process.
"""

import os
import pickle
import signal
import socket
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack, redirect_stderr, redirect_stdout, suppress
from dataclasses import dataclass
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest import mock

from pdmd.__main__ import main
from pdmd.teachers import load_pipeline
from pdmd.train import preparation
from tests.support.forks import DONE, Process
from tests.support.simulation.card import Card, card
from tests.support.simulation.kernels import stand_in_kernels
from tests.support.simulation.processes import fake_processes, without_nccl

MOST_REAL_PROCESSES = 2
#: Seconds after which processes are taken to wait for each other for ever.
DEADLOCK = 900


@dataclass(frozen=True)
class Outcome:
    """What a command did, in all its processes together.

    code           the highest exit code
    output         what it printed
    loading_peak   the most bytes on any card until a training had loaded and sharded its teacher
    kernels        the stand-in kernels that ran
    loaded_model   whether it read the weights of a pipeline
    """

    code: int
    output: str
    loading_peak: int
    kernels: frozenset[str]
    loaded_model: bool


@dataclass(frozen=True)
class Machine:
    """A machine with this many `gpus`, each with `size` bytes."""

    gpus: int = 1
    size: float = 1e10

    def run(self, *words: object) -> Outcome:
        """Run `pdmd WORDS` in the current folder, as torchrun would start it on each GPU."""
        ranks = range(self.gpus if self.gpus <= MOST_REAL_PROCESSES else 1)
        port = _free_port()
        with tempfile.TemporaryDirectory() as folder:
            files = [Path(folder, str(rank)) for rank in ranks]
            processes = [Process(partial(self._run_as, rank, port, words, files[rank])) for rank in ranks]
            ends = [process.end() for process in processes]
            assert set(ends) == {DONE}, f"the processes of {words} hung or were killed: {ends}"
            outcomes, modules = zip(*(pickle.loads(file.read_bytes()) for file in files), strict=True)
        _import_for_later_forks(modules[0])
        return _together(outcomes)

    def _run_as(self, rank: int, port: int, words: Sequence[object], outcome_file: Path) -> None:
        """Run the command in this forked process, and write its Outcome and its modules' names into a file."""
        signal.alarm(DEADLOCK)
        sys.argv = ["pdmd", *map(str, words)]
        with ExitStack() as stack:
            screen = stack.enter_context(tempfile.TemporaryFile("w+", encoding="utf-8"))
            stack.enter_context(redirect_stdout(screen))
            stack.enter_context(redirect_stderr(screen))
            loading = stack.enter_context(
                mock.patch.object(load_pipeline, "_load_pipeline", wraps=load_pipeline._load_pipeline)
            )
            kernels = stack.enter_context(stand_in_kernels())
            gpu = stack.enter_context(card(self.size, rank, self.gpus))
            loading_peaks = _note_peak_after_loading(stack, gpu)
            self._connect(stack, rank, port)
            code = 0
            try:
                main()
            except SystemExit as stop:
                code = int(stop.code or 0)
            screen.seek(0)
            outcome = Outcome(code, screen.read(), max(loading_peaks, default=0), frozenset(kernels), loading.called)
            outcome_file.write_bytes(pickle.dumps((outcome, list(sys.modules))))

    def _connect(self, stack: ExitStack, rank: int, port: int) -> None:
        """Make this process one of the machine's processes."""
        if self.gpus > MOST_REAL_PROCESSES:
            stack.enter_context(fake_processes(self.gpus))
        elif self.gpus > 1:
            stack.enter_context(without_nccl())
            os.environ |= {"RANK": str(rank), "LOCAL_RANK": str(rank)}
            os.environ |= {"WORLD_SIZE": str(self.gpus), "LOCAL_WORLD_SIZE": str(self.gpus)}
            os.environ |= {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port)}


def _note_peak_after_loading(stack: ExitStack, gpu: Card) -> list[int]:
    """Return a list that gets the card's peak so far, when a training has loaded what it trains on."""
    peaks, prepare = [], preparation.prepare

    def prepare_and_note(*args: Any, **kwargs: Any) -> Any:
        task = prepare(*args, **kwargs)
        peaks.append(gpu.peak)
        return task

    stack.enter_context(mock.patch.object(preparation, "prepare", prepare_and_note))
    return peaks


def _import_for_later_forks(modules: Sequence[str]) -> None:
    """pdmd imports many libraries only when it needs them, which would take each fork seconds again."""
    for name in modules:
        if name not in sys.modules:
            with suppress(ImportError):  # such as a user's file, which was loaded by its path
                import_module(name)


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def _together(outcomes: Sequence[Outcome]) -> Outcome:
    return Outcome(
        max(outcome.code for outcome in outcomes),
        "".join(outcome.output for outcome in outcomes),
        max(outcome.loading_peak for outcome in outcomes),
        frozenset().union(*(outcome.kernels for outcome in outcomes)),
        any(outcome.loaded_model for outcome in outcomes),
    )
