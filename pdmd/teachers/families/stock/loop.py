"""Makes an unmodified ("stock") diffusers pipeline compute one velocity, or decode one latent, with its own code.

A pipeline has only one entry point, which samples from noise to pixels. But the teacher needs the model output at a
latent and noise level of its own choice. So a `Loop` calls a copy of the pipeline, in which a function `network`
replaces the denoiser, and a scripted scheduler lets the pipeline run two steps:

1. The first step only puts our latent in place. An "idle" network returns zeros, and the scheduler returns our latent.
2. In the second step, the pipeline packs, conditions and guides that latent as it always does. What it then hands to
   the scheduler is the model output that we want, so the scheduler raises an exception that carries it out.

To decode, the second step is as idle as the first, and the pipeline goes on to its autoencoder.
"""

import copy
import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import cycle
from typing import Any, NamedTuple

import numpy as np
import torch
from diffusers.utils.logging import EmptyTqdm
from torch import Tensor
from torch.utils._pytree import tree_leaves, tree_map_only

from pdmd.errors import UserError, first_line, out_of_memory, without_logged_warnings
from pdmd.teachers.families.stock.noise_levels import NoiseLevels
from pdmd.teachers.families.stock.recording import Condition, PromptImage, Recording, record, replay

#: Takes the place of the pipeline's denoiser: it gets the denoiser's arguments and returns its output.
Network = Callable[..., Any]


@dataclass(frozen=True)
class Loop:
    """One way to call a pipeline: with guidance or without.

    `denoiser` names the pipeline's U-Net or transformer, and `levels` converts between noise levels and its timesteps.
    The fields from `name` to `latent_shape` are filled in by trial runs (survey.py). A `Condition` is a prompt with a
    recording of what the encoders made of it, which is replayed so that they need not run.
    """

    pipeline: Any
    denoiser: str
    levels: NoiseLevels
    device: torch.device
    #: Encoders without weights, by the part's name. They replace the pipeline's own while a recording is replayed.
    empty_encoders: Mapping[str, Any]
    #: "guided" or "unguided": the key of this loop's recording in a Condition.
    name: str = ""
    #: The arguments of the pipeline's call, except for the prompt, its image and the steps.
    arguments: Mapping[str, Any] = field(default_factory=dict)
    #: The components that replace the pipeline's own, such as a guider with another scale.
    replaced_parts: Mapping[str, Any] = field(default_factory=dict)
    #: What the denoiser returns for each call in one step, on the meta device.
    output_templates: tuple[Any, ...] = ()
    #: The number of tokens that each of these calls got, or None for a call without a sequence of tokens.
    token_counts: tuple[int | None, ...] = ()
    #: The shape of the latent that the scheduler gets, without the batch.
    latent_shape: tuple[int, ...] = ()
    #: The precision of the pipeline. A teacher's is float32, because bfloat16 rounds the timestep 999 to 1000.
    dtype: torch.dtype = torch.float32
    #: Pairs (exact, rounded) of small tensors. A pipeline that normally runs in bfloat16 may round an argument of the
    #: denoiser, which in float32 stays exact. So any argument that equals `exact` is replaced with `rounded`.
    roundings: tuple[tuple[Tensor, Tensor], ...] = ()
    #: The scheduler that is copied for each call, because a new one takes longer to make than the loop takes to run.
    scheduler: Any = None

    @property
    def batch_sizes(self) -> list[int]:
        """The batch size of each call of the denoiser in one step."""
        return [len(_predictions_by_row(output)) for output in self.output_templates]

    @property
    def passes(self) -> int:
        """The number of latents that go through the denoiser in one step: usually two with CFG, and one without."""
        return sum(self.batch_sizes)

    def model_output(self, network: Network, sample: Tensor, t: Tensor, condition: Condition) -> Tensor:
        """Return what the pipeline hands to its scheduler for one latent (1, ...) at noise level t (1,).

        The result carries the network's gradient.
        """
        idle_network = self._idle_network()
        scheduler = self._scripted_scheduler(t)
        in_second_step = False

        def denoise(*args: Any, **kwargs: Any) -> Any:
            if not in_second_step:
                return idle_network(*args, **kwargs)
            if self.roundings:
                args, kwargs = tree_map_only(Tensor, self._as_rounded, (args, kwargs))
            return network(*args, **kwargs)

        def step(model_output: Tensor, *args: Any, **kwargs: Any) -> Step:
            nonlocal in_second_step
            if in_second_step:
                raise _Stop(model_output)
            in_second_step = True
            return Step(sample, sample)

        scheduler.step = step
        return self._until_stopped(condition, scheduler, denoise, steps=2)[0]

    def calls(self, sample: Tensor, t: Tensor, condition: Condition) -> Calls:
        """Return the calls that the pipeline makes for one latent (1, ...) at noise level t (1,). No network runs."""
        idle_network = self._idle_network()
        arguments, predictions = [], []

        def collect(*args: Any, **kwargs: Any) -> Any:
            arguments.append((args, kwargs))
            output = idle_network(*args, **kwargs)
            predictions.append(tree_leaves(output)[0])
            return output

        model_output = self.model_output(collect, sample, t, condition)
        # The prediction is unchanged if the scheduler got that very tensor, and nothing has modified it. A tensor's
        # _version counts how often it has been changed in place.
        unchanged = model_output is predictions[0] and model_output._version == 0
        return Calls(arguments, unchanged)

    def decode(self, sample: Tensor, condition: Condition) -> Tensor:
        """Return the pixels (frames, 3, H, W), from 0 to 1, that the pipeline decodes from a final latent (1, ...)."""
        # Each step just returns the latent, so any noise level will do.
        scheduler = self._scripted_scheduler(torch.full((1,), 0.5, device=self.device))
        scheduler.step = lambda *args, **kwargs: Step(sample, sample)
        pixels = self.run(condition, scheduler, self._idle_network(), steps=2)[0]
        if isinstance(pixels, np.ndarray):  # a few pipelines return no tensors
            pixels = torch.from_numpy(pixels).movedim(-1, -3)
        frames = pixels.reshape(-1, *pixels.shape[-3:])
        if frames.shape[1] == 4:  # RGBA is laid over white
            alpha = frames[:, 3:]
            return alpha * frames[:, :3] + (1 - alpha)
        return frames

    def grid(self, scheduler: Any, steps: int, condition: Condition) -> tuple[float, ...]:
        """Return the noise levels at which the pipeline takes this many steps with a scheduler.

        The pipeline is stopped at the first call of its denoiser, by when it has set the scheduler's timesteps.
        """
        scheduler = copy.copy(scheduler)
        self._until_stopped(condition, scheduler, _stop, steps)
        return self.levels.grid(scheduler)

    def record(self, prompt: str, image: PromptImage) -> Recording:
        """Run the pipeline with its encoders, up to the first call of its denoiser. Return their recorded results."""
        with self._copy(copy.copy(self.scheduler), _stop) as pipeline:
            recording = record(pipeline)
            try:
                self._call(pipeline, prompt, image, steps=2)
            except _Stop:
                return recording
        raise ValueError(f"it never calls its {self.denoiser}")

    def measured(self, network: Network, condition: Condition) -> Loop:
        """Run one step with a real network. Return this loop with the shapes that the step has shown."""
        outputs, token_counts = [], []
        scheduler = copy.copy(self.scheduler)

        def denoise(*args: Any, **kwargs: Any) -> Any:
            output = network(*args, **kwargs)
            outputs.append(tree_map_only(Tensor, lambda y: torch.empty(y.shape, device="meta"), output))
            token_counts.append(_token_count(kwargs))
            return output

        scheduler.step = lambda model_output, timestep, sample, *args, **kwargs: _stop(sample)
        (sample,) = self._until_stopped(condition, scheduler, denoise, steps=2)
        if len(sample) != 1:
            raise ValueError(f"its scheduler steps {len(sample)} latents for one prompt")
        return replace(
            self,
            output_templates=tuple(outputs),
            token_counts=tuple(token_counts),
            latent_shape=tuple(sample.shape[1:]),
        )

    def run(self, condition: Condition, scheduler: Any, network: Network, steps: int, output_type: str = "pt") -> Any:
        """Call the pipeline for a recorded condition, and return its output. The encoders do not run."""
        with self._copy(scheduler, network) as pipeline:
            vars(pipeline).update(self.empty_encoders)
            replay(pipeline, condition.recordings[self.name], self.device, self.dtype)
            return self._call(pipeline, condition.prompt, condition.image, steps, output_type)

    def run_with_encoders(self, prompt: str, image: PromptImage, scheduler: Any, network: Network, steps: int) -> None:
        """Run the pipeline with its own encoders, and do not decode."""
        with self._copy(scheduler, network) as pipeline:
            record(pipeline)  # the recording is not needed, but `record` also makes the encoders return float32
            self._call(pipeline, prompt, image, steps, output_type="latent")

    def _until_stopped(self, condition: Condition, scheduler: Any, network: Network, steps: int) -> tuple[Any, ...]:
        """Run the pipeline until the scheduler or the network stops it, and return what it was stopped with."""
        try:
            self.run(condition, scheduler, network, steps)
        except _Stop as stop:
            return stop.args
        raise ValueError("it does not take its steps with its scheduler")

    def _scripted_scheduler(self, t: Tensor) -> Any:
        """Return a scheduler with two steps, both at noise level t (1,), whatever timesteps the pipeline asks for."""
        scheduler = copy.copy(self.scheduler)
        two_timesteps = self.levels.timesteps(t).repeat(2)

        # This ignores what the pipeline asks for. It still names `timesteps` and `sigmas`, because pipelines check that
        # the signature has them.
        def set_timesteps(*args: Any, timesteps: Any = None, sigmas: Any = None, **kwargs: Any) -> None: ...

        scheduler.set_timesteps = set_timesteps
        scheduler.timesteps = two_timesteps
        scheduler.sigmas = torch.cat([t, t, torch.zeros_like(t)])
        return scheduler

    def _as_rounded(self, argument: Tensor) -> Tensor:
        """Return the replacement that `roundings` has for an argument of the denoiser, or else the argument itself."""
        for exact, rounded in self.roundings:
            if (argument.shape, argument.device) == (exact.shape, exact.device) and torch.equal(argument, exact):
                return rounded
        return argument

    def stand_in(self, fill: Callable[[Sequence[int]], Tensor]) -> Network:
        """Return a network that answers each call with `fill(shape)`, in the shape of the denoiser's output.

        That is usually the shape that was measured. But Ideogram's denoiser gets the prompt's tokens along with the
        latent's, and returns as many as it gets, so its output is longer for a longer prompt.
        """
        measured_calls = cycle(zip(self.output_templates, self.token_counts, strict=True))

        def answer(*args: Any, **kwargs: Any) -> Any:
            templates, measured_tokens = next(measured_calls)

            def filled(template: Tensor) -> Tensor:
                shape = list(template.shape)
                if len(shape) == 3 and shape[1] == measured_tokens:
                    shape[1] = kwargs["hidden_states"].shape[1]
                return fill(shape)

            return tree_map_only(Tensor, filled, templates)

        return answer

    def _idle_network(self) -> Network:
        return self.stand_in(lambda shape: torch.zeros(shape, device=self.device))

    @contextmanager
    def _copy(self, scheduler: Any, network: Network) -> Iterator[Any]:
        """Yield a shallow copy of the pipeline that has this scheduler and network.

        The copy shows no progress bars and logs no warnings, which would repeat for every velocity.
        """
        pipeline: Any = object.__new__(_class_on_device(self.pipeline.__class__, self.device))
        denoiser = Denoiser(getattr(self.pipeline, self.denoiser), network, self.device, self.dtype)
        attributes = vars(pipeline)  # setattr would also change the configuration, which the copy shares
        attributes.update(vars(self.pipeline))
        attributes.update({name: copy.copy(part) for name, part in self.replaced_parts.items()})
        attributes.update({self.denoiser: denoiser, "scheduler": scheduler, "_progress_bar_config": {"disable": True}})
        attributes["progress_bar"] = EmptyTqdm  # even a disabled bar takes time to make
        if "watermark" in attributes:  # SDXL has one if invisible-watermark is installed; it would distort measurements
            attributes["watermark"] = None
        try:
            with without_logged_warnings():
                yield pipeline
        finally:
            attributes.clear()  # its reference cycles would keep tensors alive

    def _call(self, pipeline: Any, prompt: str, image: PromptImage, steps: int, output_type: str = "pt") -> Any:
        """Call a copy of the pipeline with this loop's arguments, with a fixed seed, and with gradients allowed."""
        call = inspect.unwrap(type(pipeline).__call__)  # without its torch.no_grad
        inputs = {"prompt": prompt} if image is None else {"prompt": prompt, "image": image}
        rng = torch.Generator(self.device if self.device.type == "cuda" else "cpu").manual_seed(0)
        return call(
            pipeline, **inputs, **self.arguments, num_inference_steps=steps, generator=rng, output_type=output_type
        )


class Step(NamedTuple):
    """What a scheduler's step returns. Pipelines read it by name or by position."""

    prev_sample: Tensor
    pred_original_sample: Tensor


class Calls(NamedTuple):
    """The calls that a pipeline makes to its denoiser in one step. `arguments` has the args and kwargs of each."""

    arguments: list[tuple[tuple[Any, ...], dict[str, Any]]]
    #: Whether the pipeline hands the first call's prediction to the scheduler just as it is.
    passes_prediction_on: bool


class _Stop(Exception):  # noqa: N818 - no error
    """Leaves the pipeline's sampling loop. Its args carry the result."""


def _stop(*args: Any, **kwargs: Any) -> None:
    raise _Stop(*args)


class Denoiser:
    """Stands in for the pipeline's denoiser `net`. Attributes are read from `net`, but calls go to `network`.

    The pipeline computes in the stand-in's `dtype`, whatever the dtype of `net` is.
    """

    def __init__(self, net: Any, network: Network, device: torch.device, dtype: torch.dtype) -> None:
        self._net, self._network, self.device, self.dtype = net, network, device, dtype

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._network(*args, **kwargs)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._net, name)

    def cache_context(self, *args: Any, **kwargs: Any) -> AbstractContextManager[None]:
        """Turn diffusers' caching off, so that no step reuses the activations of another."""
        return nullcontext()


def _token_count(arguments: Mapping[str, Any]) -> int | None:
    """Return the length of the sequence (batch, tokens, channels) that a denoiser gets; None if it gets none."""
    x = arguments.get("hidden_states")
    return x.shape[1] if isinstance(x, Tensor) and x.ndim == 3 else None


def _predictions_by_row(output: Any) -> list[Tensor]:
    """Return a denoiser's prediction for each sample of its batch. The batch may be a tensor or a list."""
    prediction = output if isinstance(output, Tensor) else output[0]
    return tree_leaves(prediction) if isinstance(prediction, list) else list(prediction)


@cache
def _class_on_device(pipeline_class: type, device: torch.device) -> type:
    """Return a subclass of a pipeline's class that computes on this device, wherever its components are."""
    members = {"device": device, "_execution_device": device, "maybe_free_model_hooks": lambda self: None}
    return type(pipeline_class.__name__, (pipeline_class,), members)


# A pipeline that pdmd has never seen can fail in any way. The user gets one line that says so.


def refusal(model: str, pipeline_name: str, reason: str) -> UserError:
    article = "an" if pipeline_name[0] in "AEIO" else "a"
    return UserError(
        f"{model}, {article} {pipeline_name}, cannot be a teacher: {reason} (docs/models.md#other-pipelines)"
    )


@contextmanager
def refusing(model: str, pipeline: object) -> Iterator[None]:
    """Turn any error in this block into a refusal of the model. A UserError or a lack of memory passes through."""
    try:
        yield
    except Exception as error:
        if isinstance(error, UserError) or out_of_memory(error):
            raise
        raise refusal(model, type(pipeline).__name__, first_line(error)) from error
