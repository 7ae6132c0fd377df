"""Reads a set of images from one file, in the forms that tools for FID take: an array in an .npz, or image files in a
.zip.

In an .npz, the images are the array `arr_0`, or else the first array, as uint8 (n, height, width, 3). Nothing is
unpickled, and only one image at a time is taken out of the file.

Both classes here offer the same three things: `count` is the number of images, `read(index)` returns an image, and
`left_out` describes what else the file holds.
"""

import math
import tempfile
import zipfile
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from typing import IO

import numpy as np

from pdmd.errors import UserError, first_line, listed, out_of_memory
from pdmd.io.files import is_clutter
from pdmd.io.outputs import EARLIER_FILE
from pdmd.media import VIDEOS, kind_of, read_video

SUFFIXES = (".npz", ".zip")
#: A file with one of these suffixes counts as an image. Any other file is recognised by its content, as in a folder.
IMAGE_SUFFIXES = (".png", ".jpg", ".jpeg", ".webp", ".bmp", ".tif", ".tiff", ".avif")
#: The limits of an archive, unpacked. 50,000 images of 512 x 512, the largest batch in use for FID, have 39 GB.
MAX_BYTES, MAX_IMAGE_BYTES = 100 * 10**9, 256 * 10**6


def is_archive(path: Path) -> bool:
    return path.suffix.lower() in SUFFIXES and path.is_file()


@contextmanager
def open_archive(path: Path) -> Iterator[Batch | Zipped]:
    """Open an .npz or a .zip, and yield its images. Raises UserError if the file is damaged or too large. Damage that
    only shows while the images are read becomes a UserError too."""
    try:
        with zipfile.ZipFile(path) as archive:
            if path.suffix.lower() == ".zip":
                with tempfile.TemporaryDirectory() as scratch:
                    yield Zipped(path, archive, Path(scratch))
            else:
                names = archive.namelist()
                first = "arr_0.npy" if "arr_0.npy" in names else names[0]
                with archive.open(first) as array:
                    yield Batch(path, array, [name for name in names if name != first])
    except (zipfile.BadZipFile, zlib.error, OSError, EOFError, ValueError, IndexError, RuntimeError) as error:
        if out_of_memory(error):
            raise
        raise UserError(f"cannot read {path}, which may be cut short: {first_line(error)}") from error


class Batch:
    """The images in one array of an .npz, as uint8 (n, H, W, channels) or (n, channels, H, W), with 1 or 3 channels."""

    def __init__(self, path: Path, array: IO[bytes], others: Sequence[str]) -> None:
        """Read the header of `array`, an open .npy file. `others` names the file's other arrays, which may be labels or
        further images, and are left out.

        Raises UserError if the array does not hold images.
        """
        version = np.lib.format.read_magic(array)
        read_header = np.lib.format.read_array_header_1_0 if version == (1, 0) else np.lib.format.read_array_header_2_0
        shape, is_fortran, dtype = read_header(array)
        has_shape_of_images = len(shape) == 4 and (shape[1] in (1, 3) or shape[3] in (1, 3))
        if dtype != np.uint8 or is_fortran or not has_shape_of_images:
            raise UserError(f"{path} holds {dtype} {shape}; save the images as one array, uint8 (n, height, width, 3)")
        self.array = array
        self.start = array.tell()  # where the pixels begin
        self.shape = shape[1:]  # of one image
        self.left_out: list[str] = []
        if others:
            arrays = listed([name.removesuffix(".npy") for name in others], ", ")
            self.left_out.append(f"{arrays}, because only one array counts; join batches with np.concatenate")
        self.count = shape[0]
        self.image_bytes = math.prod(self.shape)
        _check_size(path, self.count * max(1, self.image_bytes), self.image_bytes)

    def read(self, index: int) -> np.ndarray:
        """Return an image as uint8 (H, W, 3). Ascending indices are fastest, because the array may be compressed."""
        self.array.seek(self.start + index * self.image_bytes)
        image = np.frombuffer(self.array.read(self.image_bytes), np.uint8).reshape(self.shape)
        has_channels_first = self.shape[-1] not in (1, 3)
        if has_channels_first:
            image = image.transpose(1, 2, 0)
        return np.broadcast_to(image, (*image.shape[:2], 3)).copy()


class Zipped:
    """The image files in a .zip.

    `left_out` names the other files, each with the reason. Text and audio are not mentioned. `scratch` is a temporary
    folder into which one file at a time is unpacked.
    """

    def __init__(self, path: Path, archive: zipfile.ZipFile, scratch: Path) -> None:
        self.path, self.archive, self.scratch = path, archive, scratch
        self.members: list[zipfile.ZipInfo] = []
        self.left_out: list[str] = []

        # Leave out what the names and sizes rule out, and check the total size before anything is unpacked.
        to_open = []
        for member in sorted(archive.infolist(), key=lambda member: member.filename):
            if member.is_dir() or EARLIER_FILE.fullmatch(member.filename):  # an old output, such as a.png.earlier
                continue
            if any(map(is_clutter, PurePosixPath(member.filename).parts)):
                continue
            if _suffix(member) in VIDEOS:
                self.left_out.append(f"{member.filename} is a video")
            elif _suffix(member) not in IMAGE_SUFFIXES and member.file_size > MAX_IMAGE_BYTES:
                self.left_out.append(f"{member.filename} is too large for an image")
            else:
                to_open.append(member)
        sizes = [member.file_size for member in to_open]
        _check_size(path, sum(sizes), max(sizes, default=0))

        # Keep the images. A file with an unknown suffix is unpacked to see what it is.
        for member in to_open:
            kind = "image" if _suffix(member) in IMAGE_SUFFIXES else kind_of(self._unpacked(member))
            if kind == "image":
                self.members.append(member)
            elif kind != "nothing":  # "nothing" is the kind of text and audio, which are skipped silently
                self.left_out.append(f"{member.filename} is not an image")
        self.count = len(self.members)

    def read(self, index: int) -> np.ndarray:
        """Return an image as uint8 (H, W, 3), read like any image file. Raises UserError if it is damaged or
        animated."""
        member = self.members[index]
        file = self._unpacked(member)
        try:
            if kind_of(file) == "video":
                raise UserError(f"{file} is a video")
            return read_video(file).frames[0]
        except UserError as error:  # the message should name the archive's member, and not the scratch file
            raise UserError(str(error).replace(str(file), f"{self.path}: {member.filename}")) from error

    def _unpacked(self, member: zipfile.ZipInfo) -> Path:
        """Unpack a member into the scratch folder, and return the file. The next member may overwrite that file."""
        suffix = _suffix(member) if _suffix(member) in IMAGE_SUFFIXES else ""
        file = self.scratch / f"image{suffix}"
        file.write_bytes(self.archive.read(member))
        return file


def _suffix(member: zipfile.ZipInfo) -> str:
    return PurePosixPath(member.filename).suffix.lower()


def _check_size(path: Path, total: int, largest: int) -> None:
    """Raise UserError if an archive is too large unpacked. `total` counts the bytes of all images, and `largest` those
    of the largest image."""
    if total > MAX_BYTES or largest > MAX_IMAGE_BYTES:
        limits = f"{MAX_BYTES // 10**9} GB, and {MAX_IMAGE_BYTES // 10**6} MB for one image"
        raise UserError(f"{path} is too large unpacked; the limits are {limits}: save fewer or smaller images")
