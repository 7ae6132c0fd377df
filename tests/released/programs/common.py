"""What the programs share: the command line, and folders of clips. They work in the current folder."""

import json
import subprocess
import sys
from pathlib import Path

import numpy as np

from pdmd.media import write_video

ANIMALS = "badger", "crane", "ferret", "heron", "lynx", "marten", "otter", "raven"


def run(*words: str, code: int = 0) -> str:
    """The standard output of a command of pdmd, which must end with this exit code."""
    done = subprocess.run([sys.executable, "-m", "pdmd", *words], capture_output=True, encoding="utf-8")
    assert done.returncode == code, f"pdmd {' '.join(words)} ended with {done.returncode}\n{done.stdout}{done.stderr}"
    assert "Traceback" not in done.stderr, done.stderr
    return done.stdout


def settings(*pairs: str) -> list[str]:
    return [f"--set={pair}" for pair in pairs]


def read_json(path: str) -> dict:
    return json.loads(Path(path).read_text(encoding="utf-8"))


def pan(seed: int, speed: int) -> np.ndarray:
    """A camera that pans over coloured tiles by `speed` pixels a frame, uint8 (6, 128, 160, 3)."""
    tiles = np.random.default_rng(seed).integers(50, 205, (8, 14, 3), np.uint8)
    wall = np.kron(tiles, np.ones((16, 16, 1), np.uint8))
    return np.stack([wall[:, speed * frame : speed * frame + 160] for frame in range(6)])


def write_clips(folder: str, speed: int, still: int = 0) -> None:
    """A clip for each of ANIMALS. The first `still` of them do not move."""
    for seed, animal in enumerate(ANIMALS):
        write_video(Path(folder, f"a {animal} at dawn.mp4"), pan(seed, speed if seed >= still else 0), 12)
