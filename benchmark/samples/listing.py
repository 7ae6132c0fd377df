"""Walks a folder of samples, and says what each file holds. This is the only look at the folder's entries on the disk.

Links are followed. Hidden files, and files that pdmd has moved aside, are skipped. Nothing is decided here: whether a
file is a sample is a question for clips_and_images.py and recorded.py.
"""

import os
from collections.abc import Collection
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from pdmd.io.files import LFS_PROBLEM, is_clutter, is_pointer, readable_name
from pdmd.io.outputs import is_set_aside
from pdmd.media import VIDEOS, Kind, kind_of
from pdmd.media.kinds import IMAGES, frames_among

TOP = "."  # the name of the folder that is listed


@dataclass(eq=False)
class File:
    """A file in a folder. It is not opened until somebody asks for its `kind` or its `problem`.

    name   its path within the listed folder, such as "cats/fox.mp4"
    error  why it could not be listed. A subfolder that cannot be read also counts as such a file
    """

    path: Path
    name: str
    error: str = ""

    @cached_property
    def problem(self) -> str:
        """Return why the file cannot be read as a clip or an image, in words that follow its name; usually nothing."""
        return self.error or _why_unusable(self.path)

    @cached_property
    def kind(self) -> Kind:
        """Return "image", "video", "nothing" for text and sound, or "unknown". An animated image is a video.

        A file with a `problem` is never opened, so its ending decides.
        """
        if not self.problem:
            return kind_of(self.path)
        ending = self.path.suffix.lower()
        if ending in VIDEOS:
            return "video"
        return "image" if ending in IMAGES else "unknown"


@dataclass(eq=False)
class Directory:
    """The listed folder, or one of its subfolders. Its `entries` are sorted by name."""

    path: Path
    name: str
    entries: list[File | Directory] = field(default_factory=list)

    @property
    def subfolders(self) -> list[Directory]:
        return [entry for entry in self.entries if isinstance(entry, Directory)]

    @cached_property
    def files(self) -> list[File]:
        """Return the files in this folder and in all its subfolders."""
        files = []
        for entry in self.entries:
            files += entry.files if isinstance(entry, Directory) else [entry]
        return files

    @cached_property
    def videos(self) -> list[File]:
        return [file for file in self.files if file.kind == "video"]

    @cached_property
    def numbered_images(self) -> list[File]:
        """Return the images directly in this folder, in the order of their numbers, if they are named like the frames
        of one clip: 0.png, 1.png and so on. Otherwise the list is empty."""
        by_path = {entry.path: entry for entry in self.entries if isinstance(entry, File)}
        return [by_path[path] for path in frames_among(by_path)]

    def without(self, files: Collection[File]) -> Directory:
        """Return the listing as it would be without these files."""
        if not files:
            return self
        entries: list[File | Directory] = []
        for entry in self.entries:
            if isinstance(entry, Directory):
                entries.append(entry.without(files))
            elif entry not in files:
                entries.append(entry)
        return Directory(self.path, self.name, entries)

    @cached_property
    def all_subfolders(self) -> dict[str, Directory]:
        """Return the subfolders at any depth, by their names."""
        folders = {}
        for subfolder in self.subfolders:
            folders[subfolder.name] = subfolder
            folders |= subfolder.all_subfolders
        return folders


def list_folder(folder: Path, others: Collection[Path] = ()) -> Directory:
    """List a folder with all its subfolders. The `others` are measured separately, so they are skipped if they lie
    inside this folder."""
    top = Directory(folder, TOP)
    try:
        visited = {_identity(folder), *(_identity(other) for other in others if other.is_dir())}
        _add_entries(top, "", visited)
    except OSError as error:
        top.entries.append(File(folder, TOP, f"cannot be read: {error.strerror}"))
    return top


def _add_entries(directory: Directory, prefix: str, visited: set[tuple[int, int]]) -> None:
    """Fill a directory, whose files' names begin with `prefix`. No folder is visited twice, since links may loop."""
    for entry in sorted(os.scandir(directory.path), key=lambda entry: entry.name):
        path = directory.path / entry.name
        name = readable_name(prefix + entry.name)
        if is_clutter(entry.name) or is_set_aside(path):
            continue
        try:
            if not entry.is_dir():
                directory.entries.append(File(path, name))
            elif _identity(path) not in visited:
                visited.add(_identity(path))
                subfolder = Directory(path, name)
                _add_entries(subfolder, f"{prefix}{entry.name}/", visited)
                directory.entries.append(subfolder)
        except OSError as error:
            directory.entries.append(File(path, name, f"cannot be read: {error.strerror}"))


def _identity(folder: Path) -> tuple[int, int]:
    """Return a folder's device and inode, which are the same whichever link leads to the folder."""
    status = folder.stat()
    return status.st_dev, status.st_ino


def _why_unusable(path: Path) -> str:
    if not path.is_file():
        if path.exists():
            return "is not a file but a pipe or a device"
        return "is a link that leads nowhere; copy the file that it should lead to"
    if not os.access(path, os.R_OK):
        return "may not be read; ask its owner for permission"
    return LFS_PROBLEM if is_pointer(path) else ""
