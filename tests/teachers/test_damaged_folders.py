"""A model's folder is checked once, where its name is resolved, so every command gives the same answer about it."""

import json
import os
import shutil
from collections.abc import Callable
from pathlib import Path

import diffusers
import peft
import pytest
import torch
import transformers
from safetensors.torch import load_file, save_file

from pdmd.errors import UserError
from pdmd.sample import load_model
from pdmd.teachers.sources.find import find_model
from tests.support.foreign_models import write_lora
from tests.support.random_students import write_student
from tests.support.short_settings import TINY_OPTIONS

INDEX = "model_index.json"
WEIGHTS = "transformer/diffusion_pytorch_model.safetensors"


def change_json(file: Path, **keys: object) -> None:
    file.write_text(json.dumps(json.loads(file.read_text()) | keys))


def fine_tuned(file: Path) -> dict[str, torch.Tensor]:
    """A file's weights, of which a single layer has changed by one per cent."""
    weights = load_file(file)
    name = max(name for name in weights if weights[name].ndim == 2)
    return weights | {name: 1.01 * weights[name]}


def into_shards(model: Path, **options: object) -> None:
    net = diffusers.WanTransformer3DModel.from_pretrained(model / "transformer")
    (model / WEIGHTS).unlink()
    net.save_pretrained(model / "transformer", max_shard_size="20KB", **options)


def file_beside_shards(model: Path) -> None:
    weights = fine_tuned(model / WEIGHTS)
    into_shards(model)
    save_file(weights, model / WEIGHTS)


def pickle_beside_safetensors(model: Path) -> None:
    torch.save(fine_tuned(model / "text_encoder/model.safetensors"), model / "text_encoder/pytorch_model.bin")


def fp16_beside_plain_weights(model: Path) -> None:
    weights = {name: x.half() for name, x in fine_tuned(model / WEIGHTS).items()}
    save_file(weights, model / "transformer/diffusion_pytorch_model.fp16.safetensors")


def file_with_another_name(model: Path) -> None:
    save_file(fine_tuned(model / WEIGHTS), model / "transformer/step-2000.safetensors")


def learned_token_in(file: str, save: Callable[..., None]) -> Callable[[Path], None]:
    """A second set of the text encoder's weights, in which only the last token's embedding differs."""

    def damage(model: Path) -> None:
        weights = {name: x.clone() for name, x in load_file(model / "text_encoder/model.safetensors").items()}
        embeddings = next(x for name, x in weights.items() if "shared" in name or "embed_tokens" in name)
        embeddings[-1] = embeddings[0]
        save(weights, model / "text_encoder" / file)

    return damage


def cut_short(file: str, share: float) -> Callable[[Path], None]:
    return lambda model: os.truncate(model / file, int(share * (model / file).stat().st_size))


def shard_cut_short(model: Path) -> None:
    into_shards(model)
    cut_short(str(max((model / "transformer").glob("*.safetensors"))), 0.99)(model)


def pickle_cut_short(model: Path) -> None:
    torch.save(load_file(model / WEIGHTS), model / "transformer/diffusion_pytorch_model.bin")
    (model / WEIGHTS).unlink()
    cut_short("transformer/diffusion_pytorch_model.bin", 0.5)(model)


def added_tokens(model: Path, are_special: bool = False) -> None:
    """Add tokens up to the first that has no embedding."""
    tokenizer = transformers.AutoTokenizer.from_pretrained(model / "tokenizer")
    embeddings = transformers.AutoConfig.from_pretrained(model / "text_encoder").vocab_size
    tokenizer.add_tokens([f"sks{number}" for number in range(len(tokenizer), embeddings + 1)], are_special)
    tokenizer.save_pretrained(model / "tokenizer")


def vocabulary_as_pointer(model: Path) -> None:
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'ab' * 32}\nsize 791656\n"
    (model / "tokenizer/tokenizer.json").write_text(pointer)


def endless_layers(model: Path) -> None:
    change_json(model / "text_encoder/config.json", num_layers=10**30)


def shards_of_bin(model: Path) -> None:
    into_shards(model, safe_serialization=False)


def adapter_layers(model: Path) -> None:
    pipeline = diffusers.WanPipeline.from_pretrained(model)
    pipeline.load_lora_weights(write_lora(model.parent / "ink.safetensors", pipeline.transformer, "transformer"))
    pipeline.fuse_lora()
    pipeline.transformer.save_pretrained(model / "transformer")


def adapter_beside_weights(model: Path) -> None:
    net = diffusers.WanTransformer3DModel.from_pretrained(model / "transformer")
    peft.get_peft_model(net, peft.LoraConfig(r=4, target_modules=["to_q"])).save_pretrained(model / "transformer")


def lora_at_the_top(model: Path, name: str = "pytorch_lora_weights.safetensors") -> None:
    write_lora(model / name, diffusers.WanTransformer3DModel.from_pretrained(model / "transformer"), "transformer")


def without_vocabulary(class_name: str) -> Callable[[Path], None]:
    def damage(model: Path) -> None:
        (model / "tokenizer/tokenizer.json").unlink()
        (model / "tokenizer/tokenizer_config.json").write_text(json.dumps({"tokenizer_class": class_name}))
        change_json(model / INDEX, tokenizer=["transformers", class_name])

    return damage


def empty_vocabulary_saved_again(model: Path) -> None:
    without_vocabulary("T5Tokenizer")(model)
    transformers.T5Tokenizer.from_pretrained(model / "tokenizer").save_pretrained(model / "tokenizer")


def without_template(model: Path) -> None:
    (model / "tokenizer/chat_template.jinja").unlink()


def with_index(**keys: object) -> Callable[[Path], None]:
    return lambda model: change_json(model / INDEX, **keys)


TWO_SETS, NO_WORDS, CUT_SHORT = "two different sets of weights", "tokenizer has no vocabulary", "is cut short"
#: A tiny model, what happens to its folder, and the cause that every command names.
FAULTS = {
    "a file beside shards": ("wan2.1", file_beside_shards, TWO_SETS),
    "a pickle beside safetensors": ("wan2.1", pickle_beside_safetensors, TWO_SETS),
    "fp16 beside plain weights": ("wan2.1", fp16_beside_plain_weights, TWO_SETS),
    "a file with another name": ("wan2.1", file_with_another_name, TWO_SETS),
    "a learned token in a pickle": ("wan2.1", learned_token_in("pytorch_model.bin", torch.save), TWO_SETS),
    "a learned token in a variant": ("z-image", learned_token_in("model.fp16.safetensors", save_file), TWO_SETS),
    "half of a file": ("wan2.1", cut_short(WEIGHTS, 0.5), CUT_SHORT),
    "an empty file": ("wan2.1", cut_short("text_encoder/model.safetensors", 0), CUT_SHORT),
    "most of a shard": ("wan2.1", shard_cut_short, CUT_SHORT),
    "half of a pickle": ("wan2.1", pickle_cut_short, CUT_SHORT),
    "a token that T5 lacks": ("wan2.1", added_tokens, "embeddings; save the resized text_encoder"),
    "a token that Qwen lacks": ("z-image", added_tokens, "embeddings; save the resized text_encoder"),
    "a special token that T5 lacks": ("wan2.1", lambda model: added_tokens(model, True), "save the resized"),
    "a pointer for a vocabulary": ("wan2.1", vocabulary_as_pointer, "Git LFS"),
    "shards of .bin": ("wan2.1", shards_of_bin, "shards of .bin"),
    "adapter layers": ("wan2.1", adapter_layers, "layers of a LoRA adapter"),
    "an adapter beside the weights": ("wan2.1", adapter_beside_weights, "has a LoRA adapter"),
    "a trainer's LoRA at the top": ("wan2.1", lora_at_the_top, "is a LoRA, which diffusers would ignore"),
    "T5 without words": ("wan2.1", without_vocabulary("T5Tokenizer"), NO_WORDS),
    "CLIP without words": ("wan2.1", without_vocabulary("CLIPTokenizer"), NO_WORDS),
    "Qwen without words": ("z-image", without_vocabulary("Qwen2Tokenizer"), NO_WORDS),
    "no words, saved again": ("wan2.1", empty_vocabulary_saved_again, NO_WORDS),
    "Z-Image without its template": ("z-image", without_template, "no chat template"),
    "FLUX.2 without its template": ("flux2-klein", without_template, "no chat template"),
    "no boundary": ("wan2.2", with_index(boundary_ratio=None), "no boundary_ratio"),
    "a timestep as the boundary": ("wan2.2", with_index(boundary_ratio=875), "between 0 and 1"),
    "unnamed transformer": ("wan2.2", with_index(boundary_ratio=None, transformer_2=[None, None]), "does not name"),
    "one transformer": ("wan2.1", with_index(boundary_ratio=0.8), "no transformer_2"),
    "endless layers": ("wan2.1", endless_layers, "at most 10,000 layers"),
    "no autoencoder": ("wan2.1", lambda model: shutil.rmtree(model / "vae"), "lacks vae"),
}


@pytest.mark.integration
@pytest.mark.parametrize("fault", FAULTS)
def test_every_command_refuses_a_damaged_folder_with_the_same_line(fault, tiny, tmp_path, refused) -> None:
    if "words" in fault:
        pytest.importorskip("transformers", "5", reason="transformers 4 fails by itself without a vocabulary")
    name, damage, cause = FAULTS[fault]
    model = shutil.copytree(tiny(name), tmp_path / "model")
    damage(model)
    train = "train", "--teacher", model, *TINY_OPTIONS
    bench = "bench", "--model", model, "--suite=diversity"
    sample = "sample", model, "--prompt=a red circle"
    commands = train, (*train, "--dry-run"), sample, bench, (*bench, "--dry-run"), ("export", model, "out")
    (line,) = {refused(*command) for command in commands}
    assert cause in line


@pytest.mark.integration
def test_a_student_is_refused_with_the_fault_of_its_teacher(tiny, tmp_path, refused) -> None:
    model = shutil.copytree(tiny("wan2.2"), tmp_path / "model")
    student = write_student(model, 2, tmp_path / "student")
    change_json(model / INDEX, boundary_ratio=None)
    assert "no boundary_ratio" in refused("export", student, "out")
    assert "no boundary_ratio" in refused("sample", student, "--prompt=a red circle")


@pytest.mark.integration
def test_a_student_keeps_a_teacher_whose_recorded_checksum_covers_two_sets(tiny, tmp_path, monkeypatch, cli) -> None:
    model = shutil.copytree(tiny("wan2.1"), tmp_path / "model")
    file_beside_shards(model)
    with monkeypatch.context() as unchecked:
        unchecked.setattr("pdmd.teachers.sources.find.check_weights", lambda *arguments: None)
        student = write_student(model, 2, tmp_path / "student")
    assert cli("sample", student, "--prompt=a red circle") == 0


@pytest.mark.integration
def test_two_equal_sets_are_compared_again_after_a_change(tiny, tmp_path) -> None:
    model = shutil.copytree(tiny("wan2.1"), tmp_path / "model")
    torch.save(load_file(model / "text_encoder/model.safetensors"), model / "text_encoder/pytorch_model.bin")
    find_model(str(model))
    learned_token_in("pytorch_model.bin", torch.save)(model)
    with pytest.raises(UserError, match=TWO_SETS):
        find_model(str(model))


@pytest.mark.integration
@pytest.mark.parametrize("lora", ["model/pytorch_lora_weights.safetensors", "sky_high.safetensors"])
def test_every_command_takes_a_lora_that_the_user_names(lora, tiny, tmp_path, cli) -> None:
    """A name that merely ends in "high" is no half of a pair, although this model has two transformers."""
    model = shutil.copytree(tiny("wan2.2"), tmp_path / "model")
    lora_at_the_top(model, f"../{lora}")
    train = "train", "--teacher", model, "--method=trajectory", *TINY_OPTIONS, f"--set=teacher_lora={lora}"
    assert cli(*train, "--dry-run") == 0
    assert cli("bench", "--model", model, f"--lora={lora}", "--with-teacher", "--suite=diversity", "--dry-run") == 0
    assert cli("sample", model, f"--lora={lora}", "--prompt=a red circle", "--steps=1") == 0
    assert cli(*train, "--out=run") == 0
    assert cli("export", "run", "whole") == 0


@pytest.mark.integration
@pytest.mark.parametrize("change", [lora_at_the_top, added_tokens])
def test_a_run_keeps_a_teacher_with_a_fault_that_has_done_no_harm(change, tiny, tmp_path, monkeypatch, cli) -> None:
    model = shutil.copytree(tiny("wan2.1"), tmp_path / "model")
    change(model)
    with monkeypatch.context() as unchecked:
        unchecked.setattr("pdmd.teachers.sources.find.check_vocabulary_sizes", lambda *arguments: None)
        unchecked.setattr("pdmd.teachers.spec._check_lora_in_folder", lambda *arguments: None)
        assert cli("train", "--teacher", model, "--method=trajectory", *TINY_OPTIONS, "--out=run") == 0
    assert cli("train", "--out=run", "--resume", "--set=generator_steps=9", "--dry-run") == 0
    assert cli("train", "--out=run", "--resume", "--set=generator_steps=9") == 0
    assert cli("bench", "--model=run", "--with-teacher", "--suite=diversity", "--dry-run") == 0
    assert cli("sample", "run", "--prompt=a red circle") == 0


def same_weights_in_other_formats(model: Path) -> None:
    weights, others = load_file(model / WEIGHTS), fine_tuned(model / WEIGHTS)
    into_shards(model)
    save_file(weights, model / WEIGHTS)
    stem = model / "transformer/diffusion_pytorch_model"
    torch.save(weights, f"{stem}.bin")
    torch.save({name: x.half() for name, x in weights.items()}, f"{stem}.fp16.bin")
    save_file({name: x.bfloat16() for name, x in weights.items()}, f"{stem}.bf16.safetensors")
    save_file(others, f"{stem}.non_ema.safetensors")  # as in Stable Diffusion 1.5
    (model / "transformer/openvino_model.bin").write_bytes(b"no pickle")  # as in SDXL
    lora_at_the_top(model, "offset_example-lora_1.0.safetensors")  # likewise


def classes_of_a_trainer(model: Path) -> None:
    for part in "transformer", "vae":
        change_json(model / part / "config.json", _class_name="NetworkOfMyTrainer")


@pytest.mark.integration
@pytest.mark.parametrize("change", [same_weights_in_other_formats, classes_of_a_trainer])
def test_every_command_takes_a_folder_that_diffusers_loads_rightly(change, tiny, tmp_path, cli, capfd) -> None:
    model = shutil.copytree(tiny("wan2.1"), tmp_path / "model")
    change(model)
    original, changed = (load_model(path).generate(["a red circle"], [0]) for path in (tiny("wan2.1"), model))
    assert (changed == original).all()
    train = "train", "--teacher", model, "--method=trajectory", *TINY_OPTIONS
    assert cli(*train, "--dry-run") == 0
    assert cli("bench", "--model", model, "--suite=diversity", "--dry-run") == 0
    assert cli(*train, "--out=run") == 0
    assert cli("export", "run", "whole") == 0
    assert cli("export", "run", "adapters", "--format=lora") == 0
    assert "not checked" not in capfd.readouterr().err
