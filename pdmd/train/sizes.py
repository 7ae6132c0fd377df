"""The sizes of a run's samples, and which of them each step trains on.

The first of `sizes` becomes the teacher's own, so the run is validated at that size, and its student is sampled at it.
"""

from __future__ import annotations

import math
import re
from bisect import bisect
from itertools import accumulate
from typing import NamedTuple

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.teachers import PIPELINE
from pdmd.teachers.sources.model_source import ModelSource

#: The fractional parts of its multiples cover the interval from 0 to 1 evenly, and have no period.
GOLDEN_RATIO = (1 + math.sqrt(5)) / 2


class Bucket(NamedTuple):
    """The samples of an update all have this many `frames`, and the size with the index `size` in the run's sizes."""

    frames: int
    size: int = 0


def parse_sizes(config: Config) -> list[tuple[int, int]]:
    """The height and width of each of `sizes`. Raises UserError if one is not written as HEIGHTxWIDTH."""
    sizes = []
    for text in config.sizes:
        match = re.fullmatch(r"([1-9]\d{0,3})x([1-9]\d{0,3})", text)
        if not match:
            raise UserError(f"sizes: {text!r} is not a size; write HEIGHTxWIDTH in pixels, such as 480x832")
        sizes.append((int(match[1]), int(match[2])))
    return sizes


def size_shares(config: Config) -> list[float]:
    """Each size's fraction of the steps. Raises UserError unless `size_shares` is empty or has a number for each."""
    if config.size_shares and len(config.size_shares) != len(config.sizes):
        raise UserError(
            f"size_shares has {len(config.size_shares)} numbers; give one for each of {len(config.sizes)} sizes"
        )
    weights = config.size_shares or [1.0] * max(1, len(config.sizes))
    return [weight / sum(weights) for weight in weights]


def size_of_step(config: Config, step: int) -> int:
    """The index of the size that a step trains on. It depends on the step alone, so all processes agree on it, and
    even a short run has nearly the stated shares."""
    borders = list(accumulate(size_shares(config)))[:-1]
    position = step * GOLDEN_RATIO % 1
    return bisect(borders, position)


def size_settings(config: Config, source: ModelSource) -> list[dict[str, int]]:
    """For each of the run's sizes, the keys as in a pdmd.json that give the teacher this size. It is one empty table if
    the run keeps the teacher's own. Raises UserError for bad sizes, and for a teacher that cannot change its size."""
    length = {"frames": config.frames} if config.frames else {}
    sizes = [{"height": height, "width": width} | length for height, width in parse_sizes(config)]
    size_shares(config)  # raises if the shares do not match the sizes
    if (sizes or length) and not has_own_code(source):
        advice = "set one size in its pdmd.json" if source.kind == PIPELINE else "leave it out"
        setting = "sizes" if sizes else "frames"
        raise UserError(
            f"teacher {source.name} takes no {setting}, which is for the families with their "
            f"own code (docs/train.md); {advice}"
        )
    return sizes or [length]


def has_own_code(source: ModelSource) -> bool:
    """Whether a model is a pipeline with a family of its own, and so no stock teacher."""
    if source.kind != PIPELINE:
        return False
    from pdmd.teachers.load_pipeline import FAMILIES, family_of  # loads diffusers

    return family_of(source.pipeline, {}) in FAMILIES.values()
