"""Writes and reads signatures.npz, which lies beside result.json and holds a signature for each sample.

With a signature (artefacts/signature.py), a comparison can check a sample even if its file is gone. This module treats
a signature as plain bytes, and stores it under the sha256 of the sample's file.
"""

import base64
import zipfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import numpy as np

from pdmd.errors import UserError, first_line
from pdmd.io.files import is_pointer, write_atomically

FILE = "signatures.npz"
#: For image-to-video, the input image has a signature too. Its key is this prefix, followed by the clip's sha256.
INPUT = "input-"


def save(signatures: Mapping[str, str], path: Path) -> None:
    """Write the signatures, given as base64 texts by key. If there are none, delete the file of an earlier run."""

    def write(temporary: Path) -> None:
        with zipfile.ZipFile(temporary, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
            for key, text in signatures.items():
                with archive.open(f"{key}.npy", "w") as member:
                    np.save(member, np.frombuffer(base64.b64decode(text), np.uint8))

    if signatures:
        write_atomically(path, write)
    else:
        path.unlink(missing_ok=True)


@contextmanager
def reader[T](path: Path, parse: Callable[[bytes], T]) -> Iterator[Callable[[str], T | None]]:
    """Open a file of signatures, and yield a function that reads one signature by its key.

    That function returns what `parse` makes of the signature's bytes, or None if the key or the whole file is missing.
    A Git LFS pointer counts as a missing file. Raises UserError if the file is damaged.
    """
    if not path.is_file() or is_pointer(path):
        yield lambda key: None
        return

    def read(key: str) -> T | None:
        if f"{key}.npy" not in members:
            return None
        with _naming_damage(path):
            # Skip the header of the .npy, which is one line. np.load would parse it, and that takes as long as
            # unpacking the bytes that follow.
            _, _, content = archive.read(f"{key}.npy").partition(b"\n")
            return parse(content)

    with _naming_damage(path):
        archive = zipfile.ZipFile(path)
    with archive:
        members = set(archive.namelist())
        yield read


@contextmanager
def _naming_damage(path: Path) -> Iterator[None]:
    """Turn any error in this block into a UserError that names the damaged file."""
    try:
        yield
    except Exception as error:  # whatever a damaged archive makes its reader raise
        raise UserError(f"cannot read {path} ({first_line(error)}); run the benchmark again") from error
