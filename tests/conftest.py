"""Fixtures for all tests. Imports pdmd first, because torchvision needs it. That import also turns off ONNX Runtime's
telemetry, here and in the processes that a test starts."""

import functools
import gc
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import typer.main

from pdmd.io.libraries.requirements import FEATURES, LibraryError, unmet
from pdmd.io.startup._allocator import reuse_freed_memory
from tests.support import installation, sandbox
from tests.support.preloaded import preloaded_python
from tests.support.trackers import LOCAL_TRACKERS

# pytest shows the values in a failed assertion only in the modules that it rewrites.
WITH_ASSERTIONS = "against_paper github_action html_pages joint_reports parallel_runs stand_in_network stock_outputs"
for helpers in WITH_ASSERTIONS.split():
    pytest.register_assert_rewrite(f"tests.support.{helpers}")

collect_ignore = ["acceptance"] if sys.platform == "win32" else []  # they need a pseudo-terminal
#: The new objects after which garbage is collected. Building even a tiny pipeline exceeds Python's 700 many times.
YOUNG_OBJECTS = 20_000


def pytest_configure():
    """Hide the machine's GPUs, also from the processes that a test starts, so that all machines run the same code. CUDA
    reads the variable when it is first asked, which a test module's imports may do."""
    os.environ["CUDA_VISIBLE_DEVICES"] = ""
    os.environ |= LOCAL_TRACKERS
    os.environ.pop("COLUMNS", None)  # which would narrow the tables that tests read from a pipe
    reuse_freed_memory()  # as the program does
    gc.set_threshold(YOUNG_OBJECTS)


@pytest.fixture(autouse=True, scope="session")
def cache(tmp_path_factory):
    """The cache is a temporary folder, so that no test writes into the user's home."""
    with pytest.MonkeyPatch.context() as patch:
        folder = tmp_path_factory.mktemp("cache")
        patch.setenv("PDMD_CACHE", str(folder))
        yield folder


@pytest.fixture(autouse=True, scope="session")
def offline():
    """No test asks the Hugging Face Hub for anything, neither here nor in a process that it starts."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HF_HUB_OFFLINE", "1")
        patch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
        yield


@pytest.fixture(autouse=True, scope="session")
def no_weights_of_the_user(tmp_path_factory):
    """The caches of weights are empty, whatever this machine has, also for the processes that a test starts."""
    with pytest.MonkeyPatch.context() as patch:
        empty = str(tmp_path_factory.mktemp("caches"))
        patch.setenv("TORCH_HOME", empty)
        patch.setenv("HF_HUB_CACHE", empty)
        patch.setattr("huggingface_hub.constants.HF_HUB_CACHE", empty)
        yield


@pytest.fixture(autouse=True, scope="session")
def no_usual_networks():
    """Samples that a test makes are judged without the networks that a real model gets unasked, also in the processes
    that a test starts. So no such network is downloaded, and none is missed. Yields the real list."""
    from pdmd.benchmark.features import weights

    usual = weights.USUAL
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(weights, "USUAL", frozenset())
        patch.setenv("PYTHONPATH", str(installation.AT_STARTUP), prepend=os.pathsep)
        yield usual


@pytest.fixture
def usual_networks(no_usual_networks, monkeypatch) -> None:
    """The commands in this process choose their networks as they do for users."""
    monkeypatch.setattr("pdmd.benchmark.features.weights.USUAL", no_usual_networks)


@pytest.fixture(autouse=True, scope="session")
def shared_parser():
    """typer builds the parser of each command only once, and not again each time that a test runs the command."""
    build, parsers = typer.main.get_command, {}

    def get_command(app: typer.Typer):
        commands = tuple(app.registered_commands)  # pdmd copies its app for each call
        if commands not in parsers:
            parsers[commands] = build(app)
        return parsers[commands]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(typer.main, "get_command", get_command)
        yield


@pytest.fixture(autouse=True, scope="session")
def no_waiting():
    """A command in this process does not watch the machine's load for a tenth of a second, and does not wait for the
    disk, which only a power cut would show."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("pdmd.io.console.command.LOAD", Path(os.devnull))
        patch.setattr(os, "fsync", os.fstat)  # it still needs an open file
        yield


def pytest_collection():
    """Imports create a million objects and hardly any garbage."""
    gc.disable()


def pytest_collection_finish():
    gc.freeze()
    gc.enable()


@pytest.fixture(autouse=True, scope="module")
def frozen_imports():
    """What earlier files have imported stays. So pdmd's own collections, one for each model, need not search it."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    """Skip a test whose feature is refused because a library is older than the tested one, as in `nox -s lowest`."""
    try:
        return (yield)
    except LibraryError as error:
        if any(map(unmet, FEATURES)):
            pytest.skip(str(error))
        raise


def pytest_sessionfinish(session):
    """With PDMD_NO_SKIPS, a skipped test fails the session. It is for machines that should have everything."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if os.environ.get("PDMD_NO_SKIPS") and reporter and reporter.stats.get("skipped"):
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


def pytest_terminal_summary(terminalreporter):
    """List which tests with trained weights ran: a log should show that they were not skipped."""
    for outcome in "passed", "skipped":
        reports = [report for report in terminalreporter.stats.get(outcome, []) if "trained_weights" in report.keywords]
        if reports:
            terminalreporter.write_line(f"tests with trained weights, {len(reports)} {outcome}:")
        for name in sorted(report.nodeid.partition("::")[2] for report in reports):
            terminalreporter.write_line(f"  {name}")


@pytest.fixture(scope="session")
def tiny(tmp_path_factory) -> Callable[[str], Path]:
    """A function that returns the folder of a tiny pipeline by its name in `tiny_pipelines.MODELS`, and builds it only
    once. Its samples are wider than high. Tests must not change it."""
    from tests.support import tiny_pipelines

    @functools.cache
    def folder(name: str) -> Path:
        return tiny_pipelines.MODELS[name](tmp_path_factory.mktemp("teacher") / name, **tiny_pipelines.size_of(name))

    return folder


@pytest.fixture(scope="session")
def wan_folder(tiny) -> Path:
    """A tiny Wan2.1 pipeline."""
    return tiny("wan2.1")


@pytest.fixture(scope="session")
def wheel(tmp_path_factory) -> Path:
    """pdmd's wheel."""
    return installation.build_wheel(tmp_path_factory.mktemp("build"))


@pytest.fixture(scope="session")
def installed(wheel: Path, tmp_path_factory) -> Path:
    """The bin folder of an environment outside the checkout, into which the wheel was installed."""
    return installation.install(wheel, tmp_path_factory.mktemp("installed"))


@pytest.fixture(scope="session")
def warm_python() -> Iterator[Path]:
    """A `python` that need not import the libraries, if this system can fork them."""
    if sys.platform != "linux":
        yield Path(sys.executable)
        return
    with preloaded_python(Path(sys.executable), os.environ) as python:
        yield python


@pytest.fixture
def cli(tmp_path, monkeypatch) -> Callable[..., int]:
    """A function that runs the command line in the test's folder and returns the exit code."""
    from pdmd.__main__ import main

    def run(*words: object) -> int:
        monkeypatch.chdir(tmp_path)
        monkeypatch.setattr("sys.argv", ["pdmd", *map(str, words)])
        with pytest.raises(SystemExit) as stop:
            main()
        return int(stop.value.code or 0)

    return run


#: How the lines begin that a command may print before it refuses.
BEFORE_ERRORS = "warning: ", "note: ", "sampling ", "LoRA "


@pytest.fixture
def refused(tmp_path, cli, capfd) -> Callable[..., str]:
    """A function that runs a command which must fail with one line besides any warnings, exit code 2 and no new
    files. Only `compare` may delete anything: the earlier pages of its pair. Returns the line."""

    def run(*words: object) -> str:
        before = set(tmp_path.rglob("*"))
        capfd.readouterr()
        code = cli(*words)
        out, err = capfd.readouterr()
        assert code == 2, out + err
        line, *more = [line for line in err.splitlines() if not line.startswith(BEFORE_ERRORS)]
        assert not more, err
        assert line.startswith("pdmd: ")
        after = set(tmp_path.rglob("*"))
        assert after <= before
        for deleted in before - after:
            assert "compare" in words
            assert deleted.match("compare*.html")
        return line

    return run


@pytest.fixture
def nothing_outside(tmp_path, cache):
    """`sandbox.refused_or_read` fails if an input writes outside the test's folder and the cache. The folder above is
    compared too, because a path like "../x" leads there."""
    before = sandbox.listed(tmp_path.parent)
    sandbox.folders[:] = [tmp_path.resolve(), cache.resolve()]
    yield
    sandbox.folders.clear()
    assert sandbox.listed(tmp_path.parent) == before


@pytest.fixture
def small_disk(tmp_path):
    """A disk of 64 MB, in memory. Skips the test if this process may not mount one."""
    folder = tmp_path / "disk"
    folder.mkdir()
    try:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", folder], check=True, capture_output=True)
    except OSError, subprocess.CalledProcessError:
        pytest.skip("this process may not mount a disk; run it as root")
    yield folder
    subprocess.run(["umount", "-l", folder], check=True)
