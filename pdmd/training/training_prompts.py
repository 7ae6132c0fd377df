"""The prompts that a run trains on, with their first frames, and what the teacher makes of them."""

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
from pdmd.domains import captions, domain_of
from pdmd.errors import UserError, during
from pdmd.io.files import typed_path
from pdmd.io.progress import Update, add_bar, progress_bars
from pdmd.prompt_files.prompt_file import READINGS, Log, Row, read_rows
from pdmd.teachers import UNCONDITIONAL, Cond, Prompts, Teacher

#: How many captions that are too long are named.
SHOWN = 5


class EncodedPrompts:
    """Prompts and their conditions. Where the teacher keeps embeddings on the disk, those of a batch are read when it
    is drawn: all of them can be larger than the CPU's memory."""

    def __init__(self, teacher: Teacher, prompts: Prompts, progress: Update | None = None) -> None:
        self.teacher, self.prompts = teacher, prompts
        with during("encoding the prompts"):
            kept = teacher.store(prompts.texts, prompts.images, progress)
            self.conditions: Cond | None = None if kept else teacher.encode(prompts.texts, prompts.images)

    def read(self, rows: Tensor) -> Cond:
        """The conditions of these prompts, on the teacher's device."""
        if self.conditions is not None:
            return self.conditions[rows].to(self.teacher.device)
        some = self.prompts[rows.tolist()]
        with during("encoding the prompts"):
            cond: Cond = self.teacher.encode(some.texts, some.images)
        return cond.to(self.teacher.device)


@dataclass(frozen=True)
class LazyConditions:
    """The conditions of some prompts, which are read once a process has picked its own rows."""

    bank: EncodedPrompts
    rows: Tensor

    def __getitem__(self, index: Any) -> Cond:
        return self.bank.read(self.rows[index])


def prompts_of(
    config: Config, teacher: Teacher, lengths: Sequence[int], say: Log | None = None, begun: str = ""
) -> dict[int, Prompts]:
    """A run's prompts for samples of each number of frames in `lengths`. `say` is told what is not trained on.

    `begun` is the `checksum` of the prompts that a resumed run began with. It goes on with them, though an earlier
    version read their file in another way. Raises UserError if the file cannot be used."""
    if not config.prompts:
        count, seed = config.prompt_count, config.seed
        own = {frames: teacher.training_prompts(count, seed, frames < teacher.frames) for frames in lengths}
        if begun and teacher.domain == "open" and checksum(own.values()) != begun:
            return dict.fromkeys(lengths, Prompts(captions.earlier(count, seed)))
        fewest = min(map(len, own.values()))
        if say and teacher.domain == "open" and fewest < count:
            say(f"pdmd has only {fewest:,} different captions, not prompt_count={count}; for more, --set prompts=FILE")
        return own
    if teacher.domain == UNCONDITIONAL:
        raise UserError(f"teacher {teacher.name} takes no prompts: leave out --set prompts")
    path = Path(config.prompts)

    def read(rows: Sequence[Row]) -> dict[int, Prompts]:
        prompts = with_first_frames(rows, path.parent) if teacher.first_frames else Prompts(texts(rows))
        return dict.fromkeys(lengths, prompts)

    for read_as in READINGS if begun else ():
        with contextlib.suppress(UserError):  # reading it below tells why
            if checksum((prompts := read(read_as(path))).values()) == begun:
                return prompts
    prompts = read(rows := read_rows(path, say))
    domain_of(teacher.domain).check_prompts(texts(rows), f"prompts {path}")
    if say and (cut := too_long(teacher, rows)):
        say(cut)
    return prompts


def encoded(teacher: Teacher, prompts: Prompts, shown: bool) -> EncodedPrompts:
    """Prompts with their conditions. A bar is `shown` if they take long."""
    with contextlib.ExitStack() as stack:
        bar: list[Update] = []

        def progress(done: float, total: int) -> None:
            if not bar:  # most runs find all prompts encoded
                bar.append(add_bar(stack.enter_context(progress_bars()), "encoding prompts"))
            bar[0](done, total)

        return EncodedPrompts(teacher, prompts, progress if shown else None)


def checksum(banks: Iterable[Prompts]) -> str:
    """The sha256 of prompts and their first frames."""
    digest = hashlib.sha256()
    for prompts in banks:
        for i, text in enumerate(prompts.texts):
            digest.update(f"{len(text)} {text}".encode())
            if prompts.images:
                digest.update(prompts.images[i].tobytes())
    return digest.hexdigest()


def too_long(teacher: Teacher, rows: Sequence[Row]) -> str:
    """A line about captions whose ends the teacher's text encoder does not read; empty if there are none."""
    long = set(teacher.too_long(texts(rows)))
    places = [where for where, row in rows if row["text"] in long]
    if not places:
        return ""
    more = f" and {len(places) - SHOWN:,} more" * (len(places) > SHOWN)
    return f"{'; '.join(places[:SHOWN])}{more}: longer than the text encoder reads, so the end is not trained on"


def texts(rows: Sequence[Row]) -> list[str]:
    return [row["text"] for _, row in rows]


def with_first_frames(rows: Sequence[Row], folder: Path) -> Prompts:
    """The prompts and first frames of a file's rows. The `image` of each, or else its `file_name`, is an image or a
    clip, relative to this folder. Raises UserError, with the line, if one is missing; reading it does if it cannot be
    read."""
    files = [(where, row.get("image") or row.get("file_name")) for where, row in rows]
    for where, file in files:
        if not isinstance(file, str):
            raise UserError(f"{where}: 'image' is missing; image to video needs a file for each prompt")
    return Prompts(texts(rows), ImageFiles([(where, typed_path(str(file), folder)) for where, file in files]))


@dataclass(frozen=True)
class ImageFiles(Sequence[np.ndarray]):
    """Images, uint8 (H, W, 3), that are read whenever they are needed: 200 of full HD would take 1.2 GB of memory.
    `files` has each one's path, and the line that names it."""

    files: Sequence[tuple[str, Path]]

    def __len__(self) -> int:
        return len(self.files)

    def __getitem__(self, index: Any) -> Any:
        from pdmd.media import read_video

        where, path = self.files[index]
        try:
            return read_video(path).frames[0]
        except UserError as error:
            raise UserError(f"{where}: {error}") from None
