"""A simulated GPU: its tensors have shapes, dtypes and devices, but no data, and no kernel runs.

torch's FakeTensorMode does most of it, and raises where a tensor is on the wrong device or of a wrong shape or dtype.
Autograd is missing: it asks a tensor's device for its streams, which fails where there is no GPU. Autocast, though, has
to learn that the tensor is on a GPU, or it would not apply CUDA's rules. Both ask in C++ and get their answer here:
autocast asks for the arguments of a call, autograd for its results.
"""

import warnings
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from typing import Any
from unittest import mock

import accelerate
import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torch._subclasses import fake_tensor
from torch._subclasses.fake_tensor import FakeTensor, FakeTensorMode
from torch.autograd.graph import get_gradient_edge
from torch.distributed.tensor import DTensor
from torch.overrides import TorchFunctionMode
from torch.utils._device import DeviceContext
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves, tree_map_only

from tests.support.simulation.cuda import (
    CPU,
    DEVICE,
    GPU,
    IS_CPU,
    IS_CUDA,
    IS_META,
    SET_DATA,
    aten,
    backward,
    check_generator,
    described_by_torch,
)
from tests.support.simulation.meter import Meter

NEUTRAL = torch.device("meta")
#: Draws of integers on the CPU are real: they decide how many steps run, and on which rows.
REAL = (aten.randint, aten.arange, aten.randperm)
#: What a fake number is when the program looks at it.
VALUES = {True: 1.0, False: 1}
#: Calls that set up the GPU of their first argument.
SET_UP = ("contiguous", "item", "tolist", "__getitem__", "__setitem__", "__float__", "__int__", "__index__")


class _Calls(TorchFunctionMode):
    """Sees each call of torch before autocast and autograd do. `arguments` are the ids of its tensors."""

    def __init__(self, meter: Meter) -> None:
        super().__init__()
        self.meter = meter
        self.arguments: set[int] = set()

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = kwargs or {}
        if func is Tensor.backward:
            return backward(self, args[0])
        name = getattr(func, "__name__", "")
        if name in ("__get__", "__set__"):
            return self.attribute(func, args)
        if not must_see_gpu(name):
            return REPLACED.get(func, func)(*args, **kwargs)
        tensors = [x for x in tree_leaves((args, kwargs)) if isinstance(x, Tensor)]
        # Autograd asks for the device of a weight in training when it is first used: let it ask now.
        leaves = [x for x in tensors if x.requires_grad and x.is_leaf] if torch.is_grad_enabled() else []
        edges = [get_gradient_edge(x) for x in leaves]
        self.arguments = {id(x) for x in tensors}
        try:
            return REPLACED.get(func, func)(*args, **kwargs)
        finally:
            self.arguments = set()
            del edges

    def attribute(self, func: Any, args: Any) -> Any:
        """Read or set an attribute of a tensor."""
        if func == DEVICE and isinstance(args[0], DTensor):
            return args[0]._local_tensor.device
        if func in (IS_CPU, IS_CUDA, IS_META):
            self.arguments = {id(args[0])}
        try:
            result = func(*args)
        finally:
            self.arguments = set()
        if func == SET_DATA:  # it leaves a fake tensor's device as it was
            args[0].fake_device = args[1].fake_device
            self.meter.moved(args[0])
        return result


def must_see_gpu(name: str) -> bool:
    """Whether a function has to learn that its arguments are on a GPU: to move them there, or to cast them. Those that
    only set up the GPU must not learn it, and neither must those whose result is their first argument."""
    if name == "to":
        return True
    in_place = name.startswith("__i") or (name.endswith("_") and not name.endswith("__"))
    return torch.is_autocast_enabled(GPU.type) and not in_place and name not in SET_UP


class _Operations(TorchDispatchMode):
    """Sees each operation that runs, below autocast and autograd."""

    def __init__(self, calls: _Calls, meter: Meter) -> None:
        super().__init__()
        self.calls, self.meter = calls, meter
        self.chosen = False

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = dict(kwargs or {})
        if func is torch.ops.prim.device.default:
            device = args[0].device
            return NEUTRAL if device.type == GPU.type and id(args[0]) not in self.calls.arguments else device
        if any(t.__name__ == "DTensor" for t in types):
            return NotImplemented  # its local tensor comes by itself
        if kwargs.get("device") == NEUTRAL:
            kwargs["device"] = GPU
        with torch._C.DisableTorchFunction():
            return self.run(func, args, kwargs)

    def run(self, func: Any, args: Any, kwargs: dict[str, Any]) -> Any:
        inputs = [x for x in tree_leaves((args, kwargs)) if isinstance(x, Tensor)]
        packet, device = func._overloadpacket, kwargs.get("device")
        if not all(isinstance(x, FakeTensor) for x in inputs) or packet in REAL:
            integers = not any(isinstance(x, FakeTensor) or x.is_floating_point() for x in inputs)
            if integers and (device is None or device.type == "cpu"):
                with torch.utils._python_dispatch._disable_current_modes():
                    return func(*args, **kwargs)
            args, kwargs = tree_map_only(Tensor, blank, (args, kwargs))
        if packet is aten._local_scalar_dense:
            return VALUES[args[0].dtype.is_floating_point]
        if packet is aten.equal:  # so torch 2.10 checks the arguments of `quantile`
            return True
        if packet is aten.nonzero:  # which rows one of two experts gets: all, and the other one none
            self.chosen = not self.chosen
            return torch.empty(self.chosen * len(args[0]), 1, dtype=torch.long, device=args[0].device)
        if rng := kwargs.get("generator"):
            kwargs["generator"] = None
            check_generator(rng, device or (inputs[0].device if inputs else CPU))
        result = func(*args, **kwargs)
        self.meter.count(func, args, kwargs, result)
        return result


def blank(x: Tensor) -> Tensor:
    """The fake tensor in place of a real one; a fake one itself."""
    if isinstance(x, FakeTensor):
        return x
    return torch.empty_strided(x.size(), x.stride(), dtype=x.dtype, device=x.device)


def attention(
    query: Tensor,
    key: Tensor,
    value: Tensor,
    attn_mask: Tensor | None = None,
    dropout_p: float = 0.0,
    is_causal: bool = False,
    scale: float | None = None,
    enable_gqa: bool = False,
) -> Tensor:
    """`scaled_dot_product_attention` as a GPU computes it: by the flash kernel in half precision without a mask, else
    by the memory-efficient one."""
    if torch.is_autocast_enabled("cuda"):
        query, key, value = (x.to(torch.get_autocast_dtype("cuda")) for x in (query, key, value))
    if not query.dtype == key.dtype == value.dtype:
        kinds = f"{query.dtype}, {key.dtype} and {value.dtype}"
        raise RuntimeError(f"Expected query, key, and value to have the same dtype, but got {kinds}")
    if attn_mask is None and query.dtype != torch.float32:
        flash = aten._scaled_dot_product_flash_attention
        return flash(query, key, value, dropout_p, is_causal, scale=scale)[0]
    if attn_mask is not None:
        attn_mask = attn_mask.to(query.dtype).expand(*query.shape[:3], key.shape[2])
    efficient, graph = aten._scaled_dot_product_efficient_attention, torch.is_grad_enabled()
    return efficient(query, key, value, attn_mask, graph, dropout_p, is_causal, scale=scale)[0]


def copied(x: Tensor, memo: dict[int, Any]) -> Tensor:
    """`copy.deepcopy` would copy the mode that a fake tensor belongs to."""
    new = x.detach().clone()
    return memo.setdefault(id(x), nn.Parameter(new, x.requires_grad) if isinstance(x, nn.Parameter) else new)


def padded(sequences: list[Tensor], batch_first: bool, value: float, side: str) -> Tensor:
    """`pad_sequence` with the batch first. torch's own writes into a new tensor, whose gradient needs a real GPU."""
    length = max(len(x) for x in sequences)
    return torch.stack([F.pad(x, (0, 0) * (x.ndim - 1) + (0, length - len(x)), value=value) for x in sequences])


def tensor(data: Any, **options: Any) -> Tensor:
    """`torch.tensor`, which needs a real GPU to read a list of tensors that are on one."""
    if isinstance(data, list) and data and all(isinstance(x, FakeTensor) for x in data):
        return torch.stack(data).to(dtype=options.get("dtype"))
    return torch.tensor(data, **options)


def sampled(x: Tensor, grid: Tensor, *args: Any, **kwargs: Any) -> Tensor:
    """`grid_sample`, whose fake version needs a real GPU."""
    return x.new_empty(*x.shape[:2], *grid.shape[1:3])


def unfolded(x: Tensor, kernel_size: int, padding: int, **options: Any) -> Tensor:
    """`unfold` around each pixel, as RAFT calls it. Its fake version needs a real GPU too."""
    assert kernel_size == 2 * padding + 1
    return x.new_empty(len(x), x.shape[1] * kernel_size**2, x.shape[2] * x.shape[3])


def numbers(x: Tensor) -> np.ndarray:
    """`Tensor.numpy` of a tensor without data: ones."""
    return np.broadcast_to(np.ones((), str(x.dtype).removeprefix("torch.")), x.shape)


#: Functions that a fake GPU computes in another way.
REPLACED = {
    torch.tensor: tensor,
    Tensor.numpy: numbers,
    F.scaled_dot_product_attention: attention,
    F.grid_sample: sampled,
    F.unfold: unfolded,
    Tensor.__deepcopy__: copied,
    torch._C._nn.pad_sequence: padded,
}


@contextmanager
def fake_gpu(meter: Meter) -> Iterator[None]:
    """Inside, all tensors are fake, except for integers on the CPU, and `cuda` is a device. The meter sees all that
    happens there."""

    def replace_data(x: Any, moved: Any) -> None:
        """What `Module.to` does with a real weight. A fake one it swaps, which fails while a graph holds on to it."""
        if isinstance(x, DTensor):
            x._local_tensor = moved._local_tensor
            meter.moved(x)
        else:
            x.data = moved

    resize = torch.UntypedStorage.resize_

    def resized(storage: Any, size: int) -> Any:
        result = resize(storage, size)
        meter.resized(storage)
        return result

    set_default_device = DeviceContext.__init__

    def without_meta(context: DeviceContext, device: torch.device) -> None:
        """`with torch.device("meta")` makes tensors without data, as all fake ones are. NEUTRAL would mean the GPU."""
        set_default_device(context, CPU if device == NEUTRAL else device)

    patch, calls = mock.patch.object, _Calls(meter)
    with ExitStack() as stack:
        stack.enter_context(warnings.catch_warnings(action="ignore"))  # about values, which are made up here
        with patch(torch.cuda, "is_available", return_value=False):  # a GPU that is there stays unused
            stack.enter_context(FakeTensorMode())
        stack.enter_context(patch(fake_tensor, "init_gpu_context"))  # torch 2.10 would look for the real GPU
        stack.enter_context(described_by_torch(meter))
        stack.enter_context(patch(torch.utils, "swap_tensors", replace_data))
        stack.enter_context(patch(torch.UntypedStorage, "resize_", resized))
        stack.enter_context(patch(accelerate, "init_empty_weights", lambda **_: nullcontext()))  # fake ones are empty
        stack.enter_context(patch(DeviceContext, "__init__", without_meta))
        stack.enter_context(_Operations(calls, meter))
        stack.enter_context(calls)
        yield
