"""Keeps a student from passing on thumbnails alone. They can prove that its diversity has collapsed, but cannot rule
that out: one scene in several crops looks diverse to them."""

from __future__ import annotations

from collections.abc import Sequence

from ..metrics.table import PICTURES_ALIKE, compares_seeds
from .align.aligned_results import AlignedResults
from .checks import FAILED, NOT_MEASURED, UNDECIDED, Check
from .gate_files import Gates
from .gates import Outcome

NEEDS_NETWORK = Check("diversity between seeds", UNDECIDED, "a collapse cannot be ruled out without --fetch")


def only_thumbnails_judged(results: AlignedResults, judged: Sequence[str]) -> bool:
    """Return whether PICTURES_ALIKE is the only one of the `judged` metrics that has compared a prompt's seeds."""
    has_better_metric = any(metric == "seeds_alike" or compares_seeds(metric) for metric in judged)
    return results.has_seeds and PICTURES_ALIKE in judged and not has_better_metric


def needs_network(results: AlignedResults, gates: Gates, outcomes: Sequence[Outcome]) -> bool:
    """Return whether a comparison gets the check NEEDS_NETWORK.

    Only the default gates demand more than thumbnails. A file that names PICTURES_ALIKE has chosen to rely on them.
    """
    if not gates.is_default or PICTURES_ALIKE in gates.tables or results.same_files:
        return False
    statuses = {outcome.metric: outcome.status for outcome in outcomes if outcome.status != NOT_MEASURED}
    return only_thumbnails_judged(results, list(statuses)) and statuses[PICTURES_ALIKE] != FAILED
