"""Keeps only one model in memory at a time, so that a benchmark can compare models that do not fit there together.

A LazyModel stands in for the real model, and loads it again when a sample is needed. Any other model is always in
memory.

For example, a teacher and its student are two Groups that share one Memory. `Memory.lazy_models_of` loads each once,
and returns its LazyModel. When the student's `load` is called later, the Memory first frees the teacher.
"""

import gc
import io
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, redirect_stderr
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:  # folders of media need no torch
    import numpy as np

    from pdmd.sample import Model


@dataclass(eq=False)
class Group:
    """Models that share their networks and so are loaded together, such as a teacher and the undistilled teachers.

    load            loads the models, and returns them
    runs_user_code  whether `load` runs a user's code, whose output is never hidden
    was_loaded      whether `load` has been called before, and so has printed its warnings already
    """

    load: Callable[[], Sequence[Model]]
    runs_user_code: bool = False
    was_loaded: bool = False


class Memory:
    """Holds the `models` of the one `group` that is loaded."""

    def __init__(self) -> None:
        self.group: Group | None = None
        self.models: Sequence[Model] = ()

    def models_of(self, group: Group) -> Sequence[Model]:
        """Return a group's models. If another group is in memory, it is freed before this group is loaded."""
        if group is not self.group:
            self.free()
            repeats_warnings = group.was_loaded and not group.runs_user_code
            with redirect_stderr(io.StringIO()) if repeats_warnings else nullcontext():
                self.models = group.load()
            self.group = group
            group.was_loaded = True
        return self.models

    def lazy_models_of(self, group: Group) -> list[LazyModel]:
        """Load a group, so that its errors show before any work, and return a LazyModel for each of its models."""
        lazy_models = []
        for index, model in enumerate(self.models_of(group)):
            lazy_model = LazyModel(
                name=model.name,
                domain=model.domain,
                first_frames=model.first_frames,
                fps=model.fps,
                frames=model.frames,
                identity=model.identity,
                sampling=getattr(model, "sampling", ""),
                size=getattr(model, "size", (0, 0)),
                network_calls=getattr(model, "network_calls", None),
                distilled_from=getattr(model, "distilled_from", None),
                one_at_a_time=takes_no_batches(model),
                memory=self,
                group=group,
                index=index,
            )
            lazy_models.append(lazy_model)
        return lazy_models

    def free(self) -> None:
        """Drop the loaded models, and give back their memory.

        On a GPU, memory is given back even if no model is loaded, since the networks that measured an earlier suite of
        the benchmark may still occupy it.
        """
        import torch

        had_models = bool(self.models)
        self.group = None
        self.models = ()
        if had_models or torch.cuda.is_available():
            give_back_memory()


@dataclass(eq=False)
class LazyModel:
    """Stands in for a model that may not be in memory: the model at `index` in its `group`.

    The other fields are copied from that model. The `name`, `domain` and `fps` may be changed here, and `load` passes
    them on to the real model.

    sampling        how it is sampled, in words
    size            the height and width of its samples, with 0 where they are not known
    network_calls   the NFE of one sample; None if that is not known before it samples
    distilled_from  for a student, its record of its teacher
    one_at_a_time   whether it takes no batches
    """

    name: str
    domain: str
    first_frames: bool
    fps: int
    frames: int
    identity: dict[str, Any]
    sampling: str
    size: tuple[int, int]
    network_calls: int | None
    distilled_from: Mapping[str, Any] | None
    one_at_a_time: bool
    memory: Memory = field(repr=False)
    group: Group = field(repr=False)
    index: int

    def load(self) -> Model:
        model = self.memory.models_of(self.group)[self.index]
        model.name, model.domain, model.fps = self.name, self.domain, self.fps
        return model

    def generate(self, *args: Any, **kwargs: Any) -> np.ndarray:
        return self.load().generate(*args, **kwargs)


def takes_no_batches(model: Model) -> bool:
    return getattr(model, "one_at_a_time", False)


def is_in_memory(model: Model) -> bool:
    return not isinstance(model, LazyModel) or model.memory.group is model.group


def can_unload(model: Model) -> bool:
    """Return whether a model can be loaded again without running a user's code, which may not expect a second run."""
    return isinstance(model, LazyModel) and not model.group.runs_user_code


def has_user_code(model: Model) -> bool:
    """Return whether a command's model is a user's function, module or loaded object."""
    return isinstance(model, LazyModel) and model.group.runs_user_code


def unload(models: Sequence[Model]) -> None:
    """Free the memory of the lazy models among these models. They are loaded again when they are needed."""
    for memory in {model.memory for model in models if isinstance(model, LazyModel)}:
        memory.free()


def give_back_memory() -> None:
    import torch

    gc.collect()  # pipelines have reference cycles
    torch.cuda.empty_cache()


def loaded(model: Model) -> Model:
    """Return the real model, which is loaded if necessary. Drop it before the next model is loaded, or its memory
    cannot be freed."""
    return model.load() if isinstance(model, LazyModel) else model
