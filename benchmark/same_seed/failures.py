"""Saves the evidence of a failed `assert_same_sample`: the new sample, and a picture of the difference.

By default the files are named after the test and the reference, such as test_fox-fox.new.png and
test_fox-fox.difference.png.
"""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from itertools import count
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.markers import REPORT, SAMPLE
from pdmd.io.outputs import keeping_earlier
from pdmd.media import write_png
from pdmd.media.array_file import ARRAY, holds_array

from ..scoring.python_inputs import measure_clip
from .batches import Golden
from .check import CheckedPair
from .pictures import sheet
from .references import frame_rate, save

FAILURES = "PDMD_FAILURES"
MAX_NAME = 120  # characters of a test's name and its reference's, in the name of a file


@dataclass
class FailureFiles:
    """Writes the files for the failures of one assertion.

    If `picture` is given, it is the path of the picture, and the new sample goes beside it. Otherwise the files go into
    `folder`. Its default is the folder that the variable PDMD_FAILURES names, or else a new temporary folder.
    """

    picture: Path | None = None
    folder: Path | None = None

    def keep(self, golden: Golden, checked: CheckedPair | None = None) -> list[str]:
        """Write the new sample and the picture of a failed pair, and return a line about each file.

        `checked` is None if the reference is missing, and only the new sample is written then. A file that cannot be
        written gets a line instead of raising an error, because that error must not hide the verdict.
        """
        is_batch = len(golden.pairs) > 1
        new = checked.pair.new if checked and is_batch else golden.new
        if new is None:
            return []
        has_picture = bool(checked and checked.distances)  # frames were compared
        label = checked.pair.name if checked else ""
        try:
            sample_file, picture_file = self._choose_paths(golden, label, _ending(golden, new), has_picture)
        except OSError as error:
            return [f"no picture and no new sample: cannot write {error.filename}: {error.strerror}"]

        def write_sample(file: Path) -> None:
            # The frame rate is that of the new sample's file, or else that of the reference, if it exists.
            may_state_rate = [new, *golden.files] if checked else [new]
            save(file, new, frame_rate(may_state_rate))

        lines = [_write_and_report("new sample", sample_file, SAMPLE, write_sample)]
        if checked and has_picture:
            line = _write_and_report("picture", picture_file, REPORT, lambda file: write_png(file, sheet(checked)))
            lines.append(line)
        return lines

    @cached_property
    def _folder(self) -> Path:
        folder = self.folder or os.path.expanduser(os.environ.get(FAILURES, "")) or tempfile.mkdtemp(prefix="pdmd-")
        Path(folder).mkdir(parents=True, exist_ok=True)
        return Path(folder)

    def _choose_paths(self, golden: Golden, label: str, ending: str, has_picture: bool) -> tuple[Path, Path]:
        """Return the paths for the new sample and for the picture.

        `label` tells the samples of a batch apart, and `ending` is the new sample's extension. In a folder, a name that
        is taken gets a number.
        """
        if self.picture:
            stem = "-".join(part for part in (self.picture.stem, _as_name(label)) if part)
            return self.picture.with_name(f"{stem}.new{ending}"), self.picture.with_stem(stem)
        reference = golden.files[0].stem if golden.files else ""
        name = _as_name(f"{_current_test()} {reference} {label}")[-MAX_NAME:] or "sample"
        for number in count(1):
            stem = f"{name}-{number}" if number > 1 else name
            files = self._folder / f"{stem}.new{ending}", self._folder / f"{stem}.difference.png"
            if _claim(files if has_picture else files[:1]):
                break
        return files


def _current_test() -> str:
    """Return the name of the running test, which pytest states as "FILE::NAME (call)"; empty outside pytest."""
    test_id = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" (")[0]
    return test_id.partition("::")[2]


def _as_name(text: str) -> str:
    """Make a text safe for a file name: "sample 3" gives "sample-3"."""
    return "-".join(re.findall(r"\w+", text, re.ASCII))


def _ending(golden: Golden, new: Any) -> str:
    """Return the extension under which to save the new sample without loss: .npy if the reference is an array file,
    and otherwise .mp4 for a clip or .png for an image."""
    if golden.files and holds_array(golden.files[0]):
        return ARRAY
    return measure_clip(new, lambda frames, _: ".mp4" if len(frames) > 1 else ".png")


def _claim(files: tuple[Path, ...]) -> bool:
    """Create all these files, empty, and return True. If one of them exists, leave none behind and return False.

    Creating the files, instead of only testing whether they exist, keeps two processes from choosing the same name.
    """
    for index, file in enumerate(files):
        try:
            file.touch(exist_ok=False)
        except FileExistsError:
            for claimed in files[:index]:
                claimed.unlink()
            return False
    return True


def _write_and_report(what: str, path: Path, kind: str, write: Callable[[Path], None]) -> str:
    """Write a file with `write`, and return a line with its path, or with the reason why it was not written.

    `what` names the file in that line. `kind` is the marker by which pdmd later recognises the file as its own.
    """
    try:
        with keeping_earlier(path, kind) as file:
            write(file)
    except UserError as error:
        return f"no {what}: {error}"
    return f"{what}: {path}"
