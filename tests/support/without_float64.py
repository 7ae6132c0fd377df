"""A mode of torch that stands in for a Mac's GPU, which has no float64."""

import torch
from torch import Tensor
from torch.overrides import TorchFunctionMode
from torch.utils._pytree import tree_leaves


class WithoutFloat64(TorchFunctionMode):
    """Refuses float64 as MPS does. A tensor counts as on the device unless it comes straight from `.cpu()`."""

    def __torch_function__(self, func, types, args=(), kwargs=None):
        kwargs = kwargs or {}
        output = func(*args, **kwargs)
        if func is Tensor.cpu:
            output = output.clone()
            output.on_host = True
        elif isinstance(output, Tensor) and output.dtype == torch.float64:
            inputs = [x for x in tree_leaves((args, kwargs)) if isinstance(x, Tensor)]
            from_host = all(x.dtype == torch.float64 or hasattr(x, "on_host") for x in inputs)
            assert from_host, f"{func.__name__} makes float64"
            assert kwargs.get("device") is None, f"{func.__name__} makes float64 on the device"
        return output
