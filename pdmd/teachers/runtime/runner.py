"""Runs a teacher's networks: picks the expert for a noise level, sets the precision, and offloads idle networks.

"Experts" are networks for different ranges of noise levels, such as the two transformers of Wan2.2. Most teachers have
only one. The student and the critic have the teacher's architecture, so they are made and called through the `Runner`
too. Such a trainable network is either a full copy of an expert, or a LoRA adapter on the frozen expert, its "base".

All these networks together may not fit on the GPU. `keep_on_device` chooses those that stay there, and the others wait
on the CPU. `hold` fetches a waiting network for one call. A network that is sharded over processes is never offloaded.
Until it is sharded, such a network waits on the CPU too, since a single GPU may be too small for the whole of it.
"""

import warnings
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any, ClassVar

import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_map_only

from pdmd.distributed import processes, sharding
from pdmd.errors import OptionError, UserError, first_line
from pdmd.plan import expert_at
from pdmd.teachers.interface import Compute, Lora, Teacher
from pdmd.teachers.runtime.gradient_checkpointing import checkpoint_blocks
from pdmd.teachers.runtime.lora import adapt, adapters_of, base_of, copy_without_adapters, remove
from pdmd.teachers.runtime.offloading import offloading_activations

#: Where offloaded networks are kept.
CPU = torch.device("cpu")
#: The attribute of a weight on the device that holds its copy on the CPU.
CPU_COPY = "_pdmd_home"
#: diffusers' names for the attention backends, other than torch's default, that have a backward pass.
ATTENTION = {"cudnn": "_native_cudnn", "flash3": "_flash_3_hub"}
#: The networks that never mask the padding of their prompts. FlashAttention 3 cannot mask, and some networks do it only
#: when the prompts of a micro-batch differ in length.
WITHOUT_MASKS = ("WanTransformer3DModel", "FluxTransformer2DModel", "Flux2Transformer2DModel")
#: In sampling, weights may fill this share of a GPU. Networks that do not fit are offloaded while they are idle.
WEIGHTS_ON_GPU = 0.85
#: The most traces that torch.compile keeps for a block.
RECOMPILE_LIMIT = 64


class Runner(Teacher):
    """A teacher whose networks are diffusers models. It also runs the student and the critic.

    The first of the `experts` covers t >= bounds[0], the second covers t between bounds[1] and bounds[0], and so on.
    """

    experts: list[nn.Module]
    bounds: list[float]
    guidance_by_expert: list[float]
    #: A regular expression for the full names of the layers that get LoRA adapters.
    adapted_layers: ClassVar[str]
    compute = Compute()
    device = CPU
    #: Whether the experts are going to be sharded over processes. Until then, none is whole on the device.
    for_sharding = False
    #: True if the float32 weights have a merged LoRA whose changes are so small that a caller's bfloat16 autocast would
    #: round much of them away. `call` then turns that autocast off.
    needs_float32 = False

    def set_experts(self, experts: Sequence[nn.Module], bounds: Sequence[float]) -> None:
        """Set the experts and the boundaries between them, and give each expert its guidance scale.

        Raises UserError unless `guidance` is a single number, or has one number for each expert.
        """
        self.experts = list(experts)
        self.bounds = list(bounds)
        count = len(experts)
        scales = [self.guidance] * count if isinstance(self.guidance, int | float) else list(self.guidance)
        if len(scales) != count:
            plural = "s" if count > 1 else ""
            raise OptionError(f"teacher {self.name} takes {count} guidance weight{plural}, got {len(scales)}")
        # Model cards write 0 for no guidance, but a scale of 0 would drop the prompt.
        self.guidance_by_expert = [scale or 1.0 for scale in scales]

    def owner(self, t: float) -> nn.Module:
        """Return the expert that covers the noise level t."""
        return self.experts[expert_at(t, self.bounds)]

    def calls_at(self, t: float) -> int:
        """Return how many network calls one sample takes at noise level t: two with guidance, otherwise one."""
        return 1 if self.guidance_by_expert[expert_at(t, self.bounds)] == 1 else 2

    def is_offloaded(self, t: float) -> bool:
        return place(self.owner(t)) != self.device

    def check_compute(self, compute: Compute) -> None:
        """Raise UserError if the networks cannot run as `compute` says, on whatever device. This needs no weights."""
        for net in self.experts:
            class_name = type(net).__name__
            if compute.checkpointing and not net._supports_gradient_checkpointing:
                raise UserError(f"{class_name} has no gradient checkpointing; add --set checkpointing=false")
            if compute.compile and not net._repeated_blocks:
                raise UserError(f"{class_name} does not name the blocks to compile; leave out compile")
        if compute.attention in ATTENTION and compute.dtype == "float32":
            raise UserError(
                f"attention={compute.attention} does not work with dtype=float32; set dtype=bfloat16 or attention=torch"
            )
        if compute.attention == "flash3" and any(map(_may_mask, self.experts)):
            raise UserError(
                f"attention=flash3 cannot mask the padding of prompts, as teacher {self.name} may need; set "
                "attention=cudnn or attention=torch"
            )

    def prepare(self, net: Any) -> nn.Module:
        """Set up the attention backend, gradient checkpointing and compilation as `compute` says. Return the network.

        The network must not be sharded yet. Raises UserError if the attention backend is not available here.
        """
        if self.compute.dtype != "float32":
            # Trained weights stay in float32 under autocast. torch's RMSNorm warns of that, and computes correctly.
            warnings.filterwarnings("ignore", message="Mismatch dtype between input and weight")
        if self.compute.attention in ATTENTION:
            _set_attention_backend(net, self.compute.attention, self.device)
        if self.compute.checkpointing:
            checkpoint_blocks(net, self.compute.keep_attention)
        if self.compute.compile:
            _compile_blocks(net)
        return net

    def keep_on_device(self, nets: Sequence[nn.Module], others: Sequence[nn.Module], t: float | None = None) -> None:
        """Put the networks that are needed next on the device, and offload `others` and the remaining experts.

        The needed networks are `nets` and the teacher's expert for noise level t. If `experts_fit_on_device` is set
        (see `keep_all_if_they_fit`), all experts stay.

        If one of `nets` is an adapter, its base is needed too. The exception is an nn.ModuleDict of adapters that
        take turns, such as a critic with several. Their bases are left to `hold`, which loads each base when it runs.
        """
        if not self.movable:  # all networks are sharded, so none is offloaded
            return
        needed_experts: list[nn.Module] = []
        if self.experts_fit_on_device:
            needed_experts = self.experts
        elif t is not None:
            needed_experts = [self.owner(t)]

        needed: list[nn.Module] = []
        for net in (*nets, *needed_experts):
            if isinstance(net, nn.ModuleDict):
                needed.extend(net.values())
            else:
                needed += [base_of(net), net]
        may_be_offloaded: list[nn.Module] = []
        for net in (*self.experts, *others):
            may_be_offloaded += [base_of(net), net]

        # Offload first, to make room.
        for net in dict.fromkeys(may_be_offloaded):
            if net not in needed and place(net) != CPU:
                move(net, CPU)
        for net in dict.fromkeys(needed):
            if place(net) != self.device:
                move(net, self.device)

    def keep_all_if_they_fit(self) -> None:
        """For sampling: let all experts stay on the device from now on, if it has room for them."""
        self.experts_fit_on_device = fit_on(self.device, self.experts)

    def copies_on_cpu(self) -> AbstractContextManager[None]:
        """Return a context in which the experts are offloaded, so that `network` makes its copies in host memory."""
        return offloaded(self.movable, self.device)

    def hold_at(self, t: float) -> AbstractContextManager[None]:
        """Return a context that keeps the expert for noise level t on the device."""
        return self.hold(self.owner(t))

    @contextmanager
    def hold(self, net: nn.Module) -> Iterator[None]:
        """Keep a network on the device for this block. An offloaded network is loaded first and offloaded afterwards.

        If the network is an adapter, its base is loaded with it.

        An adapter is small, but loading a whole network needs room, so the other experts are offloaded meanwhile. That
        is only done with gradient checkpointing or with activation offloading (`compute.offload`). The reason is that
        another expert may be between its forward and its backward pass. Without these options, autograd then still
        holds references to that expert's weights on the device.

        An expert that has yet to be sharded is not loaded. `call` runs it block by block instead.
        """
        if self._awaits_sharding(net):
            yield
            return
        base = base_of(net)
        to_load = [module for module in dict.fromkeys((base, net)) if place(module) != self.device]
        make_room = base in to_load and (self.compute.checkpointing or self.compute.offload)
        others = [module for module in self.movable if module is not base] if make_room else []
        with offloaded(others, self.device, keep_cpu_copy=True):
            try:
                for module in to_load:
                    move(module, self.device, keep_cpu_copy=True)
                yield
            finally:
                for module in to_load:
                    move(module, CPU)

    def _awaits_sharding(self, net: nn.Module) -> bool:
        return self.for_sharding and net in self.movable and place(net) != self.device

    def run(self, net: nn.Module, x: Any, *args: Any, **kwargs: Any) -> Tensor:
        """Call a network as `call` does, and return its first output in float32. A list of samples is stacked."""
        output = self.call(net, x, *args, return_dict=False, **kwargs)[0]
        return (torch.stack(output) if isinstance(output, list) else output).float()

    def call(self, net: nn.Module, *args: Any, **kwargs: Any) -> Any:
        """Call a network on the device, in the teacher's precision.

        Conditions, which `encode` leaves on the CPU, are moved to the device first.
        """
        args, kwargs = tree_map_only(Tensor, lambda cond: cond.to(self.device), (args, kwargs))
        on_device = block_by_block(net, self.device) if self._awaits_sharding(net) else self.hold(net)
        with on_device, ExitStack() as stack:
            if self.compute.dtype != "float32":
                # Autocast's cache would keep a copy of all trained weights until the end of the call.
                half = getattr(torch, self.compute.dtype)
                stack.enter_context(torch.autocast(self.device.type, half, cache_enabled=False))
            elif self.needs_float32:
                stack.enter_context(torch.autocast(self.device.type, enabled=False))
            if self.compute.offload and torch.is_grad_enabled():
                stack.enter_context(offloading_activations(pin_memory=self.device.type == "cuda"))
            return net(*args, **kwargs)

    @abstractmethod
    def guided_by(self, net: nn.Module, w: float, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Return one network's velocity (n, ...) at x (n, ...) and t (n,), with the guidance scale w."""

    @torch.no_grad()
    def guided(self, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """Return the teacher's guided velocity. Each sample runs through the expert for its noise level t."""
        cond = cond.to(self.device)
        if len(self.experts) == 1:
            return self.guided_by(self.experts[0], self.guidance_by_expert[0], x, t, cond)
        v = torch.empty_like(x, dtype=torch.float32)
        expert_of_sample = expert_at(t, self.bounds)
        for k, (net, w) in enumerate(zip(self.experts, self.guidance_by_expert, strict=True)):
            rows = (expert_of_sample == k).nonzero().flatten()
            is_needed = len(rows) > 0
            if sharding.is_sharded(net):  # if any rank needs a sharded expert, all ranks must call it
                is_needed = processes.any_rank(is_needed)
            if is_needed:
                # A rank that has no sample for this expert runs sample 0 through it, and drops the result.
                rows_to_run = rows if len(rows) else expert_of_sample.new_zeros(1)
                v[rows] = self.guided_by(net, w, x[rows_to_run], t[rows_to_run], cond[rows_to_run])[: len(rows)]
        return v

    def network(self, t: float = 1.0, lora: Lora | None = None) -> nn.Module:
        """Return a new trainable network for the noise level t, as in `networks`."""
        return self.networks([t], lora)[0]

    def networks(self, levels: Sequence[float], lora: Lora | None = None) -> list[nn.Module]:
        """Return a new trainable network for each noise level: a full copy of that level's expert, or an adapter on it.

        A new adapter replaces the adapters of the same name on all of the teacher's transformers.
        """
        if lora is None:
            return [self._copy(self.owner(t)) for t in levels]
        for net in self.experts:
            remove(net, lora.name)
        return [adapt(self.owner(t), lora, self.adapted_layers) for t in levels]

    def _copy(self, net: nn.Module) -> nn.Module:
        """Return a trainable copy of an expert. The copy of a sharded expert is sharded too."""
        if sharding.is_sharded(net):
            return sharding.sharded_copy(net, self.device, self.prepare).requires_grad_(True)
        return self.prepare(copy_without_adapters(net).requires_grad_(True))

    @property
    def movable(self) -> list[nn.Module]:
        """The experts that can be offloaded, because they are not sharded."""
        return [net for net in self.experts if not sharding.is_sharded(net)]

    def retry_offloaded[T](self, run: Callable[[], T]) -> T:
        """Return run(). If the device runs out of memory, offload the experts and try once more."""
        try:
            return run()
        except torch.OutOfMemoryError:
            if all(place(net) != self.device for net in self.movable):
                raise
        torch.cuda.empty_cache()  # outside the except block, whose traceback keeps the tensors alive
        with offloaded(self.movable, self.device):
            return run()


# Moving networks between the CPU and the device


def place(net: nn.Module) -> torch.device:
    """Return the device that a network's weights are on."""
    return next(net.parameters()).device


def fit_on(device: torch.device, nets: Iterable[nn.Module]) -> bool:
    """Return whether the networks leave room for sampling if all of them are on the device.

    Only the memory of a CUDA GPU is checked. For any other device the answer is True.
    """
    if device.type != "cuda":
        return True
    weights_by_id: dict[int, nn.Parameter] = {}  # a weight that several networks share counts once
    for net in nets:
        weights_by_id |= {id(p): p for p in net.parameters()}
    weights = weights_by_id.values()
    already_there = sum(p.nbytes for p in weights if p.device.type == "cuda")
    torch.cuda.empty_cache()  # what torch has cached does not count as free
    free, _ = torch.cuda.mem_get_info(device)
    return sum(p.nbytes for p in weights) <= WEIGHTS_ON_GPU * (free + already_there)


def move(net: nn.Module, device: torch.device, keep_cpu_copy: bool = False) -> None:
    """Move a network to a device. An adapter moves without its base, and a base without its adapters.

    Set `keep_cpu_copy` if the network goes to the GPU only briefly. Each frozen weight then remembers its CPU tensor in
    the attribute CPU_COPY, and the move back to the CPU reuses that tensor instead of copying the weight.
    """
    _move_modules(_modules_outside(net, adapters_of(net)), device, keep_cpu_copy)


def _modules_outside(net: nn.Module, parts: Iterable[nn.Module]) -> list[nn.Module]:
    """Return the modules of a network that are not in any of these parts of it."""
    inside: set[nn.Module] = set()
    for part in parts:
        inside.update(part.modules())
    return [module for module in net.modules() if module not in inside]


def _move_modules(modules: Iterable[nn.Module], device: torch.device, keep_cpu_copy: bool) -> None:
    """Move the modules' own tensors to a device, without those of their submodules."""

    def moved(x: Tensor) -> Tensor:
        """Return the tensor on the device. Only a frozen weight can have a copy on the CPU, as it never changes."""
        cpu_copy: Tensor | None = x.__dict__.pop(CPU_COPY, None)
        if x.requires_grad or not isinstance(x, nn.Parameter):
            return x.to(device)
        if device == CPU:
            return x.to(CPU) if cpu_copy is None else cpu_copy
        if keep_cpu_copy:
            setattr(x, CPU_COPY, x.data)
        return x.to(device)

    for module in modules:
        module._apply(moved, recurse=False)


@contextmanager
def block_by_block(net: nn.Module, device: torch.device) -> Iterator[None]:
    """Let an offloaded network run on the device inside this context, with only one of its blocks there at a time.

    This serves forward passes only, since a block is offloaded again as soon as it has run.
    """

    def load(block: nn.Module, *_: object) -> None:
        move(block, device, keep_cpu_copy=True)

    def offload(block: nn.Module, *_: object) -> None:
        move(block, CPU)

    blocks = sharding.blocks_of(net)
    with ExitStack() as stack:
        stack.enter_context(torch.compiler.set_stance("force_eager"))  # a compiled block would trace these hooks too
        stack.callback(move, net, CPU)
        _move_modules(_modules_outside(net, blocks), device, keep_cpu_copy=True)
        for block in blocks:
            stack.enter_context(block.register_forward_pre_hook(load))
            stack.enter_context(block.register_forward_hook(offload))
        yield


@contextmanager
def offloaded(nets: Sequence[nn.Module], device: torch.device, keep_cpu_copy: bool = False) -> Iterator[None]:
    """Offload these networks from the device to the CPU for this block, and bring them back afterwards.

    Set `keep_cpu_copy` if they will soon be offloaded again, so that the next offloading copies nothing.
    """
    on_device = [net for net in nets if place(net) == device and device != CPU]
    for net in on_device:
        move(net, CPU)
    try:
        yield
    finally:
        for net in on_device:
            move(net, device, keep_cpu_copy)


# Attention backends and compilation


def attention_processors(net: nn.Module) -> list[Any]:
    """Return a network's attention processors whose backend can be chosen. diffusers' older processors have none."""
    processors = [getattr(module, "processor", None) for module in net.modules()]
    return [processor for processor in processors if hasattr(processor, "_attention_backend")]


def _may_mask(net: nn.Module) -> bool:
    """Return whether a network may give a mask to the attention backend that is chosen for it."""
    return bool(attention_processors(net)) and not any(cls.__name__ in WITHOUT_MASKS for cls in type(net).__mro__)


def _set_attention_backend(net: Any, attention: str, device: torch.device) -> None:
    """Make a network use one of the backends in ATTENTION. Raises UserError if that backend is not available."""
    from diffusers import attention_backend

    sharding.keep_dtype(net)  # these backends need queries, keys and values of one dtype, also under autocast
    try:
        if device.type != "cuda":
            raise ValueError("it needs a GPU, device=cuda")
        # diffusers also makes the backend the default of all other models in this process, which may be in float32 or
        # on the CPU. Its context manager restores the earlier default.
        with attention_backend(ATTENTION[attention]):
            net.set_attention_backend(ATTENTION[attention])
    except (RuntimeError, ValueError, ImportError, OSError) as error:
        raise UserError(f"attention={attention} cannot be used here: {first_line(error)}") from error


def _compile_blocks(net: Any) -> None:
    # Each adapter and phase needs a separate trace. Past torch's default limit of 8, a block would run uncompiled.
    torch._dynamo.config.recompile_limit = RECOMPILE_LIMIT
    # Gradient checkpointing must recompute a block with the graph that its forward pass ran. That holds only if Dynamo
    # does not reorder its graphs by their last use (PyTorch's issue 166926).
    torch._C._dynamo.eval_frame._set_lru_cache(False)
    net.compile_repeated_blocks()
