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
from pdmd.io.prompt_files.prompt_file import Log, Row, read_rows
from pdmd.teachers import References, Teacher
from pdmd.teachers.input_images import MAY_STRETCH, aspect_ratio, shape_warning
from pdmd.teachers.sources.published import TI2V_ADVICE
from pdmd.train.data.long_lists import training_subset
from pdmd.train.data.sizes import parse_sizes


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
    """First frames, cropped at their centre to the aspect ratio of `height` and `width`. They are not resized.

    A run with the setting `sizes` trains at several sizes, and uses each first frame at all of them. Without the crop,
    the pipeline would stretch a wide image to fill a tall clip.
    """

    images: Sequence[References]
    height: int
    width: int

    def __len__(self) -> int:
        return len(self.images)

    def __getitem__(self, index: Any) -> Any:
        image = np.asarray(self.images[index])
        scale = min(image.shape[0] / self.height, image.shape[1] / self.width)
        height, width = max(1, round(scale * self.height)), max(1, round(scale * self.width))
        top, left = (image.shape[0] - height) // 2, (image.shape[1] - width) // 2
        return image[top : top + height, left : left + width]


def crops_images(config: Config, teacher: Teacher) -> bool:
    """Return whether the run crops its images to its `sizes`. An unmodified editing pipeline gets them whole."""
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


def in_shape_of_images(config: Config, teacher: Teacher, resumed: bool, warn: Log | None) -> Config:
    """Set the aspect ratio of the teacher's samples, and return the configuration that records this ratio.

    A new run for editing takes the median ratio of its images, unless `aspect_ratio` or the teacher's size is set. A
    `resumed` run keeps the shape that it began with. `warn` gets a warning about images of another shape.

    Raises UserError if `aspect_ratio` is set for a teacher that does not edit.
    """
    check_aspect_ratio(config, teacher)
    ratios = {} if resumed else _aspect_ratios(config, teacher)
    if ratios and teacher.edits and not (config.aspect_ratio or teacher.size_is_set):
        config = replace(config, aspect_ratio=median_low(ratios.values()))
    if config.aspect_ratio:
        teacher.set_aspect_ratio(config.aspect_ratio)
    if ratios and warn:
        _warn_of_other_shapes(ratios, config, teacher, warn)
    return config


def _aspect_ratios(config: Config, teacher: Teacher) -> dict[str, float]:
    """Return the aspect ratio of each prompt's image, by the prompt's place in its file; empty without images."""
    if not (config.prompts and teacher.first_frames):
        return {}
    path = Path(config.prompts)
    images = image_files(training_subset(read_rows(path), config), path.parent, teacher.edits)
    return {where: aspect_ratio(images[index]) for index, (where, _) in enumerate(images.files)}


def _warn_of_other_shapes(ratios: dict[str, float], config: Config, teacher: Teacher, warn: Log) -> None:
    """Warn, for each size that the run trains on, about the images that have another aspect ratio."""
    outcome = "pdmd crops them at their centre" if crops_images(config, teacher) else MAY_STRETCH
    for size in parse_sizes(config) or [teacher.size]:
        if warning := shape_warning(ratios, size, outcome):
            warn(warning)
