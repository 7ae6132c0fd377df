"""Joins the denoiser's calls for several samples into one call, and splits its output again.

Nothing here knows a particular model, so the shapes must show which arguments belong to a sample. `batch_size` is that
of the pipeline's call for one sample: two if it computes both branches of guidance in one batch, and otherwise one.

- A tensor or a list of the length `batch_size` belongs to the sample, and is concatenated.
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


def can_join(first: Any, other: Any, batch_size: int) -> bool:
    """Return whether the arguments of two samples fit into one call."""
    if type(first) is not type(other):
        return False
    if isinstance(first, Tensor):
        if (first.shape, first.dtype) != (other.shape, other.dtype):
            return False
        return first.ndim == 0 or len(first) == batch_size or torch.equal(first, other)
    if isinstance(first, dict):
        return first.keys() == other.keys() and all(can_join(first[key], other[key], batch_size) for key in first)
    if isinstance(first, list) and len(first) == batch_size and len(other) == batch_size:
        return True
    if isinstance(first, list | tuple):
        return len(first) == len(other) and all(can_join(a, b, batch_size) for a, b in zip(first, other, strict=True))
    return bool(first == other)


def join(arguments: Sequence[Any], batch_size: int) -> Any:
    """Return the arguments of one call for all samples.

    `arguments` has those of each sample, and must pass `can_join`.
    """
    first = arguments[0]
    if isinstance(first, Tensor):
        if first.ndim == 0:
            return torch.stack(list(arguments)).repeat_interleave(batch_size)
        return torch.cat(list(arguments)) if len(first) == batch_size else first
    if isinstance(first, dict):
        joined = {}
        for key in first:
            joined[key] = join([argument[key] for argument in arguments], batch_size)
        return joined
    if isinstance(first, list) and len(first) == batch_size:
        return list(chain.from_iterable(arguments))
    if isinstance(first, list | tuple):
        return type(first)(join(column, batch_size) for column in zip(*arguments, strict=True))
    return first


def split(output: Any, sample_count: int, batch_size: int) -> list[Any]:
    """Return each sample's part of a joined call's output, nested as the output is.

    Raises ValueError unless the output has `batch_size` rows for each.
    """
    leaves, structure = tree_flatten(output, is_leaf=lambda value: isinstance(value, list))
    parts_of_each_leaf = [_split_leaf(leaf, sample_count, batch_size) for leaf in leaves]
    return [tree_unflatten(parts, structure) for parts in zip(*parts_of_each_leaf, strict=True)]


def _split_leaf(leaf: Any, sample_count: int, batch_size: int) -> list[Any]:
    """Cut a tensor or a list into a part for each sample. Any other value is given to all samples."""
    if not isinstance(leaf, Tensor | list):
        return [leaf] * sample_count
    if len(leaf) != sample_count * batch_size:
        raise ValueError(f"its network returns {len(leaf)} rows for {sample_count * batch_size}")
    if isinstance(leaf, list):
        return [leaf[i : i + batch_size] for i in range(0, len(leaf), batch_size)]
    # autograd would not let the pipeline change a view in place.
    return [part.clone() for part in leaf.split(batch_size)]
