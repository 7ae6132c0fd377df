"""Copies a user's module, and checks that a copy can be trained.

The student and the critic are copies of the teacher's module. A copy can silently stay tied to the original, for
example if its `forward` uses a global variable in place of `self`. Training would then change nothing, so
`check_gradient` finds out where the gradients of one backward pass arrive.
"""

import copy
from collections.abc import Callable
from types import MethodType
from typing import Any

from torch import Tensor, nn

from pdmd.errors import UserError, explained


def copy_of(net: nn.Module) -> nn.Module:
    """Return a deep copy of a module, also if copy.deepcopy alone would refuse it or leave it tied to the original."""
    # deepcopy refuses tensors that are not leaves, so they are copied beforehand. `copies` is deepcopy's memo: it maps
    # the id of each original object to its copy.
    copies: dict[int, Any] = {}
    for module in net.modules():
        for value in vars(module).values():
            # torch's old weight_norm stores such a tensor. It recomputes it at each call, so a detached copy will do.
            if isinstance(value, Tensor) and not value.is_leaf:
                copies[id(value)] = value.detach().clone()
    copied = copy.deepcopy(net, copies)

    # After `net.forward = torch.compile(net.forward)`, `forward` is a plain function that is tied to the original.
    # deepcopy does not copy functions, so replace it with the uncompiled method, bound to the copy.
    for module in copied.modules():
        for name, value in list(vars(module).items()):
            method = getattr(value, "_torchdynamo_orig_callable", None)
            if isinstance(method, MethodType) and id(method.__self__) in copies:
                setattr(module, name, MethodType(method.__func__, copies[id(method.__self__)]))
    return copied


def check_gradient(
    name: str, original: nn.Module, copied: nn.Module, output_of: Callable[[nn.Module], Tensor], is_strict: bool = True
) -> list[str]:
    """Check that a backward pass through `output_of(copied)` gives gradients to the copy. `name` is for messages.

    Return a warning if the pass also reaches trainable parameters of other networks, because a student would not train
    those. Their gradients are left as they were.

    Raises UserError if the pass fails, if it does not reach the copy, or with `is_strict` if it reaches the `original`.
    """
    output = output_of(copied)
    copy_parameters, original_parameters = set(copied.parameters()), set(original.parameters())
    outside_copy = (_parameters_behind(output) - copy_parameters) | original_parameters
    reached = _reached_by_backward(name, output, copy_parameters, outside_copy)
    shared_names = [key for key, parameter in original.named_parameters() if parameter in reached]

    if not reached:
        raise UserError(
            f"{name} has nothing to train, because frozen parameters stay frozen; call net.requires_grad_(), "
            "and remove any torch.no_grad from its forward"
        )
    advice = "let forward use self or the net that it is given, and no global variable, closure or replaced method"
    reaches_only_outside_copy = reached.issubset(outside_copy)
    if shared_names and reaches_only_outside_copy:
        raise UserError(f"a copy of {name} still calls the original's layers, so the student would not learn; {advice}")
    if reached.isdisjoint(copy_parameters):
        raise UserError(
            f"{name} calls a network that is not part of it, so pdmd cannot copy and train it; give that network to "
            "FlowModel, and call it in forward=lambda net, x, t, cond: ..."
        )

    if shared_names and is_strict:
        raise UserError(
            f"a copy of {name} still uses {len(shared_names)} parameter(s) of the original, such as {shared_names[0]}, "
            f"so its student would not train them there; {advice}, or add check_code=False"
        )
    if foreign := reached - copy_parameters - original_parameters:
        return [
            f"{name} uses {len(foreign)} trainable parameter(s) that are not part of it, so its student does not "
            "train them; store their network in the module, or freeze it"
        ]
    return []


def _reached_by_backward(
    name: str, output: Tensor, copy_parameters: set[nn.Parameter], outside_copy: set[nn.Parameter]
) -> set[nn.Parameter]:
    """Run a backward pass from `output`, and return the parameters of both sets that get a gradient.

    The parameters outside the copy belong to the user, so their gradients are restored afterwards.
    """
    earlier_gradients = {parameter: parameter.grad for parameter in outside_copy}
    try:
        for parameter in outside_copy:
            parameter.grad = None
        if output.requires_grad:
            hint = "turn off any gradient checkpointing of its own, or train in float32"
            with explained(f"{name} fails in the backward pass ({hint})"):
                output.square().mean().backward()
        return {parameter for parameter in outside_copy | copy_parameters if parameter.grad is not None}
    finally:
        for parameter, gradient in earlier_gradients.items():
            parameter.grad = gradient


def _parameters_behind(output: Tensor) -> set[nn.Parameter]:
    """Return the parameters in the autograd graph of a tensor."""
    parameters, seen = set(), set()
    nodes = [output.grad_fn]
    while nodes:
        node = nodes.pop()
        if node is None or node in seen:
            continue
        seen.add(node)
        leaf = getattr(node, "variable", None)
        if isinstance(leaf, nn.Parameter):
            parameters.add(leaf)
        nodes += [earlier for earlier, _ in node.next_functions]
    return parameters
