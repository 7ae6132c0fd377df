"""Merges a teacher's LoRA files as they were merged in a training, from the record that the run or its student has."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pdmd.io.checksums import cached_sha256
from pdmd.io.once import warn_once_per_command
from pdmd.teachers.sources.sampling import Strength

#: The key in the identity of LoRA files that has the alphas that were taken from headers, by each file's checksum.
HEADER_ALPHAS = "header_alphas"


@dataclass(frozen=True)
class RecordedLoras:
    """How a training merged its teacher's LoRA files.

    checksums         those of the files, in the order in which they were merged
    header_alphas     the checksums of the files that were scaled by the alpha in their header
    has_peft_configs  whether an adapter_config.json was recorded
    is_complete       whether any adapter_config.json would have been recorded, which the first releases did not do
    is_only_start     whether the training is only the `start_from` of a new run, whose teacher may have other files
    """

    checksums: Sequence[str]
    header_alphas: Collection[str] = ()
    has_peft_configs: bool = False
    is_complete: bool = False
    is_only_start: bool = False

    @classmethod
    def of(cls, teacher: Any) -> RecordedLoras | None:
        """Return the LoRAs in a teacher's recorded identity; None if it has none, or if the record is damaged."""
        fine_tune = teacher.get("fine_tune") if isinstance(teacher, Mapping) else None
        if not isinstance(fine_tune, Mapping) or not isinstance(fine_tune.get("files"), Mapping):
            return None
        checksums = [str(checksum) for checksum in fine_tune["files"].values()]
        alphas = fine_tune.get(HEADER_ALPHAS)
        return cls(checksums, list(alphas) if isinstance(alphas, Mapping) else (), "peft_configs" in fine_tune)

    @classmethod
    def of_run(cls, begun_with: Any) -> RecordedLoras | None:
        """Return the LoRAs in the record of what a run began with, which is "made_of" in its config.json."""
        recorded = cls.of(begun_with.get("teacher")) if isinstance(begun_with, Mapping) else None
        # Runs have recorded "rules" only since they have recorded PEFT's configurations.
        return replace(recorded, is_complete="rules" in begun_with) if recorded else None

    def was_unscaled(self, file: Path, peft_config: Path | None) -> bool:
        """Return whether the training did without the `peft_config` of a file, or else the alpha in its header."""
        checksum = cached_sha256(file)
        if self.is_only_start and checksum not in self.checksums:
            return False
        if peft_config is None:
            return checksum not in self.header_alphas
        if not self.has_peft_configs and not self.is_complete:
            warn_once_per_command(
                f"{file} is scaled by {peft_config}, which the earlier training has not recorded; if that training "
                "lacked it, move it away to get the same teacher"
            )
        return not self.has_peft_configs and self.is_complete

    def in_order(self, files: Sequence[str], strength: Strength, denoisers: int) -> tuple[Sequence[str], Strength]:
        """Return the files and their strengths in the recorded order, or unchanged if they are not the recorded files.

        Several `denoisers` take the files in turn. Warns if the given order would put a file into another denoiser.
        """
        checksums = [cached_sha256(Path(file)) for file in files]
        has_all_strengths = not isinstance(strength, Sequence) or len(strength) == len(files)
        if sorted(checksums) != sorted(self.checksums) or not has_all_strengths or self.is_only_start:
            return files, strength
        order: list[int] = []
        for checksum in self.checksums:
            order.append(next(i for i, other in enumerate(checksums) if other == checksum and i not in order))
        files = [files[index] for index in order]
        if any(sorted(checksums[k::denoisers]) != sorted(self.checksums[k::denoisers]) for k in range(denoisers)):
            warn_once_per_command(
                f"teacher_lora keeps the order that the training began with, {','.join(files)}; to give its files to "
                "other transformers, start a new run"
            )
        return files, [strength[index] for index in order] if isinstance(strength, Sequence) else strength
