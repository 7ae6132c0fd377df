"""Keeps a few frames of a clip while the clip is scored, so that later steps need not decode it again.

DINOv2 needs the middle frame, and the reports need a preview of several small frames. Both are put into the spool,
which is a temporary store of arrays that lasts as long as this process.
"""

from collections.abc import Hashable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

import numpy as np

from pdmd.io.checksums import digest
from pdmd.media import Clip, Size

from ..samples.manifest import Sample
from ..samples.preview import PreviewFrames
from ..samples.sample_folder import SampleFolder
from ..samples.spool import spool
from .scorer import Scorer

#: A clip with fewer pixels than this, over all its frames, is not kept. It is decoded in milliseconds, and the kept
#: frames would be far larger than its file.
MIN_PIXELS = 200_000


class KeptFrames:
    """Collects the frames at `indices` during a pass over a clip.

    Send all frames through `watch`, or call `add` for each of the `indices`. After the pass, `keep` puts the collected
    frames into the spool. An image or a tiny clip is quick to read again, and is not kept.
    """

    def __init__(self, clip: Clip, scorer: Scorer) -> None:
        self.clip, self.scorer = clip, scorer
        self.middle: np.ndarray | None = None
        # A report shows the file as it is, so the scored frames can serve as its preview only if they are the file's
        # own. They are not if scoring repeats a still picture, or resizes the clip to `clip.size`.
        is_shown_as_scored = len(clip) > 1 and not clip.still and clip.size is None
        self.preview = PreviewFrames(len(clip)) if is_shown_as_scored else None
        preview_indices = self.preview.indices if self.preview else ()
        self.indices = sorted({len(clip) // 2, *preview_indices})
        self.frame_pixels = 0

    def watch(self, frames: Iterable[np.ndarray]) -> Iterator[np.ndarray]:
        """Yield all the clip's frames unchanged, and take those that are needed."""
        for index, frame in enumerate(frames):
            self.add(index, frame)
            yield frame

    def add(self, index: int, frame: np.ndarray) -> None:
        """Take the frame at this index of the clip, if DINOv2 or the preview needs it."""
        self.frame_pixels = frame.shape[0] * frame.shape[1]
        if index == len(self.clip) // 2 and len(self.clip) > 1 and self.scorer.content_encoder:  # DINOv2 is loaded
            self.middle = frame
        if self.preview:
            self.preview.add(index, frame)

    def keep(self) -> None:
        if len(self.clip) * self.frame_pixels < MIN_PIXELS:
            return
        with suppress(OSError):  # the file is gone, which the later steps report
            if self.middle is not None:
                spool().put(_key_of_middle(self.clip.path, self.clip.size), [self.middle])
            if self.preview:
                self.preview.keep(self.clip.path)


def middle_frame(folder: SampleFolder, sample: Sample) -> np.ndarray:
    """Return a sample's middle frame, uint8 (H, W, 3), from the spool or else by decoding the sample. Raises UserError
    if the sample cannot be read."""
    with suppress(OSError):  # if the file cannot be read, `folder.middle` below raises a clearer error
        if arrays := spool().get(_key_of_middle(folder.file_of(sample), folder.sizes.get(sample.file))):
            return arrays[0]
    return folder.middle(sample)[1]


def _key_of_middle(path: Path, size: Size | None) -> Hashable:
    return "middle", digest(path), size
