"""A teacher, a pipeline and a student of Wan2.2 give each LoRA file to the same transformers, and say the same."""

from pathlib import Path

import pytest
import torch
from diffusers import WanTransformer3DModel
from safetensors.torch import load_file

from pdmd.errors import UserError
from pdmd.sample import load_model
from pdmd.teachers import load_teacher
from pdmd.teachers.adapters.lora_routing import as_sampling_options, is_half_of_pair, report_routing
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.lora_files import Loras
from tests.support.foreign_models import write_lora
from tests.support.random_students import write_student
from tests.support.short_settings import TINY_OPTIONS

LAYER = "blocks.0.attn1.to_v"
#: The files, those that the transformers for high and for low noise get, and what the user is warned of.
CASES = [
    ("ink", "ink", "ink", ""),
    ("ink_high ink_high", "ink_high", "ink_high", ""),
    ("ink_high ink_low", "ink_high", "ink_low", ""),
    ("ink anna", "ink", "anna", "give it twice"),
    ("ink ink anna anna", "ink anna", "ink anna", ""),
]


@pytest.fixture(scope="module")
def student(tiny, tmp_path_factory) -> Path:
    return write_student(tiny("wan2.2"), 2, tmp_path_factory.mktemp("routing") / "student", "full")


def files_of(names: str) -> list[str]:
    return [f"{name}.safetensors" for name in names.split()]


@pytest.fixture(autouse=True)
def loras(tiny, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    net = WanTransformer3DModel.from_pretrained(tiny("wan2.2") / "transformer")
    for seed, file in enumerate(files_of("ink ink_high ink_low anna")):
        write_lora(Path(file), net, "transformer", seed)


def weights_of(kind: str, model: Path, files: list[str]) -> list[torch.Tensor]:
    """A layer's weight in the networks for high and for low noise."""
    if kind == "teacher":
        nets = load_teacher(str(model), lora=files).experts
    elif kind == "pipeline":
        pipeline = load_model(model, lora=files, scheduler="UniPCMultistepScheduler").pipeline
        nets = pipeline.transformer, pipeline.transformer_2
    else:
        nets = load_model(model, lora=files).teacher.experts
    return [net.get_submodule(LAYER).weight.detach() for net in nets]


def change_by(file: str) -> torch.Tensor:
    a, b = (load_file(file)[f"transformer.{LAYER}.lora_{factor}.weight"] for factor in "AB")
    return b @ a


@pytest.mark.parametrize(("given", "high", "low", "warning"), CASES)
@pytest.mark.parametrize("kind", ["teacher", "pipeline", "student"])
def test_each_transformer_gets_its_files(kind, given, high, low, warning, tiny, student) -> None:
    model = student if kind == "student" else tiny("wan2.2")
    merged, plain = weights_of(kind, model, files_of(given)), weights_of(kind, model, [])
    for after, before, names in zip(merged, plain, (high, low), strict=True):
        torch.testing.assert_close(after - before, sum(map(change_by, files_of(names))), rtol=0, atol=1e-5)


@pytest.mark.parametrize("kind", ["teacher", "pipeline", "student"])
def test_an_incomplete_pair_is_refused(kind: str, tiny, student) -> None:
    with pytest.raises(UserError, match="two transformers and got 3 LoRA files"):
        weights_of(kind, student if kind == "student" else tiny("wan2.2"), files_of("ink_high ink_low anna"))


@pytest.mark.parametrize(("given", "high", "low", "warning"), CASES)
@pytest.mark.parametrize("kind", ["train", "dry run", "pipeline", "student"])
def test_each_command_warns_of_the_same_files(kind, given, high, low, warning, tiny, student, cli, capfd) -> None:
    files = files_of(given)
    train = "train", "--teacher", tiny("wan2.2"), *TINY_OPTIONS, f"--set=teacher_lora={','.join(files)}"
    sample = *(f"--lora={file}" for file in files), "--prompt=a red circle"
    commands = {
        "train": train,
        "dry run": (*train, "--dry-run"),
        "pipeline": ("sample", tiny("wan2.2"), *sample, "--steps=1"),
        "student": ("sample", student, *sample),
    }
    assert cli(*commands[kind]) == 0
    warnings = [line for line in capfd.readouterr().err.splitlines() if line.startswith("warning") and "ink" in line]
    assert [warning in line for line in warnings] == ([True] if warning else [])
    if given == "ink anna":
        twice = files_of("ink ink anna anna")
        assert (",".join(twice) if kind in ("train", "dry run") else " --lora ".join(twice)) in warnings[0]


@pytest.mark.parametrize(
    ("given", "refusal"), [("ink_low", "half of a pair"), ("ink_low ink_high", "is for low noise")]
)
@pytest.mark.parametrize("kind", ["train", "bench", "student"])
def test_no_file_goes_against_its_name(kind, given, refusal, tiny, student, cli, capfd) -> None:
    files = files_of(given)
    loras = [f"--lora={file}" for file in files]
    commands = {
        "train": ("train", "--teacher", tiny("wan2.2"), f"--set=teacher_lora={','.join(files)}", "--dry-run"),
        "bench": ("bench", "--model", tiny("wan2.2"), *loras, "--dry-run"),
        "student": ("sample", student, *loras, "--prompt=a red circle"),
    }
    assert cli(*commands[kind]) == 2
    assert refusal in capfd.readouterr().err


@pytest.fixture
def route(tiny, tmp_path):
    """Return a function that routes empty files with these names, in a folder whose name misleads."""

    def report(*names: str) -> None:
        files = [tmp_path / "low_noise" / f"{name}.safetensors" for name in names]
        for file in files:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.touch()
        report_routing(find_model(str(tiny("wan2.2"))), Loras(list(map(str, files))), as_sampling_options)

    return report


@pytest.mark.parametrize(
    ("high", "low"),
    [
        ("dance_high_noise/epoch40/adapter_model", "dance_low_noise/epoch35/adapter_model"),
        ("high_noise/first/out/dance", "low_noise/second/out/dance"),
        ("DanceHighNoise", "DanceFinalLowNoise"),
        ("wan22_dance_HN", "wan22_dance_final_LN"),
        ("wan22-dance-H-e40", "wan22-dance-L-e35"),
        ("DanceHigh", "DanceLow"),
        ("high_heels_H", "high_heels_L"),
        ("dance_high", "dance_final_low"),
    ],
)
def test_the_names_of_trainers_and_of_downloads_show_the_order(route, capfd, high, low) -> None:
    route(high, low)
    assert "warning" not in capfd.readouterr().err
    with pytest.raises(UserError, match="is for low noise"):
        route(low, high)


@pytest.mark.parametrize(
    "names",
    [
        ("epoch10/adapter_model", "epoch40/adapter_model"),
        ("anna-L", "ink-H"),
        ("LowPoly", "HighHeels"),
        ("low_poly", "high_heels_style"),
        ("GlowNoise", "kiln"),
        ("ink", "sky_high"),
        ("low_vram/ink", "other/anna"),
    ],
)
def test_other_names_do_not_show_the_order(route, capfd, names) -> None:
    route(*names)
    assert "to apply a file to every expert" in capfd.readouterr().err


def test_a_single_file_is_half_of_a_pair_only_by_its_own_name(tmp_path) -> None:
    for name, is_half in ("dance_LN/epoch40/adapter_model", True), ("low_noise/ink/adapter_model", False):
        file = tmp_path / f"{name}.safetensors"
        file.parent.mkdir(parents=True)
        file.touch()
        assert is_half_of_pair(str(file)) == is_half


@pytest.mark.parametrize(
    "name", ["high_heels_style", "low-poly", "wan22_low_light_v2", "ultra high detail", "sky_high", "lay-low_v2"]
)
def test_a_word_for_what_a_lora_shows_names_no_transformer(name) -> None:
    Path(f"{name}.safetensors").touch()
    assert not is_half_of_pair(f"{name}.safetensors")


@pytest.mark.parametrize(
    ("name", "twin"),
    [
        ("dance_HIGH", "dance_LOW"),
        ("dance_low_v2", "dance_high_v3"),
        ("dance_high_lora_rank32", "dance_low_lora_rank32"),
        ("low_fp16", "high_fp16"),
        ("dance_low/epoch40/adapter_model", "dance_high/epoch35/adapter_model"),
    ],
)
def test_a_label_names_a_transformer_once_its_twin_is_there(name, twin) -> None:
    for stem, is_half in (name, False), (twin, True):
        Path(stem).parent.mkdir(parents=True, exist_ok=True)
        Path(f"{stem}.safetensors").touch()
        assert is_half_of_pair(f"{name}.safetensors") == is_half


def test_a_noise_level_in_a_name_needs_no_twin() -> None:
    Path("danceLownoise.safetensors").touch()
    assert is_half_of_pair("danceLownoise.safetensors")
