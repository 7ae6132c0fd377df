"""The captions that a run trains on if it has no file of prompts.

prompts/scenes.txt has scenes whose parts belong together: what happens, the place, the light, how it is seen. A caption
is a scene with some of its parts.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from functools import cache
from importlib.resources import files
from itertools import count
from random import Random
from typing import TypeVar

import numpy as np

#: `{red|blue}` is one of the two. Those of a line with the same number, `{1:She|He} ... {1:her|his}`, go together.
CHOICE = re.compile(r"\{(?:(\d):)?([^{}]*)\}")
#: The share of captions as short as users type them; of the others, that of those which say the light, and which begin
#: with how the scene is seen.
SHORT, LIT, SEEN_FIRST = 0.12, 0.95, 0.4
#: How many sentences about the place a long caption has, each equally often.
PLACES = (1, 2, 2, 3, 3)
#: Of clips, the share of those whose camera moves; and of all, the share of those that say how the scene is seen.
MOVING, SEEN = 0.65, 0.6
#: Where things happen at the same time, the share of captions with two of them, and how the second begins.
TWO = 0.5
ALSO = ("In the background, ", "Further back, ", "A few steps away, ", "Not far from there, ", "Meanwhile, ")


Scene = dict[str, list[str]]
T = TypeVar("T")


@cache
def read_scenes() -> list[Scene]:
    """The scenes of prompts/scenes.txt: the lines of each by their names."""
    scenes: list[Scene] = []
    for line in files("pdmd.prompts").joinpath("scenes.txt").read_text(encoding="utf-8").splitlines():
        if line.startswith("=="):
            scenes.append({})
        elif line and not line.startswith("#"):
            name, _, text = line.partition(": ")
            scenes[-1].setdefault(name, []).append(text)
    return scenes


def compose(n: int, seed: int, clips: bool) -> list[str]:
    """At most n captions, each unlike the others, the same for the same seed; for images, without camera moves. Every
    scene comes before one comes again. There are fewer than n when most new ones have been there before."""
    rng, captions = Random(seed), dict[str, None]()
    scenes = [(scene, shuffled(scene["main"], rng)) for scene in read_scenes()]
    for turn in count():
        before = len(captions)
        for scene, mains in shuffled(scenes, rng):
            captions[_caption(scene, mains[turn % len(mains) :] + mains, rng, clips)] = None
        if len(captions) >= n or len(captions) - before < len(scenes) / 2:
            break
    return list(captions)[:n]


def _caption(scene: Scene, mains: list[str], rng: Random, clips: bool) -> str:
    """A caption about the first of `mains`, at times with the second."""
    if rng.random() < SHORT:
        return filled(pick(scene["short"], rng), rng)
    places = scene.get("place", [])
    chosen = set(shuffled(range(len(places)), rng)[: pick(PLACES, rng)])
    parts = [mains[0]]
    if "together" in scene and rng.random() < TWO:
        second = filled(mains[1], rng)
        parts.append(pick(ALSO, rng) + second[0].lower() + second[1:])
    parts += [place for i, place in enumerate(places) if i in chosen]
    if rng.random() < LIT:
        parts.append(pick(scene["light"], rng))
    moves = clips and "move" in scene and rng.random() < MOVING
    if "drawn" in scene or not moves or rng.random() < SEEN:
        parts.insert(0 if rng.random() < SEEN_FIRST else len(parts), pick(scene["view"], rng))
    if moves:
        parts.append(pick(scene["move"], rng))
    return " ".join(filled(part, rng) for part in parts).replace("。 ", "。")


def filled(line: str, rng: Random) -> str:
    """The line with one of each of its choices."""
    shared: dict[str, float] = {}

    def choose(match: re.Match[str]) -> str:
        number, options = match[1], match[2].split("|")
        at = shared.setdefault(number, rng.random()) if number else rng.random()
        return options[int(at * len(options))]

    return CHOICE.sub(choose, line)


# Random.random alone gives the same numbers in every version of Python.


def pick(options: Sequence[T], rng: Random) -> T:
    return options[int(rng.random() * len(options))]


def shuffled(items: Iterable[T], rng: Random) -> list[T]:
    return sorted(items, key=lambda _: rng.random())


def earlier(n: int, seed: int) -> list[str]:
    """The prompts of runs that earlier versions began: at most n lines of prompts/training.txt."""
    lines = files("pdmd.prompts").joinpath("training.txt").read_text(encoding="utf-8").splitlines()
    return [lines[i] for i in np.random.default_rng(seed).permutation(len(lines))[:n]]
