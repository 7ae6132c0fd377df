"""A command that is repeated with one input changed gives the samples that it gives in a fresh folder.

The other files of this folder test each cache by itself. These tests also cover the way from a command to its cache.
"""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from diffusers import WanTransformer3DModel

from pdmd.media import write_png
from tests.support import tiny_pipelines
from tests.support.edited_models import change_weights
from tests.support.fingerprints import picture
from tests.support.foreign_models import tiny_wan, write_lora
from tests.support.random_students import write_student

Samples = dict[tuple[str, str, int], bytes]
#: Options to add to the command, or a function that edits one of its files.
Change = str | Callable[[], object]

SAMPLE = "sample {} --prompts=prompts.txt"
WAN, STUDENT, I2V = (SAMPLE.format(model) for model in ("wan", "student", "i2v"))
BENCH = "bench --prompts=prompts.txt --lossless --batch-size=1"
LORA = "--lora=ink.safetensors"


@pytest.fixture(scope="module")
def models(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("repeats")
    tiny_wan(folder / "wan", steps=2, width=48)
    write_student(folder / "wan", 1, folder / "student")
    tiny_pipelines.wan_i2v(folder / "i2v", boundary=None, domain="open", steps=1, guidance=1.0, width=48)
    return folder


@pytest.fixture(autouse=True)
def inputs(models: Path, tmp_path, monkeypatch) -> None:
    shutil.copytree(models, tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    write_prompts("a red circle")
    write_style(0)
    write_image(0)
    write_function(0)
    Path("images.jsonl").write_text(json.dumps({"text": "a red circle", "image": "first.png"}))


def write_prompts(*texts: str) -> None:
    Path("prompts.txt").write_text("\n".join(texts))


def write_style(seed: int) -> None:
    write_lora(Path("ink.safetensors"), WanTransformer3DModel.from_pretrained("wan/transformer"), "transformer", seed)


def write_image(seed: int) -> None:
    write_png(Path("first.png"), picture(seed, 32, 48))


def write_function(level: int) -> None:
    code = f"import numpy\ndef make(prompt, seed, image):\n    return numpy.hstack(image) // {10**level}"
    Path("my.py").write_text(code)
    write_png(Path("other.png"), picture(9, 32, 48))


def retrain_student() -> None:
    shutil.rmtree("student")
    write_student(Path("wan").resolve(), 1, Path("student"), change=0.2)


def samples_in(folder: Path) -> Samples:
    """The files that the manifests list, by their model's folder, their prompt and their seed."""
    samples = {}
    for manifest in *folder.glob("manifest.jsonl"), *folder.glob("*/manifest.jsonl"):
        model = manifest.parent.relative_to(folder).as_posix()
        for row in map(json.loads, manifest.read_text().splitlines()):
            samples[model, row["prompt"], row["seed"]] = (manifest.parent / row["file"]).read_bytes()
    return samples


#: The first command, and what changes before it is repeated. An option of the change replaces the command's own.
CHANGES: dict[str, tuple[str, Change]] = {
    "a prompt's text": (WAN, lambda: write_prompts("a blue square")),
    "a new first prompt": (WAN, lambda: write_prompts("a blue square", "a red circle")),
    "the seed": (f"{WAN} --seed=1", "--seed=2"),
    "the length": (WAN, "--frames=9"),
    "images for clips": (WAN, "--frames=1"),
    "the height": (WAN, "--height=16"),
    "a student's width": (STUDENT, "--width=32"),
    "the steps": (WAN, "--steps=1"),
    "the guidance": (WAN, "--guidance=6"),
    "the negative prompt": (WAN, "--negative-prompt=green"),
    "the scheduler": (WAN, "--scheduler=DPMSolverMultistepScheduler"),
    "the shift": (f"{WAN} --shift=2", "--shift=9"),
    "the timesteps": (f"{WAN} --timesteps=900,500", "--timesteps=900,200"),
    "the precision": (WAN, "--dtype=bfloat16"),
    "the weights": (WAN, lambda: change_weights(Path("wan/transformer"))),
    "a student's weights": (STUDENT, retrain_student),
    "a LoRA's strength": (f"{WAN} {LORA}", "--lora-strength=0.5"),
    "a LoRA's content": (f"{WAN} {LORA}", lambda: write_style(1)),
    "a LoRA on a student": (STUDENT, LORA),
    "a LoRA's strength on a student": (f"{STUDENT} {LORA}", "--lora-strength=0.5"),
    "a LoRA's content on a student": (f"{STUDENT} {LORA}", lambda: write_style(1)),
    "the content of --image": (f"{I2V} --image=first.png", lambda: write_image(1)),
    "the content of a second --image": (
        f"{SAMPLE.format('my.py:make')} --image=other.png --image=first.png",
        lambda: write_image(1),
    ),
    "the content of a prompt's image": ("sample i2v --prompts=images.jsonl", lambda: write_image(1)),
    "a function's code": (
        f"{SAMPLE.format('my.py:make')} --image=other.png --image=first.png",
        lambda: write_function(1),
    ),
    "a LoRA's strength in a benchmark": (f"{BENCH} --model=student {LORA}", "--lora-strength=0.5"),
}


@pytest.mark.parametrize(("command", "change"), CHANGES.values(), ids=CHANGES)
def test_a_repeat_gives_what_a_fresh_folder_gives(command: str, change: Change, cli) -> None:
    def run(words: list[str], out: str) -> Samples:
        assert cli(*words, f"--out={out}") == 0
        return samples_in(Path(out))

    words = command.split()
    before = run(words, "used")
    if callable(change):
        change()
    else:
        option = change.partition("=")[0]
        words = [word for word in words if not word.startswith(f"{option}=")] + [change]
    fresh = run(words, "fresh")
    assert run(words, "used") == fresh
    assert fresh
    assert not set(fresh.values()) & set(before.values())


@pytest.mark.parametrize("command", [f"{STUDENT} {LORA} --lora-strength=0.5", f"{I2V} --image=first.png"])
def test_an_unchanged_command_samples_nothing_again(command: str, cli, monkeypatch) -> None:
    """Its files are written again, with the same content."""
    assert cli(*command.split()) == 0
    before = samples_in(Path("samples"))
    write_style(0)
    write_image(0)
    monkeypatch.setattr(WanTransformer3DModel, "forward", lambda *_, **__: pytest.fail("it samples again"))
    assert cli(*command.split()) == 0
    assert samples_in(Path("samples")) == before
