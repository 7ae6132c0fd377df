"""Reads from a stored result what has measured it: the estimator of optical flow, and the networks.

Values from different estimators or weights cannot be compared, so a student has to be measured like its stored base.
For example, if RAFT measured the base's optical flow, the student must not fall back on OpenCV's DIS.

A result's provenance has an entry for each network, such as {"name": "raft_large", "sha256": "..."}.
SOURCES lists the networks whose weights pdmd can download.
"""

from collections.abc import Mapping
from typing import Any

from ...features.dis import VERSIONS as DIS_BY_VERSION
from ...features.estimators import RAFT
from ...features.weights_sources import SOURCES
from ...metrics.table import FLOW, METRICS, spec
from ...results.saved import SavedResult
from ..gate_files import Gates


def flow_of(saved: SavedResult) -> str | None:
    """Return the estimator of a result's optical flow: RAFT, or the name of a version of DIS.

    Returns None if the result has no flow, or if this version of pdmd does not have its estimator.
    """
    name = saved.result.measured.flow_name
    if name == "raft_large":
        return RAFT
    return name if name in DIS_BY_VERSION else None


def networks_behind(saved: SavedResult) -> dict[str, Mapping[str, Any]]:
    """Return the entry of each network that measured a result, by the network's name in SOURCES."""
    records = {}
    for name, record in saved.result.provenance.items():
        # An entry is stored under the name of its metric, but the estimator of optical flow under "flow".
        network = spec(FLOW if name == "flow" else name).network
        if network in SOURCES and isinstance(record, Mapping) and "sha256" in record:
            records[network] = record
    return records


def networks_to_match(base: SavedResult, gates: Gates | None) -> set[str]:
    """Return the names of the base's networks that must measure the student too.

    These are RAFT, and the networks without which one of the `gates` would fail. None stands for the default gates,
    which judge the metrics of every network.
    """
    metrics = list(METRICS) if gates is None or gates.extends_default else [gate.metric for gate in gates.gates]
    enabled = [metric for metric in metrics if not (gates and gates.is_off(metric))]
    gated = {spec(metric).network for metric in enabled if base.has(metric)}
    return networks_behind(base).keys() & {"raft", *gated}
