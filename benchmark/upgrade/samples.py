"""Recognises the samples that earlier releases made, and the scores that they cached."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


def has_shifted_levels(record: Mapping[str, Any]) -> bool:
    """Return whether a generation.json is from 0.9.0 or earlier, which applied the time shift to the noise levels that
    were stated for a flow model. Such samples differ from today's, although their settings are the same."""
    return "schedule" not in record


def is_incomplete_score(score: Mapping[str, Any]) -> bool:
    """Return whether a cached score is that of a clip from 0.14.0 or earlier, which lacks the statistics of the tracked
    camera. Only clips have "own_change"."""
    statistics = score["items"][0]["signs"]
    return "own_change" in statistics and "untracked_pixels" not in statistics
