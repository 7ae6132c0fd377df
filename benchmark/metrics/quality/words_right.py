"""The metric `words_right` is the share of the words that a prompt asks for which can be read in the image.

A prompt asks for words by putting them in double quotation marks, as in: a sign that says "Open today".
"""

import re
from collections.abc import Iterable
from itertools import chain
from typing import Any

from ..common.arithmetic import mean
from ..common.inputs import ClipsByPrompt, SampleView
from ..common.spec import OFF_PROMPT, MetricSpec, share

QUOTED = re.compile(r'"([^"]*)"|“([^”]*)”')  # straight or curly quotation marks


def of_sample(sample: SampleView) -> float:
    """Return the value of an image, or of a clip's first frame. `sample.network` is an OCR model.

    What was read is stored in `sample.facts["read"]`, which becomes a column in the result's table of samples. Raises
    ValueError if the prompt quotes no word, or if it asks for a letter that the model does not know.
    """
    first_frame = next(iter(sample.frames))
    sample.facts["read"] = ""
    words = asked_words(sample.prompt)
    if not words:
        raise ValueError("its prompt has no words in quotation marks")
    lines = sample.network.read_for(words, first_frame)
    sample.facts["read"] = " | ".join(lines)
    return words_right(words, lines)


def asked_words(prompt: str) -> list[str]:
    """Return the words that a prompt has in double quotation marks. Punctuation on its own is no word."""
    quoted = " ".join(a or b for a, b in QUOTED.findall(prompt))
    return [word for word in quoted.split() if letters(word)]


def letters(text: str) -> str:
    """Return the letters and digits of a text, in lower case: "Don't stop!" gives "dontstop"."""
    return "".join(re.findall(r"\w", text.lower()))


def words_right(words: Iterable[str], lines: Iterable[str]) -> float:
    """Return the share of the `words` that occur in the `lines` that were read from an image.

    Only letters and digits count. Each letter that was read can serve only one word, and longer words are matched
    first. For example, the line "Sunset" has only one of the words "sun" and "sunset". Raises ValueError if there is no
    word.
    """
    read, right = " ".join(map(letters, lines)), []
    for word in sorted(map(letters, words), key=len, reverse=True):
        right.append(word in read)
        read = read.replace(word, " ", 1)
    return mean(right)


def word_accuracy(words: Iterable[str], lines: Iterable[str]) -> float:
    """Return the word accuracy of CVTG-2K (Du et al., 2025): the share of the words that were read as whole words.

    A word that is asked for twice needs to be read only once. Raises ValueError if there is no word.
    """
    read = {word for line in lines for word in line.lower().split()}
    return mean(word.lower() in read for word in words)


def details(prompts: ClipsByPrompt) -> dict[str, Any]:
    """Return the note for result.json: the mean `word_accuracy` of all images."""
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
