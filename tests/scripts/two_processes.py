"""How long two processes under torchrun take to measure a folder of clips, beside one, and whether the results agree.

    python -m tests.scripts.two_processes [CLIPS]

Each process has one thread, as torchrun sets it. The clips are pans of 5 seconds at 480p, and DIS measures their flow.
Each command then runs again from its cache, which shows the time for starting and for the reports. Run it on an idle
machine with at least two cores.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import cv2
import numpy as np

from pdmd.benchmark.results.result import load
from pdmd.media import write_video

HEIGHT, WIDTH, FRAMES, FPS = 480, 832, 81, 16
DISTINCT_CLIPS = 3  # encoding takes longer than measuring, and copies are measured like any clip
TORCHRUN = ["-m", "torch.distributed.run", "--standalone", "--local-addr=127.0.0.1", "--nproc-per-node=2"]


def write_clips(folder: Path, count: int) -> None:
    for number in range(count):
        file = folder / f"m{number:03}.mp4"
        if number >= DISTINCT_CLIPS:
            shutil.copyfile(folder / f"m{number % DISTINCT_CLIPS:03}.mp4", file)
            continue
        clouds = np.random.default_rng(number).integers(0, 256, (30, 80, 3), np.uint8)
        wide, speed = cv2.resize(clouds, (2 * WIDTH, HEIGHT), interpolation=cv2.INTER_CUBIC), number + 1
        write_video(file, (wide[:, speed * i : speed * i + WIDTH].copy() for i in range(FRAMES)), FPS)


def bench(launcher: list[str], folder: Path, name: str, count: int) -> float:
    """The seconds of a benchmark into folder/name, with a cache of its own."""
    env = os.environ | {"OMP_NUM_THREADS": "1", "PDMD_CACHE": str(folder / f"cache-{name}")}
    options = ["--media=clips", f"--limit={count}", "--flow=dis-2", f"--out={name}", "--quiet"]
    start = time.perf_counter()
    command = [sys.executable, *launcher, "-m", "pdmd", "bench", *options]
    subprocess.run(command, cwd=folder, env=env, stdout=subprocess.DEVNULL, check=True)
    return time.perf_counter() - start


def numbers(result: Path) -> object:
    return load(result / "result.json").metrics, (result / "items.csv").read_bytes()


def main(count: int = 48) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        write_clips(folder / "clips", count)
        one, two = bench([], folder, "one", count), bench(TORCHRUN, folder, "two", count)
        if numbers(folder / "one/clips") != numbers(folder / "two/clips"):
            sys.exit("the results differ")
        one_cached, two_cached = bench([], folder, "one", count), bench(TORCHRUN, folder, "two", count)
    print(f"{count} clips, the same results; two processes / one: {two / one:.2f} ({two:.1f} and {one:.1f} s)")
    measuring = (two - two_cached) / (one - one_cached)
    print(f"without starting and reports ({two_cached:.1f} and {one_cached:.1f} s): {measuring:.2f}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
