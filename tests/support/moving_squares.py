"""Folders of clips in which a textured square moves at a known speed."""

from pathlib import Path

import numpy as np

from pdmd.media import write_video

TEXTURE = np.random.default_rng(0).integers(0, 256, (24, 24, 3), np.uint8)
NAMES = [f"clip {i}" for i in range(8)]


def moving(speed: int, start: int) -> np.ndarray:
    """A textured square that moves `speed` pixels a frame over grey, uint8 (5, 64, 96, 3)."""
    frames = np.full((5, 64, 96, 3), 128, np.uint8)
    for i, frame in enumerate(frames):
        left = start + speed * i
        frame[20:44, left : left + 24] = TEXTURE
    return frames


def clips(folder: Path, speed: int, names: list[str]) -> Path:
    folder.mkdir(parents=True)
    for start, name in enumerate(names):
        write_video(folder / f"{name}.mp4", moving(speed, start), 8)
    return folder
