"""Finds the tensors of a single-file checkpoint that diffusers has left out in converting it to a pipeline.

diffusers silently drops the tensors that it has no place for, so the pipeline may be another model than the file.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import torch
from torch import Tensor

from pdmd.teachers.sources.headers import QUANTISATION_MARK, scales_in, tensor_files
from pdmd.teachers.sources.quantised import read_weight


def left_out(original: Path, converted: Sequence[Path], dtype: str, preferred_prefixes: tuple[str, ...]) -> list[str]:
    """Return the names of the tensors in the file `original` that are in none of the `converted` files.

    The converter renames tensors, and does not tell which it has used. So tensors are recognised by their values, in
    `dtype`, the precision of the conversion. They may have been reshaped, transposed, or split into queries, keys and
    values.

    Each converted tensor accounts for only one original. So if two originals are equal and only one was converted, the
    other is reported. Originals whose names begin with one of the `preferred_prefixes` are matched first.
    """
    precision = getattr(torch, dtype)
    original_tensors = tensor_files([original])
    unmatched: Counter[tuple[int, int]] = Counter()  # the fingerprints of the converted tensors
    for file in converted:
        converted_tensors = tensor_files([file])
        for name in converted_tensors:
            unmatched[_fingerprint(read_weight(name, converted_tensors, {}).to(precision))] += 1

    # A quantised file also has the scales of its weights and other marks of quantisation. These do not count as lost.
    scales = scales_in(original_tensors)
    weights = [name for name in original_tensors.keys() - scales.values() if not QUANTISATION_MARK.search(name)]
    lost = []
    for name in sorted(weights, key=lambda name: (not name.startswith(preferred_prefixes), name)):
        x = read_weight(name, original_tensors, scales).to(precision)
        is_fused_qkv = ".in_proj_" in name
        needed = Counter(map(_fingerprint, x.chunk(3) if is_fused_qkv else [x]))
        if all(unmatched[fingerprint] >= count for fingerprint, count in needed.items()):
            unmatched.subtract(needed)
        else:
            lost.append(name)
    return lost


def _fingerprint(x: Tensor) -> tuple[int, int]:
    """Return the number of elements and the sum of their bit patterns. Neither depends on the elements' order."""
    bits = x.flatten().view(torch.int32 if x.element_size() == 4 else torch.int16)
    return len(bits), int(bits.sum(dtype=torch.int64))
