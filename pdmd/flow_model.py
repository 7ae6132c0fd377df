"""Defines `pdmd.FlowModel`, with which a user describes their own torch module as a teacher for `pdmd.distill`."""

from __future__ import annotations  # or inspect.signature would fail on the types that are imported late

from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from pdmd.errors import UserError, check_known, check_number
from pdmd.io.arguments import as_flag, as_float, as_int, as_list, as_text, optional, refusal

if TYPE_CHECKING:  # `import pdmd` needs no torch
    from torch import Tensor, nn

#: What a network can predict: pdmd's velocity, or on DDPM's timesteps what diffusers calls its prediction_type.
VELOCITY = "velocity"
PREDICTIONS = (VELOCITY, "epsilon", "v_prediction", "sample")
#: The numbers of channels of grey and of RGB pixels.
CHANNELS = (1, 3)


@dataclass(frozen=True, eq=False)
class FlowModel:
    """Describe your PyTorch module, so that pdmd can distil and measure it.

    pdmd trains copies, and leaves the module unchanged. For example, for an unconditional flow model of small images:

        teacher = pdmd.FlowModel(net, (3, 32, 32))
        student = pdmd.distill(teacher, "phased")

    Args:
        net: The module. `net(x, t, cond)` must return the velocity `eps - x0` at `x = (1 - t) x0 + t eps`, so t = 1 is
            pure noise. x is float32 (n, *shape), and t is (n,). Without a `condition`, pdmd calls `net(x, t)`.
        shape: The shape of one sample x, without the batch.
        forward: A function `forward(net, x, t, cond)` that replaces that call, for a network with other arguments or
            another convention. It must call the `net` that it is given, which is a copy of your module. Without a
            `condition`, `cond` is None.
        predicts: What the network predicts. For a network that was trained as in DDPM, give "epsilon", "v_prediction"
            or "sample". The network then gets DDPM's x, and timesteps from 0 to len(betas) - 1 as floats. pdmd drops a
            predicted variance.
        betas: The noise schedule of a network that was trained as in DDPM, such as `torch.linspace(1e-4, 0.02, 1000)`.
        prompts: The prompts to train on, such as the names of the classes. They need a `condition`.
        condition: A function that turns a list of n prompts into `cond`. It returns a tensor with n rows, or a tuple or
            a dict of such tensors.
        to_pixels: A function that turns samples x into images (n, C, H, W) or clips (n, C, frames, H, W), with values
            from 0 to 1 and with 1 or 3 channels. By default, pdmd takes x itself for pixels from -1 to 1. Samples that
            are not pictures, such as points, are available only through `latents`, and their runs have no validation.
        guidance: The teacher's scale of classifier-free guidance (CFG). 1 turns CFG off.
        negative_prompt: The prompt for the unconditional branch of CFG.
        steps: The number of Euler steps in which the teacher makes a sample.
        shift: The time shift of the teacher's and the student's steps. A value above 1 moves them towards high noise.
        frames: The number of frames in a clip. Give it if the shape of the pixels does not show that they are clips.
        fps: The frame rate of clips.
        name: The teacher's name in tables and in the names of folders.
        check_convention: Whether pdmd refuses a network that denoises well only with another convention.
        check_code: Whether pdmd refuses code that no longer computes what it did in training, or in which a copy of
            `net` still uses some parameters of the original.
    """

    net: nn.Module = field(repr=False)
    shape: Sequence[int]
    _: KW_ONLY
    forward: Callable[[Any, Tensor, Tensor, Any], Any] | None = None
    predicts: str = VELOCITY
    betas: Sequence[float] | None = field(default=None, repr=False)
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
    check_convention: bool = True
    check_code: bool = True

    def __post_init__(self) -> None:
        from torch import nn

        if not isinstance(self.net, nn.Module) or isinstance(self.net, nn.ModuleDict):
            raise UserError(f"FlowModel: net is a {type(self.net).__name__}; wrap it in an nn.Module")
        try:
            self._convert_arguments()
        except UserError as error:
            raise UserError(f"FlowModel: {error}") from None
        if not self.shape or min(self.shape) < 1:
            raise UserError(f"FlowModel: shape is {self.shape!r}; give the shape of one sample, such as (3, 32, 32)")
        if self.condition is None and any(self.prompts):
            raise UserError("FlowModel: prompts need a condition, the function that turns them into the net's input")
        if self.condition is not None and not any(self.prompts):
            raise UserError("FlowModel: a condition needs prompts to train on, such as the names of the classes")
        check_number("FlowModel: guidance", self.guidance, 0)
        check_number("FlowModel: shift", self.shift, 0.01, 100)
        for name in "steps", "frames", "fps":
            check_number(f"FlowModel: {name}", getattr(self, name))
        self._check_schedule()

    def _convert_arguments(self) -> None:
        """Replace each field by its value in Python's own types, such as an int for a numpy integer."""
        for name in "forward", "condition", "to_pixels":
            function = getattr(self, name)
            if function is not None and not callable(function):
                raise refusal(name, function, "a function")
        converted = {
            "shape": tuple(as_list("shape", self.shape, as_int)),
            "predicts": as_text("predicts", self.predicts),
            "betas": None if self.betas is None else as_list("betas", self.betas, as_float),
            "prompts": _as_prompts(self.prompts),
            "guidance": as_float("guidance", self.guidance),
            "negative_prompt": optional(as_text, "negative_prompt", self.negative_prompt) or "",
            "steps": as_int("steps", self.steps),
            "shift": as_float("shift", self.shift),
            "frames": optional(as_int, "frames", self.frames),
            "fps": _as_rate(self.fps),
            "name": as_text("name", self.name),
            "check_convention": as_flag("check_convention", self.check_convention),
            "check_code": as_flag("check_code", self.check_code),
        }
        for name, value in converted.items():
            object.__setattr__(self, name, value)

    def _check_schedule(self) -> None:
        """Check that a network in the style of DDPM has valid `betas`, and that a flow network has none."""
        check_known(f"FlowModel: predicts cannot be {self.predicts!r}", self.predicts, PREDICTIONS)
        if self.predicts == VELOCITY:
            if self.betas is not None:
                raise UserError('FlowModel: betas need predicts="epsilon", "v_prediction" or "sample"')
            return
        if self.betas is None:
            raise UserError(f"FlowModel: predicts={self.predicts!r} needs the betas that the net was trained with")
        if len(self.betas) < 2 or not all(0 < beta <= 1 for beta in self.betas) or self.betas[0] > self.betas[-1]:
            raise UserError(
                "FlowModel: betas must rise from above 0 to at most 1, such as torch.linspace(1e-4, 0.02, 1000); give "
                "the betas, not the alphas"
            )

    @property
    def has_pixels(self) -> bool:
        """Whether its samples are images or clips, or can be decoded into them."""
        if self.to_pixels or self.frames:  # `frames` declares that the samples are clips
            return True
        # The shape of pixels ends in height and width, and has the channels somewhere before them.
        possible_channels = self.shape[:-2] if len(self.shape) in (3, 4) else ()
        return any(size in CHANNELS for size in possible_channels)

    @property
    def device(self) -> str:
        """Where the module is. A process's own GPU is just "cuda", so that all ranks name the same device."""
        import torch

        device = next((parameter.device for parameter in self.net.parameters()), torch.device("cpu"))
        is_own_gpu = device.type == "cuda" and device.index == torch.cuda.current_device()
        return device.type if is_own_gpu else str(device)

    @property
    def dtype(self) -> Literal["float32", "bfloat16"]:
        """The default precision: bfloat16 if the module has 16-bit weights, since its code may rely on 16 bits."""
        return "bfloat16" if any(parameter.itemsize == 2 for parameter in self.net.parameters()) else "float32"


def _as_prompts(values: object) -> Sequence[str]:
    """Return the prompts as strings, in a tuple if they came in a tuple, and otherwise in a list."""
    try:
        prompts = as_list("prompts", values, as_text)
    except UserError:  # refused below, with an example
        prompts = []
    if not prompts:
        raise UserError('prompts must be a list of strings, such as ["cat", "dog"] or ["0", "1"]')
    return tuple(prompts) if isinstance(values, tuple) else prompts


def _as_rate(value: object) -> float:
    """Return a frame rate, as an int if it is whole."""
    fps = as_float("fps", value)
    return int(fps) if fps.is_integer() else fps
