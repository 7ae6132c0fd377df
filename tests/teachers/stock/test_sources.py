"""Where a stock teacher and its settings come from: single files, folders that name a base, and kohya's LoRA files."""

import json
import re
import shutil
from pathlib import Path

import pytest
import torch
from diffusers import StableDiffusionPipeline, StableDiffusionXLPipeline
from safetensors.torch import load_file, save_file
from torch import nn

from pdmd.config import make_config
from pdmd.sample import load_model
from pdmd.teachers.adapters.original_names import original_name
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources import single_file
from pdmd.teachers.sources.licence import stated_licence
from tests.support.round_trip import difference, pdmd, round_trip, run_card, train
from tests.support.single_files import CLASSES
from tests.support.stock_outputs import assert_same, latents
from tests.support.stock_pipelines import PROMPTS

# Single files


@pytest.mark.integration
@pytest.mark.parametrize("name", ["sd15", "sdxl"])
def test_a_single_file_is_its_pipeline(stock, checkpoint, name):
    file = checkpoint(name)
    expected, settings = load_teacher(str(stock(name))), json.loads((stock(name) / "pdmd.json").read_text())
    teacher = load_teacher(str(file), settings=settings)
    assert_same(latents(teacher), latents(expected))
    assert (teacher.decode(latents(expected)) == expected.decode(latents(expected))).all()
    config = make_config(teacher=str(file))
    assert (config.method, config.lr) == ("trajectory", 5e-5)


@pytest.mark.long
def test_a_single_file_makes_the_round_trip(stock, checkpoint, tmp_path, monkeypatch):
    file, from_single_file = checkpoint("sd15"), StableDiffusionPipeline.from_single_file
    with_tiny_config = lambda file, **options: from_single_file(file, **options | {"config": str(stock("sd15"))})  # noqa: E731
    monkeypatch.setattr(StableDiffusionPipeline, "from_single_file", with_tiny_config)
    trip = round_trip(file, tmp_path)
    assert trip.resumed
    assert max(trip.as_pipeline, trip.as_lora) < 1e-4
    assert "| licence | unknown: " in (tmp_path / "lora" / "README.md").read_text()


@pytest.mark.integration
def test_a_fine_tune_that_predicts_v_is_known_by_its_marks(checkpoint):
    """diffusers would sample it as if it predicted noise."""
    teacher = load_teacher(str(checkpoint("sdxl", v_pred=torch.empty(0), ztsnr=torch.empty(0))), settings={"steps": 4})
    assert teacher.levels.schedule.prediction == "v_prediction"
    assert teacher.grid(4)[0] == 1


@pytest.mark.parametrize(
    ("name", "tensors", "reason"),
    [
        ("lora.safetensors", {"lora_unet_mid.alpha": torch.ones(())}, "a LoRA goes into --set teacher_lora=FILE"),
        ("unet.safetensors", {single_file.UNET_INPUT: torch.ones(8, 4, 3, 3)}, "not a whole text-to-image checkpoint"),
        ("old.ckpt", {"x": torch.ones(1)}, "convert a .ckpt first"),
    ],
)
def test_other_files_are_refused(tmp_path, refused, name, tensors, reason):
    save_file(tensors, tmp_path / name)
    assert reason in refused("train", "--teacher", name)


@pytest.mark.parametrize("missing", ["layers.1.mlp.fc1", "1.1.transformer_blocks.0.ff.net.2", "decoder.conv_out"])
def test_a_checkpoint_with_missing_weights_is_refused(checkpoint, cli, capfd, missing):
    file = checkpoint("sd15")
    save_file({name: x for name, x in load_file(file).items() if missing not in name}, file)
    assert cli("train", "--teacher", file) == 2
    assert "cannot convert" in capfd.readouterr().err


# Folders


@pytest.mark.long
def test_a_folder_with_only_settings_stands_for_its_base(stock, tmp_path):
    """The student keeps the settings and names the base, so it works without the folder."""
    folder = tmp_path / "small"
    folder.mkdir()
    call = {"guidance_scale": 2.0, "guidance_rescale": 0.5}
    (folder / "pdmd.json").write_text(json.dumps({"base": str(stock("sd15")), "width": 64, "height": 32, "call": call}))
    student = shutil.move(train(folder, tmp_path / "run", method="trajectory") / "student", tmp_path / "moved")
    shutil.rmtree(folder)
    model = load_model(str(student))
    assert model.generate(PROMPTS[:1], [0]).shape == (1, 1, 32, 64, 3)
    assert difference(model, run_card(student, stock("sd15"), StableDiffusionPipeline)) < 1e-4
    options = "--with-teacher", "--limit=1", "--report-only", "--out", tmp_path / "bench"
    pdmd("bench", "--suite=diversity", "--model", student, *options)
    teacher = json.loads((tmp_path / "bench" / "sd15" / "generation.json").read_text())["model"]
    assert (teacher["guidance"], teacher["settings"]["call"]) == (2.0, {"guidance_rescale": 0.5})


def test_a_family_takes_such_settings_too(wan_folder, tmp_path):
    (tmp_path / "short").mkdir()
    (tmp_path / "short" / "pdmd.json").write_text(json.dumps({"base": str(wan_folder), "frames": 1, "domain": "open"}))
    student = load_model(str(train(tmp_path / "short", tmp_path / "run")))
    assert (student.teacher.family, student.frames) == ("wan", 1)


@pytest.mark.long
def test_weights_of_only_one_variant_are_exported_without_it(stock, tmp_path):
    """People download only the fp16 files of Stable Diffusion, and diffusers takes one variant for all parts."""
    StableDiffusionPipeline.from_pretrained(stock("sd15")).save_pretrained(
        tmp_path / "half", variant="fp16", max_shard_size="10KB"
    )
    shutil.copy(stock("sd15") / "pdmd.json", tmp_path / "half")
    run = train(tmp_path / "half", tmp_path / "run", method="trajectory")
    pdmd("export", run, tmp_path / "whole")
    assert difference(load_model(str(run)), run_card(tmp_path / "whole", "", StableDiffusionPipeline)) < 1e-4
    assert StableDiffusionPipeline.from_pretrained(tmp_path / "whole").safety_checker is not None


def test_weights_that_are_only_pickles_are_refused(changed, refused):
    folder = changed("sd2")
    weights = folder / "unet" / "diffusion_pytorch_model.safetensors"
    torch.save(load_file(weights), weights.with_suffix(".bin"))
    weights.unlink()
    assert "only as .bin files" in refused("train", "--teacher", folder)


@pytest.mark.parametrize(
    ("card", "licence"),
    [
        ("---\nlicense: openrail++\ntags: [a]\n---\n# SDXL", "openrail++"),
        ("\ufeff---\r\ntags:\r\n- a\r\nlicense: 'mit'\r\n---\r\n", "mit"),
        ("---\nlicense:\n- apache-2.0\n---", "apache-2.0"),
        ("# No front matter\nlicense: mit", "unknown"),
        ("---\nlicense: <script>\n---", "unknown"),
    ],
)
def test_the_licence_is_read_from_the_bases_card(tmp_path, card, licence):
    (tmp_path / "README.md").write_bytes(card.encode())
    assert stated_licence(tmp_path) == licence


@pytest.mark.integration
def test_the_students_card_has_the_bases_licence(changed, tmp_path):
    folder = changed("flux1")
    (folder / "README.md").write_text("---\nlicense: other\nlicense_name: flux-1-dev-non-commercial-license\n---\n")
    pdmd("export", train(folder, tmp_path / "run", "student=full", method="trajectory"), tmp_path / "whole")
    card = (tmp_path / "whole" / "README.md").read_text()
    assert card.startswith("---\nlicense: other\nlicense_name: flux-1-dev-non-commercial-license\n")
    assert "| licence | flux-1-dev-non-commercial-license, as the base's model card states |" in card


# LoRA files of kohya's scripts


def kohya_factors(prefix: str, name: str, layer: nn.Module, rng: torch.Generator) -> dict[str, torch.Tensor]:
    key, (rows, *columns) = prefix + name.replace(".", "_"), layer.weight.shape
    down = torch.randn(2, *columns, generator=rng) / layer.weight[0].numel() ** 0.5
    up = 0.5 * torch.randn(rows, 2, *[1] * (len(columns) - 1), generator=rng)
    return {f"{key}.lora_down.weight": down, f"{key}.lora_up.weight": up, f"{key}.alpha": torch.tensor(1.0)}


def kohya_lora(pipeline, file: Path) -> Path:
    """A LoRA with convolutions for a U-Net and its text encoders. For SDXL it has the original names of the blocks."""
    tensors, rng, is_xl = {}, torch.Generator().manual_seed(0), isinstance(pipeline, StableDiffusionXLPipeline)
    for name, layer in pipeline.unet.named_modules():
        if isinstance(layer, nn.Linear | nn.Conv2d) and "block" in name:
            spelled = original_name(pipeline.unet, f"{name}.weight").removesuffix(".weight") if is_xl else name
            tensors |= kohya_factors("lora_unet_", spelled, layer, rng)
    encoders = (
        {"te1": pipeline.text_encoder, "te2": pipeline.text_encoder_2} if is_xl else {"te": pipeline.text_encoder}
    )
    for short, encoder in encoders.items():
        for name, layer in encoder.named_modules():
            if isinstance(layer, nn.Linear) and "layers" in name:
                tensors |= kohya_factors(f"lora_{short}_text_model_", name.removeprefix("text_model."), layer, rng)
    save_file(tensors, file)
    return file


def kohya_flux_lora(pipeline, file: Path) -> Path:
    """FLUX's original code has one layer for queries, keys and values."""
    tensors, rng = {}, torch.Generator().manual_seed(0)
    for name, rows in {"double_blocks.0.img_attn.qkv": 96, "double_blocks.0.txt_attn.proj": 32}.items():
        tensors |= kohya_factors("lora_unet_", name, nn.Linear(32, rows), rng)
    save_file(tensors, file)
    return file


@pytest.mark.parametrize(("name", "write"), [("sd15", kohya_lora), ("sdxl", kohya_lora), ("flux1", kohya_flux_lora)])
@pytest.mark.long
def test_a_kohya_lora_changes_the_teacher_as_diffusers_would(stock, tmp_path, name, write):
    pipeline = CLASSES[name].from_pretrained(stock(name))
    file = write(pipeline, tmp_path / "mine.safetensors")
    pipeline.load_lora_weights(tmp_path, weight_name=file.name)
    pipeline.fuse_lora()
    pipeline.unload_lora_weights()
    pipeline.save_pretrained(tmp_path / "fused")
    shutil.copy(stock(name) / "pdmd.json", tmp_path / "fused")
    expected = latents(load_teacher(str(tmp_path / "fused")))
    plain = latents(load_teacher(str(stock(name)), embeddings=tmp_path / "cache"))
    assert (plain - expected).abs().max() > 1e-2 * expected.abs().max()
    assert_same(latents(load_teacher(str(stock(name)), lora=[str(file)])), expected)
    assert_same(latents(load_teacher(str(stock(name)), lora=[str(file)], embeddings=tmp_path / "cache")), expected)


@pytest.mark.long
def test_a_students_files_include_the_kohya_lora(stock, tmp_path):
    """Also its changes of the text encoder, so that they fit the published base."""
    file = kohya_lora(StableDiffusionPipeline.from_pretrained(stock("sd15")), tmp_path / "mine.safetensors")
    trip = round_trip(stock("sd15"), tmp_path, f"teacher_lora={file}")
    assert max(trip.as_pipeline, trip.as_lora) < 1e-4
    exported = load_file(tmp_path / "lora" / "expert_1.safetensors")
    assert {re.sub(r"\..*", "", name) for name in exported} == {"unet", "text_encoder"}
    train(stock("sd15"), tmp_path / "again", f"teacher_lora={file}", f"start_from={tmp_path / 'run'}")
