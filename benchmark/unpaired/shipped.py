"""Sets of a published teacher's images that come with pdmd, so that its first benchmark takes minutes and not hours.

Each set is a safetensors file in shipped_sets/. It has the embeddings for a range of seeds, the first few images, and a
record of what made them. `python -m tests.scripts.ship_sets` makes the files.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import safetensors

from pdmd.errors import UserError
from pdmd.io.checksums import REINSTALL

from ..features.dino import PREPROCESSING

FOLDER = Path(__file__).with_name("shipped_sets")
#: A model's "identity" is the dict that says which model it is. These keys of it say where and how the model is
#: computed. They are ignored when a set is looked up, because their effect on a metric is far smaller than chance.
OF_THE_MACHINE = ("path", "dtype", "device")


@dataclass(frozen=True)
class ShippedSet:
    """`embeddings` (n, d) belong to consecutive seeds. `pixels`, uint8 (16, H, W, 3), are the first images."""

    embeddings: np.ndarray
    pixels: np.ndarray
    provenance: dict[str, Any]


def sampler_record(identity: Mapping[str, Any], encoder_sha256: str, first_seed: int) -> dict[str, Any]:
    """Return everything that decides a set's embeddings, which is the key that `find` looks for."""
    model = {key: value for key, value in identity.items() if key not in OF_THE_MACHINE}
    return {"model": model, "encoder": encoder_sha256, "preprocessing": PREPROCESSING, "first_seed": first_seed}


def find(wanted: Mapping[str, Any]) -> ShippedSet | None:
    """Return the shipped set that was made with exactly this `sampler_record`, or None if pdmd has no such set. Raises
    UserError if a file is damaged."""
    for path in sorted(FOLDER.glob("*.safetensors")):
        try:
            with safetensors.safe_open(path, "np") as file:
                record = json.loads(file.metadata()["record"])
                if record["recipe"] == wanted:
                    embeddings = file.get_tensor("embeddings").astype(np.float32)
                    return ShippedSet(embeddings, file.get_tensor("pixels"), record["provenance"])
        except (OSError, ValueError, KeyError, safetensors.SafetensorError) as error:
            raise UserError(f"{path} is damaged: {REINSTALL}") from error
    return None
