"""`start_from` reads LoRA files by the rules of `--lora` and `teacher_lora`."""

from pathlib import Path

import pytest
import torch
from safetensors.torch import save_file

from pdmd.errors import UserError
from pdmd.teachers import Lora
from pdmd.teachers.load import load_teacher, start_student
from pdmd.teachers.runtime.lora import product
from tests.comfyui.students import write_student
from tests.support import stock_pipelines
from tests.support.random_students import trained_adapter
from tests.support.short_settings import TINY_OPTIONS

LAYER = "blocks.0.attn1.to_q"
#: A noise level of each expert of `write_student`, and of each transformer of the tiny Wan2.2.
LEVELS = 1.0, 0.5


def write_lora(file: Path, seed: int, layer: str = LAYER, width: int = 24) -> torch.Tensor:
    """Write a LoRA of one layer, and return its change of the weight."""
    a, b = torch.randn(2, 2, width, generator=torch.Generator().manual_seed(seed))
    save_file({f"{layer}.lora_A.weight": a, f"{layer}.lora_B.weight": b.T.contiguous()}, file)
    return b.T @ a


def changes_of(net) -> dict[str, torch.Tensor]:
    return {layer: product(a, b) for layer, (a, b) in net.factors().items()}


def started(teacher, *files: Path, rank: int = 4) -> list[dict[str, torch.Tensor]]:
    """What each of two new experts changes in the teacher."""
    nets = [teacher.network(level, Lora(f"new_{k}", rank, 3, k)) for k, level in enumerate(LEVELS)]
    start_student(",".join(map(str, files)), teacher, nets, LEVELS)
    return [changes_of(net) for net in nets]


def test_files_for_one_transformer_add_up(wan_folder, tmp_path):
    files = tmp_path / "fast.safetensors", tmp_path / "ink.safetensors"
    expected = write_lora(files[0], 0) + write_lora(files[1], 1)
    for changes in started(load_teacher(str(wan_folder)), *files):
        torch.testing.assert_close(changes[LAYER], expected)


def test_each_transformer_gets_its_half_of_a_pair(tiny, tmp_path, refused):
    high, low = tmp_path / "high_noise_model.safetensors", tmp_path / "low_noise_model.safetensors"
    expected = [write_lora(high, 0), write_lora(low, 1)]
    changes = started(load_teacher(str(tiny("wan2.2"))), high, low)
    torch.testing.assert_close([change[LAYER] for change in changes], expected)
    train = "train", "--teacher", tiny("wan2.2"), *TINY_OPTIONS, "--dry-run"
    assert "HIGH, LOW" in refused(*train, f"--set=start_from={low},{high}")
    assert "half of a pair" in refused(*train, f"--set=start_from={high}")


@pytest.mark.parametrize("suffix", ["", "_comfyui"])
@pytest.mark.parametrize("name", ["wan", pytest.param("hunyuan_video", marks=pytest.mark.integration)])
def test_the_teachers_lora_is_taken_out_of_a_students_files(name, suffix, wan_folder, tmp_path):
    """HunyuanVideo's file for ComfyUI fuses queries, keys and values, which must not raise the rank."""
    style = tmp_path / "ink.safetensors"
    if name == "wan":
        base = wan_folder
        write_lora(style, 0)
    else:
        base = stock_pipelines.save(stock_pipelines.hunyuan_video, tmp_path / "base")
        write_lora(style, 0, "transformer_blocks.0.attn.to_k", width=32)
    student = write_student(base, tmp_path / "student", [str(style)])
    files = [student / f"expert_{k}{suffix}.safetensors" for k in (2, 1)]
    teacher = load_teacher(str(base), lora=[str(style)])
    expected = [changes_of(trained_adapter(teacher, k, spread=0.3)) for k in range(2)]
    torch.testing.assert_close(started(teacher, *files, rank=2), expected)
    with pytest.raises(UserError, match="includes the teacher_lora"):
        started(load_teacher(str(base)), *files)
    with pytest.raises(UserError, match="twice"):
        started(teacher, style)


def test_a_dense_change_by_the_teachers_lora_needs_the_files_for_diffusers(wan_folder, tmp_path):
    """In ComfyUI's file, the student's factors for that weight are added to the difference."""
    style = str(tmp_path / "ink.safetensors")
    save_file({f"{LAYER}.diff": torch.full((24, 24), 0.1)}, style)
    student = write_student(wan_folder, tmp_path / "student", [style])
    teacher = load_teacher(str(wan_folder), lora=[style])
    with pytest.raises(UserError, match=r"expert_K\.safetensors"):
        started(teacher, *student.glob("expert_?_comfyui.safetensors"))
    expected = [changes_of(trained_adapter(teacher, k, spread=0.3)) for k in range(2)]
    torch.testing.assert_close(started(teacher, *student.glob("expert_?.safetensors")), expected)
