"""Works out which new sample belongs to which reference, for `assert_same_sample(new, reference)` in a user's test.

Either argument may be a file, a folder, an array, a tensor, a list, or the output of a diffusers pipeline. A reference
that does not exist yet is to be written from the new sample.

The difficulty is that several images may be the frames of one clip, or a batch of separate samples:

    new                    reference             is read as
    an image               "fox.png"             one sample
    16 images              "fox.mp4"             one clip
    a pipeline's `images`  "refs/"               a batch, with refs/0000.png, refs/0001.png and so on
    several clips          "refs.npy"            a batch, with all its references in one file
    4 images               a folder, or an .npy  a clip if neighbouring images resemble each other, or else a batch

The user can settle the question with batch=True or batch=False. Otherwise `_is_batch`, in the last section, guesses.
`goldens_of` is the entry point. It compares no pixels, but returns the pairs that assertion.py then checks.
"""

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import UserError
from pdmd.media import Frames, frame_files, is_named_as_frame, kind_of, read_video
from pdmd.media.array_file import holds_array, read_array
from pdmd.media.kinds import IMAGES, NUMBERS, VIDEOS, check_file, holds_tensors
from pdmd.media.picture import check_picture
from pdmd.media.pixels import as_array, samples_of

from ..artefacts.alignment import align
from ..artefacts.cells import LUMA, cells_of
from ..artefacts.same_sample import MAX_REDRAWN, redrawn
from ..samples.preview import evenly
from ..scoring.python_inputs import file_or_pixels, is_column, is_file, measure_clip
from .check import Pair

NEW, REFERENCE = "the new sample", "the reference"
NUMBERED = re.compile(r"\d{4}\.(png|mp4)")  # the references that pdmd writes for a batch
NEIGHBOURS = 5  # this many pairs of neighbouring images are compared to tell a batch from a clip


@dataclass(frozen=True)
class Golden:
    """A reference ("golden file"), with the new sample that replaces it if the user asks to update the references.

    files  where the reference is stored: one file or folder, or a file for each frame. Empty if it is in memory
    new    the new sample: a path, uint8 (frames, H, W, 3), or any array if the reference is an .npy. None if a batch
           has more references than samples
    pairs  the comparisons to make. Usually there is one. A batch in one .npy has several, and a reference that does not
           exist yet has none

    Within a batch, a pair's name is like "sample 3". If the numbers of references and new samples differ, the last
    pairs have None for the one that is lacking.
    """

    files: Sequence[Path]
    new: Any
    pairs: Sequence[Pair]


def goldens_of(new: Any, reference: Any, batch: bool | None, allows_length: bool = False) -> list[Golden]:
    """Return the references with their new samples: one Golden, or one for each sample of a batch.

    `batch` says whether several images are a batch, and is guessed if it is None. `allows_length` is true if the user
    lets the number of frames change. Such a user means a clip, even if the clip has many cuts.

    Raises UserError or ValueError if a sample cannot be read.
    """
    new, reference = _made_rereadable(new), _made_rereadable(reference)
    if isinstance(new, Path) and not new.is_dir():
        check_file(new)
    if batch is None:
        batch = _is_batch(new, reference, allows_length)
    if not batch:
        return [_golden("", new, reference)]

    samples = _samples_in(new)
    if isinstance(reference, Path) and holds_array(reference):  # an .npy
        return [_golden_of_array(new, samples, reference)]
    references = _reference_files(samples, reference) if isinstance(reference, Path) else _samples_in(reference)
    goldens = []
    for index, (sample, its_reference) in enumerate(zip_longest(samples, references)):
        goldens.append(_golden(f"sample {index}", sample, its_reference))
    return goldens


def _made_rereadable(sample: Any) -> Any:
    """Turn a file name into a Path, and an iterator or a table's column into a list, so that it can be read twice."""
    if is_file(sample):
        return Path(sample)
    return list(sample) if is_column(sample) else sample


def _golden(name: str, new: Any, reference: Any) -> Golden:
    """Return the Golden of one image or clip.

    Outside a batch, `name` is "". In a batch it is like "sample 3", and `new` or `reference` is None if that side has
    too few samples.
    """
    files = _files_in(reference)
    sample = _read(new, NEW, name)
    is_stored_as_array = len(files) == 1 and holds_array(files[0])
    to_store = _array_to_store(new, sample) if is_stored_as_array else sample
    reference_is_yet_to_be_written = sample is not None and any(map(is_missing, files))
    if reference_is_yet_to_be_written:
        return Golden(files, to_store, pairs=[])
    if len(files) == 1:
        reference = files[0]
    return Golden(files, to_store, [Pair(name, _read(reference, REFERENCE, name), sample)])


def _golden_of_array(batch: Any, samples: list[Any], file: Path) -> Golden:
    """Return the single Golden of a batch whose references are all in one .npy `file`, with a pair for each sample."""
    pixels = [_frames(sample, f"{NEW} {index}") for index, sample in enumerate(samples)]
    if len({frames.shape for frames in pixels}) > 1:
        raise UserError(f"{file} cannot hold samples of different sizes; name a folder, or a file for each sample")
    are_images = len(pixels[0]) == 1
    stacked = np.concatenate(pixels) if are_images else np.stack(pixels)
    pairs = []
    if not is_missing(file):
        for index, (sample, reference) in enumerate(zip_longest(pixels, _samples_in(file))):
            pairs.append(Pair(f"sample {index}", _read(reference, str(file), f"sample {index}"), sample))
    return Golden([file], _array_to_store(batch, stacked), pairs)


def _read(sample: Any, side: str, name: str) -> Path | np.ndarray | None:
    """Return a sample as a path or as pixels; None if a batch lacks it. Errors mention `side` and `name`."""
    is_in_batch = bool(name)
    if not is_in_batch:
        return file_or_pixels(sample, side)
    return None if sample is None else file_or_pixels(sample, f"{side} ({name})")


def _frames(sample: Any, name: str) -> np.ndarray:
    """Return all frames of a sample, uint8 (frames, H, W, 3). Errors call the sample by `name`."""
    return measure_clip(file_or_pixels(sample, name), lambda frames, _: np.stack(list(frames)))


def _array_to_store(new: Any, pixels: Any) -> Any:
    """Return what to store in an .npy for the user's argument `new`, which was read as `pixels`.

    An array or a tensor keeps its floats and its layout. Otherwise the pixels are stored, without an axis of frames if
    they are a single image.
    """
    is_array_or_tensor = getattr(samples_of(new), "ndim", 0) >= 3
    if is_array_or_tensor:
        return as_array(samples_of(new))
    is_one_image = isinstance(pixels, np.ndarray) and len(pixels) == 1 and pixels.ndim == 4
    return pixels[0] if is_one_image else pixels


def is_missing(path: Path) -> bool:
    """Return whether a reference has yet to be written. An empty folder is missing, but an unreadable file is not."""
    return not os.path.lexists(path) or (path.is_dir() and not any(path.iterdir()))


def is_folder(path: Path) -> bool:
    """Return whether a path is or will be a folder. A path that does not exist yet will be if it has no extension."""
    return os.path.isdir(path) or not (path.suffix or os.path.lexists(path))


def _files_in(reference: Any) -> list[Path]:
    """Return the paths that a reference consists of. A reference in memory has none."""
    if isinstance(reference, list | tuple) and all(map(is_file, reference)):
        return [Path(file) for file in reference]
    return [Path(reference)] if is_file(reference) else []


# The samples of a batch


def _samples_in(batch: Any) -> list[Any]:
    """Split a batch into its samples, each in a form that `file_or_pixels` takes. A single sample is a batch of one."""
    if isinstance(batch, Path) and batch.is_dir():
        return _media_in(batch) or [batch]
    if isinstance(batch, Path) and holds_array(batch):
        check_file(batch)
        batch = read_array(batch)
    batch = samples_of(batch)  # unwraps the output of a pipeline
    if getattr(batch, "ndim", 0) == 5:  # a batch of clips; four axes are a batch of images
        # Each clip keeps a batch axis of length 1, so that an error about its axes counts them as the caller does.
        return [batch[index : index + 1] for index in range(len(batch))] or [batch]
    if getattr(batch, "ndim", 0) == 4 or isinstance(batch, list | tuple):
        return list(batch) or [batch]
    return [batch]


def _media_in(folder: Path) -> list[Path]:
    """Return the images, clips and arrays in a folder, sorted by name, with 2.png before 10.png.

    If the folder has numbered images, a file without a number is a preview or the like, and is left out.
    """

    def order(file: Path) -> list[str | int]:
        return [int(part) if index % 2 else part for index, part in enumerate(NUMBERS.split(file.name))]

    files = [file for file in folder.iterdir() if file.suffix.lower() in IMAGES | VIDEOS or holds_array(file)]
    if frame_files(folder):
        files = [file for file in files if NUMBERS.search(file.stem)]
    return sorted((file for file in files if not file.name.startswith(".")), key=order)


def _reference_files(samples: list[Any], folder: Path) -> list[Path]:
    """Return the file of each reference of a batch, in a folder of references.

    If the folder has as many files as there are samples, they are paired in sorted order, whatever their names. With
    any other number, the files must be named as pdmd names them: 0000.png, 0001.png and so on. They are then paired by
    number, and the list includes the files that do not exist yet.

    Raises UserError if the path is not a folder, or if it has the wrong number of files under other names.
    """
    if folder.is_file() and holds_tensors(folder):
        # The path is a file of tensors, which may well hold a batch. Reading it raises an error that advises the user
        # to load the file, and that is more use than the error below.
        read_video(folder)
    if not is_folder(folder):
        raise UserError(
            f"{folder} is one reference, but the new sample is a batch of {len(samples)}; name a folder, an .npy or a "
            "file for each sample, or pass batch=False for the frames of a clip"
        )
    existing = _media_in(folder) if folder.is_dir() else []
    numbered = []
    for index, sample in enumerate(samples):
        numbered.append(folder / f"{index:04}{'.mp4' if _is_clip(sample) else '.png'}")
    if len(existing) == len(samples):
        return existing
    has_only_pdmd_names = all(NUMBERED.fullmatch(file.name) for file in existing)
    if has_only_pdmd_names:
        by_stem = {file.stem: file for file in [*numbered, *existing]}
        return [by_stem[stem] for stem in sorted(by_stem)]
    noun = "samples" if len(samples) > 1 else "sample"
    raise UserError(  # with a file too many or too few, pairing by order could compare the wrong samples
        f"{folder} has {len(existing)} references for {len(samples)} new {noun}; name "
        "the file of each, or a folder that only this assertion uses"
    )


# A batch or a clip


def _is_batch(new: Any, reference: Any, allows_length: bool) -> bool:
    """Guess whether `new` is a batch of samples, rather than one image or clip."""
    samples = _samples_in(new)

    # A folder can only be a batch if it has numbered images, such as frame_0.png and frame_1.png.
    if isinstance(new, Path) and new.is_dir():
        numbered_images = frame_files(new)
        if not numbered_images:  # other files would have to be paired by name, which is the job of `pdmd.compare`
            return False
        if not _may_hold_clips(reference):  # then a video beside these images, such as seed42.mp4, is no sample
            samples = numbered_images

    # One image is a batch of one if its reference is a folder of separate samples.
    if len(samples) == 1:
        is_folder_for_batch = isinstance(reference, Path) and is_folder(reference) and _is_batch_folder(reference)
        return is_folder_for_batch and not _is_clip(samples[0])
    # Several clips are a batch, and so are the `images` of a pipeline.
    if getattr(new, "images", None) is not None or any(map(_is_clip, samples)):
        return True
    # What is left are several images. A user who lets the number of frames change means a clip.
    return not allows_length and _are_separate_images(samples, reference)


def _are_separate_images(images: list[Any], reference: Any) -> bool:
    """Return whether several new images are separate samples, rather than the frames of one clip.

    The reference decides if it exists. Otherwise the new images decide, by their content.
    """
    if not isinstance(reference, Path):  # a list of files, or samples in memory
        references = _samples_in(reference)
        lacks_files = any(map(is_missing, _files_in(reference)))
        return _are_unrelated(images if lacks_files else references)
    if reference.suffix.lower() in VIDEOS:
        return False
    if is_missing(reference):
        return _are_unrelated(images)
    if reference.is_dir():
        return _is_batch_folder(reference)
    return holds_array(reference) and _are_unrelated(_samples_in(reference))


def _may_hold_clips(reference: Any) -> bool:
    """Return whether a reference has several samples with a clip among them, or may have them once it is written."""
    files = _files_in(reference)
    if any(map(is_missing, files)):
        return len(files) > 1 or is_folder(files[0])
    references = _samples_in(reference)
    return len(references) > 1 and any(map(_is_clip, references))


def _is_batch_folder(folder: Path) -> bool:
    """Return whether a folder of references is for a batch. It is, unless its images look like the frames of a clip."""
    frames = frame_files(folder)
    return not frames or (not is_named_as_frame(frames[0]) and _are_unrelated(frames))


def _is_clip(sample: Any) -> bool:
    """Return whether one item of a possible batch has several frames."""
    if is_file(sample):
        path = Path(sample)
        return len(_samples_in(path)) > 1 if holds_array(path) else kind_of(path) == "video"
    sample = samples_of(sample)
    shape = getattr(sample, "shape", ())
    if isinstance(sample, list | tuple):
        return len(sample) > 1 or any(map(_is_clip, sample))
    return any(length > 1 for length in shape[:-3])  # the last three axes are those of one image


def _are_unrelated(images: Sequence[Any]) -> bool:
    """Return whether images look like separate samples: most neighbours show different scenes, or two differ in size.

    Only a few evenly spaced pairs of neighbours are compared, by their brightness on a coarse grid.
    """
    alignments = []
    for index in evenly(range(len(images) - 1), NEIGHBOURS):
        try:
            first, second = (_first_frame(image) for image in images[index : index + 2])
        except ValueError:  # the images are then read as one clip, which fails with a more helpful message
            return False
        if first.shape != second.shape:
            return True
        alignments.append(align(cells_of(first)[..., LUMA], cells_of(second)[..., LUMA]))
    # `redrawn` is the share of a scene that differs between neighbours in a way that movement does not explain.
    return bool(alignments) and redrawn(alignments) > MAX_REDRAWN


def _first_frame(image: Any) -> np.ndarray:
    def first(frames: Frames, _: object) -> np.ndarray:
        frame = next(iter(frames))
        check_picture(Path("a sample"), frame.shape[1], frame.shape[0])
        return frame

    return measure_clip(image, first)
