"""Counts and times the network calls of a diffusers pipeline, and notes their timesteps.

The pipeline runs its own loop, so pdmd watches it from outside, with hooks on its denoisers (its U-Nets or
transformers) and on its scheduler.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import wraps
from inspect import signature
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.sample.foreign.schedulers import subclass_with
from pdmd.sample.schedule import Schedule
from pdmd.sample.stopwatch import DECODER, DENOISING, TEXT_ENCODER, WHOLE_SAMPLE, Moment, Stopwatch


class Meter:
    """Watches the denoisers and the scheduler while one sample is made.

    The time before the first call of a denoiser counts as the text encoder's, and the time after the last call as the
    decoder's.
    """

    def __init__(self, denoisers: Sequence[nn.Module], scheduler: Any, stopwatch: Stopwatch | None) -> None:
        self.denoisers = denoisers
        self.scheduler = scheduler
        self.stopwatch = stopwatch
        #: The timestep of each of the scheduler's steps. They stay tensors, because reading one waits for the GPU.
        self.timesteps: list[Any] = []
        #: How many latents went through a denoiser. A step with CFG counts two, whether in one batch or in two.
        self.calls = 0
        self.first_call: Moment | None = None
        self.last_call: Moment | None = None

    @contextmanager
    def one_sample(self) -> Iterator[None]:
        """Watch the sample that is made in this block, and then add its times to the stopwatch, if there is one."""
        start = self._now()
        with ExitStack() as hooks:
            hooks.enter_context(self._noting_timesteps())
            for net in self.denoisers:
                hooks.enter_context(net.register_forward_pre_hook(self._before_call, with_kwargs=True))
                hooks.enter_context(net.register_forward_hook(self._after_call))
            yield
        if self.stopwatch is None or start is None:
            return
        end = self.stopwatch.now()
        if self.first_call is None or self.last_call is None:  # no denoiser ran, so the time cannot be split
            self.stopwatch.add(WHOLE_SAMPLE, start, end, 1)
            return
        self.stopwatch.add(TEXT_ENCODER, start, self.first_call, 1)
        self.stopwatch.add(DENOISING, self.first_call, self.last_call, 1)
        self.stopwatch.add(DECODER, self.last_call, end, 1)

    @property
    def schedule(self) -> Schedule | None:
        """Return the timesteps and the kind of guidance of the finished sample.

        Returns None if the pipeline has no denoiser, or takes its steps without a scheduler.
        """
        if not (self.calls and self.timesteps):
            return None
        timesteps = [float(torch.as_tensor(t, device="cpu").max()) for t in self.timesteps]
        return Schedule.of(timesteps, self.calls, self.denoisers)

    @contextmanager
    def _noting_timesteps(self) -> Iterator[None]:
        """Note the timestep of each `scheduler.step` in this block. The scheduler's own list will not do, because it
        may have timesteps that the pipeline skips."""
        scheduler_type = type(self.scheduler)
        if not hasattr(scheduler_type, "step"):
            yield
            return
        step_signature = signature(scheduler_type.step)

        @wraps(scheduler_type.step)
        def step(scheduler: Any, *args: Any, **kwargs: Any) -> Any:
            timestep = step_signature.bind(scheduler, *args, **kwargs).arguments.get("timestep")
            # A pipeline that also makes audio may denoise it with a copy of the scheduler, whose steps must not count.
            if scheduler is self.scheduler and timestep is not None:
                self.timesteps.append(timestep)
            return scheduler_type.step(scheduler, *args, **kwargs)

        self.scheduler.__class__ = subclass_with(scheduler_type, step)
        try:
            yield
        finally:
            self.scheduler.__class__ = scheduler_type

    def _now(self) -> Moment | None:
        return self.stopwatch.now() if self.stopwatch else None

    def _before_call(self, net: nn.Module, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
        if self.first_call is None:
            # Moving an offloaded denoiser to the GPU is no part of denoising. So accelerate's hook, which does that,
            # is run before the clock is read.
            if offloading := getattr(net, "_hf_hook", None):
                offloading.pre_forward(net)
            self.first_call = self._now()
        self.calls += _batch_size(args, kwargs)

    def _after_call(self, net: nn.Module, args: Sequence[Any], output: Any) -> None:
        self.last_call = self._now()


def _batch_size(args: Sequence[Any], kwargs: Mapping[str, Any]) -> int:
    """Return how many latents a denoiser gets with these arguments, or 1 if no argument looks like a batch."""
    for x in [kwargs.get("hidden_states"), *args, *kwargs.values()]:
        if isinstance(x, list) or (isinstance(x, Tensor) and x.ndim > 1):  # Z-Image passes its latents as a list
            return len(x)
    return 1
