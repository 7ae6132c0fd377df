"""Examines the autograd graph of a user's loss, to find terms that have no gradient and so no effect on the student."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from torch import Tensor, nn

#: Two gradients are the same up to this fraction of their norm.
SAME_GRADIENT = 1e-5


def paths_to_student(loss: Tensor, x_s: Tensor, student: nn.Module) -> tuple[bool, bool]:
    """Return whether the loss's graph reaches x_s, and whether it reaches the student's weights by another path."""
    nodes = _graph(loss, until=x_s.grad_fn)
    # A sharded network computes with gathered copies of its weights, which `parameters()` does not return. So all
    # tensors that x_s has been computed from, and that take a gradient, count as weights too.
    weights = _leaves(_graph(x_s)) | set(student.parameters())
    return x_s.grad_fn in nodes, not weights.isdisjoint(_leaves(nodes))


def _graph(x: Tensor, until: object = None) -> set[Any]:
    """Return the nodes of a tensor's autograd graph. The search includes the node `until`, and stops there."""
    nodes: set[Any] = set()
    waiting: list[Any] = [x.grad_fn]
    while waiting:
        node = waiting.pop()
        if node is not None and node not in nodes:
            nodes.add(node)
            if node is not until:
                waiting += [following for following, _ in node.next_functions]
    return nodes


def _leaves(nodes: set[Any]) -> set[Tensor]:
    """Return the tensors, such as weights, into which these nodes accumulate gradients."""
    return {node.variable for node in nodes if hasattr(node, "variable")}


def on_gradient(loss: Tensor, x_s: Tensor, receive: Callable[[Tensor], None]) -> None:
    """Arrange for `receive` to be called with the loss's gradient at x_s, during the update's own backward pass.

    A second backward pass would be simpler, but a compiled or checkpointed reward may not allow one. The update
    multiplies the loss by a weight, such as the micro-batch's share of the batch, and that weight is divided out.
    """
    # The gradient that arrives at the loss itself is that weight. Its hook runs before the hook of x_s.
    loss_weights: list[float] = []
    loss.register_hook(lambda gradient: loss_weights.append(gradient.item()))
    x_s.register_hook(lambda gradient: receive(gradient / loss_weights[0]))


def factor_between(gradient: Tensor, plain_gradient: Tensor) -> float | None:
    """Return the factor by which a gradient is a multiple of DMD's gradient, or None if it has another direction."""
    users = gradient.cpu().double()
    plain = plain_gradient.cpu().double()
    factor = float((users * plain).sum() / plain.square().sum()) if plain.any() else 1.0  # by least squares
    is_multiple = (users - factor * plain).norm() <= SAME_GRADIENT * users.norm()
    return factor if is_multiple else None
