"""Reads a set of images from one file, as the tools for FID take it: a batch in an .npz, or image files in a .zip.

Nothing is unpickled, and only one image at a time is taken out of the file.
"""

from __future__ import annotations

import math
import tempfile
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from typing import IO

import numpy as np

from pdmd.errors import UserError, first_line, out_of_memory
from pdmd.io.files import is_clutter
from pdmd.media import read_video

SUFFIXES = (".npz", ".zip")
IMAGE_SUFFIXES = (".png", ".jpg", ".jpeg", ".webp", ".bmp", ".tif", ".tiff", ".avif")
#: The limits of an archive, unpacked. 50,000 images of 512 x 512, the largest batch in use for FID, have 39 GB.
MAX_BYTES, MAX_IMAGE_BYTES = 100 * 10**9, 256 * 10**6


def is_archive(path: Path) -> bool:
    return path.suffix.lower() in SUFFIXES and path.is_file()


class Batch:
    """The first array of an .npz: images (n, H, W, channels) or (n, channels, H, W), uint8."""

    def __init__(self, path: Path, array: IO[bytes]) -> None:
        """Raises UserError if the array holds no such images."""
        version = np.lib.format.read_magic(array)
        read_header = np.lib.format.read_array_header_1_0 if version == (1, 0) else np.lib.format.read_array_header_2_0
        shape, is_fortran, dtype = read_header(array)
        if dtype != np.uint8 or is_fortran or len(shape) != 4 or not {shape[1], shape[3]} & {1, 3}:
            raise UserError(f"{path} holds {dtype} {shape}; save the images as one array, uint8 (n, height, width, 3)")
        self.array, self.start, self.shape = array, array.tell(), shape[1:]
        self.count, self.image_bytes = shape[0], math.prod(self.shape)
        _check_size(path, self.count * max(1, self.image_bytes), self.image_bytes)

    def read(self, index: int) -> np.ndarray:
        """An image, uint8 (H, W, 3). Ascending indices are fastest, because the array may be compressed."""
        self.array.seek(self.start + index * self.image_bytes)
        image = np.frombuffer(self.array.read(self.image_bytes), np.uint8).reshape(self.shape)
        if self.shape[-1] not in (1, 3):
            image = image.transpose(1, 2, 0)
        return np.broadcast_to(image, (*image.shape[:2], 3)).copy()


class Zipped:
    """The image files in a .zip."""

    def __init__(self, path: Path, archive: zipfile.ZipFile, scratch: Path) -> None:
        self.path, self.archive, self.scratch = path, archive, scratch
        self.members = []
        for member in sorted(archive.infolist(), key=lambda member: member.filename):
            name = PurePosixPath(member.filename)
            if name.suffix.lower() in IMAGE_SUFFIXES and not any(map(is_clutter, name.parts)):
                self.members.append(member)
        sizes = [member.file_size for member in self.members]
        self.count = len(sizes)
        _check_size(path, sum(sizes), max(sizes, default=0))

    def read(self, index: int) -> np.ndarray:
        """An image, uint8 (H, W, 3), read like any image file. Raises UserError if it is damaged."""
        member = self.members[index]
        file = self.scratch / f"image{PurePosixPath(member.filename).suffix}"
        file.write_bytes(self.archive.read(member))
        try:
            return read_video(file).frames[0]
        except UserError as error:
            raise UserError(str(error).replace(str(file), f"{self.path}: {member.filename}")) from error


@contextmanager
def open_archive(path: Path) -> Iterator[Batch | Zipped]:
    """The images in a file. Raises UserError if it is damaged or too large, also while they are read."""
    try:
        with zipfile.ZipFile(path) as archive:
            if path.suffix.lower() == ".zip":
                with tempfile.TemporaryDirectory() as scratch:
                    yield Zipped(path, archive, Path(scratch))
            else:
                names = archive.namelist()
                with archive.open("arr_0.npy" if "arr_0.npy" in names else names[0]) as array:
                    yield Batch(path, array)
    except (zipfile.BadZipFile, zlib.error, OSError, EOFError, ValueError, IndexError, RuntimeError) as error:
        if out_of_memory(error):
            raise
        raise UserError(f"cannot read {path}, which may be cut short: {first_line(error)}") from error


def _check_size(path: Path, total: int, largest: int) -> None:
    if total > MAX_BYTES or largest > MAX_IMAGE_BYTES:
        limits = f"{MAX_BYTES // 10**9} GB, and {MAX_IMAGE_BYTES // 10**6} MB for one image"
        raise UserError(f"{path} is too large unpacked; the limits are {limits}: save fewer or smaller images")
