"""A benchmark is repeated after something has changed: the engine behind a function, or the files of a student."""

import json
import shutil
from functools import partial
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.generating import writer
from pdmd.benchmark.generating.resume import note_finished
from pdmd.benchmark.results.schema import is_teacher, load
from pdmd.media import read_video
from pdmd.sample.stopwatch import without_stalls


def picture(prompt: str, seed: int) -> np.ndarray:
    return np.random.default_rng([len(prompt), seed]).integers(0, 255, (4, 4, 3), np.uint8).repeat(8, 0).repeat(8, 1)


def test_a_function_whose_later_samples_have_changed_is_sampled_again(tmp_path) -> None:
    made, leaks = [], False

    def make(prompt, seed):
        made.append(picture(prompt, seed))
        return made[0] if leaks else made[-1]

    def distinct_samples(folder: str) -> int:
        return len({read_video(file).frames.tobytes() for file in (tmp_path / "make" / folder).glob("*.png")})

    pdmd.bench("diversity", [make], tmp_path, limit=2, seeds=4)
    leaks = True
    made.clear()
    pdmd.bench("diversity", [make], tmp_path, limit=2, seeds=4)
    assert (distinct_samples("media"), distinct_samples("earlier/outdated/media")) == (1, 8)


@pytest.mark.parametrize(
    ("seconds", "counted"),
    [([9, 9, 1, 1, 1], [1, 1, 1]), ([1, 9, 1, 1], [1, 1, 1]), ([1, 9, 1, 9, 1, 9], [1, 1, 1, 9, 9]), ([1, 2], [1, 2])],
)
def test_compiling_and_one_stall_do_not_count_as_speed(seconds, counted) -> None:
    assert without_stalls(seconds) == counted


@pytest.mark.integration
def test_a_student_that_does_not_load_is_stale_until_it_is_measured_again(cli, tmp_path) -> None:
    pdmd.distill("pans", "sgts", out=tmp_path / "run", generator_steps=1, batch=2, fits=1, probe_every=0, ema=0)
    shutil.copytree(tmp_path / "run/student", tmp_path / "fast")
    bench = "bench --suite=motion --model=fast --limit=1 --out=out".split()
    assert cli(*bench) == 0
    assert cli(*bench, "--steps=2") == 2
    assert Path("out/fast/stale.txt").exists()
    assert cli(*bench) == 0
    assert not Path("out/fast/stale.txt").exists()
    weights = Path("fast/expert_0.safetensors")
    weights.write_bytes(weights.read_bytes()[:-8] + bytes(8))
    assert cli(*bench, "--with-teacher", "--steps=2") == 2
    assert Path("out/fast/stale.txt").exists()


@pytest.mark.integration
@pytest.mark.parametrize("finished_first", [False, True])
def test_a_teacher_is_sampled_once_although_its_run_takes_its_name(cli, tmp_path, monkeypatch, finished_first) -> None:
    """Beside a checkpoint of runs/pans the teacher's folder is pans, and beside the finished student pans-teacher."""
    pdmd.distill("pans", "sgts", out=tmp_path / "runs/pans", generator_steps=1, batch=2, fits=1, probe_every=0, ema=0)
    (checkpoint,) = (tmp_path / "runs/pans/checkpoints").glob("step-*")
    models = {"pans": checkpoint, "pans-teacher": "runs/pans"}  # by the teacher's folder
    sampled, clips = [], []
    monkeypatch.setattr(writer, "note_finished", partial(note_folder, sampled))
    for folder in sorted(models, reverse=finished_first):
        assert cli("bench", f"--model={models[folder]}", "--with-teacher", "--report-only", "--limit=2", "--out=o") == 0
        result = load(Path("o", folder, "result.json"))
        assert (result.model, is_teacher(result)) == (folder, True)
        clips.append({file.name: file.read_bytes() for file in Path("o", folder, "media").iterdir()})
    assert clips[0] == clips[1]
    assert len(sampled) == 3 * 2  # the teacher, the checkpoint and the student


def note_folder(folders: list[Path], out: Path, *arguments) -> None:
    folders.append(out)
    note_finished(out, *arguments)


@pytest.mark.parametrize(("spread", "verdict"), [(0.5, "failed"), (2.0, "undecided")])
def test_a_time_that_is_mostly_stalls_does_not_fail_the_gate_on_speed(cli, tmp_path, spread, verdict) -> None:
    def fast(prompt, seed):
        return picture(prompt, seed)

    results = pdmd.bench("diversity", [picture, fast], tmp_path / "out", limit=4, seeds=2, quiet=True)
    for file, changes in zip(results, ({"batch_spread": 0}, {"batch_spread": spread}), strict=True):
        content = json.loads(file.read_text())
        content["provenance"]["speed"] |= changes | {"denoising_seconds": 1}
        file.write_text(json.dumps(content))
    (tmp_path / "gates.toml").write_text("min_speedup = 2\n[gate.sharpness]\nmargin = 0.3\n")
    outputs = "--json=a.json", "--junit=a.xml", "--markdown=a.md", "--html=a.html"
    assert cli("compare", *results, "--gates=gates.toml", *outputs) == 1
    assert json.loads(Path("a.json").read_text())["verdict"] == verdict
