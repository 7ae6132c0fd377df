"""`pdmd bench` takes the student of a user's module, and `pdmd.bench` takes whatever the command takes."""

import json
from pathlib import Path

import numpy as np
import pytest
import torch

import pdmd
from pdmd.benchmark.results.schema import load
from pdmd.errors import UserError
from tests.support import own_modules, wording
from tests.support.two_folders import write_clips
from tests.support.wording import pattern, says

TEACHER = f"{own_modules.__file__}:clips"
SHORT = {"generator_steps": 2, "batch": 2, "fits": 1, "ema": 0, "checkpoint_every": 1, "keep": 9, "probe_every": 0}


@pytest.fixture(scope="module")
def run(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("module") / "run"
    pdmd.distill(own_modules.clips(), "sgts", out=folder, quiet=True, **SHORT)
    return folder


def names_of(results: list[Path]) -> list[str]:
    return [path.parent.name for path in results]


@pytest.mark.integration
def test_the_student_of_a_module_is_gated_from_the_command_line(run, cli, capfd, tmp_path) -> None:
    """Without --prompts, the module's own are repeated: it knows none of the suite's."""
    options = "bench", "--teacher", TEACHER, "--limit=4", "--batch-size=4", "--out=out", "--quiet"
    assert cli(*options, "--model", run, "--untrained-calls=4", "--untrained-solver=euler", "--report-only") == 0
    assert capfd.readouterr().out.startswith("motion: run against teacher: ")
    assert sorted(names_of([*tmp_path.glob("out/*/result.json")])) == ["run", "teacher", "teacher-euler-4-calls"]
    assert list(pdmd.results("out/run").prompt) == ["a", "b", "c", "a"]
    assert cli(*options, "--model", TEACHER) == 0  # the teacher alone, as a job measures its baseline
    assert cli("compare", "baseline", "out/teacher", "--accept", "--reason=first") == 0
    (tmp_path / "gates.toml").write_text("[gate.sharpness]\nmargin = 0.02\n")  # the student loses about 40 %
    assert cli("compare", "baseline", "out/teacher", "--gates=gates.toml") == 0
    assert cli("compare", "baseline", "out/run", "--gates=gates.toml") == 1
    (first_line,) = [line for line in capfd.readouterr().out.splitlines() if "run against teacher: FAILED: " in line]
    assert says(first_line, wording.KEEPS_ONLY, topic="sharpness")


def test_a_modules_student_and_its_teacher_must_be_named_together(run, refused, wan_folder) -> None:
    assert "student of your own module" in refused("bench", "--model", run, "--with-teacher")
    assert "--teacher FILE.py:" in refused("bench", "--model", run, "--teacher=sprites")
    assert "no model is named that is its student" in refused("bench", "--model", wan_folder, "--teacher", TEACHER)


def test_python_takes_the_commands_models_and_options(run, tmp_path) -> None:
    """The folder of checkpoints stood for the newest one only, and with_teacher was unknown."""
    options = {"teacher": own_modules.clips(), "with_teacher": True, "limit": 1, "json": tmp_path / "numbers.json"}
    results = pdmd.bench("motion", [run / "checkpoints"], tmp_path, quiet=True, reports=False, **options)
    assert names_of(results) == ["teacher", "run-step-000001", "run-step-000002"]
    assert list(json.loads((tmp_path / "numbers.json").read_text())) == list(map(str, results))


def test_options_change_a_flow_model_but_not_a_loaded_student(run, tmp_path) -> None:
    teacher = own_modules.clips()
    student = pdmd.load_student(run, teacher)
    options = {"prompts": ["a"], "quiet": True, "reports": False}
    results = pdmd.bench("motion", [teacher, student], tmp_path, steps=np.array([3, 2]), guidance=1, **options)
    assert names_of(results) == ["teacher-3-steps", "teacher-2-steps", "run"]
    assert [load(path).speed.network_calls for path in results] == [3, 2, 4]
    with pytest.raises(UserError, match=pattern(wording.NO_STEPS)):
        pdmd.bench("motion", [student], tmp_path, steps=3, **options)


def test_python_measures_folders_and_models_without_prompts(tmp_path) -> None:
    write_clips(tmp_path)
    assert names_of(pdmd.bench("motion", [], tmp_path / "out", media=tmp_path / "base", quiet=True)) == ["base"]
    (result,) = pdmd.bench(None, ["mixture"], tmp_path / "points", steps=2)
    assert load(result).suite == "mixture"


def test_a_function_keeps_its_callers_no_grad(tmp_path) -> None:
    """Its numpy() would fail with gradients."""
    weight = torch.ones(1, requires_grad=True)

    def make(prompt: str, seed: int) -> np.ndarray:
        return (weight * torch.rand(2, 32, 32, 3)).numpy()

    make.fps = 8
    with torch.no_grad():
        assert names_of(pdmd.bench("motion", [make], tmp_path, limit=1, quiet=True, reports=False)) == ["make"]


@pytest.mark.integration
def test_a_built_in_module_needs_no_teacher_option(tmp_path) -> None:
    pdmd.distill("pans", "sgts", out=tmp_path / "run", quiet=True, **SHORT | {"generator_steps": 1})
    options = {"with_teacher": True, "steps": 2, "limit": 1, "batch_size": 1, "quiet": True, "reports": False}
    assert names_of(pdmd.bench("motion", [tmp_path / "run"], tmp_path / "out", **options)) == ["pans", "run"]


def test_samples_that_are_no_pictures_are_refused(tmp_path) -> None:
    with pytest.raises(UserError, match=pattern(wording.NO_PICTURES)):
        pdmd.bench("diversity", [pdmd.FlowModel(own_modules.seeded(), (16,))], tmp_path)


def test_a_size_that_a_suite_cannot_measure_is_refused_before_sampling(refused) -> None:
    line = refused("bench", "--suite=diversity", "--model=sprites", "--height=32", "--width=64")
    assert says(line, wording.ONLY_AT_SIZE, height=64, width=64)
