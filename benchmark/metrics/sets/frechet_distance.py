"""The Fréchet distance, as in FID, says how far apart the means and the covariances of two sets of embeddings are."""

import numpy as np

from ...stats import t_interval
from ..common.spec import FAR, MetricSpec

SPEC = MetricSpec(
    unit="squared distance",
    direction="lower",
    better="closer to the teacher",
    worse="further from the teacher",
    interval=t_interval,
    network="dinov2",
    title="Fréchet distance",
    diagnosis=FAR,
)


def frechet_distance(reference: np.ndarray, samples: np.ndarray) -> float:
    """Return the squared Fréchet distance between Gaussians fitted to two sets (n, d), as in FID (arXiv 1706.08500).

    Small sets make the distance larger, so read it against a second draw of the same size.

    For the covariances A and B, it is |difference of the means|^2 + tr(A + B - 2 (A B)^(1/2)) (Dowson & Landau 1982).
    The code writes each covariance as R^T R, with a triangular R. The trace of the root is then the sum of the singular
    values of R_A R_B^T. So no root is taken of a matrix that rounding may have made indefinite.
    """
    means, roots = [], []
    for vectors in reference.astype(np.float64), samples.astype(np.float64):
        means.append(vectors.mean(0))
        roots.append(np.linalg.qr(vectors - means[-1], mode="r") / np.sqrt(len(vectors) - 1))  # covariance = R^T R
    overlap = np.linalg.svd(roots[0] @ roots[1].T, compute_uv=False).sum()
    spread = (roots[0] ** 2).sum() + (roots[1] ** 2).sum() - 2 * overlap
    return float(((means[0] - means[1]) ** 2).sum() + spread)
