"""Keeps a student from passing if nothing but thumbnails has judged its diversity between seeds.

Diversity is best measured by a network such as LPIPS or DINOv3. If these are waived or cannot be had, only
the metric PICTURES_ALIKE is left, which compares tiny thumbnails. Thumbnails can prove that the diversity has
collapsed, but cannot rule that out: one scene in several crops looks diverse to them. So the comparison gets the
undecided check NEEDS_NETWORK.

The exception is a student whose samples nearly equal their partners, as far as their signatures show.
"""

from __future__ import annotations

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
#: A sample nearly equals its partner if their distance is at most NEAR_SHARE of the distance from the partner to its
#: nearest other seed, or if no cell differs by more than ROUNDING_LEVELS.
NEAR_SHARE, ROUNDING_LEVELS = 0.2, 2
MAX_UNLIKE_SHARE = 0.05  # of the pairs, since a good engine draws another scene now and then


def needs_network(results: AlignedResults, gates: Gates, outcomes: Sequence[Outcome]) -> bool:
    """Return whether a comparison gets the check NEEDS_NETWORK. `outcomes` are what the `gates` have decided.

    It does if only thumbnails have judged the diversity and found no collapse, unless the student repeats the base's
    samples. A user's gates file can choose to rely on thumbnails in three ways: it replaces the default gates, it sets
    its own gate on PICTURES_ALIKE, or it turns off the gate of a better metric that was measured.
    """
    user_relies_on_thumbnails = not gates.is_default or PICTURES_ALIKE in gates.user_settings
    if user_relies_on_thumbnails or results.same_files:
        return False
    statuses = {outcome.metric: outcome.status for outcome in outcomes if outcome.status != NOT_MEASURED}
    if statuses.get(PICTURES_ALIKE) == FAILED:  # the thumbnails have proven a collapse
        return False
    judged = list(statuses)
    if gates.is_off(PICTURES_ALIKE):  # turning off even this gate must not let the student pass
        judged.append(PICTURES_ALIKE)
    if not _only_thumbnails_judged(results, judged):
        return False
    for metric in gates.turned_off:
        if _is_better_than_thumbnails(metric) and results.availability(metric).in_base:
            return False
    return not _repeats_the_base(results)


def _only_thumbnails_judged(results: AlignedResults, judged: Sequence[str]) -> bool:
    """Return whether PICTURES_ALIKE is the only one of the `judged` metrics that has compared a prompt's seeds."""
    return results.has_seeds and PICTURES_ALIKE in judged and not any(map(_is_better_than_thumbnails, judged))


def _is_better_than_thumbnails(metric: str) -> bool:
    """Return whether a metric measures the diversity between a prompt's seeds by other means than thumbnails."""
    return metric == "seeds_alike" or compares_seeds(metric)


def _repeats_the_base(results: AlignedResults) -> bool:
    """Return whether nearly all of the student's samples nearly equal their partners, as after a conversion to another
    engine or format. The student is then as diverse as the base."""
    pairs = [(base_row, row) for base_row, row in results.paired_rows if key_of(row) not in results.skipped_pairs]
    misses = 0
    with results.signature_readers() as (read_base, read_student):
        for prompt_pairs in grouped(pairs, lambda pair: pair[0]["id"]).values():
            in_base = [read_base(base_row.get("sha256", "")) for base_row, _ in prompt_pairs]
            in_student = [read_student(row.get("sha256", "")) for _, row in prompt_pairs]
            misses += _count_unlike_pairs(in_base, in_student)
            if misses > MAX_UNLIKE_SHARE * len(pairs):
                return False
    return bool(pairs)


def _count_unlike_pairs(in_base: Sequence[Signature | None], in_student: Sequence[Signature | None]) -> int:
    """Return how many pairs of one prompt are not shown to be nearly equal.

    "Nearly" is measured against the distance between the base's seeds, which may differ in only a small thing.
    """
    colours = [signature.cells[..., TONE].astype(np.float32) for signature in (*in_base, *in_student) if signature]
    lacks_a_signature = len(colours) < 2 * len(in_base)
    grids_differ = len({cells.shape for cells in colours}) > 1
    if lacks_a_signature or grids_differ:
        return len(in_base)
    base, student = np.stack(colours).reshape(2, len(in_base), -1)  # each (seeds, all values of a sample)
    count = 0
    for index, difference in enumerate(student - base):
        to_other_seeds = np.linalg.norm(np.delete(base, index, axis=0) - base[index], axis=1)
        to_nearest_seed = to_other_seeds.min(initial=np.inf)  # a prompt with one seed has no diversity to lose
        is_near = np.linalg.norm(difference) <= NEAR_SHARE * to_nearest_seed
        if not is_near and abs(difference).max() > ROUNDING_LEVELS:
            count += 1
    return count
