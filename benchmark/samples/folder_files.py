"""Lists the images or videos in a folder that any tool has written, and says why each other file is left out.

A subfolder of numbered images, such as frame_0001.png and frame_0002.png, is called a folder of frames. Where videos
are wanted, it counts as one clip. An image with a video's name, such as wan_00001.png beside wan_00001.mp4, is that
video's preview.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

import numpy as np

from pdmd.errors import UserError
from pdmd.io.files import LFS_PROBLEM, is_clutter, is_pointer, readable_name
from pdmd.io.outputs import is_set_aside
from pdmd.media import (
    STILL_CLIPS,
    VIDEOS,
    Clip,
    Kind,
    frame_files,
    is_named_as_frame,
    kind_of,
    path_inside,
    read_through,
)
from pdmd.media.image_file import image_frames
from pdmd.teachers.sources.run_layout import names_checkpoint

from .frame_format import FrameFormat, frame_format

WITH_SOUND = "-audio"  # ComfyUI's VideoHelperSuite adds it to a clip's name for a second copy that has sound
MIN_FRAMES_BESIDE_VIDEO = 5  # fewer images beside a video are rather its inputs, or its first and last frame
COMFYUI_ANIMATION = re.compile(r".*_\d{5}_\.webp")  # as the node SaveAnimatedWEBP names a clip, even a frozen one
MIN_COMFYUI_FRAMES = 14  # other nodes give frames such names, but a clip has more frames than a prompt has seeds
MIN_CHANGE_IN_STEPS = 1.5  # over a whole clip, the picture changes this many times as much as in one frame
MODEL_FILES = ("model_index.json", "student.json", "metrics.jsonl")  # files that show a pipeline, a student or a run


@dataclass(frozen=True)
class FolderFiles:
    """The usable `files` of a folder, relative to that folder. `left_out` says why each other file is unusable."""

    files: list[PurePosixPath]
    left_out: dict[str, str]


def media_files(folder: Path, images: bool, others: Collection[Path] = ()) -> FolderFiles:
    """Return the images in a folder and its subfolders, or the videos if `images` is false.

    Links are followed. Hidden files, text, audio and files that pdmd has moved aside are skipped. So are the `others`,
    which are folders that are measured separately and may lie inside this folder. A folder that holds only the frames
    of one clip is listed as the single file ".".

    Raises UserError if there are no such files.
    """
    if not images and _is_one_clip(folder):
        return FolderFiles([PurePosixPath(".")], {})
    kinds, unusable = _classify(folder, images, others)
    files = []
    left_out = {_relative_name(path, folder): reason for path, reason in unusable.items()}
    for path in _images_or_videos(kinds, images):
        file = _relative_name(path, folder)
        if reason := _why_a_duplicate(path, kinds.keys()):
            left_out[file] = reason
        elif not images and kinds[path] == "image" and path.suffix.lower() != STILL_CLIPS:
            # A still WebP (STILL_CLIPS) among animations can be read as a clip that does not move. No other image can.
            left_out[file] = "is a single image"
        else:
            files.append(PurePosixPath(file))
    if not files:
        raise UserError(_why_no_files(folder, images, kinds.values(), left_out))
    return FolderFiles(files, left_out)


def _classify(folder: Path, images: bool, others: Collection[Path]) -> tuple[dict[Path, Kind], dict[Path, str]]:
    """Return the kind of each readable path, such as "image" or "video", and the reason for each unusable path.

    A folder of frames has the kind "video". But if there are video files elsewhere, such folders are listed as
    unusable, and a video inside them takes their place.
    """
    kinds: dict[Path, Kind] = {}
    unusable: dict[Path, str] = {}
    skipped = _identities_of_others(folder, others)
    for path in sorted(_walk(folder, unusable, frames_as_clip=not images, seen=skipped)):
        if reason := _why_unusable(path):
            unusable[path] = reason
            continue
        kind = kind_of(path)
        if kind == "unknown":
            unusable[path] = "is neither an image nor a video that can be read"
        else:
            kinds[path] = kind
    has_video_files = any(kind == "video" and not path.is_dir() for path, kind in kinds.items())
    if has_video_files:
        frame_folders = [path for path in kinds if path.is_dir()]
        for path in frame_folders:
            unusable[path] = "holds frames, beside videos"
            del kinds[path]
            for video in video_files(path):
                kinds[video] = "video"
    return kinds, unusable


def _images_or_videos(kinds: dict[Path, Kind], images: bool) -> list[Path]:
    """Return the images, or the videos if `images` is false.

    An encoder may save a clip that does not move as a single image. So if a.webp is an animation and b.webp is a still
    image, b.webp is probably a clip too, and is returned with the videos. A still c.png beside them is not returned.
    If every clip is frozen, only ComfyUI's names show that they are clips.
    """
    stills = [path for path, kind in kinds.items() if kind == "image"]
    if images:
        return stills
    videos = [path for path, kind in kinds.items() if kind == "video"]
    if not videos:
        return [path for path in stills if _is_named_as_animation(path)]
    # VIDEOS has the extensions of video files, so this leaves extensions such as .webp and .png.
    animated_formats = {path.suffix.lower() for path in videos} - VIDEOS
    previews = previews_among(stills, videos)
    return sorted(
        videos + [path for path in stills if path.suffix.lower() in animated_formats and path not in previews]
    )


def _is_named_as_animation(image: Path) -> bool:
    return bool(COMFYUI_ANIMATION.fullmatch(image.name)) and not is_named_as_frame(image)


def _holds_frozen_clips(folder: Path) -> bool:
    """Return whether a folder of numbered images holds ComfyUI's clips, each saved as a single image."""
    images = frame_files(folder)
    may_be_clips = len(images) < MIN_COMFYUI_FRAMES and all(map(_is_named_as_animation, images))
    return may_be_clips and not _change_gradually(images)


def _change_gradually(images: Sequence[Path]) -> bool:
    """Return whether the first and the last image differ clearly more from each other than from their neighbours. The
    frames of a moving clip do, whereas the samples of a prompt have no order."""
    if len(images) < 4:
        return False
    try:
        first, second, before_last, last = (next(image_frames(images[i])).astype(np.int16) for i in (0, 1, -2, -1))
    except UserError:
        return False
    if not first.shape == second.shape == before_last.shape == last.shape:
        return False
    one_step = max(abs(second - first).mean(), abs(last - before_last).mean())
    return bool(abs(last - first).mean() > MIN_CHANGE_IN_STEPS * one_step)


def previews_among(images: Iterable[Path], videos: Iterable[Path]) -> dict[Path, Path]:
    """Return the images that are previews, each with its video. The preview of cat.mp4 or cat-audio.mp4 lies beside it,
    and has a name such as cat.png or cat.mp4.jpg."""
    by_name = {}
    for video in videos:
        for name in video.name, video.stem, _clip_name(video):
            by_name[video.parent, name] = video
    return {image: by_name[image.parent, image.stem] for image in images if (image.parent, image.stem) in by_name}


def _clip_name(video: Path) -> str:
    """Return the name that all copies of a clip share, with and without sound and in any format."""
    return video.stem.removesuffix(WITH_SOUND)


def video_files(folder: Path, others: Collection[Path] = ()) -> list[Path]:
    """Return all videos and animations in a folder and its subfolders, apart from those in the `others`."""
    files = _walk(folder, {}, frames_as_clip=False, seen=_identities_of_others(folder, others))
    return [path for path in files if kind_of(path) == "video"]


def image_files(folder: Path) -> list[Path]:
    return [path for path in _walk(folder, {}, frames_as_clip=False) if kind_of(path) == "image"]


def is_folder_of_frames(folder: Path) -> bool:
    """Return whether a folder's numbered images are the frames of one clip.

    The folder may also hold that clip as a video. Beside several videos, the images are their previews or inputs, or
    are animations themselves, as ComfyUI's numbered WebP files are.
    """
    frames = frame_files(folder)
    if not frames:
        return False
    videos = video_files(folder)
    if not videos:
        return True
    has_one_clip = len({(video.parent, _clip_name(video)) for video in videos}) == 1
    return has_one_clip and len(frames) >= MIN_FRAMES_BESIDE_VIDEO and not previews_among(frames, videos)


def _why_no_files(folder: Path, images: bool, kinds: Collection[Kind], left_out: dict[str, str]) -> str:
    """Return the error message for a folder without a usable file. It says what the folder holds instead."""
    wanted, other_kind = ("image", "video") if images else ("video", "image")
    if any((folder / file).is_file() for file in MODEL_FILES) or names_checkpoint(str(folder)):
        return f"{folder} is a model, and has no {wanted}; measure it with pdmd bench --model"
    if results := sorted(file.parent.name for file in folder.glob("*/result.json")):
        return f"{folder} has no {wanted}, only results such as {results[0]}; name the folder of the samples"
    why = ""
    if other_kind in kinds:
        why = ", only videos: use --suite motion, or --clips" if images else ", only images: use --suite diversity"
    elif any(folder.glob(".*")):
        why = "; hidden files do not count"
    if left_out:
        name, reason = next(iter(left_out.items()))
        rest = f", and {len(left_out) - 1} more are of no use either" if len(left_out) > 1 else ""
        why += f"; {name} {reason}{rest}"
    return f"{folder} has no {wanted}{why}"


def has_videos(folder: Path) -> bool:
    """Return whether there is a video in a folder or its subfolders.

    Numbered images may also be separate samples. So a folder of frames only counts here if its images have "frame" in
    their names.
    """
    if _is_one_clip(folder):
        return True
    for path in _walk(folder, {}, frames_as_clip=True):
        if kind_of(path) == "video" and (path.is_file() or is_named_as_frame(frame_files(path)[0])):
            return True
    return False


def has_images(folder: Path) -> bool:
    return any(kind_of(path) == "image" for path in _walk(folder, {}, frames_as_clip=False))


def _is_one_clip(folder: Path) -> bool:
    """Return whether a folder holds the frames of one clip and no other clip, as after `ffmpeg ... frame_%04d.png`."""
    try:
        frames = frame_files(folder)
    except OSError:
        return False
    if not frames or not is_named_as_frame(frames[0]):
        return False
    return not any(path.is_dir() or kind_of(path) == "video" for path in _walk(folder, {}, frames_as_clip=True))


def _identity(folder: Path) -> tuple[int, int]:
    """Return a folder's device and inode, which are the same whichever link leads to the folder."""
    status = folder.stat()
    return status.st_dev, status.st_ino


def _identities_of_others(folder: Path, others: Collection[Path]) -> set[tuple[int, int]]:
    return {_identity(other) for other in others if other.is_dir() and not other.samefile(folder)}


def has_numbered_folders(folder: Path) -> bool:
    """Return whether some subfolder holds numbered images, which may be the frames of a clip."""
    return any(path.is_dir() for path in _walk(folder, {}, frames_as_clip=True))


def _relative_name(path: Path, folder: Path) -> str:
    return readable_name(path.relative_to(folder).as_posix())


def _walk(
    folder: Path, unusable: dict[Path, str], frames_as_clip: bool, seen: set[tuple[int, int]] | None = None
) -> Iterator[Path]:
    """Yield the files in a folder and its subfolders. With `frames_as_clip`, a folder of frames counts as a file.

    `seen` has the `_identity` of the folders to skip. Each visited folder is added to it, so that no folder is visited
    twice. A folder that cannot be read is added to `unusable`, with the reason.
    """
    seen = set() if seen is None else seen
    try:
        identity = _identity(folder)
        entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
    except OSError as error:
        unusable[folder] = f"cannot be read: {error.strerror}"
        return
    if identity in seen:
        return
    seen.add(identity)
    for entry in entries:
        path = folder / entry.name
        if is_clutter(entry.name) or is_set_aside(path):
            continue
        try:
            descend = entry.is_dir()
            if descend and frames_as_clip and is_folder_of_frames(path):
                descend = _holds_frozen_clips(path)
        except OSError as error:
            unusable[path] = f"cannot be read: {error.strerror}"
            continue
        if descend:
            yield from _walk(path, unusable, frames_as_clip, seen)
        else:
            yield path


def _why_unusable(path: Path) -> str | None:
    """Return why a path cannot be read as a clip or an image, or None if it may be. Only small files are opened."""
    if not path.exists():
        return "is a link that leads nowhere; copy the file that it should lead to"
    if path.is_dir():
        return None
    if not path.is_file():
        return "is not a file but a pipe or a device"
    if not os.access(path, os.R_OK):
        return "may not be read; ask its owner for permission"
    return LFS_PROBLEM if is_pointer(path) else None


def _why_a_duplicate(path: Path, all_paths: Collection[Path]) -> str | None:
    """Return which other file a file duplicates, such as "is cat.mp4 as a GIF"; None if it is no duplicate.

    Many tools write a clip twice, the second time as a GIF or with sound.
    """
    silent = path.with_name(_clip_name(path) + path.suffix)
    if silent != path and silent in all_paths:
        return f"is {silent.name} with sound"
    if path.suffix.lower() == ".gif":
        for ending in sorted(VIDEOS - {".gif"}):
            clip = path.with_suffix(ending)
            if clip in all_paths:
                return f"is {clip.name} as a GIF"
    return None


def format_in(folder: Path, moving: bool, file: str) -> FrameFormat | None:
    """Return the size and frame rate of a file that is not measured yet, or None if it cannot be read.

    Set `moving` if the file will be measured as a clip. A WebP of one frame then counts as a clip that stands still.
    """

    def read_format(clip: Clip) -> FrameFormat:
        height, width, _ = next(iter(clip)).shape
        rate = "" if clip.still else str(clip.fps or "")
        return frame_format(width, height, rate, file, len(clip))

    try:
        return read_through(path_inside(folder, file), read_format, moving)
    except UserError:
        return None
