"""Replaces the marks on blank frames in a result that RAFT measured with version 0.16.0 or earlier.

Those versions also marked ordinary tracking shots as blank (scoring/blank_frames.py). Against such a base, a student
that is measured today would seem to gain motion. So a comparison never uses those marks. For each marked clip, it takes
the first of these that is possible:

1. the other side's values, if that side has the same file and was measured today;
2. a new measurement, if the other side was measured today, and the clip and RAFT's weights are here;
3. RAFT's uncorrected values, as for a result from before the marks. The verdict then gets a caveat. If today's
   rule has marked the clip's partner too, as it does at a cut, the earlier marks still count for the same share.

Those versions also missed some cuts, so a clip with a cut is treated in the same way. Other clips are not measured
again, and the stored result does not change.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from functools import partial
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, out_of_memory
from pdmd.io.checksums import digest, file_state
from pdmd.io.console.terminal import log
from pdmd.media import Clip, read_through

from ... import features
from ...artefacts.detectors import ItemRow
from ...features.estimators import LACK_OF_MEMORY, FlowEstimator, with_size
from ...features.weights import can_run
from ...metrics.motion import subject_motion
from ...metrics.table import SUBJECT_MOTION, spec
from ...results.saved import Key, SavedResult, key_of
from ...results.stored_user_metrics import user_metrics_of
from ...results.values import GUARD_KEY, WITHOUT_BLANK, has_earlier_marks, without_blank_frames, without_earlier_marks
from ...results.versions import built_in_version, subject_motion_in_version_1
from ...samples.frame_format import format_of, size_of
from ...score import score_flow
from ...scoring import cache
from ...scoring.blank_frames import GUARD_VERSION
from ...scoring.items import Item
from ...scoring.raft_time import raft_flops, raft_time
from ...scoring.scorer import ActiveMetric
from .aligned_results import AlignedResults, UncorrectedClips
from .estimators import weights_of

#: The metrics that the marks affect.
METRICS = *WITHOUT_BLANK, SUBJECT_MOTION
#: A clip's numbers, by their columns in items.csv.
Measured = Mapping[str, Any]


@dataclass(frozen=True)
class NetworkOptions:
    """The command's --weights and --device, and the networks that its --without and --flow waive. Without a file for
    RAFT, its weights are looked for in the cache."""

    weights: Mapping[str, Path] = field(default_factory=dict)
    device: str = "cpu"
    waived: frozenset[str] = frozenset()


NO_OPTIONS = NetworkOptions()


def with_current_marks(results: AlignedResults, options: NetworkOptions) -> AlignedResults:
    """Return the results without any marks of an earlier version. Usually there are none, and nothing changes."""
    if not (has_earlier_marks(results.base) or has_earlier_marks(results.student)):
        return results
    base, in_base = _with_current_marks(results.base, results.student, options)
    student, in_student = _with_current_marks(results.student, results.base, options)
    return replace(results, base=base, student=student, uncorrected=(in_base, in_student))


def _with_current_marks(
    saved: SavedResult, other: SavedResult, options: NetworkOptions
) -> tuple[SavedResult, UncorrectedClips]:
    """Return one side without its earlier marks, and the clips that could not get today's marks instead."""
    unmarked, marked_keys = without_earlier_marks(saved)
    is_other_current = not has_earlier_marks(other)
    with_cuts: set[Key] = set()
    if is_other_current and has_earlier_marks(saved):
        with_cuts = {key_of(row) for row in saved.items if float(row.get("cuts") or 0) > 0}
    marked_keys |= with_cuts
    marked = [row for row in saved.items if key_of(row) in marked_keys]
    measured: dict[Key, Measured] = {}
    reason = ""
    if marked and is_other_current:  # two earlier results are compared at once, without running RAFT
        measured = _values_of_same_files(marked, other)
        remaining = [row for row in marked if key_of(row) not in measured]
        measured_again, reason = _measure_again(remaining, saved, options)
        measured |= measured_again

    user_metrics = user_metrics_of(saved.result)
    has_version_1 = built_in_version(saved.result, SUBJECT_MOTION) == "1"
    partners = {key_of(row): row for row in other.items} if is_other_current else {}
    items = []
    for row, stored_row in zip(unmarked.items, saved.items, strict=True):
        key = key_of(row)
        if key in measured:
            row = _updated(row, measured[key], user_metrics, has_version_1)
        elif key in marked_keys and key in partners:
            row = {**row, **_marks_shared_with(partners[key], stored_row, key in with_cuts)}
        items.append(row)
    current = replace(saved, items=items, stored=saved.stored or saved)
    return current, UncorrectedClips(marked_keys - measured.keys(), reason, is_other_current)


def _marks_shared_with(partner: ItemRow, row: ItemRow, has_cut: bool) -> dict[str, str]:
    """Return the corrected columns of an earlier result's clip, if today's rule has marked its `partner`.

    Suppose that both clips have a cut. With all of its flow counted, the earlier clip would seem to move far more. So
    it loses the share that its partner has lost. Without a cut, it loses no more than its own earlier marks took,
    because the partner may simply be blank.
    """
    cells = {}
    for metric, column in WITHOUT_BLANK.items():
        of_partner = without_blank_frames(partner, metric)
        if of_partner is None or not row.get(metric):
            continue
        with_same_share = float(row[metric]) * of_partner / float(partner[metric])
        with_earlier_marks = float(row.get(column) or row[metric])
        cells[column] = str(with_same_share if has_cut else max(with_same_share, with_earlier_marks))
    return cells


def _values_of_same_files(rows: Sequence[ItemRow], other: SavedResult) -> dict[Key, Measured]:
    """Return the other side's row for each of the `rows` whose file it has measured too, at the same size."""
    other_rows = {}
    for row in other.built_in_rows:
        if row.get("sha256") and all(row.get(column) for column in WITHOUT_BLANK.values()):
            other_rows[row["sha256"], format_of(row)] = row
    measured: dict[Key, Measured] = {}
    for row in rows:
        if other_row := other_rows.get((row.get("sha256", ""), format_of(row))):
            measured[key_of(row)] = other_row
    return measured


def _updated(row: ItemRow, measured: Measured, user_metrics: Mapping[str, object], has_version_1: bool) -> ItemRow:
    """Return a row of items.csv with today's values in the columns that depend on the marks.

    If its result `has_version_1` of the subject's motion, it gets the values of that version.
    """
    updated = dict(row)
    for metric, column in WITHOUT_BLANK.items():
        if row.get(metric) and measured.get(metric):
            # Another device rounds differently, which must not look like a mark. So the stored value keeps the share
            # that the new measurement keeps.
            whole, without_blank = float(measured[metric]), float(measured[column])
            updated[column] = str(float(row[metric]) * without_blank / whole) if whole else row[metric]
    of_subject = {**measured, **subject_motion_in_version_1(measured, SUBJECT_MOTION)} if has_version_1 else measured
    for column in SUBJECT_MOTION, *subject_motion.COLUMNS:
        if row.get(column) and column in of_subject and column not in user_metrics:
            updated[column] = str(of_subject[column])
    return updated


# Measuring clips again


def _measure_again(
    rows: Sequence[ItemRow], saved: SavedResult, options: NetworkOptions
) -> tuple[dict[Key, Measured], str]:
    """Return the values of those `rows` whose clips can be measured again, and the reason why the others cannot."""
    weights = weights_of(saved.result.measured.estimators.get("flow", {}))
    versions = {metric: spec(metric).version for metric in METRICS}
    scores = cache.ScoreCache({"raft": weights, GUARD_KEY: GUARD_VERSION}, versions)
    measured: dict[Key, Measured] = {}
    uncached: list[_Clip] = []
    reasons: list[str] = []
    for row in rows:
        try:
            clip = _find_clip(row, saved, scores)
        except UserError as error:
            reasons.append(str(error))
            continue
        if cached := cache.read(clip.cache_file):
            measured[key_of(row)] = cached
        else:
            uncached.append(clip)

    try:
        if uncached:
            raft = _load_raft(weights, options)
            _announce(uncached, saved, options.device)
            for clip in uncached:
                values = read_through(clip.file, partial(_measure, raft), moving=True, size=size_of(clip.row))
                cache.write(clip.cache_file, values)
                measured[key_of(clip.row)] = values
    except (OSError, UserError) as error:
        reasons.append(str(error))
    except Exception as error:
        if not out_of_memory(error):
            raise
        reasons.append(f"{options.device} {LACK_OF_MEMORY} for RAFT")
    return measured, reasons[0] if reasons else ""


@dataclass(frozen=True)
class _Clip:
    row: ItemRow
    file: Path
    cache_file: cache.CacheFile


def _find_clip(row: ItemRow, saved: SavedResult, scores: cache.ScoreCache) -> _Clip:
    """Return a row's clip. Raises UserError if its file is gone, or has changed since it was measured."""
    try:
        file = saved.file_of(row)
        return _Clip(row, file, scores.named([digest(file), size_of(row)], {file: file_state(file)}))
    except FileNotFoundError:
        raise UserError("its clips are gone") from None
    except OSError as error:
        raise UserError(str(error)) from error


def _load_raft(weights: str | None, options: NetworkOptions) -> FlowEstimator:
    """Return RAFT with these `weights`, as `weights_of` identifies them. Raises UserError if they are not here."""
    if not can_run():
        raise UserError("torch is not installed")
    from pdmd.teachers.interface import check_device  # slow to import, and a comparison usually does not need it

    check_device(options.device)
    raft = features.load("raft", options.weights, options.device)
    if raft is None or weights_of(raft.provenance()) != weights:
        raise UserError("its weights of RAFT are not here")
    return raft


def _announce(clips: Sequence[_Clip], saved: SavedResult, device: str) -> None:
    flops = 0.0
    for clip in clips:
        width, height = size_of(clip.row)
        fps = Fraction(clip.row["fps"]) if clip.row["fps"] else None
        flops += raft_flops(int(clip.row["frames"]), height, width, fps)
    why = f"an earlier pdmd took fast shots for blank frames, so {len(clips)} of the clips of {saved.path.parent}"
    log(f"{why} are measured again. {raft_time(flops, device)}".strip())


def _measure(raft: FlowEstimator, video: Clip) -> Measured:
    """Return a clip's values of METRICS, with their further columns. Raises UserError if RAFT fails on the clip."""
    height, width, frames = with_size(video)
    clip = Item("", 0, "", "", frames=len(video), height=height, width=width)
    metrics = [ActiveMetric(name, spec(name), raft, position) for position, name in enumerate(METRICS)]
    score_flow(clip, video, frames, raft, metrics)
    if not clip.values:
        raise UserError(next(iter(clip.problems.values())))
    return clip.facts | clip.values
