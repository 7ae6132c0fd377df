"""Writes the same prompts, manifest, gates or LoRA in each format, as the programs behind that format do."""

import json
from collections.abc import Callable
from pathlib import Path

import pandas as pd
import torch
from safetensors.torch import load_file, save_file

TEXTS = ["a red circle, slowly", 'a "blue" square', "a green café", "a yellow star"]
#: Numbers as ids, beginning with 0, and two columns that no command uses.
PROMPTS = pd.DataFrame({"rating": [0.5, 1, 2, 3], "id": [0, 1, 20, 300], "prompt": TEXTS, "note": ["x", None, "", "y"]})
FOLDER = "a folder"


def _write_captions(folder: Path) -> None:
    folder.mkdir()
    for number, (id, text) in enumerate(zip(PROMPTS["id"], TEXTS, strict=True)):
        (folder / f"{id}.mp4").touch()
        (folder / f"{id}{'.caption' if number % 2 else '.txt'}").write_text(text, encoding="utf-8")


PROMPT_WRITERS: dict[str, Callable[[Path], object]] = {
    ".txt": lambda file: file.write_text("\n".join(TEXTS), encoding="utf-8"),
    ".jsonl": lambda file: PROMPTS.to_json(file, orient="records", lines=True),
    ".json": lambda file: PROMPTS.to_json(file, orient="records", indent=1),
    ".csv": lambda file: PROMPTS.to_csv(file, index=False),
    ".tsv": lambda file: PROMPTS.to_csv(file, index=False, sep="\t"),
    ".parquet": lambda file: PROMPTS.to_parquet(file),
    FOLDER: _write_captions,
}


def write_prompts(format: str) -> Path:
    path = Path("captions" if format == FOLDER else f"prompts{format}")
    PROMPT_WRITERS[format](path)
    return path


# A manifest and a gates file have one format each, so they come as different programs spell and encode it.

ENCODINGS = {"UTF-8": ("utf-8", "\n"), "Notepad": ("utf-8-sig", "\r\n"), "PowerShell": ("utf-16", "\r\n")}


def write_text(file: Path, text: str, encoding: str) -> Path:
    codec, newline = ENCODINGS[encoding]
    file.write_text(text, encoding=codec, newline=newline)
    return file


def write_manifest(folder: Path, encoding: str, is_plain: bool) -> None:
    """List a folder's clips. Unless the manifest `is_plain`, its ids are numbers, and it has a column of its own."""
    lines = []
    for id, text, clip in zip(PROMPTS["id"].tolist(), TEXTS, sorted(folder.glob("*.mp4")), strict=True):
        row = {"id": str(id), "seed": 7, "file": clip.name, "prompt": text}
        lines.append(json.dumps(row if is_plain else row | {"id": id, "seed": "7", "seconds": 1.5}) + "\n")
    write_text(folder / "manifest.jsonl", "".join(lines), encoding)


# LoRAs. Each changes one layer of a tiny Wan by B @ A. All numbers are small powers of two, so nothing is rounded.

LAYER, ORIGINAL_LAYER = "blocks.0.attn1.to_v", "blocks.0.self_attn.v"
RANK, ALPHA = 2, 8
A, B = (torch.randint(-2, 3, size, generator=torch.Generator().manual_seed(0)) / 8 for size in ((RANK, 24), (24, RANK)))
SCALED_B = B * RANK / ALPHA  # for a file that states an alpha
PLAIN = {"lora_A.weight": A, "lora_B.weight": B}
WITH_ALPHA = {"lora_down.weight": A, "lora_up.weight": SCALED_B, "alpha": torch.tensor(float(ALPHA))}

#: Each program's name for the layer, and its tensors.
LORAS_BY_PROGRAM = {
    "diffusers": (f"transformer.{LAYER}", PLAIN),
    "ComfyUI": (f"diffusion_model.{ORIGINAL_LAYER}", WITH_ALPHA),
    "PEFT": (f"base_model.model.{LAYER}", {"lora_A.weight": A, "lora_B.weight": SCALED_B}),
    "kohya": (f"lora_unet_{LAYER.replace('.', '_')}", WITH_ALPHA),
    "DiffSynth-Studio": (ORIGINAL_LAYER, {"lora_A.default.weight": A, "lora_B.default.weight": B}),
    "musubi-tuner": (f"lora_unet_{ORIGINAL_LAYER.replace('.', '_')}", WITH_ALPHA),
    "OneTrainer": (f"lora_transformer_{LAYER.replace('.', '_')}", WITH_ALPHA),
}


def write_lora(format: str, model: Path) -> Path:
    """Write a LoRA in a program's names, or as another kind of adapter, into a folder of its own."""
    weight = load_file(model / "transformer/diffusion_pytorch_model.safetensors")[f"{LAYER}.weight"]
    kinds = {
        "LoRA": PLAIN,
        "DoRA": PLAIN | {"dora_scale": (weight + B @ A).norm(dim=1, keepdim=True)},
        "LoHa": {"hada_w1_a": B, "hada_w1_b": A, "hada_w2_a": torch.ones(24, 2) / 2, "hada_w2_b": torch.ones(2, 24)},
        "LoKr": {"lokr_w1": torch.ones(1, 1), "lokr_w2_a": B, "lokr_w2_b": A},
    }
    layer, tensors = LORAS_BY_PROGRAM.get(format) or (f"transformer.{LAYER}", kinds[format])
    file = Path(format, "style.safetensors")
    file.parent.mkdir()
    if format == "PEFT":
        file = file.with_name("adapter_model.safetensors")
        file.with_name("adapter_config.json").write_text(json.dumps({"r": RANK, "lora_alpha": ALPHA}))
    save_file({f"{layer}.{role}": x for role, x in tensors.items()}, file)
    return file
