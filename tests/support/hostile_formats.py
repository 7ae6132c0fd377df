"""Every format that pdmd reads: the file's name, what reads it, and small valid files to start from."""

import json
import tempfile
from collections.abc import Callable
from importlib.resources import files
from pathlib import Path

import numpy as np

from pdmd import media
from pdmd.benchmark.features import weights_file
from pdmd.benchmark.judging.gate_files import read_gates
from pdmd.benchmark.results import embeddings
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.samples.manifest import Sample, manifest_line, read_manifest
from pdmd.benchmark.samples.sample_folder import read_record
from pdmd.benchmark.suites import get_suite
from pdmd.config import Config, make_config
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.io.prompt_files.prompt_set import parse_prompts
from pdmd.run import Run
from pdmd.teachers.sources.model_files import read_overrides, read_student
from pdmd.train.data.prompt_images import image_files
from tests.support.hostile_inputs import image_file, weight_files
from tests.support.read_folders import match

FOLDER = Path(tempfile.mkdtemp())


def json_lines(*rows: object) -> bytes:
    return "".join(json.dumps(row) + "\n" for row in rows).encode()


def clip(codec: media.Codec) -> bytes:
    path = FOLDER / f"clip{codec.suffix}"
    media.write_video(path, np.random.default_rng(0).integers(0, 256, (4, 16, 16, 3), dtype=np.uint8), 8, codec)
    return path.read_bytes()


def embeddings_file() -> bytes:
    np.savez(FOLDER / "e.npz", id=["a", "b"], seed=[0, 1], embedding=np.zeros((2, 4), np.float32))
    return (FOLDER / "e.npz").read_bytes()


def result(path: Path) -> None:
    (path.parent / "items.csv").write_bytes(b"id,seed,prompt,file,frames,height,width,fps\na,0,a,a.mp4,5,64,64,8\n")
    read_saved(path)


def items(path: Path) -> None:
    (path.parent / "result.json").write_text(json.dumps(RESULT))
    read_saved(path.parent)


def run_folder(path: Path) -> None:
    run = Run.reopen(path.parent)
    run.close()
    run.config.plan()


def pictured_prompts(path: Path) -> None:
    list(image_files(read_rows(path), path.parent))


def log(path: Path) -> None:
    run = Run(path.parent, Config())
    run.rewind(1)
    run.close()


PROMPTS = [{"id": "a", "text": "a red circle", "tags": ["x"]}, {"id": "b", "text": "b", "image": "c"}]
ROWS = [
    {"id": "m000", "prompt": "", "seed": 0, "file": "a.png"},
    {"id": "x", "prompt": "y", "seed": 1, "file": "b.mp4"},
]
MANIFEST_LINE = manifest_line(Sample("m000", "", 0, "a.png", "ab", "cd"))
RECORD = {
    "suite": {"name": "motion", "version": 1, "seeds": [0], "own_noise": True},
    "model": {"name": "m", "domain": "sprites", "kind": "teacher"},
    "prompts": {"file": "f", "version": 1, "sha256": "a" * 64, "domain": "sprites", "n": 2},
    "media": {"fps": "8", "frames": None, "video": {"codec": "libx264"}, "image": "PNG"},
}
SETTINGS = {"domain": "open", "frames": 5, "fps": 8, "height": 32, "width": 32, "guidance": [3.0, 2.0], "steps": 4}
METRIC = {
    "name": "fidelity", "value": 0.5, "unit": "u", "direction": "higher", "n": 2, "missing": 0, "estimator": "e",
    "interval": {"low": 0.1, "high": 0.9, "level": 0.95, "method": "m"}, "comparable_with_paper": False, "details": {},
}  # fmt: skip
RESULT = {
    "schema_version": 1, "suite": "motion", "model": "m", "generation": RECORD, "expected": 2, "problems": {},
    "provenance": {"git": None}, "metrics": [METRIC], "missing": [{"metric": "x", "reason": "y", "command": "z"}],
}  # fmt: skip
STUDENT = {"grid": [1.0, 0.5, 0.0], "experts": [0, 1], "teacher": {"sha256": "a"}}
LORA = {"base": "b", "files": ["a.safetensors", "b.safetensors"], "on": [0, 0]}
STILLS = ("png", "jpg", "bmp", "tif", "webp")
SAFETENSORS, PTH = (weight_files(FOLDER)[name] for name in ("w.safetensors", "w.pth"))

#: By format: the file's name, what reads it, and valid files to start from.
FORMATS: dict[str, tuple[str, Callable[[Path], object], list[bytes]]] = {
    "recipe": (
        "r.toml",
        lambda path: make_config(recipe=path),
        [f.read_bytes() for f in files("pdmd.config.recipes").iterdir() if f.name.endswith(".toml")],
    ),
    "gates": ("g.toml", read_gates, [f.read_bytes() for f in files("pdmd.benchmark").joinpath("gates").iterdir()]),
    "prompts": ("p.jsonl", lambda path: parse_prompts(path.read_bytes(), "p", "open", 0), [json_lines(*PROMPTS)]),
    "training prompts": ("p.jsonl", read_rows, [json_lines(*PROMPTS)]),
    "training prompts as text": ("p.txt", read_rows, [b"a red circle\n\n  two rings\n"]),
    "prompts in a table": ("p.csv", read_rows, [b'id;text\n1;"a red circle"\n2;"two ""rings"""\n']),
    "training prompts with images": ("p.jsonl", pictured_prompts, [json_lines({"text": "a", "image": "a.png"})]),
    "manifest": ("manifest.jsonl", read_manifest, [json_lines(*ROWS), MANIFEST_LINE.encode()]),
    "manifest of media": (
        "manifest.jsonl",
        lambda path: match(path.parent, get_suite("motion"), None, 3, None),
        [json_lines(*ROWS)],
    ),
    "record": ("generation.json", lambda path: read_record(path.parent), [json_lines(RECORD)]),
    "result": ("result.json", result, [json_lines(RESULT)]),
    "items": ("items.csv", items, [b'id,seed,prompt,file,frames,height,width,fps\na,0,"a ""b""",a.mp4,5,64,64,8\n']),
    "embeddings": ("embeddings.npz", embeddings.load, [embeddings_file()]),
    "run": ("config.json", run_folder, [json_lines({"version": 1, "config": {"method": "phased", "lr": 1e-4}})]),
    "metrics": ("metrics.jsonl", log, [json_lines({"step": 0, "x": 1}, {"step": 2, "x": 2})]),
    "student": (
        "student.json",
        lambda path: read_student(path.parent),
        [json_lines(STUDENT), json_lines(STUDENT | {"lora": LORA})],
    ),
    "settings": ("pdmd.json", lambda path: read_overrides(path.parent), [json_lines(SETTINGS)]),
    "safetensors": ("w.safetensors", lambda path: weights_file.read(path, "raft"), [SAFETENSORS]),
    "pth": ("w.pth", lambda path: weights_file.read(path, "raft"), [PTH]),
    **{kind: (f"a.{kind}", media.read_video, [image_file(f".{kind}")]) for kind in STILLS},
    "mp4": ("a.mp4", media.read_video, [clip(media.CODEC)]),
    "mkv": ("a.mkv", media.read_video, [clip(media.LOSSLESS)]),
}
