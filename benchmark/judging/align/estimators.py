"""Which estimator of flow, and which weights, have measured a result."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ...features.dino import RELEASED
from ...features.dis import VERSIONS
from ...features.weights import RELEASED_TRUNKS, SOURCES, VGG, WeightsSource
from ...metrics.table import FLOW, METRICS, spec
from ...results.saved import SavedResult
from ..gate_files import Gates
from .paired_values import can_compare

RAFT = "RAFT"  # stands beside the names of DIS's versions


def flow_of(saved: SavedResult) -> str | None:
    """RAFT, or the version of DIS that measured a result; None if it has no flow that this version can measure."""
    name = saved.result.provenance.get("flow", {}).get("name")
    if name == "raft_large":
        return RAFT
    return name if name in VERSIONS else None


def weights_of(record: Mapping[str, Any]) -> str | None:
    """What identifies the weights in a network's provenance: their sha256, or their training if several published
    files are known to hold it."""
    if record.get("training") == "C_T_V1":
        return "C_T_V1"
    if _is_published_vgg(record):
        return "ImageNet (VGG-16)"
    dinov3_size = RELEASED.get(str(record.get("sha256"))[:8])
    return f"LVD-1689M ({dinov3_size})" if dinov3_size else record.get("sha256")


def _is_published_vgg(record: Mapping[str, Any]) -> bool:
    return RELEASED_TRUNKS.get(str(record.get("sha256"))[:8]) == "vgg"


def alternative_in(record: Mapping[str, Any]) -> WeightsSource | None:
    """Return the source of the weights in a network's provenance, if they are the published alternative to the
    network's default. `--fetch` alone would not get these weights."""
    return VGG if _is_published_vgg(record) else None


def networks_behind(saved: SavedResult) -> dict[str, Mapping[str, Any]]:
    """The provenance of each network that measured a result, by its name in SOURCES."""
    records = {}
    for name, record in saved.result.provenance.items():
        network = spec(FLOW if name == "flow" else name).network
        if network in SOURCES and isinstance(record, Mapping) and "sha256" in record:
            records[network] = record
    return records


def networks_to_match(base: SavedResult, gates: Gates | None) -> set[str]:
    """The base's networks that a student needs too: RAFT, and those without which a gate would fail. The default gates
    judge every network's metrics."""
    metrics = [gate.metric for gate in gates.gates] if gates else METRICS
    gated = {spec(metric).network for metric in metrics if can_compare(base, metric)}
    return networks_behind(base).keys() & {"raft", *gated}
