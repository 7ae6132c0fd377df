"""Offloads the tensors that a forward pass saves for its backward pass into host memory."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from torch import Tensor
from torch.autograd.graph import save_on_cpu, saved_tensors_hooks
from torch.utils.weak import WeakIdKeyDictionary


@contextmanager
def offloading_activations(pin_memory: bool) -> Iterator[None]:
    """Work as torch's `save_on_cpu`, but copy a tensor only once, however often it is saved.

    Every checkpointed block saves all its inputs, and most of these are shared: the prompt, the positions and the
    timestep's embedding. With a timestep for each token, that embedding is 6 times as large as the block's own input.
    """
    hooks = save_on_cpu(pin_memory)
    copies: Any = WeakIdKeyDictionary()  # it must not keep a tensor alive on the device

    def pack(tensor: Tensor) -> Any:
        version, copy = copies.get(tensor, (None, None))
        if version != tensor._version:  # it is new, or was changed in place
            copy = hooks.pack_hook(tensor)
            copies[tensor] = tensor._version, copy
        return copy

    try:
        with saved_tensors_hooks(pack, hooks.unpack_hook):
            yield
    finally:
        copies.clear()
