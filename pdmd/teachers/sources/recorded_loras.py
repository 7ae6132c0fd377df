"""Merges a teacher's LoRA files as they were merged in a training, from the record that the run or its student has."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.errors import warn_once
from pdmd.io.checksums import cached_sha256
from pdmd.teachers.sources.sampling import Strength


@dataclass(frozen=True)
class RecordedLoras:
    """The LoRA files of a training's teacher. `checksums` is in the order in which they were merged."""

    checksums: Sequence[str]

    @classmethod
    def of(cls, teacher: Any) -> RecordedLoras | None:
        """Return the LoRAs in a teacher's recorded identity; None if it has none, or if the record is damaged."""
        fine_tune = teacher.get("fine_tune") if isinstance(teacher, Mapping) else None
        if not isinstance(fine_tune, Mapping) or not isinstance(fine_tune.get("files"), Mapping):
            return None
        return cls([str(checksum) for checksum in fine_tune["files"].values()])

    def in_order(self, files: Sequence[str], strength: Strength, denoisers: int) -> tuple[Sequence[str], Strength]:
        """Return the files and their strengths in the recorded order, or unchanged if they are not the recorded files.

        Several `denoisers` take the files in turn. Warns if the given order would put a file into another denoiser.
        """
        checksums = [cached_sha256(Path(file)) for file in files]
        has_all_strengths = not isinstance(strength, Sequence) or len(strength) == len(files)
        if sorted(checksums) != sorted(self.checksums) or not has_all_strengths:
            return files, strength
        order: list[int] = []
        for checksum in self.checksums:
            order.append(next(i for i, other in enumerate(checksums) if other == checksum and i not in order))
        files = [files[index] for index in order]
        if any(sorted(checksums[k::denoisers]) != sorted(self.checksums[k::denoisers]) for k in range(denoisers)):
            warn_once(
                f"teacher_lora keeps the order that the training began with, {','.join(files)}; to give its files to "
                "other transformers, start a new run"
            )
        return files, [strength[index] for index in order] if isinstance(strength, Sequence) else strength
