"""An export has files that ComfyUI loads whole, or it says why not. layers.json stands in for ComfyUI."""

import json
import shutil
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file, save_file

from pdmd.export.formats import export
from pdmd.sample import load_model
from pdmd.teachers import Compute
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.model_files import read_student
from tests.comfyui.students import LAYERS, layers_in, without_block_numbers, write_lora_of_every_layer, write_student
from tests.support import stock_pipelines, tiny_pipelines

KNOWN = json.loads(LAYERS.read_text())
FILE = "expert_1_comfyui.safetensors"


def base_of(name: str, folder: Path, **settings) -> Path:
    if name in stock_pipelines.BUILDERS:
        return stock_pipelines.save(stock_pipelines.BUILDERS[name], folder / "base", **settings)
    return tiny_pipelines.MODELS["wan2.1" if name == "wan" else name](folder / "base", **settings)


def exported(base: Path, lora: list[str] | None = None) -> Path:
    return export(str(write_student(base, base.with_name("student"), lora or ())), base.with_name("out"), "lora")


def nodes_of(out: Path, class_type: str) -> list[dict]:
    nodes = json.loads((out / "comfyui.json").read_text()).values()
    return [node["inputs"] for node in nodes if node["class_type"] == class_type]


def test_the_stored_names_are_of_the_version_that_the_manual_states():
    assert f"ComfyUI {KNOWN['ComfyUI']} ran" in (Path(__file__).parents[2] / "docs/models.md").read_text()


@pytest.mark.integration
@pytest.mark.parametrize("name", sorted(KNOWN.keys() - {"ComfyUI"}))
def test_comfyui_knows_every_layer_and_the_file_holds_the_whole_change(name, tmp_path):
    """The teacher's LoRA changes every layer. pdmd reads the file back, to compare it with the one for diffusers."""
    base = base_of(name, tmp_path)
    out = exported(base, [write_lora_of_every_layer(load_teacher(str(base)).experts[0], tmp_path / "all.safetensors")])
    assert without_block_numbers(layers_in(load_file(out / FILE))) <= set(KNOWN[name])
    theirs, ours = (load_teacher(str(base), lora=[str(out / file)]) for file in (FILE, "expert_1.safetensors"))
    torch.testing.assert_close(theirs.experts[0].state_dict(), ours.experts[0].state_dict())


@pytest.mark.integration
def test_stable_diffusion_gets_the_sigmas_of_its_timesteps(tmp_path):
    """Three steps start at timestep 998, where ComfyUI's sampler alone would start with too little noise."""
    out = exported(base_of("sd15", tmp_path))
    signal = torch.cumprod(1 - torch.linspace(0.00085**0.5, 0.012**0.5, 1000).double() ** 2, 0)[[998, 665, 332]]
    a, b, c = ((1 - signal) / signal).sqrt().tolist()
    sigmas = [list(map(float, node["sigmas"].split(","))) for node in nodes_of(out, "ManualSigmas")]
    expected = [float(signal[0] ** -0.5)], [a, b, c], [c, 0]
    assert sigmas == [pytest.approx(levels, rel=1e-4) for levels in expected]
    assert [node["add_noise"] for node in nodes_of(out, "SamplerCustom")] == [False, False]


@pytest.mark.integration
def test_flux_gets_its_guidance_its_padding_and_the_teachers_change_of_clip(tmp_path):
    base = base_of("flux1", tmp_path, call={"guidance_scale": 2.5})
    teacher = load_teacher(str(base))
    style = write_lora_of_every_layer(teacher.experts[0], tmp_path / "all.safetensors", teacher.pipeline.text_encoder)
    out = exported(base, [style])
    assert [node["guidance"] for node in nodes_of(out, "FluxGuidance")] == [2.5]
    (padding,) = nodes_of(out, "T5TokenizerOptions")
    assert padding["min_length"] == 512
    assert json.loads((out / "comfyui.json").read_text())[padding["clip"][0]]["class_type"] == "LoraLoader"


def assert_is_told(out: Path, capsys, reason: str) -> None:
    for text in capsys.readouterr().err, (out / "README.md").read_text():
        assert any("ComfyUI" in line and reason in line for line in text.splitlines())


@pytest.mark.integration
@pytest.mark.parametrize(
    ("name", "reason", "has_lora"),
    [("sana", "SanaPipeline", False), ("kontext", "editing", True), ("hunyuan_video", "prompt_template", True)],
)
def test_what_comfyui_cannot_run_is_named_and_not_written(name, reason, has_lora, tmp_path, capsys):
    out = exported(base_of(name, tmp_path))
    assert_is_told(out, capsys, reason)
    assert [file.name for file in sorted(out.glob("*comfyui*"))][:1] == [FILE] * has_lora


@pytest.mark.integration
def test_another_noise_schedule_gets_no_workflow(tmp_path, capsys):
    base = base_of("sd15", tmp_path)
    file = base / "scheduler/scheduler_config.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"beta_schedule": "linear"}))
    out = exported(base)
    assert_is_told(out, capsys, "noise schedule")
    assert not (out / "comfyui.json").exists()


def test_a_change_that_comfyui_would_skip_leaves_the_files_to_lightx2v(tiny, tmp_path, capsys):
    base = shutil.copytree(tiny("wan2.2"), tmp_path / "base")
    table = load_teacher(str(base)).experts[0].scale_shift_table
    save_file({"scale_shift_table.diff": torch.ones_like(table)}, tmp_path / "mine.safetensors")
    out = exported(base, [str(tmp_path / "mine.safetensors")])
    assert_is_told(out, capsys, "scale_shift_table")
    assert not list(out.glob("*comfyui*"))
    for lora in json.loads((out / "lightx2v.json").read_text())["lora_configs"]:
        assert "diffusion_model.head.diff_m" in load_file(out / lora["path"])


@pytest.mark.integration
def test_a_student_that_was_stored_without_files_for_comfyui_gets_them(tmp_path):
    """Up to 0.19.0, a student of SDXL had only diffusers' files."""
    student = write_student(base_of("sdxl", tmp_path), tmp_path / "student")
    expected = load_file(student / FILE)
    for file in *student.glob("*comfyui*"), student / "SHA256SUMS":
        file.unlink(missing_ok=True)
    out = export(str(student), tmp_path / "out", "lora")
    torch.testing.assert_close(load_file(out / FILE), expected)
    (sizes,) = nodes_of(out, "CLIPTextEncodeSDXL")
    assert [sizes[key] for key in ("height", "width", "target_height", "target_width")] == [64, 96, 32, 48]


@pytest.mark.integration
def test_bfloat16_halves_every_file_and_keeps_the_student(tmp_path):
    base = base_of("sd15", tmp_path)
    teacher = load_teacher(str(base))
    style = write_lora_of_every_layer(teacher.experts[0], tmp_path / "all.safetensors", teacher.pipeline.text_encoder)
    for loras, folder in ([], tmp_path / "plain"), ([style], tmp_path / "styled"):
        student = write_student(base, folder, loras)
        out = export(str(student), folder.with_suffix(".half"), "lora", compute=Compute("bfloat16"))
        for file in out.rglob("*.safetensors"):
            assert {x.dtype for key, x in load_file(file).items() if not key.endswith(".alpha")} == {torch.bfloat16}
        assert read_student(out).grid == read_student(student).grid
        half, whole = (load_model(str(model)).latents(["a red fox"], [0]) for model in (out, student))
        assert (half - whole).abs().max() < 0.02 * whole.abs().max()
