"""`pdmd compare --accept` stores only what has passed, and no interruption leaves half a baseline."""

import errno
import itertools
import os
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.compare import accept as accepting
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.results.saved import locate, read_saved
from pdmd.errors import UserError
from tests.support.forks import DONE, KILLED, Process
from tests.support.moving_squares import NAMES, clips
from tests.support.panning_clips import PANNING_MODEL
from tests.support.result_folders import flow, write

BASELINE = Path("baseline")


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


def moving(name: str, share: float | np.ndarray, prompts: int = 60) -> Path:
    """A result with this share of the motion."""
    values = flow(1, prompts)
    return write(Path(name), values | {"optical_flow_dis": share * values["optical_flow_dis"]})


def files_in(folder: Path) -> dict[str, bytes]:
    return {file.relative_to(folder).as_posix(): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def state() -> dict[str, tuple[str, bytes]]:
    """The model and the values of each result in the baseline's folder, as the next reader finds them."""
    locate(BASELINE)
    results = {}
    for items in BASELINE.rglob("items.csv"):
        results[items.parent.as_posix()] = read_saved(items.parent).name, items.read_bytes()
    assert len(list(BASELINE.rglob("result.json"))) == len(results)
    return results


def reasons() -> list[str]:
    return [entry["reason"] for entry in read_saved(BASELINE).result.measured.accepted]


# What is accepted


def test_a_failed_result_needs_the_users_word(cli, capfd) -> None:
    accept(BASELINE, moving("good", 1), "first")
    before = files_in(BASELINE)
    command = "compare", BASELINE, moving("slow", 0.5), "--accept", "--reason=calmer", "--junit=gates.xml"
    assert cli(*command) == cli(*command, "--allow-undecided") == 1
    assert "add --report-only" in capfd.readouterr().err
    assert "<failure" in Path("gates.xml").read_text()
    assert files_in(BASELINE) == before
    assert cli(*command, "--report-only") == 0
    assert reasons() == ["first", "calmer"]


def test_an_undecided_result_needs_it_too(cli) -> None:
    accept(BASELINE, moving("good", 1), "a first baseline needs no verdict")
    command = "compare", BASELINE, moving("slower", np.resize([0.6, 1.1], 60)), "--accept", "--reason=second"
    assert cli(*command) == 1
    assert cli(*command, "--allow-undecided") == 0
    assert state()["baseline/first"][0] == "good"


def test_a_result_without_a_verdict_needs_it_too(cli, refused) -> None:
    accept(BASELINE, moving("good", 1), "first")
    command = "compare", BASELINE, moving("fewer", 1, prompts=20), "--accept", "--reason=other prompts"
    assert "add --report-only" in refused(*command)
    assert cli(*command, "--report-only") == 0


def test_a_stale_result_is_no_first_baseline() -> None:
    (moving("old", 1) / "stale.txt").write_text("the model crashed")
    with pytest.raises(UserError, match="the model crashed"):
        accept(BASELINE, Path("old"), "first")
    assert not BASELINE.exists()


def test_replacing_a_damaged_baseline_keeps_the_first() -> None:
    accept(BASELINE, moving("january", 1), "first")
    accept(BASELINE, moving("february", 0.9), "second")
    shutil.copy(moving("march", 0.88) / "items.csv", BASELINE)
    accept(BASELINE, Path("march"), "third", report_only=True)
    assert pdmd.compare(BASELINE, moving("april", 0.75)).verdict == "failed"


def test_a_baseline_without_its_result_file_is_not_taken_for_no_baseline() -> None:
    accept(BASELINE, moving("january", 1), "first")
    accept(BASELINE, moving("february", 0.9), "second")
    (BASELINE / "result.json").unlink()
    before = files_in(BASELINE)
    with pytest.raises(UserError, match=r"lacks its result\.json"):
        accept(BASELINE, moving("march", 0.88), "third")
    assert files_in(BASELINE) == before
    accept(BASELINE, Path("march"), "third", report_only=True)
    assert read_saved(BASELINE / "first").name == "january"
    assert before["items.csv"] in files_in(BASELINE / "earlier").values()


@pytest.mark.integration
def test_a_folder_of_clips_is_measured_like_the_baseline(cli) -> None:
    for name, speed in ("good", 4), ("same", 4), ("slow", 1):
        clips(Path(name), speed, NAMES)
    assert cli("compare", BASELINE, "good", "--accept", "--reason=first", "--flow=dis-1") == 0
    assert cli("compare", BASELINE, "slow", "--accept", "--reason=slower") == 1
    assert cli("compare", BASELINE, "same", "--accept", "--reason=second") == 0
    assert reasons() == ["first", "second"]
    assert read_saved(BASELINE).result.measured.flow_name == "dis-1"


@pytest.mark.integration
def test_the_seeds_are_not_lowered_unasked(cli, refused) -> None:
    Path("mine.py").write_text(PANNING_MODEL.format(speed=11))
    for seeds in 1, 2:
        pdmd.bench("motion", ["mine.py:make"], f"{seeds}", limit=2, seeds=seeds, flow="dis-2", without="content")
    accept(BASELINE, Path("2/mine-make"), "first")
    command = "compare", BASELINE, "1/mine-make", "--accept", "--reason=cheaper", "--report-only"
    assert "--seeds 2" in refused(*command)
    assert cli(*command, "--other-noise") == 0


@pytest.mark.integration
@pytest.mark.parametrize("baseline", ["baseline", "../../baseline"])
def test_a_baseline_names_no_folder_of_the_machine_and_no_token(baseline: str, tmp_path, monkeypatch) -> None:
    home = tmp_path / "telltale"
    clips(home / "project/clips", 4, NAMES)
    (home / "project/clips/broken.mp4").write_text("no video")
    (home / "mine.py").write_text("def level(sample): return sample.frames.mean()")
    monkeypatch.chdir(home / "project")
    monkeypatch.setattr(sys, "argv", [str(home / "job.py"), "--token", "hf_telltale"])
    settings = {"media": home / "project/clips", "metrics": f"{home / 'mine.py'}:level", "quiet": True}
    (result,) = pdmd.bench("motion", [], home / "out", **settings)
    for reason in "first", "second", "third":
        accept(Path(baseline).resolve(), result, reason, report_only=True)
    assert [name for name, content in files_in(Path(baseline)).items() if b"telltale" in content] == []


# Interruptions


@pytest.fixture(params=[0.88, 0.4], ids=["the first baseline stays", "it is reset"])
def accept_march(request) -> Callable[[], object]:
    """A function that accepts a third result. `stored` has the baseline before that."""
    accept(Path("stored"), moving("january", 1), "first")
    accept(Path("stored"), moving("february", 0.9), "second")
    march = moving("march", request.param)
    return lambda: accept(BASELINE, march, "third", report_only=True)


def restore() -> None:
    shutil.rmtree(BASELINE, ignore_errors=True)
    shutil.copytree("stored", BASELINE)


def before_and_after(work: Callable[[], object]) -> list[object]:
    restore()
    before = state()
    work()
    return [before, state()]


@pytest.mark.fault
def test_a_kill_at_any_step_leaves_the_old_or_the_new_baseline(accept_march) -> None:
    before, after = before_and_after(accept_march)
    seen = []
    for step in itertools.count():
        restore()
        if Process(accept_march, fatal=step).end() != KILLED:
            break
        seen.append(state())
        if seen[-1] == before:
            accept_march()
            assert not list(BASELINE.rglob(".*"))
        assert state() == after
    assert before in seen
    assert after in seen


@pytest.mark.fault
def test_a_full_disk_at_any_step_leaves_the_old_or_the_new_baseline(accept_march, monkeypatch) -> None:
    before, after = before_and_after(accept_march)

    def failing_from(step: int, calls: itertools.count, function: Callable) -> Callable:
        def call(*arguments, **options):
            if next(calls) >= step:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            return function(*arguments, **options)

        return call

    for step in itertools.count(1):  # the first call only finds that the folder exists
        restore()
        calls = itertools.count()
        try:
            with monkeypatch.context() as patch:
                for name in "fsync", "mkdir", "rename", "replace":
                    patch.setattr(os, name, failing_from(step, calls, getattr(os, name)))
                accept_march()
        except UserError:
            assert state() in (before, after)
        else:
            break
    assert step > 10


@pytest.mark.fault
def test_two_acceptances_at_once_take_turns(monkeypatch) -> None:
    """The pause lets both read the same baseline, unless they lock it."""
    accept(BASELINE, moving("january", 1), "first")
    plan = accepting._plan_for_first
    monkeypatch.setattr(accepting, "_plan_for_first", lambda *arguments: time.sleep(0.5) or plan(*arguments))
    results = moving("one", 0.99), moving("two", 0.98)
    processes = [Process(lambda result=result: accept(BASELINE, result, result.name)) for result in results]
    assert [process.end() for process in processes] == [DONE, DONE]
    assert sorted(reasons()) == ["first", "one", "two"]
    assert sorted(name for name, _ in state().values()) == ["january", "one", "two"]
