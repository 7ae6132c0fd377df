"""A second look at a pair whose reference is a lossy file.

Saving removes grain and fine colour, which fresh frames then seem to have added. So they are saved as the reference
was, and judged again.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

import numpy as np

from pdmd.errors import UserError, warn
from pdmd.media import Clip, Frames
from pdmd.media.compression import compression_of

from ..artefacts.differences import Differences, differences_of
from ..artefacts.faults import LENGTH, SCENE, SIZE
from ..artefacts.same_sample import Damage, damage_of

#: Saving removes real grain too, so it only excuses a pair up to this multiple of the limits. Photographs reach 1.9
#: against their own MP4 at CRF 30, and frames with a grain of two grey levels reach 3.2 at FFmpeg's defaults.
NARROW = 3.5


def damage_beyond_compression(
    reference: Frames, new: Frames, differences: Differences, tolerance: float, allow: Collection[str]
) -> list[Damage]:
    """Every check's outcome, as `damage_of` gives it. If the pair fails only because of the reference's compression,
    these are the outcomes of the new sample after the same compression."""

    def failures(outcomes: list[Damage]) -> list[Damage]:
        return [outcome for outcome in outcomes if outcome.fails and outcome.cause not in allow]

    outcomes = damage_of(differences, tolerance)
    failed = failures(outcomes)
    has_other_size = any(outcome.fails and outcome.cause == SIZE for outcome in outcomes)
    if not failed or has_other_size or any(damage.cause in (LENGTH, SCENE) for damage in failed):
        return outcomes
    saved = _saved_as(reference, new)
    if saved is None:
        return outcomes
    is_narrow = max(damage.excess for damage in failed) <= NARROW
    if not is_narrow and not all(map(np.array_equal, reference, saved)):
        return outcomes
    after_saving = damage_of(replace(differences_of(reference, saved), rates=differences.rates), tolerance)
    return outcomes if failures(after_saving) else after_saving


def _saved_as(reference: Frames, new: Frames) -> np.ndarray | None:
    """The new frames after the reference's compression. None if it has none, or if both are lossy files of one format,
    which have lost the same already."""
    compress = compression_of(reference)
    if compress is None or (_ending(new) == _ending(reference) and compression_of(new)):
        return None
    try:
        return compress(new)
    except UserError as error:  # the first verdict stands
        warn(f"the reference's compression may explain the difference, but cannot be repeated: {error}")
        return None


def _ending(sample: Frames) -> str:
    return sample.path.suffix.lower().replace("jpeg", "jpg") if isinstance(sample, Clip) else ""
