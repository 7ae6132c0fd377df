"""The file beside a result that has its samples' signatures (artefacts/signature.py), by the sha256 of each sample."""

from __future__ import annotations

import base64
import zipfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

import numpy as np

from pdmd.errors import UserError, first_line
from pdmd.io.files import is_pointer, write_atomically

FILE = "signatures.npz"
INPUT = "input-"  # in front of a clip's sha256: the image that the clip had to start from

T = TypeVar("T")


def save(signatures: Mapping[str, str], path: Path) -> None:
    """Write signatures, which are in base64. If there are none, an older file is deleted."""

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
def reader(path: Path, parse: Callable[[bytes], T]) -> Iterator[Callable[[str], T | None]]:
    """A function that reads one signature by its key, and returns None if the key or the file is missing. A Git
    LFS pointer counts as missing. Raises UserError if the file is damaged."""
    if not path.is_file() or is_pointer(path):
        yield lambda key: None
        return

    def read(key: str) -> T | None:
        if f"{key}.npy" not in members:
            return None
        with _naming_damage(path):
            # The header of an .npy is one line. Parsing it would take as long as unpacking the bytes that follow.
            _, _, content = archive.read(f"{key}.npy").partition(b"\n")
            return parse(content)

    with _naming_damage(path):
        archive = zipfile.ZipFile(path)
    with archive:
        members = set(archive.namelist())
        yield read


@contextmanager
def _naming_damage(path: Path) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # whatever a damaged archive makes its reader raise
        raise UserError(f"cannot read {path} ({first_line(error)}); run the benchmark again") from error
