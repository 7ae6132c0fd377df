"""A teacher's networks: which one answers, in what precision they run, and which wait in the CPU's memory."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any, ClassVar, TypeVar

import torch
from torch import Tensor, nn
from torch.autograd.graph import save_on_cpu
from torch.utils._pytree import tree_map_only

from pdmd.distributed import processes, sharding
from pdmd.errors import UserError, first_line
from pdmd.teachers.interface import Compute, Lora, Teacher, expert_at
from pdmd.teachers.runtime.gradient_checkpointing import checkpoint_blocks
from pdmd.teachers.runtime.lora import adapt, adapters_of, base_of, plain, remove

#: Where networks wait.
CPU = torch.device("cpu")
#: The attribute of a weight on the device that holds its copy on the CPU.
HOME = "_pdmd_home"
#: What diffusers calls those ways to compute attention that have a backward pass and are not torch's own.
ATTENTION = {"cudnn": "_native_cudnn", "flash3": "_flash_3_hub"}
#: The most traces that torch.compile keeps for a block.
TRACES = 64
T = TypeVar("T")


def place(net: nn.Module) -> torch.device:
    return next(net.parameters()).device


def move(net: nn.Module, device: torch.device, returns: bool = False) -> None:
    """Move a network to a device; an adapter moves without its base, and a base without its adapters.

    If it `returns` to the CPU soon, its frozen weights also stay there: they do not change, so nothing is copied back.
    """

    def moved(x: Tensor) -> Tensor:
        home: Tensor | None = x.__dict__.pop(HOME, None)
        if x.requires_grad or not isinstance(x, nn.Parameter):
            return x.to(device)
        if device == CPU:
            return x.to(CPU) if home is None else home
        if returns:
            setattr(x, HOME, x.data)
        return x.to(device)

    others = {id(module) for adapter in adapters_of(net) for module in adapter.modules()}
    for module in net.modules():
        if id(module) not in others:
            module._apply(moved, recurse=False)


@contextmanager
def moved_away(nets: Sequence[nn.Module], device: torch.device, again: bool = False) -> Iterator[None]:
    """Inside, those of the networks that are on the device wait on the CPU. Say if they will have to `again`."""
    away = [net for net in nets if place(net) == device != CPU]
    for net in away:
        move(net, CPU)
    try:
        yield
    finally:
        for net in away:
            move(net, device, again)


class Runner(Teacher):
    """A teacher's transformers, its `experts`: the first for t >= bounds[0], the second for t between bounds[1] and
    bounds[0], and so on. Each has its guidance weight. It also runs networks that are trained in their place."""

    experts: list[nn.Module]
    bounds: list[float]
    weights: list[float]
    adapted_layers: ClassVar[str]
    compute = Compute()
    device = CPU

    def set_experts(self, experts: Sequence[nn.Module], bounds: Sequence[float]) -> None:
        """Use these experts, with these noise levels between them. Raises UserError unless there is one weight of
        guidance, or one per expert."""
        self.experts, self.bounds, n = list(experts), list(bounds), len(experts)
        w = [self.guidance] * n if isinstance(self.guidance, int | float) else list(self.guidance)
        if len(w) != n:
            raise UserError(f"teacher {self.name} takes {n} guidance weight{'s' * (n > 1)}, got {len(w)}")
        self.weights = w

    def owner(self, t: float) -> nn.Module:
        return self.experts[expert_at(t, self.bounds)]

    def calls_at(self, t: float) -> int:
        return 1 if self.weights[expert_at(t, self.bounds)] == 1 else 2

    def is_offloaded(self, t: float) -> bool:
        return place(self.owner(t)) != self.device

    def prepare(self, net: Any) -> nn.Module:
        """The network, with attention, checkpointing and compilation set up. Raises UserError if what is to compute
        attention is not installed."""
        if backend := ATTENTION.get(self.compute.attention):
            sharding.keep_dtype(net)
            try:
                if self.device.type != "cuda":
                    raise ValueError("it needs a GPU, device=cuda")
                net.set_attention_backend(backend)
            except (RuntimeError, ValueError, ImportError, OSError) as error:
                raise UserError(
                    f"attention={self.compute.attention} cannot be used here: {first_line(error)}"
                ) from None
        if self.compute.checkpointing:
            checkpoint_blocks(net, self.compute.keep_attention)
        if self.compute.compile:
            # Each adapter and phase is a trace of its own; past the limit (8) torch would run uncompiled.
            torch._dynamo.config.recompile_limit = TRACES
            net.compile_repeated_blocks()
        return net

    def keep_on_device(self, nets: Sequence[nn.Module], others: Sequence[nn.Module], t: float | None = None) -> None:
        """Moving an adapter also moves its base. An F with several networks moves alone; its bases are loaded in
        turn."""
        if processes.world_size() > 1:  # all are shared out over the devices
            return
        own = self.experts if self.roomy else [] if t is None else [self.owner(t)]
        parts = [[*net.values()] if isinstance(net, nn.ModuleDict) else [base_of(net), net] for net in (*nets, *own)]
        stay = dict.fromkeys(net for part in parts for net in part)
        for net in dict.fromkeys(net for one in (*self.experts, *others) for net in (base_of(one), one)):
            if net not in stay and place(net) != CPU:
                move(net, CPU)
        for net in stay:
            if place(net) != self.device:
                move(net, self.device)

    def hold_at(self, t: float) -> AbstractContextManager[None]:
        return self.hold(self.owner(t))

    @contextmanager
    def hold(self, net: nn.Module) -> Iterator[None]:
        """Inside, a network is on the device. One that waits on the CPU is moved in and out again. If its base has to
        come too, experts on the device make room meanwhile, where a backward pass does without them.

        They may leave between their forward and their backward pass if their blocks are recomputed, or if their
        activations are on the CPU: then autograd does not hold their weights, and they are back in time.
        """
        base = base_of(net)
        away = [one for one in dict.fromkeys((base, net)) if place(one) != self.device]
        make_room = base in away and (self.compute.checkpointing or self.compute.offload)
        others = [one for one in self.movable if one is not base] if make_room else []
        with moved_away(others, self.device, again=True):
            try:
                for one in away:
                    move(one, self.device, returns=True)
                yield
            finally:
                for one in away:
                    move(one, CPU)

    def run(self, net: nn.Module, x: Any, *args: Any, **kwargs: Any) -> Tensor:
        """A network's output in float32, also where it takes and makes a list of samples x. The network is on the
        device while it runs, and so are conditions, which `encode` leaves on the CPU."""
        args, kwargs = tree_map_only(Tensor, lambda cond: cond.to(self.device), (args, kwargs))
        with self.hold(net), ExitStack() as stack:
            if self.compute.dtype != "float32":
                # Autocast's cache would keep a copy of all trained weights until the end of the call.
                half = getattr(torch, self.compute.dtype)
                stack.enter_context(torch.autocast(self.device.type, half, cache_enabled=False))
            if self.compute.offload and torch.is_grad_enabled():
                stack.enter_context(save_on_cpu(pin_memory=self.device.type == "cuda"))
            made = net(x, *args, return_dict=False, **kwargs)[0]
            return (torch.stack(made) if isinstance(made, list) else made).float()

    @abstractmethod
    def guided_by(self, net: nn.Module, w: float, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """One network's velocity with guidance of weight w."""

    @torch.no_grad()
    def guided(self, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """With several networks each sample runs through the one for its t."""
        cond = cond.to(self.device)
        if len(self.experts) == 1:
            return self.guided_by(self.experts[0], self.weights[0], x, t, cond)
        v = torch.empty_like(x, dtype=torch.float32)
        owner = expert_at(t, self.bounds)
        for k, (net, w) in enumerate(zip(self.experts, self.weights, strict=True)):
            rows = (owner == k).nonzero().flatten()
            if processes.any_rank(len(rows) > 0):  # where a network is shared out all processes run it together
                own = rows if len(rows) else owner.new_zeros(1)
                v[rows] = self.guided_by(net, w, x[own], t[own], cond[own])[: len(rows)]
        return v

    def network(self, t: float = 1.0, lora: Lora | None = None) -> nn.Module:
        return self.networks([t], lora)[0]

    def networks(self, levels: Sequence[float], lora: Lora | None = None) -> list[nn.Module]:
        """Adapters replace those of the same name on all of the teacher's transformers."""
        if lora is None:
            return [self._copy(self.owner(t)) for t in levels]
        for net in self.experts:
            remove(net, lora.name)
        return [adapt(self.owner(t), lora, self.adapted_layers) for t in levels]

    def _copy(self, net: nn.Module) -> nn.Module:
        net = sharding.copied(net, self.device) if sharding.shared_out(net) else plain(net)
        return self.prepare(net.requires_grad_(True))

    @property
    def movable(self) -> list[nn.Module]:
        """The experts that are not shared out over several devices."""
        return [net for net in self.experts if not sharding.shared_out(net)]

    def with_room(self, run: Callable[[], T]) -> T:
        """run(). If the device's memory is too small for it, it runs again while the experts wait on the CPU."""
        try:
            return run()
        except torch.OutOfMemoryError:
            if all(place(net) != self.device for net in self.movable):
                raise
        torch.cuda.empty_cache()  # after the error, which holds on to what was there
        with moved_away(self.movable, self.device):
            return run()
