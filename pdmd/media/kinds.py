"""Tells what a path holds, and whether it may be opened.

pdmd asks this of the files in a user's folder of samples, before it decodes them. `kind_of` goes by a file's ending if
it can, and otherwise by its content. A folder of numbered images counts as one video (`frame_files`). `check_file` and
`path_inside` refuse what is unsafe to open, such as a pipe, or a name that leads out of its folder.
"""

import codecs
import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.files import name_on_disk

from .image_file import is_animated, is_picture
from .video_file import Kind, kind_by_ffmpeg

#: The endings of images that are never read as an animation.
STILLS = frozenset({".jpg", ".jpeg", ".bmp", ".tif", ".tiff"})
IMAGES = STILLS | {".png", ".webp"}
VIDEOS = frozenset(".mp4 .mkv .webm .mov .avi .m4v .mpg .mpeg .ts .gif .apng .h264 .mjpeg .mjpg .y4m".split())
#: The endings of tensors that torch, numpy, pickle and the like have saved. pdmd reads none of these as a sample.
TENSORS = frozenset(".pt .pth .ckpt .bin .safetensors .pkl .pickle .joblib .npz .h5 .hdf5".split())
#: People name raw video streams .bin too. These are their first bytes: Y4M, and the start codes of H.264, HEVC and
#: MPEG.
RAW_STREAMS = (b"YUV4MPEG2", b"\0\0\1", b"\0\0\0\1")
SNIFFED_BYTES = 4096  # enough to distinguish text from other files
UTF_16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
CONTROLS = bytes({*range(32)} - {*b"\t\n\f\r\x1b"})  # the control characters that no text has
NUMBERS = re.compile(r"(\d+)")  # in the name of a frame: clip/frame_0001.png


def kind_of(path: Path) -> Kind:
    """Return what a path holds: "image", "video", "nothing" (text or sound) or "unknown".

    Animated images and folders of frames count as a "video". A file with a usual ending (extension) is not opened,
    except for PNG and WebP, which may be animated.
    """
    ending = path.suffix.lower()
    if ending in VIDEOS:
        return "video"
    if ending in STILLS:
        return "image"
    if ending in IMAGES:
        return "video" if is_animated(path) else "image"
    return _kind_by_content(path)


def _kind_by_content(path: Path) -> Kind:
    """Return what a folder, or a file with an unusual ending, holds."""
    if frame_files(path):
        return "video"
    if not os.path.isfile(path) or not os.access(path, os.R_OK):
        return "unknown"
    if _is_text(path):
        return "nothing"
    if is_picture(path):
        return "video" if is_animated(path) else "image"
    return kind_by_ffmpeg(path)


def is_read_by_pillow(path: Path) -> bool:
    """Return whether the file is one for Pillow to decode, and not for FFmpeg.

    A file with an ending in VIDEOS is recognised by its first bytes, because many files named .gif are really videos.
    """
    ending = path.suffix.lower()
    if ending not in VIDEOS:
        return ending in IMAGES or ending == ".avif" or is_picture(path)
    with path.open("rb") as file:
        return file.read(8).startswith((b"GIF8", b"\x89PNG"))


def holds_tensors(path: Path) -> bool:
    """Return whether a file has the ending of a tensor file, and its content is not an image or a video."""
    if path.suffix.lower() not in TENSORS or kind_of(path) in ("image", "video"):
        return False
    return not _is_raw_stream(path)


def _is_raw_stream(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            return file.read(SNIFFED_BYTES).startswith(RAW_STREAMS)
    except OSError:
        return False


def _is_text(path: Path) -> bool:
    """Return whether a file holds text.

    A text file must not be passed to FFmpeg, which reads some texts as playlists and opens the files that they name.
    """
    with path.open("rb") as file:
        start = file.read(SNIFFED_BYTES)
    without_controls = start.translate(None, delete=CONTROLS)
    return start.startswith(UTF_16) or without_controls == start


def frame_files(folder: Path) -> list[Path]:
    """Return the frames of a clip that is stored as a folder of images, in the order of their numbers.

    The names may look like 0.png, cat_12.png or 00001_rgb.png. Images without a number, such as preview.png, are left
    out, but at least two images, and at least half of all, must have a number. The list is empty if the path is not
    such a folder.
    """
    return frames_among(folder.iterdir()) if os.path.isdir(folder) else []


def frames_among(files: Iterable[Path]) -> list[Path]:
    """Return what `frame_files` does, for a folder whose files are listed already."""
    images = [file for file in files if file.suffix.lower() in IMAGES and file.name[0] != "."]
    numbered = [file for file in images if NUMBERS.search(file.stem)]
    if len(numbered) < max(2, len(images) / 2):
        return []
    frame_numbers = _frame_numbers(numbered)
    if frame_numbers is None:
        return []
    return [file for _, file in sorted(zip(frame_numbers, numbered, strict=True))]


def _frame_numbers(files: Sequence[Path]) -> Sequence[int] | None:
    """Return the frame number in each file's name, or None if the files are not named like the frames of one clip.

    The names must be the same apart from one number, and no value of that number may occur twice. For example,
    take2_07.png and take2_08.png have the frame numbers 7 and 8.
    """
    patterns = set()
    numbers_of_files = []
    for file in files:
        parts = NUMBERS.split(file.stem)  # text, number, text, ...
        patterns.add(tuple(parts[::2]))
        numbers_of_files.append([int(number) for number in parts[1::2]])
    if len(patterns) != 1:
        return None

    columns = zip(*numbers_of_files, strict=True)  # the first number of every name, then the second, and so on
    varying = [column for column in columns if len(set(column)) > 1]
    if len(varying) != 1 or len(set(varying[0])) < len(files):
        return None
    return varying[0]


def is_named_as_frame(file: Path) -> bool:
    """Return whether an image's name marks it as a frame of a clip."""
    return "frame" in file.stem.lower()


def check_file(path: Path) -> None:
    """Raise UserError unless the path is a readable file or a folder of frames.

    A pipe is refused, because it may never end.
    """
    if not os.path.isfile(path) and not frame_files(path):  # Path.is_file would raise for a very long name
        raise UserError(f"{path} is not a file" if os.path.lexists(path) else f"{path} does not exist")
    if not os.access(path, os.R_OK):
        raise UserError(f"{path} may not be read; ask its owner for permission")


def path_inside(folder: Path, file: str) -> Path:
    """Return the path of a file that a manifest, the list of a folder's samples, names. The file need not exist.

    Links to files are followed. Raises UserError if the name leads out of the folder, by ".." or as an absolute path.
    It also refuses a FIFO or a device, which must not be opened.
    """
    path = folder / file
    if Path(file).is_absolute() or ".." in Path(file).parts:
        raise UserError(f"{file!r} leads out of {folder}; only files inside it are read")
    try:
        if "\0" in file:  # Path.exists would just say no, and a later Path.stat would then raise ValueError
            raise ValueError
        if not path.exists() and (folder / name_on_disk(file)).exists():  # the name on the disk is not UTF-8
            path = folder / name_on_disk(file)
        if path.exists():
            check_file(path)
    except (OSError, RuntimeError, ValueError) as error:  # a loop of links, a NUL, a name that is too long
        raise UserError(f"{file!r} is not a valid file name") from error
    return path
