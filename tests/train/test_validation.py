"""The validation metrics, and what a run does with them: it warns, and keeps the best student."""

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from pdmd.commands.training.progress import _metric_lines
from pdmd.config import make_config
from pdmd.distributed.processes import RowSplit
from pdmd.errors import UserError
from pdmd.run import Run
from pdmd.sample import guided_flow, load_model
from pdmd.teachers import load_teacher
from pdmd.teachers.sources.run_layout import PROBE_FILE
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.validating.validation import FIRST_CHECK, GuidanceProgress
from pdmd.train.validating.validation_metrics import (
    CLEAR_MOTION,
    FLICKER,
    MOTION_IN,
    ValidationMetrics,
    colour_and_contrast,
    pixel_motion,
    standard_error,
)
from pdmd.train.validating.validation_set import EXTRA_PROMPTS, ValidationSet
from tests.support.mixture_runs import weights

TEACHER = ValidationMetrics(1.0, 0.5, 0.3, 0.2, None)
SETTINGS = "generator_steps=8 batch=8 pool=16 probe_every=2 checkpoint_every=2 prompt_count=8 ema=0.5".split()


def run_with(folder: Path, monkeypatch, diversity: dict[int, float], total: int = 8) -> tuple[Run, list[str]]:
    """A run of one phase whose samples have this share of the teacher's diversity, by step."""
    run = Run.create(folder, make_config("sgts", "mixture", None, (*SETTINGS, f"generator_steps={total}")))
    shares, said = iter(diversity.values()), []
    monkeypatch.setattr(ValidationSet, "_teacher_metrics", lambda *_: TEACHER)
    monkeypatch.setattr(ValidationSet, "measure", lambda *_: ValidationMetrics(next(shares), 0.5, 0.3, 0.2, None))
    train(run, prepare(run.config), False, Reporter(warn=said.append))
    return run, said


def test_the_student_before_a_collapse_is_kept(tmp_path, monkeypatch):
    run, said = run_with(tmp_path / "run", monkeypatch, {2: 0.7, 4: 0.9, 6: 0.8, 8: 0.4})
    (folder,) = run.folder.glob("best-*")
    assert folder.name == "best-000004"
    assert json.loads((folder / PROBE_FILE).read_text())["step"] == 4
    assert "the student may be collapsing" in said[-2]
    assert str(folder) in said[-1]
    shorter, _ = run_with(tmp_path / "shorter", monkeypatch, {2: 0.7, 4: 0.9}, total=4)
    kept = {path.name: path.read_bytes() for path in folder.glob("*.safetensors")}
    assert kept == weights(shorter)  # with the EMA, which the longer run continued without
    assert load_model(str(folder)).generate([""], [0]).dtype == np.uint8
    with pytest.raises(UserError, match="is a student: its steps are fixed"):
        load_model(str(folder), steps=8)


def test_only_the_last_student_is_kept_where_it_is_as_good(tmp_path, monkeypatch):
    run, said = run_with(tmp_path / "run", monkeypatch, {2: 0.7, 4: 0.95, 6: 0.9, 8: 0.92})
    assert list(run.folder.glob("best-*")) == []
    assert said == []


def test_the_gap_is_that_of_the_metric_which_differs_most():
    assert TEACHER.gap(TEACHER) == replace(TEACHER, motion=0.8).gap(TEACHER) == 0
    fewer, more = ValidationMetrics(0.5, 0.5, 0.3, 0.2, None), ValidationMetrics(1.0, 0.5, 0.3, 0.4, None)
    assert fewer.gap(TEACHER) == pytest.approx(0.69, abs=0.01)  # log 2
    assert more.gap(TEACHER) == pytest.approx(0.69, abs=0.01)


def figures(pixels: np.ndarray) -> ValidationMetrics:
    return ValidationMetrics(1.0, 0.0, *colour_and_contrast(pixels), None)


def test_colour_and_contrast_of_two_halves() -> None:
    clip = np.zeros((1, 2, 4, 4, 3), np.uint8)
    assert colour_and_contrast(clip) == (0, 0)
    clip[..., :2, :] = 255  # black and white
    assert colour_and_contrast(clip) == (0, 0.5)
    clip[..., 1:] = 0  # black and red
    assert colour_and_contrast(clip) == pytest.approx((0.5, 1 / 6))


def test_stretched_colours_are_seen_and_other_samples_are_not() -> None:
    rng = np.random.default_rng(0)
    teacher, student = (rng.integers(90, 166, (4, 2, 16, 16, 3)).astype(np.uint8) for _ in range(2))
    assert not figures(student).warnings(figures(teacher))
    stretched = (128 + 1.7 * (student - 128.0)).astype(np.uint8)
    assert set(figures(stretched).warnings(figures(teacher))) == {"colour", "contrast"}
    grey = student.mean(-1, keepdims=True).astype(np.uint8).repeat(3, axis=-1)
    assert figures(grey).gap(figures(grey)) == 0


DAMAGES = {
    "dark": (lambda clip: clip / 4, "contrast"),
    "bright": (lambda clip: clip + 140, "contrast"),
    "flicker": (lambda clip: clip + np.reshape([15, -15, 15], (3, 1, 1, 1)), "motion"),
    "grain": (lambda clip: clip + np.random.default_rng(1).normal(0, 12, clip.shape), "motion"),
}


@pytest.mark.parametrize("name", DAMAGES)
def test_damage_in_either_direction_gets_a_warning(name):
    still = np.random.default_rng(0).uniform(90, 166, (1, 16, 16, 3)).repeat(3, axis=0)
    damage, metric = DAMAGES[name]

    def measured(clip: np.ndarray) -> ValidationMetrics:
        pixels = clip.clip(0, 255).astype(np.uint8)
        return replace(figures(pixels), motion=pixel_motion(pixels))

    assert metric in measured(damage(still)).warnings(measured(still))


def test_a_difference_that_the_noise_explains_gets_no_warning():
    slower = replace(TEACHER, motion=0.25, errors={"motion": 0.05})
    assert list(slower.warnings(replace(TEACHER, errors={"motion": 0.05}))) == ["motion"]
    assert not slower.warnings(replace(TEACHER, errors={"motion": 0.2}))


def test_differences_between_prompts_are_no_sampling_error():
    assert standard_error(np.array([[0, 2], [100, 102], [np.nan, np.nan]])) == pytest.approx((2 / 4) ** 0.5)


def test_a_student_that_has_not_learned_cfg_yet_is_better_than_one_that_exaggerates_it():
    teacher, young, burnt = (replace(TEACHER, following=x) for x in (3.0, 1.1, 6.0))
    assert young.gap(teacher) == 0
    assert list(burnt.warnings(teacher)) == ["following"]


def test_each_sample_has_its_own_noise():
    teacher = load_teacher("pans")
    prompts = teacher.training_prompts(8, 0, False)
    logged = replace(TEACHER, errors={"motion": 0.1}).flat("teacher") | MOTION_IN
    new = ValidationSet(teacher, prompts, RowSplit(), ValidationMetrics.read(logged, "teacher"))
    assert len(new.z.unique(dim=0)) == len(new.z)


@pytest.mark.parametrize(("moved", "is_shown"), [(0.4, True), (10.62, False)])
def test_moved_leaves_the_screen_once_it_says_nothing(moved, is_shown):
    (line,) = _metric_lines({"gradient": 1.0, "gradient_norm": 1.0, "moved": moved})
    assert ("moved" in line) == is_shown


def test_the_screen_calls_the_distance_between_a_prompts_samples_diversity():
    """The logged name "distance" would read as a distance from the teacher."""
    _, line = _metric_lines({"gradient": 1.0, "gradient_norm": 1.0, "probe/fidelity": 0.9, "probe/distance": 0.47})
    assert line.endswith("diversity 0.47")


def test_metrics_come_back_from_the_log() -> None:
    row = figures(np.zeros((1, 1, 2, 2, 3), np.uint8)).flat("teacher")
    assert ValidationMetrics.read(row, "teacher") == ValidationMetrics(1.0, 0.0, 0.0, 0.0, None)
    del row["teacher/colour"]
    assert ValidationMetrics.read(row, "teacher") is None
    assert ValidationMetrics.read(TEACHER.flat("teacher") | MOTION_IN, "teacher") == TEACHER


@pytest.mark.integration
def test_a_run_with_motion_in_latents_logs_its_teacher_again_once(tmp_path, cli):
    assert cli("train", "--teacher=mixture", "--method=sgts", "--out=run", *(f"--set={s}" for s in SETTINGS)) == 0
    log = tmp_path / "run/metrics.jsonl"
    _, *rows = log.read_text().splitlines(keepends=True)
    log.write_text("".join([json.dumps({"step": 0} | TEACHER.flat("teacher")) + "\n", *rows]))
    for total in 9, 10:
        assert cli("train", "--resume", "--out=run", f"--set=generator_steps={total}") == 0
    rows = [json.loads(line) for line in log.read_text().splitlines()]
    assert [(row["step"], row["teacher/motion"]) for row in rows if "teacher/motion" in row] == [(0, 0.5), (8, 0.0)]
    # Trackers take the log as it is: one line for each step, and only numbers.
    assert [row["step"] for row in rows] == list(range(11))
    assert all("stage" in row for row in rows[1:])
    assert all(isinstance(value, int | float) for row in rows for value in row.values())


def test_motion_is_what_changes_by_more_than_flicker() -> None:
    clip = np.full((3, 4, 4, 3), 100, np.uint8)
    clip[1] -= FLICKER
    assert pixel_motion(clip) == pixel_motion(clip[:1]) == 0
    clip[2, :2] = 255  # half of the pixels, in one of two pairs of frames
    assert pixel_motion(clip) == pytest.approx((255 - 100) / 255 / 4)


@pytest.mark.long
@pytest.mark.parametrize("name", ["sprites", "sprites-i2v"])
@torch.no_grad()
def test_frozen_clips_have_under_a_tenth_of_the_teachers_motion(name):
    """They pass through the autoencoder, as a student's do. In latents they had more than half."""
    teacher = load_teacher(name)
    probe = ValidationSet(teacher, teacher.training_prompts(64, 0, False), RowSplit(), TEACHER)
    moving, vae = guided_flow(teacher, probe.z, probe.cond, teacher.grid(4)), teacher.pipeline.vae
    pixels = torch.from_numpy(teacher.pixels(moving, probe.cond)).permute(0, 4, 1, 2, 3) / 127.5 - 1
    mean, std = (torch.tensor(x).view(-1, 1, 1, 1) for x in (vae.config.latents_mean, vae.config.latents_std))
    frozen = (vae.encode(pixels[:, :, :1].expand_as(pixels)).latent_dist.mode() - mean) / std
    assert probe.measure(frozen).ratios(probe.measure(moving))["motion"] < 0.1


@pytest.mark.parametrize(("teacher_motion", "warnings"), [(0.5, 1), (CLEAR_MOTION / 2, 0)])
def test_a_run_warns_of_lost_motion_if_its_teacher_moves(tmp_path, monkeypatch, teacher_motion, warnings):
    run, said = Run.create(tmp_path, make_config("sgts", "mixture", None, (*SETTINGS, "generator_steps=2"))), []
    monkeypatch.setattr(ValidationSet, "_teacher_metrics", lambda *_: replace(TEACHER, motion=teacher_motion))
    monkeypatch.setattr(ValidationSet, "measure", lambda *_: replace(TEACHER, motion=teacher_motion / 20))
    train(run, prepare(run.config), False, Reporter(warn=said.append))
    assert ["the pixel change between frames is 5% of the teacher's" in line for line in said] == [True] * warnings


IMAGES = (
    "image_every=1 batch=1 fits=1 accumulate=1 dtype=float32 checkpointing=false prompt_count=8 ema=0 pool=4".split()
)
#: The default learning rates of version 0.2.0, at which a student hardly learns.
SLOW = "student_alpha=8 fake_alpha=8 lr=5e-5 fake_lr=1e-4".split()


@pytest.mark.integration
def test_samples_that_ignore_their_prompts_are_seen_without_a_judge():
    """The teacher's own images, made for the validation prompts and for unrelated ones."""
    teacher = load_teacher("sprites")
    teacher.settings, teacher.frames = replace(teacher.settings, frames=1), 1
    probe = ValidationSet(teacher, teacher.training_prompts(64, 0, True), RowSplit(), TEACHER)
    unrelated = teacher.encode(teacher.training_prompts(len(probe.z), 1, True).texts)
    sound, ignoring = (
        replace(TEACHER, following=probe.following(guided_flow(teacher, probe.z, cond, teacher.grid(8))))
        for cond in (probe.cond, unrelated)
    )
    assert sound.following > 0.8
    assert "following" in ignoring.warnings(sound)
    assert not sound.warnings(sound)


@pytest.mark.long
def test_the_best_student_is_chosen_by_more_prompts_than_the_validation_set_has(monkeypatch):
    """A student that knows only the four validation prompts looks good on them."""
    task = prepare(make_config("stepwise", "sprites", None, ("prompt_count=64",)))
    teacher, plan = task.teacher, task.config.plan()
    teacher.settings, teacher.frames = replace(teacher.settings, frames=1), 1
    probe = ValidationSet(teacher, teacher.training_prompts(64, 0, True), RowSplit(), TEACHER)
    x = guided_flow(teacher, probe.z, probe.cond, teacher.grid(8))

    def sample_like_the_teacher(phases, trainer, z, cond):
        return guided_flow(teacher, z, cond, teacher.grid(8))

    monkeypatch.setattr(probe, "_sample_with_student", sample_like_the_teacher)
    sound = replace(TEACHER, following=probe.following_with_extra_prompts(x, SimpleNamespace(plan=plan)))
    monkeypatch.setattr(probe, "_sample_with_student", lambda phases, trainer, z, cond: x[: len(z)])
    narrow = replace(TEACHER, following=probe.following_with_extra_prompts(x, SimpleNamespace(plan=plan)))
    reference = replace(TEACHER, following=probe.following(x))
    assert len(probe.extra_texts) == EXTRA_PROMPTS
    assert narrow.gap(reference) > sound.gap(reference) + 0.5


@pytest.mark.long
def test_a_run_that_hardly_learns_says_so_after_its_first_steps(tmp_path, monkeypatch):
    monkeypatch.setattr(ValidationSet, "_teacher_metrics", lambda *_: TEACHER)
    monkeypatch.setattr("pdmd.train.validating.validation_set.SEEDS", 1)

    def begun(*settings: str) -> tuple[float, list[str]]:
        config, said, rows = make_config("dmd", "sprites", Path("default"), (*IMAGES, *settings)), [], []

        def report(step: int, total: int, stage: int, row: dict) -> None:
            rows.append(row)
            if step == FIRST_CHECK:
                raise KeyboardInterrupt

        with pytest.raises(KeyboardInterrupt):
            train(
                Run.create(tmp_path / str(len(settings)), config), prepare(config), False, Reporter(report, said.append)
            )
        return rows[-1]["moved"], said

    slow, said = begun(*SLOW)
    assert slow < 0.01
    assert ["will reach" in line and "raise lr" in line for line in said] == [True]
    fast, said = begun()
    assert fast > 10 * slow
    assert said == []


@pytest.mark.integration
def test_progress_is_measured_as_a_fraction_of_what_guidance_changes(monkeypatch):
    config = make_config("phased", "sprites", None, ("prompt_count=8", "steps=2"))
    task = prepare(config)
    monkeypatch.setattr(ValidationSet, "_teacher_metrics", lambda *_: TEACHER)
    probe = ValidationSet(task.teacher, task.batches.main_prompts.prompts, task.batches.split)
    began = RunTrainer(task)
    headway = GuidanceProgress(probe, began)
    assert headway.measure() == pytest.approx(0, abs=1e-5)
    guided = task.teacher.guided(headway.sample_sets[0], torch.ones(len(headway.sample_sets[0])), headway.cond)
    monkeypatch.setattr(task.teacher, "velocity", lambda *_: guided)
    assert headway.measure() == pytest.approx(1, abs=1e-5)
