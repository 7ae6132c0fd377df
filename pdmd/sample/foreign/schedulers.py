"""Gives a diffusers pipeline the scheduler that the user has asked for. There are two steps:

1. `chosen_scheduler` builds another class of scheduler, or changes the time shift, which only flow models have.
   `stated` is the user's configuration, such as {"_class_name": "LCMScheduler"} with any further options.
2. `with_levels` makes the pipeline sample at `levels` that the user has listed, such as {"timesteps": [999, 749, 499]}
   or {"sigmas": [1.0, 0.5]}. If the pipeline's call takes the levels faithfully, they are passed as arguments.
   Otherwise the scheduler is changed, so that its `set_timesteps` always uses them.
"""

import copy
from collections.abc import Callable, Mapping, Sequence
from functools import wraps
from inspect import signature
from typing import Any

import diffusers
import numpy as np
import torch

from pdmd.errors import OptionError, UserError, first_line, suggest, without_logged_warnings
from pdmd.teachers.sources.kinds import call_parameters
from pdmd.teachers.sources.sampling import EULER, LEVELS, SPACING_OPTIONS

#: The options with which a flow's Euler scheduler adds noise, or chooses other noise levels.
EULER_VARIATIONS = (
    "stochastic_sampling",
    "invert_sigmas",
    "use_karras_sigmas",
    "use_exponential_sigmas",
    "use_beta_sigmas",
)
#: The arguments of `set_timesteps` with which a pipeline chooses the noise levels.
SPACING_ARGUMENTS = ("num_inference_steps", "mu", *LEVELS)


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


# Sampling at stated timesteps or sigmas


def with_levels(pipeline: Any, levels: Mapping[str, Any]) -> Any:
    """Return the scheduler with which a pipeline samples at exactly these levels, without shifting them.

    Raises UserError if the pipeline's scheduler cannot take the levels.
    """
    scheduler = pipeline.scheduler
    arguments = _arguments_for(scheduler, levels)
    if passes_levels(pipeline, levels):
        return scheduler
    return _with_fixed_levels(scheduler, levels, arguments)


def passes_levels(pipeline: Any, levels: Mapping[str, Any]) -> bool:
    """Return whether the levels can be passed as arguments of the pipeline's call.

    A flow's levels never can, because its pipeline may drop them, or add sigmas of its own.
    """
    return levels.keys() <= call_parameters(type(pipeline)).keys() and not is_flow(pipeline.scheduler)


def stops_at_last_sigma(scheduler: Any, sigmas: Sequence[float]) -> bool:
    """Return whether a scheduler takes the last of these sigmas as the end of its last step, as Euler does. Other
    schedulers append a 0."""
    scheduler = copy.deepcopy(scheduler)
    try:
        scheduler.set_timesteps(sigmas=list(sigmas))
    except TypeError, ValueError:  # `with_levels` says what is wrong
        return False
    return len(scheduler.timesteps) < len(sigmas)


def _with_fixed_levels(scheduler: Any, levels: Mapping[str, Any], arguments: Mapping[str, Any]) -> Any:
    """Return a scheduler whose `set_timesteps` always uses these `arguments`, whatever steps the pipeline asks for.

    A flow's scheduler is rebuilt without its time shift, and any other is changed in place. `levels` only serves for
    the message. Raises UserError if a trial call fails.
    """
    scheduler_type = type(scheduler)

    @wraps(scheduler_type.set_timesteps)
    def set_timesteps(self: Any, num_inference_steps: int | None = None, *args: Any, **kwargs: Any) -> None:
        others = {name: value for name, value in kwargs.items() if name not in SPACING_ARGUMENTS}
        copied = copy.deepcopy(arguments)  # UniPC changes the sigmas that it gets in place
        scheduler_type.set_timesteps(self, None, *args, **others, **copied)

    if is_flow(scheduler):
        parameters = signature(scheduler_type).parameters
        unshifted = {name: value for name, value in SPACING_OPTIONS.items() if name in parameters}
        scheduler = scheduler_type.from_config(scheduler.config, **unshifted)
    scheduler.__class__ = subclass_with(scheduler_type, set_timesteps)
    try:
        copy.deepcopy(scheduler).set_timesteps()
    except Exception as error:  # some schedulers take the argument only for other kinds of models
        problem = f"{scheduler_type.__name__} cannot take these {' and '.join(levels)} ({first_line(error)})"
        raise OptionError(f"{problem}; {_advice(scheduler)}") from error
    return scheduler


def _arguments_for(scheduler: Any, levels: Mapping[str, Any]) -> dict[str, Any]:
    """Return the levels as arguments of the scheduler's `set_timesteps`. Raises UserError if it has no such argument.

    For a flow's solver that takes only sigmas, timesteps are converted to sigmas.
    """
    parameters = signature(scheduler.set_timesteps).parameters
    arguments = dict(levels)
    if is_flow(scheduler) and "sigmas" in parameters and "timesteps" not in parameters:
        if "sigmas" not in arguments:
            arguments["sigmas"] = [t / scheduler.config.num_train_timesteps for t in arguments.pop("timesteps")]
        arguments["sigmas"] = np.array(arguments["sigmas"], dtype=float)  # the scheduler does not convert a list
        if not arguments["sigmas"].all():
            raise OptionError(f"{type(scheduler).__name__} adds the last noise level itself; leave out the final 0")
    for name in arguments:
        if name not in parameters:
            raise OptionError(f"{type(scheduler).__name__} takes no {name}; {_advice(scheduler)}")
    return arguments


def _advice(scheduler: Any) -> str:
    example = "FlowMatchEulerDiscreteScheduler" if is_flow(scheduler) else "EulerDiscreteScheduler"
    if type(scheduler).__name__ == example:
        return "correct or remove them"
    return f"remove them, or choose another scheduler, such as {example}"


def moves_levels(scheduler: Any, fixed: Any, levels: Mapping[str, Any]) -> bool:
    """Return whether a flow's unchanged `scheduler` would move the levels, such as by its time shift.

    It is compared with `fixed`, the scheduler from `with_levels`, which samples at the levels as they are stated.
    """
    if not is_flow(scheduler):
        return False
    scheduler, fixed = copy.deepcopy(scheduler), copy.deepcopy(fixed)
    # A shift that depends on the size of the image needs `mu`. Any size will do here.
    any_size = {"mu": 1.0} if scheduler.config.get("use_dynamic_shifting") else {}
    with without_logged_warnings(), np.errstate(all="ignore"):
        fixed.set_timesteps()
        try:
            scheduler.set_timesteps(**levels, **any_size)
        except TypeError, ValueError:  # it cannot take the levels as stated, without `with_levels` converting them
            return True
    return not torch.equal(scheduler.sigmas, fixed.sigmas)


def check_steps(pipeline: Any, steps: int, levels: Mapping[str, Any]) -> None:
    """Raise UserError if a pipeline's scheduler refuses these steps or levels.

    The pipeline itself would show that only in its first sample, so a copy of the scheduler is tried here.
    """
    if not _can_try_scheduler(pipeline):
        return
    arguments = levels or {"num_inference_steps": steps}
    try:
        copy.deepcopy(pipeline.scheduler).set_timesteps(**arguments)
    except ValueError as error:
        raise OptionError(first_line(error)) from error
    except TypeError:  # the scheduler needs an argument that only the pipeline knows, so the trial proves nothing
        return


def _can_try_scheduler(pipeline: Any) -> bool:
    """Return whether a trial call of `set_timesteps` would be like the pipeline's own call.

    It may not be if `set_timesteps` takes sigmas, which the pipeline may compute itself. Nor if it shares further
    parameters with the pipeline's call, since the pipeline may pass those on.
    """
    scheduler = pipeline.scheduler
    if not hasattr(scheduler, "set_timesteps"):
        return False
    parameters = signature(scheduler.set_timesteps).parameters.keys()
    from_call = (parameters & call_parameters(type(pipeline)).keys()) - {"num_inference_steps", "timesteps", "device"}
    return "num_inference_steps" in parameters and "sigmas" not in parameters and not from_call
