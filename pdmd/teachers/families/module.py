"""The teacher for a user's own nn.Module.

The user describes the module in a `FlowModel`: the network, the shape of a sample, and optionally functions that turn
prompts into conditions (`condition`) and samples into images (`to_pixels`). For example:

    pdmd.FlowModel(net, shape=(3, 32, 32))  # net(x, t) returns the velocity

pdmd does not know the user's code, so `ModuleTeacher` tries it out at once, and explains what is wrong with it. It also
takes a "fingerprint" of what the module computes for fixed inputs, which shows later whether that code has changed.

A `Caller` calls the network, and converts its output to a velocity. It has a `schedule` only if the network was trained
on DDPM's timesteps. `experts[0]` is the teacher's frozen copy of the network, and `network` makes the trainable copies.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from functools import cached_property
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_leaves, tree_map

from pdmd.errors import OptionError, UserError, explained
from pdmd.flow import guide, x0_from_velocity
from pdmd.flow_model import CHANNELS, FlowModel
from pdmd.io.checksums import json_sha256
from pdmd.io.console.once import log_once_per_command
from pdmd.io.modes import ordinary_modes
from pdmd.media.pixels import as_pixels
from pdmd.teachers.families.module_calls import Caller, described
from pdmd.teachers.families.module_convention import convention_warning, sample_count
from pdmd.teachers.families.module_copies import check_gradient, copy_of
from pdmd.teachers.families.module_fingerprint import (
    COMPILED,
    RANDOM_MARGIN,
    Fingerprint,
    coarse_sha256,
    projections,
    weights_sha256,
)
from pdmd.teachers.interface import MODULE, Compute, Images, Lora, Prompts, Teacher
from pdmd.teachers.spec import ModelSpec

#: The noise levels at which a module is tried before it is used: both ends of their range in training, and the middle.
TRIED_LEVELS = (0.02, 1.0, 0.5)
#: A fingerprint has the velocities at these noise levels, and the conditions of up to this many prompts.
FINGERPRINT_LEVELS, FINGERPRINT_PROMPTS = (0.7, 0.2), 32
#: It also has the network's predictions at these pairs of levels, in parts whose names begin with AT_LEVELS.
FURTHER_LEVELS, AT_LEVELS = ((0.02, 0.1), (0.35, 0.5), (0.9, 1.0)), "output at t"
#: A model's domain says what its samples show. Every user's module has the domain "open", which means anything. Only
#: the toy modules that are built into pdmd have other domains.
OPEN = "open"


class ModuleTeacher(Teacher):
    """A teacher that runs copies of a user's module.

    The copies are in evaluation mode, because in training mode a conditional network often drops its condition at
    random. Creating the teacher raises UserError if the module or one of its functions does not do what FlowModel says.
    """

    kind = MODULE
    guidance: float
    #: The condition of the negative prompt; None without CFG.
    negative: Tensor | Conditions | None

    def __init__(self, model: FlowModel, compute: Compute, domain: str = OPEN) -> None:
        self.model, self.name, self.domain = model, model.name, domain
        self.device = torch.device(compute.device)
        self.guidance, self.steps, self.fps = model.guidance, model.steps, model.fps
        self.caller = Caller(model, compute.dtype)
        self.net = getattr(model.net, "_orig_mod", model.net)  # without the wrapper of torch.compile
        self.frozen_parameters = {
            name for name, parameter in self.net.named_parameters() if not parameter.requires_grad
        }
        self.experts = [self.network().requires_grad_(False)]
        self.sha256 = self.sha256_of_weights()
        #: Warnings about parameters that a student would not train. `check_student` fills this list.
        self.gradient_warnings: list[str] = []
        self.set_negative_prompt(model.negative_prompt)

        # Try the module and its to_pixels. The pixels also show the size of the samples.
        x0 = self._try_out()
        self.frames, self.pixels_sha256 = 1, ""
        if model.has_pixels:
            pixels = self.decode(x0.clamp(-1, 1), check_range=True)
            self.frames, self.size = pixels.shape[1], pixels.shape[2:4]
            self.pixels_sha256 = hashlib.sha256(pixels.tobytes()).hexdigest()

    def _two_samples(self) -> tuple[Tensor, Tensor | Conditions]:
        """Return fixed noise (2, ...), and the conditions of the first and the last prompt."""
        x = torch.randn(2, *self.model.shape, generator=torch.Generator().manual_seed(0)).to(self.device)
        return x, self.encode([self.model.prompts[0], self.model.prompts[-1]]).to(self.device)

    @torch.no_grad()
    def _try_out(self) -> Tensor:
        """Call the module on two samples, so that a mistake shows at once. Return its x0 at the last level."""
        x, cond = self._two_samples()
        call = self.caller.in_words  # how the module is called, for the messages
        hint = "" if self.model.forward else " (for another call, give forward=)"
        for t in TRIED_LEVELS:
            x_t = x.clone()
            with explained(f"{self.name}: {call} fails for x {tuple(x.shape)} and t (2,){hint}"):
                v = self.guided(x_t, x.new_full((2,), t), cond)
            if not v.isfinite().all():
                advice = (
                    "if it divides by 1 - t, clamp t as for EDM (docs/python.md)" if t == 1 else "check its weights"
                )
                raise UserError(f"{self.name}: {call} is not finite (NaN or infinite) at t = {t:g}; {advice}")
            if not torch.equal(x_t, x):
                raise UserError(f"{self.name}: {call} changes x in place; let it work on x.clone()")
        return x0_from_velocity(x, v, t)

    def differences(self, is_strict: bool = False) -> list[str]:
        """Return warnings about a module that may give a poor student. A built-in module is known to be right."""
        is_built_in = self.domain != OPEN
        if is_built_in:
            return []
        warnings = [self._convention_warning(is_strict), *self.gradient_warnings]
        return [warning for warning in warnings if warning]

    def _convention_warning(self, is_strict: bool) -> str:
        """Return a warning if FlowModel seems to misstate how the module counts time or what it predicts, or ""."""
        if not self.model.check_convention:
            return ""
        cond = self.encode(_evenly_spaced(self.model.prompts, sample_count(self.model))).to(self.device)
        try:
            return convention_warning(
                self.model, self.caller.dtype, self.experts[0], _unwrapped(cond), self.device, is_strict
            )
        except torch.OutOfMemoryError:  # the test's batch may be larger than any that the user asks for
            log_once_per_command(f"there is too little memory to test the convention of {self.name}")
            return ""

    @torch.no_grad()
    def projected_velocity(self, net: nn.Module) -> list[float]:
        """Return a few numbers that summarise a network's velocity for two fixed samples: its random projections."""
        x, cond = self._two_samples()
        return projections([self.velocity(net, x, x.new_tensor(FINGERPRINT_LEVELS), cond)])

    @torch.no_grad()
    def _projected_predictions(self) -> dict[str, list[float]]:
        """Return the fingerprint's parts for FURTHER_LEVELS. A module may magnify rounding near t = 0 and t = 1, so
        the names have the dtype and the device, and a part is compared only with one that was computed alike."""
        x, cond = self._two_samples()
        parts = {}
        for levels in FURTHER_LEVELS:
            prediction = self.caller.prediction(self.experts[0], x, x.new_tensor(levels), _unwrapped(cond))
            parts[f"{AT_LEVELS} = {levels} in {self.caller.dtype} on {self.device.type}"] = projections([prediction])
        return parts

    @ordinary_modes(keep_autocast=True)
    def take_fingerprint(self) -> Fingerprint:
        """Return a new fingerprint of what the module and the user's condition function compute now."""
        all_prompts = self.model.prompts
        prompts = _evenly_spaced(all_prompts, min(len(all_prompts), FINGERPRINT_PROMPTS))
        parts = {"output": self.projected_velocity(self.experts[0])}
        parts |= self._projected_predictions()
        if self.model.condition:
            parts["condition"] = projections(tree_leaves(_unwrapped(self.encode(prompts))))
        if self.negative is not None:
            parts[f"condition for {self.negative_prompt!r}"] = projections(tree_leaves(_unwrapped(self.negative)))
        # The fingerprint records a checksum of the prompts behind it. `projected_velocity` has used the last one too.
        return Fingerprint(self.caller.dtype, json_sha256([*prompts, all_prompts[-1]]), parts)

    @cached_property
    def fingerprint(self) -> Fingerprint:
        return self.take_fingerprint()

    def check_unchanged(self, recorded: Any, file: object, when: str) -> None:
        """Raise UserError if the module computes something else than the fingerprint that is `recorded` in a file.
        `when` tells the user of that time, as in "runs/a was started"."""
        change = self.fingerprint.change_since(recorded, file)
        if change is None or not self.model.check_code:
            return
        with ordinary_modes(keep_autocast=True):
            self._try_out()  # advances the random generators, which a fingerprint restores
            own_noise = self.take_fingerprint().change_since(asdict(self.fingerprint), file)
        if own_noise is None or change.size > RANDOM_MARGIN * own_noise.size:
            raise UserError(
                f"{self.name} does not compute what it did when {when} ({change}); restore its forward and condition, "
                "or distil again with another out. If that is only rounding, give FlowModel check_code=False"
            )

    @cached_property
    def first_sample(self) -> str:  # type: ignore[override]
        """A checksum of what the user's code computes. Unlike the hash of the weights, it changes with that code.

        `Teacher` calls it `first_sample` because it is usually the checksum of one sample. Here it covers the
        fingerprint, and the pixels that `__init__` has decoded when it tried the module out.
        """
        # Stored samples have recorded this checksum without FURTHER_LEVELS, and must still be recognised.
        parts = [part for name, part in self.fingerprint.parts.items() if not name.startswith(AT_LEVELS)]
        return json_sha256([self.pixels_sha256, coarse_sha256(parts)])

    @property
    def shift(self) -> float:
        return self.model.shift

    def shape(self, frames: int) -> tuple[int, ...]:
        if frames != self.frames:
            advice = "; for the diversity of its clips, add clips=True or --clips" if frames == 1 else ""
            raise UserError(f"{self.name} makes samples of {self.frames} frame(s), not of {frames}{advice}")
        return tuple(self.model.shape)

    def timesteps_at(self, t: Tensor) -> Tensor:
        return self.caller.schedule.timesteps(t) if self.caller.schedule else t

    def student_grid(self, wanted: Sequence[float]) -> tuple[float, ...]:
        return self.caller.schedule.student_grid(wanted) if self.caller.schedule else tuple(wanted)

    def check_student(self, grid: Sequence[float], lora: bool) -> None:
        """Raise UserError if `lora` is set, or if no student can be trained with the noise levels in `grid`.

        One backward pass also checks that a copy of the module can learn. This prepares the teacher for training, too:
        it stores the `gradient_warnings` of that pass, and takes the `fingerprint`.
        """
        if lora:
            raise UserError(f"{self.name} is a module and takes no LoRA: leave student and fake at full")
        if self.caller.schedule:
            self.caller.schedule.check_grid(grid, self.name)
        x, cond = self._two_samples()

        def velocity_of(net: nn.Module) -> Tensor:
            with explained(f"{self.name}: {self.caller.in_words} fails with gradients"):
                return self.velocity(net, x[:1], x.new_full((1,), 0.5), cond[:1])

        self.gradient_warnings = check_gradient(self.name, self.net, self.network(), velocity_of, self.model.check_code)
        self.fingerprint = self.take_fingerprint()  # now, because a run is about to shard the teacher

    def network(self, t: float = 1.0, lora: Lora | None = None) -> nn.Module:
        """Return a new copy of the module, in float32 on the device."""
        with explained(f"{self.name} cannot be copied by copy.deepcopy"):
            net: Any = copy_of(self.net).to(self.device).float().eval()
        # A sharded run usually gathers each block's weights when that block is called. But the modules in a user's
        # list of blocks may never be called, so the whole network is gathered at once.
        net.shards_as_one = True
        return net

    def velocity(self, net: nn.Module, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        return self.caller.velocity(net, x, t, _unwrapped(cond))

    @torch.no_grad()
    def guided(self, x: Tensor, t: Tensor, cond: Any) -> Tensor:
        v = self.velocity(self.experts[0], x, t, cond)
        if self.negative is None:
            return v
        negative = self.negative[torch.zeros(len(x), dtype=torch.long)].to(self.device)  # repeats its only row
        return guide(v, self.velocity(self.experts[0], x, t, negative), self.guidance)

    def calls_at(self, t: float) -> int:
        return 1 if self.negative is None else 2

    def turn_guidance_off(self) -> None:
        self.guidance, self.negative = 1.0, None

    @property
    def negative_prompt_text(self) -> str:
        return self.negative_prompt

    def set_negative_prompt(self, prompt: str) -> None:
        if self.guidance != 1 and not self.model.condition:
            raise OptionError(f"{self.name} has no condition and takes no guidance")
        if self.guidance == 1 and prompt:
            raise OptionError(
                f"{self.name} has no guidance, so a negative prompt has no effect; set a guidance above 1"
            )
        self.negative_prompt = prompt
        self.negative = None if self.guidance == 1 else self.encode([prompt])

    @torch.no_grad()
    def encode(self, prompts: Sequence[str], images: Images = None) -> Tensor | Conditions:
        """Return the user's condition for the prompts, in host memory. A module without a condition gets zeros (n,).

        Raises UserError if the user's function fails, or does not return a row for each prompt.
        """
        if not self.model.condition:
            return torch.zeros(len(prompts))
        prompts = [self._as_trained(prompt) for prompt in prompts]
        with explained(f"{self.name}: its condition fails for {self._prompts_in_words(prompts)}"):
            cond = self.model.condition(list(prompts))
        for x in tree_leaves(cond) or [cond]:
            if not isinstance(x, Tensor) or x.shape[:1] != (len(prompts),):
                wanted = f"tensors with a row for each of {len(prompts)} prompt(s)"
                raise UserError(f"{self.name}: its condition returned {described(x)}, not {wanted}")
        cond = tree_map(_for_training, cond)
        return cond if isinstance(cond, Tensor) else Conditions(cond)

    def _prompts_in_words(self, prompts: Sequence[str]) -> str:
        """Describe the prompts for the error message if the user's condition fails, with advice where there is any."""
        if list(prompts) == [self.negative_prompt]:
            return f"CFG's negative prompt {prompts[0]!r} (handle it there, or set negative_prompt)"
        words = f"prompts such as {prompts[0]!r}"
        if prompts[0] not in self.model.prompts:
            words += " (to measure it on its own prompts, give prompts=teacher.prompts, or --prompts)"
        return words

    def _as_trained(self, prompt: Any) -> Any:
        """Turn a class number into the string that the module's prompts have for it, such as 0 into "0".

        The user's condition could otherwise mistake 0 for the empty prompt.
        """
        return str(prompt) if isinstance(prompt, int) and str(prompt) in self.model.prompts else prompt

    @torch.no_grad()
    def decode(self, x: Tensor, check_range: bool = False) -> np.ndarray:
        """Return the pixels of samples, uint8 (n, frames, H, W, 3). Raises UserError if the samples are not images.

        Pixels are clamped to their range, so that a student that overshoots does not end its run. With `check_range`
        they are not clamped, so that a `to_pixels` with a wrong range is refused.
        """
        if not self.model.has_pixels:
            raise UserError(
                f"the samples of {self.name} have the shape {self.model.shape}, which is not an image; call "
                "latents(prompts, seeds) for them, or give FlowModel a to_pixels"
            )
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
        """Return the hash of the module's weights, and how it is sampled."""
        identity: dict[str, Any] = {
            "kind": "teacher",
            "family": MODULE,
            "sha256": self.sha256,
            "shape": list(self.model.shape),
            "shift": self.shift,
            "guidance": self.guidance,
            "negative_prompt": self.negative_prompt,
        }
        if betas := self.model.betas:
            stride = max(1, len(betas) // 4)
            some_betas = [float(f"{beta:.3g}") for beta in (*betas[::stride], betas[-1])]
            identity |= {"predicts": self.model.predicts, "timesteps": len(betas), "betas": some_betas}
        if self.domain != OPEN:
            identity["domain"] = self.domain
        return identity

    def sha256_of_weights(self, ignored_prefix: str = COMPILED) -> str:
        return weights_sha256(self.experts[0], ignored_prefix)


@dataclass(frozen=True)
class Conditions:
    """Wraps a tuple or a dict of tensors, each with a row per sample, so that it can be indexed like one tensor."""

    tensors: Any

    def __len__(self) -> int:
        return len(tree_leaves(self.tensors)[0])

    def __getitem__(self, index: Any) -> Conditions:
        return Conditions(tree_map(lambda x: x[index], self.tensors))

    def to(self, device: torch.device) -> Conditions:
        return Conditions(tree_map(lambda x: x.to(device), self.tensors))


def _evenly_spaced(prompts: Sequence[str], count: int) -> list[str]:
    """Return `count` prompts that are evenly spaced in the list. They repeat if the list is shorter."""
    return [prompts[i * len(prompts) // count] for i in range(count)]


def _unwrapped(cond: Any) -> Any:
    """Return conditions in the form in which the user's function returned them."""
    return cond.tensors if isinstance(cond, Conditions) else cond


def _for_training(x: Tensor) -> Tensor:
    """Return a tensor of a condition in host memory, without a gradient, and in float32 if it holds floats.

    A tensor from inference mode is cloned, because autograd refuses such tensors.
    """
    x = x.cpu().float() if x.is_floating_point() else x.cpu()
    return x.clone() if x.is_inference() else x.detach()


def _as_clips(pixels: object, count: int, frames: int | None) -> Tensor:
    """Convert `count` images (n, C, H, W) or clips to (n, frames, H, W, 3). Grey pixels are repeated as RGB.

    Clips may be (n, C, frames, H, W) or (n, frames, C, H, W), with C = 1 or 3. Some shapes, such as (n, 3, 1, H, W),
    fit both layouts, and then `frames` must say how many frames a clip has. Raises ValueError if the layout remains
    ambiguous, or if no layout fits.
    """
    layouts = []  # each way to read the pixels as (n, frames, C, H, W)
    if isinstance(pixels, Tensor) and pixels.ndim in (4, 5) and len(pixels) == count:
        layouts = [pixels[:, None]] if pixels.ndim == 4 else [pixels.transpose(1, 2), pixels]
    fitting = [x for x in layouts if x.shape[2] in CHANNELS and frames in (None, x.shape[1])]
    if not fitting:
        wanted = f"({count}, C, H, W) or ({count}, C, {frames or 'frames'}, H, W) with C = 1 or 3"
        raise ValueError(f"got {described(pixels)}; give a function that returns a tensor {wanted}")
    if len(fitting) > 1 and frames is None:
        raise ValueError(f"in {described(pixels)}, channels and frames could be either way round; set frames")
    return fitting[0].expand(-1, -1, 3, -1, -1).movedim(2, -1)


def load_teacher(spec: ModelSpec) -> ModuleTeacher:
    source = spec.source
    assert source.module
    if spec.loras or spec.overrides or isinstance(spec.guidance, Sequence):
        raise OptionError(f"{source.name} is a module, which takes no LoRA, no size and only one guidance")
    guidance = source.module.guidance if spec.guidance is None else spec.guidance
    negative_prompt = "" if spec.guidance == 1 else source.module.negative_prompt
    model = replace(source.module, guidance=guidance, negative_prompt=negative_prompt)
    return ModuleTeacher(model, spec.compute, source.settings.get("domain", OPEN))
