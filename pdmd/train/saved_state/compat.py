"""Reads the checkpoints of earlier pdmd versions, for checkpoints.py.

In earlier versions, a run in one process wrote each checkpoint as a single file, step-N.pt, with its checksum in
step-N.json. Today's checkpoints are folders.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.trainees import Trainee

#: Only checkpoint folders of version 1 have this file. It is pickled, so it is never read.
PICKLED_METADATA = ".metadata"
#: The key of each optimiser in a single-file checkpoint, by its name in today's checkpoints.
OPTIMIZER_KEYS = {"expert": "expert", "fake": "fake_optimizer"}


def checksum_file(checkpoint: Path) -> Path:
    """Return the file with the checksum of a single-file checkpoint. That file was written after the checkpoint."""
    return checkpoint.with_suffix(".json")


def is_intact(checkpoint: Path) -> bool:
    """Return whether a single-file checkpoint matches its checksum."""
    try:
        return bool(json.loads(checksum_file(checkpoint).read_bytes())["sha256"] == sha256(checkpoint))
    except (OSError, ValueError, KeyError, TypeError):
        return False


def remove(checkpoint: Path) -> None:
    """Delete a single-file checkpoint. Its checksum goes first, so that it no longer counts as complete."""
    checksum_file(checkpoint).unlink(missing_ok=True)
    checkpoint.unlink(missing_ok=True)


def read(checkpoint: Path) -> dict[str, Any]:
    """Return the content of a single-file checkpoint. Its tensors are memory-mapped."""
    return torch.load(checkpoint, map_location="cpu", weights_only=True, mmap=True)


def tensors_in(content: Mapping[str, Any], trainees: Mapping[str, Trainee]) -> dict[str, Tensor]:
    """Return the tensors in the `content` of a single-file checkpoint, under their names in today's checkpoints.

    The result includes the optimiser moments of the `trainees`.
    """
    groups = {f"experts.{k}": tensors for k, tensors in enumerate(content["experts"])}
    groups["fake"] = content["fake"]
    groups["average"] = content["average"] or {}
    for role, trainee in trainees.items():
        moments = content[OPTIMIZER_KEYS[role]]["state"]
        names = [name for name, _ in trainee.net.named_parameters()]  # torch saves moments by a parameter's index
        groups |= {f"optimizers.{role}.{names[i]}": x for i, x in moments.items()}
    return flat_tensors(groups)


def flat_tensors(groups: Mapping[str, Mapping[str, Tensor]]) -> dict[str, Tensor]:
    """Return the tensors of all groups in one dict, under the names GROUP.NAME that today's checkpoints use."""
    flat = {}
    for group, tensors in groups.items():
        for name, x in tensors.items():
            flat[f"{group}.{name}"] = x
    return flat


def check_not_pickled(checkpoint: Path) -> None:
    """Raise UserError for a checkpoint folder of version 1, which cannot be read without unpickling."""
    if (checkpoint / PICKLED_METADATA).exists():
        advice = "resume the run with commit 151c83d in one process, then press Ctrl-C; this pdmd continues from there"
        raise UserError(f"checkpoint {checkpoint} was made by many processes of an older pdmd; {advice}")
