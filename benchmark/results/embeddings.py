"""Writes and reads the embeddings of a result's samples, which lie in .npz files beside result.json.

With these files, another model's samples can be compared with the result's samples later. A file holds three arrays
with a row for each sample: `id` (n,) of the prompt, `seed` (n,) and `embedding` (n, d).
"""

import zipfile
from pathlib import Path

import numpy as np

from pdmd.errors import UserError, first_line
from pdmd.io.files import write_atomically

from ..upgrade.results import seeds_of_embeddings

#: Vectors (d,) by prompt id, then seed.
Embeddings = dict[str, dict[int, np.ndarray]]
#: The file for each encoder. WORLD is for the encoder of a built-in test world, such as `sprites`.
WORLD, DINOV3, DINOV2 = "embeddings.npz", "dinov3.npz", "dinov2.npz"


def save(embeddings: Embeddings, path: Path) -> None:
    """Write the embeddings to `path`. If there are none, delete the file that an earlier run may have left."""
    rows = []
    for prompt_id, by_seed in embeddings.items():
        rows += [(prompt_id, seed, vector) for seed, vector in by_seed.items()]
    if not rows:
        path.unlink(missing_ok=True)
        return
    ids, seeds, vectors = zip(*rows, strict=True)
    # NumPy turns a mix of seeds below and above 2^63 into floats, which would round them. Save such seeds as text.
    fits_integer_array = np.array(seeds).dtype.kind in "iu"
    if not fits_integer_array:
        seeds = tuple(map(str, seeds))
    write_atomically(path, lambda temporary: np.savez(temporary, id=ids, seed=seeds, embedding=np.stack(vectors)))


def load(path: Path) -> Embeddings:
    """Return the embeddings in a file, or an empty dict if there is no file. Raises UserError if it is damaged."""
    if not path.is_file():
        return {}
    try:
        if not zipfile.is_zipfile(path):  # NumPy would take it for a pickle, and advise loading it unsafely
            raise ValueError("it is not a whole .npz file")
        with np.load(path, allow_pickle=False) as file:
            ids, seeds, vectors = (file[name] for name in ("id", "seed", "embedding"))
            if ids.ndim != 1 or vectors.ndim != 2 or not np.isfinite(vectors).all():
                raise ValueError("its arrays are not embeddings")
            embeddings: Embeddings = {}
            whole_seeds = seeds_of_embeddings(ids.tolist(), seeds.tolist())
            for prompt_id, seed, vector in zip(ids.tolist(), whole_seeds, vectors, strict=True):
                embeddings.setdefault(prompt_id, {})[seed] = vector
            return embeddings
    except Exception as error:  # whatever a damaged archive makes its reader raise
        raise UserError(f"cannot read the embeddings {path} ({first_line(error)}); run the benchmark again") from error
