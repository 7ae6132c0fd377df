"""The prompts that a run trains on, with their first frames and their encoded conditions."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from torch import Tensor

from pdmd.config import Config
from pdmd.domains import domain_of
from pdmd.domains.compat import earlier_captions
from pdmd.errors import UserError, during
from pdmd.io.files import typed_path
from pdmd.io.progress import Update, add_bar, progress_bars
from pdmd.prompt_files.compat import READINGS
from pdmd.prompt_files.prompt_file import Log, Row, read_rows
from pdmd.teachers import UNCONDITIONAL, Cond, Prompts, Teacher

#: A warning lists at most this many captions that are too long.
MAX_LISTED = 5


class EncodedPrompts:
    """Prompts and their conditions. If the teacher caches embeddings on disk, they are read batch by batch, because all
    of them together may not fit into host memory."""

    def __init__(self, teacher: Teacher, prompts: Prompts, progress: Update | None = None) -> None:
        self.teacher, self.prompts = teacher, prompts
        with during("encoding the prompts"):
            cached = teacher.store(prompts.texts, prompts.images, progress)
            self.conditions: Cond | None = None if cached else teacher.encode(prompts.texts, prompts.images)

    def read(self, rows: Tensor) -> Cond:
        """The conditions of these prompts, on the teacher's device."""
        if self.conditions is not None:
            return self.conditions[rows].to(self.teacher.device)
        selected = self.prompts[rows.tolist()]
        with during("encoding the prompts"):
            cond: Cond = self.teacher.encode(selected.texts, selected.images)
        return cond.to(self.teacher.device)


@dataclass(frozen=True)
class LazyConditions:
    """The conditions of some prompts, which are read only after a rank has selected its own rows."""

    prompts: EncodedPrompts
    rows: Tensor

    def __getitem__(self, index: Any) -> Cond:
        return self.prompts.read(self.rows[index])


def prompts_of(
    config: Config, teacher: Teacher, lengths: Sequence[int], warn: Log | None = None, resumed_sha256: str = ""
) -> dict[int, Prompts]:
    """A run's prompts for each number of frames in `lengths`. `warn` reports text that is not trained on.

    For a resumed run, `resumed_sha256` is the checksum of the prompts that it began with. The run continues with these
    prompts, even if an earlier version read their file differently. Raises UserError if the file cannot be used.
    """
    if not config.prompts:
        count, seed = config.prompt_count, config.seed
        built_in = {frames: teacher.training_prompts(count, seed, frames < teacher.frames) for frames in lengths}
        if resumed_sha256 and teacher.domain == "open" and checksum(built_in.values()) != resumed_sha256:
            return dict.fromkeys(lengths, Prompts(earlier_captions(count, seed)))
        fewest = min(map(len, built_in.values()))
        if warn and teacher.domain == "open" and fewest < count:
            warn(f"pdmd has only {fewest:,} different captions, not prompt_count={count}; for more, --set prompts=FILE")
        return built_in
    if teacher.domain == UNCONDITIONAL:
        raise UserError(f"teacher {teacher.name} takes no prompts: leave out --set prompts")
    path = Path(config.prompts)

    def read(rows: Sequence[Row]) -> dict[int, Prompts]:
        prompts = with_first_frames(rows, path.parent) if teacher.first_frames else Prompts(texts(rows))
        return dict.fromkeys(lengths, prompts)

    for read_as in READINGS if resumed_sha256 else ():
        with contextlib.suppress(UserError):  # reading the file below reports the error
            prompts = read(read_as(path))
            if checksum(prompts.values()) == resumed_sha256:
                return prompts
    rows = read_rows(path, warn)
    prompts = read(rows)
    domain_of(teacher.domain).check_prompts(texts(rows), f"prompts {path}")
    truncation_warning = too_long(teacher, rows) if warn else ""
    if warn and truncation_warning:
        warn(truncation_warning)
    return prompts


def encoded(teacher: Teacher, prompts: Prompts, show_progress: bool) -> EncodedPrompts:
    """Encode the prompts. With `show_progress`, a bar appears if any of them are not cached."""
    with contextlib.ExitStack() as stack:
        bar: list[Update] = []

        def progress(done: float, total: int) -> None:
            if not bar:  # most runs find all prompts encoded
                bar.append(add_bar(stack.enter_context(progress_bars()), "encoding prompts"))
            bar[0](done, total)

        return EncodedPrompts(teacher, prompts, progress if show_progress else None)


def checksum(prompt_sets: Iterable[Prompts]) -> str:
    """The sha256 of prompts and their first frames."""
    digest = hashlib.sha256()
    for prompts in prompt_sets:
        for i, text in enumerate(prompts.texts):
            digest.update(f"{len(text)} {text}".encode())
            if prompts.images:
                digest.update(prompts.images[i].tobytes())
    return digest.hexdigest()


def too_long(teacher: Teacher, rows: Sequence[Row]) -> str:
    """A warning about captions that the teacher's text encoder truncates; empty if there are none."""
    long = set(teacher.too_long(texts(rows)))
    places = [where for where, row in rows if row["text"] in long]
    if not places:
        return ""
    remainder = f" and {len(places) - MAX_LISTED:,} more" * (len(places) > MAX_LISTED)
    return (
        f"{'; '.join(places[:MAX_LISTED])}{remainder}: longer than the text encoder reads, so the end is not trained on"
    )


def texts(rows: Sequence[Row]) -> list[str]:
    return [row["text"] for _, row in rows]


def with_first_frames(rows: Sequence[Row], folder: Path) -> Prompts:
    """The prompts and first frames of a file's rows. Each row's `image`, or else its `file_name`, is an image or a
    clip, relative to `folder`. Raises UserError with the line if a row names no file. The files are read only later."""
    files = [(where, row.get("image") or row.get("file_name")) for where, row in rows]
    for where, file in files:
        if not isinstance(file, str):
            raise UserError(f"{where}: 'image' is missing; image to video needs a file for each prompt")
    return Prompts(texts(rows), ImageFiles([(where, typed_path(str(file), folder)) for where, file in files]))


@dataclass(frozen=True)
class ImageFiles(Sequence[np.ndarray]):
    """Images, uint8 (H, W, 3), that are read on demand: 200 images in full HD would take 1.2 GB of memory. `files` has
    the line that names each image, and the image's path."""

    files: Sequence[tuple[str, Path]]

    def __len__(self) -> int:
        return len(self.files)

    def __getitem__(self, index: Any) -> Any:
        from pdmd.media import read_video

        where, path = self.files[index]
        try:
            return read_video(path).frames[0]
        except UserError as error:
            raise UserError(f"{where}: {error}") from error
