"""What the check of one pair costs, as ratios of CPU time on one thread: the figures in reports/pairs.

python -m tests.scripts.pair_speed REFERENCE NEW
"""

import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Callable
from itertools import chain
from pathlib import Path

import cv2
import numpy as np
from skimage.metrics import structural_similarity

import pdmd
from pdmd.benchmark.metrics.quality.to_base import ssim
from pdmd.media import read_through, read_video, write_video

ROUNDS = 7
PEAK = """
import pdmd, sys
pdmd.compare(*sys.argv[1:])
print(open("/proc/self/status").read().split("VmHWM:")[1].split()[0])
"""


def ratio(first: Callable[[], object], second: Callable[[], object]) -> float:
    """The median of how many times as long the first takes as the second, run in turns."""
    ratios = []
    for _ in range(ROUNDS):
        start = time.process_time()
        first()
        middle = time.process_time()
        second()
        ratios.append((middle - start) / (time.process_time() - middle))
    return float(np.median(ratios))


def peak_megabytes(clips: list[np.ndarray], repeats: int) -> float:
    """Of a process that compares the two clips, each repeated this often."""
    with tempfile.TemporaryDirectory() as folder:
        files = [Path(folder, name) for name in ("reference.mp4", "new.mp4")]
        for file, frames in zip(files, clips, strict=True):
            write_video(file, chain.from_iterable([frames] * repeats), 16)
        return int(subprocess.check_output([sys.executable, "-c", PEAK, *files])) / 1024


def main(files: list[Path]) -> None:
    def decode() -> None:
        for file in files:
            read_through(file, lambda clip: deque(clip, maxlen=0))

    cv2.setNumThreads(1)
    print(f"the verdict takes {ratio(lambda: pdmd.compare(*files), decode):.2f} times as long as decoding", flush=True)
    clips = [read_video(file).frames for file in files]
    x, y = clips[0][0], clips[1][0]
    faster = ratio(lambda: structural_similarity(x, y, channel_axis=2), lambda: ssim(x, y))
    print(f"SSIM is {faster:.1f} times as fast as scikit-image's, on {clips[0].shape}", flush=True)
    print(f"{peak_megabytes(clips, 1):.0f} MB, and {peak_megabytes(clips, 10):.0f} MB at ten times the length")


if __name__ == "__main__":
    main([Path(name) for name in sys.argv[1:3]])
