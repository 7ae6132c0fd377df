"""The metric `pictures_alike` finds students that repeat a few layouts. It needs no network.

Every image in a model's folder of samples is reduced to a thumbnail of 8 x 8 pixels. An image's value is the
correlation of its thumbnail with the most similar other thumbnail. Lower is more diverse.
"""

import numpy as np

from ..common.similarity import by_cosines
from ..common.spec import ALIKE, MetricSpec, bounded


def nearest(thumbnails: np.ndarray) -> np.ndarray:
    """Return each thumbnail's correlation with its nearest neighbour (n,).

    The thumbnails (n, d) have mean 0 and length 1, so the cosine of two thumbnails is their correlation.
    """

    def largest_with_another(rows: np.ndarray, with_all: np.ndarray) -> np.ndarray:
        with_all[np.arange(len(rows)), rows] = -1  # a thumbnail is not its own neighbour
        return np.asarray(with_all.max(axis=1))

    return by_cosines(thumbnails, thumbnails, largest_with_another)


SPEC = MetricSpec(
    unit="correlation with the nearest thumbnail",
    direction="lower",
    better="more different",
    worse="more similar",
    interval=bounded(-1, 1),
    world=False,
    title="similarity of pictures",
    of_folder=nearest,
    diagnosis=ALIKE,
)
