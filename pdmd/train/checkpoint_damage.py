"""Finds the files of a checkpoint that do not match their checksums."""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path

from pdmd.distributed import processes
from pdmd.io.checksums import SUMS, cached_sha256, changed_file
from pdmd.train import compat

#: The start of a safetensors file's name, which says what rank wrote the file. For example, shard-00001-X and
#: shard-00002-X hold two ranks' shards of the same tensors.
RANK_IN_NAME = re.compile(r"^shard-(\d+)-")


def damaged_file_by_rank_0(path: Path) -> Path | None:
    return processes.broadcast(first_damaged_file(path) if processes.rank() == 0 else None)


def first_damaged_file(path: Path) -> Path | None:
    """Return the first file of a checkpoint that does not match its checksum; None if all files match."""
    if path.is_dir():
        return changed_file(path / SUMS)
    return None if compat.is_intact(path) else path


def damaged_file_of_groups(checkpoint: Path, groups: Collection[str]) -> Path | None:
    """Return the first damaged file among those that hold these groups of tensors; None if they are all intact.

    Reading only these files saves time, because the critic and the optimisers are many times as large as the student.
    Checksums are cached, so the processes on one machine share them.

    The files are chosen by their headers, which list their tensors. But a header may itself be damaged, and leave a
    tensor out. So if shard-00001-X lists a wanted tensor, shard-00002-X is verified too, whatever its own header says.
    """
    from safetensors import SafetensorError

    # Both loops reuse `path`, so it is always the file that is being read. If reading fails, that file is returned.
    path = checkpoint / SUMS
    try:
        checksums = _recorded_checksums(checkpoint)
        needed_names = set()  # the names of the files to verify, without the rank: X for shard-00001-X
        for path in checksums:
            if path.suffix == ".safetensors" and _has_tensors_of(path, groups):
                needed_names.add(RANK_IN_NAME.sub("", path.name))
        for path, checksum in checksums.items():
            if RANK_IN_NAME.sub("", path.name) in needed_names and cached_sha256(path) != checksum:
                return path
    except (OSError, ValueError, SafetensorError):
        return path
    if not needed_names:  # no listed file has these groups, so the list of checksums must itself be damaged
        return checkpoint / SUMS
    return None


def _recorded_checksums(checkpoint: Path) -> dict[Path, str]:
    """Return the sha256 that a checkpoint folder records for each of its files."""
    checksums = {}
    for line in (checkpoint / SUMS).read_text(encoding="utf-8").splitlines():
        checksum, _, name = line.partition("  ")
        checksums[checkpoint / name] = checksum
    return checksums


def _has_tensors_of(file: Path, groups: Collection[str]) -> bool:
    """Return whether the header of a safetensors file lists a tensor of any of these groups."""
    from safetensors import safe_open

    prefixes = tuple(f"{group}." for group in groups)
    with safe_open(file, "pt") as opened:
        return any(name.startswith(prefixes) for name in opened.keys())  # noqa: SIM118
