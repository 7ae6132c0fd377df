"""The interface that every model family has. Details of libraries stay inside this folder."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, Protocol, TypeVar, get_args

from pdmd.errors import UserError, check_choices, check_known, first_line

if TYPE_CHECKING:  # commands refuse bad input before they load torch
    import numpy as np
    import torch
    from torch import Tensor, nn

    from pdmd.io.progress import Update

#: The teachers that need no download.
EMBEDDED = ("sprites", "sprites-i2v", "mixture")
#: The `domain` of teachers that make images without a prompt.
UNCONDITIONAL = "unconditional"
#: The weight w of guidance: one number, or one for each of the teacher's networks.
Guidance = float | Sequence[float]
Dtype = Literal["float32", "bfloat16"]
DTYPES = get_args(Dtype)
#: The kinds of devices that networks may run on, in torch's names.
DEVICES = ("cpu", "cuda", "mps", "xpu", "hpu", "npu")
#: How to get a torch for GPUs in place of one for CPUs.
WITH_CUDA = "if there is a GPU, pip uninstall torch torchvision, unset PIP_EXTRA_INDEX_URL, and install pdmd again"
#: How to get a torch for a driver that is older than the CUDA of the default one.
OLD_DRIVER = (
    "if nvidia-smi shows an older CUDA than torch.version.cuda, update the driver, or install torch and torchvision "
    "from PyTorch's wheel index for an older CUDA, such as cu126"
)
C = TypeVar("C", bound="Cond")


@dataclass(frozen=True)
class Prompts:
    """Texts; for an image-to-video teacher also `images`, the first frame of each clip: uint8 (H, W, 3), any size."""

    texts: list[str]
    images: Sequence[np.ndarray] | None = None

    def __len__(self) -> int:
        return len(self.texts)

    def __getitem__(self, rows: Sequence[int]) -> Prompts:
        images = None if self.images is None else [self.images[i] for i in rows]
        return Prompts([self.texts[i] for i in rows], images)


class Pictured(str):
    """A prompt with `image`, the first frame of its clip. Programs for version 0.1.0 pass it in place of `images`."""

    image: np.ndarray

    def __new__(cls, text: str, image: np.ndarray) -> Pictured:
        prompt = super().__new__(cls, text)
        prompt.image = image
        return prompt


@dataclass(frozen=True)
class Lora:
    """A LoRA adapter: its `name` on the base, `rank`, `alpha`, and the `seed` of its first weights. It changes a
    layer's weight by alpha / rank B A."""

    name: str
    rank: int
    alpha: float
    seed: int


@dataclass(frozen=True)
class Compute:
    """How networks run.

    `dtype` is the precision of matrix products and frozen weights; trained weights, gradients and losses are float32.
    With `checkpointing` the backward pass recomputes activations. With `offload` they wait in the CPU's memory. With
    `compile` the blocks run by torch.compile. `device` is torch's name of a device. `attention` names what computes
    attention. With `keep_attention`, checkpointing keeps the output of self-attention and does not compute it again.
    """

    dtype: Dtype = "float32"
    checkpointing: bool = False
    offload: bool = False
    compile: bool = False
    device: str = "cpu"
    attention: Literal["torch", "cudnn", "flash3"] = "torch"
    keep_attention: bool = False

    def __post_init__(self) -> None:
        check_choices(self)

    @property
    def stated(self) -> dict[str, str]:
        """The dtype and device for a model's identity, unless they are the defaults: float32 on the CPU."""
        settings = {"dtype": self.dtype, "device": self.device}
        return {key: value for key, value in settings.items() if value != getattr(Compute, key)}


def check_device(device: str) -> None:
    """Raises UserError if the device is unknown or not available."""
    kind = device.partition(":")[0]
    check_known(f"device {device!r} cannot be used here", kind, DEVICES)
    if device == "cpu":
        return
    import torch

    try:
        float(torch.zeros(1, device=device))
    except (RuntimeError, AssertionError, NotImplementedError) as error:
        reason = first_line(error)
        if kind == "cuda" and not torch.backends.cuda.is_built():
            reason = f"the installed torch is for CPUs; {WITH_CUDA}"
        elif kind == "cuda" and "too old" in reason:
            reason = f"the NVIDIA driver is too old for this torch; {OLD_DRIVER}"
        raise UserError(f"device {device!r} cannot be used here: {reason}") from None


def compute_in(device: str, dtype: str | None = None) -> Compute:
    """How to run a model without training it. Without a `dtype` it is bfloat16 on a GPU, which is many times as fast
    there, and float32 on a CPU. Raises UserError if the dtype is unknown or the device not available."""
    dtype = dtype or ("float32" if device == "cpu" else "bfloat16")
    check_known(f"dtype {dtype!r}", dtype, DTYPES)
    check_device(device)
    return Compute(dtype, device=device)  # type: ignore[arg-type]


def faster_dtype(device: str) -> Dtype:
    """bfloat16 on CUDA and on CPUs that have instructions for it. Other CPUs emulate it slowly, so they get float32."""
    import torch

    if device == "cpu":
        features = torch.cpu.get_capabilities()
        return "bfloat16" if features.get("avx512_bf16") or features.get("amx_bf16") else "float32"
    return "bfloat16" if device.startswith("cuda") else "float32"


def expert_at(t: Any, bounds: Sequence[float]) -> Any:
    """The number of the expert that answers at noise level t, or at each of a tensor's. `bounds` has the noise levels
    between experts, from the highest down."""
    return sum(t < bound for bound in bounds)


class Cond(Protocol):
    """The conditions of n samples: a tensor (n, ...), or several together.

    The trainer counts rows, picks them by a slice or a tensor of indices, and moves them to a device.
    """

    def __len__(self) -> int: ...
    def __getitem__(self: C, index: Any, /) -> C: ...
    def to(self: C, device: torch.device, /) -> C: ...


class Teacher(Protocol):
    """What the trainer and the sampler need of a model family.

    `frames` is the length of its clips (1 for images), `fps` their frame rate, `domain` names the prompts that it
    understands. `guidance` is the weight w, `steps` and `shift` describe its own sampling. `device` is where networks
    run, and so where a batch's latents and conditions are.

    Latents x are (n, *shape(frames)), float32. `cond` is the result of `encode`, or rows of it.
    """

    name: str
    domain: str
    frames: int
    fps: int
    guidance: Guidance
    steps: int
    device: torch.device
    #: Whether each prompt needs an image, the first frame of its clip. Then all clips have `frames` frames.
    first_frames: bool = False
    #: Its networks, if it has any: each answers at noise levels of its own.
    experts: Sequence[nn.Module] = ()
    #: The noise levels between them, from the highest down.
    bounds: Sequence[float] = ()
    #: Whether the device has room for all of them at once.
    roomy: bool = False

    @property
    @abstractmethod
    def shift(self) -> float: ...

    @abstractmethod
    def shape(self, frames: int) -> tuple[int, ...]:
        """The shape of one latent with this many frames."""

    def tokens(self, frames: int) -> int | None:
        """The number of tokens of such a latent; None if processes cannot share them."""
        return None

    @abstractmethod
    def grid(self, steps: int) -> tuple[float, ...]:
        """The family's own noise levels for this many steps: 1 = t_0 > ... > t_N = 0."""

    def from_noise(self, z: Tensor, t: float) -> Tensor:
        """The latents at noise level t, where a student's first step starts, from standard normal noise z."""
        return z

    def check_student(self, grid: Sequence[float], lora: bool) -> None:
        """Raises UserError if no student with these noise levels can be saved, or with `lora` none with adapters."""

    @abstractmethod
    def network(self, t: float = 1.0, lora: Lora | None = None) -> nn.Module:
        """A new trainable network that starts as the teacher's network for noise level t: a copy, or with `lora` an
        adapter on the teacher's own weights."""

    def networks(self, levels: Sequence[float], lora: Lora | None = None) -> list[nn.Module]:
        """`network` for noise levels of different experts."""
        return [self.network(t, lora) for t in levels]

    @abstractmethod
    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """A network's velocity (n, ...) at x (n, ...) and t (n,), float32."""

    @abstractmethod
    def guided(self, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        """The teacher's own velocity with guidance, float32, without gradient."""

    def calls_at(self, t: float) -> int:
        """How many network calls `guided` makes for one sample at noise level t: two with guidance, otherwise one."""
        return 1

    def set_negative_prompt(self, prompt: str) -> None:
        """Use this negative prompt. Raises UserError if the family takes none."""
        raise UserError(f"teacher {self.name} has no conditions and takes no negative prompt")

    @abstractmethod
    def encode(self, prompts: Sequence[str], images: Sequence[np.ndarray] | None = None) -> Any:
        """The conditions of prompts (a `Cond`), one row per prompt, in the CPU's memory: all prompts would fill a GPU.
        `images` are the first frames, if the family needs them."""

    def encode_ahead(self, batches: Sequence[Sequence[str]]) -> None:
        """Encode batches of prompts that `encode` will be asked for, in place of those before."""
        return

    def store(self, prompts: Sequence[str], images: Sequence[np.ndarray] | None, progress: Update | None) -> bool:
        """Encode those prompts that are not on the disk yet. Returns whether `encode` reads them from there."""
        return False

    def too_long(self, prompts: Sequence[str]) -> list[str]:
        """Those of the prompts that are longer than what the text encoder reads."""
        return []

    @abstractmethod
    def decode(self, x: Tensor) -> np.ndarray:
        """The pixels of latents, uint8 (n, frames, H, W, 3)."""

    @abstractmethod
    def training_prompts(self, n: int, seed: int, image: bool) -> Prompts:
        """n default prompts for training; with `image` for single images. Raises UserError if the family has none."""

    def network_calls(self, steps: int) -> int:
        """How many network calls one sample takes with this many steps."""
        return sum(self.calls_at(t) for t in self.grid(steps)[:-1])

    @abstractmethod
    def identity(self) -> dict[str, Any]:
        """What identifies the weights: their kind, path and sha256."""

    # Networks that do not fit on the device together wait on the CPU. Others need none of these.

    def keep_on_device(self, nets: Sequence[nn.Module], others: Sequence[nn.Module], t: float | None = None) -> None:
        """Keep `nets` on the device, and the teacher's network for noise level t. `others`, and the teacher's other
        networks, wait on the CPU and move to the device only while they run."""
        return

    def is_offloaded(self, t: float) -> bool:
        """Whether the teacher's network for noise level t is not on the device."""
        return False

    def hold(self, net: nn.Module) -> AbstractContextManager[None]:
        """Keep an offloaded network on the device inside this block. Otherwise it is moved for each call."""
        return nullcontext()

    def hold_at(self, t: float) -> AbstractContextManager[None]:
        """`hold` for the teacher's network for noise level t."""
        return nullcontext()
