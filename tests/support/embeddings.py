"""Made-up embeddings for comparisons of unpaired sets."""

import json
from pathlib import Path

import cv2
import numpy as np

from pdmd.benchmark.metric_record import record_of_embeddings

CENTRES = np.random.default_rng(0).normal(size=(10, 16))


def record_as_embedded(folder: Path) -> None:
    """Make a result's record say that DINOv2 has embedded its samples. The test writes that file itself."""
    content = json.loads((folder / "result.json").read_text())
    content["provenance"]["judging"]["content"] = record_of_embeddings({}).as_json()
    content["provenance"].pop("seal", None)  # it does not list that file
    (folder / "result.json").write_text(json.dumps(content))


def unit(x: np.ndarray) -> np.ndarray:
    return x / np.linalg.norm(x, axis=-1, keepdims=True)


def draw(n: int, seed: int, groups: int = 10, offset: float = 0.0) -> np.ndarray:
    """Embeddings around the first `groups` of ten centres."""
    rng = np.random.default_rng(seed)
    return unit(CENTRES[rng.integers(groups, size=n)] + 0.5 * rng.normal(size=(n, 16)) + offset)


class Thumbnails:
    """An encoder that needs no weights."""

    digest = "thumbnails"

    def embed(self, images: np.ndarray) -> np.ndarray:
        small = [cv2.resize(image, (2, 2), interpolation=cv2.INTER_AREA).ravel() - 127.5 for image in images]
        return unit(np.array(small, np.float32))

    def provenance(self) -> dict[str, str]:
        return {"name": "thumbnails"}
