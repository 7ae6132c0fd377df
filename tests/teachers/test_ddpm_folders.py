"""Unconditional U-Nets as people have them: other schedulers, short schedules, checkpoints of diffusers' scripts."""

import json
import shutil
from pathlib import Path

import pytest
import torch
from diffusers import DDPMScheduler, DPMSolverMultistepScheduler, FlowMatchEulerDiscreteScheduler, UNet2DModel
from safetensors.torch import load_file

from pdmd.sample import load_model
from pdmd.teachers import load_teacher
from pdmd.teachers.families.ddpm import Ddpm
from tests.support.ddpm import PUBLISHED, SHORT, latents, published, stock_images
from tests.support.tiny_pipelines import unconditional


@pytest.fixture
def model(tmp_path) -> Path:
    return unconditional(tmp_path / "model")


def change(file: Path, **keys: object) -> None:
    file.write_text(json.dumps(json.loads(file.read_text()) | keys))


def test_another_solver_in_the_folder_is_the_same_teacher(model):
    """diffusers writes -Infinity into DPM-Solver's configuration."""
    before = load_teacher(str(model))
    DPMSolverMultistepScheduler.from_pretrained(model / "scheduler").save_pretrained(model / "scheduler")
    assert "-Infinity" in (model / "scheduler" / "scheduler_config.json").read_text()
    assert load_teacher(str(model)).identity() == before.identity()


def test_a_flow_model_is_not_taken_for_ddpm(model, refused):
    FlowMatchEulerDiscreteScheduler().save_pretrained(model / "scheduler")
    assert "FlowMatchEulerDiscreteScheduler has other noise levels" in refused("train", "--teacher", model)


@pytest.mark.integration
@pytest.mark.parametrize("timesteps", [300, 100])
def test_a_short_schedule_gets_steps_that_it_has(model, cli, tmp_path, timesteps):
    DDPMScheduler(timesteps).save_pretrained(model / "scheduler")
    assert cli("train", "--teacher", model, "--out", "run", *SHORT) == 0
    student = load_model(str(tmp_path / "run"))
    assert student.grid[1] < load_teacher(str(model)).schedule.max_level
    expected = stock_images(tmp_path / "run" / "student")
    assert torch.allclose((latents(student) / 2 + 0.5).clamp(0, 1), expected, atol=1e-4)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("options", "spread", "warns"),
    [
        ({"clip_sample": True}, 3.0, True),
        ({"clip_sample": True}, 0.8, False),
        ({"clip_sample": True, "clip_sample_range": 0.5}, 0.8, True),
        ({"clip_sample": False}, 3.0, False),
        ({"clip_sample": True, "_class_name": "EulerDiscreteScheduler"}, 3.0, False),
    ],
)
def test_a_run_warns_if_the_teacher_needs_its_clipping(model, cli, capsys, monkeypatch, options, spread, warns):
    """The stand-in teacher goes straight to images of this spread."""
    monkeypatch.setattr(Ddpm, "guided", lambda self, x, t, cond: (x - spread * x.sign()) / t.view(-1, 1, 1, 1))
    change(model / "scheduler" / "scheduler_config.json", **options)
    assert cli("train", "--teacher", model, "--out", "run", *SHORT) == 0
    assert ("has clip_sample" in capsys.readouterr().err) == warns
    assert cli("sample", model, "--seed", 0, "--steps", 2) == 0  # bench loads its teacher in the same way
    assert ("has clip_sample" in capsys.readouterr().err) == warns


@pytest.mark.parametrize("name", ["checkpoint-500", "checkpoint-500/unet_ema"])
def test_a_checkpoint_of_diffusers_script_is_a_teacher(model, name):
    """Its scheduler is in the folder of the whole training."""
    ema = UNet2DModel.from_pretrained(model / "unet")
    ema.save_pretrained(model / "checkpoint-500" / "unet")
    ema.conv_in.bias.data += 1
    ema.save_pretrained(model / "checkpoint-500" / "unet_ema")
    change(model / "checkpoint-500" / "unet_ema" / "config.json", decay=0.9999, optimization_step=500)
    assert torch.equal(load_teacher(str(model / name)).unet.conv_in.bias, ema.conv_in.bias)


def test_a_unet_without_a_scheduler_says_so(model, tmp_path, refused):
    alone = shutil.copytree(model / "unet", tmp_path / "a" / "b" / "unet")
    assert "without its scheduler" in refused("train", "--teacher", alone)


def test_a_variant_in_a_bin_file_is_loaded(model):
    file = model / "unet" / "diffusion_pytorch_model.safetensors"
    weights = {name: x.half() for name, x in load_file(file).items()}
    torch.save(weights, file.with_name("diffusion_pytorch_model.fp16.bin"))
    file.unlink()
    assert torch.equal(load_teacher(str(model)).unet.conv_in.weight, weights["conv_in.weight"].float())


@pytest.mark.parametrize("size", [15, (8, 9)])
def test_a_size_that_the_unet_cannot_halve_is_named(model, refused, size):
    blocks = {"down_block_types": ["DownBlock2D"] * 2, "up_block_types": ["UpBlock2D"] * 2}
    UNet2DModel(size, block_out_channels=(32, 32), **blocks).save_pretrained(model / "unet")
    assert "cannot halve its sample_size" in refused("sample", model)


@pytest.mark.parametrize(
    ("name", "reason"), [("UNet2DConditionModel", "takes conditions"), ("UNet1DModel", "is no U-Net")]
)
def test_another_class_of_network_is_named(model, refused, name, reason):
    change(model / "unet" / "config.json", _class_name=name)
    assert reason in refused("sample", model)


@pytest.mark.parametrize(
    ("file", "keys"),
    [
        ("unet/config.json", {"sample_size": 32}),
        ("unet/config.json", {"act_fn": "gelu"}),
        ("scheduler/scheduler_config.json", {"beta_end": 0.02001}),
    ],
)
def test_the_identity_covers_the_configuration(model, file, keys):
    before = load_teacher(str(model)).identity()
    change(model / file, **keys)
    assert load_teacher(str(model)).identity() != before


@published
def test_the_published_model_keeps_the_identity_of_its_shipped_samples():
    assert load_teacher(str(Path(PUBLISHED).parent)).identity().keys() == {"kind", "family", "path", "sha256"}


@pytest.mark.integration
def test_a_run_resumes_only_with_its_teachers_configuration(model, cli, tmp_path, capfd):
    """A run of an earlier version has not recorded it, and resumes as before."""
    assert cli("train", "--teacher", model, "--out", "run", *SHORT) == 0
    change(model / "unet" / "config.json", act_fn="gelu")
    longer = "train", "--resume", "--out", "run", "--set=generator_steps=3"
    assert cli(*longer) == 2
    assert "not started with the same teacher" in capfd.readouterr().err
    content = json.loads((tmp_path / "run" / "config.json").read_text())
    del content["made_of"]["teacher"]["configuration"]
    (tmp_path / "run" / "config.json").write_text(json.dumps(content | {"version": 1}))
    assert cli(*longer) == 0


@pytest.mark.integration
def test_start_from_takes_a_pipeline_that_predicts_the_same(model, cli, tmp_path, refused):
    tuned = shutil.copytree(model, tmp_path / "tuned")
    net = UNet2DModel.from_pretrained(model / "unet")
    net.conv_in.bias.data += 1
    net.save_pretrained(tuned / "unet")
    assert cli("train", "--teacher", model, "--out", "run", "--set=start_from=tuned", *SHORT) == 0
    assert torch.allclose(load_model(str(tmp_path / "run")).experts[0].conv_in.bias, net.conv_in.bias, atol=1e-2)

    checkpoint = max((tmp_path / "run" / "checkpoints").iterdir())
    assert "is not a finished student" in refused("train", "--teacher", checkpoint)
    change(model / "scheduler" / "scheduler_config.json", prediction_type="v_prediction")
    for start in "tuned", "run":
        assert "predicts epsilon, the teacher's v_pred" in refused(
            "train", "--teacher", model, f"--set=start_from={start}"
        )


def test_a_folder_of_settings_may_name_a_u_net_as_its_base(model, tmp_path, cli, refused):
    """A U-Net has no settings, so any other key would be dropped."""
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine" / "pdmd.json").write_text(json.dumps({"base": str(model), "steps": 3}))
    assert "takes no settings; remove steps" in refused("train", "--teacher", "mine", *SHORT)
    (tmp_path / "mine" / "pdmd.json").write_text(json.dumps({"base": str(model)}))
    assert cli("train", "--teacher", "mine", *SHORT) == 0
