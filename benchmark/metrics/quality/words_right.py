"""Words right: the share of the words that a prompt asks for and that can be read in the image.

The prompt puts these words in double quotation marks. features/ocr.py reads the image.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import chain
from typing import Any

from ..common.arithmetic import mean
from ..common.diagnoses import OFF_PROMPT
from ..common.inputs import ClipsByPrompt, SampleView
from ..common.spec import MetricSpec, share

QUOTED = re.compile(r'"([^"]*)"|“([^”]*)”')


def asked_words(prompt: str) -> list[str]:
    """The words that a prompt asks an image to show: those in double quotation marks."""
    quoted = " ".join(a or b for a, b in QUOTED.findall(prompt))
    return [word for word in quoted.split() if letters(word)]


def letters(text: str) -> str:
    """The letters and digits of a text, in lower case."""
    return "".join(re.findall(r"\w", text.lower()))


def words_right(words: Iterable[str], lines: Iterable[str]) -> float:
    """The share of the words that stand in the lines that were read from an image.

    Only letters and digits count, and each that was read counts for one word; longer words come first. Raises
    ValueError if there is no word.
    """
    read, right = " ".join(map(letters, lines)), []
    for word in sorted(map(letters, words), key=len, reverse=True):
        right.append(word in read)
        read = read.replace(word, " ", 1)
    return mean(right)


def word_accuracy(words: Iterable[str], lines: Iterable[str]) -> float:
    """The word accuracy of CVTG-2K (Du et al., 2025): the share of the words that were read somewhere in the image. A
    word that is asked for twice needs to be read once. Raises ValueError if there is no word."""
    read = {word for line in lines for word in line.lower().split()}
    return mean(word.lower() in read for word in words)


def of_sample(sample: SampleView) -> float:
    first_frame = next(iter(sample.frames))
    return sample.network.words_right(sample.prompt, first_frame, sample.facts)


def details(prompts: ClipsByPrompt) -> dict[str, Any]:
    shares = [word_accuracy(asked_words(image.prompt), [image.facts["read"]]) for image in chain.from_iterable(prompts)]
    return {"cvtg_2k_word_accuracy": mean(shares)}


SPEC = MetricSpec(
    unit="share of the words",
    direction="higher",
    better="better",
    worse="worse",
    title="readable words",
    interval=share,
    network="ocr",
    ends=("worst", "best"),
    everywhere=False,
    needs_prompt=True,
    of_sample=of_sample,
    details=details,
    diagnosis=OFF_PROMPT,
)
