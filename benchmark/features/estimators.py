"""The interfaces of the networks that look at images and of the optical-flow estimators, and what these share."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import chain
from pathlib import Path
from threading import Lock
from typing import Any, Protocol

import cv2
import numpy as np

from ..metrics.common.inputs import PairFlow

#: A network holds this lock while it runs, since it uses all cores or the GPU. Other threads decode clips meanwhile.
NETWORK_LOCK = Lock()
LACK_OF_MEMORY = "has too little memory"
#: Pixels. RAFT's correlation pyramid degenerates if a side is shorter.
MIN_SIDE = 128


class DeviceMemoryError(ValueError):
    """A network does not fit into its device's memory, which may change later."""


class Estimator(Protocol):
    """Anything that a metric is computed with. Its label and provenance identify a result."""

    def label(self, height: int, width: int) -> str:
        """Its full name for frames of this size: architecture, weights, preprocessing."""

    def provenance(self) -> dict[str, Any]:
        """Versions, settings and weights, as JSON."""

    def load(self) -> None:
        """Load the network, if it waits until it is needed. Raises UserError if its files do not hold it."""
        return

    def try_on(self, frames: np.ndarray) -> None:
        """Run once on two frames, uint8 (2, H, W, 3), so that a fault shows before hours of sampling."""
        return


class Network(Estimator):
    """An estimator with weights: their `path`, their sha256 (`digest`), and the `device` that it runs on.

    A network in SOURCES (weights.py) is constructed as Class(path, device), which raises UserError for the weights of
    another network. It needs `label`, `provenance` and a method that its metric calls. Several threads call that method
    at once, so the method holds NETWORK_LOCK while the network runs.
    """

    path: Path
    digest: str
    device: str

    def record(self, name: str, **facts: Any) -> dict[str, Any]:
        """The network's provenance: its name, weights and device, with these further facts."""
        return {"name": name, "weights": str(self.path), "sha256": self.digest, "device": self.device, **facts}


def check_images(images: np.ndarray) -> np.ndarray:
    """The images as a contiguous array. Raises ValueError if they are not uint8 (n, H, W, 3), for example floats in
    [0, 1]."""
    if images.dtype != np.uint8 or images.ndim != 4 or images.shape[-1] != 3 or 0 in images.shape:
        raise ValueError(f"expected uint8 images (n, H, W, 3), 0 to 255, got {images.dtype} {images.shape}")
    return np.ascontiguousarray(images)


class FlowEstimator(Estimator, Protocol):
    """An optical-flow estimator. `suffix` is appended to the names of the metrics that use it. One that reports
    motion where there is nothing to see sets `guesses_on_blank_frames`: see scoring/blank_frames.py."""

    @property
    def suffix(self) -> str: ...

    def pairs(self, frames: Iterable[np.ndarray], interval: int = 1) -> Iterator[PairFlow]:
        """The flow from each frame to the next, and with an `interval` above 1 also from every interval-th frame to the
        next such frame.

        `frames` are uint8 (H, W, 3) of one size, in the order of time; an array (F, H, W, 3) is such an iterable too.
        They are read once, one by one, and only those that later pairs need are held: memory does not grow with the
        clip. Flows come as soon as their later frame is read (or a batch of them is), each stride in the order of time.
        The caller may not change a frame that it has handed over. Several clips may be measured at the same time, each
        in its own thread: a call shares no state with others.
        """


def with_size(frames: Iterable[np.ndarray]) -> tuple[int, int, Iterator[np.ndarray]]:
    """The height and width of a clip's frames, and all frames."""
    iterator = iter(frames)
    first = next(iterator)
    return first.shape[0], first.shape[1], chain([first], iterator)


def upscale_factor(height: int, width: int) -> int:
    """The smallest integer factor that brings both sides to at least MIN_SIDE."""
    return max(1, math.ceil(MIN_SIDE / min(height, width)))


def upscale(frame: np.ndarray, factor: int) -> np.ndarray:
    """Enlarge (H, W, C) by an integer factor, bicubic."""
    if factor == 1:
        return frame
    return cv2.resize(frame, None, fx=factor, fy=factor, interpolation=cv2.INTER_CUBIC)


def upscale_label(name: str, height: int, width: int) -> str:
    """The estimator's name, with the upscale factor if there is one."""
    factor = upscale_factor(height, width)
    return name if factor == 1 else f"{name}, frames upscaled x{factor} (cubic)"


def warp(image: np.ndarray, flow: np.ndarray, interpolation: int) -> np.ndarray:
    """Image (H, W) or (H, W, C) sampled at x + u. Outside the frame its border is repeated."""
    ends = flow + places(*flow.shape[:2])
    # The second map has to be None. OpenCV 5 reads from an empty array, unless the image has two channels.
    return cv2.remap(image, ends, None, interpolation, borderMode=cv2.BORDER_REPLICATE)  # type: ignore[call-overload]


@lru_cache(4)
def places(height: int, width: int) -> np.ndarray:
    """x and y of each pixel, float32 (H, W, 2)."""
    x, y = np.meshgrid(np.arange(width, dtype=np.float32), np.arange(height, dtype=np.float32))
    return np.stack([x, y], axis=-1)
