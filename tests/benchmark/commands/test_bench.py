"""What `pdmd bench` answers: how much faster a student is than its own teacher, and what it keeps."""

import json
import re
import shutil
from dataclasses import asdict, replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch

from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.generating.shard import ALONE
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.running import timed
from pdmd.benchmark.samples.speed import Speed, read_speed, speedup
from pdmd.benchmark.suites import MOTION, load_prompts
from pdmd.io.console.progress import no_progress
from pdmd.sample import load_model, stopwatch
from tests.support import tiny_pipelines, wording
from tests.support.random_students import write_fine_tune
from tests.support.wording import says

SHORT = [f"--set={x}" for x in ("batch=2", "fits=1", "pool=2", "prompt_count=4", "probe_every=0", "generator_steps=2")]
TEACHER = Speed(80, 8.0, 0.5, 1.5, 16, 8, "a GPU", "bfloat16", "today", "0" * 64)
STUDENT = replace(TEACHER, network_calls=4, denoising_seconds=0.5)


def result_of(folder: Path, name: str, suite: str = "motion"):
    return load(folder / "bench" / suite / name / "result.json")


def test_the_speedup_in_words() -> None:
    assert str(speedup(TEACHER, STUDENT)) == "20 times fewer NFE, 16 times as fast (4 with text encoder and decoder)"
    assert str(speedup(STUDENT, STUDENT)) == "as many NFE, 1 times as fast"
    assert str(speedup(STUDENT, TEACHER)).startswith("20 times as many NFE, 0.062 times as fast")
    assert "(times are not compared: " in str(speedup(TEACHER, replace(STUDENT, hardware="a CPU")))
    assert str(STUDENT) == "4 NFE and 2.5 s a sample"
    assert speedup(TEACHER, None) is None


@pytest.mark.parametrize("other", [{"hardware": "a CPU"}, {"dtype": "float32"}, {"batch_size": 1}])
def test_times_under_other_conditions_are_not_compared(other) -> None:
    faster = speedup(TEACHER, replace(STUDENT, **other))
    assert (faster.network_calls, faster.denoising) == (20, None)
    assert replace(STUDENT, **other).conditions in faster.problem
    assert TEACHER.conditions in faster.problem
    assert faster.problem in str(faster)


def test_a_damaged_record_is_no_speed() -> None:
    assert read_speed(asdict(TEACHER) | {"from a newer version": 1}) == TEACHER
    for damage in {"denoising_seconds": 0}, {"network_calls": "many"}, {"decoder_seconds": float("nan")}:
        assert read_speed(asdict(TEACHER) | damage) is None


@pytest.mark.integration
@pytest.mark.parametrize("family", tiny_pipelines.FAMILIES)
def test_the_stated_network_calls_are_those_that_are_made(tiny, family) -> None:
    model, rows = load_model(str(tiny(family)), steps=5, scheduler="euler"), []
    for net in model.teacher.experts:
        net.register_forward_pre_hook(lambda net, arguments: rows.append(len(arguments[0])))
    prompts = ["a red circle", "a cross"]
    model.generate(prompts, [0, 1], images=tiny_pipelines.images(prompts) if model.first_frames else None)
    assert sum(rows) == 2 * model.network_calls


@pytest.mark.integration
def test_the_parts_are_timed_apart_after_a_warm_up_and_never_from_the_cache(wan_folder, tmp_path, monkeypatch) -> None:
    """The clock only moves when a network runs, and the first call of each takes far longer."""
    model, clock, seen = load_model(str(wan_folder), steps=3, scheduler="euler"), [0.0], set()
    monkeypatch.setattr(stopwatch.time, "perf_counter", lambda: clock[0])

    def takes(method: str, seconds: float) -> None:
        original = getattr(model.teacher, method)

        def slow(*arguments):
            clock[0] += seconds if method in seen else 1000
            seen.add(method)
            return original(*arguments)

        monkeypatch.setattr(model.teacher, method, slow)

    takes("embed", 0.25)
    takes("guided", 2)
    takes("decode", 1)
    generation = Generation(MOTION, load_prompts(MOTION, "sprites", limit=4), model, batch_size=2)
    first = timed.generate_and_time(generation, tmp_path, no_progress, ALONE)
    assert (first.network_calls, first.samples, first.denoising_seconds, first.decoder_seconds) == (6, 4, 3, 0.5)
    assert 0.125 <= first.text_encoder_seconds <= 0.25  # the negative prompt is encoded, too
    again = timed.generate_and_time(generation, tmp_path, no_progress, ALONE, first)
    assert (again.samples, again.denoising_seconds) == (2, 3)

    slow, before = replace(first, denoising_seconds=600.0), clock[0]
    assert timed.generate_and_time(generation, tmp_path, no_progress, ALONE, slow) == slow
    assert clock[0] == before
    elsewhere = replace(slow, hardware="another GPU")
    assert timed.generate_and_time(generation, tmp_path, no_progress, ALONE, elsewhere).denoising_seconds == 3


def test_the_stopwatch_notices_a_busy_machine(monkeypatch) -> None:
    """Two batches need a second of the CPU each, and the second batch waits two more seconds for it."""
    wall, cpu = iter([0, 1, 1, 4]), iter([0, 1, 1, 2])
    monkeypatch.setattr(stopwatch, "time", SimpleNamespace(perf_counter=wall.__next__, thread_time=cpu.__next__))
    watch = stopwatch.Stopwatch(torch.device("cpu"))
    for _ in range(2):
        with watch.timing(stopwatch.DENOISING, 4):
            pass
    assert watch.waiting_share() == 0.5
    assert watch.batch_spread() == pytest.approx(2**0.5 / 2)


@pytest.fixture
def run(cli, wan_folder, tmp_path, capfd) -> Path:
    """A student of a fine-tune, with a guidance and a negative prompt of its own."""
    shutil.copytree(wan_folder, tmp_path / "base")
    (file,) = write_fine_tune(tmp_path / "base", tmp_path / "mine")
    own = f"teacher_lora={file}", "teacher_lora_strength=0.5", "guidance=2.5", "negative_prompt=blurred"
    assert cli("train", "--teacher", "base", "--out", "run", *SHORT, *(f"--set={setting}" for setting in own)) == 0
    printed = capfd.readouterr().out
    assert "pdmd bench --suite motion --model run --with-teacher" in printed
    assert "version" not in printed
    return tmp_path / "run"


@pytest.mark.integration
def test_the_teacher_is_the_one_of_the_training_and_every_report_begins_with_the_answer(run, cli, capfd) -> None:
    home = run.parent
    assert cli("bench", "--model", "run", "--limit", 4) == 0
    alone = capfd.readouterr().out
    speed = result_of(home, "run").speed
    assert speed.network_calls == 4
    assert f"motion: run: {speed}" in alone
    assert float(says(alone, wording.TEACHER_TIME)["seconds"]) >= 0

    assert cli("bench", "--model", "run", "--with-teacher", "--report-only", "--steps=6", "--limit=4", "--quiet") == 0
    printed = capfd.readouterr().out
    teacher = result_of(home, "base").generation["model"]
    assert (teacher["guidance"], teacher["negative_prompt"], teacher["fine_tune"]["strength"]) == (2.5, "blurred", 0.5)
    faster = speedup(result_of(home, "base").speed, result_of(home, "run").speed)
    assert faster.network_calls == 3
    assert printed.startswith("motion: run against base: passed")
    assert "add --with-teacher" not in printed
    assert (home / "bench/motion/report.md").read_text().startswith("## motion: run against base: passed")
    page = re.sub("<[^>]+>", "", (home / "bench/motion/report.html").read_text().partition("<h1>")[2])
    assert re.match("run against .*: passed", page)


@pytest.mark.long
def test_a_student_that_has_left_its_run_finds_its_teacher_or_says_what_is_missing(run, cli, refused) -> None:
    home = run.parent
    assert cli("export", "run", "shared") == 0
    command = "bench", "--model", "shared", "--with-teacher", "--report-only", "--steps", 2, "--limit", 2, "--quiet"
    assert "cannot find expert_1.safetensors, the fine-tune" in refused(*command)
    shutil.copy(home / "mine" / "expert_1.safetensors", home)
    (home / "base").rename(home / "moved")
    assert "cannot find the folder base" in refused(*command)
    (home / "moved").rename(home / "base")

    settings = json.loads((home / "base/pdmd.json").read_text())
    (home / "base/pdmd.json").write_text(json.dumps(settings | {"width": 2 * settings["width"], "guidance": 9}))
    assert cli(*command) == 0
    student, teacher = result_of(home, "shared"), result_of(home, "base")
    assert teacher.generation["model"]["guidance"] == 2.5
    assert teacher.metric("optical_flow_dis").details["size"] == student.metric("optical_flow_dis").details["size"]


@pytest.mark.integration
def test_a_teacher_that_has_changed_is_refused(run, refused) -> None:
    from safetensors.torch import load_file, save_file

    file = run.parent / "mine" / "expert_1.safetensors"
    save_file({name: torch.zeros_like(x) for name, x in load_file(file).items()}, file)
    assert "is not what run was distilled from" in refused("bench", "--model", "run", "--with-teacher")
    assert "--with-teacher needs a student" in refused("bench", "--model", "base", "--with-teacher")


@pytest.mark.long
def test_time_is_a_gate_only_if_a_gates_file_asks(run, cli, capfd) -> None:
    home = run.parent
    assert cli("bench", "--model", "run", "--with-teacher", "--report-only", "--steps=2", "--limit=4", "--quiet") == 0

    def verdict(student: Speed | None, gates: str) -> tuple[int, dict]:
        for name, speed in ("base", TEACHER), ("run", student):
            path = home / "bench/motion" / name / "result.json"
            content = json.loads(path.read_text())
            content["provenance"]["speed"] = speed and asdict(speed)
            path.write_text(json.dumps(content))
        (home / "gates.toml").write_text(f'extends = "none"\n{gates}\n[gate.sharpness]\nmargin = 0.9\n')
        files = "--gates=gates.toml", "--json=c.json", "--junit=c.xml", "--html=c.html", "--markdown=c.md"
        code = cli("compare", "bench/motion/base", "bench/motion/run", *files)
        return code, json.loads((home / "c.json").read_text())

    code, comparison = verdict(replace(STUDENT, denoising_seconds=100.0), "")
    assert (code, comparison["speedup"]["denoising"]) == (0, 0.08)
    assert verdict(STUDENT, "min_speedup = 15")[0] == 0
    code, comparison = verdict(STUDENT, "min_speedup = 17")
    assert code == 1
    assert comparison["failures"][0].startswith(f"speed: {speedup(TEACHER, STUDENT)}")
    assert 'name="speed"' in (home / "c.xml").read_text()
    for untimed in None, replace(STUDENT, hardware="a CPU"):
        code, comparison = verdict(untimed, "min_speedup = 2")
        assert code == 1
        assert says(comparison["failures"][0], wording.CANNOT_BE_JUDGED)
