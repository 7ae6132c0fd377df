"""Connects the test world in pdmd/sprites/, coloured shapes that move, to the trainer and the benchmark."""

from collections.abc import Mapping, Sequence

import numpy as np

from pdmd.domains.captions import Fits
from pdmd.domains.open import Domain, check_words
from pdmd.sprites import grammar, reader, world


class SpritesReader:
    name = reader.NAME
    size = (world.SIZE, world.SIZE)
    choices_name = reader.NAME

    def stated(self, prompt: str) -> dict[str, str]:
        return grammar.parse(prompt)

    def read(self, frames: np.ndarray) -> reader.Reading:
        return reader.read(frames)

    def fidelity(self, stated: Mapping[str, str], reading: reader.Reading) -> float:
        return reader.fidelity(stated, reading)

    def mean_flow(self, reading: reader.Reading) -> float | None:
        return reader.mean_flow(reading)

    def choices(self, clips: bool) -> Mapping[str, int]:
        """Return the number of values of each factor that counts towards diversity.

        A clip has the factors of an image, and its motion. Speed is left out, because still objects have no speed.
        """
        factors = (*world.IMAGE_FACTORS, "motion") if clips else world.IMAGE_FACTORS
        return {name: len(world.FACTORS[name]) for name in factors}


class SpritesRenderer:
    name = "pdmd.sprites.world"
    fps = world.FPS
    frames = world.FRAMES

    def render(self, prompt: str, seed: int, frames: int) -> np.ndarray:
        scene = world.sample_scene(np.random.default_rng(seed), grammar.parse(prompt))
        return world.render(scene, frames)

    def merged(self, first_frame: str, prompt: str) -> str:
        return grammar.prompt(grammar.parse(first_frame) | grammar.parse(prompt))

    def training_pairs(self, n: int, seed: int, image: bool) -> list[tuple[str, np.ndarray]]:
        return [(text, world.render(scene, 1)[0]) for text, scene in grammar.training_pairs(n, seed, image)]


class Sprites(Domain):
    name = "sprites"
    reader = SpritesReader()
    renderer = SpritesRenderer()
    encoder = "sprites"
    flow = "dis-1"  # a version of the optical flow estimator DIS; its default version misses objects this small

    def check_prompts(self, texts: Sequence[str], where: str) -> None:
        check_words(texts, where, grammar.parse, grammar.EXAMPLE, grammar.VOCABULARY)

    def training_prompts(self, n: int, seed: int, image: bool, clips: bool, fits: Fits | None = None) -> list[str]:
        return grammar.training_prompts(n, seed, image)
