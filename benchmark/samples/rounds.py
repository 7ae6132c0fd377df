"""Plans the rounds of `pdmd bench`: their prompts, their seeds, and their shares of the error rates.

After each round, the benchmark judges the student against its base, and goes on only if the verdict is still open. A
large suite of motion has rounds of 1, 2 and 4 seeds. Each of their verdicts is another chance to fail a good model or
to pass a bad one, so they split the error rates that a single verdict would have.

--until-decided adds early rounds before these, which end after 16, 32, 64 and 128 prompts. An early round can only fail
a model. It leaves the later rounds as they are, so whatever passes with the option also passes without it.
"""

import math
import random
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain, zip_longest

from pdmd.io.prompt_files.prompt_set import PromptSet

from ..suites import FIRST_FRAMES, MOTION, Suite

#: With --until-decided, the numbers of prompts after which a model is judged before it has all.
EARLY_ROUNDS = 16, 32, 64, 128
#: The numbers of seeds after which a model is judged. Against a stored base, the last round has the base's number.
SEED_ROUNDS = 1, 2, 4
#: Each round of seeds but the last gets this share of the error rates, and the last round gets the rest (Bonferroni).
SEED_ROUND_SHARE = 0.1
#: Each early round may add this share to the rate of false alarms.
EARLY_SHARE = 0.05
#: The loss on fewer prompts says little about a model, so their interval stays over prompts.
MIN_PROMPTS_OVER_SEEDS = 100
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
        prompts add up to 1."""
        if self.is_early:
            return EARLY_SHARE
        if self.lacks_seeds:
            return SEED_ROUND_SHARE
        return 1 - SEED_ROUND_SHARE * sum(count < self.planned_seeds for count in SEED_ROUNDS)


def rounds_of(planned: int, planned_seeds: int = 0, until_decided: bool = True) -> list[Round]:
    """Return the rounds that first add prompts, if `until_decided`, and then seeds, unless `planned_seeds` is 0."""
    sizes = [size for size in EARLY_ROUNDS if until_decided and size < planned]
    seed_counts = [count for count in SEED_ROUNDS if count < planned_seeds] + [planned_seeds]
    rounds = [Round(size, planned, seed_counts[0], planned_seeds, until_decided) for size in sizes]
    return rounds + [Round(planned, planned, count, planned_seeds, until_decided) for count in seed_counts]


def is_large_motion_suite(suite: str, prompts: int) -> bool:
    """Return whether a suite with this many prompts is judged over seeds, once it has several."""
    return suite in (MOTION.name, FIRST_FRAMES) and prompts >= MIN_PROMPTS_OVER_SEEDS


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
