"""Black images, which safety checkers save in place of a sample. They would count as very diverse and very blurred, so
a prompt's built-in metrics skip them. They still count as the artefact `blank`, and in a user's own metrics."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

#: A prompt keeps its black images unless this many other images remain, since diversity needs a pair.
MIN_REMAINING = 2
#: The values of the statistic `light` in a black image, in whole grey levels. Compression may lift it from 0.
BLACK_LEVELS = "0", "1", "2"


def is_black(statistics: Mapping[str, Any]) -> bool:
    """Whether a sample is black, by its statistics or its row of items.csv."""
    is_blank = set(statistics.get("look", "")) == {"0"}
    whole_grey_level = str(statistics.get("light")).partition(".")[0]  # `light` may be a number, a text or missing
    return is_blank and whole_grey_level in BLACK_LEVELS


def is_black_image(row: Mapping[str, str]) -> bool:
    """Whether a row of items.csv describes a black image, as opposed to a black clip."""
    return row["frames"] == "1" and is_black(row)


def skipped_as_black(statistics: Sequence[Mapping[str, Any]]) -> list[bool]:
    """Which of one prompt's images its metrics skip."""
    black = list(map(is_black, statistics))
    return black if black.count(False) >= MIN_REMAINING else [False] * len(black)
