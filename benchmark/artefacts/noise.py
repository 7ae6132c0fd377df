"""Tells noise of any grain from a picture.

A latent model that fails draws blobs of 8 or 16 pixels, which a measure of single pixels does not show. Such noise has
neither a layout nor outlines, and its colours are often random. `picture_score` combines these three signs.

Gravel and foliage come close to noise. So a sample only counts as noise if its partner clearly shows a picture. Grey
blobs are missed if fewer than about 16 of them span the short side.
"""

from collections.abc import Callable
from typing import Any

import numpy as np

from ..metrics.common.bars import between_bars
from .frame_statistics import structure

GAUSSIAN_STEP_RATIO = 1.25  # the `step_ratio` of Gaussian noise
MAX_NOISE_STEP_RATIO = 1.55  # decoded latents reach 1.41
COLOUR_WEIGHT = 0.5  # how much `channel_independence` lowers the score
#: The limits of `picture_score`. reports/artefacts says which noise and which pictures they were chosen with.
MAX_NOISE_SCORE, MIN_PICTURE_SCORE = 0.12, 0.35


def picture_score(statistic: Callable[[str], Any]) -> np.ndarray:
    """Return how far samples are from noise: about 0 for grey noise, less for coloured noise, about 1 for a photograph.

    `statistic(name)` returns a statistic of `frame_statistics.structure`, for one sample or as an array for many. It
    returns NaN for a sample without that statistic, whose score is then NaN too.
    """
    # The correlation of distant points. It is negative in a regular pattern, which is a layout too.
    layout = abs(statistic("layout_correlation"))
    # `step_ratio` is the RMS of the steps between pixels, divided by their mean size. Outlines raise it. A blank
    # picture has no steps and a ratio of 0, which must not lower the score.
    outlines = np.maximum(statistic("step_ratio") - GAUSSIAN_STEP_RATIO, 0)
    # Outlines that are harder than in any noise count twice. That saves a picture of confetti, whose colours are as
    # random as those of noise. `channel_independence` measures that randomness, from 0 to 1.
    hard_outlines = np.maximum(statistic("step_ratio") - MAX_NOISE_STEP_RATIO, 0)
    return layout + outlines + hard_outlines - COLOUR_WEIGHT * statistic("channel_independence")


def is_noise(score: np.ndarray, partner_score: np.ndarray) -> np.ndarray:
    """Return which samples are noise while their partners show a picture, from the `picture_score` of both."""
    return (score < MAX_NOISE_SCORE) & (partner_score > MIN_PICTURE_SCORE)


def has_become_noise(reference: np.ndarray, new: np.ndarray) -> bool:
    """Return whether a new frame is noise while its reference shows a picture. Both frames are uint8 (H, W, 3)."""
    score = _score_of_frame(new)
    if score < MAX_NOISE_SCORE:  # only then does the reference need to be measured
        return bool(is_noise(score, _score_of_frame(reference)))
    return False


def _score_of_frame(frame: np.ndarray) -> np.ndarray:
    values = structure(frame[between_bars(frame)])
    return picture_score(lambda name: values.get(name, np.nan))
