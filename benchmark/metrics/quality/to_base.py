"""PSNR, SSIM and LPIPS between a frame and the base model's frame from the same seed, as papers on caches report them.

They need the samples of both models, so one model's stored result does not have them. That is why they are described
by a PairMetric, and not by a MetricSpec like the other metrics. `--same-seed` computes them (same_seed/check.py), and
gives a clip the mean over its frames. This file has the formulas of PSNR and SSIM. LPIPS is in features/lpips.py.
"""

import math
from dataclasses import dataclass

import cv2
import numpy as np

from ..common.spec import Direction, MeanInterval, bounded

MAX_PSNR = 100.0  # dB, in place of infinity for equal frames
WINDOW = 7  # pixels along each side of SSIM's window
C1, C2 = (0.01 * 255) ** 2, (0.03 * 255) ** 2  # SSIM's constants, which keep its divisions stable
STRIP_ROWS = 32  # SSIM works on strips that fit into the processor's cache


@dataclass(frozen=True)
class PairMetric:
    """A metric of two samples from the same seed.

    gate      the key of its limit in a gates file, which has the rules for passing a comparison; such as "min_psnr"
    digits    the number of decimals that are printed
    interval  computes the confidence interval of its mean
    """

    title: str
    gate: str
    digits: int
    interval: MeanInterval

    def text(self, value: float) -> str:
        return f"{value:.{self.digits}f}"

    @property
    def direction(self) -> Direction:
        """Which values are better. The name of the gate says whether its limit is a minimum or a maximum."""
        return "higher" if self.gate.startswith("min_") else "lower"

    def fails(self, value: float, limit: float) -> bool:
        """Return whether a value is beyond the limit."""
        return value < limit if self.direction == "higher" else value > limit


PSNR, SSIM, LPIPS_TO_BASE = "psnr", "ssim", "lpips_to_base"
PAIR_METRICS = {
    PSNR: PairMetric("PSNR", "min_psnr", 1, bounded(0, MAX_PSNR)),
    SSIM: PairMetric("SSIM", "min_ssim", 3, bounded(-1, 1)),
    LPIPS_TO_BASE: PairMetric("LPIPS to base", "max_lpips_to_base", 3, bounded(0, math.inf)),
}


def psnr(reference: np.ndarray, new: np.ndarray) -> float:
    """Return the peak signal-to-noise ratio of two frames, uint8 (H, W, 3), in dB."""
    return min(cv2.PSNR(reference, new), MAX_PSNR)


def ssim(reference: np.ndarray, new: np.ndarray) -> float:
    """Return the structural similarity (Wang et al., 2004) of two frames, uint8 (H, W, 3).

    This has scikit-image's defaults: a uniform window, sample covariances, and the mean over the channels and over all
    windows that lie inside the frame.
    """
    rows, columns = (length - WINDOW + 1 for length in reference.shape[:2])
    total = 0.0
    for x, y in zip(cv2.split(reference), cv2.split(new), strict=True):
        for top in range(0, rows, STRIP_ROWS):
            strip = slice(top, top + STRIP_ROWS + WINDOW - 1)
            total += cv2.sumElems(_ssim_map(x[strip], y[strip]))[0]
    return total / (3 * rows * columns)


def _ssim_map(x: np.ndarray, y: np.ndarray) -> np.ndarray:
    """Return the SSIM of each window that lies inside two strips of one channel, uint8 (rows, columns).

    SSIM is the product of two factors, which are rewritten here so that they need no covariance:

        luminance = 1 - (mean(x) - mean(y))^2 / (mean(x)^2 + mean(y)^2 + C1)
        structure = 1 - var(x - y) / (var(x) + var(y) + C2)

    The code uses integer sums over a window's n pixels, so that the variances are exact. That multiplies the squared
    means by n^2, and the variances by n (n - 1). The constants are scaled to match.
    """
    n, margin = WINDOW**2, WINDOW // 2

    def window_sums(values: np.ndarray) -> np.ndarray:
        return cv2.boxFilter(values, cv2.CV_32S, (WINDOW, WINDOW), normalize=False)[margin:-margin]

    sum_x, sum_y = window_sums(x), window_sums(y)
    x, y = x.astype(np.int32), y.astype(np.int32)
    mean_gap, mean_squares = np.square(sum_x - sum_y), np.square(sum_x) + np.square(sum_y)
    variance_of_gap = n * window_sums(np.square(x - y)) - mean_gap
    variances = n * window_sums(np.square(x) + np.square(y)) - mean_squares
    luminance = 1 - mean_gap.astype(np.float32) / (mean_squares.astype(np.float32) + C1 * n * n)
    structure = 1 - variance_of_gap.astype(np.float32) / (variances.astype(np.float32) + C2 * n * (n - 1))
    return (luminance * structure)[:, margin:-margin]
