"""Writes the live page into the folder TO, from the students in the folder RUNS. `nox -s site` trains them and runs:

    python docs/live/build.py RUNS TO

RUNS holds a run per method, of `sprites` (dmd, sgts, phased) and of `mixture` (mixture-dmd ...), the latter with a
checkpoint for each picture. npm fetches onnxruntime-web.
"""

import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import torch
from onnx import helper, numpy_helper

from pdmd.config.run_record.run_config import read_config
from pdmd.export import onnx_graphs
from pdmd.run import CHECKPOINTS
from pdmd.sample import Sampler, Student, expert_flow, load_model, noise
from pdmd.sample.modes import SAMPLES, WRONG
from pdmd.sprites import grammar, reader, world
from pdmd.teachers.families.mixture import Mixture
from pdmd.train.data.batches import Batches
from pdmd.train.saved_state import checkpoints
from pdmd.train.task import Task
from pdmd.train.trainers.run_trainer import RunTrainer

PAGE = Path(__file__).parent
ONNXRUNTIME = "onnxruntime-web@1.31.1"
ONNXRUNTIME_FILES = ("ort.wasm.bundle.min.mjs", "ort-wasm-simd-threaded.wasm")
METHODS = ("dmd", "sgts", "phased")
SEEDS = 64  # whose noise the page has
LARGE = 256  # numbers; larger tensors are stored in half precision


def half(path: Path) -> None:
    """Store a graph's weights in float16 and leave out its exporter's notes. It still computes in float32."""
    model = onnx.load(path)
    graph, casts = model.graph, []
    for tensor in graph.initializer:
        if tensor.data_type == onnx.TensorProto.FLOAT and np.prod(tensor.dims) > LARGE:
            name = tensor.name
            tensor.CopyFrom(numpy_helper.from_array(numpy_helper.to_array(tensor).astype(np.float16), f"{name}.half"))
            casts.append(helper.make_node("Cast", [f"{name}.half"], [name], to=onnx.TensorProto.FLOAT))
    nodes = [*casts, *graph.node]
    for node in nodes:
        del node.metadata_props[:]
    del graph.node[:], graph.value_info[:]
    graph.node.extend(nodes)
    onnx.save(model, path)


def write_graphs(model: Sampler, folder: Path) -> dict[str, Any]:
    """Write a model's graphs, the teacher's with what all share. Returns what the page needs to sample from them."""
    folder.mkdir()
    write = onnx_graphs.write_experts if isinstance(model, Student) else onnx_graphs.write
    write(model, folder)
    for path in folder.glob("*.onnx"):
        half(path)
    return json.loads((folder / onnx_graphs.MODEL).read_text())


def describe_world() -> dict[str, Any]:
    """What the page's prompts and its reader have to know of the built-in world."""
    period = world.GROUND_PERIOD
    tiles = {name: world.ground(name)[:period, :period].reshape(-1, 3) for name in world.GROUNDS}
    limits = {
        "area": reader.MIN_AREA,
        "overlap": reader.MIN_OVERLAP,
        "frames": reader.MIN_FRAMES,
        "still": reader.STILL_SPREAD,
        "cosine": float(reader.MIN_COSINE),
        "size": reader.SIZE_BORDER,
        "speed": reader.SPEED_BORDER,
    }
    return {
        "size": world.SIZE,
        "fps": world.FPS,
        "factors": world.FACTORS,
        "phrases": {"count": grammar.COUNTS, "motion": grammar.MOTIONS, "ground": grammar.PLACES},
        "colours": world.COLOURS,
        "grounds": {name: tile.round(3).tolist() for name, tile in tiles.items()},
        "period": period,
        "texture": world.OBJECT_TEXTURE[0],
        "extents": world.EXTENTS,
        "directions": world.DIRECTIONS,
        "turn": world.TURN,
        "limits": limits,
    }


def record(run: Path) -> list[dict[str, Any]]:
    """How the samples of a mixture's student spread over the modes, before the training and at each checkpoint."""
    teacher, (config, _) = Mixture(), read_config(run)
    plan, x = config.plan(), noise(teacher, range(SAMPLES), 1)
    task, rows = Task(config, teacher, Batches(teacher, config)), []
    for path in [None, *checkpoints.list_checkpoints(run / CHECKPOINTS)]:
        step = checkpoints.step_of(path) if path else 0
        trainer = RunTrainer(task, step)
        if path:
            checkpoints.load(trainer, path)
        modes = teacher.measure(expert_flow(teacher, trainer.experts, plan.experts, x, torch.zeros(1), plan.grid))
        shares = [round(share, 4) for share in modes.shares]
        rows.append({"step": step, "shares": shares, "wrong": round(modes.weights_tv, 4)})
    return rows


def fetch_onnxruntime(to: Path) -> None:
    """Copy the files of ONNXRUNTIME that the page needs."""
    with tempfile.TemporaryDirectory() as folder:
        done = subprocess.run(["npm", "pack", "--silent", ONNXRUNTIME], cwd=folder, check=True, capture_output=True)
        shutil.unpack_archive(Path(folder) / done.stdout.decode().split()[-1], folder)
        for name in ONNXRUNTIME_FILES:
            shutil.copy(Path(folder) / "package" / "dist" / name, to / name)


def write_json(path: Path, content: Mapping[str, Any]) -> None:
    path.write_text(json.dumps(content, separators=(",", ":")) + "\n")


def build(runs: Path, to: Path) -> None:
    """Write the page. A folder that is there is replaced."""
    shutil.rmtree(to, ignore_errors=True)
    shutil.copytree(PAGE, to, ignore=shutil.ignore_patterns("*.py", "__pycache__"))
    models = {}
    for name in (*METHODS, "sprites"):
        sampler = load_model("sprites" if name == "sprites" else str(runs / name))
        assert isinstance(sampler, Sampler)
        about = write_graphs(sampler, to / name)
        models[name] = {key: about[key] for key in ("grid", "experts", "guidance")}
    tokenizer = json.loads((to / "sprites" / "tokenizer.json").read_text())
    updates = json.loads((runs / METHODS[0] / "config.json").read_text())["config"]["generator_steps"]
    words = {"vocabulary": tokenizer["model"]["vocab"], "length": tokenizer["padding"]["strategy"]["Fixed"]}
    shared = {"latent": about["latent"], "updates": updates, "seeds": SEEDS}
    write_json(to / "models.json", {"models": models, **shared, **words})
    write_json(to / "world.json", describe_world())
    (to / "noise.bin").write_bytes(noise(sampler.teacher, range(SEEDS), sampler.frames).numpy().tobytes())
    mixture, recorded = Mixture(), {name: record(runs / f"mixture-{name}") for name in METHODS}
    about_modes = {"means": mixture.means, "weights": mixture.weights, "far": WRONG, "methods": recorded}
    write_json(to / "modes.json", about_modes)
    fetch_onnxruntime(to)


if __name__ == "__main__":
    build(Path(sys.argv[1]), Path(sys.argv[2]))
