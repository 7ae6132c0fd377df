"""Says which of the Phased DMD paper's metrics a result lacks, and how to get them.

The paper has four metrics: optical flow, dynamic degree, DINOv3 similarity and LPIPS. Each needs a network, and a
metric without a network may stand in for it. For example, OpenCV's DIS replaces the network RAFT for optical flow.
"""

from collections.abc import Sequence

from ...features.weights import can_run, with_size
from ...metrics.table import name_by_dis, spec, title
from ...results.causes import causes_of
from ...results.schema import Result

#: The paper's metrics, each with the metrics that can stand in for it. The first stand-in that a result has is used.
STAND_INS = {
    "optical_flow": (name_by_dis("optical_flow"),),
    "dynamic_degree": (name_by_dis("dynamic_degree"),),
    "dinov3_similarity": ("sprites_similarity", "pictures_alike"),
    "lpips": ("sprites_distance", "pictures_alike"),
}
#: If DIS was chosen on purpose, by an option or to match the base, the user has to undo that choice to get RAFT.
HOW_TO_UNDO_DIS = {"option": "Leave out --flow", "base": "The stored base has only DIS, so measure both models"}


def note_on_lacking_metrics(result: Result) -> str:
    """Return sentences on which of the paper's metrics did not run, and how to get the weights.

    Return "" if all of the paper's metrics in this suite ran.
    """
    lacking = _lacking_metrics(result)
    return f"The {_did_not_run(lacking)}. {how_to_run(result)}" if lacking else ""


def lines_on_lacking_metrics(result: Result) -> list[str]:
    """Return a line for the screen on the paper's metrics that did not run, even by the user's choice, or no line."""
    lacking = _lacking_metrics(result, "waived")
    return [f"the {_did_not_run(lacking)}"] if lacking else []


def _did_not_run(metrics: Sequence[str]) -> str:
    by_raft = " by RAFT" if "raft" in _networks(metrics) else ""
    return f"paper's {' and '.join(map(title, metrics))}{by_raft} did not run"


def how_to_run(result: Result) -> str:
    """Return advice for a result that lacks such metrics, such as "Add --fetch to measure with RAFT-large (21 MB)"."""
    networks = _networks(_lacking_metrics(result))
    instruction = "Add" if can_run() else "Install torch, and add"
    how_to_undo = HOW_TO_UNDO_DIS.get(causes_of(result).flow_chosen_by)
    if how_to_undo and "raft" in networks:
        instruction = f"{how_to_undo}, and {instruction.lower()}"
    return f"{instruction} --fetch to measure with {' and '.join(map(with_size, networks))}."


def _lacking_metrics(result: Result, *further_statuses: str) -> list[str]:
    """Return the paper's metrics that did not run, for want of their networks or because DIS measured them."""
    statuses = "not asked", "unavailable", *further_statuses
    without_network = [name for name in STAND_INS if result.record(name).status in statuses]
    return [name for name in STAND_INS if result.metric(name_by_dis(name)) or name in without_network]


def _networks(metrics: Sequence[str]) -> list[str]:
    return list(dict.fromkeys(str(spec(name).network) for name in metrics))
