"""Connects the test world in pans_world/, a camera that pans over a landscape, to the trainer and the benchmark."""

from collections.abc import Mapping, Sequence

import numpy as np

from pdmd.domains.open import Domain, check_words
from pdmd.domains.pans_world import grammar, reader, scenery
from pdmd.flow_model import FlowModel


class PansReader:
    """The `Reader` of `pans`. The whole picture moves with the camera, so the true flow is the camera's speed."""

    name = reader.NAME
    size = (scenery.SIZE, scenery.SIZE)
    choices_name = f"{reader.NAME} with direction and speed"

    def stated(self, prompt: str) -> dict[str, str]:
        return grammar.parse(prompt)

    def read(self, frames: np.ndarray) -> reader.Reading:
        return reader.read(frames)

    def fidelity(self, stated: Mapping[str, str], reading: reader.Reading) -> float:
        """Return the share of the stated factors that the reading shows, or NaN if the prompt states none."""
        shown = [reading.factors[name] == value for name, value in stated.items()]
        return sum(shown) / len(shown) if shown else float("nan")

    def mean_flow(self, reading: reader.Reading) -> float | None:
        return reading.speed

    def choices(self, clips: bool) -> Mapping[str, int]:
        """Return the number of values of each factor that counts towards diversity.

        These are the scene's factors and the heading, which is where the camera starts. A clip also has the camera's
        direction and speed.
        """
        factors = {**grammar.FACTORS, **reader.MOTION_FACTORS} if clips else grammar.FACTORS
        return {name: len(values) for name, values in factors.items()}


class Pans(Domain):
    name = "pans"
    reader = PansReader()
    # The estimator of optical flow: OpenCV's DIS, without pdmd's corrections of single pixels. The whole picture moves,
    # so this version is both quicker and closer to the truth.
    flow = "dis-3"
    validation_seeds = 128  # the noise alone decides the motion, and clips are cheap
    inapplicable_artefacts = ("dead",)  # "dead" means that only the camera moves, which is right in this world

    def module(self) -> FlowModel:
        from pdmd.domains.pans_world import teacher  # loads torch

        return teacher.load()

    def check_prompts(self, texts: Sequence[str], where: str) -> None:
        check_words(texts, where, grammar.parse, grammar.EXAMPLE, grammar.VOCABULARY)
