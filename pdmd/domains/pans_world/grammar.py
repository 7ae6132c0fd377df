"""Writes and parses the prompts of the test world `pans`.

A prompt names the scene, as in "a pan over dunes on a clear summer evening". It may also give the heading at which the
camera starts, but it never says how the camera moves.
"""

import re
from collections.abc import Mapping
from itertools import chain, product

SCENE_FACTORS = {
    "land": ("mountains", "hills", "dunes", "woods", "rooftops"),
    "sky": ("clear", "cloudy", "misty"),
    "season": ("spring", "summer", "autumn", "winter"),
    "time": ("morning", "afternoon", "evening", "night"),
}
#: The heading is the quarter of the panorama that the camera faces in the first frame.
FACTORS = SCENE_FACTORS | {"heading": ("north", "east", "south", "west")}
#: Every scene, with the last factor changing fastest.
SCENES = [dict(zip(SCENE_FACTORS, values, strict=True)) for values in product(*SCENE_FACTORS.values())]
#: The words of a prompt that state no factor.
FILLERS = ("a", "an", "the", "pan", "over", "on", "in", "at", "starting")
VOCABULARY = (*FILLERS, *chain.from_iterable(FACTORS.values()))
EXAMPLE = "a pan over dunes on a clear summer evening"


def prompt(factors: Mapping[str, str]) -> str:
    """Return the prompt that states all four factors of a scene, and the heading if `factors` has one."""
    text = "a pan over {land} on a {sky} {season} {time}".format_map(factors)
    return f"{text}, starting {factors['heading']}" if "heading" in factors else text


def parse(text: str) -> dict[str, str]:
    """Return the factors that a prompt states. For example, "dunes at night" gives {"land": "dunes", "time": "night"}.

    Raises ValueError for an unknown word, and for two values of one factor.
    """
    stated: dict[str, str] = {}
    for word in re.findall(r"\w+", text.lower()):
        if word in FILLERS:
            continue
        name = _factor_of(word)
        if name in stated and stated[name] != word:
            raise ValueError(f"a scene cannot be both {stated[name]} and {word}")
        stated[name] = word
    return stated


def _factor_of(word: str) -> str:
    """Return the name of the factor that has this word as a value. Raises ValueError if there is none."""
    for name, values in FACTORS.items():
        if word in values:
            return name
    raise ValueError(f"pans does not know the word {word!r}")
