"""Unconditional U-Nets: their conversion to a flow, their students, and what stock diffusers makes of those."""

import json
from itertools import pairwise
from pathlib import Path

import pytest
import torch
from diffusers import DDIMScheduler, DDPMScheduler
from safetensors.torch import load_file

from pdmd.benchmark.features import weights
from pdmd.config import make_config
from pdmd.flow import euler, time_grid
from pdmd.media import read_video
from pdmd.plan import METHODS
from pdmd.run import Run
from pdmd.sample import Student, load_model
from pdmd.teachers import load_teacher
from pdmd.teachers.families.ddpm import Ddpm
from pdmd.teachers.families.ddpm_schedule import PREDICTIONS, Schedule, radius
from pdmd.teachers.load import save_student
from pdmd.train import loop
from pdmd.train.memory.passes import network_calls
from tests.support.ddpm import PUBLISHED, SEEDS, SHORT, latents, published, stock_images
from tests.support.tiny_pipelines import unconditional

# When this module is read, the cache is still the user's.
DINOV2 = weights.find("dinov2", {})
SCHEDULES = "linear", "squaredcos_cap_v2"
KINDS = [(prediction, schedule) for prediction in PREDICTIONS for schedule in SCHEDULES]


@pytest.fixture(scope="module")
def teacher_folder(tmp_path_factory) -> Path:
    return unconditional(tmp_path_factory.mktemp("teacher") / "unet")


def untrained_student(teacher: Ddpm, folder: Path, steps: int = 4) -> torch.Tensor:
    """Save the teacher as a student. Returns what its steps make in training."""
    grid = time_grid(steps, 2.0 if steps <= 4 else 1.0)
    folder.mkdir()
    save_student(teacher, [teacher.network()], grid, [0] * steps, folder)
    x = torch.stack([torch.randn(teacher.shape(1), generator=torch.Generator().manual_seed(seed)) for seed in SEEDS])
    for t, s in pairwise(grid):
        x = euler(x, teacher.guided(x, torch.full((len(x),), t), None), t, s)
    return x


@pytest.mark.parametrize(("prediction", "schedule"), KINDS)
def test_an_euler_step_of_the_flow_is_a_step_of_ddim(tmp_path, prediction, schedule):
    """diffusers' scheduler is the independent reference for the conversion."""
    teacher = load_teacher(str(unconditional(tmp_path / "teacher", prediction, schedule)))
    ddim = DDIMScheduler(prediction_type=prediction, beta_schedule=schedule, clip_sample=False)
    ddim.set_timesteps(4)
    sample = torch.randn(2, *teacher.shape(1), generator=torch.Generator().manual_seed(0))
    expected = ddim.step(teacher.unet(sample, 500).sample, 500, sample).prev_sample
    t, s = (float(teacher.schedule.levels[timestep]) for timestep in (500, 250))
    x = radius(t) * sample
    ours = euler(x, teacher.guided(x, torch.full((2,), t), None), t, s) / radius(s)
    assert torch.allclose(ours, expected, atol=1e-4)


@pytest.mark.parametrize(("prediction", "schedule"), KINDS)
def test_a_saved_student_samples_as_in_training_and_as_stock_diffusers(tmp_path, prediction, schedule):
    teacher = load_teacher(str(unconditional(tmp_path / "teacher", prediction, schedule)))
    in_training = untrained_student(teacher, tmp_path / "student")
    ours = latents(load_model(str(tmp_path / "student")))
    assert (ours - in_training).abs().max() < 1e-3 * in_training.abs().max()
    assert torch.allclose((ours / 2 + 0.5).clamp(0, 1), stock_images(tmp_path / "student"), atol=1e-4)


@pytest.mark.parametrize("steps", [1, 3, 8])
def test_other_numbers_of_steps_grey_images_and_other_sizes(tmp_path, steps):
    folder = unconditional(tmp_path / "teacher", "v_prediction", channels=1, size=(8, 12), zero_snr=True)
    in_training = untrained_student(load_teacher(str(folder)), tmp_path / "student", steps)
    student = load_model(str(tmp_path / "student"))
    assert torch.allclose((in_training / 2 + 0.5).clamp(0, 1), stock_images(tmp_path / "student", steps), atol=1e-4)
    assert student.generate([""], [0]).shape == (1, 1, 8, 12, 3)


def test_larger_images_are_asked_at_higher_noise_levels():
    config = DDPMScheduler().config
    assert Schedule.read(config, 32).max_level == pytest.approx(0.96)
    assert (
        Schedule.read(config, 256).max_level == Schedule.read(config, 256).levels[-1] == pytest.approx(0.9937, abs=1e-4)
    )


@pytest.mark.integration
@pytest.mark.parametrize("method", METHODS)
def test_every_method_trains_for_the_calls_that_it_states(cli, tmp_path, teacher_folder, monkeypatch, method):
    """The race of methods rests on this price. Random stops make the count vary, so those methods get some room."""
    velocity, calls = Ddpm.velocity, []

    def counted(self, net, x, t, cond):
        calls.append(len(x) * (3 if torch.is_grad_enabled() else 1))
        return velocity(self, net, x, t, cond)

    monkeypatch.setattr(Ddpm, "velocity", counted)
    monkeypatch.setattr("pdmd.teachers.families.ddpm.CLIPPING_OPTIONS", ())  # count only the calls of training
    assert cli("train", "--teacher", teacher_folder, "--method", method, "--out", "run", *SHORT) == 0
    config = Run.reopen(tmp_path / "run").config
    random = config.plan().interleaved or any(phase.random_stop for phase in config.plan().phases)
    assert sum(calls) == pytest.approx(network_calls(config), rel=0.35 if random else 0)
    student = load_model(str(tmp_path / "run"))
    assert isinstance(student, Student)
    assert not torch.equal(student.experts[-1].conv_out.weight, load_teacher(str(teacher_folder)).unet.conv_out.weight)
    assert latents(student).isfinite().all()


@pytest.mark.integration
def test_from_the_teacher_to_a_sheet_and_an_export(cli, tmp_path, teacher_folder, capfd):
    assert cli("train", "--teacher", teacher_folder, "--out", "run", *SHORT, "--set=probe_every=2") == 0
    assert "training path from" in capfd.readouterr().out
    assert read_video(tmp_path / "run/previews/step-000002.png").frames.shape[1:3] == (4 * 8, 4 * 8)
    assert cli("sample", "run", "--out", "sheet.png") == 0
    assert read_video(tmp_path / "sheet.png").frames.shape[1:3] == (8 * 96 + 7 * 2,) * 2
    assert cli("export", "run", "exported") == 0
    ours = latents(load_model(str(tmp_path / "run")))
    assert torch.allclose((ours / 2 + 0.5).clamp(0, 1), stock_images(tmp_path / "exported"), atol=1e-4)
    texts = [path.read_text() for path in (tmp_path / "exported").rglob("*") if path.suffix in (".json", ".md")]
    assert not any(str(teacher_folder.parent) in text for text in texts)


@pytest.mark.integration
def test_the_card_samples_a_student_of_two_experts_in_plain_diffusers(cli, tmp_path, teacher_folder):
    settings = "generator_steps=4", "batch=2", "pool=2", "probe_every=0", "lr=1e-3", "ema=0", "dtype=float32"
    options = [f"--set={setting}" for setting in settings]
    assert cli("train", "--teacher", teacher_folder, "--method", "phased", *options, "--out", "run") == 0
    folder = tmp_path / "run" / "student"
    code = [line[4:] for line in (folder / "README.md").read_text().splitlines() if line.startswith("    ")]
    assert len(code) <= 10
    names = {"FOLDER": folder}
    with torch.random.fork_rng():
        exec("\n".join(code).replace("x = torch.randn", "torch.manual_seed(3); x = torch.randn"), names)
    ours = load_model(str(folder)).latents([""], [3])
    assert torch.allclose((ours / 2 + 0.5).clamp(0, 1), names["image"], atol=1e-4)


@pytest.mark.integration
def test_a_resumed_run_ends_with_the_same_weights(cli, tmp_path, teacher_folder, monkeypatch):
    """In bfloat16 the weights have their channels last, and the learning rate depends on the step."""
    options = "--teacher", teacher_folder, *SHORT, "--set=dtype=bfloat16", "--set=generator_steps=4"
    assert cli("train", *options, "--out", "whole") == 0
    step = loop.train_step

    def interrupted(trainer):
        if trainer.done == 2:
            raise loop.Interrupted(2)
        return step(trainer)

    with monkeypatch.context() as patch:
        patch.setattr(loop, "train_step", interrupted)
        assert cli("train", *options, "--set=checkpoint_every=2", "--out", "resumed") == 130
    assert cli("train", "--resume", "--out", "resumed") == 0
    file = "student/unet/diffusion_pytorch_model.safetensors"
    assert (tmp_path / "whole" / file).read_bytes() == (tmp_path / "resumed" / file).read_bytes()


@pytest.mark.integration
def test_a_run_can_start_from_a_student(cli, tmp_path, teacher_folder):
    """With a learning rate of almost zero, the second student is the first one."""
    assert cli("train", "--teacher", teacher_folder, "--out", "first", *SHORT, "--set=lr=1e-2") == 0
    options = "--method=stepwise", "--set=start_from=first", "--set=lr=1e-12"
    assert cli("train", "--teacher", teacher_folder, "--out", "second", *SHORT, *options) == 0
    first, second = (latents(load_model(str(tmp_path / name))) for name in ("first", "second"))
    assert (first - second).abs().max() < 1e-4 * first.abs().max()


def test_the_dry_run_times_this_machine(cli, tmp_path, teacher_folder, capfd):
    assert cli("train", "--teacher", teacher_folder, "--dry-run", "--json", "needs.json", *SHORT) == 0
    needs = json.loads((tmp_path / "needs.json").read_text())
    assert needs["network_calls"] == 2 * 2 * 4 * (3 + 3)  # updates, batch, steps, the teacher's and the student's
    assert "CPU threads in float32" in capfd.readouterr().out


def test_the_layout_of_early_pipelines_is_read(tmp_path, teacher_folder):
    """google/ddpm-cifar10-32 has no subfolders, and other models have only pickled weights."""
    (tmp_path / "flat").mkdir()
    for file in teacher_folder.rglob("*.json"):
        (tmp_path / "flat" / file.name).write_bytes(file.read_bytes())
    weights = load_file(teacher_folder / "unet/diffusion_pytorch_model.safetensors")
    torch.save(weights, tmp_path / "flat/diffusion_pytorch_model.bin")
    flat, nested = (load_model(str(folder), steps=2) for folder in (tmp_path / "flat", teacher_folder))
    assert torch.equal(latents(flat), latents(nested))


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (["--student=lora"], "takes no LoRA"),
        (["--set=guidance=2"], "takes no guidance"),
        (["--set=steps=20"], "at most 8 steps"),
        (["--set=shift=50"], "lower shift"),
        (["--set=offload=true"], "leave out offload"),
        (["--set=prompts=prompts.txt"], "takes no prompts"),
        (["--set=start_from=mixture"], "does not fit the teacher"),
    ],
)
def test_what_a_unet_cannot_do_is_refused(refused, tmp_path, teacher_folder, options, words):
    (tmp_path / "prompts.txt").write_text("a cat\n")
    assert words in refused("train", "--teacher", teacher_folder, *options)


@pytest.mark.parametrize(
    ("file", "change", "words"),
    [
        ("unet/config.json", {"num_class_embeds": 10}, "takes class labels"),
        ("unet/config.json", {"sample_size": None}, "states no sample_size"),
        ("scheduler/scheduler_config.json", {"prediction_type": "flow"}, "prediction_type 'flow' is not supported"),
        ("scheduler/scheduler_config.json", {"beta_schedule": "odd"}, "cannot read"),
    ],
)
def test_a_damaged_or_unsupported_folder_is_refused(refused, tmp_path, file, change, words):
    path = unconditional(tmp_path / "teacher") / file
    path.write_text(json.dumps(json.loads(path.read_text()) | change))
    assert words in refused("sample", "teacher")


@pytest.mark.parametrize(("instructions", "dtype"), [({"avx512_bf16": True}, "bfloat16"), ({"avx2": True}, "float32")])
def test_the_recipe_takes_bfloat16_only_where_the_cpu_has_it(teacher_folder, monkeypatch, instructions, dtype):
    monkeypatch.setattr(torch.cpu, "get_capabilities", lambda: instructions, raising=False)
    assert make_config(teacher=str(teacher_folder)).dtype == dtype


@pytest.mark.integration
@published
def test_the_published_model_trains_and_its_student_runs_in_stock_diffusers(cli, tmp_path):
    """A random U-Net hides what the real one shows: its first step multiplies every rounding error by 27."""
    short = "--set=generator_steps=1", "--set=batch=1", "--set=probe_every=0"
    assert cli("train", "--teacher", Path(PUBLISHED).parent, "--out", "run", *short) == 0
    assert cli("export", "run", "exported") == 0
    student = latents(load_model(str(tmp_path / "exported")))
    assert torch.allclose((student / 2 + 0.5).clamp(0, 1), stock_images(tmp_path / "exported"), atol=1e-4)
    assert 0.1 < student.std() < 0.6  # an image, where noise would have 1


@pytest.mark.slow
@pytest.mark.hours
@published
def test_the_recipe_brings_the_published_model_close_to_its_own_50_steps(cli, tmp_path):
    """The whole default run. From the same noise, the teacher's own 4 steps lie about 0.2 away."""
    folder = str(Path(PUBLISHED).parent)
    assert cli("train", "--teacher", folder, "--out", "run") == 0
    student, teacher = (load_model(name).latents([""] * 16, range(16)) for name in (str(tmp_path / "run"), folder))
    assert (student - teacher).pow(2).mean().sqrt() < 0.08


@pytest.mark.slow
@pytest.mark.hours
@published
@pytest.mark.skipif(DINOV2 is None, reason="facebook/dinov2-small is not in the cache")
def test_the_recipe_of_phased_dmd_comes_close_to_the_converged_teacher(cli, tmp_path):
    """The whole run, and its benchmark. Seed 0 reaches 11 (reports/cifar); the limit leaves room for other machines."""
    teacher = Path(PUBLISHED).parent
    assert cli("train", "--teacher", teacher, "--method", "phased", "--out", "run") == 0
    assert cli("bench", "--model", "run", "--model", teacher, "--weights", f"dinov2={DINOV2}", "--json", "a.json") == 0
    assert json.loads((tmp_path / "a.json").read_text())["sets"]["run"]["paired_kernel_distance"]["value"] < 20
