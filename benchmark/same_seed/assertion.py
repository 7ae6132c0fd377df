"""The steps of `pdmd.assert_same_sample`, with which a user's test checks that a model still makes the same samples:

    pdmd.assert_same_sample(pipe("a fox", generator=seeded), "references/fox.png")

If a sample differs from its reference, it is saved for the user to look at, with a picture of the difference. With
PDMD_UPDATE_REFERENCES=1, it replaces the reference instead.

A `Golden` is one stored reference: its `files`, the `new` sample, and the `pairs` to check. A batch has a Golden for
each sample, unless all its references are in one .npy. A checked pair has failed if it has any `damage`.
"""

import os
import re
import tempfile
import warnings
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import count
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.arguments import as_path
from pdmd.io.markers import REPORT, SAMPLE
from pdmd.io.outputs import keeping_earlier
from pdmd.media import write_png
from pdmd.media.array_file import ARRAY, holds_array

from ..artefacts.faults import FAULTS, MISSING
from ..artefacts.same_sample import CERTAIN, Damage
from ..metrics.quality.to_base import MAX_PSNR, PSNR, SSIM
from ..scoring.python_inputs import measure_clip
from .batches import Golden, goldens_of, is_folder, is_missing
from .check import CheckedPair, Pair, Rule, check_pair
from .pictures import sheet
from .references import UPDATE, frame_rate, may_update, save, update


def failure_of(new: Any, reference: Any, rule: Rule, picture: Any = None, batch: bool | None = None) -> str:
    """Check the new samples, and return the message for a failed assertion; empty if all is well.

    The message says what is wrong, and where the files of the failure are. The arguments other than `rule` are those of
    `assert_same_sample`.

    Raises UserError or ValueError if a sample cannot be read. Raises UserError if a reference cannot be written, or if
    a reference is missing and nothing else has failed.
    """
    is_updating = may_update()
    goldens = goldens_of(new, reference, batch, allows_length="length" in rule.allow)
    failure_files = _failure_files(picture, goldens)
    failed_by_golden = [_failed_pairs(golden, rule) for golden in goldens]

    failures = []
    missing = []
    for golden, failed in zip(goldens, failed_by_golden, strict=True):
        reference_exists = bool(golden.pairs)
        if reference_exists and not failed:
            continue
        can_be_written = golden.files and golden.new is not None
        if is_updating and can_be_written:
            update(golden, rule)
            _announce(golden, failed)
        elif failed:
            failures += [_report(golden, checked, failure_files) for checked in failed]
        else:
            missing.append(_report_missing(golden, failure_files))

    if missing and not failures:
        count = f" ({len(missing)} references are missing)" if len(missing) > 1 else ""
        raise UserError(missing[0] + count)
    return "\n\n".join(failures + missing)


def rule_of(
    tolerance: float = 1.0, allow: Sequence[str] = (), min_psnr: float | None = None, min_ssim: float | None = None
) -> Rule:
    """Return the rule for the assertion's arguments. Raises UserError for a value that is out of range."""
    limits = {}
    for metric, limit, highest in (PSNR, min_psnr, MAX_PSNR), (SSIM, min_ssim, 1):
        if limit is None:
            continue
        if not 0 <= limit <= highest:
            raise UserError(f"min_{metric} = {limit:g} is out of range; give a number from 0 to {highest:g}")
        limits[metric] = limit
    return Rule(tolerance, allow, has_metrics=bool(limits), limits=limits)


def _failure_files(picture: Any, goldens: Sequence[Golden]) -> FailureFiles:
    """Return where the files of a failure go. `picture` is the user's path of a file or a folder, or None.

    Raises UserError if the picture would overwrite one of the samples.
    """
    if picture is None:
        return FailureFiles()
    path = as_path("picture", picture)
    for golden in goldens:
        for sample in *golden.files, golden.new:
            if isinstance(sample, Path) and os.path.realpath(sample) == os.path.realpath(path):
                raise UserError(f"picture is {path}, which is one of the samples; name another place")
    if is_folder(path) or os.fsdecode(picture).endswith(("/", os.sep)):
        return FailureFiles(folder=path)
    return FailureFiles(picture=path)


def _failed_pairs(golden: Golden, rule: Rule) -> list[CheckedPair]:
    checked_pairs = [_checked(pair, rule) for pair in golden.pairs]
    return [checked for checked in checked_pairs if checked.damage]


def _checked(pair: Pair, rule: Rule) -> CheckedPair:
    """Check a pair. A sample of a batch that has no reference fails."""
    if pair.reference is None:
        return CheckedPair(pair, [Damage(FAULTS[MISSING], "the batch has more samples than references", CERTAIN)])
    return check_pair(pair, rule)


def _report(golden: Golden, checked: CheckedPair, files: FailureFiles) -> str:
    """Save the files of a failed pair, and return its message: the verdict first, and the picture's path last."""
    name = checked.pair.name
    lines = [f"{name} of the batch: {checked.line}" if name else checked.line]
    lines.append(f"causes: {', '.join(damage.cause for damage in checked.damage)}")
    if checked.is_redrawn:  # the scene is the same, but some things in it look different
        lines.append(checked.fault.pair_advice)
    if golden.files and golden.new is None:  # the batch has become smaller, so this reference is left over
        lines.append(f"if that is intended, delete {golden.files[0]}")
    elif golden.files:
        lines.append(f"if that is intended, run the test with {UPDATE}=1 to replace {golden.files[0]}")
    return "\n".join([*lines, *files.keep(golden, checked)])


def _report_missing(golden: Golden, files: FailureFiles) -> str:
    """Save the new sample whose reference does not exist, and return a message that says how to write the reference."""
    absent = next(file for file in golden.files if is_missing(file))
    advice = f"run the test with {UPDATE}=1 to write it"
    return "; ".join([f"{absent} does not exist", advice, *files.keep(golden)])


def _announce(golden: Golden, failed: Sequence[CheckedPair]) -> None:
    """Tell the user that a reference was written or replaced.

    This is a warning, because pytest hides what a passing test prints but lists its warnings. The user's filters are
    overridden, so that they cannot turn the warning into a failure.
    """
    names = ", ".join(map(str, golden.files))
    message = f"replaced the reference {names} ({failed[0].line})" if failed else f"wrote the reference {names}"
    with warnings.catch_warnings():
        warnings.simplefilter("always")
        warnings.warn(message, stacklevel=4)  # the line of the test


# The files of a failure. By default they are named after the test and the reference, such as test_fox-fox.new.png and
# test_fox-fox.difference.png.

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
