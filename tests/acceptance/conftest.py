"""A person's machine: pdmd installed from its wheel, an empty home, and a hub that has tiny models."""

import os
import sys
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from threading import Thread

import pytest

from tests.support.hub import Hub
from tests.support.installation import AT_STARTUP
from tests.support.preloaded import preloaded_python, write_program
from tests.support.trackers import LOCAL_TRACKERS

from .manual import SHORT_CONSTANTS
from .stand_ins import MODELS
from .terminal import Terminal

#: The libraries' programs that the manual names.
PROGRAMS = "nox", "torchrun", "tensorboard"
#: What the preloaded `pdmd` does before any command.
SETUP = f"""
import pkgutil, pdmd.cli, pdmd.commands.job, pdmd.benchmark.run, pdmd.teachers.load_pipeline

for name, value in {SHORT_CONSTANTS!r}.items():
    owner, _, constant = name.rpartition(".")
    assert hasattr(pkgutil.resolve_name(owner), constant), name
    setattr(pkgutil.resolve_name(owner), constant, value)
"""


@pytest.fixture(scope="session")
def stand_in(tmp_path_factory) -> Callable[[str], Path]:
    """A function that returns the folder of a hub id's stand-in, and builds it only once."""
    return cache(lambda name: MODELS[name](tmp_path_factory.mktemp("stand-in") / "model"))


@pytest.fixture(scope="session")
def hub(stand_in) -> Iterator[Hub]:
    """A hub that publishes a stand-in when it is first asked for."""
    with Hub(lambda name: stand_in(name) if name in MODELS else None) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="session")
def programs(installed: Path) -> Path:
    """The installation's bin folder, with the libraries' programs. They start its Python, so `torchrun -m pdmd` finds
    the installed pdmd and not the checkout."""
    for name in PROGRAMS:
        script = Path(sys.executable).with_name(name).read_text()
        code = script[script.index("import ") :]  # without the lines that choose the interpreter
        (installed / name).write_text(f"#!{installed / 'python'}\n{code}")
        (installed / name).chmod(0o755)
    return installed


@pytest.fixture(scope="session")
def environment(programs: Path, hub: Hub, tmp_path_factory) -> dict[str, str]:
    """The variables of a shell. Nothing of this machine's home, caches or settings reaches it."""
    return {
        "HOME": str(tmp_path_factory.mktemp("home") / "Jo Doe"),
        "PATH": os.pathsep.join([str(programs), os.defpath]),
        "PYTHONPATH": str(AT_STARTUP),
        "TERM": "xterm-256color",
        "LANG": "C.UTF-8",
        "HF_ENDPOINT": hub.address,
        "HF_HUB_DISABLE_TELEMETRY": "1",
        "ORT_DISABLE_TELEMETRY": "1",  # some of the manual's programs import onnxruntime without pdmd
        **LOCAL_TRACKERS,
        "MLFLOW_TRACKING_URI": "mlruns",  # mlflow-skinny lacks the default store, SQLite
        "OMP_NUM_THREADS": "1",
        "CUDA_VISIBLE_DEVICES": "",
    }


@pytest.fixture(scope="session")
def preloaded(programs: Path, environment: dict[str, str]) -> Iterator[Path]:
    """The folder of a shortened `pdmd` and of a `torchrun` that need not import their libraries."""
    with preloaded_python(programs / "python", environment, SETUP) as python:
        for name in "pdmd", "torchrun":
            write_program(python.with_name(name), python, programs / name)
        yield python.parent


@pytest.fixture
def cold_terminal(environment: dict[str, str], tmp_path: Path) -> Iterator[Terminal]:
    """A terminal in an empty folder of an empty home, in which `pdmd` is the installed program.

    Every test's home has the same path, which the preloaded libraries remember. Afterwards it moves to `tmp_path`.
    """
    home = Path(environment["HOME"])
    (home / "work").mkdir(parents=True)
    yield Terminal(home / "work", environment)
    home.rename(tmp_path / home.name)


@pytest.fixture
def terminal(cold_terminal: Terminal, preloaded: Path) -> Terminal:
    """The same terminal, with the preloaded `pdmd`."""
    path = os.pathsep.join([str(preloaded), cold_terminal.environment["PATH"]])
    return Terminal(cold_terminal.folder, cold_terminal.environment | {"PATH": path})
