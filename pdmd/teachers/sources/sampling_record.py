"""The record of how a model is sampled, and its description in words.

`pdmd.sample.resolve` makes a `SamplingRecord` from the model's files and the user's options. Samplers follow it, and
comparisons read it. Besides the final values, the record keeps every `Setting` that was stated, with its origin. So
`in_words` can tell the user where each value comes from, and which stated values were overridden.

A "source" is a place that states settings, such as the model's file pdmd.json or the user's options. A `Layer` holds
the settings of one source, and an `Origin` names the source to the user. A stronger source overrides a weaker one.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from pdmd.teachers.interface import GUIDANCE_OFF, Guidance
from pdmd.teachers.sources.sampling import SHIFT_OPTIONS, SPACING_OPTIONS, Layer, Origin, Strength, short_name

#: The settings that are printed, in their order. Each option of the `scheduler`, each argument of the `call` and each
#: LoRA counts as a separate setting.
PRINTED = (
    *("sampler", "scheduler", "steps", "guidance", "shift", "grid", "timesteps", "sigmas", "height", "width"),
    *("negative_prompt", "prompt_suffix", "noise", "lora", "lora_strength", "call"),
)


@dataclass(frozen=True)
class Setting:
    """One value of a setting, with its origin. Two settings are equal if they have the same effect, whoever stated
    them.

    For the keys "scheduler" and "call", `value` is a pair: the name of one option or argument, and its value.
    """

    key: str
    value: Any
    origin: str = field(default=Origin.DEFAULT, compare=False)


@dataclass(frozen=True)
class SamplingRecord:
    """How a model is sampled.

    Most fields are named like the keys of a pdmd.json (see model_files.py) and of a model's identity, the
    description that is stored with its samples. None stands for the model's default. A loaded model has a `record` in
    which those defaults are filled in.

    The fields up to `call` are the final values. The last three fields say how these came about. Suppose that the user
    has written a pdmd.json with a guidance of 3 for some model, and also types --guidance 5. Then:

        guidance      is 5, the final value
        stated        has both values with their origins, so that pdmd can print that the 3 was overridden
        overrides     is {"guidance": 3}, the settings with which the loader builds the teacher
        option_names  is {"guidance"}, which tells the loader to apply the final guidance on top of those settings
    """

    sampler: str | None = None  # EULER, or the class of a scheduler
    scheduler: Mapping[str, Any] | None = None  # the configuration of a stated scheduler of diffusers
    pipeline_class: Any = None
    steps: int | None = None
    shift: float | None = None
    timesteps: Sequence[float] | None = None
    sigmas: Sequence[float] | None = None
    grid: Sequence[float] | None = None  # a student's noise levels, down to 0
    boundaries: Sequence[float] = ()  # the noise levels between that student's experts
    copies_denoiser: bool = False  # whether these experts share one denoiser, so that each needs a copy of it
    guidance: Guidance | None = None
    negative_prompt: str | None = None
    prompt_suffix: str | None = None
    height: int | None = None
    width: int | None = None
    frames: int | None = None
    fps: int | None = None
    noise: str | None = None  # the order in which a seed's noise fills a latent, such as AS_PIPELINE
    lora: Sequence[str] = ()
    lora_strength: Strength = 1.0
    domain: str | None = None  # what its prompts are about: "open", or the name of a toy world
    image: bool | None = None  # whether each prompt comes with an image, for a pipeline that can do both
    call: Mapping[str, Any] | None = None  # the pipeline's arguments that have no field above
    #: What any source has stated, whether or not it is used, with the strongest source last.
    stated: Sequence[Setting] = ()
    #: The settings that replace those in the model's own pdmd.json. They usually come from a pdmd.json of the user's.
    overrides: Mapping[str, Any] = field(default_factory=dict)
    #: The names of the fields that were set only for sampling, as by --steps. They are kept out of `overrides`, because
    #: the teacher's identity records those as its "settings".
    option_names: Collection[str] = ()

    def values(self, *names: str) -> dict[str, Any]:
        """Return the fields with these names, without those that are None."""
        return {name: getattr(self, name) for name in names if getattr(self, name) is not None}

    def options(self, *names: str) -> dict[str, Any]:
        """Return the fields with these names that are in `option_names`, without those that are None."""
        return self.values(*(name for name in names if name in self.option_names))

    @property
    def effective_shift(self) -> float | None:
        """The time shift that spaces the steps: the scheduler's option if it has one, or else `shift`.

        It is None if the noise levels are stated outright, since no shift applies to them.
        """
        if self.grid or self.timesteps or self.sigmas:
            return None
        scheduler_config = self.scheduler or {}
        for name in SHIFT_OPTIONS:
            if name in scheduler_config:
                shift: float | None = scheduler_config[name]
                return shift
        return self.shift

    @property
    def used(self) -> list[Setting]:
        """The settings that take effect. Each has the origin of the strongest source that states its value."""
        # Leave out the fields that another field makes irrelevant.
        values = vars(self).copy()
        if self.shift != self.effective_shift:
            del values["shift"]
        if self.scheduler and (self.timesteps or self.sigmas):
            values["scheduler"] = {name: x for name, x in self.scheduler.items() if name not in SPACING_OPTIONS}
        if not uses_guidance(self.guidance or 1):
            del values["negative_prompt"]

        # Give each value the origin of the last source that states it, or else DEFAULT. == ignores the origin.
        used = []
        for setting in settings_in(Layer(Origin.DEFAULT, values)):
            statements = [stated for stated in self.stated if stated == setting]
            used.append(statements[-1] if statements else setting)
        return used

    @property
    def overridden(self) -> list[Setting]:
        """The stated settings that have no effect. If several sources state one value, only the strongest is listed."""
        used = self.used
        overridden: list[Setting] = []
        for setting in self.stated:
            if setting in overridden:
                overridden[overridden.index(setting)] = setting  # the same value, but with the stronger origin
            elif setting not in used:
                overridden.append(setting)
        return overridden


def settings_in(layer: Layer) -> list[Setting]:
    """Return the PRINTED settings that one layer states, in that order. Empty values are left out."""
    values = _normalised(layer.values)
    settings = []
    for key in PRINTED:
        if key == "scheduler":
            items = [(name, value) for name, value in values["scheduler"].items() if not name.startswith("_")]
        elif key == "call":
            items = list((values.get("call") or {}).items())
        elif key == "lora":
            items = values.get("lora", [])
        else:
            items = [values[key]] if values.get(key) else []
        settings += [Setting(key, item, layer.origin) for item in items]
    return settings


def _normalised(stated: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings in a form in which values with the same effect are equal.

    For example, a guidance of 0 and a guidance of 1 both turn guidance off, and both become [1.0].
    """
    values = dict(stated)
    scheduler = values.get("scheduler") or {}
    if isinstance(scheduler, str):
        scheduler = {"_class_name": scheduler}
    values["scheduler"] = scheduler
    values["sampler"] = values.get("sampler") or scheduler.get("_class_name")
    if values.get("guidance") is not None:
        values["guidance"] = _as_list(values["guidance"]) if uses_guidance(values["guidance"]) else [1.0]
    if values.get("lora_strength") == 1:
        del values["lora_strength"]
    for key in "grid", "timesteps", "sigmas", "lora_strength":
        if values.get(key) is not None:
            values[key] = _as_list(values[key])
    return values


def in_words(record: SamplingRecord) -> str:
    """Return all settings in words, with their origins.

    For example: "Euler, 2 steps (your options); no guidance (default). Overridden: 4 steps (the LoRA's name)".
    """
    overridden = record.overridden
    return _by_origin(record.used) + (f". Overridden: {_by_origin(overridden)}" if overridden else "")


def in_brief(record: SamplingRecord) -> str:
    """Return a short description for pdmd's own models, such as "Euler, 4 steps, no guidance, 64 x 64".

    Only the settings that differ from the model's own get their origin. If a stated setting was overridden, the result
    is that of `in_words`.
    """
    if record.overridden:
        return in_words(record)
    usual, changed = [], []
    for setting in record.used:
        is_models_own = setting.origin in (Origin.DEFAULT, Origin.TRAINING, Origin.OWN_FILE)
        if not is_models_own:
            changed.append(setting)
        elif setting.key not in ("grid", "height", "width"):
            usual.append(_short_phrase(setting))
    is_size_changed = any(setting.key in ("height", "width") for setting in changed)
    if record.height and record.width and not is_size_changed:
        usual.append(f"{record.height} x {record.width}")
    clauses = [", ".join(usual), _by_origin(changed)]
    return "; ".join(clause for clause in clauses if clause)


def _short_phrase(setting: Setting) -> str:
    """Return a setting in words. A long phrase, such as a negative prompt, loses its middle."""
    phrase = _phrase(setting)
    return f"{phrase[:40]}...{phrase[-15:]}" if len(phrase) > 60 else phrase


def _by_origin(settings: Sequence[Setting]) -> str:
    """Return the settings in words, grouped by their origins."""
    groups: dict[str, list[str]] = {}
    for setting in settings:
        groups.setdefault(setting.origin, []).append(_short_phrase(setting))
    clauses = []
    for origin, phrases in groups.items():
        distinct_phrases = dict.fromkeys(phrases)  # the files of a LoRA for two experts have the same short name
        clauses.append(f"{', '.join(distinct_phrases)} ({origin})")
    return "; ".join(clauses)


def _phrase(setting: Setting) -> str:
    """Return a setting in words, such as "4 steps" or "no guidance"."""
    value = setting.value
    match setting.key:
        case "sampler":
            return str(value[:1].upper() + value[1:])
        case "scheduler" | "call":
            return f"{value[0]}={value[1]!r}"
        case "steps":
            return f"{value} step" if value == 1 else f"{value} steps"
        case "guidance":
            return f"guidance {numbers_in_words(value)}" if uses_guidance(value) else "no guidance"
        case "grid":
            return f"noise levels {numbers_in_words([round(t, 2) for t in value])}"
        case "lora":
            return f"LoRA {short_name(value)}"
        case "lora_strength":
            return f"LoRA strength {numbers_in_words(value)}"
    value_in_words = repr(value) if isinstance(value, str) else numbers_in_words(value)
    return f"{setting.key.replace('_', ' ')} {value_in_words}"


def uses_guidance(guidance: Guidance) -> bool:
    """Return whether a guidance scale turns CFG on. With one scale for each expert, any of them is enough."""
    return any(w not in GUIDANCE_OFF for w in _as_list(guidance))


def numbers_in_words(numbers: float | Sequence[float]) -> str:
    return " ".join(f"{round(number, 3):g}" for number in _as_list(numbers))


def _as_list(numbers: float | Sequence[float]) -> list[float]:
    return list(numbers) if isinstance(numbers, Sequence) else [numbers]
