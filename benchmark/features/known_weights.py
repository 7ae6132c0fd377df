"""Recognises the published weights in a network's provenance, such as {"name": "raft_large", "sha256": "..."}."""

from collections.abc import Mapping
from typing import Any

from .dino import RELEASED
from .weights_sources import RELEASED_TRUNKS, VGG, WeightsSource


def weights_of(record: Mapping[str, Any]) -> str | None:
    """Return a text that identifies a network's weights, or None if the record has none.

    This is usually the file's sha256. Some weights are published in several files, and are identified by their training
    instead, so that all those files count as the same.
    """
    if record.get("training") == "C_T_V1":  # torchvision's name for the checkpoint of RAFT that pdmd downloads
        return "C_T_V1"
    if alternative_in(record):
        return "ImageNet (VGG-16)"
    # RELEASED has the checksums of DINOv3's published weights, which were trained on LVD-1689M.
    dinov3_size = RELEASED.get(str(record.get("sha256"))[:8])
    return f"LVD-1689M ({dinov3_size})" if dinov3_size else record.get("sha256")


def alternative_in(record: Mapping[str, Any]) -> WeightsSource | None:
    """Return where to get the record's weights if they are a published alternative to the default; otherwise None.

    The only such case is LPIPS with the "trunk" VGG-16 instead of AlexNet. A trunk is known by its checksum's start.
    """
    return VGG if RELEASED_TRUNKS.get(str(record.get("sha256"))[:8]) == "vgg" else None


def is_default(network: str, record: Mapping[str, Any]) -> bool:
    """Return whether pdmd downloads weights that are comparable with those in this network's record.

    RAFT, DINOv3 and LPIPS have several published variants, of which pdmd downloads one. DINOv2 and MUSIQ have only
    one. Qwen-VL counts as the user's own, because most devices load it only if --weights names it.
    """
    checksum = str(record.get("sha256"))[:8]
    is_default_by_network = {
        "raft": record.get("training") == "C_T_V1",
        "dinov3": RELEASED.get(checksum) == "large",
        "lpips_trunk": RELEASED_TRUNKS.get(checksum) == "alex",
    }
    return is_default_by_network.get(network, network != "qwen_vl")
