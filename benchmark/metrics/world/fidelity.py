"""The metric `fidelity`, which reports call prompt accuracy, says whether a sample shows what its prompt states.

It exists only in the built-in test worlds. The value is the share of the stated factors that the sample shows.
"""

from itertools import chain
from typing import Any

from pdmd.domains.open import Reader, WorldReading

from ..common.arithmetic import mean
from ..common.inputs import ClipsByPrompt, ReadingView
from ..common.spec import OFF_PROMPT, MetricSpec, share


def fidelity(reader: Reader, prompt: str, reading: WorldReading, first_frame: str = "") -> float:
    """Return the share of the stated factors that the `reading` of a sample shows.

    If a clip starts from a given image, `first_frame` describes that image, and its factors count too. Raises
    ValueError for a prompt that states nothing, or that does not belong to the reader's world.
    """
    stated = reader.stated(first_frame) | reader.stated(prompt)
    if not stated:
        raise ValueError("the prompt states no factor")
    return mean([reader.fidelity(stated, reading)])  # `mean` refuses NaN


def of_reading(sample: ReadingView) -> float:
    return fidelity(sample.reader, sample.prompt, sample.reading, sample.first_frame)


def details(prompts: ClipsByPrompt) -> dict[str, Any]:
    """Return the note for result.json: how many samples show every stated factor."""
    return {"samples_with_every_factor_right": sum(sample.value == 1 for sample in chain.from_iterable(prompts))}


SPEC = MetricSpec(
    title="prompt accuracy",
    unit="share of stated factors",
    direction="higher",
    better="better",
    worse="worse",
    interval=share,
    world=True,
    when_low="what the prompt states is missing or wrong",
    of_reading=of_reading,
    details=details,
    diagnosis=OFF_PROMPT,
)
