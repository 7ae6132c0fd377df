"""The rounds of `pdmd bench --until-decided`: their sizes, their prompts, and their shares of the error rates."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain, zip_longest

from pdmd.prompt_files.prompt_set import PromptSet

from ..suites import Suite

#: The numbers of prompts after which a model is judged, before the last round takes all prompts.
EARLY_ROUNDS = 16, 32, 64, 128
#: Each early round gets this share of the error rates, and the last round gets the rest (Bonferroni).
EARLY_SHARE = 0.1
#: Fewer prompts too often miss a fault that only some prompts show.
MIN_PROMPTS_TO_PASS = 32
#: In the record of a result's prompts: how many prompts its rounds lead up to. Other results lack this key.
PLANNED = "planned"


@dataclass(frozen=True)
class Round:
    """A round ends when `prompts` of the `planned` prompts are sampled, including those of earlier rounds."""

    prompts: int
    planned: int

    def __str__(self) -> str:
        return f"{self.prompts} of {self.planned} prompts" if self.is_early else f"all {self.planned} prompts"

    @property
    def is_early(self) -> bool:
        return self.prompts < self.planned

    @property
    def error_share(self) -> float:
        """The share of the error rates that this round's verdict may use."""
        if self.is_early:
            return EARLY_SHARE
        early_rounds = len(rounds_of(self.planned)) - 1
        return 1 - EARLY_SHARE * early_rounds

    @property
    def may_pass(self) -> bool:
        return self.prompts >= MIN_PROMPTS_TO_PASS or not self.is_early


def rounds_of(planned: int) -> list[Round]:
    """The rounds of a benchmark with this many prompts."""
    sizes = [size for size in EARLY_ROUNDS if size < planned]
    return [Round(size, planned) for size in (*sizes, planned)]


def ids_in(round: Round, prompts: PromptSet, suite: Suite, batch_size: int) -> frozenset[str]:
    """The ids of the prompts that are sampled by the end of a round.

    A suite's own prompts are shuffled, so its rounds go through them in order. A user's file may be sorted by topic, so
    its rounds take slices from all over the file. A slice fills whole batches, since a batch is sampled as a whole.
    """
    if prompts.is_shipped:
        ordered = list(prompts.prompts)
    else:
        seeds_per_prompt = suite.seed_stride or len(suite.seeds)
        slice_size = batch_size // math.gcd(batch_size, seeds_per_prompt)
        ordered = []
        for start in _spread(range(0, len(prompts.prompts), slice_size), random.Random(0)):
            ordered += prompts.prompts[start : start + slice_size]
    return frozenset(prompt.id for prompt in ordered[: round.prompts])


def _spread(places: Sequence[int], rng: random.Random) -> list[int]:
    """Reorder `places` so that the first two come from both halves, the first four from all quarters, and so on. The
    leading half is random, so that the order cannot fall into step with topics that alternate."""
    if len(places) < 2:
        return list(places)
    middle = len(places) // 2
    halves = [_spread(places[:middle], rng), _spread(places[middle:], rng)]
    if rng.random() < 0.5:
        halves.reverse()
    interleaved = chain.from_iterable(zip_longest(*halves))  # None pads the shorter half
    return [place for place in interleaved if place is not None]
