"""Decides which files in a folder are samples, and which are previews, copies or other files that tools leave there.

This is for a folder without a manifest that lists its samples. A benchmark suite measures either clips or images, so
there are two entry points: `inventory_of_clips` and `inventory_of_images`. Each takes the listing of the folder, `top`,
and returns an Inventory: the samples, and a LeftOut with the reason for each other file.

The clips of a folder are usually its video files, and an animated image counts as a video. A clip's second copy, as a
GIF or with sound, is left out, and so are the pieces that VBench-Long has cut from it. Two other things can be a clip:

- A "folder of frames": a subfolder of numbered images, such as fox/frame_0001.png and fox/frame_0002.png. Videos
  inside it, such as fox/video.mp4, are then left out. But if there is any video outside such subfolders, all video
  files are the clips, and the frames are left out.
- A "frozen clip": a still WebP file. An encoder saves an animation that does not move as a single image, and a model
  that has lost its motion must still be measured.

The images of a folder are all its still images, except previews, grids and copies. A preview is an image with the name
of a video, such as wan_00001.png beside wan_00001.mp4.

Some files can be read in two ways, such as numbered WebP files, which may be frames or frozen clips. In a comparison,
the student's folder is then read like the base model's. `base_files` are the names of that model's samples.
"""

import filecmp
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from itertools import pairwise
from pathlib import PurePosixPath

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.media import STILL_CLIPS, VIDEOS, is_named_as_frame, read_through
from pdmd.media.image_file import image_frames

from .grids_and_copies import grids_and_copies
from .inventory import (
    COPY,
    FRAME_BESIDE_VIDEOS,
    IMAGE_AMONG_CLIPS,
    PREVIEW_AMONG_IMAGES,
    PREVIEW_OF_CLIP,
    STILL_AMONG_ANIMATIONS,
    TEXT_OR_SOUND,
    UNREAD_VIDEO,
    UNUSABLE,
    Inventory,
    LeftOut,
)
from .listing import TOP, Directory, File
from .manifest import NAME, Sample
from .vbench_pieces import vbench_pieces

WITH_SOUND = "-audio"  # ComfyUI's VideoHelperSuite adds it to a clip's name for a second copy that has sound
MIN_FRAMES_BESIDE_VIDEOS = 5  # fewer images beside a video are rather its inputs, or its first and last frame
MIN_FRAMES_PER_VIDEO = 3  # fewer images that are called frames are rather the videos' first and last frames
STATED_SEED = re.compile(r"seed[\W_]?(\d+)", re.IGNORECASE)  # as in seed0 or out_seed_42
COMFYUI_ANIMATION = re.compile(r".*_\d{5}_\.webp")  # as the node SaveAnimatedWEBP names a clip, even a frozen one
#: Other nodes give frames such names. A subfolder with this many holds frames, since a prompt has fewer seeds.
MIN_COMFYUI_FRAMES = 14
MIN_CHANGE_IN_STEPS = 1.5  # over a whole clip, the picture changes this many times as much as in one frame
THUMBNAIL_SIZE = (12, 12)  # even a fast camera moves such a thumbnail by only about a pixel a frame


def inventory_of_clips(top: Directory, base_files: Collection[str] = ()) -> Inventory:
    """Return the inventory of a folder for a suite that reads clips."""
    pieces = vbench_pieces(top)
    piece_of_base = next((piece.name for piece in pieces if piece.name in base_files), None)
    if piece_of_base is None:
        inventory = _clips_among(top.without(pieces), base_files)
        return replace(inventory, left_out=[*inventory.left_out, *pieces.values()])

    # The base was measured with its pieces. Without the student's pieces, they would count as missing.
    inventory = _clips_among(top, base_files)
    note = (
        f"the pieces that VBench-Long has cut, such as {top.path / piece_of_base}, count as further clips, because the "
        "base was measured with such pieces; to leave them out, measure the base again"
    )
    return replace(inventory, notes=[*inventory.notes, note])


def _clips_among(top: Directory, base_files: Collection[str]) -> Inventory:
    previews = previews_among(top.files, top.videos)
    left_out: dict[File, LeftOut] = {}

    # Folders of frames are clips only if there is no video file outside them.
    frame_folders = [top] if _is_one_clip(top, base_files) else folders_of_frames(top, base_files)
    folder_of = {file: folder for folder in frame_folders for file in folder.files}
    usable = [file for file in top.files if not file.problem]
    if any(file.kind == "video" and file not in folder_of for file in usable):
        for file in usable:
            if file in folder_of and file.kind == "image":
                why = "holds frames, beside videos"
                left_out[file] = LeftOut(file.name, FRAME_BESIDE_VIDEOS, why, folder_of[file].name)
        frame_folders, folder_of = [], {}
    candidates = [file for file in usable if file not in folder_of and file not in left_out]

    # The other clips are the videos, and the still images that stand for frozen clips.
    videos = [file for file in candidates if file.kind == "video"]
    stills = [file for file in candidates if file.kind == "image" and file not in previews]
    stills = _stills_in_place_of_clips(stills, videos)
    left_out |= second_copies([*videos, *stills], candidates)
    for file in stills:
        if file not in left_out and file.path.suffix.lower() != STILL_CLIPS:  # only a WebP can be read as a clip
            left_out[file] = LeftOut(file.name, STILL_AMONG_ANIMATIONS, "is a single image")
    clip_files = {file for file in (*videos, *stills) if file not in left_out}

    # Say what each remaining file is.
    frames: dict[str, str] = {}  # for each frame, the name of its folder
    for folder in frame_folders:
        frames |= {frame.name: folder.name for frame in folder.numbered_images}
    for file in top.files:
        if file not in clip_files and file not in left_out and file.name not in frames:
            left_out[file] = _why_no_clip(file, previews)

    names = [folder.name for folder in frame_folders] + [file.name for file in clip_files]
    frozen = frozenset(file.name for file in stills if file in clip_files)
    notes = []
    misread = next((frame for frame in frames if frame in base_files), None)
    if misread:
        notes.append(
            f"{top.path / misread} is a frame of a moving clip, but the base has a frozen clip of that name; if the "
            "base's files are frames too, measure it again"
        )
    return Inventory("clip", _as_samples(names), frames, _in_order(left_out, top), frozen, notes)


def inventory_of_images(top: Directory, base_files: Collection[str] = (), keeps_previews: bool = False) -> Inventory:
    """Return the inventory of a folder for a suite that reads images.

    Previews stay samples with `keeps_previews`, if the base has them as samples, or if there are no other images.
    """
    inventory = all_images(top)
    if not keeps_previews:
        video_of = {image.name: video for image, video in previews_among(top.files, top.videos).items()}
        previews = [name for name in inventory.files if name in video_of and name not in base_files]
        if len(previews) < len(inventory.samples):
            whys = {name: f"is not a sample but the preview of {video_of[name].path.name}" for name in previews}
            inventory = _without(inventory, [LeftOut(name, PREVIEW_AMONG_IMAGES, why) for name, why in whys.items()])
    names = set(inventory.files)
    return _without(inventory, grids_and_copies([file for file in top.files if file.name in names]))


def all_images(top: Directory) -> Inventory:
    """Return the inventory in which previews, grids and resized copies are samples too."""
    usable = [file for file in top.files if not file.problem]
    left_out = second_copies([file for file in usable if file.kind == "image"], usable)
    names = []
    for file in top.files:
        if file.problem or file.kind not in ("image", "video"):
            left_out[file] = why_no_picture(file)
        elif file.kind == "video":
            why = "this suite reads images; for the videos, use --suite diversity --clips or --suite motion"
            left_out[file] = LeftOut(file.name, UNREAD_VIDEO, why)
        elif file not in left_out:
            names.append(file.name)
    return Inventory("image", _as_samples(names), left_out=_in_order(left_out, top))


def _as_samples(names: Iterable[str]) -> list[Sample]:
    return [Sample(name, "", 0, name, why=NAME) for name in sorted(names, key=lambda name: name.split("/"))]


def _in_order(left_out: dict[File, LeftOut], top: Directory) -> list[LeftOut]:
    return [left_out[file] for file in top.files if file in left_out]


def _without(inventory: Inventory, dropped: Sequence[LeftOut]) -> Inventory:
    names = {entry.file for entry in dropped}
    samples = [sample for sample in inventory.samples if sample.file not in names]
    return replace(inventory, samples=samples, left_out=[*inventory.left_out, *dropped])


def why_no_picture(file: File) -> LeftOut:
    """Return why a file is neither a usable image nor a usable video."""
    if file.kind == "nothing":
        return LeftOut(file.name, TEXT_OR_SOUND, "is text or sound")
    return LeftOut(file.name, UNUSABLE, file.problem or "is neither an image nor a video that can be read")


def _why_no_clip(file: File, previews: dict[File, File]) -> LeftOut:
    if file.problem or file.kind not in ("image", "video"):
        return why_no_picture(file)
    if file.kind == "video":  # it lies in a folder of frames
        why = "the numbered images beside it count as the clip's frames; to measure the videos, move these out"
        return LeftOut(file.name, UNREAD_VIDEO, why)
    if file in previews:
        return LeftOut(file.name, PREVIEW_OF_CLIP, f"is the preview of {previews[file].path.name}")
    return LeftOut(file.name, IMAGE_AMONG_CLIPS, "is an image, and this suite reads clips")


# Previews and second copies


def previews_among(files: Iterable[File], videos: Iterable[File]) -> dict[File, File]:
    """Return the images that are previews, each with its video. The preview of cat.mp4 or cat-audio.mp4 lies beside it,
    and has a name such as cat.png or cat.mp4.jpg."""
    by_name = {}
    for video in videos:
        for name in video.name, _without_ending(video), _clip_name(video):
            by_name[name] = video
    previews = {}
    for file in files if by_name else ():
        if _without_ending(file) in by_name and file.kind == "image":
            previews[file] = by_name[_without_ending(file)]
    return previews


def second_copies(files: Iterable[File], originals: Iterable[File]) -> dict[File, LeftOut]:
    """Return the files that repeat one of the `originals`. Many tools write a clip twice, the second time as a GIF or
    with sound."""
    names = {original.name for original in originals}
    copies = {}
    for file in files:
        forms = {_clip_name(file) + file.path.suffix: "with sound"}
        if file.path.suffix.lower() == ".gif":
            forms |= {_without_ending(file) + ending: "as a GIF" for ending in sorted(VIDEOS - {".gif"})}
        for original, form in forms.items():
            if original != file.name and original in names:
                copies[file] = LeftOut(file.name, COPY, f"is {PurePosixPath(original).name} {form}")
                break
    return copies


def _without_ending(file: File) -> str:
    return file.name.removesuffix(file.path.suffix)


def _clip_name(video: File) -> str:
    """Return the name that all copies of a clip share, with and without sound and in any format."""
    return _without_ending(video).removesuffix(WITH_SOUND)


def count_clips(videos: Iterable[File]) -> int:
    return len({_clip_name(video) for video in videos})


# Folders of frames


def folders_of_frames(directory: Directory, base_files: Collection[str] = ()) -> list[Directory]:
    """Return the subfolders, at any depth, whose numbered images are the frames of one clip."""
    folders = []
    for subfolder in directory.subfolders:
        if _holds_frames(subfolder, base_files):
            folders.append(subfolder)
        else:
            folders += folders_of_frames(subfolder, base_files)
    return folders


def _holds_frames(folder: Directory, base_files: Collection[str]) -> bool:
    """Return whether a subfolder's numbered images are the frames of one clip.

    Usually they are. But they may belong to the videos beside them. And a few images with the names of ComfyUI's
    animations may be the frozen clips of one prompt, so they are frames only if the base or their pixels say so.
    """
    images = folder.numbered_images
    if not images or videos_come_first(folder, base_files):
        return False
    may_be_frozen_clips = len(images) < MIN_COMFYUI_FRAMES and all(map(_is_named_as_animation, images))
    if may_be_frozen_clips:
        return folder.name in base_files or _ends_differ_most(images) or _show_one_moving_scene(images)
    return True


def videos_come_first(folder: Directory, base_files: Collection[str] = ()) -> bool:
    """Return whether a folder's videos are its clips, although it has numbered images too."""
    images, videos = folder.numbered_images, folder.videos
    if not videos:
        return False
    are_animations = any(image.kind == "video" for image in images)  # as ComfyUI's numbered WebP files are
    if are_animations or previews_among(images, videos):
        return True
    return not _are_frames_beside_videos(folder, base_files)


def _are_frames_beside_videos(folder: Directory, base_files: Collection[str]) -> bool:
    """Return whether a folder's numbered images are frames, and not the inputs or references of its videos."""
    images, videos = folder.numbered_images, folder.videos
    clip_count = count_clips(videos)
    are_many = len(images) >= MIN_FRAMES_BESIDE_VIDEOS
    if are_many and clip_count == 1:  # the usual case: the frames, and the same clip as a video
        return True

    base_has_frames = folder.name in base_files
    base_has_videos = any(video.name in base_files for video in videos)
    if base_has_frames or base_has_videos:
        return base_has_frames

    # Beside several videos, such as video.mp4 and preview.gif, it takes a further sign.
    if not are_many or len(images) <= clip_count or has_videos_of_seeds(folder):
        return False
    are_called_frames = is_named_as_frame(images[0].path) and len(images) >= MIN_FRAMES_PER_VIDEO * clip_count
    return are_called_frames or any(_length(video) == len(images) for video in videos)


def has_videos_of_seeds(folder: Directory) -> bool:
    """Return whether a folder has videos whose names state different seeds, as seed0.mp4 and seed1.mp4 do. Frames
    beside them are usually the source of a video-to-video model."""
    stated = [STATED_SEED.search(video.path.stem) for video in folder.videos]
    return len({int(match[1]) for match in stated if match}) > 1


def videos_beside_shared_frames(top: Directory, others: Collection[Directory]) -> set[str]:
    """Return the names of the videos that are the clips because the frames beside them are the models' common input.

    That is so if one of the `others`, the folders of the other models, has the very same frames but different videos.
    """
    names = set()
    for name, folder in top.all_subfolders.items():
        if not folder.numbered_images or count_clips(folder.videos) < 2:
            continue
        for other in others:
            partner = other.all_subfolders.get(name)
            has_same_frames = partner and _are_same_files(folder.numbered_images, partner.numbered_images)
            if partner and partner.videos and has_same_frames and not _are_same_files(folder.videos, partner.videos):
                names |= {video.name for video in folder.videos}
    return names


def _are_same_files(files: Sequence[File], other_files: Sequence[File]) -> bool:
    if len(files) != len(other_files) or any(file.problem for file in (*files, *other_files)):
        return False
    return all(filecmp.cmp(a.path, b.path, shallow=False) for a, b in zip(files, other_files, strict=True))


def _length(video: File) -> int:
    """Return a video's number of frames, or 0 if it cannot be read."""
    try:
        return 0 if video.problem else read_through(video.path, len)
    except UserError:
        return 0


def _is_one_clip(top: Directory, base_files: Collection[str]) -> bool:
    """Return whether the whole folder holds the frames of one clip, as after `ffmpeg ... frame_%04d.png`.

    At the top of a folder, numbered images are usually separate samples. So they are frames only if their names have
    the word "frame". Images with the names of ComfyUI's animations are an exception: they are frames if the base is one
    such clip, or if their pixels show one moving scene.
    """
    images = top.numbered_images
    if not images or top.videos or folders_of_frames(top, base_files):
        return False
    if all(map(_is_named_as_animation, images)):
        return TOP in base_files or _show_one_moving_scene(images)
    return is_named_as_frame(images[0].path)


# Frozen clips


def _stills_in_place_of_clips(stills: Sequence[File], videos: Sequence[File]) -> list[File]:
    """Return the still images that are probably frozen clips.

    If a.webp is an animation and b.webp is a still image, b.webp is probably a clip too, but a still c.png is not. If
    every clip is frozen, only ComfyUI's names show that they are clips.
    """
    if not videos:
        return [file for file in stills if _is_named_as_animation(file)]
    animated_endings = {video.path.suffix.lower() for video in videos} - VIDEOS  # those of animated images
    return [file for file in stills if file.path.suffix.lower() in animated_endings]


def _is_named_as_animation(image: File) -> bool:
    return bool(COMFYUI_ANIMATION.fullmatch(image.path.name)) and not is_named_as_frame(image.path)


def _ends_differ_most(images: Sequence[File]) -> bool:
    """Return whether the first and the last image differ clearly more from each other than from their neighbours. The
    frames of a moving clip do, whereas the samples of a prompt have no order."""
    if len(images) < 4:
        return False
    try:
        first, second, before_last, last = (_pixels(images[i]) for i in (0, 1, -2, -1))
    except UserError:
        return False
    if not first.shape == second.shape == before_last.shape == last.shape:
        return False
    one_step = max(_difference(first, second), _difference(before_last, last))
    return _difference(first, last) > MIN_CHANGE_IN_STEPS * one_step


def _show_one_moving_scene(images: Sequence[File]) -> bool:
    """Return whether each image is like the next, and the picture changes clearly more over all of them than in any
    step. Samples of different prompts fail the first test, and samples that start from one image fail the second."""
    if len(images) < 3:
        return False
    thumbnails = (cv2.resize(_pixels(image), THUMBNAIL_SIZE, interpolation=cv2.INTER_AREA) for image in images)
    first = None
    largest_step = largest_change = 0.0
    try:
        for before, after in pairwise(thumbnails):
            first = before if first is None else first
            contrast = _difference(before, before.mean(axis=(0, 1)))
            largest_step = max(largest_step, _difference(before, after))
            largest_change = max(largest_change, _difference(first, after))
            if _difference(before, after) > contrast:  # a cut, so the other images need not be read
                return False
    except UserError:
        return False
    return largest_change > MIN_CHANGE_IN_STEPS * largest_step


def _pixels(image: File) -> np.ndarray:
    """Return an image as float32 (H, W, 3). Raises UserError if it cannot be read."""
    if image.problem:
        raise UserError(f"{image.path} {image.problem}")
    return next(image_frames(image.path)).astype(np.float32)


def _difference(first: np.ndarray, second: np.ndarray) -> float:
    return float(abs(first - second).mean())
