"""Reads a sample as frames, whether it is a video, an image, an animation, a .npy file or a folder of frames.

The frames come at a constant rate. If a file stores a frame once but shows it for longer, the frame is repeated.

There are two entry points. `read_video` decodes a whole file into a `Video`, which holds an array. `read_through` hands
a function a `Clip`, which decodes its frames one at a time, so that a long video need not fit into memory.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from pathlib import Path
from typing import Protocol

import numpy as np
from PIL import Image

from pdmd.errors import UserError

from .array_file import array_frames, holds_array
from .image_file import image_frames, image_times
from .kinds import check_file, frame_files, holds_tensors, is_read_by_pillow
from .timing import STILL_FPS, Times, resample_evenly
from .video_file import OtherTimesError, decoded_times, packet_times, video_frames

#: WebP encoders save a clip of identical frames as one image without a duration. So an image with this ending may be a
#: clip that stands still, and is then given STILL_FRAMES frames.
STILL_CLIPS = ".webp"
STILL_FRAMES = 16
#: A folder of frames states no frame rate, so it gets this one. VBench looks at 8 frames a second.
FOLDER_FPS = Fraction(8)
#: The most bytes that a clip's frames may take, where all of them are needed at once.
MAX_ARRAY = 8 * 10**8
#: How often a stored frame may be repeated, on average. The limit refuses a damaged file that states a length of years.
MAX_REPEATS = 10**4

Size = tuple[int, int]  # width and height, in pixels


class Frames(Protocol):
    """A clip's frames in the order of time, uint8 (H, W, 3) each: an array, or a file that is decoded lazily."""

    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[np.ndarray]: ...


@dataclass(frozen=True)
class Video:
    """A decoded clip.

    frames  uint8 (F, H, W, 3), RGB
    fps     the exact frame rate; None if the file has none
    still   whether the file holds a single frame that stays for a while, so that the clip fits every frame rate
    """

    frames: np.ndarray
    fps: Fraction | None
    still: bool = False


@dataclass(frozen=True)
class Clip:
    """A video, or an image as one frame, that is decoded while it is iterated over.

    The frames are uint8 (H, W, 3), RGB, as a player shows them: upright, on white, and at a constant frame rate. A
    repeated frame is the same array each time.

    times  the timestamps of the frames that the file stores
    shown  for each frame of the clip, the index of the stored frame; [0, 0, 1] shows the first frame twice
    fps    the exact frame rate; None if the file has none
    still  whether the file holds a single frame that stays for a while, so that the clip fits every frame rate
    size   the width and height that the frames are resized to; None keeps their size

    Iterating raises UserError if a frame cannot be read, and OtherTimesError if the decoded frames have other
    timestamps than `times`.
    """

    path: Path
    times: Times
    shown: np.ndarray
    fps: Fraction | None
    still: bool
    size: Size | None = None

    def __len__(self) -> int:
        return len(self.shown)

    def __iter__(self) -> Iterator[np.ndarray]:
        stored_indices, counts = np.unique(self.shown, return_counts=True)
        for frame, repeats in zip(self._read(set(stored_indices.tolist())), counts.tolist(), strict=True):
            for _ in range(repeats):
                yield frame

    def pick(self, indices: Sequence[int]) -> list[np.ndarray]:
        """Return the frames at these indices. The other frames are decoded, but not kept in memory."""
        wanted = self.shown[indices].tolist()
        stored_indices = set(wanted)
        frames = dict(zip(sorted(stored_indices), self._read(stored_indices), strict=True))
        return [frames[stored_index] for stored_index in wanted]

    def _read(self, stored_indices: Collection[int]) -> Iterator[np.ndarray]:
        """Yield these stored frames, in the file's order and at the clip's size."""
        for frame in self._decode(stored_indices):
            height, width = frame.shape[:2]
            if self.size is None or self.size == (width, height):
                yield frame
            else:  # Lanczos keeps the most sharpness; blurring the reference would hide a student's blur
                yield np.array(Image.fromarray(frame).resize(self.size, Image.Resampling.LANCZOS))

    def _decode(self, stored_indices: Collection[int]) -> Iterator[np.ndarray]:
        """Yield these stored frames, from the decoder that fits the file."""
        if self.path.is_dir():
            return read_frames(self.path, stored_indices)
        if holds_array(self.path):
            return (
                frame for stored_index, frame in enumerate(array_frames(self.path)) if stored_index in stored_indices
            )
        if not is_read_by_pillow(self.path):
            return video_frames(self.path, self.times, stored_indices)
        return (frame for stored_index, frame in enumerate(image_frames(self.path)) if stored_index in stored_indices)

    def whole(self) -> np.ndarray:
        """Return all frames as uint8 (F, H, W, 3). Raises UserError if they take more than MAX_ARRAY bytes."""
        frames = None
        for i, frame in enumerate(self):
            if frames is None:
                if len(self) * frame.size > MAX_ARRAY:
                    problem = f"its frames take more than {MAX_ARRAY / 1e9:.2g} GB, and all are needed"
                    raise UserError(f"{self.path} is refused: {problem}")
                frames = np.empty((len(self), *frame.shape), np.uint8)
            frames[i] = frame
        assert frames is not None
        return frames


def read_video(path: Path, size: Size | None = None) -> Video:
    """Decode a whole clip, or an image as one frame. Raises UserError if the file cannot be read, is cut short, exceeds
    the limits or takes too much memory."""
    return read_through(path, lambda clip: Video(clip.whole(), clip.fps, clip.still), size=size)


def read_through[T](path: Path, measure: Callable[[Clip], T], moving: bool = False, size: Size | None = None) -> T:
    """Call `measure` with the file as a lazily decoded clip, and return its result. Memory does not grow with the clip.

    `measure` may be called twice. A video's timestamps are first read from its packets, which is quick. If decoding
    shows other timestamps, `measure` starts again with a corrected clip.

    Set `moving` if the file is meant to be a clip, as in the motion suite. A WebP of a single frame is then read as a
    clip that stands still. With a `size`, the frames are resized to it.

    Raises UserError if the file cannot be read, is cut short or exceeds the limits.
    """
    check_file(path)
    clip = _resampled_clip(path, _read_times(path), size)
    if moving and len(clip) == 1 and not clip.fps and path.suffix.lower() == STILL_CLIPS:
        clip = replace(clip, shown=np.zeros(STILL_FRAMES, int), fps=STILL_FPS, still=True)
    try:
        return measure(clip)
    except OtherTimesError:
        return measure(_resampled_clip(path, decoded_times(path), size))


def _read_times(path: Path) -> Times:
    """Return how many frames a file or a folder stores, and when they appear.

    Raises UserError for a file of tensors.
    """
    if files := frame_files(path):
        return Times(len(files), fps=FOLDER_FPS)
    if holds_array(path):
        return Times(len(array_frames(path)))
    if holds_tensors(path):
        raise UserError(
            f"{path} is in a format for tensors that pdmd does not read; load it yourself, and pass the tensor in "
            "Python or save it as .npy"
        )
    return image_times(path) if is_read_by_pillow(path) else packet_times(path)


def _resampled_clip(path: Path, times: Times, size: Size | None) -> Clip:
    """Return a file as a clip at a constant frame rate. Raises UserError if it has no frames, or absurd timestamps."""
    if not times.count:
        raise UserError(f"{path} has no frames")
    max_length = MAX_REPEATS * times.count
    shown, fps = resample_evenly(times, max_frames=max_length + 1)
    if len(shown) > max_length:
        raise UserError(f"{path} is refused: its timestamps hold one frame thousands of times too long; make it again")
    still = times.count == 1 and len(shown) > 1
    return Clip(path, times, shown, fps, still, size)


def read_frames(folder: Path, stored_indices: Collection[int]) -> Iterator[np.ndarray]:
    """Yield these frames from a folder of frames.

    Raises UserError if a frame cannot be read, or differs in size from the others.
    """
    files = frame_files(folder)
    shape = None
    for stored_index in sorted(stored_indices):
        image_times(files[stored_index])  # only for its checks, such as the limits of size
        frame = next(image_frames(files[stored_index]))
        shape = shape or frame.shape
        if frame.shape != shape:
            raise UserError(f"{folder} has frames of different sizes")
        yield frame
