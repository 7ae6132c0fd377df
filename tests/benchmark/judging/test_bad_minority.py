"""A student does not pass if a good part of its clips is plainly broken, even if they are no majority."""

from collections.abc import Callable
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.media import write_video

CLIPS, SIDE = 12, 96


def pan(seed: int) -> np.ndarray:
    rng = np.random.default_rng(seed)
    layers = [cv2.resize(rng.random((cells, cells, 3)), (2 * SIDE, SIDE)) for cells in (4, 12, 32)]
    scene = np.average(layers, axis=0, weights=(3, 2, 1)) * 255
    return np.stack([scene[:, 2 * frame : 2 * frame + SIDE] for frame in range(9)]).astype(np.uint8)


def with_black_end(frames: np.ndarray) -> np.ndarray:
    return np.concatenate([frames[:-1], 0 * frames[-1:]])


@pytest.mark.integration
@pytest.mark.parametrize(
    ("damage", "count", "passes"),
    [
        (np.copy, 4, True),
        (lambda frames: 255 - frames, 3, False),
        (lambda frames: frames[..., ::-1], 4, False),
        (with_black_end, 3, False),
        (lambda frames: pan(0), 5, False),  # the same clip for several prompts
    ],
)
def test_a_broken_minority_rules_out_a_pass(tmp_path: Path, damage: Callable, count: int, passes: bool) -> None:
    for seed in range(CLIPS):
        frames = pan(seed)
        write_video(tmp_path / "base" / f"{seed}.mp4", frames, 16)
        frames = (0.99 * frames).astype(np.uint8)
        write_video(tmp_path / "student" / f"{seed}.mp4", damage(frames).copy() if seed < count else frames, 16)
    comparison = pdmd.compare(tmp_path / "base", tmp_path / "student", out=tmp_path / "out", quiet=True)
    assert comparison.passed == passes, comparison
