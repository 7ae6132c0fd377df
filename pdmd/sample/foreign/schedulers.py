"""Gives a pipeline another scheduler, or another time shift."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from inspect import signature
from typing import Any

import diffusers

from pdmd.errors import OptionError, UserError, suggest
from pdmd.teachers.sources.sampling import EULER


def scheduler_class(stated: Mapping[str, Any]) -> Any:
    """The class that the key `scheduler` names. Raises UserError if diffusers has no such scheduler, or if it has no
    such options."""
    known = [name for name in dir(diffusers) if name.endswith("Scheduler") and not name.startswith("Flax")]
    name = stated["_class_name"]
    if name not in known:
        raise OptionError(f"no scheduler {name!r}; {suggest(name, [EULER, *known])}")
    kind = getattr(diffusers, name)
    for option in _options(stated):
        if option not in signature(kind).parameters:
            raise UserError(f"{name} has no option {option!r}; {suggest(option, signature(kind).parameters)}")
    return kind


def chosen_scheduler(own: Any, stated: Mapping[str, Any] | None, shift: float) -> Any:
    """The scheduler that the key `scheduler` states, or else the pipeline's `own`, with a time `shift` unless that is
    0. Options that are not stated stay those of its own scheduler. Raises UserError if the two do not fit."""
    if not stated and not shift:
        return own
    kind = scheduler_class(stated) if stated else type(own)
    own_shift, parameters = _flow_shift(own), signature(kind).parameters
    options: dict[str, Any] = {}
    if own_shift is None:
        if shift:
            raise UserError("it is not a flow model, so it has no time shift; leave out shift")
        if kind.__name__.startswith("FlowMatch"):
            raise OptionError(f"it is not a flow model, so {kind.__name__} cannot sample it; choose another scheduler")
    elif "use_flow_sigmas" in parameters:  # a solver that serves both kinds of models
        options = {"use_flow_sigmas": True, "prediction_type": "flow_prediction", "flow_shift": shift or own_shift}
    elif "shift" in parameters:
        options = {"shift": shift or own_shift}
    else:
        raise OptionError(f"it is a flow model, which {kind.__name__} cannot sample; try UniPCMultistepScheduler")
    if shift:  # these two would replace it
        options |= {"use_dynamic_shifting": False, "shift_terminal": None}
    options = {name: value for name, value in options.items() if name in parameters}
    return kind.from_config(own.config, **options | _options(stated or {}))


def subclass_with(kind: type, method: Callable[..., Any]) -> type:
    """A scheduler's class with one method replaced, under the same name. A method that is set on the scheduler itself
    would also serve its copies, which some pipelines make."""
    return type(kind.__name__, (kind,), {method.__name__: method, "__module__": kind.__module__})


def is_flow(scheduler: Any) -> bool:
    return scheduler is not None and _flow_shift(scheduler) is not None


def is_plain_euler(config: Mapping[str, Any]) -> bool:
    """Whether a scheduler's configuration takes a flow's Euler steps at shifted, evenly spaced noise levels."""
    others = "stochastic_sampling", "invert_sigmas", "use_karras_sigmas", "use_exponential_sigmas", "use_beta_sigmas"
    return config.get("_class_name") == "FlowMatchEulerDiscreteScheduler" and not any(map(config.get, others))


def _options(stated: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in stated.items() if not name.startswith("_")}


def _flow_shift(scheduler: Any) -> float | None:
    """A flow's time shift; None for another kind of model. A configuration may carry keys that its class ignores."""
    parameters, config = signature(type(scheduler)).parameters, getattr(scheduler, "config", {})
    if "use_flow_sigmas" in parameters:
        return float(config["flow_shift"]) if config["use_flow_sigmas"] else None
    return float(config["shift"]) if "shift" in parameters else None
