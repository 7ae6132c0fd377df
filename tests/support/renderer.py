"""A model of the built-in world that renders exactly what the prompt says."""

from collections.abc import Sequence

import numpy as np

from pdmd.sprites import grammar, world


class Renderer:
    """Renders clips of `frames` frames. What a prompt leaves open follows the seed, except for the factors in `always`.

    `asked` lists the prompts and seeds of all samples. With `fail_after`, generation is interrupted after that number.
    """

    domain = "sprites"
    first_frames = False
    fps = 8.0

    def __init__(self, name: str = "renderer", frames: int = 5, **always: str) -> None:
        self.name, self.frames, self.always = name, frames, always
        self.identity = {"kind": "renderer", "version": 1}
        self.asked: list[tuple[str, int]] = []
        self.fail_after: int | None = None

    def generate(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None, images: object = None
    ) -> np.ndarray:
        if self.fail_after is not None and len(self.asked) >= self.fail_after:
            raise KeyboardInterrupt
        self.asked += zip(prompts, seeds, strict=True)
        scenes = [
            world.sample_scene(np.random.default_rng(seed), self.always | grammar.parse(text))
            for text, seed in zip(prompts, seeds, strict=True)
        ]
        return np.stack([world.render(scene, frames or self.frames) for scene in scenes])
