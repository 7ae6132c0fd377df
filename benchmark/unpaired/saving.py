"""Saves the measurements of a model without prompts as an ordinary result, so that `pdmd compare`, `pdmd report` and
`pdmd history` work on it.

An ordinary result has a value of each metric for each prompt, and comparisons need these values for their intervals.
But the metrics here belong to a whole set. So the samples are dealt out to GROUPS groups, which take the place of
prompts. Each group gets a jackknife "pseudo-value" of the metric, which comes from measuring the set without that
group. The mean of the pseudo-values is the metric's value.

items.csv has a row for each sample, and prompts.csv has a row for each group.
"""

import re
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import UserError
from pdmd.io.console.terminal import log
from pdmd.io.csv_file import spreadsheet_text
from pdmd.io.files import lock_folder, readable_name, write_text
from pdmd.io.markers import SAMPLE, add_marker, ownership_of
from pdmd.io.outputs import EARLIER
from pdmd.media import read_video, write_png

from ..generating.earlier import FILES, make_room_for_result, set_aside
from ..metric_record import measured_record
from ..metrics.sets.jackknife import GROUPS, Estimate
from ..metrics.table import spec
from ..report import write_report
from ..results import provenance, schema
from ..results.saved import ITEM_COLUMNS
from ..results.schema import Metric, Result
from ..results.seal import checksums_in, with_sealed_files
from ..running.request import suite_in
from ..samples.manifest import MANIFEST
from ..stats import LEVEL, Interval

IMAGE_FILE = "media/{}.png"  # by seed


@dataclass(frozen=True)
class GroupedMetric:
    """A metric of a whole set, with its `pseudo_values` (GROUPS,). Two results can be compared only if their
    `estimator` is the same, so it has to name everything that the value depends on, except for the model."""

    estimate: Estimate
    pseudo_values: np.ndarray
    estimator: str


@dataclass(frozen=True)
class MeasuredSet:
    """One model's measured samples, ready to be saved.

    seeds       the seed of each sample
    images      the first samples, each uint8 (H, W, 3); empty if the samples are not images
    columns     further columns of items.csv, with a value for each sample
    provenance  entries to add to the provenance that every result records
    """

    suite: str
    name: str
    identity: Mapping[str, Any]
    seeds: range
    metrics: Mapping[str, GroupedMetric]
    images: Sequence[np.ndarray] = ()
    columns: Mapping[str, Sequence[object]] = field(default_factory=dict)
    provenance: Mapping[str, Any] = field(default_factory=dict)


def save(measured: MeasuredSet, folder: Path) -> None:
    """Write the result with its reports into a folder. If another process works there, wait for it.

    If the folder has different images for the same seeds, its old result first moves into its subfolder earlier/.
    """
    with lock_folder(folder, log):
        make_room_for_result(folder)
        if _has_other_images(folder, measured):
            _remove_earlier_copy(folder)
            set_aside(folder, FILES, "samples", "other samples")
        files = _write_images(measured, folder)
        write_text(folder / "items.csv", _items_csv(measured, files))
        write_text(folder / "prompts.csv", _groups_csv(measured.metrics))
        saved = with_sealed_files(_as_result(measured), checksums_in(folder))
        write_report(saved, folder)
        schema.save(saved, folder / "result.json")


def result_folders(names: Sequence[str], out: Path, suite: str) -> list[Path]:
    """Return a separate folder in `out` for each model. Models with the same name get NAME, NAME-2 and so on. Raises
    UserError if a folder holds the result of another suite."""
    folders: list[Path] = []
    for name in names:
        stem = re.sub(r"[/\\:]+", "-", readable_name(name)).strip(".-") or "model"
        folder = out / stem
        number = 1
        while folder in folders:
            number += 1
            folder = out / f"{stem}-{number}"
        other_suite = suite_in(folder)
        if other_suite not in (None, suite):
            raise UserError(f"{folder} holds a result of suite {other_suite!r}; give another --out")
        folders.append(folder)
    return folders


def _as_result(measured: MeasuredSet) -> Result:
    """Return the content of result.json, in which the groups count as the prompts."""
    metrics, records = [], {}
    for name, grouped in measured.metrics.items():
        estimate = grouped.estimate
        unit, direction = spec(name).unit, spec(name).direction
        interval = Interval(estimate.low, estimate.high, LEVEL, "jackknife")
        metrics.append(Metric(name, estimate.value, unit, direction, GROUPS, 0, interval, grouped.estimator, False))
        records[name] = measured_record(name, spec(name), grouped.estimator, measured.provenance).as_json()
    return Result(
        schema_version=schema.SCHEMA_VERSION,
        suite=measured.suite,
        model=measured.name,
        generation={"model": {**measured.identity, "name": measured.name}},
        provenance=provenance.record() | dict(measured.provenance) | {schema.RECORDS: records},
        expected=GROUPS,
        metrics=tuple(metrics),
        missing=(),
        problems={},
    )


def _group_id(index: int) -> str:
    """Return the id of the group that has the sample at this position in the set, such as "group-01" for 0."""
    return f"group-{index % GROUPS + 1:02}"


def _has_other_images(folder: Path, measured: MeasuredSet) -> bool:
    """Return whether writing the set's images would overwrite different images."""
    for seed, image in zip(measured.seeds, measured.images, strict=False):
        file = folder / IMAGE_FILE.format(seed)
        try:
            if file.exists() and not np.array_equal(read_video(file).frames[0], image):
                return True
        except UserError:  # whatever it is, it is not this image
            return True
    return False


def _remove_earlier_copy(folder: Path) -> None:
    """Delete the sets of images that were moved into earlier/ before, since they only illustrate a result. A set is
    kept if it has a file that the user has edited or added."""
    for place in (folder / EARLIER).glob("samples*"):
        # "Own" files are those that pdmd has written. It marks its images as a SAMPLE.
        has_only_own_images = {ownership_of(file).kind for file in place.glob("media/*")} == {SAMPLE}
        has_only_own_files = all(
            any(map(file.match, FILES)) and not ownership_of(file).is_edited for file in place.iterdir()
        )
        if has_only_own_images and has_only_own_files:
            shutil.rmtree(place)


def _write_images(measured: MeasuredSet, folder: Path) -> list[str]:
    """Write the images, and return their paths in the folder."""
    files = []
    for seed, image in zip(measured.seeds, measured.images, strict=False):
        files.append(IMAGE_FILE.format(seed))
        write_png(folder / files[-1], image)
        add_marker(folder / files[-1], SAMPLE)
    return files


def _items_csv(measured: MeasuredSet, files: Sequence[str]) -> str:
    """Return the text of items.csv, with a row for each sample. Only the first samples have `files`."""
    height, width = measured.images[0].shape[:2] if len(measured.images) else ("", "")
    rows: list[list[object]] = [[*ITEM_COLUMNS, "why", *measured.columns]]
    for index, seed in enumerate(measured.seeds):
        file = files[index] if index < len(files) else ""
        extra_cells = [column[index] for column in measured.columns.values()]
        # A sample has no prompt, one frame and no frame rate.
        rows.append([_group_id(index), seed, "", file, 1, height, width, "", MANIFEST, *extra_cells])
    return spreadsheet_text(rows)


def _groups_csv(metrics: Mapping[str, GroupedMetric]) -> str:
    """Return the text of prompts.csv, with each metric's pseudo-value for each group."""
    rows: list[list[object]] = [["id", *metrics]]
    for group in range(GROUPS):
        rows.append([_group_id(group), *(float(metric.pseudo_values[group]) for metric in metrics.values())])
    return spreadsheet_text(rows)
