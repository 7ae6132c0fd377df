"""Writes and parses the prompts of the test world `sprites`, and draws random prompts for training.

`prompt` and `parse` convert between the two forms:

    {"count": "two", "size": "small", "colour": "red", "shape": "circle",
     "motion": "left", "speed": "quickly", "ground": "sand"}
    <->  "two small red circles moving left quickly on sand"

A factor that the prompt does not state is open: any value fits.
"""

import contextlib
import zlib
from collections.abc import Mapping, Sequence
from itertools import pairwise

import numpy as np

from pdmd.sprites.world import DIRECTIONS, FACTORS, GROUNDS, IMAGE_FACTORS, Scene, check_factors, sample_scene

# How a prompt words each value of the factors count, motion and ground.
COUNTS = {"one": "a", "two": "two"}
MOTIONS = {"still": "standing still", **{d: f"moving {d}" for d in DIRECTIONS}, "bouncing": "bouncing"}
PLACES = {name: f"at {name}" if name == "night" else f"on {name}" for name in GROUNDS}


def prompt(stated: Mapping[str, str]) -> str:
    """Return the prompt that states these factors, or "" if there are none.

    For example, {"colour": "red"} gives "any red shape". Raises ValueError for an unknown factor or value, and for a
    speed of something that stands still.
    """
    check_factors(stated)
    if not stated:
        return ""
    noun = stated.get("shape", "shape")
    if stated.get("count") == "two":
        noun = plural(noun)
    words = [COUNTS[stated["count"]] if "count" in stated else "any"]
    words += [stated[name] for name in ("size", "colour") if name in stated] + [noun]
    if "motion" in stated:
        words.append(MOTIONS[stated["motion"]])
    elif "speed" in stated:
        words.append("moving")
    if "speed" in stated:
        words.append(stated["speed"])
    if "ground" in stated:
        words.append(PLACES[stated["ground"]])
    return " ".join(words)


def parse(text: str) -> dict[str, str]:
    """Return the factors that a prompt states.

    Raises ValueError unless the text is exactly what `prompt` writes for these factors.
    """
    stated: dict[str, str] = {}
    for previous, word in pairwise(["", *text.split()]):
        meaning = MEANINGS.get(word) or MEANINGS.get(f"{previous} {word}")
        if meaning:
            name, value = meaning
            stated[name] = value
        elif word not in VOCABULARY:
            raise ValueError(f"the built-in world has no word {word!r} (in {text!r})")
    with contextlib.suppress(ValueError):  # `prompt` refuses factors that contradict each other
        if prompt(stated) == text:
            return stated
    raise ValueError(f"not a prompt of the built-in world: {text!r}")


def plural(shape: str) -> str:
    return shape + ("es" if shape == "cross" else "s")


def _meanings() -> dict[str, tuple[str, str]]:
    meanings = {}
    for name in ("size", "colour", "shape", "speed"):  # these values are their own words
        for value in FACTORS[name]:
            meanings[value] = (name, value)
    for shape in FACTORS["shape"]:
        meanings[plural(shape)] = ("shape", shape)
    for name, phrases in (("count", COUNTS), ("motion", MOTIONS), ("ground", PLACES)):
        for value, phrase in phrases.items():
            meanings[phrase] = (name, value)
    return meanings


#: The factor and the value that each phrase of one or two words states, such as "on sand": ("ground", "sand").
MEANINGS = _meanings()
VOCABULARY = tuple(sorted({"any", "shape", "shapes", "moving", *" ".join(MEANINGS).split()}))
EXAMPLE = "two small red circles moving left quickly on sand"

#: Probability that a training prompt states a factor.
STATED_PROBABILITY = 0.6


def held_out(text: str) -> bool:
    """Return whether this prompt is reserved for the benchmark, so that no teacher or student may train on it.

    A checksum of the text reserves one prompt in eight, and the benchmark uses only reserved prompts. The empty prompt
    is never held out.
    """
    return text != "" and zlib.crc32(text.encode()) % 8 == 0


def training_pairs(n: int, seed: int, image: bool) -> list[tuple[str, Scene]]:
    """Return n pairs of a random prompt and a scene that fits it. No prompt is held out.

    With `image`, the prompts are for single frames, and state no motion.
    """
    names = IMAGE_FACTORS if image else tuple(FACTORS)
    return [_training_pair(np.random.default_rng([seed, i]), names) for i in range(n)]


def _training_pair(rng: np.random.Generator, names: Sequence[str]) -> tuple[str, Scene]:
    """Return a prompt and a random scene. The prompt states a random subset of the scene's factors in `names`."""
    scene = sample_scene(rng)
    factors = {name: scene.factors[name] for name in names}
    known = {name: value for name, value in factors.items() if value is not None}
    rng.random()  # the value is unused, but a seed's prompts depend on this draw
    while True:
        text = prompt({name: value for name, value in known.items() if rng.random() < STATED_PROBABILITY})
        if not held_out(text):
            return text, scene


def training_prompts(n: int, seed: int, image: bool) -> list[str]:
    """Return the n prompts of `training_pairs`, without their scenes."""
    return [text for text, _ in training_pairs(n, seed, image)]
