"""Reads and writes an image or a clip in numpy's .npy format."""

from pathlib import Path

import numpy as np

from pdmd.errors import UserError
from pdmd.io.files import write_atomically

from .picture import check_picture
from .pixels import as_pixels

ARRAY = ".npy"


def holds_array(path: Path) -> bool:
    return path.suffix.lower() == ARRAY


def read_array(path: Path) -> np.ndarray:
    """Return the array as it was stored, mapped into memory. Nothing is unpickled.

    Raises UserError if the file cannot be read.
    """
    try:
        return np.lib.format.open_memmap(path, mode="r")
    except Exception as error:  # whatever a damaged header makes numpy raise
        raise UserError(f"{path} is not an array of numbers, or it is cut short; save it with numpy.save") from error


def array_frames(path: Path) -> np.ndarray:
    """Return the file's frames as uint8 (F, H, W, 3). Raises UserError unless the file holds one image or clip."""
    try:
        frames = as_pixels(read_array(path), strict=True)
    except ValueError as error:
        raise UserError(f"cannot read {path}: {error}") from error
    check_picture(path, frames.shape[2], frames.shape[1])
    return frames


def write_array(path: Path, array: np.ndarray) -> None:
    """Write an array, whole or not at all. Raises UserError if the file cannot be written."""

    def write(temporary: Path) -> None:
        with temporary.open("wb") as file:
            np.save(file, array, allow_pickle=False)

    write_atomically(path, write)
