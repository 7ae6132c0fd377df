"""Finds the clips that are much noisier than their partners. Their flow needs a correction before it is compared.

Noise adds flow to a still clip, and hides motion from DIS: a strongly grainy pan can have a flow of 0. What is done
about it depends on how many of a model's clips are noisier than their partners:

    more than a few  the model is grainy, and equal_noise.py measures the partners again with added noise
    a few            a pair with strong noise is skipped (`rare_grain`). Weak noise may be fine detail, and is ignored

Only the first case needs the partners' files. So an ordinary student gets the same figure against a base and against
its baseline, which has no clips.
"""

import numpy as np

from ...artefacts.detectors import Samples, newly_pure_noise
from ..checks import tolerated_samples

#: Noise is a standard deviation (SD) in grey levels. If the noise of two clips differs by more than this, it affects
#: their flow. The noise of clean films differs by up to 0.8.
NOISE_TOLERANCE = 1
#: Compression leaves noise above this level nearly unchanged. The fine detail of published students reads as up to 2.8.
STRONG_NOISE = 4


def extra_noise(samples: Samples) -> np.ndarray:
    """Return the noise that would make each clip's partner as noisy as the clip (n,).

    It is 0 if the clip is not noisier, or if it is pure noise and so has no motion to compare.
    """
    noise, partner_noise = samples.column("noise"), samples.partner_column("noise")
    is_noisier = (partner_noise < noise - NOISE_TOLERANCE) & ~newly_pure_noise(samples)
    return np.sqrt(np.where(is_noisier, noise**2 - partner_noise**2, 0))  # variances add up


def is_grainy_model(samples: Samples) -> bool:
    return bool(np.count_nonzero(extra_noise(samples)) > tolerated_samples(len(samples.rows)))


def rare_grain(samples: Samples) -> np.ndarray:
    """Find the clips with strong noise, bool (n,), unless the whole model is grainy."""
    return (extra_noise(samples) > STRONG_NOISE) & (not is_grainy_model(samples))
