"""The records that say how a model is sampled. A setting, such as the number of steps, passes through three of them:

1. A `Layer` has the settings that one `Origin` states. The command line is one origin. Another is a pdmd.json, the
   optional file of settings in a model's folder, whose keys all layers use: `--steps 4` is the layer {"steps": 4}.
2. `RequestedSettings` has the values that win if the layers disagree. pdmd/sample/resolve.py decides that.
3. `SamplingSettings` is complete: the loaded model has supplied whatever nobody requested, such as its size.

The end of the file converts the command line's options for sizes and timesteps.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from enum import StrEnum
from itertools import pairwise
from typing import Any

from pdmd.errors import UserError, check_number
from pdmd.teachers.interface import GUIDANCE_OFF, Guidance
from pdmd.teachers.sources.lora_files import Loras, Strength
from pdmd.teachers.sources.model_files import Settings

#: The `scheduler` that stands for pdmd's own Euler steps, with which it samples a teacher in training.
EULER = "euler"
#: The arguments of a scheduler's `set_timesteps` that fix its noise levels.
LEVELS = ("timesteps", "sigmas")
#: The options of a flow's scheduler that hold its time shift.
SHIFT_OPTIONS = ("shift", "flow_shift")
#: The options with which a flow's scheduler changes the noise levels that it is given, for example by shifting them.
#: Each maps to the value that turns the option off.
SPACING_OPTIONS = {
    **dict.fromkeys(SHIFT_OPTIONS, 1.0),
    **dict.fromkeys(["use_dynamic_shifting", "use_karras_sigmas", "use_exponential_sigmas", "use_beta_sigmas"], False),
    "shift_terminal": None,
}
#: The keys of a pdmd.json that sampling follows and training does not.
SAMPLING_KEYS = ("lora", "lora_strength", "scheduler", "timesteps", "prompt_suffix", "noise")
#: The most pixels on a side of a sample.
MAX_SIDE = 16384
#: The limits of --shift and of --timesteps.
MIN_SHIFT, MAX_SHIFT, MAX_TIMESTEP = 0.01, 100, 1000
#: The settings that every model has a default for.
KEYS_WITH_DEFAULTS = tuple(setting.name for setting in fields(Settings) if setting.name != "base")


class Origin(StrEnum):
    """Where a setting comes from, in the words that the user sees."""

    DEFAULT = "default"
    OWN_FILE = "the model's pdmd.json"
    OFFICIAL = "official settings"
    TRAINING = "as in training"
    YOUR_FILE = "your pdmd.json"
    OTHER_MODELS = "to match the other models"
    OPTIONS = "your options"


@dataclass(frozen=True)
class Layer:
    """The settings that one origin states, by their keys in a pdmd.json.

    Most layers hold only for sampling, such as --steps. A layer `for_training` changes the teacher itself, so training
    follows it too. An example is a size in the user's pdmd.json.
    """

    origin: str
    values: Mapping[str, Any]
    for_training: bool = False

    def only(self, *keys: str) -> Layer:
        return replace(self, values={key: value for key, value in self.values.items() if key in keys})


def merge_layers(layers: Sequence[Layer]) -> dict[str, Any]:
    """Return the settings of all layers. A later layer overrides an earlier one, but the LoRAs of all are kept."""
    values: dict[str, Any] = {}
    loras: list[str] = []
    for layer in layers:
        values.update(layer.values)
        loras.extend(values.pop("lora", ()))
    if loras:
        values["lora"] = loras
    return values


def split_keys(keys: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Split the keys of a pdmd.json in two: those that training follows too, and those that only sampling follows."""
    settings = {key: value for key, value in keys.items() if key not in SAMPLING_KEYS}
    return settings, {key: value for key, value in keys.items() if key in SAMPLING_KEYS}


@dataclass(frozen=True)
class RequestedSettings:
    """The settings that were requested for a model, and who requested them.

    values            each requested setting with the value that wins, by the names of the fields of SamplingSettings
    layers            what each origin has requested, also if it lost. The strongest origin is last
    teacher_settings  the keys of a pdmd.json that replace the model's own. They hold for training too, so a teacher is
                      built with them
    sampling_only     the keys in `values` that hold only for sampling, such as that of --guidance
    pipeline_class    the class of a diffusers pipeline; None for other models, and if diffusers lacks the class
    boundaries        if the LoRA files are a student's "experts", which each take some of its steps: the noise levels
                      between them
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


def check_sides(height: int | None, width: int | None) -> None:
    """Raise UserError if the option --height or --width is out of range."""
    check_number("--height", height, 1, MAX_SIDE)
    check_number("--width", width, 1, MAX_SIDE)


def spacing_options(shift: float | None, timesteps: str | None) -> dict[str, Any]:
    """Convert the command-line options --shift and --timesteps to settings, with the keys of a pdmd.json.

    For example, --timesteps 999,499 gives {"timesteps": [999, 499], "steps": 2}.

    Raises UserError if an option is out of range, or if both are given.
    """
    check_number("--shift", shift, MIN_SHIFT, MAX_SHIFT)
    if timesteps is None:
        return {} if shift is None else {"shift": shift}
    if shift is not None:
        raise UserError("--timesteps are used as they are, so --shift would have no effect; leave out either")
    numbers = _parse_timesteps(timesteps)
    return {"timesteps": numbers, "steps": len(numbers)}


def _parse_timesteps(text: str) -> list[float]:
    """Return the numbers in a text such as "999,749,499,249". Raises UserError unless they are falling timesteps."""
    problem = f"--timesteps {text}: give falling numbers from {MAX_TIMESTEP} to 0, such as 999,749,499,249"
    try:  # an integer stays an integer, as in a pdmd.json
        numbers = [int(word) if word.isdigit() else float(word) for word in text.replace(",", " ").split()]
    except ValueError:
        raise UserError(problem) from None
    is_falling = all(t > following for t, following in pairwise(numbers))
    if not (numbers and is_falling and numbers[0] <= MAX_TIMESTEP and numbers[-1] >= 0):
        raise UserError(problem)
    if 0 < numbers[0] <= 1:
        raise UserError(f"--timesteps {text}: these look like sigmas; multiply them by {MAX_TIMESTEP}")
    return numbers
