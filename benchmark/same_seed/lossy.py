"""Keeps a new sample from failing only because its reference was saved in a lossy format, such as JPEG or H.264.

Lossy saving removes grain and fine colour, so fresh frames seem to have added them. If a pair fails, the new frames are
therefore compressed as the reference was, and judged again.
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

#: Compression also removes grain that is real damage, so it only excuses a pair up to this multiple of the limits.
#: Photographs reach 1.9 against their own MP4 at CRF 30, and frames with a grain of two grey levels reach 3.2 at
#: FFmpeg's defaults.
MAX_EXCUSED_EXCESS = 3.5


def damage_beyond_compression(
    reference: Frames, new: Frames, differences: Differences, tolerance: float, allow: Collection[str]
) -> list[Damage]:
    """Return the outcome of every check of a pair, without the failures that the reference's compression explains.

    Usually these are the outcomes for the pair's measured `differences`. If the pair fails, but passes once the new
    sample is compressed like the reference, they are the outcomes after that compression. `tolerance` multiplies all
    limits, and `allow` names the causes that may fail.
    """

    def failures(outcomes: list[Damage]) -> list[Damage]:
        return [outcome for outcome in outcomes if outcome.fails and outcome.cause not in allow]

    outcomes = damage_of(differences, tolerance)
    failed = failures(outcomes)
    if not failed:
        return outcomes
    # Another size counts even if `allow` names it, so this looks at all outcomes.
    has_other_size = any(outcome.fails and outcome.cause == SIZE for outcome in outcomes)
    if has_other_size or any(damage.cause in (LENGTH, SCENE) for damage in failed):
        return outcomes  # compression explains none of these
    compressed = _compressed_like(reference, new)
    if compressed is None:
        return outcomes
    # A large failure is only excused if the compressed frames equal the reference exactly.
    is_small_failure = max(damage.excess for damage in failed) <= MAX_EXCUSED_EXCESS
    if not is_small_failure and not all(map(np.array_equal, reference, compressed)):
        return outcomes
    new_differences = replace(differences_of(reference, compressed), rates=differences.rates)
    new_outcomes = damage_of(new_differences, tolerance)
    return outcomes if failures(new_outcomes) else new_outcomes


def _compressed_like(reference: Frames, new: Frames) -> np.ndarray | None:
    """Return the new frames after the reference's compression.

    The result is None if the reference is lossless, or if its compression cannot be repeated. It is also None if both
    samples are lossy files of one format, since they have lost the same already.
    """
    compress = compression_of(reference)
    if compress is None:
        return None
    is_compressed_alike = _ending(new) == _ending(reference) and compression_of(new)
    if is_compressed_alike:
        return None
    try:
        return compress(new)
    except UserError as error:  # the first verdict stands
        warn(f"the reference's compression may explain the difference, but cannot be repeated: {error}")
        return None


def _ending(sample: Frames) -> str:
    """Return the extension of a sample's file, with .jpg for .jpeg; empty for frames in memory."""
    return sample.path.suffix.lower().replace("jpeg", "jpg") if isinstance(sample, Clip) else ""
