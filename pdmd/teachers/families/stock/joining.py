"""Joins the denoiser's calls for several samples into one call, and splits its output again.

Nothing here knows a model. A pipeline calls its denoiser with some `rows` for one sample: two if it guides in one
batch, and otherwise one. A tensor or a list of that length belongs to the sample, and so does a tensor with a single
number, such as a timestep. Any other argument must be the same for all samples.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain
from typing import Any

import torch
from torch import Tensor
from torch.utils._pytree import tree_flatten, tree_unflatten


def can_join(first: Any, other: Any, rows: int) -> bool:
    """Whether the arguments of two samples fit into one call."""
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
    """The arguments of one call for all samples, from those of each sample. They must pass `can_join`."""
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
    """Each sample's part of a joined call's output. Raises ValueError if the output has another number of rows."""
    leaves, structure = tree_flatten(output, is_leaf=lambda value: isinstance(value, list))
    parts_of_each_leaf = [_split_leaf(leaf, samples, rows) for leaf in leaves]
    return [tree_unflatten(parts, structure) for parts in zip(*parts_of_each_leaf, strict=True)]


def _split_leaf(leaf: Any, samples: int, rows: int) -> list[Any]:
    if not isinstance(leaf, Tensor | list):
        return [leaf] * samples
    if len(leaf) != samples * rows:
        raise ValueError(f"its network returns {len(leaf)} rows for {samples * rows}")
    if isinstance(leaf, list):
        return [leaf[i : i + rows] for i in range(0, len(leaf), rows)]
    return [part.clone() for part in leaf.split(rows)]  # autograd would not let the pipeline change a view in place
