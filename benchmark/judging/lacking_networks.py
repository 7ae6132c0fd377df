"""Keeps a student from passing if a network could not be had for it or its base, until the user waives that network.

Only the networks that a gate needs count. For each of them:

    in the base's benchmark  in the student's  the check is
    it was unavailable       anything          undecided
    it was used              unavailable       undecided
    it was not asked for     unavailable       not made, since the student's values would have had no partner

The user waives a network by --without, or RAFT by a --flow that chooses DIS. The option may stand in the student's
benchmark or in the comparison.
"""

from ..features.weights import option_without
from ..features.weights_sources import SOURCES
from ..metrics.table import spec
from .align.aligned_results import AlignedResults
from .align.estimators import networks_behind
from .checks import UNDECIDED
from .evidence import Check, NotJudged
from .gate_files import Gates

NETWORKS = "networks"  # the name of the check


def check_networks(results: AlignedResults, gates: Gates) -> list[Check]:
    """Return an undecided check if the `gates` need networks that could not be had, and otherwise no check."""
    if results.same_files:  # no network could tell the two sides apart
        return []
    lacking_in_base = results.base.result.networks_that_are("unavailable")
    lacking_in_student = results.student.result.networks_that_are("unavailable")
    used_for_base = set(networks_behind(results.base))
    needed = {spec(gate.metric).network for gate in gates.gates}
    waived = results.waived_networks | results.student.result.networks_that_are("waived")
    unavailable = lacking_in_base | (lacking_in_student & used_for_base)
    lacking = (unavailable & needed) - waived
    names = [name for name in SOURCES if name in lacking]  # in a fixed order
    if not names:
        return []

    titles = " and ".join(SOURCES[name].name for name in names)
    if lacking.isdisjoint(lacking_in_base):
        sides = "the student"
    elif lacking.isdisjoint(lacking_in_student):
        sides = "the base"
    else:
        sides = "both models"
    waivers = " ".join(map(option_without, names))
    advice = f"get the weights (docs/metrics.md) and measure {sides} again, or do without them by adding {waivers}"
    return [Check(NETWORKS, UNDECIDED, f"{titles} could not be had to measure {sides}", evidence=NotJudged(advice))]
