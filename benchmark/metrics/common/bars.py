"""Finds the picture between a frame's black bars, whose edges would count as detail and whose area as darkness."""

import numpy as np

BAR_LEVEL = 20  # grey levels: a black bar is not lighter
SCANNED_PIXELS = 64  # about this many pixels along the short side show whether a row or a column is black


def between_bars(frame: np.ndarray) -> tuple[slice, slice]:
    """Return the slices of rows and columns that cut the black bars off a frame, uint8 (H, W, 3).

    If no more than half of the frame would remain, the slices keep the whole frame.
    """
    stride = max(1, min(frame.shape[:2]) // SCANNED_PIXELS)
    lit_rows = np.flatnonzero(frame[:, ::stride].reshape(len(frame), -1).max(axis=1) > BAR_LEVEL)
    lit_columns = np.flatnonzero(frame[::stride].max(axis=0).max(axis=1) > BAR_LEVEL)
    if len(lit_rows) and len(lit_columns):
        inner = slice(lit_rows[0], lit_rows[-1] + 1), slice(lit_columns[0], lit_columns[-1] + 1)
        if 2 * frame[inner].size > frame.size:
            return inner
    return slice(None), slice(None)
