"""Describes a model's sampling settings in words, with the origin of each value and the values that were overridden:

    Euler, 2 steps (your options); no guidance (default). Overridden: 4 steps (the LoRA's name)

An origin is a place that can state settings, such as the command line, a model's pdmd.json or a LoRA. The settings keep
what each origin has requested in their `history`. A value is attributed to the strongest origin that requested
it, and a requested value that is not in effect counts as overridden.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from pdmd.teachers.interface import Guidance
from pdmd.teachers.sources.lora_files import is_on_disk, short_name
from pdmd.teachers.sources.sampling import (
    SPACING_OPTIONS,
    Origin,
    SamplingSettings,
    effective_shift,
    uses_guidance,
)

#: The settings that are printed, in their order. Each option of the `scheduler`, each argument of the `call` and each
#: LoRA counts as a separate setting.
PRINTED = (
    *("sampler", "scheduler", "steps", "guidance", "shift", "grid", "timesteps", "sigmas", "height", "width"),
    *("negative_prompt", "prompt_suffix", "noise", "lora", "lora_strength", "call"),
)


def in_words(settings: SamplingSettings) -> str:
    """Return all settings in words, with their origins."""
    overridden = _overridden(settings)
    return _by_origin(_used(settings)) + (f". Overridden: {_by_origin(overridden)}" if overridden else "")


def in_brief(settings: SamplingSettings) -> str:
    """Return a short description for pdmd's own models, such as "Euler, 4 steps, no guidance, 64 x 64".

    Only the settings that differ from the model's own get their origin. If a stated setting was overridden, the result
    is that of `in_words`.
    """
    if _overridden(settings):
        return in_words(settings)
    usual, changed = [], []
    for setting in _used(settings):
        is_models_own = setting.origin in (Origin.DEFAULT, Origin.TRAINING, Origin.OWN_FILE)
        if not is_models_own:
            changed.append(setting)
        elif setting.key not in ("grid", "height", "width"):
            usual.append(_short_phrase(setting))
    is_size_changed = any(setting.key in ("height", "width") for setting in changed)
    if settings.height and settings.width and not is_size_changed:
        usual.append(f"{settings.height} x {settings.width}")
    clauses = [", ".join(usual), _by_origin(changed)]
    return "; ".join(clause for clause in clauses if clause)


def size_of_samples(sizes: Sequence[tuple[int, int]], frames: int) -> str:
    """Return a dry run's words such as "480 x 832, 81 frames". A 0 stands for what only the loaded model knows."""
    resolutions = " and ".join(f"{height} x {width}" if height and width else "its own size" for height, width in sizes)
    lengths = {0: "its own length", 1: "images"}
    return f"{resolutions}, {lengths.get(frames, f'{frames} frames')}"


def guidance_in_words(guidance: Guidance, has_cfg: bool) -> str:
    """Return a dry run's words such as "guidance 5". Without `has_cfg`, the scale is an input of the network."""
    if not uses_guidance(guidance):
        return "no guidance"
    return f"guidance {numbers_in_words(guidance)}{'' if has_cfg else ' (no CFG)'}"


@dataclass(frozen=True)
class Setting:
    """One value of a setting, with its origin. Two settings with the same effect are equal, whatever their origins.

    For the keys "scheduler" and "call", `value` is a pair: the name of one option or argument, and its value.
    """

    key: str
    value: Any
    origin: str = field(default=Origin.DEFAULT, compare=False)


def _requested(settings: SamplingSettings) -> list[Setting]:
    """Return what any origin has requested, whether or not it is used. The strongest origin is last."""
    requested = []
    for origin, stated in settings.history:
        requested += _settings_in(stated, origin)
    return requested


def _used(settings: SamplingSettings) -> list[Setting]:
    """Return the settings that take effect. Each has the strongest origin that has requested its value."""
    # Leave out the settings that another setting makes irrelevant.
    values = vars(settings).copy()
    if settings.shift != effective_shift(values):
        del values["shift"]
    if settings.scheduler and (settings.timesteps or settings.sigmas):
        values["scheduler"] = {name: x for name, x in settings.scheduler.items() if name not in SPACING_OPTIONS}
    if not uses_guidance(settings.guidance or 1):
        del values["negative_prompt"]

    requested = _requested(settings)
    used = []
    for setting in _settings_in(values, Origin.DEFAULT):
        requests = [request for request in requested if request == setting]
        used.append(requests[-1] if requests else setting)
    return used


def _overridden(settings: SamplingSettings) -> list[Setting]:
    """Return the requested settings that have no effect. Of several origins with one value, the strongest is listed."""
    used = _used(settings)
    overridden: list[Setting] = []
    for setting in _requested(settings):
        if setting in overridden:
            overridden[overridden.index(setting)] = setting  # the same value, but with the stronger origin
        elif setting not in used:
            overridden.append(setting)
    return overridden


def _settings_in(stated: Mapping[str, Any], origin: str) -> list[Setting]:
    """Return the PRINTED settings that one origin states, in that order. Empty values are left out."""
    values = _normalised(stated)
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
        settings += [Setting(key, item, origin) for item in items]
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
            is_of_pair = value.endswith("_noise_model.safetensors")  # its folder may be the LoRA's name, or "Downloads"
            return f"LoRA {short_name(value)}" + ("/*_noise_model" if is_of_pair and is_on_disk(value) else "")
        case "lora_strength":
            return f"LoRA strength {numbers_in_words(value)}"
    value_in_words = repr(value) if isinstance(value, str) else numbers_in_words(value)
    return f"{setting.key.replace('_', ' ')} {value_in_words}"


def numbers_in_words(numbers: float | Sequence[float]) -> str:
    return " ".join(f"{round(number, 3):g}" for number in _as_list(numbers))


def _as_list(numbers: float | Sequence[float]) -> list[float]:
    return list(numbers) if isinstance(numbers, Sequence) else [numbers]
