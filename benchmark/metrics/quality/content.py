"""The metric `content` says whether a student's samples look most like the base model's samples of the same prompt.

The student's samples for one prompt are compared with the base's samples for every prompt, by DINOv2's embeddings of
the middle frames. The prompt's value is the share of the other prompts that are less similar than the right prompt. So
1 is perfect, and 0.5 is chance.

This needs both results, so SPEC has no formula. A comparison computes the metric (judging/align/embedding_values.py).
"""

from collections.abc import Sequence

import numpy as np

from ..common.similarity import BySeed, by_cosines, seed_means
from ..common.spec import OFF_PROMPT, MetricSpec, bounded
from .dinov3_likeness import likeness

#: Each prompt is compared with at most this many others, evenly spaced, so that the time does not grow quadratically.
MAX_OTHER_PROMPTS = 1000
TIE = 5e-7  # cosines that differ by less are equal


def prompt_discrimination(student: Sequence[BySeed], base: Sequence[BySeed]) -> np.ndarray:
    """Return the value of each prompt, float64 (n,). Both arguments have each prompt's embeddings by seed.

    For the right prompt, only samples from different seeds are compared, since the same noise makes samples alike. If
    there is only one seed, its two samples are compared after all.
    """
    student_means, base_means = seed_means(student), seed_means(base)
    same_prompt = np.empty(len(student))  # each prompt's similarity to the base's samples of that prompt
    for i, (student_seeds, base_seeds) in enumerate(zip(student, base, strict=True)):
        several_seeds = len({*student_seeds, *base_seeds}) > 1
        same_prompt[i] = likeness(student_seeds, base_seeds) if several_seeds else student_means[i] @ base_means[i]
    # The indices of the prompts to compare with. `wins_minus_losses` skips a prompt's own index among them.
    others = np.linspace(0, len(student) - 1, min(len(student), MAX_OTHER_PROMPTS)).round().astype(int)

    def wins_minus_losses(rows: np.ndarray, with_others: np.ndarray) -> np.ndarray:
        """Return, for the prompts in `rows`, the share of the other prompts that are less similar than the right
        prompt, minus the share that are more similar. `with_others` has the cosines with those prompts."""
        wins = with_others < same_prompt[rows, None] - TIE
        losses = with_others > same_prompt[rows, None] + TIE
        return np.mean(1.0 * wins - losses, axis=1, where=rows[:, None] != others)

    # `by_cosines` calls `wins_minus_losses` for a block of prompts at a time. The results lie between -1 and 1, and are
    # mapped to between 0 and 1, so that a tie counts as half a win.
    return 0.5 + by_cosines(student_means, base_means[others], wins_minus_losses) / 2


SPEC = MetricSpec(
    unit="share of the other prompts",
    direction="higher",
    better="more like the base",
    worse="less like the base",
    interval=bounded(0, 1),
    network="dinov2",
    when_low="the samples show what the base shows for other prompts",
    diagnosis=OFF_PROMPT,
    secondary=True,
)
