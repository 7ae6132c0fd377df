"""A model that leaves the CPU alone makes its next sample while the last one is written, and nothing else changes."""

import os
import time
from collections.abc import Callable
from dataclasses import replace
from itertools import count
from pathlib import Path
from threading import Event

import numpy as np
import pytest
import torch

from pdmd.benchmark.generate import generate
from pdmd.benchmark.generating import writer
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.generating.shard import ALONE
from pdmd.benchmark.running.timed import generate_and_time
from pdmd.benchmark.samples.manifest import read_manifest
from pdmd.benchmark.suites import get_suite, load_prompts
from pdmd.errors import UserError
from pdmd.io.console.progress import no_progress
from pdmd.media import LOSSLESS, read_video
from pdmd.sample.foreign.function_model import of_function
from pdmd.teachers import Compute
from tests.support.folder_contents import contents
from tests.support.forks import DONE, KILLED, Process

SUITE, SAMPLES = get_suite("motion"), 4
TIMEOUT = 60  # seconds; only a failing test waits this long


def clip_of(seed: int) -> np.ndarray:
    return np.random.default_rng(seed).integers(0, 256, (3, 16, 16, 3), np.uint8)


def generation_of(on_call: Callable[[int], object] = lambda number: None) -> Generation:
    """That of a function which draws each clip into the same array. Its calls count from 0, after the warm-up."""
    buffer, numbers = clip_of(0), count(-1)

    def make(prompt: str, seed: int) -> np.ndarray:
        buffer[:] = clip_of(seed)
        on_call(next(numbers))
        return buffer

    make.fps = 8
    prompts = load_prompts(SUITE, "open")
    prompts = replace(prompts, prompts=prompts.prompts[:SAMPLES])
    return Generation(SUITE, prompts, of_function(make, Compute()), batch_size=1, codec=LOSSLESS)


def before_each_write(monkeypatch, action: Callable[[int], object]) -> None:
    write, numbers = writer.write_video, count()

    def write_later(*arguments) -> None:
        action(next(numbers))
        write(*arguments)

    monkeypatch.setattr(writer, "write_video", write_later)


@pytest.fixture
def idle_cpu(monkeypatch) -> None:
    """The function seems to wait for a server."""
    monkeypatch.setattr(time, "process_time", lambda: 0.0)


def in_lockstep(monkeypatch, on_call: Callable[[int], object] = lambda number: None) -> Generation:
    """A generation in which a sample is written only once the function has drawn the next one."""
    drawn = [Event() for _ in range(SAMPLES)]

    def draw(number: int) -> None:
        if number >= 0:
            drawn[number].set()
        on_call(number)

    def wait_for_next_call(number: int) -> None:
        assert number == SAMPLES - 1 or drawn[number + 1].wait(TIMEOUT), "the model waits for the writer"

    before_each_write(monkeypatch, wait_for_next_call)
    return generation_of(draw)


def test_a_function_that_reuses_its_array_runs_ahead_and_corrupts_nothing(idle_cpu, tmp_path, monkeypatch) -> None:
    samples = generate(in_lockstep(monkeypatch), tmp_path)
    assert len(samples) == SAMPLES
    for sample in samples:
        assert np.array_equal(read_video(tmp_path / sample.file).frames, clip_of(sample.seed))


def test_the_pixels_that_a_program_gets_from_such_a_function_are_its_own() -> None:
    model = generation_of().model
    first, _ = model.generate(["a cat"], [1]), model.generate(["a cat"], [2])
    assert np.array_equal(first[0], clip_of(1))


def test_a_model_on_a_gpu_runs_ahead_although_waiting_keeps_its_thread_busy(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(time, "process_time", time.perf_counter)
    generation = in_lockstep(monkeypatch)
    generation.model.device = torch.device("cuda")
    assert len(generate(generation, tmp_path)) == SAMPLES


@pytest.mark.parametrize(("cpu_clock", "most_unwritten"), [(lambda: 0.0, 1), (time.perf_counter, 0)])
def test_the_queue_is_short_and_a_function_on_the_cpu_has_none(cpu_clock, most_unwritten, tmp_path, monkeypatch):
    """The queue holds whole clips in memory, and an encoder beside the function would falsify its speed."""
    monkeypatch.setattr(time, "process_time", cpu_clock)
    before_each_write(monkeypatch, lambda number: time.sleep(0.02))
    unwritten = []
    generate(generation_of(lambda number: unwritten.append(number - len([*tmp_path.glob("media/m*")]))), tmp_path)
    assert max(unwritten) <= most_unwritten


def test_waiting_for_the_writer_is_no_part_of_the_recorded_speed(idle_cpu, tmp_path, monkeypatch) -> None:
    """On a clock of the test's own, a call takes 3 s, and each file takes 100 s more."""
    clock, wait = [0.0], writer.SampleWriter._wait

    def advance(seconds: float) -> None:
        clock[0] += seconds

    monkeypatch.setattr(time, "perf_counter", lambda: clock[0])
    monkeypatch.setattr(writer.SampleWriter, "_wait", lambda self: (wait(self), advance(100)))
    speed = generate_and_time(generation_of(lambda number: advance(3)), tmp_path, no_progress, ALONE)
    assert (speed.seconds, speed.samples) == (3, SAMPLES)


@pytest.mark.parametrize("failing", [1, SAMPLES - 1])
def test_a_failed_write_ends_the_run_with_its_cause(failing, idle_cpu, tmp_path, monkeypatch, capsys) -> None:
    def fill_disk(number: int) -> None:
        if number == failing:
            raise OSError(28, "No space left on device")

    calls = []
    before_each_write(monkeypatch, fill_disk)
    with pytest.raises(UserError, match=r"cannot write .*\.mkv: No space left on device"):
        generate(generation_of(calls.append), tmp_path)
    assert max(calls) <= failing + 1
    assert len(read_manifest(tmp_path / "manifest-0.jsonl")) == len(list((tmp_path / "media").iterdir())) == failing
    assert not capsys.readouterr().err


def test_if_the_function_fails_too_both_causes_are_named(idle_cpu, tmp_path, monkeypatch, capsys) -> None:
    def fill_disk(number: int) -> None:
        raise OSError(28, "No space left on device")

    before_each_write(monkeypatch, fill_disk)
    with pytest.raises(UserError, match="division by zero"):
        generate(generation_of(lambda number: 1 / (number - 1)), tmp_path)
    assert "No space left on device" in capsys.readouterr().err


def test_ctrl_c_saves_the_queued_sample_and_the_run_continues(idle_cpu, tmp_path, monkeypatch) -> None:
    def interrupt(number: int) -> None:
        if number == 2:
            raise KeyboardInterrupt

    out = tmp_path / "interrupted"
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        generate(in_lockstep(patch, interrupt), out)
    assert len(read_manifest(out / "manifest-0.jsonl")) == len(list((out / "media").iterdir())) == 2
    generate(generation_of(), out)
    generate(generation_of(), tmp_path / "whole")
    assert contents(out) == contents(tmp_path / "whole")


def test_a_kill_during_a_write_leaves_only_whole_files_and_the_run_continues(idle_cpu, tmp_path) -> None:
    whole = Process(lambda: generate(generation_of(), tmp_path / "whole"))
    assert whole.end() == DONE
    expected = contents(tmp_path / "whole")
    for fatal in range(whole.changes // 2, whole.changes // 2 + 6):  # before each step of one sample's write
        out = tmp_path / str(fatal)
        assert Process(lambda out=out: generate(generation_of(), out), fatal).end() == KILLED
        for file in out.glob("media/[!.]*"):
            assert file.read_bytes() == expected[f"media/{file.name}"]
        generate(generation_of(), out)
        assert contents(out) == expected


def test_a_sample_s_identity_has_the_autocast_of_the_model_s_thread(idle_cpu, tmp_path) -> None:
    generation = generation_of()
    with torch.autocast("cpu"):
        samples = generate(generation, tmp_path)
        assert [sample.identity for sample in samples] == [generation.identity(*row) for row in generation.samples()]


def test_a_function_may_work_in_another_directory(idle_cpu, tmp_path, monkeypatch) -> None:
    """The first sample is written while the second call is there."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "engine").mkdir()
    moved, written = Event(), Event()

    def work_elsewhere(number: int) -> None:
        if number == 1:
            os.chdir("engine")
            moved.set()
            written.wait(TIMEOUT)
            os.chdir(tmp_path)

    note = writer.note_finished
    before_each_write(monkeypatch, lambda number: moved.wait(TIMEOUT))
    monkeypatch.setattr(writer, "note_finished", lambda *arguments: (note(*arguments), written.set()))
    assert len(generate(generation_of(work_elsewhere), Path("out"))) == SAMPLES
    assert not any((tmp_path / "engine").iterdir())
