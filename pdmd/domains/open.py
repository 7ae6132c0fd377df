"""The class `Domain`, which says what a model's prompts are about, and the interfaces that a test world implements.

A real model, such as Wan, belongs to the open domain: any text is a prompt, and no program can tell exactly what a
sample shows. A "test world" is a toy data set whose scenes consist of a few "factors". For example, the prompt "a red
circle" of the world `sprites` states a colour and a shape. A world's `Reader` reads the factors back from the pixels,
so prompt accuracy can be measured exactly, and its `Renderer` draws true samples.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

import numpy as np

from pdmd.domains import captions
from pdmd.errors import UserError
from pdmd.flow_model import FlowModel


class Domain:
    """What a model's prompts are about. This base class is the open domain, and each test world is a subclass.

    reader                  reads the factors of samples; None outside a test world
    renderer                renders true samples; None if the domain cannot render any
    encoder                 the name of the benchmark's network that embeds this world's frames, if there is one
    flow                    the version of DIS, OpenCV's estimator of optical flow, that suits the domain's clips
    validation_seeds        how many seeds validation uses during training; None means the usual four
    inapplicable_artefacts  artefacts that the benchmark does not count, because correct samples have them by design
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
        """Return the world's teacher if it is a torch module, and None if it is a diffusers pipeline."""
        return None

    def check_prompts(self, texts: Sequence[str], where: str) -> None:
        """Check that a model of this domain can understand all the texts. The open domain accepts any text.

        A test world raises UserError, with a message that starts with `where`.
        """

    def training_prompts(
        self, n: int, seed: int, image: bool, clips: bool, fits: captions.Fits | None = None
    ) -> list[str]:
        """Return up to n prompts for training. The same seed gives the same prompts.

        `clips` says whether the model makes clips, and `image` whether these prompts are for its training steps on
        single frames. `fits` is a function that says whether the model's text encoder reads all of a prompt.
        """
        return captions.compose(n, seed, clips, fits)


class WorldReading(Protocol):
    """What a sample shows. `factors` maps each factor's name to its value, or to None if the value cannot be read."""

    @property
    def factors(self) -> Mapping[str, str | None]: ...


class Reader(Protocol):
    """Reads what a test world's prompts ask for and what its samples show. Results record its `name`."""

    name: str
    #: The height and width of the samples that it can read.
    size: tuple[int, int]
    #: The name that results record in place of `name` for a metric that compares a prompt's seeds. Such a metric counts
    #: the factors that `choices` returns, so this name has to change when those factors change.
    choices_name: str

    def stated(self, prompt: str) -> dict[str, str]:
        """Return the factors that a prompt states. Raises ValueError for a prompt of another world."""

    def read(self, frames: np.ndarray) -> WorldReading:
        """Return what the frames, uint8 (F, H, W, 3), show."""

    def fidelity(self, stated: Mapping[str, str], reading: Any) -> float:
        """Return the share of the stated factors that a reading shows."""

    def mean_flow(self, reading: Any) -> float | None:
        """Return the true optical flow in pixels a frame, or None if it cannot be read."""

    def choices(self, clips: bool) -> Mapping[str, int]:
        """Return the factors that count towards the diversity of clips or of images, each with its number of values."""


class Renderer(Protocol):
    """Renders a test world's samples without a model. Results record its `name`."""

    name: str
    fps: int
    frames: int

    def render(self, prompt: str, seed: int, frames: int) -> np.ndarray:
        """Return frames, uint8 (frames, H, W, 3), that show what the prompt states. The seed decides the rest."""

    def merged(self, first_frame: str, prompt: str) -> str:
        """Return one prompt that states the factors of a first frame's description and those of the prompt.

        Raises ValueError for texts of another world.
        """

    def training_pairs(self, n: int, seed: int, image: bool) -> list[tuple[str, np.ndarray]]:
        """Return n prompts for training, each with a first frame that fits it.

        With `image`, the prompts are for single frames.
        """


def check_words(
    texts: Sequence[str], where: str, parse: Callable[[str], object], example: str, vocabulary: Sequence[str]
) -> None:
    """Check that a test world's `parse` accepts every text, which means that it raises no ValueError.

    Raises UserError for the first bad text. The message starts with `where`, and shows the world's `example` prompt and
    its `vocabulary`.
    """
    for i, text in enumerate(texts, start=1):
        try:
            parse(text)
        except ValueError as error:
            number = f", prompt {i}" if len(texts) > 1 else ""
            words = f"its words, as in {example!r}: {' '.join(vocabulary)}"
            raise UserError(f"{where}{number}: {error}; {words}") from None
