"""Plans the rounds of `pdmd bench --until-decided`: their sizes, their prompts, and their shares of the error rates.

With that option, the benchmark samples a few prompts, judges the student against its base, and goes on only if the
verdict is still open. A suite of 220 prompts has rounds that end after 16, 32, 64, 128 and 220 prompts. Each round's
verdict is another chance to fail a good model or to pass a bad one. So the rounds split the error rates that a single
verdict would have.
"""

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
#: An early round needs this many prompts to pass. Fewer prompts too often miss a fault that only some prompts show.
MIN_PROMPTS_TO_PASS = 32
#: A key in the record of a result's prompts. It says how many prompts the last round would have. Results that were not
#: measured in rounds lack this key.
PLANNED = "planned"


@dataclass(frozen=True)
class Round:
    """One round. It ends when `prompts` of all `planned` prompts are sampled, including those of earlier rounds."""

    prompts: int
    planned: int

    def __str__(self) -> str:
        return f"{self.prompts} of {self.planned} prompts" if self.is_early else f"all {self.planned} prompts"

    @property
    def is_early(self) -> bool:
        return self.prompts < self.planned

    @property
    def error_share(self) -> float:
        """Return the share of the error rates that this round's verdict may use. All rounds' shares add up to 1."""
        if self.is_early:
            return EARLY_SHARE
        early_rounds = len(rounds_of(self.planned)) - 1
        return 1 - EARLY_SHARE * early_rounds

    @property
    def may_pass(self) -> bool:
        return self.prompts >= MIN_PROMPTS_TO_PASS or not self.is_early


def rounds_of(planned: int) -> list[Round]:
    sizes = [size for size in EARLY_ROUNDS if size < planned]
    return [Round(size, planned) for size in (*sizes, planned)]


def ids_in(round: Round, prompts: PromptSet, suite: Suite, batch_size: int) -> frozenset[str]:
    """Return the ids of the prompts that are sampled by the end of a round.

    The prompts that ship with pdmd are shuffled already, so the rounds go through them in order. A user's file may be
    sorted by topic, so the rounds take slices from all over that file. A batch is always sampled as a whole, so a slice
    is the fewest prompts whose samples fill whole batches. With batches of 8 and 2 seeds a prompt, that is 4 prompts.
    """
    if prompts.is_shipped:
        ordered = list(prompts.prompts)
    else:
        # If the user has changed the number of seeds, `seed_stride` still has the suite's own number.
        seeds_per_prompt = suite.seed_stride or len(suite.seeds)
        slice_size = batch_size // math.gcd(batch_size, seeds_per_prompt)
        ordered = []
        for start in _spread(range(0, len(prompts.prompts), slice_size), random.Random(0)):
            ordered += prompts.prompts[start : start + slice_size]
    return frozenset(prompt.id for prompt in ordered[: round.prompts])


def _spread(places: Sequence[int], rng: random.Random) -> list[int]:
    """Reorder `places` so that the first two come from both halves, the first four from all quarters, and so on.

    Which half leads is random, so that the order cannot fall into step with topics that alternate.
    """
    if len(places) < 2:
        return list(places)
    middle = len(places) // 2
    halves = [_spread(places[:middle], rng), _spread(places[middle:], rng)]
    if rng.random() < 0.5:
        halves.reverse()
    interleaved = chain.from_iterable(zip_longest(*halves))  # None pads the shorter half
    return [place for place in interleaved if place is not None]
