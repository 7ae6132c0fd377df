"""Shards networks across the ranks of a distributed run, and reads and writes their sharded weights.

There are two kinds of sharding, and `shard` applies both. FSDP2 shards weights, gradients and optimiser states over all
ranks. With the setting `context` above 1, diffusers' context parallelism also shards a sample's tokens over each group
of `context` neighbouring ranks. In a single process nothing is sharded.
"""

import logging
import math
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache, partial
from typing import Any

import torch
import torch.distributed as dist
from torch import Tensor, nn

from pdmd.distributed.processes import broadcast, rank, world_size
from pdmd.errors import UserError, explained

#: The names of diffusers' attention layers for the norms of queries and keys.
QUERY_KEY_NORMS = ("norm_q", "norm_k", "norm_added_q", "norm_added_k")


def shard(net: nn.Module, device: torch.device, context: int = 1) -> nn.Module:
    """Shard a network in place with FSDP2, and return it. With `context` above 1, also enable context parallelism.

    Each block is sharded by itself: its parameters are gathered while it runs, and the backward pass averages the
    gradients. A network with the attribute `shards_as_one`, such as a user's own module, is gathered as a whole.

    The network may be on the CPU. FSDP then moves one block at a time to the device, and keeps only this rank's shard.
    """
    from torch.distributed.fsdp import fully_shard

    if world_size() == 1 or is_sharded(net):
        return net
    # FSDP warns that an output which is a view must not be modified in place. pdmd never does that.
    warnings.filterwarnings("ignore", message="FSDP2-wrapped module .* returned a view")
    # With context parallelism, diffusers gathers tokens through a deprecated function of torch.
    warnings.filterwarnings("ignore", message=".*all_gather_tensor. is deprecated")
    # diffusers' transformers have this method. An adapter does not need it, because it uses the context parallelism of
    # its base network.
    if context > 1 and hasattr(net, "enable_parallelism"):
        _enable_context_parallelism(net, device, context)
    if not getattr(net, "shards_as_one", False):
        for block in blocks_of(net):
            fully_shard(block, mesh=_mesh(device.type))
    # FSDP refuses scalar parameters, which a user's own network may have. `explained` turns that into a UserError.
    with explained("the network cannot be sharded over several processes"):
        fully_shard(net, mesh=_mesh(device.type), reshard_after_forward=True)
    return net


def is_sharded(net: nn.Module) -> bool:
    if world_size() == 1:
        return False
    from torch.distributed.fsdp import FSDPModule

    return isinstance(net, FSDPModule)


def blocks_of(net: nn.Module) -> list[nn.Module]:
    """Return the repeated blocks of a transformer that is not sharded.

    diffusers usually names their classes. Otherwise the blocks are the ModuleList with the most parameters.
    """
    if names := getattr(net, "_repeated_blocks", None):
        return [module for module in net.modules() if type(module).__name__ in names]
    module_lists = [module for module in net.modules() if isinstance(module, nn.ModuleList)]
    if not module_lists:
        return []
    largest = max(module_lists, key=lambda blocks: sum(p.numel() for p in blocks.parameters()))
    return list(largest)


@cache
def _mesh(device: str) -> Any:
    """Return the device mesh of all ranks, over which FSDP shards."""
    return dist.init_device_mesh(device, (world_size(),))


@cache
def _context_mesh(device: str, neighbours: int) -> Any:
    """Return the device mesh of this rank's context-parallel group, with the dimension names that diffusers expects."""
    names = ("group", "ring", "ulysses")
    mesh = dist.init_device_mesh(device, (world_size() // neighbours, 1, neighbours), mesh_dim_names=names)
    return mesh["ring", "ulysses"]


class _SumGradients(torch.autograd.Function):
    """Passes a network's input on unchanged, and sums its gradient over the context-parallel group.

    Each rank computes only its own tokens, so its backward pass yields only its part of the input's gradient.
    """

    @staticmethod
    def forward(ctx: Any, x: Tensor, group: Any) -> Tensor:
        ctx.group = group
        return x.view_as(x)

    @staticmethod
    def backward(ctx: Any, *gradients: Tensor) -> tuple[Tensor, None]:
        gradient = gradients[0].clone()
        dist.all_reduce(gradient, group=ctx.group)
        return gradient, None


def keep_dtype(net: nn.Module) -> None:
    """Make the query and key norms return their input's dtype.

    Under autocast, CUDA's RMSNorm returns float32. Context parallelism and all attention backends except torch's
    default need queries, keys and values of the same dtype.
    """
    for name, module in net.named_modules():
        if name.rpartition(".")[2] in QUERY_KEY_NORMS:
            module.register_forward_hook(lambda module, args, output: output.to(args[0].dtype))


def check_heads(net: Any, context: int) -> None:
    """Raises UserError if `context` does not divide the number of a transformer's attention heads."""
    if net.config.num_attention_heads % context:
        raise UserError(f"context = {context} does not divide the {net.config.num_attention_heads} attention heads")


def _enable_context_parallelism(net: Any, device: torch.device, context: int) -> None:
    """Enable diffusers' Ulysses context parallelism for a transformer.

    Each of `context` neighbouring ranks then computes a part of a sample's tokens, and attention sees all tokens.
    """
    from diffusers import ContextParallelConfig, ParallelConfig

    mesh = _context_mesh(device.type, context)
    config = ParallelConfig(context_parallel_config=ContextParallelConfig(ulysses_degree=context, mesh=mesh))
    config.setup(rank(), world_size(), device, mesh=mesh)

    for name in ("models.modeling_utils", "hooks.context_parallel"):  # they warn that this is experimental
        logging.getLogger(f"diffusers.{name}").setLevel(logging.ERROR)

    def accept_config(config: Any) -> Any:
        """Store the config as it is. diffusers' own method would set it up, but finds no device without a GPU."""
        net._parallel_config = config
        return config

    keep_dtype(net)
    net._resolve_parallel_config = accept_config
    net.enable_parallelism(config=config)
    group = mesh["ulysses"].get_group()

    def sum_gradients_of_input(module: nn.Module, args: tuple[Any, ...]) -> tuple[Any, ...]:
        return (_SumGradients.apply(args[0], group), *args[1:])

    net.register_forward_pre_hook(sum_gradients_of_input)


def sharded_copy(net: Any, device: torch.device, prepare: Callable[[nn.Module], object]) -> nn.Module:
    """Return a float32 copy of a sharded diffusers network, without its LoRA adapters, and sharded in the same way.

    `prepare` gets the copy before it is sharded and has weights. Sharding gives the blocks new classes, so afterwards
    diffusers could no longer find them, for example to compile them.
    """
    from accelerate import init_empty_weights

    with init_empty_weights(include_buffers=False):
        # FSDP has replaced the class of `net` with a subclass, but constructing that gives the original class.
        copy = type(net).from_config(net.config)
    prepare(copy)
    buffers = dict(copy.named_buffers())  # kept to be restored, since `to_empty` discards their values
    parallel = getattr(net, "_parallel_config", None)
    context = parallel.context_parallel_config.ulysses_degree if parallel else 1
    shard(copy, device, context).to_empty(device=device)
    # PEFT wraps each adapted layer, and keeps the original as its `base_layer`.
    weights = {name.replace(".base_layer.", "."): p for name, p in net.named_parameters() if ".lora_" not in name}
    with torch.no_grad():
        for name, p in copy.named_parameters():
            p.copy_(weights[name])
        for name, buffer in buffers.items():
            copy.get_buffer(name).copy_(buffer)
    return copy.eval()


@contextmanager
def gathered_on_demand(nets: Sequence[Any]) -> Iterator[list[nn.Module]]:
    """Yield to rank 0 a copy without weights of each sharded diffusers network. All ranks must call this.

    A copy's `state_dict` gathers the weights from the shards, so saving the copies holds only one network at a time in
    host memory. The other ranks send their shards until rank 0 leaves the block, and then get no copies.
    """
    from accelerate import init_empty_weights

    if rank() > 0:
        while (index := broadcast(None)) is not None:
            weights_of(nets[index])
        yield []
        return

    def gather(index: int, copy: nn.Module, state_dict: dict[str, Any], *_: object) -> None:
        state_dict.update(weights_of(nets[broadcast(index)]))

    try:
        with init_empty_weights(include_buffers=False):
            copies = [type(net).from_config(net.config) for net in nets]  # of the original class, as in `sharded_copy`
        for index, copy in enumerate(copies):
            copy.register_state_dict_post_hook(partial(gather, index))
        yield copies
    finally:
        broadcast(None)


def weights_of(net: nn.Module) -> dict[str, Any]:
    """Return a network's full state dict, on the CPU. Only rank 0 gets it; the other ranks get an empty dict."""
    from torch.distributed.checkpoint.state_dict import StateDictOptions, get_model_state_dict

    return get_model_state_dict(net, options=StateDictOptions(full_state_dict=True, cpu_offload=True))


def own_shard(tensor: Tensor) -> tuple[Tensor, int]:
    """Return this rank's part of a tensor, without a copy, and the index of its first element in the flattened whole.

    FSDP splits the first dimension: 10 rows on 4 ranks become 3, 3, 3 and 1. A tensor that is not sharded is returned
    whole.
    """
    if not hasattr(tensor, "to_local"):
        return tensor, 0
    rows = math.ceil(len(tensor) / world_size())
    return tensor.to_local(), rank() * rows * math.prod(tensor.shape[1:])


def copy_into(tensor: Tensor, whole: Tensor) -> None:
    """Copy the values of `whole` into a tensor. If that tensor is sharded, each rank copies only its own shard."""
    from torch.distributed.tensor import DTensor, distribute_tensor

    whole = whole.to(tensor.device)
    if isinstance(tensor, DTensor):
        whole = distribute_tensor(whole, tensor.device_mesh, tensor.placements)
    tensor.copy_(whole)
