"""Writes a new sample as the reference that later runs of `assert_same_sample` compare with. `update` does so if
the user runs a test with PDMD_UPDATE_REFERENCES=1.

Each file or folder is first written as a draft. Unless it is an .npy, the draft is checked against the new sample,
since a lossy format might damage the sample. Only then does the draft replace the old reference.

A sample is a path or an array. `measure_clip(sample, function)` opens either, and calls `function(frames, fps)`.
"""

import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from fractions import Fraction
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import UserError
from pdmd.io.files import write_atomically
from pdmd.media import Clip, Frames, frame_files, write_png
from pdmd.media.array_file import holds_array, write_array
from pdmd.media.sample_file import write_sample

from ..scoring.python_inputs import measure_clip
from .batches import Golden, is_folder, is_missing
from .check import Pair, Rule, check_pair

UPDATE = "PDMD_UPDATE_REFERENCES"
YES, NO = ("1", "true", "yes", "on"), ("", "0", "false", "no", "off")
DEFAULT_FPS = Fraction(10)  # frames in memory have no rate, and every format can state this one exactly


def may_update() -> bool:
    """Return whether the user has asked to write references. Raises UserError if the variable is neither yes nor no."""
    value = os.environ.get(UPDATE, "")
    if value.strip().lower() not in YES + NO:
        raise UserError(f"{UPDATE} is {value!r}; set it to 1 to write references, or to 0")
    return value.strip().lower() in YES


def update(golden: Golden, rule: Rule) -> None:
    """Write the sample `golden.new` to `golden.files`, which are one file or folder, or a file for each frame.

    Raises UserError, and leaves the old reference, if the new reference cannot be written or would not pass the check.
    """
    if len(golden.files) == 1:
        _write_reference(golden.files[0], golden.new, rule)
        return

    def write_each(frames: Frames, _: object) -> None:
        if len(frames) != len(golden.files):
            counts = f"{len(frames)} frames, but {len(golden.files)} files"
            raise UserError(f"cannot write the reference {golden.files[0]}: there are {counts}; name their folder")
        for file, frame in zip(golden.files, frames, strict=True):
            _write_reference(file, frame[None], rule)

    measure_clip(golden.new, write_each)


def save(file: Path, new: Any, fps: Fraction) -> None:
    """Write a sample, given as a path or an array, in the format that the extension of `file` names.

    A file that has this format already is copied. Raises UserError if the sample cannot be written.
    """
    if isinstance(new, Path) and new.is_file() and new.suffix.lower() == file.suffix.lower():
        write_atomically(file, lambda part: shutil.copyfile(new, part))
    elif isinstance(new, np.ndarray) and holds_array(file):
        write_array(file, new)
    else:
        measure_clip(new, lambda frames, _: write_sample(file, frames, fps))


def frame_rate(samples: Sequence[Any]) -> Fraction:
    """Return the frame rate of the first of these samples that is a file with a frame rate, or else DEFAULT_FPS."""

    def stated_rate(frames: Frames, fps: Fraction | None) -> Fraction | None:
        return fps if isinstance(frames, Clip) and len(frames) > 1 and not frames.still else None

    for sample in samples:
        is_media_file = isinstance(sample, Path) and os.path.isfile(sample) and not holds_array(sample)
        fps = measure_clip(sample, stated_rate) if is_media_file else None
        if fps:
            return fps
    return DEFAULT_FPS


def _write_reference(path: Path, new: Any, rule: Rule) -> None:
    """Write one file or folder of frames. Raises UserError if the sample would not pass against what was written."""
    with _replacing(path) as draft:
        if is_folder(path):
            _write_frames(draft, new, path)
        else:
            save(draft, new, frame_rate([new, path]))
        if holds_array(path):
            return
        # The user's rule may allow some damage, such as blur. The file format must not cause even that.
        checked = check_pair(Pair("", draft, new), replace(rule, allow=()))
        if checked.damage:
            advice = "name a .png for an image, or an .mp4 for a clip"
            raise UserError(f"cannot write {path}: the sample would not pass in this format ({checked.line}); {advice}")


def _write_frames(draft: Path, new: Any, earlier: Path) -> None:
    """Write a sample's frames into the new folder `draft`.

    `earlier` is the old reference's folder. Its files that are not frames are copied, so that they are not lost.
    """
    if not is_missing(earlier):
        shutil.copytree(earlier, draft, symlinks=True)
        for file in frame_files(draft):
            file.unlink()

    def write(frames: Frames, _: object) -> None:
        for number, frame in enumerate(frames):
            write_png(draft / f"frame_{number:04}.png", frame)

    measure_clip(new, write)


@contextmanager
def _replacing(path: Path) -> Iterator[Path]:
    """Yield a temporary path for a file or folder, which replaces `path` if the block succeeds.

    If `path` is a link, its target is replaced, so the link stays a link.
    """
    target = Path(os.path.realpath(path))
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".pdmd-", dir=target.parent) as folder:
            draft = Path(folder, f"draft{path.suffix}")
            try:
                yield draft
            except UserError as error:  # the message should name the user's path, and not the draft
                raise UserError(str(error).replace(str(draft), str(path))) from error
            _swap(draft, target, aside=Path(folder, "earlier"))
    except OSError as error:
        raise UserError(f"cannot write {path}: {error.strerror or error}; name another place") from error


def _swap(draft: Path, target: Path, aside: Path) -> None:
    """Move the draft to the target. A file is replaced in one step.

    A folder takes two steps: the old folder moves `aside` first, and moves back if the second step fails.
    """
    if not target.is_dir():
        draft.replace(target)
        return
    try:
        target.rename(aside)
        draft.rename(target)
    finally:
        if not target.exists():
            aside.rename(target)
