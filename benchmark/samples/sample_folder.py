"""Defines SampleFolder, the input of scoring: a folder of images or clips that are matched to their prompts.

`read_media` opens a folder that pdmd has just generated. A folder that the user names goes through matching/prompts.py.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.domains import Reader, domain_of
from pdmd.errors import UserError
from pdmd.io.checksums import digest
from pdmd.io.files import parse_json
from pdmd.media import Clip, Size, path_inside, read_through

from ..suites import NO_PROMPTS
from .frame_format import size_in_words
from .inventory import Inventory
from .manifest import MANIFEST_FILE, Sample, read_manifest
from .record import GenerationRecord
from .seed_groups import in_groups
from .speed import Speed


def read_record(folder: Path) -> dict[str, Any] | None:
    """Return the content of a folder's generation.json, or None if that file is missing or another tool wrote it.

    Raises UserError if the file is damaged.
    """
    path = folder / "generation.json"
    if not path.is_file():
        return None
    try:
        content = parse_json(path.read_bytes())
        # pdmd's own record has a suite, and describes its model in a dict.
        is_another_tools = content and "suite" not in content and not isinstance(content.get("model"), dict)
        if is_another_tools:
            return None
        _assert_layout(content)
    except OSError, ValueError, KeyError, TypeError, AttributeError, AssertionError:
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

    name      what reports call the folder
    domain    whose prompts the samples show: "open" for real models, a test world such as "sprites", or NO_PROMPTS
    prompts   the expected number of prompts
    seeds     the number of samples that each prompt needs; 0 if any number will do
    clips     whether the diversity suite gets clips instead of images
    record    how the samples were made. It becomes the result's `generation`, and `made` has it as typed fields
    refused   files that are among the `samples`, but must not be measured and so count as missing: name -> reason
    left_out  the files that are not among the `samples`, as the result lists them: name -> reason
    lacking   says in words which prompts have no sample; empty if all have one
    speed     the model's speed, if it was timed while it generated the samples
    sizes     the size at which to measure a file, by file name, if that differs from the file's size
    inputs    the image that the model was given, by prompt id
    inventory what each file in the folder is; None for samples that pdmd has just made or measured before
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
    inventory: Inventory | None = None

    @property
    def made(self) -> GenerationRecord:
        return GenerationRecord.read(self.record)

    @property
    def reader(self) -> Reader | None:
        """Return the reader, which recognises what a test world's samples show. Other samples have none."""
        return domain_of(self.domain).reader

    @property
    def group_seeds(self) -> int:
        """Return how many samples each group of a prompt's images needs at least (seed_groups.py)."""
        return len(in_groups(range(self.seeds))[0])

    @property
    def has_seeds(self) -> bool:
        """Return whether some prompt has, or should have, several samples."""
        prompt_ids = {sample.id for sample in self.samples}
        return self.seeds > 1 or len(prompt_ids) < len(self.samples)

    def with_samples(self, samples: Sequence[Sample], readings: Sequence[str]) -> SampleFolder:
        """Return a copy with these `samples`, which got new ids and seeds when they were paired with another folder's.

        `readings` are sentences that say how the pairing has interpreted the file names. They go into the record.
        """
        # Without known prompts, the new ids decide how many prompts there are.
        prompts = len({sample.id for sample in samples}) if self.domain == NO_PROMPTS else self.prompts
        return replace(self, samples=samples, prompts=prompts, record=self._record_with(paired=[*readings]))

    def downscaled(self, sizes: Mapping[str, Size]) -> SampleFolder:
        """Return a copy whose files are measured at these sizes. The sizes go into the record too."""
        names = sorted(set(map(size_in_words, sizes.values())))
        return replace(self, sizes=sizes, record=self._record_with(downscaled_to=names))

    def named(self, name: str) -> SampleFolder:
        """Return a copy under another name. The name goes into the record too."""
        return replace(self, name=name, record=self._record_with(name=name))

    def _record_with(self, **facts: Any) -> dict[str, Any]:
        return {**self.record, "model": {**self.made.model.stored, **facts}}

    def first_frame(self, sample: Sample) -> str:
        """Return the text that describes the first frame from which a clip was generated; empty if there is none."""
        return self.made.first_frames.description(sample.id)

    def file_of(self, sample: Sample) -> Path:
        """Return a sample's path. Raises UserError if the file is refused, lies outside the folder, or was changed."""
        if reason := self.refused.get(sample.file):
            raise UserError(reason)
        path = path_inside(self.path, sample.file)
        if sample.sha256 is not None and path.is_file() and digest(path) != sample.sha256:
            raise UserError(f"{path} is damaged: its sha256 differs from the manifest's")
        return path

    def without_folder(self, error: UserError) -> str:
        """Return an error's message without the folder's path, since people commit their results."""
        return str(error).replace(f"{self.path}{os.sep}", "")

    def checksum(self, file: str) -> str:
        """Return the sha256 of a sample's file; empty if the file cannot be read."""
        try:
            return digest(path_inside(self.path, file))
        except OSError, UserError:
            return ""

    def read_through[T](self, sample: Sample, measure: Callable[[Clip], T], moving: bool = False) -> T:
        """Call `measure` with a sample's clip, which is decoded lazily at its size in `sizes`, and return the result.

        With `moving`, a WebP of a single frame counts as a clip that stands still.
        """
        return read_through(self.file_of(sample), measure, moving, self.sizes.get(sample.file))

    def middle(self, sample: Sample) -> tuple[int, np.ndarray]:
        """Return a sample's number of frames and its middle frame, uint8 (H, W, 3).

        Raises UserError if the sample cannot be read.
        """
        return self.read_through(sample, lambda clip: (len(clip), clip.pick([len(clip) // 2])[0]))


def read_media(folder: Path, suite: str) -> SampleFolder:
    """Open a folder that has a manifest. Its generation.json, if any, gives the domain and the expected samples.

    Raises UserError for a folder without a manifest, and for damaged files.
    """
    samples = read_manifest(folder / MANIFEST_FILE)
    record = read_record(folder) or {"model": {"name": folder.name, "kind": "media", "path": str(folder)}}
    made = GenerationRecord.read(record)
    return SampleFolder(
        path=folder,
        suite=suite,
        name=str(made.model.name or folder.name),
        domain=str(made.model.domain),
        samples=samples,
        prompts=max(made.prompts.n, len({sample.id for sample in samples})),
        seeds=len(made.suite.seeds),
        clips=made.media.has_own_length,
        record=record,
    )
