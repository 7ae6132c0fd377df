"""What the two simulated GPUs, `card` and `fake_gpu`, have in common."""

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from types import SimpleNamespace
from typing import Any
from unittest import mock

import torch
from torch import Tensor
from torch.distributed._functional_collectives import AsyncCollectiveTensor
from torch.distributed.tensor import DTensor
from torch.overrides import TorchFunctionMode

from tests.support.simulation.meter import Meter

aten = torch.ops.aten
CPU, GPU = torch.device("cpu"), torch.device("cuda", 0)
#: The name and the compute capability that a simulated GPU reports.
NAME, CAPABILITY = "NVIDIA GeForce RTX 4090", (8, 9)
#: Attributes of a tensor, as a TorchFunctionMode sees them.
DEVICE, SET_DATA = Tensor.device.__get__, Tensor.data.__set__  # type: ignore[attr-defined]
IS_CPU, IS_CUDA, IS_META = Tensor.is_cpu.__get__, Tensor.is_cuda.__get__, Tensor.is_meta.__get__  # type: ignore[attr-defined]


def tensors_in(values: Iterable[Any]) -> list[Tensor]:
    """The tensors among an operation's arguments or results, including those in lists. A sharded tensor is replaced by
    this process's shard."""
    tensors = []
    for value in values:
        if isinstance(value, Tensor):
            tensors.append(with_memory(value))
        elif isinstance(value, list | tuple):
            tensors += tensors_in(value)
    return tensors


def with_memory(x: Tensor) -> Tensor:
    """The tensor that has the memory of x. FSDP's sharded tensors and the results of collectives only wrap another."""
    if isinstance(x, DTensor):
        return with_memory(x._local_tensor)
    return x.elem if isinstance(x, AsyncCollectiveTensor) else x


def backward(mode: TorchFunctionMode, loss: Tensor) -> None:
    """`loss.backward()` with the mode still active, because checkpointed blocks call torch again."""
    with mode:
        engine = torch.autograd.Variable._execution_engine
        engine.run_backward((loss,), (torch.ones_like(loss),), False, False, (), True, True)


def check_generator(rng: torch.Generator, device: torch.device) -> None:
    """Raise torch's error if a generator is asked for numbers on another kind of device."""
    if rng.device.type != device.type:
        raise RuntimeError(f"Expected a {device.type!r} device type for generator but found {rng.device.type!r}")


def described_by_torch(memory: Meter, index: int = 0, count: int = 1) -> AbstractContextManager[object]:
    """Inside, the functions of torch.cuda describe GPU number `index` of `count`, which has this memory."""
    major, minor = CAPABILITY
    properties = SimpleNamespace(name=NAME, total_memory=memory.size, major=major, minor=minor)
    answers: dict[str, Callable[..., Any]] = {
        "is_available": lambda: True,
        "is_bf16_supported": lambda including_emulation=True: major >= 8 or including_emulation,
        "is_current_stream_capturing": lambda: False,
        "device_count": lambda: count,
        "current_device": lambda: index,
        "get_device_name": lambda device=None: NAME,
        "get_device_capability": lambda device=None: CAPABILITY,
        "get_device_properties": lambda device=None: properties,
        "mem_get_info": lambda device=None: (memory.size - memory.used, memory.size),
        "memory_allocated": lambda device=None: memory.used,
        "memory_reserved": lambda device=None: memory.used,
        "max_memory_allocated": lambda device=None: memory.peak,
        "max_memory_reserved": lambda device=None: memory.peak,
        "reset_peak_memory_stats": lambda device=None: memory.restart(),
    }
    for name in "empty_cache", "synchronize", "set_device", "get_rng_state", "set_rng_state":
        answers[name] = lambda *_, **__: None
    return mock.patch.multiple(torch.cuda, **answers)
