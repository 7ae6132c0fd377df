"""A row of the benchmark's table before its model is loaded, and the options that change how it is sampled."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.teachers import Compute, compute_in
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.sources.sampling import Origin

if TYPE_CHECKING:  # folders of media need no torch
    from pdmd.flow_model import FlowModel

#: The `kind` of a model that the caller of `pdmd.bench` has loaded already.
LOADED = "loaded"


@dataclass(frozen=True)
class InMemory(ModelSource):
    """The source of a `model` that is passed to `pdmd.bench` in Python: a function, or a model that is loaded."""

    model: Any = field(default=None, compare=False)

    @staticmethod
    def of(model: Any, name: str, kind: str) -> InMemory:
        """Return the source of a Python object, which has no files. `kind` is FUNCTION or LOADED."""
        return InMemory(name, name, kind, PipelineFolder(Path(), (), {}), model=model)


@dataclass(frozen=True)
class SamplingOptions:
    """How the command line overrides the models' settings. None, or an empty collection, keeps a model's setting.

    compute     the device and the precision in which models run
    steps       the numbers of sampling steps; several make a sweep
    strengths   the strengths of the LoRAs; several make a sweep
    spacing     the settings from --shift or --timesteps
    dtype       the precision, if the user has stated one
    in_place    the modules that were passed to `pdmd.bench`, which run on the device where they already are
    dry_run     whether each model is only planned from its configuration files, and not loaded
    """

    compute: Compute
    steps: Sequence[int] = ()
    guidance: float | None = None
    negative_prompt: str | None = None
    lora: Sequence[str] = ()
    strengths: Sequence[float] = ()
    scheduler: str | None = None
    spacing: Mapping[str, Any] = field(default_factory=dict)
    height: int | None = None
    width: int | None = None
    dtype: str | None = None
    in_place: Sequence[FlowModel] = ()
    is_from_python: bool = False
    dry_run: bool = False

    @property
    def changes_sampling(self) -> bool:
        """Return whether any option is set that a model may refuse."""
        values = self.guidance, self.negative_prompt, self.scheduler, self.height, self.width
        collections = self.steps, self.lora, self.strengths, self.spacing
        return any(collections) or any(value is not None for value in values)

    def compute_of(self, source: ModelSource) -> Compute:
        """Return the device and the precision for a model. A module and its students run in the module's precision by
        default, as they do in training."""
        module = source.module
        if module is None:
            return self.compute
        device = module.device if module in self.in_place else self.compute.device
        return compute_in(device, self.dtype or module.dtype)

    def applied_to(self, source: ModelSource) -> Row:
        """Return a row for the model with the user's steps, guidance and negative prompt. Several numbers of steps
        become the row's sweep."""
        steps = self.steps[0] if len(set(self.steps)) == 1 else None
        source = source.with_options(steps=steps, guidance=self.guidance, negative_prompt=self.negative_prompt)
        return Row(source, sweep=self.steps)


@dataclass(frozen=True)
class Row:
    """A row of the result table, before its model is loaded.

    source  the model, with all its settings
    sweep   numbers of steps; if there are several, this row becomes a row for each number
    name    replaces the model's name, unless it is empty
    suffix  is appended to the name, such as "-4-steps"
    """

    source: ModelSource
    sweep: Sequence[int] = ()
    name: str = ""
    suffix: str = ""

    def matching(self, **options: Any) -> Row:
        """Return the row with further options that the user has not stated, but that it needs to match the other
        models."""
        return replace(self, source=self.source.with_options(Origin.OTHER_MODELS, **options))


@dataclass(frozen=True)
class UndistilledTeachers:
    """The undistilled teachers that the user asks for: their NFE (`calls`) and their `solvers`. An empty sequence
    stands for the defaults."""

    calls: Sequence[int] = ()
    solvers: Sequence[str] = ()
