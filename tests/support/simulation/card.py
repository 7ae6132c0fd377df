"""A simulated CUDA card that computes real values and has a memory limit, so that whole commands can run on it.

A tensor on the card lives in host memory, but reports `cuda` as its device, and its bytes count against the card's
size. As on a real card, it is an error to mix it with a CPU tensor, to draw it from a CPU generator, or to pass it to
numpy. The kernels and the rules of autocast are the CPU's. Fragmentation and the CUDA context take no memory.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest import mock

import diffusers.utils.torch_utils
import torch
import transformers.utils
from torch import Tensor
from torch.distributed.checkpoint import filesystem
from torch.overrides import TorchFunctionMode
from torch.utils._python_dispatch import TorchDispatchMode

import pdmd.sample.foreign.pipeline_loader  # noqa: F401 - the libraries that it imports would set up a card that they find
from tests.support.simulation.cuda import (
    CPU,
    DEVICE,
    IS_CPU,
    IS_CUDA,
    aten,
    backward,
    check_generator,
    described_by_torch,
    tensors_in,
    with_memory,
)
from tests.support.simulation.meter import Meter

#: Operations that accept CPU indices for a tensor on the card.
INDEXING = (aten.index, aten.index_put, aten.index_put_, aten._index_put_impl_)
#: Methods whose result is on their tensor's device, although no operation computes it from that tensor.
ON_THE_SAME_DEVICE = ("new_tensor", "__deepcopy__")


class Card(Meter):
    """The card's memory, in bytes: its `size`, what is `used` now, the `peak`, and all that was `uploaded` to it."""

    def __init__(self, size: int, index: int) -> None:
        super().__init__(size=size)
        self.index, self.uploaded = index, 0

    def has(self, x: Tensor) -> bool:
        """Whether a tensor is on the card."""
        with torch._C.DisableTorchFunction():
            return self.holds(with_memory(x).untyped_storage())

    def is_named_by(self, device: torch.device | str | int) -> bool:
        """Whether a device is this card. Raises RuntimeError for another card, which belongs to another process."""
        device = torch.device("cuda", device) if isinstance(device, int) else torch.device(device)
        if device.type == "cuda" and device.index not in (None, self.index):
            raise RuntimeError(f"a tensor was sent to {device}, but the card of this process is cuda:{self.index}")
        return device.type == "cuda"


class _Operations(TorchDispatchMode):
    """Sees each operation that runs, below autograd. It checks the inputs' devices, and allocates the results."""

    def __init__(self, card: Card) -> None:
        super().__init__()
        self.card = card
        #: Whether the running call names the card as its device; None if it names no device.
        self.to_card: bool | None = None
        #: The running call's arguments. What it creates from nothing, such as a mask, belongs on their device.
        self.arguments: Any = ()

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = kwargs or {}
        with torch._C.DisableTorchFunction():
            inputs = tensors_in((*args, *kwargs.values()))
            to_card = self.to_card
            if to_card is None:
                to_card = self.runs_on_card(func, inputs)
            result = func(*args, **kwargs)
            if to_card:
                reused = {x.untyped_storage()._cdata for x in inputs}
                for x in tensors_in([result]):
                    if x.untyped_storage()._cdata not in reused and not x.is_meta:
                        self.card.allocate(x.untyped_storage())
            return result

    def runs_on_card(self, func: Any, inputs: list[Tensor]) -> bool:
        """Whether an operation runs on the card. Raises RuntimeError if its inputs are on both devices."""
        if not inputs:
            return any(map(self.card.has, tensors_in(self.arguments)))
        on_host = [x for x in inputs if not self.card.holds(x.untyped_storage())]
        if len(on_host) == len(inputs):
            return False
        if func._overloadpacket in (aten.copy_, aten._foreach_copy_):
            if self.card.has(inputs[0]):
                self.card.uploaded += sum(x.nbytes for x in on_host)
            return self.card.has(inputs[0])
        if func._overloadpacket in INDEXING and self.card.has(inputs[0]):
            on_host = [x for x in on_host if x.is_floating_point()]
        if any(x.ndim and x.numel() for x in on_host):  # a single number may stay on the CPU
            devices = f"cuda:{self.card.index} and cpu"
            raise RuntimeError(f"Expected all tensors to be on the same device, but {func} found {devices}")
        return True


class _Calls(TorchFunctionMode):
    """Sees each call of torch. It answers questions about devices, and turns the device `cuda` into the CPU."""

    def __init__(self, card: Card, operations: _Operations) -> None:
        super().__init__()
        self.card, self.operations = card, operations
        self.device = torch.device("cuda", card.index)

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs, name = kwargs or {}, getattr(func, "__name__", "")
        if name == "__get__":
            return self.attribute(func, args[0])
        if func is torch.device or name == "_parse_to":
            return func(*args, **kwargs)
        outer_call = self.operations.arguments, self.operations.to_card
        self.operations.arguments, self.operations.to_card = args, None
        try:
            return self.call(func, name, args, kwargs)
        finally:
            self.operations.arguments, self.operations.to_card = outer_call

    def attribute(self, func: Any, x: Tensor) -> Any:
        if func in (DEVICE, IS_CUDA, IS_CPU) and self.card.has(x):
            return self.device if func == DEVICE else func == IS_CUDA
        return func(x)

    def call(self, func: Any, name: str, args: Any, kwargs: dict[str, Any]) -> Any:
        if func is Tensor.backward:
            return backward(self, args[0])
        if name in ("numpy", "__array__") and self.card.has(args[0]):
            raise TypeError(f"can't convert {self.device} device type tensor to numpy. Use Tensor.cpu() first.")
        if name in ("cpu", "cuda"):
            return self.to(args[0], name)
        if name in ("to", "type_as"):
            return self.to(*args, **kwargs)
        if name == "pin_memory":
            return args[0]
        if "pin_memory" in kwargs:
            kwargs = kwargs | {"pin_memory": False}
        device = kwargs.get("device")
        if device is not None and name in ("as_tensor", "asarray") and isinstance(args[0], Tensor):
            return self.to(args[0], device, kwargs.get("dtype"))
        if kwargs.get("generator") is not None:
            check_generator(kwargs["generator"], self.device_of_result(args, device))
        if device is None and name in ON_THE_SAME_DEVICE and self.card.has(args[0]):
            return self.create(True, func, *args, **kwargs)
        if device is None:
            return func(*args, **kwargs)
        if self.card.is_named_by(device):
            return self.create(True, func, *args, **kwargs | {"device": CPU})
        return self.create(False, func, *args, **kwargs)

    def device_of_result(self, args: Any, device: Any) -> torch.device:
        if device is not None:
            return self.device if self.card.is_named_by(device) else CPU
        return self.device if any(map(self.card.has, tensors_in(args))) else CPU

    def create(self, on_card: bool, func: Any, *args: Any, **kwargs: Any) -> Any:
        """Call a function whose result is on the card, or is not, wherever its arguments are."""
        self.operations.to_card = on_card
        result = func(*args, **kwargs)
        if on_card and isinstance(result, Tensor) and not self.card.has(result):
            result = result if result.untyped_storage().resizable() else result.clone()  # it shares numpy's memory
            self.card.allocate(result.untyped_storage())
        return result

    def to(self, x: Tensor, *args: Any, copy: bool = False, **kwargs: Any) -> Tensor:
        """`Tensor.to`, which copies a tensor that changes its device."""
        device, dtype, _, memory_format = torch._C._nn._parse_to(*args, **kwargs)
        if args and isinstance(args[0], Tensor) and self.card.has(args[0]):
            device = self.device
        options = {"dtype": dtype, "memory_format": memory_format or torch.preserve_format}
        if device is None or device.type == "meta":
            return x.to(device=device, copy=copy, **options)
        to_card, was_on_card = self.card.is_named_by(device), self.card.has(x)
        moved = self.create(to_card, Tensor.to, x, device=CPU, copy=copy or to_card != was_on_card, **options)
        if to_card and not was_on_card:
            self.card.uploaded += moved.nbytes
        return moved


class SimulatedGenerator(torch.Generator):
    """A generator for either device. As on a real card, a seed gives other numbers than on the CPU."""

    is_cuda: bool

    def __new__(cls, device: torch.device | str = "cpu") -> SimulatedGenerator:
        rng = super().__new__(cls)
        rng.is_cuda = torch.device(device).type == "cuda"
        return rng

    def __init__(self, device: torch.device | str = "cpu") -> None:
        pass

    @property
    def device(self) -> torch.device:  # type: ignore[override]
        return torch.device("cuda") if self.is_cuda else CPU

    def manual_seed(self, seed: int) -> torch.Generator:
        return super().manual_seed(seed ^ 0x5EED_CA2D if self.is_cuda else seed)


def _replace_cuda(stack: ExitStack, card: Card, count: int) -> None:
    """Let torch.cuda describe the card."""
    stack.enter_context(described_by_torch(card, card.index, count))
    stack.enter_context(mock.patch.object(torch, "Generator", SimulatedGenerator))
    # A torch that is built for CUDA would ask the driver for the stream of an optimiser's step.
    stack.enter_context(mock.patch.object(torch._C, "_accelerator_getAccelerator", return_value=None))
    # torch saves a checkpoint through a CUDA stream if it finds a card.
    serial = filesystem._SerialCpuLoader
    stack.enter_context(mock.patch.object(filesystem, "_OverlappingCpuLoader", lambda resolve, **_: serial(resolve)))
    _forget_cached_answers()
    stack.callback(_forget_cached_answers)


def _forget_cached_answers() -> None:
    """Some versions of diffusers and transformers remember whether there is a GPU."""
    for function in (diffusers.utils.torch_utils.get_device, transformers.utils.is_torch_cuda_available):
        if hasattr(function, "cache_clear"):
            function.cache_clear()


def _redirect_autocast(stack: ExitStack) -> None:
    """Let autocast for CUDA mean autocast for the CPU, where the card's operations run."""
    init, is_enabled, get_dtype = torch.autocast.__init__, torch.is_autocast_enabled, torch.get_autocast_dtype

    def init_for_cpu(self: torch.autocast, device_type: str, *args: Any, **kwargs: Any) -> None:
        init(self, "cpu", *args, **kwargs)

    questions = {"is_autocast_enabled": lambda *_: is_enabled("cpu"), "get_autocast_dtype": lambda _: get_dtype("cpu")}
    stack.enter_context(mock.patch.object(torch.autocast, "__init__", init_for_cpu))
    stack.enter_context(mock.patch.multiple(torch, **questions))


def _watch_resizing(stack: ExitStack, card: Card) -> None:
    """FSDP frees gathered weights by resizing their storage, which is no operation that the card would see."""
    resize = torch.UntypedStorage.resize_

    def resize_and_count(storage: torch.UntypedStorage, size: int) -> torch.UntypedStorage:
        resize(storage, size)
        card.resized(storage)
        return storage

    stack.enter_context(mock.patch.object(torch.UntypedStorage, "resize_", resize_and_count))


def _watch_torch(stack: ExitStack, card: Card) -> None:
    """Show the card all calls of torch: in this thread, in new threads, and in autograd's hooks for saved tensors."""
    thread = threading.local()
    run, push_hooks = threading.Thread.run, torch._C._autograd._push_saved_tensors_default_hooks

    @contextmanager
    def modes() -> Iterator[None]:
        operations = _Operations(card)
        thread.calls = _Calls(card, operations)
        with operations, thread.calls:
            yield

    def run_with_modes(self: threading.Thread) -> None:
        with modes():
            run(self)

    def push_hooks_with_mode(pack: Callable[[Tensor], Any], unpack: Callable[[Any], Tensor]) -> None:
        def pack_with_mode(x: Tensor) -> Any:
            with thread.calls:  # torch leaves a function mode during each call, and packs tensors then
                return pack(x)

        push_hooks(pack_with_mode, unpack)

    stack.enter_context(mock.patch.object(threading.Thread, "run", run_with_modes))
    stack.enter_context(mock.patch.object(torch._C._autograd, push_hooks.__name__, push_hooks_with_mode))
    stack.enter_context(modes())


@contextmanager
def card(size: float, index: int = 0, count: int | None = None) -> Iterator[Card]:
    """Inside, `cuda` is a card with `size` bytes. It is number `index` of the machine's `count` cards, and the only one
    that this process may use. Afterwards, its tensors are CPU tensors."""
    memory = Card(int(size), index)
    with ExitStack() as stack:
        _replace_cuda(stack, memory, count or index + 1)
        _redirect_autocast(stack)
        _watch_resizing(stack, memory)
        _watch_torch(stack, memory)
        yield memory
