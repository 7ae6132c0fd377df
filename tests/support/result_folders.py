"""Writes result folders with made-up scores and no media."""

import csv
import json
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.benchmark.results import schema
from pdmd.benchmark.scoring.items import PromptScore
from pdmd.benchmark.suites import SEED_BLOCK
from tests.support.measured import mean_of

N = 60
PROMPT = 'a "red" <circle> | & *moving*\x07 ünd 圆'
CODEC = {"codec": "libx264", "crf": 12}
FLOW_ESTIMATOR = {"name": "dis-1", "opencv": "5.0", "device": "cpu"}


def flow(seed: int, n: int = N) -> dict[str, np.ndarray]:
    """One model's motion results: seeded noise over the prompts' own levels."""
    levels, noise = np.random.default_rng(0), np.random.default_rng(seed)
    level, still = np.exp(0.8 * levels.normal(size=n) - 2.7), levels.random(n) < 0.1
    values = np.where(still, 0, level * np.exp(0.2 * noise.normal(size=n)))
    fidelity = np.clip(np.round(4 * (0.9 + 0.1 * noise.normal(size=n))) / 4, 0, 1)
    return {"fidelity": fidelity, "optical_flow_dis": values, "dynamic_degree_dis": (values > 0.08).astype(float)}


def write(
    folder: Path,
    values: Mapping[str, Sequence[float] | np.ndarray],
    suite: str = "motion",
    change: Callable[[dict[str, Any]], None] = lambda content: None,
    rows: Callable[[list[list[object]]], None] = lambda rows: None,
) -> Path:
    """A result folder of values (prompts,) or (prompts, seeds); `change` edits the result, `rows` the rows of
    items.csv."""
    folder.mkdir(parents=True)
    clips = {name: np.reshape(v, (len(v), -1)) for name, v in values.items()}
    n, seeds = next(iter(clips.values())).shape
    metrics = [
        mean_of(name, [PromptScore((), {name: float(x.mean())}) for x in v], n, f"estimator of {name}", {})
        for name, v in clips.items()
    ]
    generation = {
        "suite": {"name": suite, "version": 1, "seeds": [SEED_BLOCK * k for k in range(seeds)], "own_noise": True},
        "model": {"name": folder.name, "steps": 4, "guidance": 1.0},
        "prompts": {"file": "p.jsonl", "version": 1, "sha256": "ab" * 32, "domain": "sprites", "n": n},
        "media": {"fps": "8", "frames": None, "video": CODEC, "image": "PNG", "batch_size": 8},
    }
    provenance = {"created": "2026-11-21", "git": {"commit": "c" * 40, "changed": False}, "flow": FLOW_ESTIMATOR}
    saved = schema.Result(1, suite, folder.name, generation, provenance, n, tuple(metrics), (), {})
    schema.save(saved, folder / "result.json")
    edited = json.loads((folder / "result.json").read_text())
    change(edited)
    (folder / "result.json").write_text(json.dumps(edited))
    table: list[list[object]] = []
    for k, i in np.ndindex(seeds, n):
        seed, cells = SEED_BLOCK * k + i, [v[i, k] for v in clips.values()]
        table.append([f"m{i:03}", seed, PROMPT, f"media/m{i:03}-{seed}.mp4", 17, 64, 64, "8", *cells, ""])
    rows(table)
    with (folder / "items.csv").open("w", encoding="utf-8", newline="") as f:
        head = ["id", "seed", "prompt", "file", "frames", "height", "width", "fps", *values, "problems"]
        csv.writer(f).writerows([head, *table])
    return folder


def put(*keys: str) -> Callable[[dict[str, Any], Any], None]:
    """Sets a place in a result to a value."""

    def change(content: dict[str, Any], value: Any) -> None:
        for key in keys[:-1]:
            content = content[int(key)] if key.isdigit() else content[key]
        content[keys[-1]] = value

    return change
