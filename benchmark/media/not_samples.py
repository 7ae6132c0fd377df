"""Images that tools save beside their samples: grids of several samples, and copies in another size.

A file's name makes it a suspect, and its pixels decide, because a prompt may have the same words.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from pathlib import Path, PurePosixPath

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.media import path_inside, read_video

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


def sample_files(folder: Path, images: bool, others: Collection[Path] = ()) -> FolderFiles:
    """As `media_files`, but grids and copies of images are left out."""
    listing = media_files(folder, images, others)
    if not images:
        return listing
    extras = _copies(folder, listing.files)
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


def _pixels(folder: Path, file: PurePosixPath) -> np.ndarray:
    """An image, uint8 (H, W, 3). It is empty for an unreadable file, which stays a sample so that it is reported."""
    try:
        return read_video(path_inside(folder, str(file))).frames[0]
    except UserError:
        return np.empty((0, 0, 3), np.uint8)
