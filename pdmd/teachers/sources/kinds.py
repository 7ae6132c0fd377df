"""Tells what kind of model a diffusers pipeline is, from its classes alone.

The names of the classes and the signature of the pipeline's call show whether it is a flow model, whether it takes an
image, and whether it makes clips. pdmd needs to know that before any weights are loaded, for example to choose the
default settings of training.
"""

import inspect
import re
from collections.abc import Mapping
from typing import Any

#: The schedulers of variance-preserving models. They differ in their solver, but not in what the network predicts.
VARIANCE_PRESERVING = re.compile(
    r"(DDIM|DDPM|PNDM|CogVideoX(DDIM|DPM)|(LMS|Euler|EulerAncestral|Heun|KDPM2|KDPM2Ancestral)Discrete"
    r"|DPMSolver(Multistep|Singlestep|SDE)|(DEIS|UniPC)Multistep|SASolver)Scheduler"
)
#: Pipelines whose prompts come with an image: for editing, or as the first frame of a clip.
TAKES_IMAGE = re.compile(r"Edit|Kontext|Pix2Pix|ImageToVideo|Image2Video|I2V")
#: The names that pipelines give to the argument for the number of frames in a clip.
LENGTH_ARGUMENTS = ("num_frames", "video_length", "frames")


def is_variance_preserving(scheduler_name: str, config: Mapping[str, Any]) -> bool:
    """Return whether a scheduler of this class and configuration samples a variance-preserving model, not a flow."""
    is_flow = config.get("use_flow_sigmas") or config.get("prediction_type") == "flow_prediction"
    is_continuous = config.get("timestep_type") == "continuous"
    return bool(VARIANCE_PRESERVING.fullmatch(scheduler_name)) and not is_flow and not is_continuous


def pipeline_class(name: str) -> Any:
    """Return diffusers' pipeline class with this name; None if there is no such class."""
    import diffusers  # it takes seconds

    candidate = getattr(diffusers, name, None)
    is_pipeline = isinstance(candidate, type) and issubclass(candidate, diffusers.DiffusionPipeline)
    return candidate if is_pipeline and candidate is not diffusers.DiffusionPipeline else None


def call_parameters(pipeline_type: Any) -> Mapping[str, inspect.Parameter]:
    """Return the parameters of a pipeline's `__call__`, without `self` and `**kwargs`."""
    parameters = inspect.signature(pipeline_type.__call__).parameters
    return {name: p for name, p in parameters.items() if name != "self" and p.kind is not p.VAR_KEYWORD}


def length_argument(pipeline_type: Any) -> str | None:
    """Return a pipeline's argument for the number of frames; None if it makes images."""
    parameters = call_parameters(pipeline_type)
    return next((name for name in LENGTH_ARGUMENTS if name in parameters), None)
