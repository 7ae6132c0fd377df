"""A signature is a small summary of a sample. A benchmark result keeps it, to compare the sample once its file is gone.

It has two parts. The first, the middle and the last frame are the "key frames". Each is kept as a coarse grid of cells,
with a mean colour and an amount of detail for each cell. A "timeline" has four numbers for every frame: its mean red,
green and blue, and its "step", the mean difference from the frame before.
"""

import base64
from dataclasses import dataclass

import cv2
import numpy as np

from .cells import CHANNELS

PREVIEW_SIZE = 32, 18  # columns and rows
OVERSAMPLING = 4  # a pixel of a preview is the mean of this many points along each side
#: A stored signature begins with four numbers: its frames, its key frames, and the rows and columns of its cells.
HEADER = np.dtype(("<u4", 4))
#: The columns of a timeline.
MEAN_COLOUR, STEP = slice(0, 3), 3


@dataclass(frozen=True)
class Signature:
    """What a result keeps of one sample. Its length is the sample's number of frames.

    cells     the cells of the key frames, uint8 (key frames, rows, columns, CHANNELS)
    timeline  the result of `Timeline.values`, float32 (frames, 4)
    """

    cells: np.ndarray
    timeline: np.ndarray

    def __len__(self) -> int:
        return len(self.timeline)

    @property
    def first_frame(self) -> Signature:
        """The signature that the first frame would have as an image."""
        return Signature(self.cells[:1], self.timeline[:1])

    def as_text(self) -> str:
        """Return the signature in base64: the HEADER, then the timeline, and then the cells channel by channel."""
        header = np.array([len(self), *self.cells.shape[:3]], HEADER.base)
        planes = np.moveaxis(self.cells, -1, 1)  # they compress better than whole cells
        return base64.b64encode(header.tobytes() + self.timeline.astype("<f4").tobytes() + planes.tobytes()).decode()

    @staticmethod
    def from_bytes(content: bytes) -> Signature:
        """Read what `as_text` wrote, after its base64 has been decoded. Raises ValueError for any other content."""
        length, key_frames, rows, columns = np.frombuffer(content, HEADER, 1)[0].tolist()
        timeline = np.frombuffer(content, "<f4", 4 * length, HEADER.itemsize).reshape(length, 4)
        planes = np.frombuffer(content, np.uint8, offset=HEADER.itemsize + timeline.nbytes)
        if not planes.size or key_frames != len(key_frame_indices(length)) or not np.isfinite(timeline).all():
            raise ValueError("it has a damaged signature")
        return Signature(planes.reshape(key_frames, CHANNELS, rows, columns).transpose(0, 2, 3, 1), timeline)


class Timeline:
    """Records the mean colour of each frame of a clip, and how much the frame differs from the frame before.

    Both are measured in a tiny preview of the frame, so they cost almost nothing.
    """

    def __init__(self) -> None:
        self.rows: list[tuple[float, ...]] = []
        self.previous: np.ndarray | None = None

    def add(self, frame: np.ndarray) -> np.ndarray:
        """Take the next frame, uint8 (H, W, 3), and return its preview, uint8 (rows, columns, 3)."""
        sampled_width, sampled_height = OVERSAMPLING * PREVIEW_SIZE[0], OVERSAMPLING * PREVIEW_SIZE[1]
        if len(frame) > sampled_height:
            sampled = cv2.resize(frame, (sampled_width, sampled_height))
            preview = cv2.resize(sampled, PREVIEW_SIZE, interpolation=cv2.INTER_AREA)
        else:
            preview = cv2.resize(frame, PREVIEW_SIZE)
        step = 0.0 if self.previous is None else cv2.norm(preview, self.previous, cv2.NORM_L1) / preview.size
        red, green, blue = cv2.mean(preview)[:3]
        self.rows.append((red, green, blue, step))
        self.previous = preview
        return preview

    def values(self) -> np.ndarray:
        """Return each frame's mean red, green and blue and its step, float32 (frames, 4), from 0 to 255."""
        return np.array(self.rows, np.float32)


def key_frame_indices(length: int) -> list[int]:
    """Return the indices of a clip's first, middle and last frame, each once: [0, 4, 8] for 9 frames, and [0] for 1."""
    return sorted({0, round((length - 1) / 2), length - 1})
