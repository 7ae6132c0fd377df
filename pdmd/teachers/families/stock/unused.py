"""Finds the settings that do nothing. A pipeline accepts many arguments that it then ignores, such as a negative prompt
without guidance. So it is run once with each changed argument set back, and the network's arguments are compared."""

from __future__ import annotations

import re
from dataclasses import replace

from pdmd.errors import out_of_memory
from pdmd.teachers.families.stock import arguments
from pdmd.teachers.families.stock.calls import DenoiserCall, RandomNetwork, differing_places
from pdmd.teachers.families.stock.conditions import Condition
from pdmd.teachers.families.stock.loop import Loop
from pdmd.teachers.families.stock.survey import Survey
from pdmd.teachers.interface import GUIDANCE_OFF
from pdmd.teachers.sources.kinds import LENGTH_ARGUMENTS, call_parameters
from pdmd.teachers.sources.model_files import Settings

#: The most steps of such a run.
STEPS = 6
#: Arguments that are not tried: the survey has checked the size, and the others show only in some prompts, in some
#: images, or in the decoder.
NOT_TRIED = re.compile(
    "|".join(["height|width", *LENGTH_ARGUMENTS, ".*(sequence_length|caption|binning|resize|area|decode|kv_cache).*"])
)


def unused_settings(known: Survey) -> list[str]:
    """A sentence for each setting that differs from its default and has no effect. The pipeline must have its
    encoders."""
    loop, settings = known.guided, known.settings
    kind, defaults = type(loop.pipeline), arguments.default_settings(loop.pipeline)
    sentences = []
    for name in _without_argument(loop, settings, defaults):
        sentences.append(f"{name} has no effect, because {kind.__name__} does not take it")
    for name in _ignored_arguments(known, defaults):
        if loop.passes == 1 and name.startswith("negative_"):
            sentences.append(f"{name} has no effect without guidance; set guidance above 1")
        else:
            sentences.append(f"{name}={loop.arguments[name]!r} has no effect in {kind.__name__} with these settings")
    return sentences


def _without_argument(loop: Loop, settings: Settings, defaults: Settings) -> list[str]:
    """The changed settings that have no way into the pipeline."""
    kind = type(loop.pipeline)
    has_way = {
        "fps": settings.frames > 1,
        "negative_prompt": "negative_prompt" in call_parameters(kind),
        "guidance": bool(arguments.guidance_argument(kind) or loop.parts) or settings.guidance in GUIDANCE_OFF,
    }
    return [name for name in has_way if not has_way[name] and getattr(settings, name) != getattr(defaults, name)]


def _ignored_arguments(known: Survey, defaults: Settings) -> list[str]:
    """The changed arguments without which the network would get the same in every step."""
    loop, steps = known.guided, min(STEPS, known.settings.steps)
    kind = type(loop.pipeline)
    usual = arguments.stock_arguments(kind, defaults)
    guidance_works = loop.passes > 1 or known.settings.guidance in GUIDANCE_OFF
    guidance_argument = arguments.guidance_argument(kind)
    ignored, expected = [], None
    for name, value in loop.arguments.items():
        default = usual.get(name, arguments.default(kind, name))
        is_blank = name == "negative_prompt" and not value.strip()
        if value == default or is_blank or NOT_TRIED.fullmatch(name) or (name == guidance_argument and guidance_works):
            continue
        expected = expected or _calls(loop, known.example, steps)
        if _makes_calls(replace(loop, arguments={**loop.arguments, name: default}), known.example, steps, expected):
            ignored.append(name)
    return ignored


def _makes_calls(loop: Loop, example: Condition, steps: int, expected: list[DenoiserCall]) -> bool:
    try:
        calls = _calls(loop, example, steps)
    except Exception as error:  # a pipeline can raise any kind of error
        if out_of_memory(error):
            raise
        return False  # it needs the argument, or it needs other outputs without it
    if len(calls) != len(expected):
        return False
    return not any(
        differing_places(a.arguments, b.arguments, tolerance=0) for a, b in zip(calls, expected, strict=True)
    )


def _calls(loop: Loop, example: Condition, steps: int) -> list[DenoiserCall]:
    """The calls of a run with the encoders. It has at least two steps, because only the second shows how the first
    was guided."""
    network, steps = RandomNetwork(loop), max(2, steps)
    loop.run_with_encoders(example.prompt, example.image, loop.levels.scheduler(steps), network, steps)
    return network.calls
