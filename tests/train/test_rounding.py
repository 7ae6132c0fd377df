"""Real teachers run in bfloat16, where a change below half a step of 0.4 % is easily rounded away."""

import shutil
from pathlib import Path

import pytest
import torch
from diffusers import WanPipeline
from safetensors.torch import load_file
from torch import nn

from pdmd.config import make_config
from pdmd.sample import load_model
from pdmd.teachers import Compute, Lora
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.runtime.fused_lora import FusedLinear, fuse_adapters
from pdmd.teachers.runtime.lora import adapt, layers_of
from pdmd.train.preparation import prepare
from pdmd.train.trainers.rounding import dither, keep_small_updates
from pdmd.train.validating.validation import GuidanceProgress
from pdmd.train.validating.validation_metrics import ValidationMetrics
from pdmd.train.validating.validation_set import ValidationSet
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.random_tensors import rng
from tests.support.short_settings import STILL, TINY, TINY_OPTIONS
from tests.support.trainers import trainer_at

BFLOAT16 = "--set=dtype=bfloat16"


def arrived(change: torch.Tensor, wanted: torch.Tensor) -> float:
    """The factor with which the wanted change is in the actual change: 1 if all of it is."""
    return float((change.double() * wanted).sum() / wanted.double().square().sum())


def on_grid(x: torch.Tensor) -> float:
    """The share of the float32 numbers that bfloat16 has too."""
    return float((x == x.bfloat16()).float().mean())


def large_layer() -> nn.Module:
    layer = nn.Linear(256, 256, bias=False)
    layer.weight.data = (0.02 * torch.randn(256, 256, generator=rng())).bfloat16().float()
    return nn.Sequential(layer, nn.LayerNorm(256))


def test_dithered_weights_round_as_before_and_follow_a_small_update():
    net = large_layer()
    weight, before = net[0].weight.data, net[0].weight.data.clone()
    update = 2e-6 * torch.randn(weight.shape, generator=torch.Generator().manual_seed(1)).sign()
    assert arrived((weight + update).bfloat16() - before, update) < 0.1
    dither(net, rng())
    assert torch.equal(weight.bfloat16().float(), before)
    assert arrived((weight + update).bfloat16() - before, update) == pytest.approx(1, abs=0.1)
    assert on_grid(net[1].weight) == 1  # a norm computes with its float32 weights


def test_a_fused_adapter_adds_a_small_output_and_has_the_same_gradient():
    base, x = large_layer()[:1].requires_grad_(False), torch.randn(2, 32, 256, generator=rng())
    net = adapt(base, Lora("student", 4, 2.0, 0), "0")
    ((_, up),) = net.parts().values()
    up.weight.data = 3e-5 * torch.randn(up.weight.shape, generator=rng())
    wanted = (net(x) - base(x)).detach()

    def share_and_gradient() -> tuple[float, torch.Tensor]:
        with torch.autocast("cpu", torch.bfloat16):
            output, plain = net(x).float(), base(x).float()
        return arrived(output.detach() - plain, wanted), torch.autograd.grad(output.square().sum(), up.weight)[0]

    share, gradient = share_and_gradient()
    fuse_adapters(base)
    assert torch.equal(net(x) - base(x), wanted)  # in float32 nothing changes
    fused_share, fused_gradient = share_and_gradient()
    assert share < 0.2
    assert fused_share == pytest.approx(1, abs=0.2)
    assert (fused_gradient - gradient).norm() < 0.01 * gradient.norm()


@torch.no_grad()
def test_experts_on_one_base_are_sampled_as_they_were_trained(tmp_path, wan_folder):
    """They cannot be merged, and PEFT would round most of a young adapter's output away."""
    settings = *TINY.split(), "student=lora", "dtype=bfloat16", "student_rank=2", "student_alpha=2"
    task = prepare(make_config("phased", str(wan_folder), None, settings))
    teacher, trainer = task.teacher, trainer_at(task.teacher, task.config)
    keep_small_updates(trainer)
    for _, up in trainer.experts[0].parts().values():
        up.weight.data = 1e-3 * torch.randn(up.weight.shape, generator=rng())
    save_student(teacher, trainer.experts, trainer.plan.grid, trainer.plan.experts, tmp_path)
    student = load_model(str(tmp_path), compute=Compute("bfloat16"))
    inputs = torch.randn(1, *teacher.shape(1), generator=rng()), torch.ones(1), teacher.encode(["a cross"])
    trained = teacher.velocity(trainer.experts[0], *inputs)
    assert torch.equal(student.teacher.velocity(student.experts[0], *inputs), trained)
    assert not torch.equal(teacher.velocity(teacher.experts[0], *inputs), trained)
    in_float32 = load_model(str(tmp_path)).experts[0]  # the caller may sample it under autocast
    assert {type(layer) for layer in layers_of(in_float32.base).values()} == {FusedLinear}


@pytest.mark.parametrize(("scale", "is_small"), [(1e-4, True), (1.0, False)])
@torch.no_grad()
def test_autocast_is_turned_off_if_it_would_round_a_merged_adapter_away(tmp_path, wan_folder, scale, is_small):
    pipeline = WanPipeline.from_pretrained(shutil.copytree(wan_folder, tmp_path / "teacher"))
    pipeline.transformer.bfloat16().save_pretrained(tmp_path / "teacher/transformer")
    teacher = load_teacher(str(tmp_path / "teacher"))
    net = teacher.network(1.0, Lora("expert_0", 2, 2.0, 0))
    for _, up in net.parts().values():
        up.weight.data = scale * torch.randn(up.weight.shape, generator=rng())
    (tmp_path / "student").mkdir()
    save_student(teacher, [net], (1.0, 0.0), (0,), tmp_path / "student")
    student = load_model(str(tmp_path / "student"))
    dtypes = set()
    student.experts[0].proj_out.register_forward_hook(lambda module, inputs, output: dtypes.add(output.dtype))
    with torch.autocast("cpu", torch.bfloat16):
        student.latents(["a cross"], [0], frames=1)
    assert dtypes == {torch.float32 if is_small else torch.bfloat16}


@pytest.mark.long
def test_moved_is_the_same_in_bfloat16():
    """Rounding errors alone would read as 1 %, and the stop for a stuck run lies between 0.1 and 0.6 %."""
    moved = {}
    for dtype in "float32", "bfloat16":
        settings = "frames=1", "student=lora", "student_rank=4", "prompt_count=16", f"dtype={dtype}"
        task = prepare(make_config("sgts", "sprites", None, settings))
        trainer = trainer_at(task.teacher, task.config)
        keep_small_updates(trainer)
        reference, batches = ValidationMetrics(1, 1, 1, 1, None), task.batches
        samples = ValidationSet(task.teacher, batches.main_prompts.prompts, batches.split, reference)
        progress = GuidanceProgress(samples, trainer, task.keeps_small_updates)
        for scale in 1e-4, 1e-2:
            for _, up in trainer.student.net.parts().values():
                up.weight.data = scale * torch.randn(up.weight.shape, generator=rng())
            moved[dtype, scale] = progress.measure()
    assert moved["float32", 1e-4] < 0.0002 < 0.003 < moved["float32", 1e-2] < 0.01
    assert moved["bfloat16", 1e-4] < 0.002
    assert moved["bfloat16", 1e-2] == pytest.approx(moved["float32", 1e-2], rel=0.3)


def tensors_at(run: Path, step: int) -> dict[str, torch.Tensor]:
    (file,) = run.glob(f"checkpoints/step-{step:06d}/*.safetensors")
    return load_file(file)


def saved(run: Path, step: int, group: str) -> torch.Tensor:
    """A matrix of a network in a checkpoint."""
    return tensors_at(run, step)[f"{group}.blocks.0.attn1.to_q.weight"]


@pytest.mark.long
def test_a_new_run_dithers_every_phase(cli, tmp_path, wan_folder):
    options = *TINY_OPTIONS, BFLOAT16, STILL, "--set=fake_lr=1e-15", "--set=ema=0.5", "--set=checkpoint_every=1"
    assert cli("train", "--teacher", wan_folder, "--student=full", "--fake=full", *options, "--out=run") == 0
    for step, group in (1, "experts.0"), (1, "fake"), (1, "average"), (2, "experts.1"):
        assert on_grid(saved(tmp_path / "run", step, group)) < 0.01


@pytest.mark.long
@pytest.mark.parametrize("student", ["lora", "full"])
def test_a_resumed_run_in_bfloat16_is_the_whole_run(cli, tmp_path, wan_folder, student):
    options = *TINY_OPTIONS, BFLOAT16, "--set=generator_steps=4", "--set=checkpoint_every=1", "--set=keep=9"
    assert cli("train", "--teacher", wan_folder, "--student", student, "--fake=full", *options, "--out=whole") == 0
    run = shutil.copytree(tmp_path / "whole", tmp_path / "run")
    for later in run / "student", *run.glob("checkpoints/step-00000[234]"):
        shutil.rmtree(later)
    assert cli("train", "--resume", "--out=run") == 0
    torch.testing.assert_close(tensors_at(run, 4), tensors_at(tmp_path / "whole", 4), rtol=0, atol=0)


@pytest.mark.long
def test_a_small_merged_lora_survives_another_export_and_start_from(cli, tmp_path):
    wan = tiny_pipelines.in_bfloat16(tiny_pipelines.wan(tmp_path / "wan", heads=4), "transformer")
    settings = "--set=generator_steps=1", "--set=lr=5e-5", "--set=student_rank=64"
    assert cli("train", "--teacher=wan", "--method=sgts", *TINY_OPTIONS, *settings, "--out=run") == 0
    assert cli("export", "run", "whole") == cli("export", "whole", "again", "--dtype=bfloat16") == 0

    def flat(tensors: dict[str, torch.Tensor]) -> torch.Tensor:
        return torch.cat([tensors[name].float().flatten() for name in sorted(tensors) if ".attn" in name])

    def stored(name: str) -> torch.Tensor:
        return flat(load_file(tmp_path / name / "transformer/diffusion_pytorch_model.safetensors"))

    base, whole, again = stored("wan"), stored("whole"), stored("again")
    assert arrived(again - base, whole - base) == pytest.approx(1, abs=0.15)
    for start in tmp_path / "whole", tmp_path / "run":
        settings = *TINY.split(), "dtype=bfloat16", "student=full", f"start_from={start}"
        (first_weights,) = prepare(make_config("sgts", str(wan), None, settings)).start
        assert arrived(flat(first_weights).bfloat16() - base, whole - base) == pytest.approx(1, abs=0.15)

    # A LoRA student of the export, as a teacher. Its own adapter has learned nothing.
    assert cli("train", "--teacher=whole", "--method=sgts", *TINY_OPTIONS, STILL, "--out=second") == 0
    (net,) = load_teacher(str(tmp_path / "second"), compute=Compute("bfloat16")).experts
    assert arrived(flat(net.state_dict()) - base, whole - base) == pytest.approx(1, abs=0.15)


@pytest.mark.long
def test_a_stock_teacher_trains_with_fused_adapters(cli, tmp_path):
    """Its pipeline hands the network float32 inputs."""
    folder = stock_pipelines.save(stock_pipelines.sdxl, tmp_path / "sdxl")
    options = "--method=sgts", "--student=lora", "--fake=lora", "--set=checkpointing=true", *TINY_OPTIONS, BFLOAT16
    assert cli("train", "--teacher", folder, *options, "--out=run") == 0
    factors = load_file(tmp_path / "run/student/expert_1.safetensors")
    assert all(x.any() for name, x in factors.items() if "to_v.lora_B" in name)
