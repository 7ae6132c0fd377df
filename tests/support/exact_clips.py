"""Clips for comparisons with libraries that have their own decoder."""

from fractions import Fraction
from pathlib import Path

import av
import numpy as np


def write_exact(path: Path, frames: np.ndarray, fps: float) -> Path:
    """A file that any decoder reads back bit by bit, odd sides too: lossless H.264 in RGB."""
    with av.open(str(path), "w", format="mp4") as container:
        stream = container.add_stream("libx264rgb", rate=Fraction(fps).limit_denominator(1001))
        stream.height, stream.width, stream.pix_fmt = *frames.shape[1:3], "rgb24"
        stream.options = {"qp": "0", "preset": "ultrafast"}
        for frame in frames:
            container.mux(stream.encode(av.VideoFrame.from_ndarray(np.ascontiguousarray(frame), format="rgb24")))
        container.mux(stream.encode())
    return path
