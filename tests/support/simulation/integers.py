"""Gives the integers on a fake GPU their values. Text encoders and Qwen-VL compute shapes from masks and token ids."""

from typing import Any

import torch
from torch import Tensor
from torch._subclasses.fake_tensor import FakeTensor
from torch.utils._python_dispatch import TorchDispatchMode, _disable_current_modes
from torch.utils._pytree import tree_map_only

from tests.support.simulation.cuda import CPU, aten, tensors_in

#: The attribute of a fake tensor that holds a real tensor with its values.
VALUES = "real_values"
#: Operations whose values decide the shape of their result, or that return a number.
NEED_VALUES = {torch.Tag.dynamic_output_shape, torch.Tag.data_dependent_output}


def is_integer(x: Tensor) -> bool:
    return not (x.is_floating_point() or x.is_complex())


def has_values(x: Tensor) -> bool:
    return is_integer(x) and (not isinstance(x, FakeTensor) or hasattr(x, VALUES))


def values_of(x: Tensor) -> Tensor:
    return getattr(x, VALUES, x)


def on_values(func: Any, args: Any, kwargs: dict[str, Any]) -> Any:
    """An operation's result on the values of its tensors."""
    args, kwargs = tree_map_only(Tensor, values_of, (args, kwargs | ({"device": CPU} if "device" in kwargs else {})))
    with _disable_current_modes():
        return func(*args, **kwargs)


def fake_like(values: Tensor, device: torch.device) -> Tensor:
    """A fake tensor that has these values."""
    x = torch.empty(values.shape, dtype=values.dtype, device=device)
    setattr(x, VALUES, values)
    return x


class IntegersWithValues(TorchDispatchMode):
    """Inside a `fake_gpu`, an operation from integers to integers also runs on their values, if all are known."""

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = kwargs or {}
        if func is torch.ops.prim.device.default:
            return func(*args)
        with torch._C.DisableTorchFunction():
            inputs = tensors_in((*args, *kwargs.values()))
            if not all(map(has_values, inputs)):
                return self.without_values(func, args, kwargs)
            fakes = [x for x in inputs if isinstance(x, FakeTensor)]
            if fakes and NEED_VALUES & set(func.tags):
                return tree_map_only(Tensor, lambda x: fake_like(x, fakes[0].device), on_values(func, args, kwargs))
            result = func(*args, **kwargs)
            outputs = tensors_in([result])
            if outputs and all(isinstance(x, FakeTensor) and is_integer(x) for x in outputs):
                for x, values in zip(outputs, tensors_in([on_values(func, args, kwargs)]), strict=True):
                    setattr(x, VALUES, values)
            return result

    def without_values(self, func: Any, args: Any, kwargs: dict[str, Any]) -> Any:
        """Run an operation on fake tensors. A mask with values selects as many rows as it would on a GPU."""
        if func is aten.index.Tensor:
            indices = []
            for index in args[1]:
                if index is not None and index.dtype == torch.bool and has_values(index):
                    rows = on_values(lambda mask: mask.nonzero().unbind(1), (index,), {})
                    indices += [fake_like(row, index.device) for row in rows]
                else:
                    indices.append(index)
            args = args[0], indices
        return func(*args, **kwargs)
