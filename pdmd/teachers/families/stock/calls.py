"""Records and compares the calls that a pipeline makes to its denoiser, without running the denoiser.

Arguments may be nested, so each value is compared under its path in the call, such as "timestep" or
"added_cond_kwargs['time_ids']".
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import cycle
from typing import Any

import torch
from torch import Tensor
from torch.utils._pytree import keystr, tree_flatten_with_path, tree_map_only

from pdmd.teachers.families.stock.loop import Loop

#: The largest relative difference that counts as rounding in float32.
TOLERANCE = 1e-3


@dataclass(frozen=True)
class DenoiserCall:
    """One call of a pipeline to its denoiser: each argument's value by its path, and the output that was returned."""

    arguments: dict[str, Any]
    output: Any


class RandomNetwork:
    """Stands in for a loop's denoiser. It returns random outputs, and records each call in `calls`.

    The seed is fixed, so all instances return the same sequence of outputs.
    """

    def __init__(self, loop: Loop) -> None:
        self.loop = loop
        self.templates = cycle(loop.output_templates)
        self.rng = torch.Generator().manual_seed(0)
        self.calls: list[DenoiserCall] = []

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        output = tree_map_only(Tensor, self._random_like, next(self.templates))
        self.calls.append(DenoiserCall(by_path(args, kwargs), tree_map_only(Tensor, Tensor.clone, output)))
        return output

    def _random_like(self, y: Tensor) -> Tensor:
        return torch.randn(y.shape, generator=self.rng).to(self.loop.device, self.loop.dtype)


def by_path(args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
    """Flatten a call's arguments into a dict from path to value. Tensors are copied.

    Positional arguments have the paths "argument 1", "argument 2" and so on.
    """
    named = {f"argument {i}": value for i, value in enumerate(args, start=1)} | kwargs
    values = {}
    for name, argument in named.items():
        leaves, _ = tree_flatten_with_path(argument)
        for path, value in leaves:
            values[name + keystr(path)] = value.detach().clone() if isinstance(value, Tensor) else value
    return values


def differing_paths(ours: dict[str, Any], stock: dict[str, Any], tolerance: float = TOLERANCE) -> list[str]:
    """Return the paths at which two calls differ. Both are results of `by_path`, and `stock` is the reference."""
    return [path for path in stock | ours if not same(ours.get(path), stock.get(path), tolerance)]


def same(ours: Any, stock: Any, tolerance: float = TOLERANCE) -> bool:
    """Return whether two values are equal. Tensors may differ by `tolerance`, relative to the norm of `stock`."""
    if not (isinstance(ours, Tensor) and isinstance(stock, Tensor)):
        return type(ours) is type(stock) and bool(ours == stock)
    if ours.shape != stock.shape:
        return False
    distance = (ours.to(stock.device).float() - stock.float()).norm()
    return bool(distance <= tolerance * stock.float().norm() + 1e-6)
