"""Reads the sizes that a run trains on, and picks the size of each step.

The setting `sizes` lists them as HEIGHTxWIDTH, and `size_shares` says how often each is used. Without `sizes`, a run
trains at the teacher's default size. With `sizes`, the teacher is loaded at the first of them, so the run is validated
at that size, and its student is sampled at that size.

Wan and a few other families have their own code in pdmd, and can train at several sizes. Any other diffusers pipeline
is a "stock" teacher, and trains at one size. A teacher's folder may have a pdmd.json with its settings, whose key
"call" holds arguments for the pipeline.
"""

import math
import re
from bisect import bisect
from itertools import accumulate
from typing import Any, NamedTuple

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.teachers import PIPELINE
from pdmd.teachers.sources.kinds import LENGTH_ARGUMENTS
from pdmd.teachers.sources.model_source import ModelSource

#: The fractional parts of this number's multiples cover the interval from 0 to 1 evenly, and have no period.
GOLDEN_RATIO = (1 + math.sqrt(5)) / 2


class Bucket(NamedTuple):
    """The shape of all samples of an update: their number of frames, and which of the run's `sizes` they have."""

    frames: int
    size_index: int = 0


def parse_sizes(config: Config) -> list[tuple[int, int]]:
    """Return the height and width of each of `sizes`. Raises UserError if a size is not written as HEIGHTxWIDTH."""
    sizes = []
    for text in config.sizes:
        match = re.fullmatch(r"([1-9]\d{0,3})x([1-9]\d{0,3})", text)
        if not match:
            raise UserError(f"sizes: {text!r} is not a size; write HEIGHTxWIDTH in pixels, such as 480x832")
        sizes.append((int(match[1]), int(match[2])))
    return sizes


def size_shares(config: Config) -> list[float]:
    """Return each size's fraction of the steps. The fractions add up to 1, and are equal by default.

    Raises UserError if `size_shares` is set, but does not have a number for each size.
    """
    if config.size_shares and len(config.size_shares) != len(config.sizes):
        raise UserError(
            f"size_shares has {len(config.size_shares)} numbers; give one for each of {len(config.sizes)} sizes"
        )
    weights = config.size_shares or [1.0] * max(1, len(config.sizes))
    return [weight / sum(weights) for weight in weights]


def size_index_of_step(config: Config, step: int) -> int:
    """Return the index of the size that a step trains on.

    The interval from 0 to 1 is divided among the sizes by their shares, and each step gets a position in it. That
    position depends on the step alone, so all processes agree on it. Even a short run has nearly the stated shares.
    """
    borders = list(accumulate(size_shares(config)))[:-1]
    position = step * GOLDEN_RATIO % 1
    return bisect(borders, position)


def size_settings(config: Config, source: ModelSource) -> list[dict[str, Any]]:
    """Return for each of the run's sizes the settings that give the teacher this size, with the keys of a pdmd.json.

    An example is [{"height": 480, "width": 832, "frames": 33}]. The result is [{}] if the run sets neither `sizes` nor
    `frames`. Raises UserError for bad sizes, and for a teacher that cannot have these sizes.
    """
    length = {"frames": config.frames} if config.frames else {}
    sizes = [{"height": height, "width": width} | length for height, width in parse_sizes(config)]
    size_shares(config)  # raises if the shares do not match the sizes
    if not (sizes or length) or has_own_code(source):
        return sizes or [length]

    # Of the other teachers, only a stock teacher can change its size, and it takes a single size.
    if source.kind != PIPELINE:
        raise UserError(f"teacher {source.name} takes no {'sizes' if sizes else 'frames'}; leave it out")
    if len(sizes) > 1:
        raise UserError(
            f"teacher {source.name} trains at one size, since only the families with their own code take several "
            f"(docs/models.md); keep one, as in --set 'sizes=[{config.sizes[0]}]'"
        )
    return [_in_place_of_call(sizes[0] if sizes else length, source)]


def _in_place_of_call(size: dict[str, int], source: ModelSource) -> dict[str, Any]:
    """Return the settings that give a stock teacher this size, even if the "call" in its pdmd.json has another."""
    call = source.pipeline.settings.get("call") or {}
    replaced = set(size)
    if "frames" in size:
        replaced.update(LENGTH_ARGUMENTS)  # the names that pipelines have for the number of frames
    if replaced.isdisjoint(call):
        return size
    return {**size, "call": {name: value for name, value in call.items() if name not in replaced}}


def has_own_code(source: ModelSource) -> bool:
    """Return whether a model belongs to a family for which pdmd has dedicated code, such as Wan."""
    if source.kind != PIPELINE or source.pipeline.folder.is_file():  # a single file is always Stable Diffusion
        return False
    from pdmd.teachers.families import FAMILIES
    from pdmd.teachers.load_pipeline import family_of  # loads diffusers

    return family_of(source.pipeline, {}) in FAMILIES.values()
