"""Upgrades a run's checkpoints.

Up to 0.2.0, a run in one process wrote a checkpoint as a single file, step-N.pt, with its checksum in step-N.json.
Today's checkpoints are folders.
"""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError
from pdmd.io.checksums import sha256

if TYPE_CHECKING:
    from torch import Tensor

#: A regular expression for the ending of a single file's name.
SINGLE_FILE_ENDING = r"\.pt"
#: The key of each optimiser in a single file, by its role in today's checkpoints.
OPTIMIZER_KEYS = {"expert": "expert", "fake": "fake_optimizer"}


def upgraded_pools(pools: Mapping[Any, Any]) -> dict[tuple[Any, ...], Any]:
    """Return a checkpoint's pools by their buckets. Up to 0.4.0, a bucket was only the number of frames."""
    return {(key,) if isinstance(key, int) else key: pool for key, pool in pools.items()}


def upgraded_subclass_state(content: dict[str, Any]) -> dict[str, Any]:
    """Return the content of a trainer-N.pt in today's form.

    Up to 0.17.0, "has_late_schedule" said that the subclass makes a schedule in its first update, even one by hand.
    Today a group says so itself, by having saved the "initial_lr" that torch's schedulers add.
    """
    if content.pop("has_late_schedule", False):
        for role, groups in content["groups"].items():
            for group, base_rate in zip(groups, content["base_rates"][role], strict=False):
                group.setdefault("initial_lr", base_rate)
    return content


def check_not_pickled(checkpoint: Path) -> None:
    """Raise UserError for a folder that commit 151c83d wrote, which cannot be read without unpickling."""
    if (checkpoint / ".metadata").exists():
        advice = "resume the run with commit 151c83d in one process, then press Ctrl-C; this pdmd continues from there"
        raise UserError(f"checkpoint {checkpoint} was made by many processes of an older pdmd; {advice}")


# Checkpoints that are a single file


def is_single_file(checkpoint: Path) -> bool:
    return bool(checkpoint.suffix)


def checksum_file(checkpoint: Path) -> Path:
    """Return the file with a single file's checksum, which was written after the checkpoint."""
    return checkpoint.with_suffix(".json")


def is_intact(checkpoint: Path) -> bool:
    """Return whether a single file matches its checksum."""
    try:
        return bool(json.loads(checksum_file(checkpoint).read_bytes())["sha256"] == sha256(checkpoint))
    except OSError, ValueError, KeyError, TypeError:
        return False


def remove(checkpoint: Path) -> None:
    """Delete a single file. Its checksum goes first, so that it no longer counts as complete."""
    checksum_file(checkpoint).unlink(missing_ok=True)
    checkpoint.unlink(missing_ok=True)


def read_single_file(
    checkpoint: Path, parameter_names: Mapping[str, Sequence[str]]
) -> tuple[dict[str, dict[str, Tensor]], dict[Any, Any]]:
    """Return a single file's memory-mapped tensors in today's groups, and its pools.

    torch saved an optimiser's moments by their parameter's index. So `parameter_names` has the names of the parameters,
    for each role whose moments are wanted.
    """
    import torch

    content = torch.load(checkpoint, map_location="cpu", weights_only=True, mmap=True)
    groups = {f"experts.{k}": tensors for k, tensors in enumerate(content["experts"])}
    groups["fake"] = content["fake"]
    groups["average"] = content["average"] or {}
    for role, names in parameter_names.items():
        moments = content[OPTIMIZER_KEYS[role]]["state"]
        groups |= {f"optimizers.{role}.{names[i]}": x for i, x in moments.items()}
    return groups, content.get("pools", {})
