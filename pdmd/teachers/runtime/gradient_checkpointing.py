"""Gradient checkpointing: the backward pass recomputes each block of a network instead of storing its activations.

diffusers' default checkpointing is not enough here. The student and the critic can be two LoRA adapters on one
transformer, and an adapter is active only during its forward pass (lora.py). A block must therefore remember which
adapter it ran with.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from inspect import signature
from typing import Any

from torch import nn
from torch.utils.checkpoint import CheckpointPolicy, checkpoint, create_selective_checkpoint_contexts

from pdmd.teachers.runtime.lora import active_adapters, layers_of, switched

Context = AbstractContextManager[Any]
#: Further arguments of `checkpoint`. Without them, torch 2.16 would offload the output of attention, which
#: `keep_attention` saves, to the CPU with the other activations. Earlier versions of torch lack the argument.
NO_OFFLOAD: Any = (
    {"respect_saved_tensors_hooks": False} if "respect_saved_tensors_hooks" in signature(checkpoint).parameters else {}
)


def checkpoint_blocks(net: Any, keep_attention: bool = False) -> None:
    """Enable gradient checkpointing. Each block is recomputed with the adapter that was active in its forward pass.

    On clips, self-attention is most of a block's work, and its output is no larger than the block's input.
    `keep_attention` therefore saves that output instead of recomputing it.
    """

    def run_block(block: nn.Module, *args: Any, **kwargs: Any) -> Any:
        module = getattr(block, "__self__", block)  # PRX hands over the block's method __call__
        layers = layers_of(module).values()
        active = active_adapters(layers)
        adapter = active[0] if active else None

        def contexts() -> tuple[Context, Context]:
            """Return the context of the block's forward pass, and the context in which the block is recomputed."""
            if not keep_attention:
                return nullcontext(), switched(layers, adapter)
            keeping, reusing = create_selective_checkpoint_contexts(_keep_self_attention)
            return keeping, _both(switched(layers, adapter), reusing)

        return checkpoint(block, *args, use_reentrant=False, context_fn=contexts, **NO_OFFLOAD, **kwargs)

    net.enable_gradient_checkpointing(run_block)


def _keep_self_attention(context: Any, operator: Any, *args: Any, **kwargs: Any) -> CheckpointPolicy:
    """Tell selective checkpointing to save the output of torch's fused self-attention, and to recompute all the rest.

    Self-attention is recognised by having as many keys as queries. Cross-attention has few keys, and is cheap to
    recompute.
    """
    if operator.name().startswith("aten::_scaled_dot_product"):
        query, key = args[:2]
        if key.shape[-2] == query.shape[-2]:
            return CheckpointPolicy.MUST_SAVE
    return CheckpointPolicy.PREFER_RECOMPUTE


@contextmanager
def _both(first: Context, second: Context) -> Iterator[None]:
    with first, second:
        yield
