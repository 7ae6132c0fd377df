"""Orders the prompts by their loss in one metric, in the way in which the headline states that loss.

A prompt's stored loss is the logarithm of a ratio for metrics such as optical flow and sharpness. But a gate may fail
on another basis: on the mean flow, or on the sharpness at equal contrast. The losses are then converted to that basis.
"""

import math
from dataclasses import replace

from ...judging.align.sample_statistics import contrast_gain
from ...judging.change_records import Change, PromptChange
from ...judging.checks import FAILED, UNDECIDED
from ...judging.comparison import Comparison
from ...judging.evidence import Basis
from ...metrics.table import title
from .shares import as_quoted, main_change


def by_loss(change: Change, comparison: Comparison) -> list[PromptChange]:
    """Return a metric's prompts from the greatest loss to the greatest gain, with the loss on its `loss_basis`."""
    prompts = list(change.prompts)
    main = main_change(comparison)
    if main and main.metric != change.metric:  # the suite's metric breaks ties, since the last sort is stable
        rank = {prompt.id: number for number, prompt in enumerate(by_loss(main, comparison))}
        prompts.sort(key=lambda prompt: rank.get(prompt.id, len(rank)))
    basis = loss_basis(change)
    if basis is Basis.MEAN:  # the mean flow depends on absolute losses, not on ratios
        prompts = [replace(prompt, loss=prompt.base - prompt.student) if prompt.loss else prompt for prompt in prompts]
    elif basis is Basis.AT_EQUAL_CONTRAST:
        gains = contrast_gain(comparison.results, [prompt.id for prompt in prompts])  # student's over base's
        assert gains is not None  # the gate has used them
        # Sharpness grows with the square of the contrast, and a loss is the logarithm of a ratio.
        pairs = zip(prompts, gains, strict=True)
        prompts = [replace(prompt, loss=prompt.loss + 2 * math.log(gain)) for prompt, gain in pairs]
    # The loss of a frozen clip is capped. Of several frozen clips, the one that has lost the most motion comes first.
    return sorted(prompts, key=lambda prompt: (-round(prompt.loss, 9), -abs(prompt.base - prompt.student)))


def loss_basis(change: Change) -> Basis:
    """Return the basis on which the metric's gate has not passed. Otherwise return PLAIN, for the stored losses."""
    quoted = as_quoted(change).judged
    return quoted.basis if quoted.status in (FAILED, UNDECIDED) else Basis.PLAIN


def loss_title(change: Change) -> str:
    """Return the name of what `by_loss` orders by, such as "optical flow" or "sharpness at equal contrast"."""
    return title(change.metric) + (" at equal contrast" if loss_basis(change) is Basis.AT_EQUAL_CONTRAST else "")
