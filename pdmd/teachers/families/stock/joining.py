"""Joins the denoiser's calls for several samples into one call, and splits its output again.

Nothing here knows a particular model, so the shapes must show which arguments belong to a sample. `rows` is the batch
size with which a pipeline calls its denoiser for one sample: two if it computes both branches of guidance in one batch,
and otherwise one. The rules are:

- A tensor or a list of the length `rows` belongs to the sample, and is concatenated.
- A tensor without dimensions, such as a timestep, also belongs to the sample. It is repeated for each row.
- Dicts, tuples and other lists are joined item by item.
- Any other argument must be the same for all samples, and is passed once.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain
from typing import Any

import torch
from torch import Tensor
from torch.utils._pytree import tree_flatten, tree_unflatten


def can_join(first: Any, other: Any, rows: int) -> bool:
    """Return whether the arguments of two samples fit into one call."""
    if type(first) is not type(other):
        return False
    if isinstance(first, Tensor):
        if (first.shape, first.dtype) != (other.shape, other.dtype):
            return False
        return first.ndim == 0 or len(first) == rows or torch.equal(first, other)
    if isinstance(first, dict):
        return first.keys() == other.keys() and all(can_join(first[key], other[key], rows) for key in first)
    if isinstance(first, list) and len(first) == rows and len(other) == rows:
        return True
    if isinstance(first, list | tuple):
        return len(first) == len(other) and all(can_join(a, b, rows) for a, b in zip(first, other, strict=True))
    return bool(first == other)


def join(arguments: Sequence[Any], rows: int) -> Any:
    """Return the arguments of one call for all samples.

    `arguments` has those of each sample, and must pass `can_join`.
    """
    first = arguments[0]
    if isinstance(first, Tensor):
        if first.ndim == 0:
            return torch.stack(list(arguments)).repeat_interleave(rows)
        return torch.cat(list(arguments)) if len(first) == rows else first
    if isinstance(first, dict):
        joined = {}
        for key in first:
            joined[key] = join([argument[key] for argument in arguments], rows)
        return joined
    if isinstance(first, list) and len(first) == rows:
        return list(chain.from_iterable(arguments))
    if isinstance(first, list | tuple):
        return type(first)(join(column, rows) for column in zip(*arguments, strict=True))
    return first


def split(output: Any, samples: int, rows: int) -> list[Any]:
    """Return each sample's part of a joined call's output, nested as the output is.

    `samples` is the number of samples. Raises ValueError unless the output has `rows` rows for each.
    """
    leaves, structure = tree_flatten(output, is_leaf=lambda value: isinstance(value, list))
    parts_of_each_leaf = [_split_leaf(leaf, samples, rows) for leaf in leaves]
    return [tree_unflatten(parts, structure) for parts in zip(*parts_of_each_leaf, strict=True)]


def _split_leaf(leaf: Any, samples: int, rows: int) -> list[Any]:
    """Cut a tensor or a list into a part for each sample. Any other value is given to all samples."""
    if not isinstance(leaf, Tensor | list):
        return [leaf] * samples
    if len(leaf) != samples * rows:
        raise ValueError(f"its network returns {len(leaf)} rows for {samples * rows}")
    if isinstance(leaf, list):
        return [leaf[i : i + rows] for i in range(0, len(leaf), rows)]
    return [part.clone() for part in leaf.split(rows)]  # autograd would not let the pipeline change a view in place
