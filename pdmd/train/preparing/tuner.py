"""Finds the fastest attention backend on this device, and whether torch.compile helps, before a long run.

One of the teacher's transformer blocks runs forward and backward on inputs of the real size. Each "variant" is tried:
each backend, compiled and not. A variant counts only if its output and its gradients agree with those of "plain torch",
the teacher's settings before tuning.
"""

import copy
import re
import time
from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import Any

import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_leaves, tree_map_only

from pdmd.distributed import sharding
from pdmd.errors import first_line
from pdmd.io.libraries.requirements import require
from pdmd.protocol import Cond
from pdmd.teachers.interface import Compute
from pdmd.teachers.runtime.runner import ATTENTION, Runner, attention_processors
from pdmd.train.preparing.kernel_faults import kernel_faults

#: The largest relative error against plain torch that counts as rounding, by dtype.
TOLERANCE = {"float32": 1e-3, "bfloat16": 3e-2}
#: Plain torch is tested best, so another variant has to be this much faster to be chosen.
MIN_SPEEDUP = 1.05
#: The number of timed passes of each variant, of which the fastest counts.
REPEATS = 3
#: The weights that make the queries of self-attention, alone or together with keys and values.
QUERIES = re.compile(r"(attn1?|attention)\.to_q(kv_mlp_proj)?\.weight")


@dataclass(frozen=True)
class Trial:
    """The outcome for one variant: its `seconds` for one block, or the `problem` that rules it out."""

    compute: Compute
    seconds: float = float("inf")
    problem: str = ""

    @property
    def name(self) -> str:
        return f"attention={self.compute.attention} compile={str(self.compute.compile).lower()}"


def trials(
    teacher: Runner, cond: Cond, has_lora: bool = False, to_tune: Collection[str] = ("attention", "compile")
) -> list[Trial]:
    """Time every variant that the teacher's device supports, and return the outcomes, with plain torch first.

    `cond` is the condition of one sample. The backend flash3 is not tried, because it downloads code from the Hugging
    Face hub. pdmd runs that code only if the user asks for it. Nor is a variant tried whose kernels have a known fault,
    which depends on whether the run `has_lora` adapters. A setting that is not in `to_tune` keeps the teacher's value.
    """
    plain = teacher.compute
    block, args, kwargs = _block_and_inputs(teacher, cond)
    backends = ["torch", "cudnn"] if teacher.device.type == "cuda" else ["torch"]
    if "attention" not in to_tune:
        backends = [plain.attention]
    compile_choices = (False, True) if "compile" in to_tune else (plain.compile,)
    reference, seconds = _timed(_copy_of_block(block, plain), args, kwargs, plain)
    outcomes = [Trial(plain, seconds)]
    for attention in backends:
        for compiled in compile_choices:
            compute = replace(plain, attention=attention, compile=compiled)  # type: ignore[arg-type]
            if compute == plain:
                continue
            if faults := kernel_faults(compute, has_lora):
                outcomes.append(Trial(compute, problem=faults[0].reason))
                continue
            try:
                results, seconds = _timed(_copy_of_block(block, compute), args, kwargs, compute)
            except Exception as error:  # a missing kernel or compiler may raise anything
                outcomes.append(Trial(compute, problem=first_line(error)))
                continue
            if all(_agrees(x, exact, plain) for x, exact in zip(results, reference, strict=True)):
                outcomes.append(Trial(compute, seconds))
            else:
                outcomes.append(Trial(compute, problem="its results differ"))
    return outcomes


def fastest(outcomes: list[Trial]) -> Trial:
    """Return the variant to use: the fastest, if it clearly beats plain torch, which must be the first trial."""
    plain = outcomes[0]
    best = min(outcomes, key=lambda trial: trial.seconds)
    return best if plain.seconds >= MIN_SPEEDUP * best.seconds else plain


def in_words(outcomes: list[Trial]) -> list[str]:
    """Return lines for the log: each variant's speed relative to plain torch, and then the choice."""
    plain, *others = outcomes
    lines = []
    for trial in others:
        outcome = f"not used: {trial.problem}" if trial.problem else f"{plain.seconds / trial.seconds:.2f} times"
        lines.append(f"speed of a block with {trial.name}: {outcome}")
    return [*lines, f"training with {fastest(outcomes).name}"]


class _BlockReachedError(Exception):
    """Stops a forward pass at the block whose inputs were wanted."""


def _block_and_inputs(teacher: Runner, cond: Cond) -> tuple[nn.Module, Any, Any]:
    """Return the middle block of the teacher's first transformer, and its args and kwargs for a real-sized sample.

    The transformer is run on noise until it reaches that block. A hook then raises an exception that holds the inputs.
    """
    net = teacher.experts[0]
    blocks = sharding.blocks_of(net)
    block = blocks[len(blocks) // 2]

    def stop(module: nn.Module, args: Any, kwargs: Any) -> None:
        raise _BlockReachedError(args, kwargs)

    x = torch.randn(1, *teacher.shape(teacher.frames), generator=torch.Generator().manual_seed(0)).to(teacher.device)
    with torch.no_grad(), block.register_forward_pre_hook(stop, with_kwargs=True):
        try:
            teacher.velocity(net, x, x.new_full((1,), 0.9), cond)
        except _BlockReachedError as reached:
            args, kwargs = reached.args
            return block, args, kwargs
    raise AssertionError("a transformer runs all of its blocks")


def _copy_of_block(block: nn.Module, compute: Compute) -> nn.Module:
    """Return a copy of the block that runs with the attention backend and the compile setting in `compute`."""
    block = copy.deepcopy(block).to(compute.device)
    if backend := ATTENTION.get(compute.attention):  # diffusers' name for any backend but torch's default
        require("attention")
        from diffusers.models import attention_dispatch

        sharding.keep_dtype(block)  # these backends need queries, keys and values of the same dtype
        for processor in attention_processors(block):
            processor._attention_backend = attention_dispatch.AttentionBackendName(backend)
    if compute.compile:
        block.compile()
    return block


def _timed(block: nn.Module, args: Any, kwargs: Any, compute: Compute) -> tuple[list[Tensor], float]:
    """Run the block forward and backward. Return the tensors to compare with plain torch, and the best time in seconds.

    The tensors are the block's outputs, the gradient of its first input, and the gradients of its queries' weights. The
    residual path dominates the first two, so only the last would show a wrong gradient through attention.
    """
    seconds = []
    queries = [p.requires_grad_() for name, p in block.named_parameters() if QUERIES.search(name)]
    for _ in range(1 + REPEATS):  # the first pass compiles
        fresh_args, fresh_kwargs = tree_map_only(Tensor, Tensor.detach, (args, kwargs))
        input_tensors = [x for x in tree_leaves((fresh_args, fresh_kwargs)) if isinstance(x, Tensor)]
        hidden = input_tensors[0].requires_grad_()
        start = time.perf_counter()
        with torch.autocast(hidden.device.type, torch.bfloat16, enabled=compute.dtype == "bfloat16"):
            outputs = [x.float() for x in tree_leaves(block(*fresh_args, **fresh_kwargs))]
        loss = torch.stack([x.pow(2).sum() for x in outputs]).sum()
        gradients = torch.autograd.grad(loss, [hidden, *queries], materialize_grads=True)
        float(gradients[0].sum())  # reading a value waits for a GPU
        seconds.append(time.perf_counter() - start)
    results = [x.detach() for x in outputs] + [x.float() for x in gradients]
    return results, min(seconds[1:])


def _agrees(x: Tensor, exact: Tensor, compute: Compute) -> bool:
    """Return whether x differs from plain torch's `exact` result by no more than rounding in this dtype."""
    return bool((x - exact).norm() <= TOLERANCE[compute.dtype] * exact.norm())
