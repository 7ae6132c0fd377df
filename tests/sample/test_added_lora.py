"""A LoRA on top of a student, such as a style, reaches every expert, and each expert keeps its own steps."""

import json
import re
import shutil
import textwrap
from contextlib import nullcontext
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file, save_file

from pdmd.errors import UserError
from pdmd.export.formats import export
from pdmd.sample import load_model, load_source, noise
from pdmd.sample.resolve import resolve
from pdmd.teachers import Compute, load_teacher
from pdmd.teachers.sources.find import find_model
from pdmd.train.students.training_teacher import training_teacher
from tests.support import tiny_pipelines
from tests.support.foreign_models import write_lora, write_settings
from tests.support.random_students import student_of, write_student
from tests.support.short_settings import ONE_UPDATE
from tests.support.tiny_pipelines import stock_latents, stock_noise

from .conftest import result_of

PROMPT = "a red circle"
LAYER = "blocks.0.attn1.to_v"
RANK, ALPHA = 2, 5


def write_style(base: Path, file: Path, seed: int = 0, times: float = 0.3) -> str:
    """A LoRA as diffusers saves it, with an alpha that differs from its rank."""
    tensors = load_file(write_lora(file, load_teacher(str(base)).experts[0], "transformer", seed))
    config = {"transformer.r": RANK, "transformer.lora_alpha": ALPHA, "transformer.target_modules": ["to_v"]}
    save_file({key: times * x for key, x in tensors.items()}, file, {"lora_adapter_metadata": json.dumps(config)})
    return str(file)


def change_by(file: str) -> torch.Tensor:
    a, b = (load_file(file)[f"transformer.{LAYER}.lora_{factor}.weight"] for factor in "AB")
    return ALPHA / RANK * b @ a


def latents(model) -> torch.Tensor:
    return stock_latents(model.teacher, model.latents([PROMPT], [3]))


def by_its_card(folder: Path, base: Path, teacher, files: list[str]) -> torch.Tensor:
    """The latents of stock diffusers, by the model card's code with its lines for a further LoRA."""
    card = (folder / "README.md").read_text()
    blocks = [
        re.search(r"^    .*\n(    .*\n)*", card.partition(x)[2], re.MULTILINE) for x in ("or newer:", "### Add a")
    ]
    usual, further = (textwrap.dedent(block[0]) for block in blocks)
    code = re.sub(r".*pipe\((prompt.*\))\.(frames|images)\[0\].*", further + r"result = pipe(**MORE, \1", usual)
    more = {"latents": stock_noise(teacher, noise(teacher, [3], teacher.frames)), "output_type": "latent"}
    names = {"BASE": base, "FOLDER": folder, "PROMPT": PROMPT, "MORE": more, "LORA": files[0], "LORA_2": files[-1]}
    exec(code.replace("cuda", "cpu").replace("bfloat16", "float32"), names)
    first = names["result"][0]
    exec(next(line for line in code.splitlines() if line.startswith("result = ")), names)
    torch.testing.assert_close(names["result"][0], first)  # a second call gives the same
    return first


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["lora", "full"])
@pytest.mark.parametrize(("name", "phases", "count"), [("wan2.1", 2, 1), ("wan2.2", 2, 2), ("qwen-image", 1, 1)])
def test_a_student_with_a_lora_equals_stock_diffusers(tiny, tmp_path, name, phases, count, kind) -> None:
    base = tiny(name)
    student = write_student(base, phases, tmp_path / "student", kind, change=0.05)
    files = [write_style(base, tmp_path / f"style-{seed}.safetensors", seed) for seed in range(count)]
    model, plain = load_model(student, lora=files), load_model(student)
    torch.testing.assert_close(latents(model), by_its_card(student, base, model.teacher, files), rtol=0, atol=1e-4)
    assert (latents(model) - latents(plain)).abs().max() > 1e-2
    assert model.identity.keys() - plain.identity.keys() == {"added_lora"}


@pytest.mark.integration
@pytest.mark.parametrize("name", ["wan2.1", "wan2.2"])
@pytest.mark.parametrize("count", [1, 2])
def test_an_export_knows_if_two_files_are_a_pair(tmp_path, capfd, name, count) -> None:
    """Both exports have two transformers, and their teacher is gone."""
    base = tiny_pipelines.MODELS[name](tmp_path / "base")
    names = ["style"] if count == 1 else ["style-high", "style-low"]
    files = [write_style(base, tmp_path / f"{name}.safetensors", seed) for seed, name in enumerate(names)]
    student = write_student(base, 2, tmp_path / "student")
    expected = latents(load_model(student, lora=files, lora_strength=[0.5, 1.5][:count]))
    whole = export(str(student), tmp_path / "whole")
    shutil.rmtree(base)
    capfd.readouterr()
    model = load_model(whole, lora=files, lora_strength=[0.5, 1.5][:count])
    torch.testing.assert_close(latents(model), expected, rtol=0, atol=1e-4)
    assert "warning" not in capfd.readouterr().err


@pytest.mark.integration
@pytest.mark.parametrize("guidance", [3.0, [4.0, 2.0]])
def test_a_student_of_an_earlier_release_asks_its_teacher_about_pairs(tmp_path, guidance) -> None:
    """Once the teacher is gone, only two scales of guidance show that it had two transformers."""
    base = tiny_pipelines.wan_two(tmp_path / "base", guidance=guidance)
    files = [write_style(base, tmp_path / f"style-{seed}.safetensors", seed) for seed in range(2)]
    student = write_student(base, 2, tmp_path / "student", "full")
    record = json.loads((student / "student.json").read_text())
    del record["teacher"]["boundaries"]
    (student / "student.json").write_text(json.dumps(record))
    assert load_model(student, lora=files).identity["added_lora"]["transformers"] == [0, 1]
    shutil.rmtree(base)
    is_pair = "transformers" in load_model(student, lora=files).identity["added_lora"]
    assert is_pair == isinstance(guidance, list)
    if not is_pair:
        halves = [
            shutil.copy(file, tmp_path / f"{name}.safetensors")
            for file, name in zip(files, ("high", "low"), strict=True)
        ]
        with pytest.raises(UserError, match=r"takes LoRAs in pairs.*--teacher"):
            load_model(student, lora=halves)


def test_pairs_must_be_complete(tiny, tmp_path) -> None:
    student = write_student(tiny("wan2.2"), 2, tmp_path / "student")
    with pytest.raises(UserError, match="half of a pair"):
        load_model(student, lora=write_style(tiny("wan2.2"), tmp_path / "dance_HIGH_noise.safetensors"))
    with pytest.raises(UserError, match="two transformers and got 3 LoRA files"):
        load_model(student, lora=[write_style(tiny("wan2.2"), tmp_path / "style.safetensors")] * 3)


@pytest.fixture(scope="module")
def students(tiny, tmp_path_factory) -> dict[str, str]:
    folder = tmp_path_factory.mktemp("students")
    return {name: str(write_student(tiny(name), 2, folder / name)) for name in ("wan2.1", "wan2.2")}


@pytest.fixture
def lines_about(tmp_path, monkeypatch, capfd):
    """A function that returns what pdmd says of a model with LoRAs of these names, before it merges them."""
    monkeypatch.chdir(tmp_path)

    def lines(model: object, loras: str, **options: object) -> list[str]:
        files = [f"{name}.safetensors" for name in loras.split()]
        for file in files:
            save_file({f"transformer.{LAYER}.lora_A.weight": torch.ones(RANK, 24)}, file, {"name": file})
        capfd.readouterr()
        resolve(find_model(str(model)).with_options(lora=files, **options))
        return capfd.readouterr().err.replace(".safetensors", "").splitlines()

    return lines


@pytest.mark.parametrize(
    ("loras", "high", "low", "suggested"),
    [
        ("ink anna", "ink", "anna", "ink ink anna anna"),
        ("a_high a_low ink anna", "a_high + ink", "a_low + anna", "a_high a_low ink ink anna anna"),
        ("ink ink anna anna", "ink + anna", "ink + anna", ""),
        ("a_high a_low", "a_high", "a_low", ""),
    ],
)
def test_one_line_says_which_file_goes_to_which_expert(students, lines_about, loras, high, low, suggested) -> None:
    (line,) = lines_about(students["wan2.2"], loras)
    assert f"high-noise expert gets {high}, and its low-noise expert {low}" in line
    assert re.findall(r"--lora (\S+)", line) == suggested.split()
    assert line.startswith("warning") == bool(suggested)
    (line,) = lines_about(students["wan2.1"], loras, lora_strength=1)
    assert line.startswith("every expert")


def test_a_student_as_a_base_says_that_its_experts_take_turns(students, tmp_path, lines_about) -> None:
    styled = write_settings(tmp_path / "styled", base=students["wan2.1"])
    assert any("expert 1 gets ink, and expert 2 gets anna" in x for x in lines_about(styled, "ink anna"))


@pytest.mark.parametrize(
    ("lora", "is_few_step"),
    [
        ("Wan21_T2V_14B_lightx2v_cfg_step_distill_lora_rank32", True),
        ("Wan21_CausVid_14B_T2V_lora_rank32", True),
        ("fast-4steps", True),
        ("ink_2000steps", False),
        ("ink_klein-4b", False),
        ("ink_v2_step500", False),
    ],
)
def test_a_few_step_lora_on_a_student_is_refused(students, tiny, lines_about, lora, is_few_step) -> None:
    with pytest.raises(UserError, match="distilled already") if is_few_step else nullcontext():
        lines_about(students["wan2.1"], lora)
    assert lines_about(students["wan2.1"], lora, lora_strength=1) == []
    assert lines_about(tiny("wan2.1"), lora, steps=4, guidance=1, shift=5) == []


@pytest.mark.parametrize(
    ("options", "refusal"),
    [
        ({}, "state its --steps and --guidance"),
        ({"steps": 4}, "state its --guidance"),
        ({"steps": 4, "guidance": 1}, "--shift or --timesteps, or keep .* --scheduler UniPCMultistepScheduler"),
    ],
)
@pytest.mark.parametrize("lora", ["Wan21_CausVid_rank32", "lightx2v_distill"])
def test_an_unknown_few_step_lora_needs_its_settings(tiny, lines_about, lora, options, refusal) -> None:
    with pytest.raises(UserError, match=refusal):
        lines_about(tiny("wan2.1"), lora, **options)
    assert lines_about(tiny("wan2.1"), lora, steps=4, guidance=1, scheduler="UniPCMultistepScheduler") == []


def test_a_lora_in_few_steps_without_guidance_needs_its_timesteps_whatever_its_name(tiny, lines_about) -> None:
    with pytest.raises(UserError, match="--shift or --timesteps"):
        lines_about(tiny("wan2.1"), "pytorch_lora_weights", steps=4, guidance=1)


def test_a_lora_that_would_count_twice_or_not_at_all_needs_a_strength(students, tiny, tmp_path) -> None:
    base = tiny("wan2.1")
    style, zero = (
        write_style(base, tmp_path / "ink.safetensors"),
        write_style(base, tmp_path / "z.safetensors", times=0),
    )
    copy = str(shutil.copy(style, tmp_path / "copy.safetensors"))
    with_style = student_of(load_teacher(str(base), lora=[style]), tmp_path / "student")
    for model, files, refusal in (
        (with_style, [copy], "has that LoRA already"),
        (base, [str(with_style / "expert_1_comfyui.safetensors"), copy], "has that LoRA already"),
        (base, [style, copy], "twice"),
        (write_settings(tmp_path / "styled", base=str(base), lora=style), [style], "twice"),
        (students["wan2.1"], [str(with_style / "expert_1.safetensors")], "distilled already"),
        (base, [zero], "changes nothing"),
    ):
        source = find_model(str(model)).with_options(lora=files)
        with pytest.raises(UserError, match=f"{refusal}.*state a --lora-strength"):
            resolve(source, downloads=False)
        assert resolve(source.with_options(lora_strength=1)).loras[-1] == files[-1]


def test_other_distilled_models_refuse_too_but_not_their_own_name(tiny, tmp_path, lines_about) -> None:
    turbo = shutil.copytree(tiny("wan2.1"), tmp_path / "wan-turbo")
    own_lora = write_style(tiny("wan2.1"), tmp_path / "causvid.safetensors")
    with_lora = write_settings(tmp_path / "fast", base=str(tiny("wan2.1")), lora=own_lora)
    for model, lora, count in (turbo, "lightx2v", 1), (turbo, "ink_wan_turbo", 0), (with_lora, "lightx2v", 1):
        with pytest.raises(UserError, match="distilled already") if count else nullcontext():
            lines_about(model, lora, steps=4, guidance=1, shift=5)


@pytest.mark.integration
def test_experts_as_files_keep_taking_turns_beside_a_lora(tiny, tmp_path) -> None:
    """They were summed."""
    base = tiny("wan2.1")
    student, style = write_student(base, 2, tmp_path / "student"), write_style(base, tmp_path / "style.safetensors")
    files = [str(student / "expert_2.safetensors"), style, str(student / "expert_1.safetensors")]
    expected = latents(load_model(student, lora=style, lora_strength=0.5))
    in_settings = write_settings(tmp_path / "styled", base=str(student), lora=style, lora_strength=0.5)
    for model in load_model(base, lora=files, lora_strength=[1, 0.5, 1]), load_model(in_settings):
        torch.testing.assert_close(latents(model), expected, rtol=0, atol=1e-4)


@pytest.mark.integration
def test_a_small_lora_survives_bfloat16_or_is_warned_of(tmp_path, capfd) -> None:
    base = tiny_pipelines.in_bfloat16(tiny_pipelines.wan21(tmp_path / "wan"))
    student = write_student(base, 2, tmp_path / "student")
    style = write_style(base, tmp_path / "style.safetensors", times=0.01)
    models = [load_model(student, compute=Compute("bfloat16"), lora=lora) for lora in (style, None)]
    after, before = (model.teacher.experts[0].get_submodule(LAYER).weight.float() for model in models)
    change = change_by(style)
    assert ((after - before) * change).sum() / change.square().sum() == pytest.approx(1, abs=0.35)
    assert load_model(student, lora=style).teacher.needs_float32


@pytest.mark.long
def test_a_run_its_checkpoint_and_its_teacher_get_the_lora(tmp_path, cli, refused, capfd) -> None:
    """The teacher has a fine-tune too, which keeps the strength of its training."""
    base = tiny_pipelines.wan21(tmp_path / "wan", domain="open", steps=2)
    tune, style = (write_style(base, tmp_path / f"{name}.safetensors", len(name)) for name in ("tune", "ink"))
    settings = (f"teacher_lora={tune}", "teacher_lora_strength=0.7", "generator_steps=2", "student=lora", "lr=0.01")
    settings += ("accumulate=1", "pool=1", "ema=0", "checkpointing=false", "dtype=float32")
    assert cli("train", "--teacher", base, *ONE_UPDATE, *(f"--set={x}" for x in settings), "--out=run") == 0
    model = load_model(tmp_path / "run", lora=style)
    stock = by_its_card(tmp_path / "run/student", base, model.teacher, [style])
    checkpoint = max(tmp_path.glob("run/checkpoints/step-*"))
    torch.testing.assert_close(latents(load_model(checkpoint, lora=style)), stock, rtol=0, atol=1e-4)

    teacher = load_source(
        training_teacher(find_model(str(tmp_path / "run"))).with_options(lora=[style], lora_strength=0.5)
    )
    change = (
        teacher.teacher.experts[0].get_submodule(LAYER).weight
        - load_teacher(str(base)).experts[0].get_submodule(LAYER).weight
    )
    torch.testing.assert_close(change, 0.7 * change_by(tune) + 0.5 * change_by(style))

    bench = ("bench", "--suite=motion", "--limit=1", "--model=run", f"--lora={style}", "--with-teacher", "--out=out")
    assert cli(*bench, "--lora-strength=0.5", "--report-only") == 0
    student, teacher = (result_of(tmp_path / f"out/{name}-ink")["generation"]["model"] for name in ("run", "wan"))
    assert student["added_lora"] == teacher["added_lora"]
    capfd.readouterr()
    for strength, reused in (0.5, 1), (1, 0):
        assert cli(*bench, f"--lora-strength={strength}", "--dry-run") == 0
        out, err = capfd.readouterr()
        assert re.findall(r"(?:wan|run)-ink +4 +1 +(\d)\n", out) == [str(reused)] * 2
        assert "ink.safetensors: rank 2, scale 2.5" in err
    sweep = "--lora-strength=0.5", "--lora-strength=1", "--out=sweep"
    assert "differ in it or in its strength" in refused(*bench[:-1], *sweep)

    # Beside a pipeline, the LoRA is that pipeline's alone.
    assert cli(*bench, "--model", base, "--dry-run") == 0
    out, err = capfd.readouterr()
    assert f"--lora applies only to {base}" in out + err
    assert "run-ink" not in out
    assert "has that LoRA already" in refused("bench", "--model=run", f"--lora={tune}", "--dry-run")
