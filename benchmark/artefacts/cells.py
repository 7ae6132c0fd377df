"""Reduces a frame to a coarse grid of cells, each with its mean colour and its amount of detail.

A pixel's detail is how much a slight blur changes it. Cells are cheap to compare, and small enough to be stored.

If you change how cells are computed, raise STATISTICS_VERSION in scoring/cache.py, and rename the file in
results/signatures.py, since both hold cells that were computed earlier.
"""

from functools import lru_cache

import cv2
import numpy as np
from numpy.typing import ArrayLike

#: The channels of a cell. The first three are its mean colour in YCrCb. DETAIL is measured in a reduced frame, as a
#: viewer of the whole frame sees it. FINE_DETAIL is measured in the frame's own pixels.
LUMA, RED, BLUE, DETAIL, FINE_DETAIL = range(5)
CHANNELS = 5
TONE = slice(LUMA, BLUE + 1)  # Y, Cr and Cb
CHROMA = slice(RED, BLUE + 1)  # Cr and Cb
GRID = 30  # cells along the short side
CELL_SIDES = 8, 4, 2  # pixels along a cell's side in the reduced frame; the smaller sides are for small frames
#: A cell stores its mean detail d as DOUBLING * log2(1 + d / DETAIL_FLOOR). Detail below DETAIL_FLOOR hardly counts,
#: because rounding and compression add or remove that much in flat areas.
DOUBLING = 32
DETAIL_FLOOR = 1.0  # grey levels


def cells_of(frame: np.ndarray, earlier: np.ndarray | None = None) -> np.ndarray:
    """Return the cells of a frame, uint8 (rows, columns, CHANNELS). The frame is uint8 (H, W, 3).

    Fine detail costs as much as all other channels together. To save that time, pass the cells of an `earlier` frame,
    and their fine detail is copied.
    """
    frame = np.ascontiguousarray(frame)
    short_side = min(frame.shape[:2])
    cell_side = _cell_side(short_side)
    cells_per_pixel = min(GRID / short_side, 1 / cell_side)  # a tiny frame has fewer than GRID cells
    rows, columns = (max(1, round(length * cells_per_pixel)) for length in frame.shape[:2])

    reduced = _resized(frame, cell_side * columns, cell_side * rows)
    tone = cv2.cvtColor(_resized(reduced, columns, rows), cv2.COLOR_RGB2YCrCb)
    detail = cv2.cvtColor(_lost_by_blurring(reduced, 5), cv2.COLOR_RGB2GRAY)
    if earlier is None:
        grey = cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY)
        fine_detail = _log_means(_lost_by_blurring(grey, 3), columns, rows)
    else:
        fine_detail = earlier[..., FINE_DETAIL]
    return np.dstack([tone, _log_means(detail, columns, rows), fine_detail])


def _cell_side(short_side: int) -> int:
    """Return the largest of CELL_SIDES with which GRID cells fit into a frame's short side, or else the smallest."""
    for side in CELL_SIDES:
        if side * GRID <= short_side:
            return side
    return CELL_SIDES[-1]


def _lost_by_blurring(picture: np.ndarray, kernel_side: int) -> np.ndarray:
    """Return the detail of each pixel: by how many grey levels a Gaussian blur changes it."""
    return cv2.absdiff(picture, cv2.GaussianBlur(picture, (kernel_side, kernel_side), 0))


def sorted_cells(cells: np.ndarray) -> np.ndarray:
    """Return each channel's values in rising order, float32 (CHANNELS, cells).

    Sorting discards where things are, so the result stays the same if things only move within the frame.
    """
    return np.sort(np.ascontiguousarray(cells.reshape(-1, cells.shape[-1]).T, np.float32))


def median(values: ArrayLike) -> np.floating:
    """Return the median of finite floats.

    For a frame's cells this is several times as fast as np.median, and comparing two samples needs dozens of medians.
    """
    ordered = np.sort(values, axis=None)
    middle = len(ordered) // 2
    return ordered[middle] if len(ordered) % 2 else (ordered[middle - 1] + ordered[middle]) / 2


def _resized(picture: np.ndarray, width: int, height: int) -> np.ndarray:
    """Return a picture at this size. Halving is several times as fast as averaging over any other area, so the picture
    is first halved as often as possible."""
    while picture.shape[0] >= 2 * height and picture.shape[1] >= 2 * width:
        rows, columns = picture.shape[0] // 2, picture.shape[1] // 2
        picture = cv2.resize(picture[: 2 * rows, : 2 * columns], (columns, rows), interpolation=cv2.INTER_AREA)
    if picture.shape[:2] == (height, width):
        return picture
    return cv2.resize(picture, (width, height))


def _log_means(detail: np.ndarray, columns: int, rows: int) -> np.ndarray:
    """Return each cell's mean of the pixels' `detail` (H, W), on a logarithmic scale: uint8 (rows, columns)."""
    corners, areas = _corners_and_areas(*detail.shape, rows, columns)
    # An integral image has the sum of all pixels above and left of each point, so a cell's sum follows from its four
    # corners. In a huge frame these int32 sums may overflow and wrap around, but their differences are still right.
    at_corners = cv2.integral(detail).take(corners)
    row_sums = at_corners[1:] - at_corners[:-1]
    cell_sums = row_sums[:, 1:] - row_sums[:, :-1]
    means = cell_sums.astype(np.float32) / areas
    return cv2.convertScaleAbs(np.log2(1 + means / DETAIL_FLOOR), alpha=DOUBLING)


@lru_cache
def _corners_and_areas(height: int, width: int, rows: int, columns: int) -> tuple[np.ndarray, np.ndarray]:
    """Return the flat indices of the cells' corners in an integral image, and the number of pixels in each cell."""
    tops = np.arange(rows + 1) * height // rows
    lefts = np.arange(columns + 1) * width // columns
    corners = tops[:, None] * (width + 1) + lefts
    areas = np.outer(np.diff(tops), np.diff(lefts)).astype(np.float32)
    return corners, areas
