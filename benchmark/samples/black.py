"""Recognises the black images that safety checkers save in place of a sample.

Such images would count as very diverse and very blurred, so a prompt's built-in metrics skip them. They still count as
the artefact `blank`, and in a user's own metrics.

No pixels are read here. Scoring stores statistics of each sample in items.csv, and two of them decide:

    look   a tiny thumbnail, as one hexadecimal digit for each pixel. It is all zeros if the picture is blank
    light  the grey level, from 0 to 255, that only the lightest hundredth of the pixels exceed
"""

from collections.abc import Mapping, Sequence
from typing import Any

#: A prompt keeps its black images unless this many other images remain, since diversity needs a pair.
MIN_REMAINING = 2
#: The values of the statistic `light` in a black image, in whole grey levels. Compression may lift it from 0.
BLACK_LEVELS = "0", "1", "2"


def is_black(statistics: Mapping[str, Any]) -> bool:
    """Return whether a sample is both blank and dark. `statistics` may also be the sample's row of items.csv."""
    is_blank = set(statistics.get("look", "")) == {"0"}
    whole_grey_level = str(statistics.get("light")).partition(".")[0]  # `light` may be a number, a text or missing
    return is_blank and whole_grey_level in BLACK_LEVELS


def is_black_image(row: Mapping[str, str]) -> bool:
    """Return whether a row of items.csv describes a black image. A black clip does not count."""
    return row["frames"] == "1" and is_black(row)


def skipped_as_black(statistics: Sequence[Mapping[str, Any]]) -> list[bool]:
    """Return, for each image of one prompt, whether the prompt's metrics skip it.

    They skip the black images, unless too few other images would remain.
    """
    black = list(map(is_black, statistics))
    return black if black.count(False) >= MIN_REMAINING else [False] * len(black)
