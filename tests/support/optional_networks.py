"""A benchmark of two functions, with stand-ins for the optional networks."""

import json
from pathlib import Path

import pytest

from pdmd.benchmark.features import dino, musiq, qwen_vl, weights
from pdmd.benchmark.running import networks as scorers
from tests.support.stand_in_network import StandIn

#: By network: its class, the method that measures, and a metric that needs it.
OPTIONAL = {
    "dinov2": (dino, "Dinov2", "embed", "content"),
    "musiq": (musiq, "Musiq", "quality", "imaging_quality"),
    "qwen_vl": (qwen_vl, "QwenVL", "shows", "prompt_match"),
}
MODELS = """
import numpy as np
from pathlib import Path

def make(prompt, seed):
    Path("sampled").touch()
    picture = np.random.default_rng(seed).integers(0, 255, (4, 6, 3), np.uint8).repeat(8, 0).repeat(8, 1)
    return np.stack([np.roll(picture, shift, 1) for shift in range(3)])

def same(prompt, seed):
    return make(prompt, seed)

make.fps = same.fps = 8
"""
BENCH = "bench --suite=motion --model=my.py:make --model=my.py:same --limit=4 --flow=dis-2 --fetch --out=out".split()
BENCH.append("--report-only")


def stand_ins_that_fail(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[tuple[str, str], Exception]:
    """Replace the networks, and write my.py. An error in the result, by network and stage, is raised there."""
    errors: dict[tuple[str, str], Exception] = {}

    def fail(name: str, stage: str) -> None:
        if (name, stage) in errors:
            raise errors[name, stage]

    for name, (module, cls, _, _) in OPTIONAL.items():
        monkeypatch.setattr(
            module, cls, lambda path, device, name=name: StandIn(path, device, lambda stage: fail(name, stage))
        )
    monkeypatch.setattr(weights, "download", lambda name, _: fail(name, "download") or tmp_path / name)
    monkeypatch.setattr(scorers, "has_room", lambda device: True)
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    (tmp_path / "my.py").write_text(MODELS)
    return errors


def missing_in(result: str) -> dict[str, str]:
    return {row["metric"]: row["reason"] for row in json.loads(Path(result, "result.json").read_text())["missing"]}
