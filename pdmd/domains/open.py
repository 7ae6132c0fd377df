"""The open domain, in which any prompt is allowed and no program knows what a sample shows. Test worlds override it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

import numpy as np

from pdmd.domains import captions
from pdmd.errors import UserError
from pdmd.flow_model import FlowModel


class WorldReading(Protocol):
    """What a sample shows: the value of each factor, such as colour or motion; None if it cannot be read."""

    @property
    def factors(self) -> Mapping[str, str | None]: ...


class Reader(Protocol):
    """Reads what a test world's prompts ask for and what its samples show. Results record its `name`."""

    name: str
    #: The height and width of the samples that it can read.
    size: tuple[int, int]
    #: What results record for a metric over the factors of `choices`. It has to change when these factors do.
    choices_name: str

    def stated(self, prompt: str) -> dict[str, str]:
        """The factors that a prompt states. Raises ValueError for a prompt of another world."""

    def read(self, frames: np.ndarray) -> WorldReading:
        """What frames, uint8 (F, H, W, 3), show."""

    def fidelity(self, stated: Mapping[str, str], reading: Any) -> float:
        """The share of the stated factors that a reading shows."""

    def mean_flow(self, reading: Any) -> float | None:
        """The true optical flow in pixels a frame; None if it cannot be read."""

    def choices(self, clips: bool) -> Mapping[str, int]:
        """How many values each factor can take, for the factors that count towards the diversity of images or clips."""


class Renderer(Protocol):
    """Renders a test world's samples without a model. Results record its `name`."""

    name: str
    fps: int
    frames: int

    def render(self, prompt: str, seed: int, frames: int) -> np.ndarray:
        """Frames, uint8 (frames, H, W, 3), that show what the prompt states. The seed decides the rest."""

    def merged(self, first_frame: str, prompt: str) -> str:
        """One prompt that states what both texts state. Raises ValueError for texts of another world."""

    def training_pairs(self, n: int, seed: int, image: bool) -> list[tuple[str, np.ndarray]]:
        """n prompts for training, each with a first frame that fits it."""


class Domain:
    """What a model's prompts are about. This base class is the open domain.

    `reader` and `renderer` are None outside a test world. `encoder` names the world's own network in the benchmark, and
    `flow` the version of DIS that suits its clips. `validation_seeds` replaces the usual four seeds of validation.
    The benchmark does not count the `inapplicable_artefacts`, which this world's sound samples have by design.
    """

    name = "open"
    reader: Reader | None = None
    renderer: Renderer | None = None
    encoder: str | None = None
    flow = "dis-2"
    validation_seeds: int | None = None
    inapplicable_artefacts: tuple[str, ...] = ()

    @property
    def is_world(self) -> bool:
        return self.reader is not None

    def module(self) -> FlowModel | None:
        """The world's teacher, if that is a module and not a pipeline."""
        return None

    def check_prompts(self, texts: Sequence[str], where: str) -> None:
        """Raises UserError, starting with `where`, if a model of this domain cannot understand one of the texts."""

    def training_prompts(
        self, n: int, seed: int, image: bool, clips: bool, fits: captions.Fits | None = None
    ) -> list[str]:
        """Up to n prompts for training. `clips`: the model makes clips. `image`: the prompts are for single frames.
        `fits` says whether the model reads all of a prompt."""
        return captions.compose(n, seed, clips, fits)


def check_words(
    texts: Sequence[str], where: str, parse: Callable[[str], object], example: str, vocabulary: Sequence[str]
) -> None:
    """Raises UserError, with a test world's `vocabulary`, if its `parse` raises ValueError for one of the texts."""
    for i, text in enumerate(texts, start=1):
        try:
            parse(text)
        except ValueError as error:
            number = f", prompt {i}" if len(texts) > 1 else ""
            words = f"its words, as in {example!r}: {' '.join(vocabulary)}"
            raise UserError(f"{where}{number}: {error}; {words}") from None
