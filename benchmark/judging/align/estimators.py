"""Reads from a stored result which estimator of optical flow, and which networks' weights, have measured it.

Values from different estimators or weights cannot be compared, so a student has to be measured like its stored base.
A `record` is one network's entry in a result's provenance.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ...features.dino import RELEASED
from ...features.dis import VERSIONS
from ...features.weights_sources import RELEASED_TRUNKS, SOURCES, VGG, WeightsSource
from ...metrics.table import FLOW, METRICS, spec
from ...results.saved import SavedResult
from ..gate_files import Gates
from .availability import can_compare

RAFT = "RAFT"  # what `flow_of` returns for RAFT, in place of the name of a version of DIS


def flow_of(saved: SavedResult) -> str | None:
    """Return the estimator of a result's optical flow: RAFT, or the name of a version of DIS.

    Returns None if the result has no flow, or if this version of pdmd does not have its estimator.
    """
    name = saved.result.measured.flow_name
    if name == "raft_large":
        return RAFT
    return name if name in VERSIONS else None


def weights_of(record: Mapping[str, Any]) -> str | None:
    """Return a text that identifies a network's weights, or None if the record has none.

    This is usually the file's sha256. Some weights are published in several files, and are identified by their training
    instead, so that all those files count as the same.
    """
    if record.get("training") == "C_T_V1":  # torchvision's name for one of RAFT's checkpoints
        return "C_T_V1"
    if _is_published_vgg(record):
        return "ImageNet (VGG-16)"
    # RELEASED has the checksums of DINOv3's published weights, which were trained on LVD-1689M.
    dinov3_size = RELEASED.get(str(record.get("sha256"))[:8])
    return f"LVD-1689M ({dinov3_size})" if dinov3_size else record.get("sha256")


def _is_published_vgg(record: Mapping[str, Any]) -> bool:
    return RELEASED_TRUNKS.get(str(record.get("sha256"))[:8]) == "vgg"


def alternative_in(record: Mapping[str, Any]) -> WeightsSource | None:
    """Return where to get the record's weights if they are a published alternative to the default; otherwise None.

    The only such case is LPIPS on VGG-16 instead of AlexNet. `--fetch` alone would download the default weights.
    """
    return VGG if _is_published_vgg(record) else None


def networks_behind(saved: SavedResult) -> dict[str, Mapping[str, Any]]:
    """Return the record of each network that measured a result, by the network's name in SOURCES."""
    records = {}
    for name, record in saved.result.provenance.items():
        network = spec(FLOW if name == "flow" else name).network
        if network in SOURCES and isinstance(record, Mapping) and "sha256" in record:
            records[network] = record
    return records


def networks_to_match(base: SavedResult, gates: Gates | None) -> set[str]:
    """Return the names of the base's networks that must measure the student too.

    These are RAFT, and the networks without which one of the `gates` would fail. None stands for the default gates,
    which judge the metrics of every network.
    """
    metrics = [gate.metric for gate in gates.gates] if gates and not gates.extends_default else list(METRICS)
    if gates:
        metrics = [metric for metric in metrics if not gates.is_off(metric)]
    gated = {spec(metric).network for metric in metrics if can_compare(base, metric)}
    return networks_behind(base).keys() & {"raft", *gated}
