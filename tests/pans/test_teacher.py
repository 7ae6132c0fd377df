"""`pans` is a FlowModel, but works by its name wherever a built-in pipeline does."""

import json
import shutil

import pytest
import torch

import pdmd
from pdmd.domains.pans_world import grammar, reader, teacher, world
from pdmd.sample import load_model
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.find import find_model
from tests.support.older_results import as_of_0_18

SHORT = ("--set", "generator_steps=4", "--set", "batch=4", "--set", "checkpoint_every=1", "--set", "ema=0")
TRUE_SPEED = (1 - world.STILL_SHARE) * world.TOP_SPEED / 2


def test_the_teacher_moves_as_its_world_does_and_shows_its_prompt():
    model, prompts = load_model("pans"), teacher.load().prompts
    speed, blur = world.speed_and_blur(model.latents(prompts * 2, range(2 * len(prompts))))
    assert float(speed.mean()) == pytest.approx(TRUE_SPEED, rel=0.15)
    assert float(blur.mean()) < 0.07
    asked = [f"{prompt}, starting west" for prompt in prompts[::24]]
    shown = [reader.read(clip).factors for clip in model.generate(asked, range(len(asked)))]
    for factors, prompt in zip(shown, asked, strict=True):
        assert grammar.parse(prompt).items() <= factors.items()
    assert teacher.WEIGHTS.stat().st_size < 3e6


@pytest.mark.long
def test_a_run_is_resumed_sampled_measured_and_compared_by_its_folder_alone(cli, tmp_path, capfd):
    assert cli("train", "--teacher", "pans", "--method", "sgts", "--set", "probe_every=0", *SHORT) == 0
    assert "pdmd bench --suite motion --model runs/pans-sgts --with-teacher" in capfd.readouterr().out
    assert cli("train", "--resume", "--out", "runs/pans-sgts", "--set", "generator_steps=6") == 0
    checkpoint = "runs/pans-sgts/checkpoints/step-000005"
    assert cli("sample", checkpoint, "--prompt", grammar.EXAMPLE, "--out", "clip.mp4") == 0
    assert cli("train", "--teacher", "pans", "--set", f"start_from={checkpoint}", "--set", "probe_every=0", *SHORT) == 0
    models = "--model", "runs/pans-sgts", "--model", "runs/pans-phased"
    assert (
        cli(
            "bench",
            "--suite",
            "all",
            *models,
            "--with-teacher",
            "--with-untrained",
            "--report-only",
            "--limit=4",
            "--out=b",
        )
        == 0
    )
    result = json.loads((tmp_path / "b/motion/pans/result.json").read_text())
    assert result["generation"]["prompts"]["file"] == "pans/motion.jsonl"
    assert cli("compare", "b/motion/pans", "b/motion/pans-sgts") == 1
    assert "motion: pans-sgts against pans: undecided" in capfd.readouterr().out
    assert len(pdmd.load_student(tmp_path / "runs/pans-phased").experts) == 2


@pytest.mark.integration
def test_its_diversity_is_that_of_clips_and_of_the_camera_s_three_factors(tmp_path):
    """It cannot make single images, so it needs no --clips."""
    (result,) = pdmd.bench("diversity", ["pans"], tmp_path, limit=2, steps=[4], quiet=True)
    metrics = {metric["name"]: metric for metric in json.loads(result.read_text())["metrics"]}
    assert list(metrics["factor_diversity"]["details"]["by_factor"]) == ["heading", "direction", "speed"]
    assert metrics["fidelity"]["estimator"] == "pdmd.pans.reader"
    assert metrics["factor_diversity"]["estimator"] != "pdmd.pans.reader"  # pdmd 0.11 counted only the heading


@pytest.mark.integration
def test_a_score_of_the_heading_alone_is_not_reused_and_is_measured_again_for_a_comparison(tmp_path, monkeypatch):
    """pdmd 0.11 has left such scores in people's caches and baselines."""
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    with monkeypatch.context() as earlier:
        earlier.setattr("pdmd.domains.pans.PansReader.choices_name", "pdmd.pans.reader")
        earlier.setattr("pdmd.domains.pans_world.reader.MOTION_FACTORS", {})
        (old,) = pdmd.bench("diversity", ["pans"], tmp_path / "old", limit=2, steps=[4], quiet=True)
    (new,) = pdmd.bench("diversity", ["pans"], tmp_path / "new", limit=2, steps=[4], quiet=True)
    metrics = {metric["name"]: metric for metric in json.loads(new.read_text())["metrics"]}
    assert list(metrics["factor_diversity"]["details"]["by_factor"]) == ["heading", "direction", "speed"]

    (tmp_path / "gates.toml").write_text("[gate.factor_diversity]\nmargin = 0.12")
    stored = json.loads(old.read_text())
    del as_of_0_18(stored)["statistics"]  # as in any result of its time
    old.write_text(json.dumps(stored))
    (other,) = pdmd.bench("diversity", ["pans"], tmp_path / "other", limit=2, steps=[3], quiet=True)
    comparison = pdmd.compare(old, other, gates=tmp_path / "gates.toml", quiet=True)
    (change,) = (change for change in comparison.changes if change.metric == "factor_diversity")
    assert change.base == pytest.approx(metrics["factor_diversity"]["value"])


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        ("bench --suite camera --model pans", "no prompts for 'pans'"),
        ("bench --suite motion-i2v --model pans", "such as the built-in --model sprites-i2v"),
        ("sample pans --prompt dog", "does not know the word 'dog'"),
        ("train --teacher pans --dry-run", "pans needs no GPU"),
        ("train --teacher pans --student lora", "takes no LoRA"),
    ],
)
def test_what_makes_no_sense_for_it_is_refused_before_any_sampling(refused, command, problem):
    assert problem in refused(*command.split())


def test_a_users_model_that_is_called_pans_is_still_found(tmp_path, monkeypatch):
    """Earlier releases took this name for a folder. A folder without a model does not hide the built-in teacher."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "pans").mkdir()
    assert find_model("pans").module
    shutil.copytree(SHIPPED["sprites"], tmp_path / "pans", dirs_exist_ok=True)
    assert find_model("pans").folder.resolve() == tmp_path.resolve() / "pans"


@pytest.mark.parametrize("file", ["pdmd.json", "unet/config.json"])
def test_another_trainers_checkpoint_folder_is_a_model(tmp_path, file):
    folder = tmp_path / "checkpoints/step-000500"
    (folder / file).parent.mkdir(parents=True)
    (folder / file).write_text(
        json.dumps({"base": "sprites"} if file == "pdmd.json" else {"_class_name": "UNet2DModel"})
    )
    assert find_model(str(folder)).checkpoint is None


@pytest.mark.long
def test_the_program_in_the_repository_trains_such_a_teacher():
    """Another processor rounds differently, so the weights themselves differ."""
    model = load_model(teacher.flow_model(teacher.train()))
    with torch.no_grad():
        speed, blur = world.speed_and_blur(model.latents([grammar.EXAMPLE], range(1000)))
    assert float(speed.mean()) == pytest.approx(TRUE_SPEED, rel=0.15)
    assert float(blur.mean()) < 0.07


@pytest.mark.integration
def test_a_built_in_model_has_one_line_of_settings(cli, capfd):
    assert cli("bench", "--suite", "motion", "--model", "pans", "--limit", "1") == 0
    printed = capfd.readouterr()
    assert "\npans: Euler, 40 steps, guidance 3, shift 1, 64 x 64\n" in printed.out
    assert "timesteps" not in printed.out + printed.err
