"""A folder of samples, ready to be measured. Its generation.json says what made them."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, TypeVar

import numpy as np

from pdmd.domains import Reader, domain_of
from pdmd.errors import UserError
from pdmd.io.checksums import digest
from pdmd.io.files import parse_json
from pdmd.media import Clip, Size, path_inside, read_through

from ..suites import NO_PROMPTS
from .frame_format import size_in_words
from .manifest import Sample, read_manifest
from .speed import Speed

T = TypeVar("T")


def read_record(folder: Path) -> dict[str, Any] | None:
    """The folder's generation.json, None if there is none, or if it is another tool's. Raises UserError if it is
    damaged."""
    path = folder / "generation.json"
    if not path.is_file():
        return None
    try:
        content = parse_json(path.read_bytes())
        is_another_tools = content and "suite" not in content and not isinstance(content.get("model"), dict)
        if is_another_tools:
            return None
        _assert_layout(content)
    except (OSError, ValueError, KeyError, TypeError, AttributeError, AssertionError):
        raise UserError(f"{path} is damaged; delete it, or generate the samples again") from None
    return dict(content)


def _assert_layout(record: Any) -> None:
    """Check the types of the record's parts that pdmd reads. Any error here means that the record is damaged."""
    suite, prompts, media = (record.get(name, {}) for name in ("suite", "prompts", "media"))
    assert all(isinstance(part, dict) for part in (record["model"], suite, prompts, media))
    assert isinstance(suite.get("seeds", []), list)
    assert isinstance(prompts.get("n", 0), int)
    assert all(isinstance(row["image"], str) for row in record.get("first_frames", {}).get("of", {}).values())


@dataclass(frozen=True)
class SampleFolder:
    """A folder of samples, ready to be measured by a suite.

    `name` is what reports call it, and `domain` says whose prompts it shows. `prompts` is the expected number of
    prompts, and `seeds` the number of samples that each prompt needs (0 if any number will do). With `clips`, the
    diversity suite gets clips instead of images. `record` says how the samples were made and becomes the result's
    `generation`. By file name, `refused` says why a sample counts as missing, and `left_out` why a file is not a
    sample. `lacking` says which prompts have no sample. `speed` is the model's speed, if it was timed during
    generation. `sizes` has the size at which to measure a file, if that is not the file's own. `inputs` has the
    image that the model was given, by prompt id.
    """

    path: Path
    suite: str
    name: str
    domain: str
    samples: Sequence[Sample]
    prompts: int = 0
    seeds: int = 0
    clips: bool = False
    record: Mapping[str, Any] = field(default_factory=dict)
    refused: Mapping[str, str] = field(default_factory=dict)
    left_out: Mapping[str, str] = field(default_factory=dict)
    lacking: str = ""
    speed: Speed | None = None
    sizes: Mapping[str, Size] = field(default_factory=dict)
    inputs: Mapping[str, Path] = field(default_factory=dict)

    @property
    def reader(self) -> Reader | None:
        """The reader of the test world that the samples show; None for other samples."""
        return domain_of(self.domain).reader

    @property
    def has_seeds(self) -> bool:
        """Whether a prompt has several samples."""
        return self.seeds > 1 or len({sample.id for sample in self.samples}) < len(self.samples)

    def with_samples(self, samples: Sequence[Sample], readings: Sequence[str]) -> SampleFolder:
        """A copy with another table of samples. `readings` are the assumptions about file names behind that table."""
        prompts = len({sample.id for sample in samples}) if self.domain == NO_PROMPTS else self.prompts
        return replace(self, samples=samples, prompts=prompts, record=self._record_with(paired=[*readings]))

    def downscaled(self, sizes: Mapping[str, Size]) -> SampleFolder:
        """A copy whose files are measured at these sizes, which the result records too."""
        names = sorted(set(map(size_in_words, sizes.values())))
        return replace(self, sizes=sizes, record=self._record_with(downscaled_to=names))

    def named(self, name: str) -> SampleFolder:
        """A copy under another name, which the result records too."""
        return replace(self, name=name, record=self._record_with(name=name))

    def _record_with(self, **facts: Any) -> dict[str, Any]:
        """The record with further facts about the model."""
        return {**self.record, "model": {**self.record["model"], **facts}}

    def first_frame(self, sample: Sample) -> str:
        """The description of the first frame that a clip starts from; empty if it has none."""
        row = self.record.get("first_frames", {}).get("of", {}).get(sample.id, {})
        return str(row.get("image", ""))

    def file_of(self, sample: Sample) -> Path:
        """A sample's file. Raises UserError if it is refused, lies outside the folder, or was changed."""
        if reason := self.refused.get(sample.file):
            raise UserError(reason)
        path = path_inside(self.path, sample.file)
        if sample.sha256 is not None and path.is_file() and digest(path) != sample.sha256:
            raise UserError(f"{path} is damaged: its sha256 differs from the manifest's")
        return path

    def without_folder(self, error: UserError) -> str:
        """An error's message without the folder's path, since people commit their results."""
        return str(error).replace(f"{self.path}{os.sep}", "")

    def checksum(self, file: str) -> str:
        """The sha256 of a sample's file; empty if it cannot be read."""
        try:
            return digest(path_inside(self.path, file))
        except (OSError, UserError):
            return ""

    def read_through(self, sample: Sample, measure: Callable[[Clip], T], moving: bool = False) -> T:
        """As `pdmd.media.read_through`, for a sample."""
        return read_through(self.file_of(sample), measure, moving, self.sizes.get(sample.file))

    def middle(self, sample: Sample) -> tuple[int, np.ndarray]:
        """How many frames a sample has, and the middle one, uint8 (H, W, 3). Raises UserError if it cannot be read."""
        return self.read_through(sample, lambda clip: (len(clip), clip.pick([len(clip) // 2])[0]))


def read_media(folder: Path, suite: str) -> SampleFolder:
    """A folder that has a manifest. Its generation.json, if there, says the domain and how many samples to expect.

    Raises UserError for a folder without a manifest, and for damaged files.
    """
    samples = read_manifest(folder / "manifest.jsonl")
    record = read_record(folder) or {"model": {"name": folder.name, "kind": "media", "path": str(folder)}}
    return SampleFolder(
        path=folder,
        suite=suite,
        name=str(record["model"].get("name", folder.name)),
        domain=str(record["model"].get("domain", "open")),
        samples=samples,
        prompts=max(record.get("prompts", {}).get("n", 0), len({sample.id for sample in samples})),
        seeds=len(record.get("suite", {}).get("seeds", [])),
        clips=record.get("media", {}).get("frames", 1) is None,
        record=record,
    )
