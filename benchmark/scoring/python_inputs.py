"""Reads the samples that a user's code passes to pdmd's Python functions, such as the metric functions of api.py.

A sample may be a file, which is read as in a benchmark, or an array, a tensor or a list of frames in memory.
"""

from collections.abc import Callable, Iterable, Iterator
from fractions import Fraction
from os import PathLike
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.media import Frames, frame_files, read_through, read_video
from pdmd.media.pixels import as_pixels, samples_of

from ..samples.clips_and_images import videos_come_first
from ..samples.listing import list_folder


def measure_clip[T](clip: Any, measure: Callable[[Frames, Fraction | None], T], moving: bool = False) -> T:
    """Call `measure` with a clip's frames and frame rate, and return its result.

    A file is decoded while it is measured. A clip in memory has no frame rate, and an image is a single frame. With
    `moving`, a WebP file of a single frame counts as a clip that stands still. Raises ValueError if `clip` is not one
    clip or image.
    """
    if is_file(clip):
        if frame_files(Path(clip)) and videos_come_first(list_folder(Path(clip))):
            raise ValueError(f"{clip} has videos and numbered images; name a video, or a folder with only the frames")
        return read_through(Path(clip), lambda video: measure(video, video.fps), moving)
    return measure(_pixels(clip, "the clip"), None)


def file_or_pixels(sample: Any, name: str) -> Path | np.ndarray:
    """Return a sample in a form that can be read more than once: its path, or its pixels, uint8 (frames, H, W, 3).

    Raises ValueError if it is not one clip or image. The error calls the sample by `name`.
    """
    return Path(sample) if is_file(sample) else _pixels(sample, name)


def middle_frames(samples: Any) -> np.ndarray:
    """Return the images by which the benchmark compares these samples, uint8 (n, H, W, 3). A clip is represented by its
    middle frame.

    Raises ValueError unless there are two or more samples of one size.
    """
    samples = samples_of(samples)  # unwraps the output of a diffusers pipeline
    is_one_image = getattr(samples, "ndim", None) in (2, 3)
    if is_file(samples) or is_one_image or not isinstance(samples, Iterable):
        raise ValueError("it needs two or more images of one size, as a list or a batch")
    images = []
    for index, sample in enumerate(samples):
        if is_file(sample):
            images += read_through(Path(sample), lambda video: video.pick([len(video) // 2]))
        else:
            frames = _pixels(sample, f"images[{index}]")
            images.append(frames[len(frames) // 2].copy())  # a view would keep the whole clip in memory
    sizes = sorted({f"{image.shape[1]}x{image.shape[0]}" for image in images})
    if len(images) < 2 or len(sizes) > 1:
        raise ValueError(f"it needs two or more images of one size, not {len(images)} of {', '.join(sizes) or 'none'}")
    return np.stack(images)


def _pixels(sample: Any, name: str) -> np.ndarray:
    """Return a sample in memory, or a list of its frames' files, as uint8 (frames, H, W, 3). Errors call the sample by
    `name`."""
    try:
        if is_column(sample):
            sample = list(sample)
        if isinstance(sample, list | tuple):
            sample = [_frame_in(Path(frame)) if is_file(frame) else frame for frame in sample]
        return as_pixels(sample, strict=True)
    except ValueError as error:
        raise ValueError(f"cannot read {name}: {error}") from error


def is_column(sample: Any) -> bool:
    """Return whether a sample is a sequence of frames, or of their files, that must be turned into a list first.

    The usual case is a column of a table: a pandas Series, or a one-dimensional array, that holds objects or strings.
    An iterator counts too.
    """
    holds_objects = getattr(sample, "ndim", None) == 1 and getattr(sample.dtype, "kind", None) in ("O", "U")
    return holds_objects or isinstance(sample, Iterator)


def _frame_in(file: Path) -> np.ndarray:
    frames = read_video(file).frames
    if len(frames) > 1:
        raise ValueError(f"{file} is a whole clip and not one of its frames; give it alone, without a list")
    return frames[0]


def is_file(sample: Any) -> bool:
    return isinstance(sample, str | PathLike)
