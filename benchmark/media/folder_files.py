"""The images or videos in a folder of any tool, and why others are left out."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from pdmd.errors import UserError
from pdmd.io.files import is_clutter, readable_name
from pdmd.media import (
    STILL_CLIPS,
    VIDEOS,
    Clip,
    Kind,
    frame_files,
    kind_of,
    only_pointer,
    path_inside,
    read_through,
    says_frames,
)

from .frame_format import FrameFormat, frame_format

WITH_SOUND = "-audio"  # ComfyUI's VideoHelperSuite adds it to a clip's name for a second copy that has sound


@dataclass(frozen=True)
class FolderFiles:
    """`files` are relative to the folder. `left_out` says, by file name, why a file is not among them."""

    files: list[PurePosixPath]
    left_out: dict[str, str]


def media_files(folder: Path, images: bool, others: Collection[Path] = ()) -> FolderFiles:
    """The images, or else the videos, of a folder and its subfolders. Links are followed; hidden files, texts and sound
    do not count, nor do the `others`: folders that are measured by themselves and may lie inside this one. A folder of
    nothing but frames is one clip, called ".".

    Raises UserError if there are none.
    """
    wanted = "image" if images else "video"
    unread: dict[Path, str] = {}
    found: dict[Path, Kind] = {}
    if not images and _is_one_clip(folder):
        return FolderFiles([PurePosixPath(".")], {})
    skipped = {_identity(other) for other in others if other.is_dir()} - {_identity(folder)}
    for path in sorted(_walk(folder, unread, not images, skipped)):
        if reason := _no_clip(path):
            unread[path] = reason
        elif (kind := kind_of(path)) == "unknown":
            unread[path] = "is neither an image nor a video that can be read"
        else:
            found[path] = kind
    if any(kind == "video" and not path.is_dir() for path, kind in found.items()):
        frames = {path: "holds frames, beside videos" for path in found if path.is_dir()}
        unread, found = {**unread, **frames}, {path: kind for path, kind in found.items() if path not in frames}
    animated = {path.suffix.lower() for path, kind in found.items() if kind == "video"} - VIDEOS
    files, left_out = [], {_name(path, folder): reason for path, reason in unread.items()}
    for path, kind in found.items():
        still = kind == "image" and not images and path.suffix.lower() in animated
        if kind != wanted and not still:
            continue
        file = _name(path, folder)
        if copy := _copy_of(path, found.keys()):
            left_out[file] = copy
        elif still and path.suffix.lower() != STILL_CLIPS:
            left_out[file] = "is a single image"
        else:
            files.append(PurePosixPath(file))
    if files:
        return FolderFiles(files, left_out)
    why = ""
    if {*found.values()} & ({"image", "video"} - {wanted}):
        why = ", only " + ("videos: use --suite motion, or --clips" if images else "images: use --suite diversity")
    elif any(folder.glob(".*")):
        why = "; hidden files do not count"
    if left_out:
        name, reason = next(iter(left_out.items()))
        rest = f", and {len(left_out) - 1} more are of no use either" if len(left_out) > 1 else ""
        why += f"; {name} {reason}{rest}"
    raise UserError(f"{folder} has no {wanted}{why}")


def has_videos(folder: Path) -> bool:
    """Whether there is a video in a folder or its subfolders."""
    clips = (path for path in _walk(folder, {}, clips=True) if kind_of(path) == "video")
    return _is_one_clip(folder) or any(path.is_file() or says_frames(frame_files(path)[0]) for path in clips)


def _is_one_clip(folder: Path) -> bool:
    """Whether the folder holds the frames of one clip and no other clip, as `ffmpeg ... frame_%04d.png` leaves it."""
    try:
        frames = frame_files(folder)
    except OSError:
        return False
    if not frames or not says_frames(frames[0]):
        return False
    return not any(path.is_dir() or path.suffix.lower() in VIDEOS for path in _walk(folder, {}, clips=True))


def _identity(folder: Path) -> tuple[int, int]:
    about = folder.stat()
    return about.st_dev, about.st_ino


def has_numbered_folders(folder: Path) -> bool:
    """Whether images in a subfolder may be the frames of a clip."""
    return any(path.is_dir() for path in _walk(folder, {}, clips=True))


def _name(path: Path, folder: Path) -> str:
    return readable_name(path.relative_to(folder).as_posix())


def _walk(
    folder: Path, unread: dict[Path, str], clips: bool, seen: set[tuple[int, int]] | None = None
) -> Iterator[Path]:
    """Everything in a folder and its subfolders that is not a folder, or, with `clips`, that is one of frames. A folder
    comes once. `unread` gets those that cannot be read, with the reason."""
    seen = set() if seen is None else seen
    try:
        identity = _identity(folder)
        entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
    except OSError as error:
        unread[folder] = f"cannot be read: {error.strerror}"
        return
    if identity in seen:
        return
    seen.add(identity)
    for entry in entries:
        if is_clutter(entry.name):
            continue
        path = folder / entry.name
        try:
            holds_more = entry.is_dir() and not (clips and frame_files(path))
        except OSError as error:
            unread[path] = f"cannot be read: {error.strerror}"
            continue
        if holds_more:
            yield from _walk(path, unread, clips, seen)
        else:
            yield path


def _no_clip(path: Path) -> str | None:
    """Why something with the ending of a clip or image cannot be one. Only a small file is opened."""
    if not path.exists():
        return "is a link that leads nowhere; copy the file that it should lead to"
    if path.is_dir():
        return None
    if not path.is_file():
        return "is not a file but a pipe or a device"
    if not os.access(path, os.R_OK):
        return "may not be read; ask its owner for permission"
    return only_pointer(path) or None


def _copy_of(path: Path, others: Collection[Path]) -> str | None:
    """Why a clip is only a copy of another one. Many tools write a GIF beside it, or a second file with sound."""
    silent = path.with_name(path.stem.removesuffix(WITH_SOUND) + path.suffix)
    if silent != path and silent in others:
        return f"is {silent.name} with sound"
    same = [path.with_suffix(ending) for ending in sorted(VIDEOS - {".gif"})] if path.suffix.lower() == ".gif" else []
    return next((f"is {clip.name} as a GIF" for clip in same if clip in others), None)


def format_in(folder: Path, moving: bool, file: str) -> FrameFormat | None:
    """The format of a file that is not measured yet; None if it cannot be read. `moving`: a suite of clips will read
    it."""

    def look(clip: Clip) -> FrameFormat:
        height, width, _ = next(iter(clip)).shape
        rate = "" if clip.still else str(clip.fps or "")
        return frame_format(width, height, rate, file)

    try:
        return read_through(path_inside(folder, file), look, moving)
    except UserError:
        return None
