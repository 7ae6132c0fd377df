"""Defines `Teacher`, the interface that every model family implements, and the small types that go with it.

A teacher is the many-step model that is distilled. A "family" is its class for one architecture, such as Wan. Runs and
samplers use only this interface, so the details of diffusers stay inside this package. In short:

    cond = teacher.encode(["a red fox"])     # the prompts' conditions
    v = teacher.guided(x, t, cond)           # its velocity with CFG, at noise level t (1 is pure noise)
    student = teacher.network()              # a trainable copy of its network
    v = teacher.velocity(student, x, t, cond)
    pixels = teacher.decode(x)

A model may have several "experts", which are networks for different ranges of noise levels. Its "identity" is a dict of
checksums and settings, which runs and results record to recognise the model later.
"""

from __future__ import annotations  # or inspect.signature would fail on the types that are imported late

from abc import abstractmethod
from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any, Literal, Protocol, get_args

from pdmd import protocol
from pdmd.errors import OptionError, UserError, check_choices, check_known, first_line
from pdmd.io.arguments import as_device, as_dtype
from pdmd.io.libraries.differences import cpu_has_bfloat16
from pdmd.teachers.device_advice import emulates_bfloat16
from pdmd.teachers.input_images import Images

if TYPE_CHECKING:  # commands refuse bad input before they load torch
    import numpy as np
    import torch
    from torch import Tensor, nn

    from pdmd.io.console.progress import Update

#: The names of small teachers that come with pdmd, and need no download. One more, `pans`, is a plain torch module and
#: is listed elsewhere, in BUILT_IN_MODULES.
EMBEDDED = ("sprites", "sprites-i2v", "mixture")
#: The kinds of models: the built-in Gaussian mixture, an unconditional U-Net, a diffusers pipeline, and a torch module
#: wrapped in a FlowModel. The first two take no prompts, and their `Teacher.domain` is the name of their kind.
MIXTURE, UNCONDITIONAL, PIPELINE, MODULE = "mixture", "unconditional", "pipeline", "module"
#: The key in a teacher's identity for the hash of its configuration files.
CONFIGURATION = "configuration"
#: The guidance scale w: one number, or one for each of the teacher's experts.
Guidance = float | Sequence[float]
#: The guidance scales that mean "no guidance". Model cards write either number, although w = 0 taken literally would
#: drop the prompt.
GUIDANCE_OFF = (1.0, 0.0)
#: One seed gives different noise if its random numbers fill the latent in another order, so results record the order.
#: AS_PIPELINE is the order of the model's own pipeline. AS_TOKENS fills the latent token by token. AS_PIXELS fills it
#: pixel by pixel, before it is packed into tokens.
AS_PIPELINE, AS_TOKENS, AS_PIXELS = "pipeline", "tokens", "pixels"
Dtype = Literal["float32", "bfloat16"]
DTYPES = get_args(Dtype)
#: How many default prompts `training_conditions` encodes and keeps in memory. Each takes about 10 MB for a large model.
PROMPTS_IN_MEMORY = 256
#: The supported device types, as torch names them.
DEVICES = ("cpu", "cuda", "mps", "xpu", "hpu", "npu")
#: Advice for replacing a CPU-only torch with a CUDA build.
WITH_CUDA = "if there is a GPU, pip uninstall torch torchvision, unset PIP_EXTRA_INDEX_URL, and install pdmd again"
#: Advice for a driver that is too old for the installed torch's CUDA version.
OLD_DRIVER = (
    "if nvidia-smi shows an older CUDA than torch.version.cuda, update the driver, or install torch and torchvision "
    "for an older CUDA, such as cu126 (docs/install.md#an-older-driver)"
)


class Teacher(protocol.Teacher, Protocol):
    """What a run and the sampler need from a model family.

    It extends `protocol.Teacher`, the few methods that the trainer needs. Among them are `velocity`, which calls a
    trainable network without CFG, and `guided`, which returns the teacher's own velocity with CFG.

    `frames` is the length of its clips (1 for images) and `fps` their frame rate. `domain` names the kind of prompts
    that it understands, which is "open" if any prompt will do. `guidance` is the guidance scale w; `steps` and `shift`
    are the teacher's own sampling settings. Networks run on `device`, and a batch's latents and conditions are there
    too.

    Latents x are float32 (n, *shape(frames)). `cond` is the result of `encode`, or some of its rows.
    """

    name: str
    domain: str
    frames: int
    fps: int
    guidance: Guidance
    steps: int
    device: torch.device
    #: The kind of model, which decides how its students are saved and initialised (see family.py).
    kind: str = PIPELINE
    #: For a model from the hub, owner/name@commit. It is not part of the identity, since a copy is the same model.
    pin: str = ""
    #: Whether pdmd can choose the fastest attention backend for the whole network by timing just one of its blocks.
    tunable: bool = False
    #: Whether it runs only at the size at which it was loaded, so that `at_size` cannot be used.
    has_fixed_size: bool = False
    #: Whether each prompt needs an image. It is a clip's first frame or, despite the name, the image to edit.
    first_frames: bool = False
    #: Whether a prompt may have several images.
    several_references: bool = False
    #: The height and width of the samples, for a teacher whose prompts have images.
    size: tuple[int, int] = (0, 0)
    #: Whether the model's settings state a size. If not, an editing model may take its shape from the prompts' images.
    size_is_set: bool = True
    #: The teacher's networks, if it has any.
    experts: Sequence[nn.Module] = ()
    #: Whether all experts fit on the device at once.
    experts_fit_on_device: bool = False
    #: The order in which a seed's random numbers fill its latents: AS_PIPELINE, AS_TOKENS or AS_PIXELS.
    noise_order: str = AS_PIPELINE
    #: A line for the log that says how `check_parity` has confirmed that the teacher matches its pipeline.
    proof: str = ""
    #: The names of the parameters that stay frozen in its students and critics.
    frozen_parameters: Collection[str] = ()
    #: If the user's code makes the samples: the checksum of one sample. It reveals a change in that code, which the
    #: checksum of the weights would not.
    first_sample: str = ""

    @property
    def edits(self) -> bool:
        """Whether it is a model for image editing, which makes one image from a prompt and its images."""
        return self.first_frames and self.frames == 1

    def check_parity(self) -> None:
        """Check that the teacher computes what its original pipeline computes. Raises UserError if they differ."""
        return

    def differences(self, is_strict: bool = False) -> list[str]:
        """Return a warning for each way in which the teacher's samples may differ greatly from those that its makers
        get. With `is_strict`, as for all but a stored run, a difference that pdmd has shown raises UserError."""
        return []

    @property
    @abstractmethod
    def shift(self) -> float:
        """The time shift that spaces the teacher's own sampling steps."""

    @abstractmethod
    def shape(self, frames: int) -> tuple[int, ...]:
        """Return the shape of one latent for a sample with this many frames."""

    def tokens(self, frames: int) -> int | None:
        """Return the number of tokens in a latent with this many frames; None if context parallelism is unsupported."""
        return None

    def grid(self, steps: int) -> tuple[float, ...]:
        """Return the family's own noise levels for this many steps: 1 >= t_0 > ... > t_N = 0."""
        from pdmd.flow import time_grid  # loads torch

        return time_grid(steps, self.shift)

    def timesteps_at(self, t: Tensor) -> Tensor:
        """Return the timesteps (n,) that stand for the noise levels t (n,) in this model."""
        return 1000 * t

    def student_grid(self, wanted: Sequence[float]) -> tuple[float, ...]:
        """Return the noise levels of a student's steps, given those that the distillation method has `wanted`.

        The two differ only if the teacher's pipeline cannot sample at the wanted levels.
        """
        return tuple(wanted)

    def from_noise(self, z: Tensor, t: float) -> Tensor:
        """Return the latents at the first noise level t of a grid, computed from standard normal noise z."""
        return z

    def initial_noise(self, n: int, t: float, rng: torch.Generator, frames: int | None = None) -> Tensor:
        import torch

        z = torch.randn((n, *self.shape(frames or self.frames)), generator=rng)
        return self.from_noise(z.to(self.device), t)

    def check_student(self, grid: Sequence[float], lora: bool) -> None:
        """Raise UserError if a student with this grid cannot be saved, or if `lora` is true but not supported."""

    @abstractmethod
    def network(self, t: float = 1.0, lora: Lora | None = None) -> nn.Module:
        """Return a new trainable network, initialised from the teacher's expert for noise level t.

        It is a full copy or, with `lora`, an adapter on the teacher's weights.
        """

    def networks(self, levels: Sequence[float], lora: Lora | None = None) -> list[nn.Module]:
        """Return one new trainable network for each noise level. The levels must belong to different experts."""
        return [self.network(t, lora) for t in levels]

    def calls_at(self, t: float) -> int:
        """Return how many network calls `guided` makes for one sample at noise level t: two with CFG, otherwise one."""
        return 1

    def turn_guidance_off(self) -> None:
        """Make `guided` follow the prompt without classifier-free guidance from now on."""
        return

    @property
    def negative_prompt_text(self) -> str:
        """The negative prompt. It is not called `negative_prompt`, since users' families may have that attribute."""
        return ""

    def set_negative_prompt(self, prompt: str) -> None:
        """Use this negative prompt. Raises UserError if the family takes none."""
        raise OptionError(f"teacher {self.name} has no conditions and takes no negative prompt")

    @abstractmethod
    def encode(self, prompts: Sequence[str], images: Images = None) -> Any:
        """Return the conditions of the prompts (a `Cond`), with one row per prompt.

        They are in host memory, because all prompts together would fill a GPU. `images` has each prompt's images, if
        the family needs them. Raises UserError if a prompt has several, unless the teacher takes `several_references`.
        """

    def encode_ahead(self, batches: Sequence[Sequence[str]]) -> None:
        """Encode batches of prompts in advance, for later calls of `encode`. They replace earlier batches."""
        return

    def store(self, prompts: Sequence[str], images: Images, progress: Update | None) -> bool:
        """Fill the disk cache of encoded prompts with those of these prompts that it lacks.

        Returns whether `encode` uses such a cache. By default it does not, and nothing is stored.
        """
        return False

    def token_limits(self) -> list[TokenLimit]:
        """Return how much of a prompt each of the teacher's text encoders reads."""
        return []

    @abstractmethod
    def decode(self, x: Tensor) -> np.ndarray:
        """Return the pixels of latents, uint8 (n, frames, H, W, 3)."""

    def pixels(self, x: Tensor, cond: Any) -> np.ndarray:
        """Decode latents given their conditions, since some pipelines put a prompt's image back into the sample."""
        return self.decode(x)

    @abstractmethod
    def training_prompts(self, n: int, seed: int, image: bool) -> Prompts:
        """Return n default prompts for training. With `image`, they are prompts for single images instead of clips.

        Raises UserError if the family has no default prompts.
        """

    def training_conditions(self) -> Any:
        prompts = self.training_prompts(PROMPTS_IN_MEMORY, 0, False)
        return self.encode(prompts.texts, prompts.images)

    def network_calls(self, steps: int) -> int:
        """Return how many network calls one sample takes with this many steps."""
        return sum(self.calls_at(t) for t in self.grid(steps)[:-1])

    @abstractmethod
    def identity(self) -> dict[str, Any]:
        """Return what identifies the weights: their kind, path and sha256."""

    def resize(self, size: Mapping[str, int]) -> None:
        """Make samples of another `height`, `width`, number of `frames` or `fps`. Raises UserError if it cannot."""
        raise OptionError(f"{self.name} makes samples of one size; leave out {' and '.join(size)}")

    def at_size(self, height: int, width: int) -> Teacher:
        """Return a teacher on the same networks, whose latents and conditions are for this size in pixels."""
        raise OptionError(f"teacher {self.name} cannot change its size")

    def set_aspect_ratio(self, ratio: float) -> None:
        """Give the samples about this ratio of width to height, at their present area.

        This has an effect only on a teacher that `edits` images of any size.
        """
        return

    def write_student(
        self, experts: Sequence[nn.Module], grid: Sequence[float], steps: Sequence[int], folder: str | Path
    ) -> None:
        """Write a student into a new folder. `grid` has its noise levels, and `steps` the expert of each step."""
        # The function is looked up by name, because its module depends on this interface.
        resolve_name("pdmd.teachers.load:save_new_student")(self, experts, grid, steps, folder)

    def for_saving(self, on_cpu: Teacher) -> Teacher:
        """Return the teacher on which to call `write_student`, in a run whose networks are sharded over processes.

        This teacher's own weights are then split among the processes. So the caller has loaded the model a second time,
        on the CPU and without `check_parity`, and passes it as `on_cpu`. By default, that copy is returned.
        """
        return on_cpu

    # Offloading to the CPU. Only teachers whose networks may not fit on the device together override these methods.

    def keep_on_device(self, nets: Sequence[nn.Module], others: Sequence[nn.Module], t: float | None = None) -> None:
        """Choose which networks stay on the device: `nets`, and the teacher's expert for noise level t.

        The networks in `others` and the teacher's remaining experts wait on the CPU, and move to the device only while
        they run.
        """
        return

    def keep_all_if_they_fit(self) -> None:
        """For sampling: set `experts_fit_on_device` if the device has room for all experts."""
        return

    def copies_on_cpu(self) -> AbstractContextManager[None]:
        """Inside this block, `network` makes its full copies in host memory."""
        return nullcontext()


@dataclass(frozen=True)
class Prompts:
    """Prompt texts. For editing and for image to video, `images` has the image or images of each prompt."""

    texts: list[str]
    images: Images = None

    def __len__(self) -> int:
        return len(self.texts)

    def __getitem__(self, rows: Sequence[int]) -> Prompts:
        images = None if self.images is None else [self.images[i] for i in rows]
        return Prompts([self.texts[i] for i in rows], images)


@dataclass(frozen=True)
class TokenLimit:
    """How many `tokens` of a prompt the text encoder called `encoder` reads, including the special tokens."""

    encoder: str
    tokenizer: Any
    tokens: int

    def cuts(self, prompt: str) -> bool:
        """Return whether the prompt is too long, so that the encoder does not read its end."""
        # A short prompt need not be tokenised: it has at most one token per byte, and a few special tokens.
        if not prompt or len(prompt.encode(errors="replace")) + 3 <= self.tokens:
            return False
        return len(self.tokenizer(prompt, verbose=False).input_ids) > self.tokens


@dataclass(frozen=True)
class Lora:
    """A LoRA adapter, which adds (alpha / rank) B A to a layer's weight. `seed` determines its initial weights."""

    name: str
    rank: int
    alpha: float
    seed: int


@dataclass(frozen=True)
class Compute:
    """How networks run.

    dtype           the precision of matrix products and frozen weights; trained weights, gradients, losses are float32
    checkpointing   gradient checkpointing: the backward pass recomputes activations
    offload         activations are offloaded to host memory until the backward pass
    compile         the blocks are compiled with torch.compile
    device          the device, as torch names it
    attention       the attention backend
    keep_attention  gradient checkpointing saves the output of self-attention and does not recompute it
    """

    dtype: Dtype = "float32"
    checkpointing: bool = False
    offload: bool = False
    compile: bool = False
    device: str = "cpu"
    attention: Literal["torch", "cudnn", "flash3"] = "torch"
    keep_attention: bool = False

    def __post_init__(self) -> None:
        object.__setattr__(self, "dtype", as_dtype("dtype", self.dtype))
        object.__setattr__(self, "device", as_device("device", self.device))
        check_choices(self)

    @property
    def stated(self) -> dict[str, str]:
        """The settings that a model's identity must state: "dtype" and "device", unless they have their defaults.

        For example, it is {"dtype": "bfloat16"} for bfloat16 on the CPU, and {} for float32 on the CPU.
        """
        settings = {"dtype": self.dtype, "device": self.device}
        return {key: value for key, value in settings.items() if value != getattr(Compute, key)}

    def stated_with(self, weights: Mapping[str, Any]) -> dict[str, str]:
        """Return `stated` for a model with these `weights`, marked if a LoRA is merged into them in bfloat16.

        The mark, an entry "rounding", says how the merged weights are rounded, which changes the samples.

        `weights` is the identity of the model's weights. It has the key "fine_tune" if a LoRA is merged into them.
        """
        is_rounded = "fine_tune" in weights and self.dtype == "bfloat16"
        return self.stated | ({"rounding": "stochastic"} if is_rounded else {})


def check_device(device: str) -> None:
    """Raise UserError if the device is unknown or not available."""
    kind = device.partition(":")[0]  # "cuda" for "cuda:1"
    check_known(f"device {device!r} cannot be used here", kind, DEVICES)
    if device == "cpu":
        return
    import torch

    try:
        float(torch.zeros(1, device=device))  # raises an error if the device does not work
    except (RuntimeError, AssertionError, NotImplementedError) as error:
        reason = first_line(error)
        if kind == "cuda" and not torch.backends.cuda.is_built():
            reason = f"the installed torch is for CPUs; {WITH_CUDA}"
        elif kind == "cuda" and "too old" in reason:
            reason = f"the NVIDIA driver is too old for this torch; {OLD_DRIVER}"
        raise UserError(f"device {device!r} cannot be used here: {reason}") from error


def compute_in(device: str, dtype: str | None = None) -> Compute:
    """Return the settings for inference on a device.

    The default dtype is bfloat16 on a GPU, where it is many times faster, and float32 on a CPU. Raises UserError if the
    dtype is unknown or the device is not available.
    """
    dtype = dtype or ("float32" if device == "cpu" else "bfloat16")
    check_known(f"dtype {dtype!r}", dtype, DTYPES)
    check_device(device)
    return Compute(dtype, device=device)  # type: ignore[arg-type]


def faster_dtype(device: str) -> Dtype:
    """Return bfloat16 for GPUs of CUDA and for CPUs that have it in hardware, and float32 for any other device."""
    if device == "cpu":
        return "bfloat16" if cpu_has_bfloat16() else "float32"
    return "bfloat16" if device.startswith("cuda") and not emulates_bfloat16(device) else "float32"
