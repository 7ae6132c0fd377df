"""The seal of a result: what its files and its folder of samples held when it was written.

    "seal": {"files": {"items.csv": "5f1c...", ...}, "samples": {"cat.mp4": "9ab0...", "grid.png": "", ...}}

Whether a result is whole and current is then one comparison of checksums. No date is read, so copying a folder or
changing its permissions changes no verdict. A checksum is "" if only the file's presence is known, as for a file that
was left out of the samples.
"""

import hashlib
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.checksums import digest
from pdmd.io.files import is_pointer
from pdmd.io.outputs import is_set_aside
from pdmd.io.strict import read

from ..samples.folder import Folder
from ..samples.inventory import TEXT_OR_SOUND
from ..samples.sample_folder import SampleFolder
from ..upgrade.seals import SEAL, seal_of_older
from .saved import COMPANION_FILES, FIRST_BASELINE, SavedResult
from .schema import Result, media_folder

#: A baseline's seal has this file too, whose own seal covers the rest of the first baseline.
FIRST_RESULT = f"{FIRST_BASELINE}/result.json"


@dataclass(frozen=True)
class Seal:
    """The checksums by name.

    files    the files beside result.json that a comparison reads
    samples  what the folder of samples had, whether it was measured or left out
    skipped  its subfolders that were measured as other models
    """

    files: Mapping[str, str] = field(default_factory=dict)
    samples: Mapping[str, str] = field(default_factory=dict)
    skipped: tuple[str, ...] = ()


# Writing


def samples_record(folder: SampleFolder, measured: Mapping[str, str], others: Collection[Path]) -> dict[str, Any]:
    """Return the entry {SEAL: ...} for a result's provenance, with the folder's samples as they were read.

    `measured` has the checksum of each measured file, and `others` are the benchmark's other folders of samples.
    """
    left_out = folder.inventory.left_out if folder.inventory else ()
    samples = {entry.folder or entry.file: "" for entry in left_out if entry.reason is not TEXT_OR_SOUND}
    home = folder.path.resolve()
    skipped = [other.relative_to(home).as_posix() for other in map(Path.resolve, others) if home in other.parents]
    return {SEAL: {"samples": samples | dict(measured), "skipped": skipped}}


def with_sealed_files(result: Result, checksums: Mapping[str, str]) -> Result:
    seal = {**result.provenance.get(SEAL, {}), "files": dict(checksums)}
    return replace(result, provenance={**result.provenance, SEAL: seal})


def checksums_in(folder: Path) -> dict[str, str]:
    """Return the checksum of each file that belongs to the result.json in a folder."""
    return {name: checksum(folder / name) for name in COMPANION_FILES if (folder / name).is_file()}


def checksum(file: Path) -> str:
    """Return the sha256 of a result's file. Git may change the line ends of a committed text, so they do not count."""
    if file.suffix == ".npz":
        return digest(file)
    return hashlib.sha256(file.read_bytes().replace(b"\r\n", b"\n")).hexdigest()


# Reading


def seal_of(saved: SavedResult) -> Seal:
    """Return the seal that a result has recorded. Raises UserError if that record is damaged."""
    saved = saved.stored or saved
    record = saved.result.provenance.get(SEAL) or seal_of_older(saved.result, saved.items, saved.path.parent)
    return read(Seal, record, f"{saved.path}, {SEAL}")


def changed_files(saved: SavedResult) -> dict[str, str]:
    """Return what has happened to each file of a result that is not as it was written, such as "is missing"."""
    folder, files = saved.path.parent, dict(seal_of(saved).files)
    if folder.name == FIRST_BASELINE or is_set_aside(folder.parent):  # a replaced baseline has left its first/ behind
        files.pop(FIRST_RESULT, None)
    changes = {}
    for name, recorded in files.items():
        file = folder / name
        if not file.is_file():
            changes[name] = "is missing"
        elif is_pointer(file):
            changes[name] = "is only a Git LFS pointer"
        elif recorded and recorded != checksum(file):
            changes[name] = "has changed"
    return changes


def has_first(saved: SavedResult) -> bool:
    """Return whether a result keeps a first baseline beside it, or should."""
    return (saved.path.parent / FIRST_RESULT).is_file() or FIRST_RESULT in changed_files(saved)


def changed_samples(saved: SavedResult) -> Iterator[str]:
    """Yield the samples that were overwritten or added after a result was measured.

    A sample that is only gone does not count, since a result may be archived without its samples.
    """
    saved, seal = saved.stored or saved, seal_of(saved)
    for file, recorded in seal.samples.items():
        with suppress(UserError):  # a file outside the folder of the samples is never read
            if saved.has_changed({"file": file, "sha256": recorded}):
                yield file
    path = media_folder(saved.result, saved.path)  # in pdmd's own folders, the manifest says which files are samples
    if path and path.is_dir():
        folder = Folder(path, others=[path / name for name in seal.skipped], stored_samples=saved.samples)
        inventory = folder.clips if saved.has_clips else folder.images
        yield from (file for file in inventory.files if file not in seal.samples)
