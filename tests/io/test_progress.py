"""The progress bars show how many are done and how long the rest takes."""

import io
from types import SimpleNamespace

import pytest
from rich.cells import cell_len
from rich.console import Console
from rich.progress import Progress

from pdmd.io.console.progress import LogBars, TerminalBars, add_bar, add_joint_bar, progress_bars


@pytest.fixture
def clock() -> SimpleNamespace:
    """Seconds that pass when a test says so."""
    return SimpleNamespace(now=0.0)


@pytest.fixture
def bars(clock) -> Progress:
    return Progress(*progress_bars().columns, get_time=lambda: clock.now, console=Console(file=io.StringIO(), width=80))


def line(bars: Progress) -> str:
    """The bar as a window of 80 columns shows it."""
    with bars.console.capture() as shown:
        bars.console.print(bars.get_renderable())
    (text,) = shown.get().splitlines()
    return text


def test_a_window_of_80_columns_shows_the_count_and_the_time(bars, clock) -> None:
    update = add_bar(bars, "measuring clips of a-student-with-a-very-long-name, and-another-one")
    update(0, 220)
    assert line(bars).endswith(" 0/220 -:--:--")
    clock.now = 30
    update(2.5, 220)
    assert line(bars).startswith("measuring clips")
    assert line(bars).endswith(" 2/220 0:43:30")


@pytest.mark.parametrize("model", ["Wan2.1-T2V-1.3B-Diffusers-mine", "万相视频模型" * 5])
def test_the_bars_of_a_sweep_can_be_told_apart(bars, model) -> None:
    add_bar(bars, f"{model}-strength-0.5-4-steps: samples")(0, 220)
    assert line(bars).startswith(model[:6])
    assert "0.5-4-steps: samples " in line(bars)
    assert cell_len(line(bars)) <= 80


def test_what_was_there_before_does_not_shorten_the_time_left(bars, clock) -> None:
    base, student = add_joint_bar(bars, "measuring", [100, 100])
    base(90, 100)  # known from an earlier run
    clock.now = 10
    base(100, 100)
    assert line(bars).endswith("100/200 0:01:40")
    student(20, 50)  # counts prompts of two images each
    clock.now = 20
    student(25, 50)
    assert line(bars).endswith("150/200 0:00:50")


def test_a_log_has_a_line_at_once_and_now_and_then(clock, monkeypatch) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")
    log = io.StringIO()
    bars = LogBars(console=Console(file=log, force_terminal=False, width=20), get_time=lambda: clock.now)
    with bars:
        update = add_bar(bars, "sprites: clips that have a long name")
        for done in range(1001):
            update(done, 1000)
            clock.now += 1
        update(1000, 1000)
    lines = log.getvalue().splitlines()
    assert len({*lines}) == len(lines)
    assert lines[:2] == [f"sprites: clips that have a long name {n}" for n in ("0/1000", "10/1000, 0:16:30 left")]
    assert lines[-1] == "sprites: clips that have a long name 1000/1000, 0:00:00 left"
    assert 20 < len(lines) < 60


def test_metrics_stand_below_their_bar_and_other_bars_need_none(clock) -> None:
    """A training has one bar with losses, and shows further bars while it samples."""
    console = Console(file=io.StringIO(), width=80)
    bars = TerminalBars(*progress_bars().columns, get_time=lambda: clock.now, console=console)
    bars.update(bars.add_task("phase 1, step", total=320), completed=30, metrics=["critic 0.5", "validation: good"])
    (finished,), (running,) = add_joint_bar(bars, "finished", [2]), add_joint_bar(bars, "running", [2])
    finished(2, 2)
    running(1, 2)
    with console.capture() as shown:
        console.print(bars.get_renderable())
    sampling, training, *metrics = shown.get().splitlines()
    assert sampling.startswith("running ")
    assert training.startswith("phase 1, step ━━")
    assert metrics == ["  critic 0.5", "  validation: good"]


def test_a_log_has_the_metrics_in_its_lines(clock) -> None:
    log = io.StringIO()
    bars = LogBars(console=Console(file=log, force_terminal=False), get_time=lambda: clock.now)
    bars.update(bars.add_task("step", total=4), completed=4, metrics=["critic 0.5", "validation: good"])
    assert log.getvalue() == "step 4/4, 0:00:00 left, critic 0.5, validation: good\n"
