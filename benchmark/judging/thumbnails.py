"""Keeps a student from passing if nothing but thumbnails has judged its diversity between seeds.

Diversity is best measured by a network such as LPIPS or DINOv3. If these are waived or cannot be had, only
the metric PICTURES_ALIKE is left, which compares tiny thumbnails. Thumbnails can prove that the diversity has
collapsed, but cannot rule that out: one scene in several crops looks diverse to them. So the comparison gets the
undecided check NEEDS_NETWORK.

The exception is a student whose samples nearly equal their partners, since it is as diverse as its base.
"""

from collections.abc import Sequence

import numpy as np

from ..artefacts.cells import TONE
from ..artefacts.signature import Signature
from ..metrics.table import PICTURES_ALIKE, compares_seeds
from ..results.saved import key_of
from ..samples.manifest import grouped
from .align.aligned_results import AlignedResults
from .checks import FAILED, NOT_MEASURED, UNDECIDED
from .evidence import Check, NotJudged, Outcome
from .gate_files import Gates

ADVICE = (
    "measure both models with LPIPS or DINOv3 (docs/metrics.md#networks), or rely on thumbnails by giving "
    f"{PICTURES_ALIKE} a gate in a file for --gates"
)
BETWEEN_SEEDS = "diversity between seeds"  # the name of the check
NEEDS_NETWORK = Check(BETWEEN_SEEDS, UNDECIDED, "thumbnails cannot rule out a collapse", evidence=NotJudged(ADVICE))
#: A sample nearly equals its partner if their distance is at most this share of the distance from the partner to its
#: nearest other seed.
NEAR_SHARE = 0.2
#: It also does if their signatures differ nowhere by more than this many grey levels, of 255.
ROUNDING_LEVELS = 2
#: The share of the pairs that may be unlike, since a good conversion to another engine gets another scene now and then.
MAX_UNLIKE_SHARE = 0.05


def check_thumbnails(results: AlignedResults, gates: Gates, outcomes: Sequence[Outcome]) -> list[Check]:
    """Return NEEDS_NETWORK, or no check. `outcomes` are what the `gates` have decided."""
    return [NEEDS_NETWORK] if _needs_network(results, gates, outcomes) else []


def _needs_network(results: AlignedResults, gates: Gates, outcomes: Sequence[Outcome]) -> bool:
    if not results.has_seeds or results.same_files or _user_relies_on_thumbnails(results, gates):
        return False
    statuses = {outcome.metric: outcome.status for outcome in outcomes if outcome.status != NOT_MEASURED}
    if any(map(_is_better_than_thumbnails, statuses)):
        return False
    if statuses.get(PICTURES_ALIKE) == FAILED:  # the thumbnails have proven a collapse
        return False
    # Turning off even the gate on the thumbnails must not let the student pass.
    has_only_thumbnails = PICTURES_ALIKE in statuses or gates.is_off(PICTURES_ALIKE)
    return has_only_thumbnails and not _repeats_the_base(results)


def _user_relies_on_thumbnails(results: AlignedResults, gates: Gates) -> bool:
    """Return whether the user's file replaces the default gates, sets its own gate on the thumbnails, or turns off the
    gate of a better metric that was measured."""
    if not gates.includes_defaults or PICTURES_ALIKE in gates.user_settings:
        return True
    return any(_is_better_than_thumbnails(name) and results.base.has(name) for name in gates.turned_off)


def _is_better_than_thumbnails(metric: str) -> bool:
    """Return whether a metric measures the diversity between a prompt's seeds by other means than thumbnails."""
    return metric == "seeds_alike" or compares_seeds(metric)


def _repeats_the_base(results: AlignedResults) -> bool:
    """Return whether nearly all of the student's samples nearly equal their partners, as after a conversion to another
    engine or format. The student is then as diverse as the base."""
    _, judged = results.ledger.rows(PICTURES_ALIKE)
    pairs = [(base_row, row) for base_row, row in results.paired_rows if key_of(row) in judged]
    unlike_pairs = 0
    with results.signature_readers() as (read_base, read_student):
        for prompt_pairs in grouped(pairs, lambda pair: pair[0]["id"]).values():
            in_base = [read_base(base_row.get("sha256", "")) for base_row, _ in prompt_pairs]
            in_student = [read_student(row.get("sha256", "")) for _, row in prompt_pairs]
            unlike_pairs += _count_unlike_pairs(in_base, in_student)
            if unlike_pairs > MAX_UNLIKE_SHARE * len(pairs):
                return False
    return bool(pairs)


def _count_unlike_pairs(in_base: Sequence[Signature | None], in_student: Sequence[Signature | None]) -> int:
    """Return how many pairs of one prompt are not shown to be nearly equal. Both lists have a signature for each seed.

    "Nearly" is measured against the distance between the base's seeds, which may differ in only a small thing.
    """
    base_colours = [signature.cells[..., TONE] for signature in in_base if signature]  # luma and chroma
    student_colours = [signature.cells[..., TONE] for signature in in_student if signature]
    all_colours = base_colours + student_colours
    lacks_a_signature = len(all_colours) < len(in_base) + len(in_student)
    if lacks_a_signature or len({colours.shape for colours in all_colours}) > 1:  # nothing can be shown
        return len(in_base)
    base = np.array([colours.ravel() for colours in base_colours], np.float32)  # (seeds, all values of a sample)
    student = np.array([colours.ravel() for colours in student_colours], np.float32)
    count = 0
    for index, difference in enumerate(student - base):
        to_other_seeds = np.linalg.norm(np.delete(base, index, axis=0) - base[index], axis=1)
        to_nearest_seed = to_other_seeds.min(initial=np.inf)  # a prompt with one seed has no diversity to lose
        is_near = np.linalg.norm(difference) <= NEAR_SHARE * to_nearest_seed
        if not is_near and abs(difference).max() > ROUNDING_LEVELS:
            count += 1
    return count
