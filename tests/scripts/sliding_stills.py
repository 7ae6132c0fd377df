"""Print how well `untracked_pixels` tells a sliding still from a moving scene, on the example clips under a pan.

python -m tests.scripts.sliding_stills
"""

from __future__ import annotations

from fractions import Fraction
from pathlib import Path
from tempfile import TemporaryDirectory

import cv2
import numpy as np

from pdmd.benchmark.artefacts.clip_statistics import ClipStatistics
from pdmd.benchmark.artefacts.sliding_stills import MAX_PIXELS
from pdmd.media import read_video, write_video
from pdmd.media.writing import Codec

CLIPS = sorted((Path(__file__).resolve().parents[2] / "examples" / "base").glob("*.mp4"))
SPEEDS = 0.1, 0.5, 2, 4, 8, 14  # pixels a frame
FPS = Fraction(16)


def panned(frames: np.ndarray, speed: float) -> np.ndarray:
    """Return what a camera sees that moves right. The scene continues in its mirror image."""
    height, width = frames.shape[1:3]
    moved = []
    for number, frame in enumerate(frames):
        shift = np.array([[1, 0, -speed * number], [0, 1, 0]], np.float32)
        moved.append(cv2.warpAffine(frame, shift, (width, height), borderMode=cv2.BORDER_REFLECT))
    return np.stack(moved)


def untracked_pixels(frames: np.ndarray) -> float:
    """Return the statistic of a clip that was saved with x264's default quality."""
    with TemporaryDirectory() as folder:
        file = Path(folder, "clip.mp4")
        write_video(file, frames, FPS, Codec(crf=23))
        statistics = ClipStatistics(read_video(file).frames, FPS)
    for _ in statistics:  # it measures the frames as they pass
        pass
    return statistics.values()["untracked_pixels"]


def main() -> None:
    clips = [read_video(path).frames for path in CLIPS]
    print(f"{len(clips)} clips; the limit is {MAX_PIXELS}")
    for speed in SPEEDS:
        stills = [untracked_pixels(panned(clip[[0] * len(clip)], speed)) for clip in clips]
        moving = [untracked_pixels(panned(clip, speed)) for clip in clips]
        print(f"{speed:4} pixels a frame: stills at most {max(stills):.2f}, moving clips at least {min(moving):.2f}")


if __name__ == "__main__":
    main()
