"""The steps of `pdmd.assert_same_sample`, with which a user's test checks that a model still makes the same samples.

If a pair differs, the new sample and a picture of the difference are saved for the user to look at. With
PDMD_UPDATE_REFERENCES=1, the new sample replaces the reference instead.
"""

from __future__ import annotations

import os
import warnings
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.arguments import as_path

from ..artefacts.faults import FAULTS, MISSING
from ..artefacts.same_sample import CERTAIN, Damage
from ..metrics.quality.to_base import MAX_PSNR, PSNR, SSIM
from .batches import Golden, goldens_of, is_folder, is_missing
from .check import CheckedPair, Pair, Rule, check_pair
from .failures import FailureFiles
from .references import UPDATE, may_update, update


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
    if golden.files and golden.new is None:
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
