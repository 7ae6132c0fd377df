"""Every tensor of a checkpoint or a pipeline's part, and what its header or .yaml says, is used or named."""

import json
from pathlib import Path

import pytest
import torch
from diffusers import StableDiffusionPipeline
from safetensors.torch import load, load_file, save_file
from torch import Tensor

from pdmd.errors import UserError
from pdmd.export.formats import export
from pdmd.sample import load_model
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources import single_file
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.quantised import scaled
from tests.support.random_students import student_of
from tests.support.round_trip import card_code, difference, run_card
from tests.support.stock_outputs import assert_same, latents, weights
from tests.support.versions import skip_without

UNET_WEIGHTS = "unet/diffusion_pytorch_model.safetensors"


def quantise(file: Path, scale_name: str) -> dict[str, Tensor]:
    """Store a file's matrices of attention in eight bits, with scales. Returns the file's true tensors."""
    stored, true = load(file.read_bytes()), load(file.read_bytes())  # an old safetensors would write over its own map
    for name, x in true.items():
        if name.endswith(("to_v.weight", "v_proj.weight")):
            scale = x.abs().max() / 400
            stored[name] = (x / scale).to(torch.float8_e4m3fn)
            stored[name.removesuffix("weight") + scale_name] = scale
            stored[name.removesuffix("weight") + "input_scale"] = torch.ones(())
            true[name] = stored[name].float() * scale
    save_file(stored, file, {"format": "pt"})
    return true


def test_scales_of_rows_and_blocks_are_spread():
    ones = torch.ones(2, 4).to(torch.float8_e4m3fn)
    assert scaled(ones, torch.tensor([2.0, 3.0])).tolist() == [[2] * 4, [3] * 4]
    assert scaled(ones, torch.tensor([[2.0, 3.0]])).tolist() == [[2, 2, 3, 3]] * 2


@pytest.mark.parametrize("rows", [256, 320, 960])
def test_the_last_block_of_128_rows_may_be_short(rows):
    """So says README_WEIGHTS.md of DeepSeek-V3, which defines `weight_scale_inv`. 960 rows have eight blocks, and could
    be taken for blocks of 120."""
    block_of_row = torch.arange(rows)[:, None] // 128
    scales = torch.arange(1.0, block_of_row.max() + 2)[:, None]
    assert torch.equal(scaled(torch.ones(rows, 1).to(torch.float8_e4m3fn), scales), block_of_row + 1.0)


def test_exponents_are_not_taken_for_scales():
    """MXFP8 stores a byte for 32 weights, which stands for 2 ** (byte - 127): `Fp8Dequantize` in transformers."""
    exponents = torch.full((128, 4), 127, dtype=torch.uint8)
    with pytest.raises(ValueError, match="MXFP8"):
        scaled(torch.ones(128, 128).to(torch.float8_e4m3fn), exponents)


@pytest.mark.integration
def test_the_settings_for_a_single_file_are_checked_like_those_for_a_folder(checkpoint, cli, capsys):
    """These checks read a folder's parts, which a single file has only once it is converted."""
    command = "train", "--teacher", checkpoint("sd15"), "--set", "checkpointing=true"
    assert cli(*command, "--dry-run") == 0
    skip_without("attention")
    assert cli(*command, "--set", "attention=cudnn", "--set", "dtype=float32") == 2
    assert "attention=cudnn" in capsys.readouterr().err


@pytest.mark.integration
def test_a_checkpoints_scales_are_applied(checkpoint, tmp_path, capsys):
    file = checkpoint("sd15")
    save_file(quantise(file, "scale_weight"), tmp_path / "true.safetensors")
    teacher, true = (load_teacher(str(path), check_parity=False) for path in (file, tmp_path / "true.safetensors"))
    torch.testing.assert_close(weights(teacher.pipeline), weights(true.pipeline), rtol=0, atol=0)
    assert "warning" not in capsys.readouterr().err
    assert true.identity()["sha256"] == single_file.cached_sha256(tmp_path / "true.safetensors")


@pytest.mark.integration
def test_a_folders_scales_are_applied_and_exported(changed, tmp_path):
    """diffusers would drop them, so only the whole model has code for it."""
    folder = changed("sd15")
    true = quantise(folder / UNET_WEIGHTS, "weight_scale")
    true_encoder = quantise(folder / "text_encoder/model.safetensors", "weight_scale_inv")
    teacher = load_teacher(str(folder))
    torch.testing.assert_close(teacher.experts[0].state_dict(), true)
    torch.testing.assert_close(teacher.pipeline.text_encoder.state_dict(), true_encoder)
    student = student_of(teacher, tmp_path / "student")
    assert card_code(export(str(student), tmp_path / "lora", "lora")) is None
    whole = export(str(student), tmp_path / "whole")
    assert difference(load_model(str(student)), run_card(whole, "", StableDiffusionPipeline)) < 1e-4


@pytest.mark.integration
@pytest.mark.parametrize("name", ["sd15", "sdxl"])
def test_a_checkpoints_unused_tensors_are_named(checkpoint, capsys, name):
    extra = {"control_model.gate.weight": torch.zeros(8), "first_stage_model.decoder.gate.weight": torch.rand(3)}
    single_file.converted(checkpoint(name, betas=torch.rand(9), **extra))
    assert "not used: control_model.gate.weight and 1 more\n" in capsys.readouterr().err


@pytest.mark.integration
def test_further_layers_of_a_denoiser_are_refused(checkpoint, changed):
    with pytest.raises(UserError, match=r"has model\.diffusion_model\.gate\.weight, for which"):
        single_file.converted(checkpoint("sd15", **{"model.diffusion_model.gate.weight": torch.rand(3)}))
    file = changed("sd15") / UNET_WEIGHTS
    save_file(load_file(file) | {"conv_in.lora_A.weight": torch.rand(3)}, file)
    with pytest.raises(UserError, match=r"its files have conv_in\.lora_A\.weight"):
        load_teacher(str(file.parents[1]), check_parity=False)


def test_other_unused_tensors_of_a_part_are_named(changed, capsys):
    """The published PixArt has such a table."""
    folder = changed("sd15")
    for file in folder / UNET_WEIGHTS, folder / "text_encoder/model.safetensors":
        save_file(load_file(file) | {"y_embedding": torch.rand(3)}, file, {"format": "pt"})
    load_teacher(str(folder), check_parity=False)
    assert capsys.readouterr().err.count("has tensors that are not used: y_embedding") == 2


V = {"prediction_type": "v_prediction"}


@pytest.mark.parametrize(
    ("header", "model", "scheduler", "clip_skip"),
    [
        ({"ss_clip_skip": "None", "modelspec.prediction_type": "epsilon"}, {"linear_start": 0.00085}, {}, 0),
        ({"modelspec.prediction_type": "epsilon"}, {"parameterization": "v"}, V, 0),
        ({}, {"denoiser_config": {"params": {"scaling_config": {"target": "sgm.VScaling"}}}}, V, 0),
        (
            {"ss_v_parameterization": "True", "ss_zero_terminal_snr": "True"},
            {},
            V | {"rescale_betas_zero_snr": True},
            0,
        ),
        (
            {},
            {"linear_end": 0.02, "cond_stage_config": {"params": {"layer": "hidden", "layer_idx": -2}}},
            {"beta_end": 0.02},
            1,
        ),
        ({"modelspec.encoder_layer": "2"}, {}, {}, 1),
    ],
)
def test_header_and_yaml_say_how_to_sample(tmp_path, header, model, scheduler, clip_skip):
    file = tmp_path / "mine.safetensors"
    save_file({single_file.UNET_INPUT: torch.ones(8, 4), "cond_stage_model.transformer.x": torch.ones(1)}, file, header)
    file.with_suffix(".yaml").write_text(json.dumps({"model": {"params": model}}))
    sampling = single_file.read_checkpoint(file).sampling
    assert find_model(str(file)).settings == ({"call": {"clip_skip": 1}} if clip_skip else {})
    assert (sampling.scheduler, sampling.clip_skip, sampling.unfollowed) == (scheduler, clip_skip, [])


def test_a_schedule_that_pdmd_cannot_follow_is_refused_unless_a_run_has_recorded_the_file(tmp_path):
    file = tmp_path / "mine.safetensors"
    tensors = {single_file.UNET_INPUT: torch.ones(8, 4), "cond_stage_model.transformer.x": torch.ones(1)}
    save_file(tensors | {"alphas_cumprod": torch.linspace(1, 0.5, 1000)}, file)
    with pytest.raises(UserError, match="a noise schedule of its own"):
        find_model(str(file))
    find_model(str(file), sha256=single_file.cached_sha256(file))


@pytest.mark.integration
def test_a_yaml_makes_another_model_of_a_converted_file(checkpoint):
    file = checkpoint("sd15")
    before = single_file.converted(file)
    file.with_suffix(".yaml").write_text("model:\n  params:\n    parameterization: v\n")
    teacher = load_teacher(str(file), check_parity=False)
    assert teacher.levels.schedule.prediction == "v_prediction"
    assert teacher.identity()["sha256"] != before.name


@pytest.mark.integration
def test_clip_skip_leaves_out_the_last_layer_also_in_the_card(stock, changed, tmp_path):
    """A layer whose outputs are zero changes nothing, as if it were skipped. diffusers does not skip it for the
    negative prompt, so there is no guidance here."""
    teacher = load_teacher(str(stock("sd15")), guidance=1.0, settings={"call": {"clip_skip": 1}})
    file = changed("sd15") / "text_encoder/model.safetensors"
    tensors = load_file(file)
    for name, x in tensors.items():
        if "layers.1.self_attn.out_proj" in name or "layers.1.mlp.fc2" in name:
            x.zero_()
    save_file(tensors, file, {"format": "pt"})
    assert_same(latents(teacher), latents(load_teacher(str(file.parents[1]), guidance=1.0)))
    student = student_of(teacher, tmp_path / "student")
    for folder in student, export(str(student), tmp_path / "whole"):
        assert difference(load_model(str(student)), run_card(folder, stock("sd15"), StableDiffusionPipeline)) < 1e-4
