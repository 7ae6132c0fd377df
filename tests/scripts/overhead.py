"""What pdmd's own work costs on clips of 832 x 480 x 81: reports/speed.

python -m tests.scripts.overhead [ROUNDS]

Each round measures, with one thread and empty caches:
- the CPU time after imports and the peak memory of `pdmd compare` on twelve clips, with DINOv2;
- how long `pdmd bench` takes between two calls of a function that sleeps for 3 s.

DINOv2's weights have to be in the Hugging Face cache.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import cv2
import numpy as np

from pdmd.media import read_video, write_video
from tests.support.film_clips import FILMS

WIDTH, HEIGHT, FRAMES, FPS = 832, 480, 81, 16
PAIRS = 6
GRAIN = 1  # grey levels; a clip then has 3 MB
CALL_SECONDS, CALLS = 3, 6

#: The program `pdmd`. At its end it prints its CPU seconds outside of imports, and its peak memory in MB.
MEASURED_PDMD = """
import atexit, builtins, importlib, threading, time

import_seconds, importing = [], threading.local()

def timed(load):
    def timed_load(*args, **kwargs):
        if getattr(importing, "now", False):
            return load(*args, **kwargs)
        importing.now, start = True, time.thread_time()
        try:
            return load(*args, **kwargs)
        finally:
            importing.now = False
            import_seconds.append(time.thread_time() - start)
    return timed_load

def report():
    kilobytes = int(open("/proc/self/status").read().split("VmHWM:")[1].split()[0])
    print(time.process_time() - sum(import_seconds), kilobytes / 1024)

builtins.__import__, importlib.import_module = timed(builtins.__import__), timed(importlib.import_module)
atexit.register(report)
from pdmd.__main__ import main
main()
"""
#: A model that leaves the CPU alone, as one on a GPU does. It prints when each call has started, and ends the run
#: before anything is measured.
SLEEPING_MODEL = f"""
import os, time
import numpy as np

frames, calls = np.load("frames.npy"), []

def make(prompt, seed):
    calls.append(time.perf_counter())
    if len(calls) > {CALLS}:
        print(calls, flush=True)
        os._exit(0)
    time.sleep({CALL_SECONDS})
    return frames

make.fps = {FPS}
"""


def panning_clip(number: int, speed: int) -> np.ndarray:
    """A frame of the example film with grain, over which the camera pans by `speed` pixels a frame."""
    picture = cv2.resize(read_video(FILMS[number]).frames[0], (WIDTH, HEIGHT), interpolation=cv2.INTER_CUBIC)
    panorama = np.concatenate([picture, picture[:, ::-1]], axis=1)
    rng, frames = np.random.default_rng(number), []
    for i in range(FRAMES):
        noise = cv2.merge([GRAIN * rng.standard_normal((HEIGHT, WIDTH), np.float32)] * 3)
        frames.append(cv2.add(panorama[:, speed * i : speed * i + WIDTH], noise, dtype=cv2.CV_8U))
    return np.stack(frames)


def write_inputs(folder: Path) -> None:
    for number in range(PAIRS):
        write_video(folder / "base" / FILMS[number].name, panning_clip(number, 3), FPS)
        write_video(folder / "student" / FILMS[number].name, panning_clip(number, 2), FPS)
    np.save(folder / "frames.npy", panning_clip(0, 3))
    (folder / "sleeping.py").write_text(SLEEPING_MODEL)


def last_line(command: Sequence[str], inputs: Path, out: str) -> str:
    """Run a command of pdmd with its results and its cache in `out`, and return the last line of its output."""
    env = os.environ | {"PDMD_CACHE": f"{out}/cache", "OMP_NUM_THREADS": "1", "OPENCV_FOR_THREADS_NUM": "1"}
    done = subprocess.run([*command, "--out", out], cwd=inputs, env=env, capture_output=True, text=True)
    assert done.returncode in (0, 1), done.stderr
    return done.stdout.splitlines()[-1]


def cost_of_compare(inputs: Path) -> tuple[float, float]:
    """The CPU seconds after imports, and the peak memory in MB."""
    with tempfile.TemporaryDirectory() as out:
        seconds, megabytes = last_line(
            [sys.executable, "-c", MEASURED_PDMD, "compare", "base", "student"], inputs, out
        ).split()
        assert "dinov2" in Path(out, "student", "result.json").read_text(), "DINOv2 did not run"
    return float(seconds), float(megabytes)


def gap_between_calls(inputs: Path) -> float:
    """The mean time from the end of one call to the start of the next, as a share of a call. The first call only warms
    the model up."""
    with tempfile.TemporaryDirectory() as out:
        command = [sys.executable, "-m", "pdmd", "bench", "--suite", "motion", "--model", "sleeping.py:make"]
        _, *starts = json.loads(last_line(command, inputs, out))
    return statistics.mean(after - before for before, after in pairwise(starts)) / CALL_SECONDS - 1


def main(rounds: int) -> None:
    with tempfile.TemporaryDirectory() as folder:
        inputs = Path(folder)
        write_inputs(inputs)
        for _ in range(rounds):
            seconds, megabytes = cost_of_compare(inputs)
            print(f"compare: {seconds:.1f} s, {megabytes:.0f} MB", flush=True)
            print(f"gap: {gap_between_calls(inputs):.1%} of a call", flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 3)
