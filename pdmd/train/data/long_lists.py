"""Chooses the prompts that a run trains on from a file that has more than `prompt_count`.

Every prompt is encoded and cached before the first update, which takes hundreds of GB for a large public list. By
default, `prompt_count` is therefore no more than the run can draw (see `make_config`).
"""

from collections.abc import Sequence

import torch

from pdmd.config import Config
from pdmd.draw import Stream, random_stream


def training_subset[T](prompts: Sequence[T], config: Config) -> Sequence[T]:
    """Return at most `prompt_count` of a file's prompts, in their order. The run's seed chooses them."""
    if len(prompts) <= config.prompt_count:
        return prompts
    shuffled = torch.randperm(len(prompts), generator=random_stream(config.seed, Stream.PROMPTS))
    return [prompts[index] for index in sorted(shuffled[: config.prompt_count].tolist())]
