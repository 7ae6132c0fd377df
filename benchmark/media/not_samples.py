"""Images that tools save beside their samples: grids of several samples, and copies in another size.

A file's name or its unusual size makes it a suspect. Its pixels decide, because a prompt may have the same words, and
samples may differ in size.
"""

from __future__ import annotations

import math
import re
from bisect import bisect
from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path, PurePosixPath

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.media import path_inside, read_video
from pdmd.media.image_file import image_size

from .folder_files import FolderFiles, media_files
from .glimpse import evenly
from .manifest import NOT_A_SAMPLE

GRID_WORD = re.compile(r"(?<![a-z])(grids?|montage|collage|mosaic|contact.?sheet)(?![a-z])", re.IGNORECASE)
#: What tools append to the name of a copy. A web UI saves the "before" copies ahead of a step that changes the image.
COPY_SUFFIX = re.compile(
    r"-(?P<before>before-(highres-fix|face-restoration|color-correction))$"
    r"|[-_. @](thumb(nail)?|preview|small|large|resized|upscaled?|(hi|high|low?)-?res|\dx|x\d|\d+px|\d+x\d+)$",
    re.IGNORECASE,
)
COPY_FOLDER = re.compile(r"thumb(nail)?s?|previews?|resized|upscaled", re.IGNORECASE)
COUNTER = re.compile(r"^\d+-")  # a web UI gives a copy its own number
THUMBNAIL = 8, 8  # pixels
COPY_CORRELATION = 0.95  # of the thumbnails of an image and its copy
CHECKED_SIZES = 16  # this many images show how large a folder's samples are
NEIGHBOURS = 16  # an image of an unusual size is compared with this many samples before it, after it, and at the start
MIN_USUAL_SHARE = 1 / 3  # if fewer images share a size, as in a data set of photographs, no size is unusual
MAX_TILES = 512  # a larger image is not searched for samples, which would take seconds
TILE_SIDE = 48  # pixels: samples are compared at about this size
TILE_BLUR = 1.5  # pixels; it hides compression, and that a tile may lie between two pixels of a shrunk grid
TILE_BORDER = 3  # pixels, into which the blur mixes a tile's surroundings
#: Two images show the same if their difference is below this share of their contrast (both as standard deviations).
MAX_DIFFERENCE = 0.15


def sample_files(folder: Path, images: bool, others: Collection[Path] = ()) -> FolderFiles:
    """As `media_files`, but grids and copies of images are left out."""
    listing = media_files(folder, images, others)
    if not images:
        return listing
    extras = _copies(folder, listing.files)
    extras |= _repeats(folder, [file for file in listing.files if file not in extras])
    extras |= _grids(folder, [file for file in listing.files if file not in extras])
    reasons = {str(file): f"{NOT_A_SAMPLE} but {what}" for file, what in extras.items()}
    return FolderFiles([file for file in listing.files if file not in extras], listing.left_out | reasons)


def _grids(folder: Path, files: Sequence[PurePosixPath]) -> dict[PurePosixPath, str]:
    """The files that are named like a grid, and have room for two of the other images."""
    suspects = {file for file in files if GRID_WORD.search(str(file))}
    if not suspects:
        return {}
    checked = evenly([file for file in files if file not in suspects], CHECKED_SIZES)
    largest = max((_pixels(folder, file).size for file in checked), default=0)
    return {file: "a grid" for file in sorted(suspects) if 0 < 2 * largest <= _pixels(folder, file).size}


def _copies(folder: Path, files: Sequence[PurePosixPath]) -> dict[PurePosixPath, str]:
    """The files that are named like a copy of another file, and show the same image."""
    by_name = {(file.parent, file.stem): file for file in files}
    without_counter = {(file.parent, COUNTER.sub("", file.stem)): file for file in files}
    copies = {}
    for file in files:
        suffix = COPY_SUFFIX.search(file.stem)
        stem = file.stem[: suffix.start()] if suffix else file.stem
        parent = file.parent.parent if COPY_FOLDER.fullmatch(file.parent.name) else file.parent
        if (parent, stem) == (file.parent, file.stem):
            continue
        original = by_name.get((parent, stem)) or without_counter.get((parent, COUNTER.sub("", stem)))
        is_earlier_stage = suffix and suffix["before"]
        if original and (is_earlier_stage or _is_resized(_pixels(folder, file), _pixels(folder, original))):
            copies[file] = f"a copy of {original.name}"
    return copies


def _is_resized(image: np.ndarray, original: np.ndarray) -> bool:
    if not (image.size and original.size) or image.shape == original.shape:
        return False
    first, second = (cv2.resize(pixels, THUMBNAIL, interpolation=cv2.INTER_AREA) for pixels in (image, original))
    return bool(cv2.matchTemplate(first, second, cv2.TM_CCOEFF_NORMED).item() > COPY_CORRELATION)


def _repeats(folder: Path, files: Sequence[PurePosixPath]) -> dict[PurePosixPath, str]:
    """The files of an unusual size that repeat nearby samples, or whose whole name says that they are grids."""
    sizes = _sizes(folder, files)
    counts = Counter(sizes[file] for file in sorted(sizes, key=lambda file: len(file.stem)))
    if len(counts) < 2:
        return {}
    usual_size = max(counts, key=lambda size: counts[size])  # in a tie, the originals have the shortest name
    samples = sorted(file for file, size in sizes.items() if size == usual_size)
    if len(samples) < MIN_USUAL_SHARE * len(sizes):
        return {}
    scale = TILE_SIDE / math.sqrt(math.prod(usual_size))

    @lru_cache(maxsize=4 * NEIGHBOURS)
    def tile(file: PurePosixPath) -> np.ndarray:
        return _shrunk(_pixels(folder, file), usual_size, scale)

    repeats = {}
    for file in sorted(sizes.keys() - samples):
        index = bisect(samples, file)
        nearby = dict.fromkeys(samples[max(0, index - NEIGHBOURS) : index + NEIGHBOURS] + samples[:NEIGHBOURS])
        pixels = _pixels(folder, file)

        is_rare = 2 * counts[sizes[file]] < counts[usual_size]  # otherwise only a longer name marks the copy
        candidates = [sample for sample in nearby if is_rare or file.stem[:-1].startswith(sample.stem)]
        as_copy = _shrunk(pixels, usual_size, scale)
        original = next((sample for sample in candidates if _shows(as_copy, tile(sample))), None)

        if original:
            repeats[file] = f"a copy of {original}"
        elif GRID_WORD.fullmatch(file.stem.strip("0123456789-_ ")):  # it may be shrunk
            repeats[file] = "a grid"
        elif 2 <= math.prod(sizes[file]) / math.prod(usual_size) <= MAX_TILES:
            as_grid = _shrunk(pixels, sizes[file], scale)
            if sum(_shows(as_grid, tile(sample)) for sample in nearby) >= 2:
                repeats[file] = "a grid"
    return repeats


def _sizes(folder: Path, files: Sequence[PurePosixPath]) -> dict[PurePosixPath, tuple[int, int]]:
    """The width and height of each readable image. An unreadable file stays a sample, so that it is reported."""
    sizes = {}
    for file in files:
        with suppress(UserError):
            sizes[file] = image_size(path_inside(folder, str(file)))
    return sizes


def _shrunk(pixels: np.ndarray, size: tuple[int, int], scale: float) -> np.ndarray:
    """An image at `scale` times this width and height, but no larger, and blurred: float32 (h, w, 3)."""
    if not pixels.size:
        return pixels
    small_size = [max(1, round(min(scale, 1) * side)) for side in size]
    small = cv2.resize(pixels, small_size, interpolation=cv2.INTER_AREA).astype(np.float32)
    return cv2.GaussianBlur(small, (0, 0), TILE_BLUR)


def _shows(image: np.ndarray, tile: np.ndarray) -> bool:
    """Whether some part of an image equals a tile. A blank tile equals nothing."""
    inner = tile[TILE_BORDER:-TILE_BORDER, TILE_BORDER:-TILE_BORDER]
    if not inner.size or image.shape[0] < inner.shape[0] or image.shape[1] < inner.shape[1]:
        return False
    variance = inner.var(axis=(0, 1)).mean()
    squared_error = cv2.matchTemplate(image, inner, cv2.TM_SQDIFF).min() / inner.size
    return bool(variance > 1 and squared_error < MAX_DIFFERENCE**2 * variance)


def _pixels(folder: Path, file: PurePosixPath) -> np.ndarray:
    """An image, uint8 (H, W, 3). It is empty for an unreadable file, which stays a sample so that it is reported."""
    try:
        return read_video(path_inside(folder, str(file))).frames[0]
    except UserError:
        return np.empty((0, 0, 3), np.uint8)
