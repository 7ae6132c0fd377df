"""The memory of a simulated GPU: its peak, what it holds there, and the FLOPs of its operations."""

import math
import threading
import weakref
from collections import Counter
from collections.abc import Iterable
from typing import Any

import torch
from torch import Tensor, UntypedStorage
from torch.utils._pytree import tree_leaves
from torch.utils.flop_counter import flop_registry

from pdmd.train.memory.estimate import GATHERED


class Meter:
    """Watches the operations of a `fake_gpu`, or of another device. Its `size`, what is `used` now and the `peak` are
    bytes. `flops` counts those of matrix products, convolutions and attention."""

    def __init__(self, device: str = "cuda", size: float = math.inf) -> None:
        self.device, self.size, self.flops = device, size, 0.0
        self.used = self.peak = 0
        self._live: dict[int, tuple[int, int]] = {}  # a storage's address -> its number and its bytes
        self._numbered = 0
        self._lock = threading.RLock()  # the benchmark measures on several threads
        self._at_peak: dict[int, int] = {}  # the bytes of each storage, by its number, when there were most
        self._names: dict[int, str] = {}  # of storages, by their numbers
        self._tensors: dict[int, str] = {}  # of tensors, by their ids

    def restart(self) -> None:
        """Forget the peak so far."""
        self.peak, self._at_peak = self.used, dict(self._live.copy().values())

    def count(self, func: Any, args: Any, kwargs: dict[str, Any], result: Any) -> None:
        """See an operation and what it returned."""
        tensors = [x for x in tree_leaves(result) if isinstance(x, Tensor) and x.device.type == self.device]
        if tensors and func._overloadpacket in flop_registry:
            self.flops += flop_registry[func._overloadpacket](*args, **kwargs, out_val=result)
        for x in tensors:
            self.allocate(x.untyped_storage())

    def holds(self, storage: UntypedStorage) -> bool:
        return storage._cdata in self._live

    def allocate(self, storage: UntypedStorage) -> None:
        """Count a storage's bytes until it is freed. Raises torch.OutOfMemoryError if there is no room for them."""
        with self._lock:
            if self.holds(storage):
                return
            needed = storage.nbytes()
            self._check_room(needed)
            self._numbered += 1
            self._live[storage._cdata] = (self._numbered, 0)
            weakref.finalize(storage, self._free, storage._cdata)
            self._resize(storage._cdata, needed)

    def resized(self, storage: UntypedStorage) -> None:
        """See a storage that has another size now: FSDP gives back the memory of gathered weights in this way."""
        if self.holds(storage):
            number, before = self._live[storage._cdata]
            self._check_room(storage.nbytes() - before)
            self._names[number] = GATHERED
            self._resize(storage._cdata, storage.nbytes())

    def _check_room(self, needed: int) -> None:
        free = self.size - self.used
        if needed > free:
            raise torch.OutOfMemoryError(f"CUDA out of memory. Tried to allocate {needed} bytes; {free} are free.")

    def _resize(self, address: int, size: int) -> None:
        number, before = self._live[address]
        self._live[address] = number, size
        self.used += size - before
        if self.used > self.peak:
            self.restart()

    def _free(self, address: int) -> None:
        with self._lock:
            self.used -= self._live.pop(address)[1]

    def name(self, name: str, tensors: Iterable[Tensor]) -> None:
        """Label tensors. A label follows its tensor to another device."""
        for x in tensors:
            self._tensors[id(x)] = name
            self.moved(x)

    def moved(self, x: Tensor) -> None:
        """See a tensor that has other data now."""
        storage = self._live.get(getattr(x, "_local_tensor", x).untyped_storage()._cdata)
        if storage and id(x) in self._tensors:
            self._names[storage[0]] = self._tensors[id(x)]

    def parts(self, rest: str) -> dict[str, float]:
        """The bytes at the peak by the names of the tensors. Those without a name are `rest`."""
        parts = Counter[str]()
        for number, size in self._at_peak.items():
            parts[self._names.get(number, rest)] += size
        return dict(parts)
