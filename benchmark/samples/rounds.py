"""Plans the rounds of `pdmd bench`: their prompts, their seeds, and their shares of the error rates.

After each round, the benchmark judges the student against its base, and goes on only if the verdict is still open. With
at least 20 prompts, each round doubles the seeds, up to 880 samples a model. For example, 220 prompts have rounds of 1,
2 and 4 seeds, and 48 prompts have 1, 2, 4, 8, 16 and 18. Each verdict is another chance to fail a good model or to pass
a bad one, so the rounds split the error rates that a single verdict would have.

--until-decided adds early rounds before these, which end after 16, 32, 64 and 128 prompts. An early round can only fail
a model. It leaves the later rounds as they are, so whatever passes with the option also passes without it.
"""

import math
import random
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain, zip_longest

from pdmd.io.prompt_files.prompt_set import PromptSet

from ..suites import Suite

#: With --until-decided, the numbers of prompts after which a model is judged before it has all.
EARLY_ROUNDS = 16, 32, 64, 128
#: The rounds add seeds up to this many samples of each model. Against a stored base, they go as far as its seeds.
MAX_SAMPLES = 880
#: The rounds of seeds before the last split this share of the error rates, and the last gets the rest (Bonferroni).
SEED_ROUNDS_SHARE = 0.2
#: Each early round may add this share to the rate of false alarms.
EARLY_SHARE = 0.05
#: The loss on fewer prompts says little about a model, so they get no further seeds, and an interval over prompts.
MIN_PROMPTS_OVER_SEEDS = 20
#: A key in the record of a result's prompts. It says how many prompts the last round would have. Results that were
#: measured without --until-decided lack this key.
PLANNED = "planned"
#: A key in the record of a result's suite, which says how many seeds the last round would have. Results with a fixed
#: number of seeds lack this key.
PLANNED_SEEDS = "planned_seeds"


@dataclass(frozen=True)
class Round:
    """One round. It ends when `prompts` of all `planned` prompts are sampled, including those of earlier rounds.

    seeds, planned_seeds  the seeds of each prompt in this round and in the last; both are 0 if their number is fixed
    until_decided         whether the first rounds have only some of the prompts
    """

    prompts: int
    planned: int
    seeds: int = 0
    planned_seeds: int = 0
    until_decided: bool = True

    def __str__(self) -> str:
        if self.is_early:
            return f"{self.prompts} of {self.planned} prompts"
        with_seeds = f" with {self.seeds} of {self.planned_seeds} seeds" if self.lacks_seeds else ""
        return f"all {self.planned} prompts{with_seeds}"

    @property
    def is_early(self) -> bool:
        """Whether the round has only some of the prompts."""
        return self.prompts < self.planned

    @property
    def lacks_seeds(self) -> bool:
        return self.seeds < self.planned_seeds

    @property
    def is_last(self) -> bool:
        return not (self.is_early or self.lacks_seeds)

    @property
    def error_share(self) -> float:
        """Return the share of the error rates that this round's verdict may use. The shares of the rounds with all
        prompts add up to at most 1."""
        if self.is_early:
            return EARLY_SHARE
        earlier_rounds = len(_doublings(1, below=self.planned_seeds))
        if self.lacks_seeds:
            return SEED_ROUNDS_SHARE / earlier_rounds
        return 1 - SEED_ROUNDS_SHARE if earlier_rounds else 1.0


def rounds_of(planned: int, planned_seeds: int = 0, until_decided: bool = True, first_seeds: int = 1) -> list[Round]:
    """Return the rounds that first add prompts, if `until_decided`, and then seeds, unless `planned_seeds` is 0."""
    sizes = [size for size in EARLY_ROUNDS if until_decided and size < planned]
    # Every round adds at least `first_seeds`, so that it ends with a whole group of seeds (seed_groups.py).
    seed_counts = [*_doublings(first_seeds, below=planned_seeds - first_seeds + 1), planned_seeds]
    rounds = [Round(size, planned, seed_counts[0], planned_seeds, until_decided) for size in sizes]
    return rounds + [Round(planned, planned, count, planned_seeds, until_decided) for count in seed_counts]


def _doublings(first: int, below: int) -> list[int]:
    counts = []
    while first < below:
        counts.append(first)
        first *= 2
    return counts


def most_seeds(suite: Suite, prompts: int) -> int:
    """Return the seeds of the last round for this many prompts. It is a multiple of the suite's own number of seeds."""
    own_seeds = suite.own_seed_count
    if prompts < MIN_PROMPTS_OVER_SEEDS:
        return own_seeds
    return own_seeds * max(1, MAX_SAMPLES // (prompts * own_seeds))


def ids_in(round: Round, prompts: PromptSet, suite: Suite, batch_size: int) -> frozenset[str]:
    """Return the ids of the prompts that are sampled by the end of a round.

    The prompts that ship with pdmd are shuffled already, so the rounds go through them in order. A user's file may be
    sorted by topic, so the rounds take slices from all over that file. A batch is always sampled as a whole, so a slice
    is the fewest prompts whose samples fill whole batches. With batches of 8 and 2 seeds a prompt, that is 4 prompts.
    """
    if prompts.is_shipped:
        ordered = list(prompts.prompts)
    else:
        slice_size = batch_size // math.gcd(batch_size, suite.own_seed_count)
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
