"""Compiles the repeated blocks of a denoiser with torch.compile, for long jobs on a GPU.

Training and sampling both call `compile_problem` first, and `compile_blocks` if it finds none. The choice never depends
on a timing, so the same job always runs the same kernels. reports/speed/gpus.md has the gains.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_leaves, tree_map_only

from pdmd.distributed.sharding import blocks_of
from pdmd.errors import first_line

COMPILER_OPTIONS = {
    # Otherwise the compiler times several kernels for each sum, and a sample's last bits depend on which one has won.
    "deterministic": True,
    # Before torch 2.13, a pattern splits `addmm` into two roundings, which loses a small LoRA update (fused_lora.py).
    "pattern_matcher": False,
}
#: The most traces that torch.compile keeps for a block. Each adapter and phase needs its own, and past torch's default
#: limit of 8, a block would run uncompiled.
RECOMPILE_LIMIT = 64
#: The largest relative error of a compiled block that counts as rounding, in float32 and in 16 bits.
TOLERANCE, HALF_TOLERANCE = 1e-3, 3e-2
#: The weights that make the queries of self-attention, alone or together with keys and values.
QUERIES = re.compile(r"(attn1?|attention)\.to_q(kv_mlp_proj)?\.weight")


def compile_blocks(net: Any) -> None:
    """Compile the repeated blocks of a diffusers model, in place. The compiler runs when they are first called."""
    torch._dynamo.config.recompile_limit = RECOMPILE_LIMIT
    # Gradient checkpointing must recompute a block with the graph that its forward pass ran. That holds only if Dynamo
    # does not reorder its graphs by their last use (PyTorch's issue 166926).
    torch._C._dynamo.eval_frame._set_lru_cache(False)
    net.compile_repeated_blocks(options=COMPILER_OPTIONS)


def compile_problem(net: nn.Module, call_net: Callable[[], object], for_training: bool = False) -> str:
    """Return why a network should not be compiled on this machine, or "" if nothing speaks against it.

    A copy of the middle block is compiled, and must compute the same as the block itself. Its inputs are those of a
    real call: `call_net` has to run the network, and is stopped when it reaches that block. `for_training` compares the
    gradients too.
    """
    if not getattr(net, "_repeated_blocks", None):
        return f"{type(net).__name__} does not name the blocks to compile"
    blocks = blocks_of(net)
    block = blocks[len(blocks) // 2]
    call = _first_call(block, call_net)
    if call is None:
        return "its blocks were not called"
    try:
        block = copy.deepcopy(block).to(call.device)
        expected = _results(block, call, for_training)
        block.compile(options=COMPILER_OPTIONS)
        results = _results(block, call, for_training)
    except Exception as error:  # a missing C compiler may raise anything
        return first_line(error)
    is_half = call.is_autocast or any(p.itemsize == 2 for p in block.parameters())
    tolerance = HALF_TOLERANCE if is_half else TOLERANCE
    for x, exact in zip(results, expected, strict=True):
        agrees = (x - exact).norm() <= tolerance * exact.norm()
        if not agrees:
            return "a compiled block gives other results"
    return ""


@dataclass(frozen=True)
class _BlockCall:
    """The arguments that a block got, their device, and whether autocast was on."""

    args: Any
    kwargs: Any
    device: torch.device
    is_autocast: bool


class _BlockReached(BaseException):
    """Stops a forward pass. It is no Exception, so that no handler on the way reports it as the model's failure."""


def _first_call(block: nn.Module, call_net: Callable[[], object]) -> _BlockCall | None:
    """Run `call_net` until it calls the block, and return that call; None if it never does."""
    calls = []

    def stop(module: nn.Module, args: Any, kwargs: Any) -> None:
        device = _tensors_in((args, kwargs))[0].device
        calls.append(_BlockCall(args, kwargs, device, torch.is_autocast_enabled(device.type)))
        raise _BlockReached

    with torch.no_grad(), block.register_forward_pre_hook(stop, with_kwargs=True), suppress(_BlockReached):
        call_net()
    return calls[0] if calls else None


def _results(block: nn.Module, call: _BlockCall, with_gradients: bool) -> list[Tensor]:
    """Run the block, and return its outputs in float32.

    `with_gradients` adds the gradients of its first input and of its queries' weights. The residual path dominates the
    first, so only the second would show a wrong gradient through attention.
    """
    args, kwargs = tree_map_only(Tensor, Tensor.clone, (call.args, call.kwargs))  # a block may change them in place
    variables = []
    if with_gradients:
        queries = [p for name, p in block.named_parameters() if QUERIES.search(name)]
        hidden_states = _tensors_in((args, kwargs))[0]
        variables = [x.requires_grad_() for x in (hidden_states, *queries)]
    autocast = torch.autocast(call.device.type, torch.bfloat16, enabled=call.is_autocast, cache_enabled=False)
    with torch.set_grad_enabled(with_gradients), autocast:
        results = [x.float() for x in _tensors_in(block(*args, **kwargs))]
    if with_gradients:
        loss = torch.stack([x.pow(2).sum() for x in results]).sum()
        results += torch.autograd.grad(loss, variables, materialize_grads=True)
    return [x.detach().float() for x in results]


def _tensors_in(values: Any) -> list[Tensor]:
    return [x for x in tree_leaves(values) if isinstance(x, Tensor)]
