"""Finds the samples that a stored result does not describe, because its folder has changed since it was measured.

Files that were only deleted do not count, since a result may be archived without its samples.
"""

import os
from contextlib import suppress
from pathlib import Path

from pdmd.errors import UserError
from pdmd.media import path_inside

from ..samples.folder import Folder
from .saved import SavedResult
from .schema import media_folder


def newer_samples(saved: SavedResult) -> list[str]:
    """Return the names of the samples that were overwritten or added after the result was measured."""
    overwritten = []
    for row in saved.items:
        with suppress(UserError):  # a file outside the folder of the samples is never read
            if saved.has_changed(row):
                overwritten.append(row["file"])
    return overwritten + _added_samples(saved.stored or saved)


def _added_samples(saved: SavedResult) -> list[str]:
    """Return the samples in another tool's folder that the result has neither measured nor left out."""
    path = media_folder(saved.result, saved.path)
    if not (path and path.is_dir()):
        return []
    folder = Folder(path, stored_samples=saved.samples)
    files = set((folder.clips if saved.has_clips else folder.images).files)
    measured = {sample.file for sample in saved.samples}
    unknown = sorted(files - measured - saved.result.problems.keys())
    once_read = {row["file"] for row in saved.items if row.get("sha256")}  # a manifest may also list missing files
    if not all(os.path.exists(path / file) for file in once_read - files):
        return unknown  # they have taken the place of files that are gone
    # A result does not list every file that it left out, such as a second file of one prompt and seed.
    measured_at = _last_change(saved.path)
    return [file for file in unknown if _last_change(path_inside(path, file)) > measured_at]


def _last_change(path: Path) -> float:
    """Return when a file was last written or moved. Moving it only changes st_ctime."""
    status = path.stat()
    return max(status.st_mtime, status.st_ctime)
