"""Finds the settings that the user has changed, but that have no effect on a diffusers pipeline.

A pipeline accepts many arguments that it then ignores, such as a negative prompt without guidance. To find them, the
pipeline is run once for each changed argument, with that argument set back to its default. If the denoiser gets exactly
the same calls as before, the argument has no effect. Random outputs stand in for the denoiser.

The result is a list of sentences, such as "negative_prompt has no effect without guidance". The `Survey` has the user's
settings, and a `Loop` that calls the pipeline with them.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from pdmd.errors import out_of_memory
from pdmd.teachers.families.stock import arguments
from pdmd.teachers.families.stock.loop import Loop
from pdmd.teachers.families.stock.proof import DenoiserCall, RandomNetwork, differing_paths
from pdmd.teachers.families.stock.recording import Condition
from pdmd.teachers.families.stock.survey import Survey
from pdmd.teachers.interface import GUIDANCE_OFF
from pdmd.teachers.sources.kinds import LENGTH_ARGUMENTS, call_parameters
from pdmd.teachers.sources.model_files import Settings

#: The most steps that a trial run takes.
STEPS = 6
#: Arguments that are not tried. The size and the length have been checked already (survey.py). The others matter only
#: for some prompts or images, or only to the decoder, so a trial run could wrongly find that they have no effect.
NOT_TRIED = re.compile(
    "|".join(["height|width", *LENGTH_ARGUMENTS, ".*(sequence_length|caption|binning|resize|area|decode|kv_cache).*"])
)


def unused_settings(survey: Survey) -> list[str]:
    """Return a sentence for each setting that differs from its default and has no effect.

    The pipeline's encoders must be loaded, since the trial runs encode the example prompt.
    """
    loop, settings = survey.guided, survey.settings
    pipeline_class = type(loop.pipeline)
    defaults = arguments.default_settings(loop.pipeline)
    sentences = []
    for name in _unsupported_settings(loop, settings, defaults):
        sentences.append(f"{name} has no effect, because {pipeline_class.__name__} does not take it")
    for name in _ignored_arguments(survey, defaults):
        is_unguided = loop.passes == 1  # classifier-free guidance takes two passes through the denoiser per step
        if is_unguided and name.startswith("negative_"):
            sentences.append(f"{name} has no effect without guidance; set guidance above 1")
        else:
            sentences.append(
                f"{name}={loop.arguments[name]!r} has no effect in {pipeline_class.__name__} with these settings"
            )
    return sentences


def _unsupported_settings(loop: Loop, settings: Settings, defaults: Settings) -> list[str]:
    """Return the changed settings that the pipeline has no use for, such as a frame rate for images."""
    pipeline_class = type(loop.pipeline)
    # A pipeline takes guidance either as an argument, or as a guider, a component that pdmd supplies in
    # `loop.replaced_parts`.
    takes_guidance = bool(arguments.GuidanceConvention.of(pipeline_class).argument or loop.replaced_parts)
    is_supported = {
        "fps": settings.frames > 1,
        "negative_prompt": "negative_prompt" in call_parameters(pipeline_class),
        "guidance": takes_guidance or settings.guidance in GUIDANCE_OFF,
    }
    unsupported = [name for name in is_supported if not is_supported[name]]
    return [name for name in unsupported if getattr(settings, name) != getattr(defaults, name)]


def _ignored_arguments(survey: Survey, defaults: Settings) -> list[str]:
    """Return the changed arguments that make no difference to what the denoiser gets in any step."""
    loop = survey.guided
    steps = min(STEPS, survey.settings.steps)
    ignored = []
    expected = None  # the denoiser's calls with the user's arguments; computed only if there is something to try
    for name, default in _arguments_to_try(survey, defaults):
        expected = expected or _denoiser_calls(loop, survey.example, steps)
        with_default = replace(loop, arguments={**loop.arguments, name: default})
        if _makes_calls(with_default, survey.example, steps, expected):
            ignored.append(name)
    return ignored


def _arguments_to_try(survey: Survey, defaults: Settings) -> Iterator[tuple[str, Any]]:
    """Yield the name and the default value of each changed argument whose effect is in doubt."""
    loop = survey.guided
    pipeline_class = type(loop.pipeline)
    default_arguments = arguments.stock_arguments(pipeline_class, defaults)
    # Guidance needs no trial if it visibly adds a pass through the denoiser, or if the user has turned it off.
    guidance_works = loop.passes > 1 or survey.settings.guidance in GUIDANCE_OFF
    guidance_argument = arguments.GuidanceConvention.of(pipeline_class).argument
    for name, value in loop.arguments.items():
        default = default_arguments.get(name, arguments.default_of_argument(pipeline_class, name))
        is_blank = name == "negative_prompt" and not value.strip()
        if value == default or is_blank or NOT_TRIED.fullmatch(name):
            continue
        if name == guidance_argument and guidance_works:
            continue
        yield name, default


def _makes_calls(loop: Loop, example: Condition, steps: int, expected: list[DenoiserCall]) -> bool:
    """Return whether a run of this loop makes exactly the `expected` calls of the denoiser."""
    try:
        calls = _denoiser_calls(loop, example, steps)
    except Exception as error:  # a pipeline can raise any kind of error
        if out_of_memory(error):
            raise
        # The run fails with the default, so the user's value does matter: the pipeline needs it, or expects other
        # outputs from the denoiser without it.
        return False
    if len(calls) != len(expected):
        return False
    for call, expected_call in zip(calls, expected, strict=True):
        if differing_paths(call.arguments, expected_call.arguments, tolerance=0):
            return False
    return True


def _denoiser_calls(loop: Loop, example: Condition, steps: int) -> list[DenoiserCall]:
    """Run the pipeline with its encoders, and return its calls of the denoiser.

    The run has at least two steps, because only the second step shows how the first was guided.
    """
    network = RandomNetwork(loop)
    steps = max(2, steps)
    loop.run_with_encoders(example.prompt, example.image, loop.levels.scheduler(steps), network, steps)
    return network.calls
