"""The advice of `pdmd bench` and `pdmd compare` can be followed: provoke a message, and do what it says."""

import json
import re
import shlex
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from safetensors.torch import save_file

import pdmd
from pdmd.benchmark.features import weights, weights_file
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.suites import DIVERSITY, MOTION
from pdmd.errors import UserError
from pdmd.media import read_video, write_png, write_video
from pdmd.sample import Guided
from tests.support.advice import remedy
from tests.support.hub import serving
from tests.support.own_modules import images
from tests.support.short_settings import FOUR_UPDATE_RUN, TINY_OPTIONS
from tests.support.two_folders import write_clips

ONE_CLIP = "bench", "--suite", "motion", "--limit", "1", "--model"


@pytest.fixture
def measured(cli, tmp_path) -> None:
    """Clips in base/ and student/, and their results in bench/motion."""
    write_clips(tmp_path)
    assert cli("compare", "base", "student") == 0


@pytest.mark.parametrize("folder", ["bench/motion", "bench"])
def test_a_folder_of_results_names_them(measured, cli, refused, folder):
    for accept in (), ("--accept", "--reason", "better"):
        assert refused("compare", folder, "bench/motion/student", *accept).endswith(
            "name one of them: bench/motion/base, bench/motion/student"
        )
    assert "only results such as base" in refused("bench", "--media", "bench/motion", "--out", "again")
    assert cli("compare", "bench/motion/base", "bench/motion/student") == 0


def test_results_among_clips_do_not_hide_the_clips(measured, cli, tmp_path):
    (tmp_path / "bench").rename(tmp_path / "base/bench")
    assert cli("compare", "base", "student") == 0


def test_accept_hides_no_clips(measured, cli, refused):
    """A result that was accepted into base/ would stand for these clips from then on."""
    accept = "--accept", "--reason", "better"
    assert "base has samples" in refused("compare", "base", "bench/motion/student", *accept)
    assert cli("compare", "bench/motion/base", "bench/motion/student", *accept) == 0


@pytest.mark.integration
def test_remedies_follow_the_students_run(cli, refused, wan_folder, tmp_path):
    settings = "--method", "sgts", "--set", "guidance=1"
    assert cli("train", "--teacher", wan_folder, *TINY_OPTIONS, *settings, "--out", "run") == 0
    assert "run is a model, and has no image; measure it with pdmd bench --model" in refused("compare", "run", "run")
    assert cli(*ONE_CLIP, "run") == 0
    student = load(tmp_path / "bench/motion/run/result.json")
    assert "use --method phased in place of sgts" in remedy("optical_flow_dis", student)
    assert remedy("garish", student) == "the samples are burnt (untested; docs/symptoms.md)"  # it had no guidance
    assert "half the lr" in remedy("flicker", student)
    best = shutil.copytree("run/student", Path("run/best-000001"))
    (best / "probe.json").write_text('{"step": 1, "gap": 0.1}')
    for failure in "optical_flow_dis", "flicker":
        assert f"take the earlier student {best} (" in remedy(failure, student)
    assert cli(*ONE_CLIP, best) == 0
    (of_best,) = tmp_path.glob("bench/motion/*best-000001/result.json")
    assert "best-000001" not in remedy("optical_flow_dis", load(of_best))
    assert "use --method phased, since sgts" in remedy("lpips", student)

    (tmp_path / "run").rename(tmp_path / "first")
    assert "--" not in remedy("optical_flow_dis", student)
    assert "guidance" not in remedy("twin", replace(student, suite="unconditional"))
    assert cli("train", "--teacher", wan_folder, *TINY_OPTIONS, "--method", "trajectory", "--out", "run") == 0
    assert remedy("optical_flow_dis", student).endswith("use --method phased in place of trajectory (docs/symptoms.md)")
    assert "alike: train with a lower guidance than 3" in remedy("lpips", student)


@pytest.mark.integration
def test_remedies_are_those_that_the_evidence_supports(cli, wan_folder, tmp_path):
    """docs/symptoms.md has the same remedies, and links their reports."""
    assert cli("train", "--teacher", wan_folder, *TINY_OPTIONS, "--method=phased", "--out", "run") == 0
    assert cli(*ONE_CLIP, "run") == 0
    student = load(tmp_path / "bench/motion/run/result.json")
    config_file = tmp_path / "run/config.json"

    def advice(metric: str, **settings: object) -> str:
        record = json.loads(config_file.read_text())
        record["config"] |= settings
        config_file.write_text(json.dumps(record))
        return remedy(metric, student)

    assert "a higher time shift" in advice("optical_flow_dis", shift=5, t_shift=5)
    assert "shift" not in advice("optical_flow_dis", shift=10, t_shift=10)
    assert "weight=normalised" not in advice("lpips")
    assert "alike: train with --set weight=normalised" in advice("lpips", weight="paper")
    assert "weight=normalised" not in advice("lpips", method="path")
    assert "try --method phased in place of path" in advice("kernel_distance")

    checkpoints = tmp_path / "run/checkpoints"
    shutil.rmtree(checkpoints)
    for name in "step-000350", "step-000360":  # what a default run of Wan keeps
        (checkpoints / name).mkdir(parents=True)
    assert "checkpoint" not in advice("flicker")
    (checkpoints / "step-000300").mkdir()
    assert "take an earlier checkpoint" in advice("flicker")
    assert advice("flicker").endswith("(untested; docs/symptoms.md)")
    assert "lr" not in advice("noisy")  # the page raises it only for a student that has hardly moved
    assert "take an earlier checkpoint" in advice("optical_flow_dis", method="sgts")
    assert "checkpoint" not in advice("flicker", method="phased", generator_steps=360, early_steps=300)


@pytest.mark.integration
def test_a_lack_of_memory_halves_the_batch_and_then_asks_for_smaller_samples(cli, capfd, wan_folder, monkeypatch):
    flow, command = Guided._euler_steps, (*ONE_CLIP, wan_folder, "--scheduler", "euler")

    def with_little_memory(model: Guided, x: torch.Tensor, *others: object) -> torch.Tensor:
        if len(x) > 1 or model.size != (16, 16):
            raise torch.OutOfMemoryError("CUDA out of memory.")
        return flow(model, x, *others)

    monkeypatch.setattr(Guided, "_euler_steps", with_little_memory)
    options = ["--batch-size", "3"]
    assert cli(*command, *options) == 2
    options = capfd.readouterr().err.partition("repeat the command with ")[2].split()
    assert options == ["--batch-size", "1"]
    assert cli(*command, *options) == 2
    assert "one sample at a time; free some memory, or lower --height and --width" in capfd.readouterr().err
    assert cli(*command, *options, "--height", "16", "--width", "16") == 0


def test_a_lack_of_memory_for_the_metrics_keeps_the_samples(renderer, tmp_path, monkeypatch):
    """A smaller --batch-size would not help, and would generate all samples again."""

    def full(*_: object) -> None:
        raise torch.OutOfMemoryError("CUDA out of memory.")

    request = Request(MOTION, [renderer], tmp_path, limit=1, quiet=True, reports=False)
    with monkeypatch.context() as patch:
        patch.setattr("pdmd.benchmark.run.score", full)
        with pytest.raises(UserError, match="during: measuring; free some memory and repeat the command"):
            run_suite(request)
    renderer.asked.clear()
    assert (len(run_suite(request)), renderer.asked) == (1, [])


def test_nobody_is_told_to_correct_the_files_that_pdmd_made(renderer, tmp_path, monkeypatch):
    generate = renderer.generate
    monkeypatch.setattr(renderer, "generate", lambda *arguments: generate(*arguments)[:, :, :32, :32])
    with pytest.raises(UserError, match=r"64, 64.*; check the model and the size of its samples"):
        run_suite(Request(DIVERSITY, [renderer], tmp_path, limit=1, quiet=True))


def test_damaged_weights_in_the_hubs_cache_are_replaced(cli, tmp_path):
    """Deleting only the link in the snapshot would bring the damaged blob back."""
    (tmp_path / "published").mkdir()
    save_file({"a": torch.arange(100.0)}, tmp_path / "published/model.safetensors")
    with serving(tmp_path / "cache", lambda _: tmp_path / "published"):
        file = weights.download("dinov2")
        file.write_bytes(file.read_bytes()[:-1])
        with pytest.raises(UserError, match="is damaged") as error:
            weights_file.read(file, "dinov2")
        ((damaged, command),) = re.findall("delete (.*) and fetch it again: pdmd (.*)", str(error.value))
        Path(damaged).unlink()
        assert cli(*shlex.split(command)) == 0
    assert torch.equal(weights_file.read(file, "dinov2").tensors["a"], torch.arange(100.0))


def test_a_blind_vote_on_sets_is_told_to_leave_out_as_sets(cli, refused, tmp_path):
    write_clips(tmp_path)
    for file in (tmp_path / "student").iterdir():
        write_video(file, 255 - read_video(file).frames, 8)
    vote = "compare", "base", "student", "--blind", "vote.html"
    assert re.search("--blind, .* need; leave out --as sets$", refused(*vote, "--as", "sets"))
    assert cli(*vote, "--report-only") == 0
    (tmp_path / "a.npz").touch()
    assert refused("compare", "a.npz", *vote[2:]).endswith("need; give two folders of pairs")


@pytest.mark.integration
def test_checkpoints_are_called_models(cli, refused, tmp_path):
    write_clips(tmp_path)
    assert cli(*FOUR_UPDATE_RUN.split(), "--set", "checkpoint_every=2") == 0
    for folder in "run/checkpoints", "run/checkpoints/step-000002":
        assert refused("compare", "base", folder).endswith("has no video; measure it with pdmd bench --model")
    assert cli("bench", "--model", folder) == 0


def test_the_help_of_compare_ties_the_votes_to_their_page(cli, capfd):
    assert cli("compare", "--help") == 0
    text = " ".join(capfd.readouterr().out.split())
    assert re.search("Write a page for a blind vote.* votes from that page", text)


@pytest.mark.integration
def test_a_teacher_of_one_step_has_no_undistilled_baseline(cli, capsys):
    """Fewer NFE cannot be chosen, so the advice is to do without."""
    words = "bench", "--model", "sprites", "--steps", "1", "--limit", "1", "--quiet"
    assert cli(*words, "--with-untrained") == 2
    assert "takes one step already; leave it out" in capsys.readouterr().err
    assert cli(*words) == 0


def test_a_first_baseline_may_lie_beside_pictures_clips_and_other_baselines(measured, cli, tmp_path):
    """Version 0.4.0 wrote it there, and 0.5.0 refused the folder."""
    accept = "bench/motion/base", "--accept", "--reason", "first"
    assert cli("compare", "baseline/nightly", *accept) == 0
    assert cli("compare", "baseline", *accept) == 0
    write_video(tmp_path / "shown/cat.mp4", read_video(tmp_path / "base/cat.mp4").frames, 8)
    write_png(tmp_path / "shown/look.png", read_video(tmp_path / "base/cat.mp4").frames[0])
    assert cli("compare", "shown", *accept) == 0
    for baseline in "baseline", "baseline/nightly", "shown":
        assert (tmp_path / baseline / "result.json").is_file()
        assert cli("compare", baseline, "bench/motion/student") == 0


@pytest.mark.parametrize(("shift", "t_shift", "advised"), [(1, 1, 5), (5, 1, 5), (5, 5, 10)])
def test_a_slow_phased_student_is_first_told_to_raise_both_shifts(tmp_path, shift, t_shift, advised):
    settings = dict(shift=shift, t_shift=t_shift, generator_steps=2, batch=2, ema=0, probe_every=0, quiet=True)
    model = pdmd.distill(images(), "phased", out=tmp_path / "run", **settings)
    baseline = load(Path(__file__).parents[2] / "reports/baselines/pans/result.json")
    student = replace(baseline, generation={**baseline.generation, "model": model.identity})
    assert f"--set shift={advised} --set t_shift={advised}" in remedy("optical_flow_dis", student)
