"""Reads the prompts that a run trains on (`prompts_of`), and encodes them once (`encode_prompts`).

The prompts come from the file in the setting `prompts`, or else from the teacher's defaults. A video model may also
train on single frames, so prompts are returned for each of the `lengths` of a run's samples, in frames. A prompt may
have an image, such as a clip's first frame. Its "condition" is what the network gets for it, such as a text embedding.
A teacher's "domain" says what its prompts are about: "open" for any text, or the name of a built-in test world.

A run records the checksum of its prompts, and must resume with the same prompts.
"""

import contextlib
import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from torch import Tensor

from pdmd.config import Config
from pdmd.domains import domain_of
from pdmd.errors import UserError, during
from pdmd.io.console.once import log_once_per_command
from pdmd.io.console.progress import Update, add_bar, progress_bars
from pdmd.io.prompt_files.prompt_file import Log, Row, placeholder_problem, read_rows
from pdmd.teachers import MIXTURE, MODULE, UNCONDITIONAL, Cond, Prompts, Teacher
from pdmd.teachers.input_images import Images, each_image
from pdmd.teachers.prompt_text import prompt_warnings
from pdmd.train.data.long_lists import training_subset
from pdmd.train.data.prompt_images import Cropped, check_columns_are_used, crops_for_each_size, images_for
from pdmd.upgrade.prompts import CROPPINGS, built_in_captions, prompts_of_file


def prompts_of(
    config: Config, teacher: Teacher, lengths: Sequence[int], warn: Log | None = None, resumed_sha256: str = ""
) -> dict[int, Prompts]:
    """Return a run's prompts for each number of frames in `lengths`.

    `warn` gets warnings about text that is not trained on. For a resumed run, `resumed_sha256` is the
    checksum of the prompts that it began with. Raises UserError if the file of prompts cannot be used.
    """
    if not config.prompts:
        return _default_prompts(config, teacher, lengths, warn, resumed_sha256)
    # The toy teacher `mixture` uses no prompts either, but a run that has begun is not refused for naming some.
    if teacher.domain == UNCONDITIONAL or (teacher.domain == MIXTURE and not resumed_sha256):
        raise UserError(f"teacher {teacher.name} takes no prompts: leave out --set prompts")

    if resumed_sha256:
        begun_with = _read_as_begun(config, teacher, lengths, warn, resumed_sha256)
        if begun_with:
            return begun_with
    return dict.fromkeys(lengths, _read_prompts(config, teacher, warn))


def _read_prompts(config: Config, teacher: Teacher, warn: Log | None) -> Prompts:
    """Read and check a run's file of prompts. `warn` gets warnings about text that is not trained on."""
    path = Path(config.prompts)
    all_rows = read_rows(path, warn)
    if problem := placeholder_problem(all_rows):
        raise UserError(problem)
    check_columns_are_used(teacher, all_rows, path)
    rows = training_subset(all_rows, config)
    if len(rows) < len(all_rows):
        log_once_per_command(
            f"the run takes a random {len(rows):,} of the {len(all_rows):,} prompts in {path} (prompt_count)"
        )
    prompts = _prompts_in(rows, config, teacher)
    domain_of(teacher.domain).check_prompts(prompts.texts, f"prompts {path}")
    if warn:
        texts_with_places = [(where, row["text"]) for where, row in rows]
        for warning in prompt_warnings(texts_with_places, teacher.token_limits(), teacher.negative_prompt_text):
            warn(warning)
    return prompts


def _prompts_in(rows: Sequence[Row], config: Config, teacher: Teacher, crops: bool = True) -> Prompts:
    images: Images = images_for(teacher, rows, Path(config.prompts).parent)
    if images and crops and not crops_for_each_size(config, teacher):
        images = Cropped(images, *teacher.size, is_exact=False)
    return Prompts([row["text"] for _, row in rows], images)


def _read_as_begun(
    config: Config, teacher: Teacher, lengths: Sequence[int], warn: Log | None, sha256: str
) -> dict[int, Prompts] | None:
    """Return a file's prompts as they were when the run began; None if they do not have the checksum `sha256`."""
    path = Path(config.prompts)

    def prompts_if_matching(rows: Sequence[Row]) -> dict[int, Prompts] | None:
        with contextlib.suppress(UserError):  # the caller reads the file again, and reports the error
            for crops in CROPPINGS:
                prompts = dict.fromkeys(lengths, _prompts_in(rows, config, teacher, crops))
                if checksum(prompts.values()) == sha256:
                    return prompts
        return None

    def subset_or_all(rows: Sequence[Row]) -> dict[int, Prompts] | None:
        return prompts_if_matching(training_subset(rows, config)) or prompts_if_matching(rows)

    return prompts_of_file(path, subset_or_all, teacher.first_frames, warn)


def _default_prompts(
    config: Config, teacher: Teacher, lengths: Sequence[int], warn: Log | None, resumed_sha256: str
) -> dict[int, Prompts]:
    """Return the teacher's default prompts. A resumed run gets those that it began with."""
    prompts = {}
    for frames in lengths:
        is_for_stills = frames < teacher.frames
        prompts[frames] = teacher.training_prompts(config.prompt_count, config.seed, is_for_stills)
    if resumed_sha256 and checksum(prompts.values()) != resumed_sha256:
        for captions in built_in_captions(config.prompt_count, config.seed, clips=teacher.frames > 1):
            begun_with = dict.fromkeys(lengths, Prompts(captions))
            if checksum(begun_with.values()) == resumed_sha256:
                return begun_with
    # The warnings are about pdmd's captions. A teacher that is the user's torch module brings prompts of its own.
    if warn and teacher.kind != MODULE:
        _warn_about_captions(prompts[teacher.frames].texts, config.prompt_count, teacher, warn)
    return prompts


def _warn_about_captions(texts: Sequence[str], count: int, teacher: Teacher, warn: Log) -> None:
    """Say if pdmd has fewer than `count` built-in captions, and warn about their text as for a file of prompts."""
    if teacher.domain == "open" and len(texts) < count:
        log_once_per_command(f"pdmd has {len(texts):,} different captions; for more, add --set prompts=FILE")
    texts_with_places = [(f"pdmd's caption {i}", text) for i, text in enumerate(texts, start=1)]
    for warning in prompt_warnings(texts_with_places, teacher.token_limits(), teacher.negative_prompt_text):
        warn(warning)


def encode_prompts(teacher: Teacher, prompts: Prompts, show_progress: bool) -> EncodedPrompts:
    """Encode the prompts. With `show_progress`, a bar appears if any of them are not cached."""
    with contextlib.ExitStack() as stack:
        update_bar: Update | None = None

        def progress(done: float, total: int) -> None:
            nonlocal update_bar
            if update_bar is None:  # the bar appears only now, since most runs find all prompts encoded
                update_bar = add_bar(stack.enter_context(progress_bars()), "encoding prompts")
            update_bar(done, total)

        return EncodedPrompts(teacher, prompts, progress if show_progress else None)


class EncodedPrompts:
    """Prompts and their conditions.

    If the teacher caches embeddings on disk, `conditions` is None, and they are read batch by batch, because all of
    them together may not fit into host memory. Otherwise `conditions` holds them all.
    """

    def __init__(self, teacher: Teacher, prompts: Prompts, progress: Update | None = None) -> None:
        self.teacher, self.prompts = teacher, prompts
        with during("encoding the prompts"):
            cached = teacher.store(prompts.texts, prompts.images, progress)
            self.conditions: Cond | None = None if cached else teacher.encode(prompts.texts, prompts.images)

    def read(self, rows: Tensor) -> Cond:
        """Return the conditions of the prompts with the indices `rows`, on the teacher's device."""
        if self.conditions is not None:
            return self.conditions[rows].to(self.teacher.device)
        selected = self.prompts[rows.tolist()]
        with during("encoding the prompts"):
            cond: Cond = self.teacher.encode(selected.texts, selected.images)
        return cond.to(self.teacher.device)


@dataclass(frozen=True)
class LazyConditions:
    """Stands in for the conditions of the prompts with the indices `rows`, and reads them only when it is indexed.

    So each rank reads only the conditions of its share of a batch.
    """

    prompts: EncodedPrompts
    rows: Tensor

    def __getitem__(self, index: Any) -> Cond:
        return self.prompts.read(self.rows[index])


def checksum(prompt_sets: Iterable[Prompts]) -> str:
    """Return the sha256 of the prompts' texts and of their images' pixels."""
    digest = hashlib.sha256()
    for prompts in prompt_sets:
        for i, text in enumerate(prompts.texts):
            digest.update(f"{len(text)} {text}".encode())
            if prompts.images:
                for image in each_image(prompts.images[i]):
                    digest.update(image.tobytes())
    return digest.hexdigest()
