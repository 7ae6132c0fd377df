"""Finds the tensors of a checkpoint that its conversion to a pipeline has left out."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import torch
from torch import Tensor

from pdmd.teachers.sources.headers import QUANTISATION_MARK, scales_in, tensor_files
from pdmd.teachers.sources.quantised import read_weight


def left_out(original: Path, converted: Sequence[Path], dtype: str, first: tuple[str, ...]) -> list[str]:
    """The tensors of the file `original` that its conversion to `dtype` has lost.

    A converter does not tell which names it has used, so tensors are recognised by their values. They may have been
    reshaped, transposed, or split into queries, keys and values. Of equal tensors, those whose names begin with one of
    `first` count as the used ones.
    """
    precision, stored = getattr(torch, dtype), tensor_files([original])
    available: Counter[tuple[int, int]] = Counter()
    for file in converted:
        of_part = tensor_files([file])
        available.update(_fingerprint(read_weight(name, of_part, {}).to(precision)) for name in of_part)
    scales, lost = scales_in(stored), []
    weights = [name for name in stored.keys() - scales.values() if not QUANTISATION_MARK.search(name)]
    for name in sorted(weights, key=lambda name: (not name.startswith(first), name)):
        x = read_weight(name, stored, scales).to(precision)
        needed = Counter(map(_fingerprint, x.chunk(3) if ".in_proj_" in name else [x]))
        if all(available[fingerprint] >= count for fingerprint, count in needed.items()):
            available.subtract(needed)
        else:
            lost.append(name)
    return lost


def _fingerprint(x: Tensor) -> tuple[int, int]:
    """The number of elements and the sum of their bit patterns, which does not depend on their order."""
    bits = x.flatten().view(torch.int32 if x.element_size() == 4 else torch.int16)
    return len(bits), int(bits.sum(dtype=torch.int64))
