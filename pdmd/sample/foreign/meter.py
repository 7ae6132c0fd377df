"""Observes what a diffusers pipeline really does for a sample, and finds the settings that it has not followed.

The pipeline runs its own loop, so `Meter` watches it from outside, with hooks on its denoisers (its U-Nets or
transformers) and on its scheduler. It counts and times the network calls, and notes their timesteps as a `Schedule`.

A pipeline may accept a setting and then ignore it. So `differences` compares that schedule with the settings, and
returns messages such as "states 4 steps, but its pipeline takes only 3".
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import wraps
from inspect import signature
from types import MethodType
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.errors import OptionError
from pdmd.io.console.once import log_once_per_command
from pdmd.sample.schedule import (
    TRAINING_TIMESTEPS,
    GuidanceKind,
    Schedule,
    are_close,
    follows_shift,
    listed,
    missed_shift,
)
from pdmd.sample.settings_in_words import numbers_in_words
from pdmd.sample.stopwatch import DECODER, DENOISING, TEXT_ENCODER, WHOLE_SAMPLE, Moment, Stopwatch
from pdmd.teachers.families.stock.arguments import GuidanceConvention
from pdmd.teachers.sources.sampling import EULER, SamplingSettings, effective_shift, uses_guidance

#: Sampling may end at a sigma up to this. Stable Diffusion's lowest in training is 0.029.
MAX_FINAL_SIGMA = 0.03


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
        #: The denoiser of each step, by the step's index.
        self.net_of_step: dict[int, nn.Module] = {}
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
        experts = [self.denoisers.index(net) for net in self.net_of_step.values()]
        return Schedule.of(timesteps, self.calls, self.denoisers, experts)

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

        # The scheduler keeps its class, which Bria's pipeline compares. A deep copy gets a method bound to that copy.
        self.scheduler.step = MethodType(step, self.scheduler)
        try:
            yield
        finally:
            del self.scheduler.step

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
        self.net_of_step.setdefault(len(self.timesteps), net)

    def _after_call(self, net: nn.Module, args: Sequence[Any], output: Any) -> None:
        self.last_call = self._now()


def _batch_size(args: Sequence[Any], kwargs: Mapping[str, Any]) -> int:
    """Return how many latents a denoiser gets with these arguments, or 1 if no argument looks like a batch."""
    for x in [kwargs.get("hidden_states"), *args, *kwargs.values()]:
        if isinstance(x, list) or (isinstance(x, Tensor) and x.ndim > 1):  # Z-Image passes its latents as a list
            return len(x)
    return 1


# The settings that a pipeline has accepted and then not followed


def check_schedule(name: str, pipeline: Any, settings: SamplingSettings, schedule: Schedule, is_flow: bool) -> None:
    """Raise UserError if the model `name` has not followed its stated noise levels or guidance."""
    difference = _timestep_difference(settings, schedule, is_flow) or _guidance_difference(pipeline, settings, schedule)
    if difference:
        raise OptionError(f"{name} {difference}")
    if len(schedule.timesteps) < settings.steps:
        log_once_per_command(
            f"{name} states {settings.steps} steps, but its pipeline takes only {len(schedule.timesteps)}"
        )


def _timestep_difference(settings: SamplingSettings, schedule: Schedule, is_flow: bool) -> str:
    """Describe the first way in which the timesteps miss the settings, or return "" if there is none.

    The checks are, in order: the stated timesteps or sigmas, noise that is left at the end, and the time shift.
    """
    stated, timesteps = settings.timesteps, schedule.timesteps
    if not stated and settings.sigmas and is_flow:
        stated = [TRAINING_TIMESTEPS * sigma for sigma in settings.sigmas]
    distinct = list(dict.fromkeys(timesteps))  # a solver of second order visits a timestep twice
    if stated and not (are_close(timesteps, stated) or are_close(distinct, stated)):
        advice = "try another --scheduler"
        return f"states the timesteps {listed(stated)}, but its network gets {listed(timesteps)}; {advice}"
    if settings.sigmas and not is_flow and settings.sigmas[-1] > MAX_FINAL_SIGMA:
        return f"stops at its last sigma, {settings.sigmas[-1]:g}, so noise remains; end the sigmas with 0"
    if len(timesteps) < settings.steps:
        return ""  # the pipeline has its own number of steps, for which the shift means other timesteps
    shift = effective_shift(vars(settings))
    if is_flow and shift and not follows_shift(distinct, settings.steps, shift):
        advice = f"state them with --timesteps, or use --scheduler {EULER}"
        return f"{missed_shift(timesteps, settings.steps, shift)}; {advice}"
    return ""


def _guidance_difference(pipeline: Any, settings: SamplingSettings, schedule: Schedule) -> str:
    """Describe a stated guidance that has no effect. Returns "" if all is well."""
    has_cfg = schedule.guidance == GuidanceKind.CFG
    if not uses_guidance(settings.guidance) or "guidance" not in settings.requested:
        return ""
    # A guidance-distilled network takes a scale as an input, which comes from the pipeline's `guidance_scale`. In a
    # pipeline that also has `true_cfg_scale`, the stated guidance goes there instead, and so misses that input.
    sets_embedded_scale = GuidanceConvention.of(type(pipeline)).argument == "guidance_scale"
    if has_cfg or (schedule.guidance == GuidanceKind.EMBEDDED and sets_embedded_scale):
        return ""
    return (
        f"states guidance {numbers_in_words(settings.guidance)}, which has no effect in its pipeline; use --guidance 1"
    )
