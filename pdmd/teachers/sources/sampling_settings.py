"""How a model is sampled: what was requested for it, and the complete settings with which it runs.

requested = resolve(source)                 # what the options and the files ask for, such as 4 steps
settings = requested.completed(defaults)    # the loaded networks have supplied the rest, such as the size
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any

from pdmd.teachers.interface import GUIDANCE_OFF, Guidance
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.sampling import SHIFT_OPTIONS, Layer, Loras, Strength


@dataclass(frozen=True)
class RequestedSettings:
    """The settings that were requested for a model, and who requested them.

    values            each requested setting with the value that wins, by the names of the fields of SamplingSettings
    layers            what each origin has requested, also if it lost. The strongest origin is last
    teacher_settings  the keys of a pdmd.json that replace the model's own. They hold for training too, so a teacher is
                      built with them, and its identity records them
    sampling_only     the keys in `values` that hold only for sampling, such as that of --guidance
    pipeline_class    the class of a diffusers pipeline; None for other models, and if diffusers lacks the class
    boundaries        if the LoRA files are the experts of a student: the noise levels between them
    copies_denoiser   whether those experts share one denoiser, so that each needs a copy of it
    own_loras         the LoRAs that make the model what it is, such as a student's experts or a teacher's fine-tune
    added_loras       the other LoRAs, which go on top of a student or its teacher
    """

    values: Mapping[str, Any] = field(default_factory=dict)
    layers: Sequence[Layer] = ()
    teacher_settings: Mapping[str, Any] = field(default_factory=dict)
    sampling_only: Collection[str] = ()
    pipeline_class: Any = None
    boundaries: Sequence[float] = ()
    copies_denoiser: bool = False
    own_loras: Loras = field(default_factory=Loras)
    added_loras: Loras = field(default_factory=Loras)

    def get(self, key: str) -> Any:
        """Return a setting's value, or None if nobody has requested one."""
        return self.values.get(key)

    def pick(self, *keys: str) -> dict[str, Any]:
        """Return those of these settings that were requested."""
        return {key: self.values[key] for key in keys if key in self.values}

    def pick_sampling_only(self, *keys: str) -> dict[str, Any]:
        """Return those of these settings that were requested only for sampling, and so are no `teacher_settings`."""
        return self.pick(*(key for key in keys if key in self.sampling_only))

    @property
    def loras(self) -> Sequence[str]:
        return self.values.get("lora", ())

    def completed(self, **from_model: Any) -> SamplingSettings:
        """Return the complete settings.

        `from_model` has the values that the loaded model will run with. They fill the gaps, and replace the requested
        values, because a model may write a value differently. For example, it has no negative prompt without guidance.
        """
        return SamplingSettings(**{**self.values, **from_model}, requested=self)


@dataclass(frozen=True, kw_only=True)
class SamplingSettings(Settings):
    """All settings with which a loaded model is sampled. Every kind of model has them as `model.settings`.

    A size, a length or a number of steps is 0 if only the model's own code knows it.
    """

    sampler: str  # EULER, or the class of a scheduler
    scheduler: Mapping[str, Any] | None = None  # the configuration of a requested scheduler of diffusers
    timesteps: Sequence[float] | None = None
    sigmas: Sequence[float] | None = None
    grid: Sequence[float] | None = None  # a student's noise levels, down to 0
    prompt_suffix: str = ""
    noise: str | None = None  # the order in which a seed's noise fills a latent, such as AS_PIPELINE
    lora: Sequence[str] = ()
    lora_strength: Strength = 1.0
    requested: RequestedSettings = field(default_factory=RequestedSettings)

    def pick(self, *keys: str) -> dict[str, Any]:
        """Return these settings, without those that are None."""
        return {key: getattr(self, key) for key in keys if getattr(self, key) is not None}


#: The settings that every model has a default for.
KEYS_WITH_DEFAULTS = tuple(setting.name for setting in fields(Settings) if setting.name != "base")


def effective_shift(values: Mapping[str, Any]) -> float | None:
    """Return the time shift that spaces the steps: the scheduler's option if it has one, or else the setting `shift`.

    It is None if the noise levels are stated outright, since no shift applies to them.
    """
    if values.get("grid") or values.get("timesteps") or values.get("sigmas"):
        return None
    scheduler = values.get("scheduler") or {}
    for name in SHIFT_OPTIONS:
        if name in scheduler:
            return scheduler[name]
    return values.get("shift")


def uses_guidance(guidance: Guidance) -> bool:
    """Return whether a guidance scale turns CFG on. With one scale for each expert, any of them is enough."""
    scales = guidance if isinstance(guidance, Sequence) else [guidance]
    return any(w not in GUIDANCE_OFF for w in scales)
