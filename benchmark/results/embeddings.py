"""The embeddings of a result's samples, in a file beside it: another model's samples can then be compared with them."""

from __future__ import annotations

import zipfile
from pathlib import Path

import numpy as np

from pdmd.errors import UserError, first_line
from pdmd.io.files import write_atomically

#: Vectors (d,) by prompt id, then seed.
Embeddings = dict[str, dict[int, np.ndarray]]
#: The file for each encoder.
WORLD, DINOV3, DINOV2 = "embeddings.npz", "dinov3.npz", "dinov2.npz"


def save(embeddings: Embeddings, path: Path) -> None:
    """Write the embeddings. If there are none, an older file is deleted."""
    rows = [(key, seed, vector) for key, samples in embeddings.items() for seed, vector in samples.items()]
    if not rows:
        path.unlink(missing_ok=True)
        return
    ids, seeds, vectors = zip(*rows, strict=True)
    if np.array(seeds).dtype.kind not in "iu":  # seeds on both sides of 2^63 would be rounded
        seeds = tuple(map(str, seeds))
    write_atomically(path, lambda temporary: np.savez(temporary, id=ids, seed=seeds, embedding=np.stack(vectors)))


def load(path: Path) -> Embeddings:
    """The embeddings in a file, empty if there is none. Raises UserError if it is damaged."""
    if not path.is_file():
        return {}
    try:
        if not zipfile.is_zipfile(path):  # NumPy would take it for a pickle, and advise loading it unsafely
            raise ValueError("it is not a whole .npz file")
        with np.load(path, allow_pickle=False) as file:
            ids, seeds, vectors = (file[name] for name in ("id", "seed", "embedding"))
            if ids.ndim != 1 or vectors.ndim != 2 or not np.isfinite(vectors).all():
                raise ValueError("its arrays are not embeddings")
            rounded = seeds.dtype.kind == "f"  # older versions rounded seeds; a sample's position replaces its seed
            embeddings: Embeddings = {}
            for key, seed, vector in zip(ids.tolist(), seeds.tolist(), vectors, strict=True):
                samples = embeddings.setdefault(key, {})
                samples[len(samples) if rounded else int(seed)] = vector
            return embeddings
    except Exception as error:  # whatever a damaged archive makes its reader raise
        raise UserError(f"cannot read the embeddings {path} ({first_line(error)}); run the benchmark again") from error
