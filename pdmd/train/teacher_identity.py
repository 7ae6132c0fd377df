"""Compares a teacher's identity with the identity that a run has recorded.

Earlier versions of pdmd computed other checksums from the same files, and their runs must still resume. So
`earlier_identities` lists what these versions would have recorded differently, with one dict for each version, such as
{"sha256": OLD_CHECKSUM}.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import Any

from pdmd.io.files import identity_without_path
from pdmd.io.records import differences
from pdmd.teachers.interface import CONFIGURATION


def teacher_differences(recorded: object, identity: Mapping[str, Any]) -> str:
    """Return in words the entries of a teacher's identity that have another value in the `recorded` identity."""
    changes = []
    if isinstance(recorded, dict):
        current = _as_recorded(identity)
        changes = differences(recorded, current, [key for key in current if key in recorded])
    return ", ".join(map(str, changes)) or "the checksum in its config.json differs"


def _as_recorded(identity: Mapping[str, Any]) -> dict[str, Any]:
    """Return a teacher's identity as config.json holds it: without its path, and with lists for tuples."""
    return dict(json.loads(json.dumps(identity_without_path(identity))))


def is_same_teacher(
    begun_with: Mapping[str, Any], identity: Mapping[str, Any], earlier_identities: Iterable[dict[str, Any]]
) -> bool:
    """Return whether a run began with the teacher of this identity. `begun_with` is as in `Run.begun_with`."""
    current = _as_recorded(identity)
    for earlier_keys in chain([{}], earlier_identities):  # today's identity first, then that of each earlier version
        candidate = current | earlier_keys
        if not begun_with.get("with_configuration"):  # an older run, which has no checksum of the configuration
            candidate.pop(CONFIGURATION, None)
        if _without_lora_names(candidate) == _without_lora_names(begun_with.get("teacher")):
            return True
    return False


def _without_lora_names(identity: Any) -> Any:
    """Return a teacher's identity with only the checksums of its LoRA files, since a renamed file is the same file."""
    try:
        fine_tune = identity["fine_tune"]
        return identity | {"fine_tune": fine_tune | {"files": list(fine_tune["files"].values())}}
    except (KeyError, TypeError, AttributeError):  # it has no LoRA, or the record is damaged
        return identity
