"""The interfaces that the benchmark's networks and estimators of optical flow implement, and the helpers they share.

An `Estimator` is anything that turns frames into what a metric is computed from. A `Network` is an estimator with
weights, such as DINOv2. A `FlowEstimator`, such as RAFT, yields a `PairFlow`, the optical flow between two frames, for
each pair of a clip's frames. The functions at the end resize and warp frames for the estimators of flow.
"""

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
RAFT = "RAFT"  # names that estimator of flow wherever a version of DIS could be named
LACK_OF_MEMORY = "has too little memory"  # follows the name of a device in messages
#: Frames with a shorter side, in pixels, are upscaled. Otherwise RAFT's correlation pyramid degenerates.
MIN_SIDE = 128


class DeviceMemoryError(ValueError):
    """A network does not fit into its device's free memory. A later attempt may succeed."""


class Estimator(Protocol):
    """Anything that a metric is computed with. A result stores its label and its provenance, which say how the values
    were measured."""

    def label(self, height: int, width: int) -> str:
        """Return the estimator's full name for frames of this size: its architecture, weights and preprocessing."""

    def provenance(self) -> dict[str, Any]:
        """Return the estimator's versions, settings and weights, as values that JSON can hold."""

    def load(self) -> None:
        """Load the weights now, if the estimator would otherwise load them when it is first used.

        By default there is nothing to load. Raises UserError if the files do not hold the expected network.
        """
        return

    def try_on(self, frames: np.ndarray) -> None:
        """Run once on two frames, uint8 (2, H, W, 3), so that a fault shows before hours of sampling."""
        return


class Network(Estimator):
    """An estimator with weights. `path` is their file or folder, `digest` is their sha256, and `device` is where the
    network runs.

    The networks that pdmd can fetch are listed in weights_sources.py. Each is constructed as Class(path, device), and
    raises UserError if `path` has the weights of another network. A subclass needs `label`, `provenance` and a method
    that its metric calls. Several threads call that method at once, so it must hold NETWORK_LOCK while the network
    runs.
    """

    path: Path
    digest: str
    device: str

    def record(self, name: str, **facts: Any) -> dict[str, Any]:
        """Return a dictionary for `provenance`: the network's name, weights and device, followed by the further
        `facts`."""
        return {"name": name, "weights": str(self.path), "sha256": self.digest, "device": self.device, **facts}


def check_images(images: np.ndarray) -> np.ndarray:
    """Return the images as a contiguous array.

    Raises ValueError unless they are uint8 (n, H, W, 3). Floats in [0, 1], for example, are refused.
    """
    if images.dtype != np.uint8 or images.ndim != 4 or images.shape[-1] != 3 or 0 in images.shape:
        raise ValueError(f"expected uint8 images (n, H, W, 3), 0 to 255, got {images.dtype} {images.shape}")
    return np.ascontiguousarray(images)


class FlowEstimator(Estimator, Protocol):
    """An estimator of optical flow.

    `suffix` is appended to the names of the metrics that use the estimator, as in "optical_flow_dis". An estimator that
    reports motion where there is nothing to see also sets `guesses_on_blank_frames` (scoring/blank_frames.py).
    """

    @property
    def suffix(self) -> str: ...

    def pairs(self, frames: Iterable[np.ndarray], interval: int = 1) -> Iterator[PairFlow]:
        """Yield the flow from each frame to the next.

        With an `interval` above 1, also yield the flow between every interval-th frame. For example, five frames and an
        interval of 2 give the four consecutive pairs, and the pairs (0, 2) and (2, 4), whose stride is 2.

        `frames` are uint8 (H, W, 3) of one size, in the order of time. An array (F, H, W, 3) will do. Every estimator
        keeps these rules:

        - It reads the frames once, and only holds those that later pairs need, so memory does not grow with the clip.
          The caller must not change a frame that it has handed over.
        - It yields a flow as soon as the pair's later frame is read, or as soon as a batch of pairs is complete. The
          flows of each stride come in the order of time.
        - A call shares no state with other calls, since several threads may each measure a clip at the same time.
        """


def with_size(frames: Iterable[np.ndarray]) -> tuple[int, int, Iterator[np.ndarray]]:
    """Return the height and the width of a clip's frames, and an iterator that still yields all frames."""
    iterator = iter(frames)
    first = next(iterator)
    return first.shape[0], first.shape[1], chain([first], iterator)


def upscale_factor(height: int, width: int) -> int:
    """Return the smallest integer factor that brings both sides to at least MIN_SIDE."""
    return max(1, math.ceil(MIN_SIDE / min(height, width)))


def upscale(frame: np.ndarray, factor: int) -> np.ndarray:
    """Enlarge (H, W, C) by an integer factor, bicubic."""
    if factor == 1:
        return frame
    return cv2.resize(frame, None, fx=factor, fy=factor, interpolation=cv2.INTER_CUBIC)


def upscale_label(name: str, height: int, width: int) -> str:
    """Return an estimator's name, with the factor by which it upscales frames of this size, if it does."""
    factor = upscale_factor(height, width)
    return name if factor == 1 else f"{name}, frames upscaled x{factor} (cubic)"


def warp(image: np.ndarray, flow: np.ndarray, interpolation: int) -> np.ndarray:
    """Return an image (H, W) or (H, W, C) sampled where each pixel's flow (H, W, 2) ends.

    This moves the later frame of a pair back onto the earlier frame. Outside the image, its border is repeated.
    """
    ends = flow + pixel_grid(*flow.shape[:2])
    # `ends` has both x and y, so remap's second map is unused. It has to be None and not an empty array, because
    # OpenCV 5 would read from that array unless the image has two channels.
    return cv2.remap(image, ends, None, interpolation, borderMode=cv2.BORDER_REPLICATE)


@lru_cache(4)
def pixel_grid(height: int, width: int) -> np.ndarray:
    """Return the x and y of each pixel, float32 (H, W, 2)."""
    x, y = np.meshgrid(np.arange(width, dtype=np.float32), np.arange(height, dtype=np.float32))
    return np.stack([x, y], axis=-1)
