"""Time and memory of `pdmd compare` for large sets of images, against small ones.

python -m tests.scripts.large_sets [COUNT ...]

Each comparison has a folder of PNG files on one side and an .npz on the other. DINOv2 would take hours on a CPU, and
the same time for every image, so a random projection to as many dimensions stands in for it.
"""

import resource
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from pdmd.benchmark.sets import folders

COUNTS = 1_000, 10_000
SIDE = 64  # pixels


class Projection:
    """An encoder that costs next to nothing."""

    weights = np.random.default_rng(0).normal(size=(8 * 8 * 3, 384)).astype(np.float32)

    def embed(self, images: np.ndarray) -> np.ndarray:
        vectors = (images[:, :: SIDE // 8, :: SIDE // 8].reshape(len(images), -1) - np.float32(128)) @ self.weights
        return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)

    def provenance(self) -> dict[str, str]:
        return {"name": "projection"}


def images(count: int, seed: int) -> np.ndarray:
    """Smooth random pictures, uint8 (count, SIDE, SIDE, 3)."""
    coarse = np.random.default_rng(seed).integers(0, 256, (count, 6, 6, 3), np.uint8)
    return np.stack([cv2.resize(picture, (SIDE, SIDE), interpolation=cv2.INTER_CUBIC) for picture in coarse])


def write_sets(count: int, folder: Path) -> None:
    (folder / "base").mkdir()
    for number, image in enumerate(images(count, 0)):
        cv2.imwrite(str(folder / "base" / f"{number}.png"), image)
    np.savez_compressed(folder / "student.npz", images(count, 1))


def compare(folder: Path) -> list[float]:
    """The seconds for the folder, for the .npz and in all, and this process's peak memory in MB."""
    seconds: list[float] = []

    def timed(function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any) -> Any:
            start = time.process_time()
            result = function(*arguments)
            seconds.append(time.process_time() - start)
            return result

        return call

    folders.read_set = timed(folders.read_set)
    timed(folders.compare_folders)([folder / "base", folder / "student.npz"], ["base", "student"], Projection(), True)
    return [*seconds, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024]


if __name__ == "__main__":
    print("| images a side | folder, s | .npz, s | with the metrics, s | memory, MB |\n|---|---|---|---|---|")
    for count in map(int, sys.argv[1:] or COUNTS):
        with tempfile.TemporaryDirectory() as temporary:
            for work, arguments in (write_sets, (count, Path(temporary))), (compare, (Path(temporary),)):
                with ProcessPoolExecutor(1) as process:  # a new one, so that each has its own peak
                    figures = process.submit(work, *arguments).result()
        print(f"| {count:,} | {' | '.join(f'{figure:,.1f}' for figure in figures)} |", flush=True)
