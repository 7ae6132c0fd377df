"""What earlier versions stored opens whole, and gives the numbers and pictures that it gave then.

Each release's archive has a small sample of every kind, made by store.py. Two commits called themselves 0.4.0; its
sample is that of the first, 8c2a168.
"""

import csv
import dataclasses
import json
import re
import xml.etree.ElementTree as ElementTree
from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import load_file

import pdmd
from pdmd.benchmark.running.first_frames import attach
from pdmd.benchmark.suites import SUITES, load_prompts
from pdmd.config import Config, make_config
from pdmd.media import read_video
from pdmd.teachers.sources.run_layout import newest_checkpoint
from tests.released.archives import ARCHIVES, unpack
from tests.released.store import counting_trainer, module_teacher

pytestmark = pytest.mark.integration

HERE = Path(__file__).parent

WITH_A_UNET = ARCHIVES[2:]  # from version 0.3.0 on
WITH_A_MODULE = ARCHIVES[4:]  # from version 0.5.0 on
WITH_PANS = ARCHIVES[5:]  # from version 0.6.0 on
WITH_A_SUBCLASS = ARCHIVES[7:]  # from version 0.8.0 on
WITH_AN_EARLY_STOP = ARCHIVES[9:]  # from version 0.10.0 on


@pytest.fixture(params=ARCHIVES, ids=lambda path: path.stem)
def stored(request, tmp_path) -> Path:
    """A folder with a version's samples."""
    unpack(request.param, tmp_path)
    adapters = tmp_path / "lora" / "student.json"
    student = content(adapters)
    student["lora"]["base"] = str(tmp_path / "teacher")  # it was stored with its path on another machine
    adapters.write_text(json.dumps(student))
    adapters.with_name("SHA256SUMS").unlink()
    return tmp_path


def content(path: Path) -> dict:
    return json.loads(path.read_text())


def as_stored(config: Config) -> dict:
    """The settings as JSON has them, with lists for tuples."""
    return json.loads(json.dumps(dataclasses.asdict(config)))


def assert_same_numbers(now: Path, then: Path) -> None:
    """A newer result has all metrics of the older one, with the same values. It may have more."""
    values = [{m["name"]: m["value"] for m in content(path / "result.json")["metrics"]} for path in (now, then)]
    assert {name: values[0][name] for name in values[1]} == pytest.approx(values[1], abs=1e-3)


def test_a_run_continues_to_the_same_student(stored, cli):
    assert cli("train", "--resume", "--out", "run") == 0
    experts = sorted(stored.glob("lora/expert_?.safetensors"))
    assert experts
    for path in experts:
        now, then = load_file(stored / "run" / "student" / path.name), load_file(path)
        assert now.keys() == then.keys()
        assert all(np.allclose(now[name], then[name], atol=1e-4) for name in then)
    assert content(stored / "lora/student.json").keys() <= content(stored / "run/student/student.json").keys()
    then, *_, now = map(json.loads, (stored / "run/metrics.jsonl").read_text().splitlines())
    assert then.keys() <= now.keys()


def test_a_checkpoint_is_a_model(stored, cli):
    """The run is unfinished, but its first expert is."""
    assert cli("export", "run", "now", "--format=lora") == 2
    assert cli("export", newest_checkpoint(stored / "run"), "now", "--format=lora") == 0
    now, then = (load_file(stored / folder / "expert_1.safetensors") for folder in ("now", "lora"))
    assert now.keys() == then.keys()
    assert all(np.array_equal(now[name], then[name]) for name in then)


@pytest.mark.parametrize("model", ["student", "lora", "mixture-student"])
def test_a_student_draws_the_same_picture(stored, cli, model):
    prompt = () if model == "mixture-student" else ("--prompt", "a red circle", "--frames", "1")
    assert cli("sample", model, *prompt, "--seed", "3", "--out", "now.png") == 0
    now, then = (read_video(stored / name).frames.astype(float) for name in ("now.png", f"{model}.png"))
    assert np.abs(now - then).mean() < 1  # of 255 levels


def test_a_recipe_means_the_same(stored, monkeypatch):
    """Up to 0.17.0, these recipes replaced the teacher's, so they need the settings that the changelog says to copy."""
    page = (HERE.parents[1] / "CHANGELOG.md").read_text(encoding="utf-8")
    (step,) = re.findall(r"^- A recipe file always builds on .*(?:\n  .*)*", page, re.MULTILINE)
    monkeypatch.chdir(stored)
    record = content(Path("run/config.json"))
    then, copied = record["config"], []
    if record.get("version", 1) == 1:
        copied = [f"{key}={then[key]}".lower() for key in re.findall(r"`(\w+)`", step) if key in then]
    config = as_stored(make_config(teacher="teacher", recipe=Path("recipe.toml"), overrides=copied))
    assert {key: config[key] for key in then} == then


def test_a_comparison_comes_to_the_same_numbers(stored, cli):
    """Programs read the JSON and the JUnit file, so nothing in them may be missing."""
    files = ("--gates", "gates.toml", "--json", "now.json", "--junit", "now.xml")
    assert cli("compare", "baseline/sprites", "result/sprites", *files) == 1
    now, then = content(stored / "now.json"), content(stored / "comparison.json")
    # All four prompts lose accuracy. The stored gates file also gets today's default gates, such as on steadiness.
    assert [line.partition(":")[0] for line in now["failures"]] in (["fidelity"], ["fidelity", "steadiness_dis"])
    assert then.keys() <= now.keys()
    changes = {change["metric"]: change for change in now["changes"]}
    for change in then["changes"]:
        for key in "old", "new", "change", "verdict":
            assert changes[change["metric"]][key] == pytest.approx(change[key])
        assert change.keys() <= changes[change["metric"]].keys()
    cases = [
        {case.get("name") for case in ElementTree.parse(stored / name).iter("testcase")}
        for name in ("now.xml", "comparison.xml")
    ]
    assert cases[0] >= cases[1]


def test_media_measure_the_same_again(stored, cli):
    assert cli("bench", "--suite", "motion", "--quiet", "--out", "again", "--media", "result/sprites") == 0
    (again,) = (path.parent for path in stored.glob("again/*/result.json"))
    assert content(stored / "result/sprites/result.json").keys() <= content(again / "result.json").keys()
    assert_same_numbers(again, stored / "result/sprites")
    with (again / "items.csv").open() as new, (stored / "result" / "sprites" / "items.csv").open() as old:
        assert set(next(csv.reader(old))) <= set(next(csv.reader(new)))


def test_results_make_a_report_and_a_baseline(stored, cli):
    assert cli("report", "baseline/sprites", "result/sprites", "--out", "motion") == 0
    assert cli("report", "diversity/sprites", "--out", "diversity") == 0
    assert cli("compare", "diversity/sprites", "diversity/sprites") == 0
    assert cli("compare", "baseline/sprites", "result/sprites", "--accept", "--reason", "a test", "--report-only") == 0


def test_first_frames_are_used(stored):
    prompts = load_prompts(SUITES["motion-i2v"], "sprites", limit=2)
    frames = [prompt.first_frame for prompt in attach(prompts, stored / "first-frames").prompts]
    assert [frame.path.suffix for frame in frames if frame] == [".png", ".png"]


@pytest.mark.parametrize("stored", WITH_A_UNET, indirect=True, ids=lambda path: path.stem)
def test_the_run_of_a_unet_draws_the_same_picture_and_continues(stored, cli):
    assert cli("sample", "unet-run", "--seed", "3", "--out", "now.png") == 0
    now, then = (read_video(stored / name).frames.astype(float) for name in ("now.png", "unet-run.png"))
    assert np.abs(now - then).mean() < 1  # of 255 levels
    assert cli("train", "--resume", "--out", "unet-run", "--set", "generator_steps=3") == 0
    assert (stored / "unet-run/student-000002").is_dir()


@pytest.mark.parametrize("stored", WITH_A_MODULE, indirect=True, ids=lambda path: path.stem)
def test_the_run_of_a_module_draws_the_same_picture_and_continues(stored):
    now = pdmd.load_student(stored / "module-run", module_teacher()).generate([""], [3])[0].astype(float)
    assert np.abs(now - read_video(stored / "module-run.png").frames).mean() < 1  # of 255 levels
    pdmd.distill(module_teacher(), out=stored / "module-run", generator_steps=3, quiet=True)
    assert (stored / "module-run/student-000002").is_dir()


@pytest.mark.parametrize("stored", WITH_A_SUBCLASS, indirect=True, ids=lambda path: path.stem)
def test_the_run_of_a_subclass_continues_with_its_state(stored):
    # Up to 0.19.0, a run recorded only the checksum of the whole store.py, which has changed since.
    trainer = {"trainer": counting_trainer(), "accept_edited_trainer": True}
    pdmd.distill(module_teacher(), out=stored / "subclass-run", generator_steps=3, quiet=True, **trainer)
    row = json.loads((stored / "subclass-run/metrics.jsonl").read_text().splitlines()[-1])
    assert (row["count"], row["lr"]) == pytest.approx((3, 0.1 / 6))


@pytest.mark.parametrize("stored", WITH_PANS, indirect=True, ids=lambda path: path.stem)
def test_a_student_of_pans_draws_the_same_picture(stored):
    """Its folder has no code, so this fails if the built-in teacher or its decoder changes."""
    now = pdmd.load_student(stored / "pans-run").generate(["dunes"], [3])[0, :1].astype(float)
    assert np.abs(now - read_video(stored / "pans-run.png").frames).mean() < 1  # of 255 levels


@pytest.mark.parametrize("stored", WITH_AN_EARLY_STOP, indirect=True, ids=lambda path: path.stem)
def test_a_result_that_stopped_early_keeps_its_round(stored, cli, capsys):
    assert cli("compare", stored / "early/pans", stored / "early/pans-run") == 1
    assert "FAILED after 16 of 20 prompts" in capsys.readouterr().out


def test_a_lora_student_gets_todays_files_for_comfyui(stored, cli):
    assert cli("export", "lora", "now", "--format=lora") == 0
    nodes = content(stored / "now/comfyui.json").values()
    sigmas = [node["inputs"]["sigmas"].split(",") for node in nodes if node["class_type"] == "ManualSigmas"]
    first_levels = [float(sigma) for levels in sigmas for sigma in levels[:-1]]
    assert first_levels == pytest.approx(content(stored / "lora/student.json")["grid"][:-1])
    assert (stored / "now/expert_1_comfyui.safetensors").is_file()
