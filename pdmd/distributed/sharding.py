"""Networks shared out among the processes of a run: FSDP2 shares out weights, gradients and optimisers, diffusers'
context parallelism a sample's tokens. With one process nothing here does anything.
"""

from __future__ import annotations

import logging
import warnings
from functools import cache
from typing import Any

import torch
import torch.distributed as dist
from torch import Tensor, nn

from pdmd.distributed.processes import rank, world_size
from pdmd.errors import UserError

#: The names of diffusers' attention layers for the norms of queries and keys.
QUERY_KEY_NORMS = ("norm_q", "norm_k", "norm_added_q", "norm_added_k")


@cache
def _mesh(device: str) -> Any:
    return dist.init_device_mesh(device, (world_size(),))


@cache
def _context_mesh(device: str, neighbours: int) -> Any:
    """The neighbours that share out a sample's tokens, as diffusers names the two ways of it."""
    names = ("group", "ring", "ulysses")
    return dist.init_device_mesh(device, (world_size() // neighbours, 1, neighbours), mesh_dim_names=names)[
        "ring", "ulysses"
    ]


class _WholeGradient(torch.autograd.Function):
    """Passes x on. Each process has the gradient of its own tokens: the backward pass adds them up."""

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
    """Have the norms of queries and keys return the dtype that they are given. Under autocast CUDA's RMSNorm returns
    float32. Attention over shared tokens, and any but torch's own, needs queries, keys and values of one dtype."""
    for name, module in net.named_modules():
        if name.rpartition(".")[2] in QUERY_KEY_NORMS:
            module.register_forward_hook(lambda module, args, output: output.to(args[0].dtype))


def _share_tokens(net: Any, device: torch.device, context: int) -> None:
    """Have `context` neighbouring processes each compute a part of a sample's tokens; attention sees all of them
    (Ulysses, by diffusers). Raises UserError if the number of attention heads is not a multiple of `context`."""
    from diffusers import ContextParallelConfig, ParallelConfig

    if net.config.num_attention_heads % context:
        raise UserError(f"context = {context} does not divide the {net.config.num_attention_heads} attention heads")
    mesh = _context_mesh(device.type, context)
    config = ParallelConfig(context_parallel_config=ContextParallelConfig(ulysses_degree=context, mesh=mesh))
    config.setup(rank(), world_size(), device, mesh=mesh)

    for name in ("models.modeling_utils", "hooks.context_parallel"):  # they warn that this is experimental
        logging.getLogger(f"diffusers.{name}").setLevel(logging.ERROR)

    def resolved(config: Any) -> Any:  # diffusers' own finds no device on a machine without a GPU
        net._parallel_config = config
        return config

    keep_dtype(net)
    net._resolve_parallel_config = resolved
    net.enable_parallelism(config=config)
    group = mesh["ulysses"].get_group()
    net.register_forward_pre_hook(lambda module, args: (_WholeGradient.apply(args[0], group), *args[1:]))


def shared_out(net: nn.Module) -> bool:
    if world_size() == 1:
        return False
    from torch.distributed.fsdp import FSDPModule

    return isinstance(net, FSDPModule)


def blocks_of(net: nn.Module) -> list[nn.Module]:
    """The blocks of a transformer. If diffusers does not name them, they are its largest list of modules."""
    if names := getattr(net, "_repeated_blocks", None):
        return [module for module in net.modules() if type(module).__name__ in names]
    lists = (module for module in net.modules() if isinstance(module, nn.ModuleList))
    return list(max(lists, key=lambda blocks: sum(p.numel() for p in blocks.parameters()), default=[]))


def shard(net: nn.Module, device: torch.device, context: int = 1) -> nn.Module:
    """Share out a network's parameters, block by block where it has blocks; they come together while it runs. FSDP
    averages the gradients of all processes in the backward pass."""
    from torch.distributed.fsdp import fully_shard

    # Where a network's output is a view, nothing may write into it; nothing here does.
    warnings.filterwarnings("ignore", message="FSDP2-wrapped module .* returned a view")
    if world_size() == 1 or shared_out(net):
        return net
    # Where a clip's tokens are shared out, diffusers gathers them by torch's older name of it.
    warnings.filterwarnings("ignore", message=".*all_gather_tensor. is deprecated")
    if context > 1 and hasattr(net, "enable_parallelism"):  # an adapter's tokens are its base's
        _share_tokens(net, device, context)
    for block in blocks_of(net):
        fully_shard(block, mesh=_mesh(device.type))
    fully_shard(net, mesh=_mesh(device.type), reshard_after_forward=True)
    return net


def copied(net: Any, device: torch.device) -> nn.Module:
    """A float32 copy, without adapters, of a network of diffusers' that is shared out; it is shared out alike."""
    from accelerate import init_empty_weights

    with init_empty_weights(include_buffers=False):
        made = type(net).from_config(net.config)  # FSDP's class makes one of the class that it stands for
    buffers = dict(made.named_buffers())
    parallel = getattr(net, "_parallel_config", None)
    context = parallel.context_parallel_config.ulysses_degree if parallel else 1
    shard(made, device, context).to_empty(device=device)
    weights = {k.replace(".base_layer.", "."): p for k, p in net.named_parameters() if ".lora_" not in k}
    with torch.no_grad():
        for name, p in made.named_parameters():
            p.copy_(weights[name])
        for name, kept in buffers.items():
            made.get_buffer(name).copy_(kept)
    return made.eval()


def weights_of(net: nn.Module) -> dict[str, Any]:
    """A network's whole state on the CPU, in the first process; empty in the others."""
    from torch.distributed.checkpoint.state_dict import StateDictOptions, get_model_state_dict

    return get_model_state_dict(net, options=StateDictOptions(full_state_dict=True, cpu_offload=True))


def copy_into(tensor: Tensor, whole: Tensor) -> None:
    """Copy values into a tensor. If the tensor is sharded, each process takes its own part of them."""
    from torch.distributed.tensor import DTensor, distribute_tensor

    whole = whole.to(tensor.device)
    if isinstance(tensor, DTensor):
        whole = distribute_tensor(whole, tensor.device_mesh, tensor.placements)
    tensor.copy_(whole)
