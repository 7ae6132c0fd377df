"""A cache of scores on disk, so that the same files are not measured twice.

Samples are measured in groups: one clip, or all images of a prompt. A group's score is a PromptScore with an Item for
each sample. As JSON, either is called a "row". For each group, score.py takes these steps:

1. `ScoreCache.place` hashes the group's files, which gives the name of its cache file.
2. `ScoreCache.load` reads the score, if that file exists.
3. Otherwise the group is measured, and `ScoreCache.store` writes the file.

The cache key is a hash of everything that a score depends on: the suite, its metrics, the number of samples per prompt,
the samples' bytes and prompt, the estimators, each metric's `version` and STATISTICS_VERSION. These versions are raised
by hand, so a new release of pdmd keeps the cache unless it changes a number.
"""

import contextlib
import json
from collections.abc import Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import UserError
from pdmd.io.checksums import digest, file_state, json_sha256
from pdmd.io.files import cache_folder, parse_json, read_cached, write_cached
from pdmd.io.libraries.installed import OPENCV

from ..results import provenance
from ..samples.manifest import Sample
from ..samples.sample_folder import SampleFolder
from ..upgrade.samples import is_incomplete_score
from .items import Item, NetworkProblem, PromptScore

#: Fields of an item that come from its sample, not from measuring.
SAMPLE_FIELDS = ("id", "seed", "prompt", "file", "why", "sha256")
#: A result records it. Raise it if you change how files are decoded (pdmd/media/), or their statistics (artefacts/).
STATISTICS_VERSION = 5
DECODERS = ("av", OPENCV, "pillow")  # packages whose versions may change the decoded pixels
CHECKSUM_KEY = "check"  # in a cached score: the checksum of the rest
STATISTICS_KEY = "signs"  # in a cached item: its `statistics`

Rows = dict[str, dict[str, Any]]  # scores as JSON, by their cache keys


@dataclass(frozen=True)
class CacheFile:
    """The `path` at which a score is cached.

    A sample's file may change while it is being measured, and its score must then not be cached under the old key. To
    notice that, `states` has each file's state on disk at the time when it was hashed.
    """

    path: Path
    states: Mapping[Path, tuple[int, ...]]

    @property
    def key(self) -> str:
        return self.path.stem

    def is_current(self) -> bool:
        """Return whether the measured files are still those that were hashed."""
        try:
            return all(file_state(path) == before for path, before in self.states.items())
        except OSError:
            return False


class ScoreCache:
    """The cached scores that were measured in one particular way, with a JSON file for each group of samples.

    estimators  the provenance of the networks and formulas that measure
    versions    the version of each measured metric, by its name
    seeds       the number of samples that a prompt should have, if its samples are measured together
    in_memory   a dict that is consulted before the files. Every row that is read or cached is added to it. The ranks of
                a distributed run exchange their scores through these dicts, so they need not share a cache folder
    by_path     whether a file's path is part of the key, so that a copy of the file is measured again. A user's metric
                needs this, since it may read what lies beside the file
    """

    def __init__(
        self,
        estimators: Mapping[str, Any],
        versions: Mapping[str, object] | None = None,
        seeds: int = 1,
        in_memory: Rows | None = None,
        by_path: bool = False,
    ) -> None:
        self.in_memory, self.by_path = in_memory, by_path
        reader_versions = [STATISTICS_VERSION, *(provenance.packages()[name] for name in DECODERS)]
        # The part of the key that all scores of this cache share.
        self.basis = json.dumps([estimators, versions or {}, seeds, reader_versions], sort_keys=True)

    def place(self, folder: SampleFolder, samples: Sequence[Sample]) -> CacheFile | None:
        """Hash a group's files, and return the cache file for its score; None if a file cannot or may not be read."""
        try:
            paths = [folder.file_of(sample) for sample in samples]
            states = {path: file_state(path) for path in paths}
            files = [
                (sample.seed, sample.prompt, folder.first_frame(sample), path.suffix, digest(path))
                for sample, path in zip(samples, paths, strict=True)
            ]
        except OSError, UserError:
            return None
        # `folder.sizes` has the files that are measured at another size than their own, as with --downscale.
        sizes = [(sample.seed, folder.sizes[sample.file]) for sample in samples if sample.file in folder.sizes]
        full_paths = [str(path.resolve()) for path in paths] if self.by_path else []
        return self.named([folder.suite, folder.domain, folder.clips, files, *sizes, *full_paths], states)

    def named(self, facts: Sequence[Any], states: Mapping[Path, tuple[int, ...]]) -> CacheFile:
        """Return the cache file for a score that depends on these `facts`, which may be any JSON values."""
        key = json_sha256([self.basis, *facts])
        return CacheFile(cache_folder("scores") / key[:2] / f"{key}.json", states)

    def load(
        self, cache_files: Sequence[CacheFile | None], groups: Sequence[Sequence[Sample]]
    ) -> dict[int, PromptScore]:
        """Return the scores of the groups that are cached, by the index of the group. Each group has a cache file."""
        scores = {}
        for index, cache_file in enumerate(cache_files):
            row = self._read(cache_file)
            if row and not is_incomplete_score(row):
                scores[index] = _restored(groups[index], row)
        return scores

    def store(self, cache_file: CacheFile | None, score: PromptScore) -> None:
        """Cache a group's score in its file and in `in_memory`, unless measuring it again might give another score."""
        if not _can_be_cached(score):
            return
        row = {**vars(score), "items": [row_of(item) for item in score.items]}
        write(cache_file, row)
        if self.in_memory is not None and cache_file and cache_file.is_current():
            self.in_memory[cache_file.key] = json.loads(json.dumps(row))  # as it would be read back from the file

    def _read(self, cache_file: CacheFile | None) -> dict[str, Any] | None:
        """Return a cached row from `in_memory`, or else from its file; None if there is no such row."""
        if cache_file is None or self.in_memory is None:
            return read(cache_file)
        if cache_file.key not in self.in_memory:
            row = read(cache_file)
            if row:
                self.in_memory[cache_file.key] = row
        # Return a copy. The restored score will use the row's dicts, and later steps of scoring add entries to them.
        return deepcopy(self.in_memory.get(cache_file.key))


def _can_be_cached(score: PromptScore) -> bool:
    """Return whether all files of a score could be read, and no network has failed on them.

    Any problem that the score reports then lies in the files' content, and would occur again.
    """
    if not all(item.frames for item in score.items):
        return False
    problems = list(score.problems.values())
    for item in score.items:
        problems += item.problems.values()
    return not any(isinstance(problem, NetworkProblem) for problem in problems)


def read(cache_file: CacheFile | None) -> dict[str, Any] | None:
    """Return a cached score as JSON; None if there is no such score, or if its file is damaged."""
    if cache_file is None:
        return None
    try:
        row = parse_json(read_cached(cache_file.path))
    except OSError, ValueError:
        return None
    if not isinstance(row, dict):
        return None
    checksum = row.pop(CHECKSUM_KEY, None)
    return row if checksum == json_sha256(row) else None


def write(cache_file: CacheFile | None, row: Mapping[str, Any]) -> None:
    """Cache a score, unless its files have changed since they were hashed. Errors while writing are ignored."""
    with contextlib.suppress(OSError, UserError):
        if cache_file and cache_file.is_current():
            write_cached(cache_file.path, json.dumps({**row, CHECKSUM_KEY: json_sha256(row)}))


def row_of(item: Item) -> dict[str, Any]:
    row = {key: value for key, value in vars(item).items() if key not in SAMPLE_FIELDS}
    row[STATISTICS_KEY] = row.pop("statistics")
    return row | {"vectors": {file: vector.tolist() for file, vector in item.vectors.items()}}


def _restored(samples: Sequence[Sample], row: Mapping[str, Any]) -> PromptScore:
    items = [Item.of(sample) for sample in samples]
    for item, stored in zip(items, row["items"], strict=True):
        vectors = {file: np.asarray(vector, np.float32) for file, vector in stored["vectors"].items()}
        fields = stored | {"vectors": vectors}
        fields["statistics"] = fields.pop(STATISTICS_KEY)
        vars(item).update(fields)
    return PromptScore(items, row["values"], row["problems"])
