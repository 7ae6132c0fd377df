"""The numbers in a subclass's attribute and in its `state_dict`, as sets that can be compared.

Only the types below are read, and only a few elements of each tensor. So no data set and no frozen network is loaded.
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

#: In an attribute, a longer list or a larger tensor is taken for data, and is not read.
MAX_ITEMS, MAX_ELEMENTS = 1000, 2**16
#: A vector of bytes up to this length is read whole. The state of torch's generator for the CPU has 5,056.
MAX_STATE_BYTES = 2**13
#: About this many elements of a tensor are read.
SAMPLED_ELEMENTS = 64


def values_in(value: object, skipped: Iterable[object] = (), is_saved: bool = False) -> Set[Hashable]:
    """The numbers inside a value, without the `skipped` objects. What `is_saved` is read whatever its size."""
    numbers: set[Hashable] = set()
    seen = {id(item): item for item in skipped}  # it keeps temporary objects alive, so that no id is used twice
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
    if isinstance(item, Tensor):
        return item.numel() > MAX_ELEMENTS and not item.requires_grad
    if isinstance(item, np.ndarray):
        return item.size > MAX_ELEMENTS or isinstance(item, np.memmap)
    return len(_items_of(item)) > MAX_ITEMS


def _parts_of(item: object) -> list[object]:
    if isinstance(item, Tensor) and item.dtype == torch.uint8 and item.ndim == 1 and len(item) <= MAX_STATE_BYTES:
        return [zlib.crc32(item.cpu().numpy().tobytes())]  # a generator's state, of which a draw changes a few bytes
    if isinstance(item, Tensor):
        return _sampled_elements(item)
    if isinstance(item, np.ndarray):
        return item.flat[:: _stride(item.size)].tolist()
    if isinstance(item, nn.Module):
        return [weights for weights in item.parameters() if weights.requires_grad]
    if isinstance(item, Optimizer):
        return list(values_in(item.state, is_saved=True))  # the moments, which are as large as the weights
    if isinstance(item, LRScheduler):
        return [item.state_dict()]
    if isinstance(item, Generator | np.random.Generator | np.random.RandomState | random.Random):
        return list(values_in(_state_of(item), is_saved=True))
    return list(_items_of(item))


def _state_of(rng: Generator | np.random.Generator | np.random.RandomState | random.Random) -> object:
    """A random generator's state, as a `state_dict` would hold it."""
    if isinstance(rng, np.random.Generator):
        return rng.bit_generator.state
    if isinstance(rng, random.Random):
        return rng.getstate()
    return rng.get_state()


def _items_of(item: Any) -> Any:
    """The items of a plain container. A subclass of dict gives what it has stored, so a lazy one loads nothing."""
    if isinstance(item, dict):
        return dict.values(item)
    return item if type(item) in (list, tuple, deque) else ()


def _sampled_elements(x: Tensor) -> list[object]:
    x = getattr(x, "_local_tensor", x).detach()  # this rank's shard, if x is sharded
    return x.flatten()[:: _stride(x.numel())].tolist() if type(x) is Tensor else []


def _stride(size: int) -> int:
    """It is odd, so that the sampled elements do not all lie in one column of a matrix."""
    stride = size // SAMPLED_ELEMENTS
    return stride if stride % 2 == 1 else stride + 1
