"""Each test runs one command on one format, and compares what it has made with the outcome for the plainest format."""

import json
import re
from collections.abc import Callable
from contextlib import chdir
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from safetensors.numpy import load_file

from pdmd.__main__ import main
from pdmd.io.prompt_files import prompt_file
from pdmd.io.prompt_files.caption_folder import CAPTIONS
from pdmd.io.prompt_files.prompt_table import TEXT
from pdmd.media import read_video
from pdmd.teachers.adapters.adapter_files import KINDS
from pdmd.teachers.adapters.layer_names import PROGRAMS
from tests.support.foreign_models import tiny_wan
from tests.support.moving_squares import clips
from tests.support.short_settings import TINY

from .writers import ENCODINGS, FOLDER, PROMPTS, TEXTS, write_lora, write_manifest, write_prompts, write_text

PROMPT_FORMATS = *prompt_file.FORMATS, FOLDER
LORA_FORMATS = *PROGRAMS, *KINDS
MODEL = """
import zlib
from tests.support.moving_squares import moving

def make(prompt, seed):
    return moving(2, zlib.crc32(f"{prompt} {seed}".encode()) % 50)

make.fps = 8
"""
SHORT_RUN = [f"--set={setting}" for setting in TINY.replace("prompt_count=2 ", "").split()]
#: The student has a quarter of the base's motion, which only this gate allows.
GATES = 'extends = "default"\nallow = ["static"]\n\n[gate.optical_flow]\nmargin = 0.95  # é\n'
NAMES = [text.replace('"', "") for text in TEXTS]

#: Runs a command in an empty folder, on a format and with the model's folder, and returns what it has made.
Command = Callable[[Any, Path], Any]


def pdmd(*words: object, exit_codes: tuple[int, ...] = (0,)) -> None:
    with pytest.MonkeyPatch.context() as patch, pytest.raises(SystemExit) as stop:  # noqa: PT012
        patch.setattr("sys.argv", ["pdmd", *map(str, words)])
        main()
    assert (stop.value.code or 0) in exit_codes


@pytest.fixture(scope="module")
def outcome(tmp_path_factory) -> Callable[[Command, Any], Any]:
    """A function that returns the outcome of a command on a format. The plainest format runs only once."""
    model = tiny_wan(tmp_path_factory.mktemp("formats") / "wan", steps=1, frames=5)

    @cache
    def run(command: Command, format: Any) -> Any:
        with chdir(tmp_path_factory.mktemp("command")):
            return command(format, model)

    return run


def items_in(result: str, *columns: str) -> list[list[Any]]:
    items = pd.read_csv(Path(result, "items.csv"), dtype={"id": str})
    return sorted(items[[*columns, "seed", "optical_flow_dis"]].to_numpy().tolist())


def comparison_of(*words: object) -> dict[str, Any]:
    pdmd("compare", "base", "student", *words, "--out=out", "--json=answer.json", exit_codes=(0, 1))
    answer = json.loads(Path("answer.json").read_text(encoding="utf-8"))
    return {key: answer[key] for key in ("verdict", "outcomes")}


def write_two_folders() -> None:
    clips(Path("base"), 4, NAMES)
    clips(Path("student"), 1, NAMES)


def student_of(model: Path, *settings: str) -> np.ndarray:
    pdmd("train", "--teacher", model, "--method=phased", *SHORT_RUN, *settings, "--out=run")
    pdmd("export", "run", "whole", "--dtype=float32")
    weights = load_file("whole/transformer/diffusion_pytorch_model.safetensors")
    return np.concatenate([weights[name].ravel() for name in sorted(weights)])


# Prompts


def sample_prompts(format: str, _: Path) -> list[tuple[str, int, str]]:
    Path("model.py").write_text(MODEL)
    pdmd("sample", "model.py:make", "--prompts", write_prompts(format), "--out=out")
    rows = [json.loads(line) for line in Path("out/manifest.jsonl").read_text(encoding="utf-8").splitlines()]
    if format != ".txt":  # the only format without ids
        assert sorted(row["id"] for row in rows) == sorted(map(str, PROMPTS["id"]))
    return sorted((row["prompt"], row["seed"], row["sha256"]) for row in rows)


def bench_model_on_prompts(format: str, _: Path) -> list[list[Any]]:
    Path("model.py").write_text(MODEL)
    pdmd("bench", "--suite=motion", "--model=model.py:make", "--prompts", write_prompts(format), "--out=out")
    (result,) = Path("out").glob("*/items.csv")
    return items_in(str(result.parent), "prompt", "sha256")


def bench_media_on_prompts(format: str, _: Path) -> list[list[Any]]:
    write_two_folders()
    pdmd("bench", "--suite=motion", "--media=base", "--prompts", write_prompts(format), "--out=out")
    return items_in("out/base", "prompt", "file")


def compare_on_prompts(format: str, _: Path) -> tuple[Any, ...]:
    write_two_folders()
    return comparison_of("--prompts", write_prompts(format)), items_in("out/student", "prompt", "file")


def train_on_prompts(format: str, model: Path) -> list[float]:
    return student_of(model, f"--set=prompts={write_prompts(format)}").tolist()


def plan_training_on_prompts(format: str, model: Path) -> int:
    pdmd("train", "--teacher", model, f"--set=prompts={write_prompts(format)}", "--dry-run", "--json=plan.json")
    return json.loads(Path("plan.json").read_text(encoding="utf-8"))["disk_bytes"]


@pytest.mark.parametrize("format", PROMPT_FORMATS[1:])
@pytest.mark.parametrize(
    "command",
    [
        *(sample_prompts, bench_model_on_prompts, bench_media_on_prompts, compare_on_prompts),
        *(train_on_prompts, plan_training_on_prompts),
    ],
)
def test_prompts(command: Command, format: str, outcome) -> None:
    if format == ".parquet":
        pytest.importorskip("pyarrow")
    assert outcome(command, format) == outcome(command, ".txt")


def test_the_plainest_prompts_arrive(outcome) -> None:
    """Otherwise all formats could agree in being ignored."""
    assert [prompt for prompt, *_ in outcome(sample_prompts, ".txt")] == sorted(TEXTS)
    assert [prompt for prompt, *_ in outcome(bench_media_on_prompts, ".txt")] == sorted(TEXTS)


# Manifests and gates


def write_folders_with_manifests(format: tuple[str, bool]) -> None:
    write_two_folders()
    for folder in "base", "student":
        write_manifest(Path(folder), *format)


def bench_by_manifest(format: tuple[str, bool], _: Path) -> list[list[Any]]:
    write_folders_with_manifests(format)
    pdmd("bench", "--suite=motion", "--media=base", "--out=out")
    return items_in("out/base", "id", "prompt", "file")


def compare_by_manifest(format: tuple[str, bool], _: Path) -> tuple[Any, ...]:
    write_folders_with_manifests(format)
    return comparison_of(), items_in("out/student", "id", "prompt", "file")


def compare_pairs_by_manifest(format: tuple[str, bool], _: Path) -> list[Any]:
    write_folders_with_manifests(format)
    pdmd("compare", "base", "student", "--same-seed", "--json=answer.json", exit_codes=(1,))
    return json.loads(Path("answer.json").read_text(encoding="utf-8"))["pairs"]


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("command", [bench_by_manifest, compare_by_manifest, compare_pairs_by_manifest])
def test_manifests(command: Command, encoding: str, outcome) -> None:
    assert outcome(command, (encoding, False)) == outcome(command, ("UTF-8", True))


def compare_by_gates(encoding: str, _: Path) -> dict[str, Any]:
    write_two_folders()
    comparison = comparison_of("--gates", write_text(Path("gates.toml"), GATES, encoding))
    assert 0.95 in [gate["margin"] for gate in comparison["outcomes"]]
    return comparison


def bench_by_gates(encoding: str, _: Path) -> tuple[Any, ...]:
    write_two_folders()
    gates = write_text(Path("gates.toml"), GATES, encoding)
    pdmd("bench", "--suite=motion", "--media=base", "--media=student", "--gates", gates, "--report-only", "--out=out")
    recorded = json.loads(Path("out/student/result.json").read_text(encoding="utf-8"))["provenance"]["gates"]
    return recorded, Path("out/table.csv").read_text(encoding="utf-8")


def compare_pairs_by_gates(encoding: str, _: Path) -> list[Any]:
    write_two_folders()
    gates = write_text(Path("gates.toml"), "min_psnr = 90\n", encoding)
    pdmd("compare", "base", "student", "--same-seed", "--gates", gates, "--json=answer.json", exit_codes=(1,))
    return json.loads(Path("answer.json").read_text(encoding="utf-8"))["pairs"]


@pytest.mark.parametrize("encoding", list(ENCODINGS)[1:])
@pytest.mark.parametrize("command", [compare_by_gates, bench_by_gates, compare_pairs_by_gates])
def test_gates(command: Command, encoding: str, outcome) -> None:
    assert outcome(command, encoding) == outcome(command, "UTF-8")


# LoRAs. The format None stands for no LoRA.


def sample_with_lora(format: str | None, model: Path) -> np.ndarray:
    lora = ["--lora", write_lora(format, model)] if format else []
    pdmd("sample", model, *lora, "--prompt", TEXTS[0], "--out=clip.mp4")
    return np.asarray(read_video(Path("clip.mp4")).frames) / 255


def bench_with_lora(format: str | None, model: Path) -> np.ndarray:
    lora = ["--lora", write_lora(format, model)] if format else []
    pdmd("bench", "--suite=motion", "--model", model, *lora, "--limit=1", "--lossless", "--out=out")
    (clip,) = Path("out").glob("*/media/*.mkv")
    return np.asarray(read_video(clip).frames) / 255


def train_with_lora(format: str | None, model: Path) -> np.ndarray:
    lora = [f"--set=teacher_lora={write_lora(format, model)}"] if format else []
    return student_of(model, "--set=prompt_count=2", *lora)


@pytest.mark.parametrize("format", LORA_FORMATS[1:])
@pytest.mark.parametrize("command", [sample_with_lora, bench_with_lora, train_with_lora])
def test_loras(command: Command, format: str, outcome) -> None:
    """The kinds of adapters round differently, which changes far less than the LoRA does."""
    plain = outcome(command, "diffusers")
    effect = abs(plain - outcome(command, None)).mean()
    assert effect > 0
    assert abs(outcome(command, format) - plain).mean() <= (0.01 * effect if format in KINDS else 0)


# The manual


def section(title: str) -> str:
    page = (Path(__file__).parents[2] / "docs" / "files.md").read_text(encoding="utf-8")
    return re.split(r"\n#+ ", page.partition(f"# {title}\n")[2])[0]


def table_in(text: str) -> list[list[str]]:
    return [line.strip("| ").split(" | ") for line in text.splitlines() if line.startswith("| ")][1:]


def test_the_manual_names_exactly_these_formats() -> None:
    prompts = table_in(section("Prompt files"))
    assert ", ".join(formats for formats, _ in prompts).replace("`", "") == ", ".join(PROMPT_FORMATS)
    assert tuple(re.findall(r"`(\w+)`", dict(prompts)["`.jsonl`, `.json`"])) == TEXT
    assert tuple(re.findall(r"`(\.\w+)`", dict(prompts)[FOLDER])) == CAPTIONS
    assert ", ".join(names for _, names in table_in(section("LoRA files"))) == ", ".join([*KINDS, *PROGRAMS])
