"""However ruined the samples are, every value of a comparison stays within the range of its metric."""

import json
import math
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.media import write_png, write_video
from tests.support.film_clips import film

RANGES = {
    "optical_flow_dis": (0, math.inf),
    "dynamic_degree_dis": (0, 1),
    "steadiness_dis": (0, 1),
    "sharpness": (0, math.inf),
    "pictures_alike": (-1, 1),
}
KINDS = "sound", "grainy", "frozen", "black", "noise", "coarse noise"


def clip(kind: str, number: int, rng: np.random.Generator) -> np.ndarray:
    pan = np.stack([film(number)[0, 32:96, 60 + 2 * t :][:, :64] for t in range(5)])
    blobs = rng.normal(128, 40, (5, 20, 20, 3))
    frames = {
        "sound": pan,
        "grainy": pan + rng.normal(0, rng.uniform(8, 20), (*pan.shape[:3], 1)),
        "frozen": pan[[0] * 5],
        "black": 0 * pan,
        "noise": rng.integers(0, 256, pan.shape),
        "coarse noise": np.stack([cv2.resize(frame, (64, 64), interpolation=cv2.INTER_CUBIC) for frame in blobs]),
    }[kind]
    return np.ascontiguousarray(frames.clip(0, 255), np.uint8)


@pytest.mark.integration
@pytest.mark.parametrize(("seed", "images"), [(0, False), (1, False), (2, True)])
def test_no_value_leaves_its_range(seed: int, images: bool, tmp_path: Path) -> None:
    """Coarse noise counts as still. Beside a grainy partner it was also the cleaner clip, and lost its flow twice."""
    rng = np.random.default_rng(seed)
    pairs = [("grainy", "coarse noise"), ("sound", "sound"), *rng.choice(KINDS, (6, 2)).tolist()]
    for number, kinds in enumerate(pairs):
        for side, kind in zip(("base", "student"), kinds, strict=True):
            frames, name = clip(kind, number, rng), tmp_path / side / "abcdefgh"[number]
            if images:
                write_png(name.with_suffix(".png"), frames[0])
            else:
                write_video(name.with_suffix(".mp4"), frames, 8)
    comparison = pdmd.compare(tmp_path / "base", tmp_path / "student", out=tmp_path / "results", quiet=True)
    assert json.loads(ComparisonReporter(comparison).json())["changes"]
    for change in comparison.changes:
        low, high = RANGES[change.metric]
        for part in change, *change.rows, *change.prompts:
            assert low <= min(part.base, part.student) <= max(part.base, part.student) <= high, (change.metric, part)
