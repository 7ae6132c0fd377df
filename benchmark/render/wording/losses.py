"""Orders the prompts by their loss in one metric, so that the worst prompts are those that have caused the verdict.

A prompt's stored loss is log(base / student) for optical flow and sharpness. But each of their gates also judges a
second figure, or "basis". If that figure has not passed, the losses are converted:

    basis              a prompt's loss
    MEAN               base - student, since the mean flow depends on the fast clips, and not on ratios
    AT_EQUAL_CONTRAST  the loss of sharpness that remains if the student has the base's contrast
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
    prompts, basis = list(change.prompts), loss_basis(change)
    if basis is Basis.MEAN:  # a loss of 0 stays, because both clips then move too slowly for anybody to see
        prompts = [replace(prompt, loss=prompt.base - prompt.student) if prompt.loss else prompt for prompt in prompts]
    elif basis is Basis.AT_EQUAL_CONTRAST:
        gains = contrast_gain(comparison.results, [prompt.id for prompt in prompts])  # student's over base's
        assert gains is not None  # the gate has used them
        # Sharpness grows with the square of the contrast, so at equal contrast the student has student / gain ** 2.
        pairs = zip(prompts, gains, strict=True)
        prompts = [replace(prompt, loss=prompt.loss + 2 * math.log(gain)) for prompt, gain in pairs]

    # Equal losses are common, as among frozen clips or in a yes-or-no metric. The larger difference then comes first,
    # and after that the prompt that has lost more in the metric that the suite asks about.
    main = main_change(comparison)
    by_main_metric = by_loss(main, comparison) if main and main.metric != change.metric else []  # recurses only once
    rank = {prompt.id: number for number, prompt in enumerate(by_main_metric)}

    def worst_first(prompt: PromptChange) -> tuple[float, float, int]:
        loss = round(prompt.loss, 9)  # so that a rounding error breaks no tie
        return -loss, -abs(prompt.base - prompt.student), rank.get(prompt.id, len(rank))

    return sorted(prompts, key=worst_first)


def loss_basis(change: Change) -> Basis:
    """Return the basis on which the metric's gate has not passed. Otherwise return PLAIN, for the stored losses."""
    quoted = as_quoted(change).judged
    return quoted.basis if quoted.status in (FAILED, UNDECIDED) else Basis.PLAIN


def loss_title(change: Change) -> str:
    """Return the name of what `by_loss` orders by, such as "optical flow" or "sharpness at equal contrast"."""
    return title(change.metric) + (" at equal contrast" if loss_basis(change) is Basis.AT_EQUAL_CONTRAST else "")
