"""Two folders of small clips, base/ and student/, to compare: python -m tests.support.two_folders FOLDER"""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.benchmark.compare.by_prompt import results_of
from pdmd.benchmark.compare.pair.sides import pair
from pdmd.media import write_video


def write_clips(folder: Path) -> None:
    """The same two clips in both folders."""
    clip = np.random.default_rng(0).integers(0, 255, (3, 32, 32, 3), np.uint8)
    for side in "base", "student":
        for name in "cat", "dog":
            write_video(folder / side / f"{name}.mp4", clip, 8)


def measured(paths: Sequence[Path], **settings: Any) -> list[Path]:
    """The results of folders of media, as the first two steps of a comparison make them."""
    return results_of(pair(paths, **settings))


if __name__ == "__main__":
    write_clips(Path(sys.argv[1]))
