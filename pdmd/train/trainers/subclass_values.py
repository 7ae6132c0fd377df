"""Collects the numbers inside any Python value into a set, to find out whether a user's state is saved.

A user's subclass of Trainer may keep state in its attributes, and must then add that state to its `state_dict`. The two
may hold it in different forms, such as a scheduler and the scheduler's own state dict, so only their numbers are
compared. A run calls `values_in` on an attribute and on the `state_dict`. If numbers of the attribute are missing from
the `state_dict`, it can warn that a resumed run would differ.

Only the types in `_parts_of` are read, and only a few elements of each tensor. So no data set and no frozen network is
loaded.
"""

from __future__ import annotations

import random
import zlib
from collections import deque
from collections.abc import Hashable, Iterable, Set
from contextlib import suppress
from numbers import Number
from typing import Any

import numpy as np
import torch
from torch import Generator, Tensor, nn
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

#: In an attribute, a list of more than MAX_ITEMS or a tensor of more than MAX_ELEMENTS is taken for data, and not read.
MAX_ITEMS, MAX_ELEMENTS = 1000, 2**16
#: A vector of bytes up to this length is read whole. The state of torch's generator for the CPU has 5,056.
MAX_STATE_BYTES = 2**13
#: About this many elements of a tensor are read.
SAMPLED_ELEMENTS = 64


def values_in(value: object, skipped: Iterable[object] = (), is_saved: bool = False) -> Set[Hashable]:
    """Return the set of numbers inside a value. For example, {"lr": 0.1, "steps": [1, 2]} gives {0.1, 1, 2}.

    The `skipped` objects are left out. So are large lists and tensors, which are taken for training data. Pass
    `is_saved` for a value that is known to be state, such as a `state_dict`; it is then read whatever its size.
    """
    numbers: set[Hashable] = set()
    # `seen` holds each object as well as its id. Python could otherwise free a temporary object, and reuse its id.
    seen = {id(item): item for item in skipped}
    to_visit: list[Any] = [value]
    while to_visit:
        item = to_visit.pop()
        if isinstance(item, Number):
            if item == item:  # leave out NaN, which would differ from itself
                numbers.add(item)
        elif id(item) not in seen:
            seen[id(item)] = item
            with suppress(Exception):  # what cannot be read, such as a lazy module's weights, must not end the run
                if is_saved or not _is_data(item):
                    to_visit += _parts_of(item)
    return numbers


def _is_data(item: object) -> bool:
    """Return whether an item is so large that it is taken for the user's data, and not for state."""
    if isinstance(item, Tensor):
        return item.numel() > MAX_ELEMENTS and not item.requires_grad
    if isinstance(item, np.ndarray):
        return item.size > MAX_ELEMENTS or isinstance(item, np.memmap)
    return len(_items_of(item)) > MAX_ITEMS


def _parts_of(item: object) -> list[object]:
    """Return the numbers and objects directly inside an item; empty if its type is not one that is read."""
    if isinstance(item, Tensor) and item.dtype == torch.uint8 and item.ndim == 1 and len(item) <= MAX_STATE_BYTES:
        # This may be a random generator's state. A draw changes only a few of its bytes, which a sample of the elements
        # would miss, so all bytes go into a checksum.
        return [zlib.crc32(item.cpu().numpy().tobytes())]
    if isinstance(item, Tensor):
        return _sampled_elements(item)
    if isinstance(item, np.ndarray):
        return item.flat[:: _stride(item.size)].tolist()
    if isinstance(item, nn.Module):
        return [weights for weights in item.parameters() if weights.requires_grad]
    if isinstance(item, Optimizer):
        # The moments are as large as the weights. Without `is_saved`, they would be taken for data.
        return list(values_in(item.state, is_saved=True))
    if isinstance(item, LRScheduler):
        return [item.state_dict()]
    if isinstance(item, Generator | np.random.Generator | np.random.RandomState | random.Random):
        return list(values_in(_state_of(item), is_saved=True))
    return list(_items_of(item))


def _state_of(rng: Generator | np.random.Generator | np.random.RandomState | random.Random) -> object:
    """Return a random generator's state, as a `state_dict` would hold it."""
    if isinstance(rng, np.random.Generator):
        return rng.bit_generator.state
    if isinstance(rng, random.Random):
        return rng.getstate()
    return rng.get_state()


def _items_of(item: Any) -> Any:
    """Return the items of a plain container, and () for anything else.

    A subclass of dict gives only the values that it has stored, so a lazy dict loads nothing.
    """
    if isinstance(item, dict):
        return dict.values(item)
    return item if type(item) in (list, tuple, deque) else ()


def _sampled_elements(x: Tensor) -> list[object]:
    """Return about SAMPLED_ELEMENTS evenly spaced elements of a tensor; none for a subclass of Tensor."""
    x = getattr(x, "_local_tensor", x).detach()  # this rank's shard, if x is sharded
    return x.flatten()[:: _stride(x.numel())].tolist() if type(x) is Tensor else []


def _stride(size: int) -> int:
    """Return the distance between sampled elements. It is odd, so that they are not all in one column of a matrix."""
    stride = size // SAMPLED_ELEMENTS
    return stride if stride % 2 == 1 else stride + 1
