"""How a user describes their own module as a teacher. teachers/families/module.py runs it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from pdmd.errors import UserError, check_number

if TYPE_CHECKING:  # `import pdmd` needs no torch
    from torch import Tensor, nn


@dataclass(frozen=True, eq=False)
class FlowModel:
    """A teacher made of a module that predicts velocities. pdmd works on copies, and leaves the module unchanged.

    Args:
        net: `net(x, t, cond)` returns the velocity `eps - x0` at `x = (1 - t) x0 + t eps`, so t = 1 is pure noise.
            x is float32 (n, *shape), and t is (n,). Without a `condition`, the call is `net(x, t)`.
        shape: The shape of one sample x.
        prompts: The prompts to train on, such as the names of classes.
        condition: Turns a list of n prompts into `cond`: a tensor with n rows, or a tuple or a dict of such tensors.
        to_pixels: Turns samples x into images (n, C, H, W) or clips (n, C, frames, H, W), with values from 0 to 1 and
            C = 1 or 3. By default, x itself is such pixels, from -1 to 1.
        guidance: The CFG scale; 1 turns CFG off.
        negative_prompt: The prompt of CFG's unconditional branch.
        steps: The Euler steps with which the teacher samples.
        shift: The time shift of the teacher's and the student's steps.
        frames: The length of a clip. It is needed only if the pixels' shape does not show it.
        fps: The frame rate of clips.
        name: Its name in tables and folders.
    """

    net: nn.Module = field(repr=False)
    shape: Sequence[int]
    _: KW_ONLY
    prompts: Sequence[str] = field(default=("",), repr=False)
    condition: Callable[[list[str]], Any] | None = None
    to_pixels: Callable[[Tensor], Tensor] | None = None
    guidance: float = 1.0
    negative_prompt: str = ""
    steps: int = 40
    shift: float = 1.0
    frames: int | None = None
    fps: int = 16
    name: str = "teacher"

    def __post_init__(self) -> None:
        from torch import nn

        if not isinstance(self.net, nn.Module) or isinstance(self.net, nn.ModuleDict):
            raise UserError(f"FlowModel: net is a {type(self.net).__name__}; wrap it in an nn.Module")
        if not _is_list_of(int, self.shape) or min(self.shape) < 1:
            raise UserError(f"FlowModel: shape is {self.shape!r}; give the shape of one sample, such as (3, 32, 32)")
        if not _is_list_of(str, self.prompts):
            raise UserError('FlowModel: prompts must be a list of strings, such as ["cat", "dog"] or ["0", "1"]')
        if self.condition is None and any(self.prompts):
            raise UserError("FlowModel: prompts need a condition, the function that turns them into the net's input")
        if self.condition is not None and not any(self.prompts):
            raise UserError("FlowModel: a condition needs prompts to train on, such as the names of the classes")
        check_number("FlowModel: guidance", self.guidance, 0)
        check_number("FlowModel: shift", self.shift, 0.01, 100)
        for name in "steps", "frames", "fps":
            check_number(f"FlowModel: {name}", getattr(self, name))

    @property
    def device(self) -> str:
        """Where the module is. A process's own GPU is just "cuda", so that all ranks name the same device."""
        import torch

        device = next((parameter.device for parameter in self.net.parameters()), torch.device("cpu"))
        is_own_gpu = device.type == "cuda" and device.index == torch.cuda.current_device()
        return device.type if is_own_gpu else str(device)

    @property
    def dtype(self) -> Literal["float32", "bfloat16"]:
        """The precision that the module runs in by default. One with 16-bit weights may rely on that precision."""
        return "bfloat16" if any(parameter.itemsize == 2 for parameter in self.net.parameters()) else "float32"


def _is_list_of(kind: type, values: object) -> bool:
    """Whether `values` is a list or a tuple of this type, and not empty."""
    return isinstance(values, list | tuple) and bool(values) and all(isinstance(value, kind) for value in values)
