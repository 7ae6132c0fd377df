"""The user's own module as a teacher, as a `FlowModel` describes it.

A student's folder has the state dict of each expert, and no code. So only a caller who has the module can load it.
"""

from __future__ import annotations

import copy
import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np
import torch
from safetensors.torch import load_file, save_file
from torch import Tensor, nn
from torch.utils._pytree import tree_leaves, tree_map

from pdmd.errors import UserError, explained
from pdmd.flow import guide, time_grid, x0_from_velocity
from pdmd.flow_model import FlowModel
from pdmd.media.pixels import as_pixels
from pdmd.teachers.family import Family, TeacherOptions, copy_weights, student_identity
from pdmd.teachers.interface import MODULE, Compute, Lora, Prompts, References, Teacher, expert_at
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.sources.names import ModelSource

#: The noise levels at which a module is tried before it is used: both ends of their range in training, and the middle.
TRIED_LEVELS = (1.0, 0.02, 0.5)
#: The numbers of channels of grey and of RGB pixels.
CHANNELS = (1, 3)
#: The domain of a user's module. A built-in module has its own, and needs no code of the user.
OPEN = "open"


@dataclass(frozen=True)
class Conditions:
    """A tuple or a dict of tensors with a row for each sample, as a `Cond`."""

    tensors: Any

    def __len__(self) -> int:
        return len(tree_leaves(self.tensors)[0])

    def __getitem__(self, index: Any) -> Conditions:
        return Conditions(tree_map(lambda x: x[index], self.tensors))

    def to(self, device: torch.device) -> Conditions:
        return Conditions(tree_map(lambda x: x.to(device), self.tensors))


class ModuleTeacher(Teacher):
    """Runs copies of a module. They are in evaluation mode, because in training mode a conditional network often drops
    its condition at random. Raises UserError if the module or one of its functions does not do what FlowModel says."""

    kind = MODULE
    guidance: float
    #: The condition of the negative prompt; None without CFG.
    negative: Tensor | Conditions | None

    def __init__(self, model: FlowModel, compute: Compute, domain: str = OPEN) -> None:
        self.domain = domain
        self.model, self.name, self.dtype, self.device = model, model.name, compute.dtype, torch.device(compute.device)
        self.guidance, self.steps, self.fps = float(model.guidance), model.steps, model.fps
        self.net = getattr(model.net, "_orig_mod", model.net)  # torch.compile adds a prefix to the weights' names
        self.frozen_parameters = {
            name for name, parameter in self.net.named_parameters() if not parameter.requires_grad
        }
        self.experts = [self.network().requires_grad_(False)]
        self.sha256 = _weights_sha256(self.experts[0])
        self.set_negative_prompt(model.negative_prompt)
        pixels = self._try_out()
        self.frames, self.size = pixels.shape[1], pixels.shape[2:4]
        self.first_sample = hashlib.sha256(pixels.tobytes()).hexdigest()

    @torch.no_grad()
    def _try_out(self) -> np.ndarray:
        """Call the module and its functions on two samples, so that a mistake shows at once. Returns the pixels."""
        x = torch.randn(2, *self.model.shape, generator=torch.Generator().manual_seed(0)).to(self.device)
        cond = self.encode([self.model.prompts[0], self.model.prompts[-1]]).to(self.device)
        call = "net(x, t, cond)" if self.model.condition else "net(x, t)"
        for t in TRIED_LEVELS:
            x_t = x.clone()
            with explained(f"{self.name}: {call} fails for x {tuple(x.shape)} and t (2,)"):
                v = self.guided(x_t, x.new_full((2,), t), cond)
            if not v.isfinite().all():
                raise UserError(f"{self.name}: {call} is not finite (NaN or infinite) at t = {t:g}; check its weights")
            if not torch.equal(x_t, x):
                raise UserError(f"{self.name}: {call} changes x in place; let it work on x.clone()")
        return self.decode(x0_from_velocity(x, v, t).clamp(-1, 1), check_range=True)

    @property
    def shift(self) -> float:
        return self.model.shift

    def shape(self, frames: int) -> tuple[int, ...]:
        if frames != self.frames:
            advice = "; for the diversity of its clips, add clips=True" if frames == 1 else ""
            raise UserError(f"{self.name} makes samples of {self.frames} frame(s), not of {frames}{advice}")
        return tuple(self.model.shape)

    def grid(self, steps: int) -> tuple[float, ...]:
        return time_grid(steps, self.shift)

    def check_student(self, grid: Sequence[float], lora: bool) -> None:
        if lora:
            raise UserError(f"{self.name} is your own module and takes no LoRA: leave student and fake at full")
        x = torch.zeros(1, *self.model.shape, device=self.device)
        cond = self.encode(self.model.prompts[:1]).to(self.device)
        if not self.velocity(self.network(), x, x.new_full((1,), 0.5), cond).requires_grad:
            raise UserError(
                f"{self.name} has nothing to train, because frozen parameters stay frozen; call net.requires_grad_(), "
                "and remove any torch.no_grad from its forward"
            )

    def network(self, t: float = 1.0, lora: Lora | None = None) -> nn.Module:
        with explained(f"{self.name} cannot be copied by copy.deepcopy"):
            net = copy.deepcopy(self.net).to(self.device).float().eval()
        net.shards_as_one = True  # a list of modules need not hold blocks that are called
        return net

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        inputs = cond.tensors if isinstance(cond, Conditions) else cond
        with torch.autocast(self.device.type, torch.bfloat16, enabled=self.dtype == "bfloat16"):
            v = net(x, t, inputs) if self.model.condition else net(x, t)
        if not isinstance(v, Tensor) or v.shape != x.shape:
            raise UserError(f"{self.name} returned {_described(v)}, not a velocity in the shape of x, {tuple(x.shape)}")
        return v.float()

    @torch.no_grad()
    def guided(self, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        v = self.velocity(self.experts[0], x, t, cond)
        if self.negative is None:
            return v
        negative = self.negative[torch.zeros(len(x), dtype=torch.long)].to(self.device)
        return guide(v, self.velocity(self.experts[0], x, t, negative), self.guidance)

    def calls_at(self, t: float) -> int:
        return 1 if self.negative is None else 2

    def turn_guidance_off(self) -> None:
        self.guidance, self.negative = 1.0, None

    @property
    def no_prompt(self) -> str:
        return self.negative_prompt

    def set_negative_prompt(self, prompt: str) -> None:
        if self.guidance != 1 and not self.model.condition:
            raise UserError(f"{self.name} has no condition and takes no guidance")
        if self.guidance == 1 and prompt:
            raise UserError(f"{self.name} has no guidance, so a negative prompt has no effect; set a guidance above 1")
        self.negative_prompt = prompt
        self.negative = None if self.guidance == 1 else self.encode([prompt])

    @torch.no_grad()
    def encode(self, prompts: Sequence[str], images: Sequence[References] | None = None) -> Tensor | Conditions:
        if not self.model.condition:
            return torch.zeros(len(prompts))
        which = f"prompts such as {prompts[0]!r}"
        if list(prompts) == [self.negative_prompt]:
            which = f"CFG's negative prompt {prompts[0]!r} (handle it there, or set negative_prompt)"
        elif prompts[0] not in self.model.prompts:
            which += " (to measure it on its own prompts, give pdmd.bench prompts=teacher.prompts)"
        with explained(f"{self.name}: its condition fails for {which}"):
            cond = self.model.condition(list(prompts))
        for x in tree_leaves(cond) or [cond]:
            if not isinstance(x, Tensor) or x.shape[:1] != (len(prompts),):
                wanted = f"tensors with a row for each of {len(prompts)} prompt(s)"
                raise UserError(f"{self.name}: its condition returned {_described(x)}, not {wanted}")
        cond = tree_map(lambda x: x.cpu().float() if x.is_floating_point() else x.cpu(), cond)  # as the weights
        return cond if isinstance(cond, Tensor) else Conditions(cond)

    @torch.no_grad()
    def decode(self, x: Tensor, check_range: bool = False) -> np.ndarray:
        """Without `check_range`, pixels are clamped, so that a student that overshoots does not end its run."""
        to_pixels = self.model.to_pixels
        with explained(f"{self.name}: to_pixels"):
            pixels = to_pixels(x.to(self.model.device)) if to_pixels else x / 2 + 0.5
            clips = _as_clips(pixels, len(x), self.model.frames)
            if clips.is_floating_point() and not check_range:
                clips = clips.clamp(0, 1)
            return np.stack([as_pixels(clip) for clip in clips])

    def training_prompts(self, n: int, seed: int, image: bool) -> Prompts:
        return Prompts(list(self.model.prompts))

    def identity(self) -> dict[str, Any]:
        weights = {"kind": "teacher", "family": MODULE, "sha256": self.sha256, "shape": list(self.model.shape)}
        sampling = {"shift": self.shift, "guidance": self.guidance, "negative_prompt": self.negative_prompt}
        return weights | sampling | ({} if self.domain == OPEN else {"domain": self.domain})


def _described(value: object) -> str:
    return f"the shape {tuple(value.shape)}" if isinstance(value, Tensor) else f"a {type(value).__name__}"


def _as_clips(pixels: object, count: int, frames: int | None) -> Tensor:
    """`count` images (n, C, H, W) or clips as (n, frames, H, W, 3). The frames of a clip may come before or after its
    channels. Raises ValueError for another shape, and if the number of `frames` is needed but not given."""
    layouts = []
    if isinstance(pixels, Tensor) and pixels.ndim in (4, 5) and len(pixels) == count:
        layouts = [pixels[:, None]] if pixels.ndim == 4 else [pixels.transpose(1, 2), pixels]
    fitting = [x for x in layouts if x.shape[2] in CHANNELS and frames in (None, x.shape[1])]
    if not fitting:
        wanted = f"({count}, C, H, W) or ({count}, C, {frames or 'frames'}, H, W) with C = 1 or 3"
        raise ValueError(f"got {_described(pixels)}; give a function that returns a tensor {wanted}")
    if len(fitting) > 1 and frames is None:
        raise ValueError(f"in {_described(pixels)}, channels and frames could be either way round; set frames")
    return fitting[0].expand(-1, -1, 3, -1, -1).movedim(2, -1)


def _weights_sha256(net: nn.Module) -> str:
    digest = hashlib.sha256()
    for name, x in net.state_dict().items():
        digest.update(name.encode())
        digest.update(x.cpu().contiguous().view(-1).view(torch.uint8).numpy())
    return digest.hexdigest()


def _load_teacher(source: ModelSource, options: TeacherOptions) -> ModuleTeacher:
    assert source.module
    if options.lora or options.settings or isinstance(options.guidance, Sequence):
        raise UserError(f"{source.name} is your own module, which takes no LoRA, no size and only one guidance")
    guidance = source.module.guidance if options.guidance is None else options.guidance
    negative_prompt = "" if options.guidance == 1 else source.module.negative_prompt
    model = replace(source.module, guidance=guidance, negative_prompt=negative_prompt)
    return ModuleTeacher(model, options.compute, source.settings.get("domain", OPEN))


def _save_student(
    teacher: ModuleTeacher, experts: Sequence[nn.Module], grid: Sequence[float], steps: Sequence[int], to: Path
) -> None:
    for k, expert in enumerate(experts):
        # safetensors takes neither tied weights nor strided ones.
        weights = {name: x.cpu().clone().contiguous() for name, x in expert.state_dict().items()}
        save_file(weights, to / f"expert_{k}.safetensors")
    record = teacher.identity() | {"name": teacher.name, "network_calls": teacher.network_calls(teacher.steps)}
    StudentFile(list(grid), list(steps), record).write(to)


def _load_expert(folder: Path, index: int, net: nn.Module) -> nn.Module:
    path = folder / f"expert_{index}.safetensors"
    with explained(f"cannot load {path}"):
        copy_weights(load_file(path), net)
    return net


def _start_student(teacher: ModuleTeacher, source: ModelSource, net: nn.Module, level: float) -> None:
    assert source.student
    _load_expert(source.folder, expert_at(level, source.student.bounds), net)


def _load_student(source: ModelSource, compute: Compute) -> tuple[Teacher, list[nn.Module], dict[str, Any]]:
    assert source.student
    teacher = _load_teacher(source, TeacherOptions(compute))
    if teacher.sha256 != source.student.teacher.get("sha256"):
        raise UserError(f"{source.name} is the student of other weights than {teacher.name} has; give its own teacher")
    experts = [_load_expert(source.folder, k, teacher.network()) for k in range(source.student.expert_count)]
    identity = student_identity(source) | {"family": MODULE, "first_sample": teacher.first_sample}
    return teacher, [net.requires_grad_(False) for net in experts], identity


FAMILY = Family(_load_teacher, _load_student, _save_student, _start_student)
