"""A stand-in for the networks of the optional metrics, which can fail at any stage."""

from collections.abc import Callable
from pathlib import Path

import numpy as np

from pdmd.benchmark.features.estimators import Network


class StandIn(Network):
    """It has the methods of all three networks, and calls `before` with the stage of each."""

    def __init__(self, path: Path, device: str, before: Callable[[str], None]) -> None:
        before("load")
        self.path, self.digest, self.device, self.before = path, "0" * 64, device, before

    def label(self, height: int, width: int) -> str:
        return "stand-in"

    def provenance(self) -> dict:
        return self.record("stand-in")

    def try_on(self, frames: np.ndarray) -> None:
        assert not Path("sampled").exists()
        self.before("trial")

    def embed(self, images: np.ndarray) -> np.ndarray:
        self.before("run")
        vectors = images.reshape(len(images), -1)[:, ::97].astype(np.float32)
        return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)

    def quality(self, *_: object) -> float:
        self.before("run")
        return 0.5

    shows = quality

    def give_way(self) -> None:
        self.before("giving way")
