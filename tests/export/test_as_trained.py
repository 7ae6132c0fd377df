"""An export loads as it was trained: its model card's program runs to the end, and the screen names what would not."""

import json
import re
import shutil
import textwrap
from pathlib import Path

import pytest
import torch
from diffusers.loaders.single_file_utils import convert_wan_transformer_to_diffusers
from PIL import Image
from safetensors.torch import load_file

from pdmd.export.formats import export
from pdmd.flow import time_grid
from pdmd.media import read_video
from pdmd.sample import load_model
from pdmd.teachers import Compute
from pdmd.teachers.families import FAMILIES
from pdmd.teachers.load import load_teacher
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.new_families import documented_ltx
from tests.support.random_students import trained_adapter, write_fine_tune
from tests.support.round_trip import card_code, difference, run_card

WAN = "Wan2.1-T2V-1.3B-Diffusers"
LONG = pytest.mark.long


def student_of(base: Path, to: Path, experts: int = 1, **options) -> Path:
    """A LoRA student of four steps. `options` are those of `load_teacher`."""
    teacher = load_teacher(str(base), **options)
    nets = [trained_adapter(teacher, k, level=1 - k / experts) for k in range(experts)]
    grid = teacher.student_grid(time_grid(4, 5.0))
    teacher.write_student(nets, grid, [step * experts // 4 for step in range(4)], to)
    return to


def lines(capsys, kind: str) -> list[str]:
    return [line for line in capsys.readouterr().err.splitlines() if line.startswith(f"{kind}:")]


def assert_both_cards_save_a_sample(base: Path, student: Path, frames: int) -> None:
    """Runs the programs in the current folder."""
    size = load_teacher(str(base)).size
    for form in "lora", "diffusers":
        folder = export(str(student), Path(form), form)
        image = Image.fromarray(stock_pipelines.picture(0))
        exec(str(card_code(folder)), {"FOLDER": str(folder), "BASE": str(base), "PROMPT": "a red", "IMAGE": image})
        saved = Path("image.png" if frames == 1 else "clip.mp4")
        assert read_video(saved).frames.shape == (frames, *size, 3)
        saved.unlink()


@pytest.mark.integration
@pytest.mark.parametrize(
    ("name", "frames"),
    [
        ("wan2.1", 1),
        *(pytest.param(name, 1, marks=LONG) for name in tiny_pipelines.MODELS if name != "wan2.1"),
        *(pytest.param(name, 5, marks=LONG) for name in tiny_pipelines.MODELS if name.startswith("wan")),
    ],
)
def test_the_cards_of_a_family_save_a_sample(name, frames, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    base = tiny_pipelines.MODELS[name](tmp_path / "base", frames=frames, **tiny_pipelines.size_of(name))
    student = student_of(base, tmp_path / "student", experts=2 if name.startswith("wan") else 1)
    assert_both_cards_save_a_sample(base, student, frames)
    if name.startswith("wan"):  # without a length, ComfyUI's nodes for video make a clip
        nodes = json.loads(Path("lora/comfyui.json").read_text()).values()
        assert [node["inputs"]["length"] for node in nodes if node["_meta"]["title"] == "Size"] == [frames]


@LONG
@pytest.mark.parametrize("name", ["own family", "ltx", "cogvideox", "hunyuan_video"])
def test_the_cards_of_other_video_pipelines_save_one_frame(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    if name == "own family":
        monkeypatch.setitem(FAMILIES, "LTXPipeline", documented_ltx())
        base = tiny_pipelines.ltx(tmp_path / "base")
        settings = json.loads((base / "pdmd.json").read_text())
        (base / "pdmd.json").write_text(json.dumps(settings | {"frames": 1}))
    else:
        base = stock_pipelines.save(stock_pipelines.BUILDERS[name], tmp_path / "base", frames=1)
    assert_both_cards_save_a_sample(base, student_of(base, tmp_path / "student"), 1)


def test_the_card_makes_pdmds_own_image_with_a_video_model(tmp_path):
    base = tiny_pipelines.wan21(tmp_path / "base", frames=1)
    student = load_model(str(student_of(base, tmp_path / "student", experts=2)))
    assert difference(student, run_card(tmp_path / "student", base, student.teacher.pipeline_class)) < 1e-4


@pytest.mark.parametrize(
    ("name", "experts", "form", "way"),
    [
        ("qwen-image", 2, "diffusers", "model card"),
        ("wan2.1", 4, "diffusers", "model card"),
        ("wan2.2", 1, "lora", "--format diffusers"),
        ("wan2.2", 4, "diffusers", "model card"),
        ("wan2.2", 4, "lora", "model card"),
        ("wan2.1", 2, "diffusers", ""),
    ],
)
def test_experts_that_diffusers_would_lose_are_named_with_a_way_that_works(
    tiny, tmp_path, capsys, name, experts, form, way
):
    export(str(student_of(tiny(name), tmp_path / "student", experts)), tmp_path / "out", form)
    notes = [line for line in lines(capsys, "note") if "diffusers" in line]
    assert [way in line for line in notes] == ([True] if way else [])


@pytest.mark.parametrize("experts", [1, 2])
def test_a_second_unet_is_named(tmp_path, capsys, experts):
    teacher = load_teacher(str(tiny_pipelines.unconditional(tmp_path / "base")))
    nets = [teacher.network() for _ in range(experts)]
    teacher.write_student(nets, teacher.student_grid(time_grid(2, 1.0)), [0, experts - 1], tmp_path / "student")
    export(str(tmp_path / "student"), tmp_path / "out")
    assert ["2 experts" in line for line in lines(capsys, "note")] == [True] * (experts - 1)


@pytest.mark.parametrize("dtype", ["float32", "bfloat16"])
def test_an_export_in_float32_is_loaded_in_float32(wan_folder, tmp_path, dtype):
    out = export(str(student_of(wan_folder, tmp_path / "student")), tmp_path / "out", compute=Compute(dtype))
    card = (out / "README.md").read_text()
    assert ("torch.bfloat16" in card) == (dtype == "bfloat16")
    assert ("--dtype bfloat16" in card) == (dtype == "float32")


@pytest.mark.parametrize("form", ["lora", "diffusers"])
def test_readmes_student_gets_no_warning_and_a_note_on_the_teachers_lora(wan_folder, tmp_path, capsys, form):
    base = shutil.copytree(wan_folder, tmp_path / WAN)
    (file,) = write_fine_tune(base, tmp_path / "fine-tune")
    student = student_of(base, tmp_path / "student", experts=2, lora=[str(file)])
    capsys.readouterr()
    out = export(str(student), tmp_path / "out", form)
    screen = capsys.readouterr().err
    assert "warning" not in screen
    for text in screen, (out / "README.md").read_text():
        assert any(file.name in line and "again" in line for line in text.splitlines())


def test_qwen_image_is_not_loaded_in_fp8_without_scales(tiny, tmp_path):
    student = student_of(shutil.copytree(tiny("qwen-image"), tmp_path / "Qwen-Image"), tmp_path / "student")
    assert "qwen_image_bf16.safetensors" in (student / "comfyui.json").read_text()


def test_the_card_converts_a_fine_tune_of_wan_for_comfyui(tiny, tmp_path, monkeypatch, capsys):
    """diffusers' converter from the original names, which ComfyUI reads, must give the base's weights back."""
    monkeypatch.chdir(tmp_path)
    base = tiny("wan2.2")
    out = export(str(student_of(base, tmp_path / "student", experts=2)), tmp_path / "out", "lora")
    assert not lines(capsys, "warning")
    program = re.search(r"^    from pathlib.*\n(    .*\n)+", (out / "README.md").read_text(), re.MULTILINE)
    exec(textwrap.dedent(program[0]), {"BASE": base})
    nodes = json.loads((out / "comfyui.json").read_text()).values()
    files = [node["inputs"]["unet_name"] for node in nodes if node["class_type"] == "UNETLoader"]
    for file, expert in zip(files, load_teacher(str(base)).experts, strict=True):
        original = load_file(file)
        assert {"head.modulation", "blocks.0.modulation", "blocks.0.norm3.weight"} <= original.keys()
        assert not any(re.search(r"attn[12]|to_|net\.|condition_embedder|proj_out", name) for name in original)
        torch.testing.assert_close(convert_wan_transformer_to_diffusers(original), dict(expert.state_dict()))
