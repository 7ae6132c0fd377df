"""The record of how a model is sampled. `pdmd.sample.resolve` makes it; samplers and comparisons read it."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from pdmd.teachers.interface import GUIDANCE_OFF, Guidance
from pdmd.teachers.sources.sampling import Layer, Origin, Strength, merged, short_name


@dataclass(frozen=True)
class SamplingRecord:
    """Most fields are named like the keys of a pdmd.json and of a stored identity. None stands for the model's default,
    which the `record` of the loaded model fills in."""

    sampler: str | None = None  # EULER, or the class of a scheduler
    scheduler: Mapping[str, Any] | None = None  # the configuration of a stated scheduler of diffusers
    pipeline_class: Any = None
    steps: int | None = None
    shift: float | None = None
    timesteps: Sequence[float] | None = None
    sigmas: Sequence[float] | None = None
    grid: Sequence[float] | None = None  # a student's noise levels, down to 0
    boundaries: Sequence[float] = ()  # the noise levels between that student's experts
    guidance: Guidance | None = None
    negative_prompt: str | None = None
    prompt_suffix: str | None = None
    height: int | None = None
    width: int | None = None
    frames: int | None = None
    fps: int | None = None
    noise: str | None = None  # its order, such as AS_PIPELINE
    lora: Sequence[str] = ()
    lora_strength: Strength = 1.0
    domain: str | None = None
    image: bool | None = None
    call: Mapping[str, Any] | None = None  # the pipeline's arguments that have no field above
    #: The origins: what each source has stated, the strongest last.
    layers: Sequence[Layer] = ()
    #: A teacher's identity stores these two separately: what replaces its own pdmd.json, and the fields set on top.
    overrides: Mapping[str, Any] = field(default_factory=dict)
    option_names: Collection[str] = ()

    def values(self, *names: str) -> dict[str, Any]:
        """These fields by name, without those that are None."""
        return {name: getattr(self, name) for name in names if getattr(self, name) is not None}

    def options(self, *names: str) -> dict[str, Any]:
        return self.values(*(name for name in names if name in self.option_names))

    def with_steps(self, steps: int) -> SamplingRecord:
        """The record of another row in a sweep of steps."""
        options = merged([layer for layer in self.layers if layer.origin == Origin.OPTIONS]) | {"steps": steps}
        others = [layer for layer in self.layers if layer.origin != Origin.OPTIONS]
        return replace(self, steps=steps, layers=[*others, Layer(Origin.OPTIONS, options)])


def in_words(record: SamplingRecord) -> str:
    """Such as "Euler, 2 steps (your options); no guidance (default). Overridden: 4 steps (the LoRA's name)"."""
    used = record if guides(record.guidance or 1) else replace(record, negative_prompt=None)
    origins = dict.fromkeys(_phrases(vars(used)), str(Origin.DEFAULT))
    overridden: dict[str, str] = {}
    for layer in record.layers:
        for phrase in _phrases(layer.values):
            (origins if phrase in origins else overridden)[phrase] = layer.origin
    return _by_origin(origins) + (f". Overridden: {_by_origin(overridden)}" if overridden else "")


def _by_origin(origins: Mapping[str, str]) -> str:
    """The phrases, grouped by their origins. A long phrase, such as a negative prompt, loses its middle."""
    groups: dict[str, list[str]] = {}
    for phrase, origin in origins.items():
        groups.setdefault(origin, []).append(f"{phrase[:40]}...{phrase[-15:]}" if len(phrase) > 60 else phrase)
    return "; ".join(f"{', '.join(phrases)} ({origin})" for origin, phrases in groups.items())


def _phrases(values: Mapping[str, Any]) -> list[str]:
    """A phrase for each setting that has a value. Values with the same effect get the same phrase."""
    phrases = []
    if sampler := values.get("sampler") or values.get("scheduler"):
        name = sampler if isinstance(sampler, str) else str(sampler.get("_class_name"))
        phrases.append(name[:1].upper() + name[1:])
    if steps := values.get("steps"):
        phrases.append(f"{steps} step{'s' * (steps != 1)}")
    if values.get("guidance") is not None:
        phrases.append(f"guidance {_numbers(values['guidance'])}" if guides(values["guidance"]) else "no guidance")
    if values.get("grid"):  # it replaces the shift
        values = {**values, "shift": None, "noise levels": [round(t, 2) for t in values["grid"]]}
    for key in "shift", "noise levels", "timesteps", "sigmas", "height", "width":
        if values.get(key):
            phrases.append(f"{key} {_numbers(values[key])}")
    for key in "negative_prompt", "prompt_suffix", "noise":
        if values.get(key):
            phrases.append(f"{key.replace('_', ' ')} {values[key]!r}")
    phrases += [f"LoRA {short_name(name)}" for name in values.get("lora", ())]
    if values.get("lora_strength", 1) != 1:
        phrases.append(f"LoRA strength {_numbers(values['lora_strength'])}")
    return phrases + [f"{name}={value!r}" for name, value in (values.get("call") or {}).items()]


def guides(guidance: Guidance) -> bool:
    return any(w not in GUIDANCE_OFF for w in _each(guidance))


def _numbers(numbers: float | Sequence[float]) -> str:
    return " ".join(f"{round(number, 3):g}" for number in _each(numbers))


def _each(numbers: float | Sequence[float]) -> Sequence[float]:
    return numbers if isinstance(numbers, Sequence) else [numbers]
