"""Reads the images that come with a run's prompts, and gives the samples the shape of these images.

Some teachers take images as well as a prompt (`teacher.first_frames`): the first frame of a clip, or the images to edit
(`teacher.edits`). The run's file of prompts then names the image files in its columns. Each of its
`rows` is a pair: where the row stands in the file, for error messages, and its values by column.

A run calls `images_for` to get each prompt's images, and `in_shape_of_images` to choose its samples' aspect ratio.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median_low
from typing import Any

import numpy as np

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import typed_path
from pdmd.io.prompt_files.image_columns import (
    check_files_are_used,
    image_columns,
    row_images,
    unused_file_columns,
)
from pdmd.io.prompt_files.prompt_file import Row, read_rows
from pdmd.teachers import References, Teacher
from pdmd.teachers.input_images import aspect_ratio, centre_crop, fitted
from pdmd.teachers.sources.published import TI2V_ADVICE
from pdmd.train.data.long_lists import training_subset


def images_for(teacher: Teacher, rows: Sequence[Row], folder: Path) -> ImageFiles | None:
    """Return the images that the teacher starts from; None if the teacher takes no images.

    Raises UserError, with the line, if a row has no image or more images than the teacher takes.
    """
    if not teacher.first_frames:
        return None
    images = image_files(rows, folder, teacher.edits)
    for where, paths in images.files:
        if len(paths) > 1 and not teacher.several_references:
            raise UserError(f"{where}: it names {len(paths)} images, but teacher {teacher.name} takes one; choose one")
    return images


def image_files(rows: Sequence[Row], folder: Path, edits: bool = False) -> ImageFiles:
    """Return the images or clips that the rows of a prompt file name, with paths relative to `folder`.

    With `edits`, they are the images to edit. Raises UserError, with the line, if a row names no file.
    """
    files = []
    for (where, row), columns in zip(rows, image_columns(rows, edits), strict=True):
        files.append((where, [typed_path(name, folder) for name in row_images(row, columns)]))
    return ImageFiles(files)


@dataclass(frozen=True)
class ImageFiles(Sequence[References]):
    """Each prompt's images, which are read on demand: 200 images in full HD would take 1.2 GB of memory.

    `files` has a pair for each prompt: where the prompt stands in its file, and the paths of its images. If a path is a
    clip, its first frame is read.
    """

    files: Sequence[tuple[str, Sequence[Path]]]

    def __len__(self) -> int:
        return len(self.files)

    def __getitem__(self, index: Any) -> Any:
        from pdmd.media import read_video

        where, paths = self.files[index]
        try:
            images: list[np.ndarray] = [read_video(path).frames[0] for path in paths]
        except UserError as error:
            raise UserError(f"{where}: {error}") from error
        return images[0] if len(images) == 1 else tuple(images)

    def check_present(self) -> None:
        """Raise UserError, with the prompt's line, if a file is missing. No file is read."""
        for where, paths in self.files:
            for path in paths:
                if not path.exists():
                    raise UserError(f"{where}: there is no file {path}")


@dataclass(frozen=True)
class Cropped(Sequence[References]):
    """Each prompt's images, cropped at their centre to the aspect ratio of `height` and `width`. Unless the crop
    `is_exact`, an image of about that shape stays as it is."""

    images: Sequence[References]
    height: int
    width: int
    is_exact: bool = True

    def __len__(self) -> int:
        return len(self.images)

    def __getitem__(self, index: Any) -> Any:
        image, size = self.images[index], (self.height, self.width)
        return centre_crop(np.asarray(image), size) if self.is_exact else fitted(image, size)


def crops_for_each_size(config: Config, teacher: Teacher) -> bool:
    """Return whether the run uses each image at all of its `sizes`. An unmodified editing pipeline has only one."""
    return bool(config.sizes) and not (teacher.edits and teacher.has_fixed_size)


def check_columns_are_used(teacher: Teacher, rows: Sequence[Row], path: Path) -> None:
    """Raise UserError if a file of prompts names inputs, such as first frames, that training would drop.

    A data set's own files, such as its clips in `video`, are only mentioned, because distillation needs none.
    """
    is_5b = getattr(teacher, "is_5b", False)  # Wan2.2-TI2V-5B, which can also be set up to start from images
    advice = TI2V_ADVICE if is_5b and not teacher.first_frames else ""
    check_files_are_used(rows, path, f"teacher {teacher.name}", teacher.first_frames, teacher.frames, advice)
    if path.is_dir() or path.suffix.lower() == ".txt":  # these have no columns that the user has written
        return
    used: dict[str, None] = {}  # an ordered set
    if teacher.first_frames:
        for columns in image_columns(rows, teacher.edits):
            used |= dict.fromkeys(columns)
    reason = f"the teacher starts from {_quoted(list(used))}" if used else "the teacher gets only prompts"
    if unused := unused_file_columns(rows, teacher.first_frames, teacher.edits):
        log_once_per_command(f"{path}: the files in {_quoted(unused)} are not used, because {reason}")


def _quoted(columns: Sequence[str]) -> str:
    return " and ".join(map(repr, columns))


def check_aspect_ratio(config: Config, teacher: Teacher) -> None:
    """Raise UserError if `aspect_ratio` is set for a teacher that does not edit images."""
    if config.aspect_ratio and not teacher.edits:
        raise UserError(f"teacher {teacher.name} edits no images: leave out aspect_ratio, and use --set sizes")


def in_shape_of_images(config: Config, teacher: Teacher, resumed: bool) -> Config:
    """Set the aspect ratio of the teacher's samples, and return the configuration that records this ratio.

    A new run for editing takes the median ratio of its images, unless `aspect_ratio` or the teacher's size is set. A
    `resumed` run keeps the shape that it began with.

    Raises UserError if `aspect_ratio` is set for a teacher that does not edit.
    """
    check_aspect_ratio(config, teacher)
    if config.prompts and teacher.edits and not (resumed or config.aspect_ratio or teacher.size_is_set):
        path = Path(config.prompts)
        images = image_files(training_subset(read_rows(path), config), path.parent, teacher.edits)
        config = replace(config, aspect_ratio=median_low(map(aspect_ratio, images)))
    if config.aspect_ratio:
        teacher.set_aspect_ratio(config.aspect_ratio)
    return config
