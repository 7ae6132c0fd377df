"""Reads how an earlier training has merged the user's LoRA files into its teacher, so that pdmd can repeat it.

When a run is resumed, or a student's teacher is loaded again, the same LoRA files must give the same teacher. Two
things could differ:

- The order of the files. A model with two transformers takes them in turn. `in_order` restores the recorded order.
- Their scale, alpha / rank. A file may state its alpha in its header, or in PEFT's adapter_config.json beside it.
  `ignored_header_alpha` and `ignored_peft_config` say whether the training left such a scale unused.

A run's config.json and a student's student.json both have the teacher's "identity", a dict that describes its weights.
`RecordedLoras.of` reads the entry "fine_tune" of that dict, which looks like this:

    {"strength": 1.0, "files": {"ink.safetensors": SHA256}, "header_alphas": {SHA256: 16.0}}
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from pathlib import Path
from typing import Any

from pdmd.io.checksums import cached_sha256
from pdmd.io.console.once import log_once_per_command
from pdmd.teachers.sources.lora_files import Strength
from pdmd.upgrade.runs import UNRECORDED

#: The key in the identity of LoRA files that has the alphas that were taken from headers, by each file's checksum.
HEADER_ALPHAS = "header_alphas"


class PeftConfigs(Enum):
    """Whether a training scaled its LoRA files by an adapter_config.json."""

    USED = auto()
    UNUSED = auto()
    UNKNOWN = auto()  # a student's record cannot tell this from UNUSED, but its run usually can


@dataclass(frozen=True)
class RecordedLoras:
    """How a training merged its teacher's LoRA files."""

    #: The sha256 of each file, in the order in which they were merged.
    checksums: Sequence[str]
    #: The checksums of the files that were scaled by the alpha in their header.
    checksums_with_header_alpha: Collection[str] = ()
    peft_configs: PeftConfigs = PeftConfigs.UNKNOWN
    #: True for a new run that starts from an earlier student (the setting `start_from`). Its teacher may have other
    #: files, about which the record says nothing.
    allows_other_files: bool = False

    @classmethod
    def of(cls, teacher: Any) -> RecordedLoras | None:
        """Return the LoRAs in a teacher's recorded identity; None if it has none, or if the record is damaged."""
        fine_tune = teacher.get("fine_tune") if isinstance(teacher, Mapping) else None
        if not isinstance(fine_tune, Mapping) or not isinstance(fine_tune.get("files"), Mapping):
            return None
        checksums = [str(checksum) for checksum in fine_tune["files"].values()]
        alphas = fine_tune.get(HEADER_ALPHAS)
        peft_configs = PeftConfigs.USED if "peft_configs" in fine_tune else PeftConfigs.UNKNOWN
        return cls(checksums, list(alphas) if isinstance(alphas, Mapping) else (), peft_configs)

    @classmethod
    def of_run(cls, begun_with: Any) -> RecordedLoras | None:
        """Return the LoRAs in the record of what a run began with, which is "made_of" in its config.json."""
        recorded = cls.of(begun_with.get("teacher")) if isinstance(begun_with, Mapping) else None
        return recorded.completed_by_run(begun_with) if recorded else None

    def completed_by_run(self, begun_with: Mapping[str, Any]) -> RecordedLoras:
        """Return the record with `peft_configs` changed from UNKNOWN to UNUSED, if the run can tell.

        A run records each adapter_config.json that it uses. So if it has recorded none, it has used none.
        """
        if self.peft_configs is PeftConfigs.UNKNOWN and "peft_configs" not in begun_with.get(UNRECORDED, ()):
            return replace(self, peft_configs=PeftConfigs.UNUSED)
        return self

    def applies_to(self, file: Path) -> bool:
        """Return whether a file must be merged as recorded. Only the other files of a new run need not be."""
        return not self.allows_other_files or cached_sha256(file) in self.checksums

    def ignored_header_alpha(self, file: Path) -> bool:
        return self.applies_to(file) and cached_sha256(file) not in self.checksums_with_header_alpha

    def ignored_peft_config(self, file: Path) -> bool:
        return self.applies_to(file) and self.peft_configs is PeftConfigs.UNUSED

    def report_if_unrecorded(self, file: Path, peft_config: Path) -> None:
        if self.applies_to(file) and self.peft_configs is PeftConfigs.UNKNOWN:
            log_once_per_command(
                f"{file} is scaled by {peft_config}, which the earlier training has not recorded; if that training "
                "lacked it, move it away to get the same teacher"
            )

    def in_order(self, files: Sequence[str], strength: Strength, denoiser_count: int) -> tuple[Sequence[str], Strength]:
        """Return the files and their strengths in the recorded order, or unchanged if they are not the recorded files.

        Several denoisers take the files in turn. Says if the given order would put a file into another denoiser.
        """
        checksums = [cached_sha256(Path(file)) for file in files]
        has_all_strengths = not isinstance(strength, Sequence) or len(strength) == len(files)
        if sorted(checksums) != sorted(self.checksums) or not has_all_strengths or self.allows_other_files:
            return files, strength

        order: list[int] = []  # for each recorded file, its index in `files`
        for checksum in self.checksums:
            # A file may be given twice, so take its first index that is still free.
            order.append(next(i for i, other in enumerate(checksums) if other == checksum and i not in order))
        files = [files[index] for index in order]
        if isinstance(strength, Sequence):
            strength = [strength[index] for index in order]

        # With two denoisers, the first gets the files [0::2], and the second the files [1::2].
        shares = [slice(first, None, denoiser_count) for first in range(denoiser_count)]
        changes_denoiser = any(sorted(checksums[share]) != sorted(self.checksums[share]) for share in shares)
        if changes_denoiser:
            log_once_per_command(
                f"teacher_lora keeps the order that the training began with, {','.join(files)}; to give its files to "
                "other transformers, start a new run"
            )
        return files, strength
