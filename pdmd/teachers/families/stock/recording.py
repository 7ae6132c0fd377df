"""Records what a pipeline's encoders return for a prompt, and replays it, so that the encoders can leave the memory.

To distil a diffusers pipeline that it has no special code for, pdmd calls that pipeline for every velocity. It cannot
afford to encode the prompt each time, but does not know which of the pipeline's methods use the encoders. So `record`
watches all methods, and keeps the result of each call in which a network ran. Usually that is `encode_prompt`, and also
`prepare_latents` if it encodes an image. `replay` later answers the same calls from the recording.

Both functions replace the methods of the pipeline that they get, so that pipeline must be a copy.
"""

import inspect
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from typing import Any

import torch
from diffusers import DiffusionPipeline
from PIL import Image
from torch import Tensor
from torch.nn.modules.module import register_module_forward_pre_hook
from torch.utils._pytree import tree_map_only

#: The results of each recorded method, by the method's name and the number of its call: "encode_prompt/2".
Recording = dict[str, Any]
#: What a pipeline gets as its `image`: one image, a list of references, or None if its prompts have none.
PromptImage = Image.Image | list[Image.Image] | None


def record(pipeline: Any) -> Recording:
    """Start recording a pipeline. Return an empty recording, which fills with tensors on the CPU as the pipeline runs.

    The pipeline gets the recorded results in float32, whatever the precision of its encoders. It then computes its
    latents and timesteps in float32 too.
    """
    recording = Recording()

    def run_and_record(key: str, call: Callable[[], Any]) -> Any:
        networks_that_ran = []
        with register_module_forward_pre_hook(lambda module, args: networks_that_ran.append(module)):
            result = call()
        if networks_that_ran:
            result = tree_map_only(Tensor, in_float32, result)
            recording[key] = tree_map_only(Tensor, lambda x: x.to("cpu", copy=True), result)
        return result

    interceptor = _Interceptor()
    for name in _added_methods(pipeline.__class__):
        interceptor.intercept(pipeline, name, run_and_record)
    return recording


def replay(pipeline: Any, recording: Recording, device: torch.device, dtype: torch.dtype = torch.float32) -> None:
    """Make the pipeline answer its recorded calls from the recording, on this device and in this precision.

    The pipeline gets copies of the tensors, since it may change them in place.
    """

    def copied(x: Tensor) -> Tensor:
        return x.to(device, dtype if x.is_floating_point() else x.dtype, copy=True)

    def answer(key: str, call: Callable[[], Any]) -> Any:
        if key not in recording:
            return call()
        return tree_map_only(Tensor, copied, recording[key])

    interceptor = _Interceptor()
    for name in _added_methods(pipeline.__class__):
        interceptor.intercept(pipeline, name, answer)


class _Interceptor:
    """Intercepts and numbers the calls that a pipeline's `__call__` makes to its methods.

    If such a method calls further methods, those calls pass through. `inside` is True meanwhile.
    """

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.inside = False

    def intercept(self, pipeline: Any, name: str, handle: Callable[[str, Callable[[], Any]], Any]) -> None:
        """Route the calls of a method to `handle`, which gets the call's key and a function that makes the call."""
        method = getattr(pipeline, name)

        def intercepted(*args: Any, **kwargs: Any) -> Any:
            if self.inside:
                return method(*args, **kwargs)
            self.counts[name] += 1
            self.inside = True
            try:
                return handle(f"{name}/{self.counts[name]}", partial(method, *args, **kwargs))
            finally:
                self.inside = False

        vars(pipeline)[name] = intercepted


def in_float32(x: Tensor) -> Tensor:
    """Convert a floating-point tensor to float32. Masks and indices stay as they are."""
    return x.float() if x.is_floating_point() else x


@cache
def _added_methods(pipeline_class: type) -> list[str]:
    """Return the names of the methods that a pipeline class adds to DiffusionPipeline, except weight loaders."""
    names = []
    for name in set(dir(pipeline_class)) - set(dir(DiffusionPipeline)):
        method = getattr(pipeline_class, name)
        if inspect.isfunction(method) and not method.__module__.startswith("diffusers.loaders"):
            names.append(name)
    return [name for name in names if name != "__call__"]


# The conditions of a batch, which hold the recordings


@dataclass(frozen=True)
class Condition:
    """One sample's prompt and image, and what the encoders made of them.

    `recordings` has one recording for each way to call the pipeline, "guided" and "unguided". The two differ because a
    guided call also encodes the negative prompt.
    """

    prompt: str
    image: PromptImage
    recordings: Mapping[str, Recording]


@dataclass(frozen=True)
class Conditions:
    """The conditions of a batch. They stay on the CPU, because the pipeline needs only one of them at a time."""

    rows: Sequence[Condition]

    def __len__(self) -> int:
        return len(self.rows)

    def __iter__(self) -> Iterator[Condition]:
        return iter(self.rows)

    def __getitem__(self, index: slice | Tensor) -> Conditions:
        if isinstance(index, slice):
            return Conditions(self.rows[index])
        return Conditions([self.rows[i] for i in index.tolist()])

    def to(self, device: torch.device) -> Conditions:
        return self
