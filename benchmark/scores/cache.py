"""Scores of earlier runs, so that the same files are not measured twice.

A score's file is named by a hash of all that the score depends on: the question (suite, metrics, number of samples a
prompt should have), the bytes of its samples, their prompt, the estimators, and versions that people raise by hand: of
each metric (metric_table.py), and of STATISTICS_VERSION. So a changed word, or another release, measures nothing again.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import UserError
from pdmd.io.checksums import digest, json_sha256, state
from pdmd.io.files import cache_folder, parse_json, read_cached, write_cached
from pdmd.io.progress import Update

from ..media.manifest import Sample
from ..media.sample_folder import Media
from ..metrics.table import spec
from ..results import provenance
from .items import Item, PromptScore
from .workers import TaskProgress, in_parallel

#: Fields of an item that come from its sample, not from measuring.
OF_SAMPLE = ("id", "seed", "prompt", "file", "why", "sha256")
STATISTICS_VERSION = (
    2  # raise it if you change what pdmd sees in a file (pdmd/media/), or the signs of a sample (signs.py)
)
READERS = ("av", "opencv-python-headless")  # packages whose versions may change that
CHECK = "check"  # in a stored score: the checksum of the rest


@dataclass(frozen=True)
class CacheFile:
    """The file for a score, and the states of the measured files when they were hashed."""

    path: Path
    states: Mapping[Path, tuple[int, ...]]


class ScoreCache:
    """Scores by these estimators, a JSON file each. `metrics` are those that are measured, `seeds` the samples that a
    prompt should have if they are measured together."""

    def __init__(self, estimators: Mapping[str, Any], metrics: Sequence[str] = (), seeds: int = 1) -> None:
        versions = {name: spec(name).version for name in metrics}
        readers = [STATISTICS_VERSION, *(provenance.packages()[name] for name in READERS)]
        self.basis = json.dumps([estimators, versions, seeds, readers], sort_keys=True)

    def place(self, media: Media, samples: Sequence[Sample]) -> CacheFile | None:
        """Where the score of these samples together is kept. None if one cannot be read, or may not be."""
        try:
            paths = [media.file_of(sample) for sample in samples]
            states = {path: state(path) for path in paths}
            files = [
                (sample.seed, sample.prompt, media.first_frame(sample), path.suffix, digest(path))
                for sample, path in zip(samples, paths, strict=True)
            ]
        except (OSError, UserError):
            return None
        return self.named([media.suite, media.domain, media.clips, files], states)

    def named(self, facts: Sequence[Any], states: Mapping[Path, tuple[int, ...]]) -> CacheFile:
        """Where the score is kept that depends on these facts."""
        key = json_sha256([self.basis, *facts])
        return CacheFile(cache_folder("scores") / key[:2] / f"{key}.json", states)

    def complete(
        self,
        media: Media,
        groups: Sequence[Sequence[Sample]],
        measure: Callable[[Sequence[Sample], TaskProgress], PromptScore],
        progress: Update,
        workers: int | None = None,
    ) -> list[PromptScore]:
        """The score of each group of samples, in order. Stored scores are read, and `progress` counts them as done. The
        others are measured, several at once. Their scores are stored if all files could be read: then a problem, too,
        is one of their content."""

        def score(i: int, part: TaskProgress) -> PromptScore:
            new = measure(groups[i], part)
            if all(item.frames for item in new.items):
                write(places[i], {**vars(new), "items": [row_of(item) for item in new.items]})
            return new

        places = [self.place(media, samples) for samples in groups]
        scores = {}
        for i, place in enumerate(places):
            stored = read(place)
            if stored:
                scores[i] = _recalled(groups[i], stored)
        absent, known = [i for i in range(len(groups)) if i not in scores], len(scores)
        measured = in_parallel(absent, score, lambda done, total: progress(known + done, known + total), workers)
        scores |= zip(absent, measured, strict=True)
        return [scores[i] for i in range(len(groups))]


def read(place: CacheFile | None) -> dict[str, Any] | None:
    """A stored score; None if there is none, or it is damaged."""
    try:
        row = parse_json(read_cached(place.path)) if place else None
    except (OSError, ValueError):
        return None
    return row if isinstance(row, dict) and row.pop(CHECK, None) == json_sha256(row) else None


def write(place: CacheFile | None, row: Mapping[str, Any]) -> None:
    """Store a score, unless its files changed since they were hashed. If the folder cannot be written, the run goes on
    without."""
    with contextlib.suppress(OSError, UserError):
        if place and all(state(path) == before for path, before in place.states.items()):
            write_cached(place.path, json.dumps({**row, CHECK: json_sha256(row)}))


def row_of(item: Item) -> dict[str, Any]:
    """What was measured of an item, as JSON."""
    row = {key: value for key, value in vars(item).items() if key not in OF_SAMPLE}
    return row | {"vectors": {file: vector.tolist() for file, vector in item.vectors.items()}}


def _recalled(samples: Sequence[Sample], row: Mapping[str, Any]) -> PromptScore:
    """A stored score."""
    items = [Item.of(sample) for sample in samples]
    for item, stored in zip(items, row["items"], strict=True):
        vectors = {file: np.asarray(vector, np.float32) for file, vector in stored["vectors"].items()}
        vars(item).update(stored | {"vectors": vectors})
    return PromptScore(items, row["values"], row["problems"])
