"""Describes a run's prompts before the user pays for the run, and warns if they are too short."""

import re
from collections.abc import Sequence
from statistics import median_high

#: Characters of languages that put no blanks between words: Japanese, and Chinese.
UNSPACED = re.compile("[\u3040-\u30ff\u3400-\u9fff]")
#: If the median prompt has fewer words than this, the student learns to follow only short prompts.
MIN_MEDIAN_WORDS = 30
#: The length in tokens of the longest captions that `short_warning` advises adding.
LONG_CAPTION_TOKENS = 200


def summary(prompts: Sequence[str], draws: int) -> str:
    """Describe the prompts of a run that draws a prompt `draws` times in all.

    An example is "200 prompts of 5 to 80 words (median 40); each is used about 86 times".
    """
    lengths = [count_words(prompt) for prompt in prompts]
    noun = "prompt" if len(lengths) == 1 else "prompts"
    shortest, longest = min(lengths), max(lengths)
    uses = draws / len(lengths)
    usage = f"each is used about {uses:,.0f} times" if uses >= 1.5 else "most are used once or never"
    return f"{len(lengths):,} {noun} of {shortest} to {longest} words (median {median_high(lengths)}); {usage}"


def short_warning(prompts: Sequence[str]) -> str:
    """Return a warning if most prompts are short, and an empty string otherwise."""
    lengths = [count_words(prompt) for prompt in prompts]
    median = median_high(lengths)
    if median >= MIN_MEDIAN_WORDS:
        return ""
    short_prompts = len([length for length in lengths if length < MIN_MEDIAN_WORDS])
    long_prompts = len(lengths) - short_prompts
    needed = short_prompts - long_prompts  # to make half of the prompts long
    return (
        f"half of the prompts have at most {median} words, and the student will know only such short ones. Its teacher "
        f"learned from long captions: add at least {needed:,} of 60 to 150 words, or leave out --set prompts, since "
        "pdmd has its own"
    )


def count_words(prompt: str) -> int:
    """Return the number of words in a prompt. Two Chinese or Japanese characters count as one word."""
    unspaced = len(UNSPACED.findall(prompt))
    return len(UNSPACED.sub(" ", prompt).split()) + (unspaced + 1) // 2
