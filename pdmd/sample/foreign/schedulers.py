"""Gives a diffusers pipeline another scheduler, or another time shift, and tells which kind a scheduler is.

`stated` is a scheduler's configuration, such as {"_class_name": "LCMScheduler"} with any further options. Only flow
models have a time shift.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from inspect import signature
from typing import Any

import diffusers

from pdmd.errors import OptionError, UserError, suggest
from pdmd.teachers.sources.sampling import EULER

#: The options with which a flow's Euler scheduler adds noise, or chooses other noise levels.
EULER_VARIATIONS = (
    "stochastic_sampling",
    "invert_sigmas",
    "use_karras_sigmas",
    "use_exponential_sigmas",
    "use_beta_sigmas",
)


def scheduler_class(stated: Mapping[str, Any]) -> Any:
    """Return the class that a stated configuration names.

    Raises UserError if diffusers has no such scheduler, or if the scheduler lacks one of the options.
    """
    known = [name for name in dir(diffusers) if name.endswith("Scheduler") and not name.startswith("Flax")]
    name = stated["_class_name"]
    if name not in known:
        raise OptionError(f"no scheduler {name!r}; {suggest(name, [EULER, *known])}")
    scheduler_type = getattr(diffusers, name)
    for option in _options(stated):
        parameters = signature(scheduler_type).parameters
        if option not in parameters:
            raise UserError(f"{name} has no option {option!r}; {suggest(option, parameters)}")
    return scheduler_type


def chosen_scheduler(original: Any, stated: Mapping[str, Any] | None, shift: float) -> Any:
    """Return the scheduler that replaces a pipeline's `original` scheduler.

    It has the `stated` class and the time `shift`. Whatever is not stated stays as in the original, and a shift of 0
    counts as not stated. Raises UserError if the scheduler or the shift does not fit the model.
    """
    if not stated and not shift:
        return original
    scheduler_type = scheduler_class(stated) if stated else type(original)
    original_shift = _flow_shift(original)
    options: dict[str, Any] = {}
    if original_shift is None:  # the model is not a flow
        _refuse_flow_settings(scheduler_type, shift)
    else:
        options = _flow_options(scheduler_type, shift or original_shift)
    if shift:  # turn off the two options that would override the user's shift
        options |= {"use_dynamic_shifting": False, "shift_terminal": None}

    parameters = signature(scheduler_type).parameters
    options = {name: value for name, value in options.items() if name in parameters}
    options |= _options(stated or {})
    return scheduler_type.from_config(original.config, **options)


def _refuse_flow_settings(scheduler_type: Any, shift: float) -> None:
    """Raise UserError if a model that is not a flow is given a time shift, or a flow's scheduler."""
    if shift:
        raise UserError("it is not a flow model, so it has no time shift; leave out shift")
    if scheduler_type.__name__.startswith("FlowMatch"):
        problem = f"it is not a flow model, so {scheduler_type.__name__} cannot sample it"
        raise OptionError(f"{problem}; choose another scheduler")


def _flow_options(scheduler_type: Any, shift: float) -> dict[str, Any]:
    """Return the options with which a scheduler samples a flow at this time shift. Raises UserError if it cannot."""
    parameters = signature(scheduler_type).parameters
    if "use_flow_sigmas" in parameters:  # a solver that serves both kinds of models
        return {"use_flow_sigmas": True, "prediction_type": "flow_prediction", "flow_shift": shift}
    if "shift" in parameters:
        return {"shift": shift}
    raise OptionError(f"it is a flow model, which {scheduler_type.__name__} cannot sample; try UniPCMultistepScheduler")


def subclass_with(scheduler_type: type, method: Callable[..., Any]) -> type:
    """Return a subclass of a scheduler's class that has the same name, and one method replaced.

    Setting the method on the scheduler itself would not do. Some pipelines copy their scheduler, and the copies would
    then call the method of the original.
    """
    attributes = {method.__name__: method, "__module__": scheduler_type.__module__}
    return type(scheduler_type.__name__, (scheduler_type,), attributes)


def is_flow(scheduler: Any) -> bool:
    return scheduler is not None and _flow_shift(scheduler) is not None


def is_plain_euler(config: Mapping[str, Any]) -> bool:
    """Return whether a scheduler's configuration takes a flow's Euler steps at shifted, evenly spaced noise levels."""
    is_euler = config.get("_class_name") == "FlowMatchEulerDiscreteScheduler"
    return is_euler and not any(config.get(option) for option in EULER_VARIATIONS)


def _options(stated: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options in a configuration, without diffusers' own keys such as `_class_name`."""
    return {name: value for name, value in stated.items() if not name.startswith("_")}


def _flow_shift(scheduler: Any) -> float | None:
    """Return the time shift of a flow's scheduler, or None for another kind of model.

    The parameters of the class decide, because a configuration may carry keys that its class ignores.
    """
    parameters = signature(type(scheduler)).parameters
    config = getattr(scheduler, "config", {})
    if "use_flow_sigmas" in parameters:
        return float(config["flow_shift"]) if config["use_flow_sigmas"] else None
    return float(config["shift"]) if "shift" in parameters else None
