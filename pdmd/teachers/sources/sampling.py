"""`SamplingSettings`, the one record that carries a setting from the user's options to the sampler.

    options = stated_by(Origin.OPTIONS, {"steps": 4})                            # --steps 4
    settings = stated_by(Origin.OWN_FILE, {"steps": 50, "shift": 3}) | options   # 4 steps, with a shift of 3
    settings = settings.completed(height=480, width=832)                         # what the loaded model supplies

The settings have the keys of a pdmd.json, the optional file of settings in a model's folder. pdmd/sample/resolve.py
decides which origin wins.

The end of the file converts the command line's options for sizes and timesteps.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields, replace
from enum import StrEnum
from itertools import pairwise
from typing import Any

from pdmd.errors import UserError, check_number
from pdmd.teachers.interface import GUIDANCE_OFF, Guidance
from pdmd.teachers.sources.lora_files import Strength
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


@dataclass(frozen=True, kw_only=True)
class SamplingSettings(Settings):
    """How a model is sampled. A loaded model has them, `completed`, as `model.settings`.

    A size, a length or a number of steps is 0 as long as only the model's own code knows it. These fields say where
    the settings come from:

    requested         the keys of the settings that some origin has requested. The others are the model's defaults
    history           each origin with all that it has stated, also if it lost. The strongest origin is last
    """

    domain: str = "open"
    frames: int = 0
    fps: int = 0
    height: int = 0
    width: int = 0
    guidance: Guidance = 1.0
    steps: int = 0
    sampler: str = ""  # EULER, or the class of a scheduler
    scheduler: Any = None  # a requested scheduler's name or configuration; `resolve` leaves only a configuration
    timesteps: Sequence[float] | None = None
    sigmas: Sequence[float] | None = None
    grid: Sequence[float] | None = None  # a student's noise levels, down to 0
    prompt_suffix: str = ""
    noise: str | None = None  # the order in which a seed's noise fills a latent, such as AS_PIPELINE
    lora: Sequence[str] = ()
    lora_strength: Strength = 1.0

    requested: tuple[str, ...] = ()
    history: tuple[tuple[str, Mapping[str, Any]], ...] = ()

    def __or__(self, stronger: SamplingSettings) -> SamplingSettings:
        """Return these settings with the `stronger` ones on top. The LoRAs of both are kept."""
        values = self.values | stronger.values
        if "lora" in values:
            values["lora"] = [*self.lora, *stronger.lora]
        return SamplingSettings(**values, requested=tuple(values), history=self.history + stronger.history)

    @property
    def values(self) -> dict[str, Any]:
        """The requested settings, by their keys."""
        return {key: getattr(self, key) for key in self.requested}

    def get(self, key: str) -> Any:
        """Return a setting's value, or None if nobody has requested one."""
        return self.values.get(key)

    def pick(self, *keys: str) -> dict[str, Any]:
        """Return those of these settings that were requested."""
        return {key: getattr(self, key) for key in keys if key in self.requested}

    def in_effect(self, *keys: str) -> dict[str, Any]:
        """Return these settings, whether requested or defaults, without those that are None."""
        return {key: getattr(self, key) for key in keys if getattr(self, key) is not None}

    def only(self, *keys: str) -> SamplingSettings:
        """Return the settings as if no origin had stated any other key."""
        settings = SamplingSettings()
        for origin, values in self.history:
            settings |= stated_by(origin, {key: value for key, value in values.items() if key in keys})
        return settings

    def by(self, *origins: str) -> SamplingSettings:
        """Return the settings as if no other origin had stated any."""
        settings = SamplingSettings()
        for origin, values in self.history:
            if origin in origins:
                settings |= stated_by(origin, values)
        return settings

    def completed(self, **from_model: Any) -> SamplingSettings:
        """Return the settings with the values that the loaded model will run with.

        These fill the gaps, and replace the requested values, because a model may write a value differently. For
        example, it has no negative prompt without guidance.
        """
        return replace(self, **from_model)


def stated_by(origin: str, values: Mapping[str, Any]) -> SamplingSettings:
    """Return the settings that one origin states, by their keys in a pdmd.json. An empty list of LoRAs is none."""
    stated = {key: value for key, value in values.items() if key != "lora" or value}
    return SamplingSettings(**stated, requested=tuple(stated), history=((origin, stated),) if stated else ())


def split_keys(keys: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Split the keys of a pdmd.json in two: those that training follows too, and those that only sampling follows."""
    settings = {key: value for key, value in keys.items() if key not in SAMPLING_KEYS}
    return settings, {key: value for key, value in keys.items() if key in SAMPLING_KEYS}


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
