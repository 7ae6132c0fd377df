"""Draws how a new sample differs from its reference, for the HTML page of a comparison and for a failed assertion.

There are three pictures of the pair's worst frame: the reference, the new sample, and a heat map of their difference. A
square marks the worst region in all three.
"""

import math
from itertools import islice

import cv2
import numpy as np

from pdmd.media import Clip, Frames

from ..artefacts.differences import at_size_of
from ..samples.preview import shrunk
from .check import CheckedPair

CAPTIONS = "reference", "new", "difference"
MIN_SIDE, MAX_SIDE = 240, 720  # pixels on the short side
#: The difference, in grey levels, that gets the heat map's lightest colour. It is the same for all pairs, so that a
#: slight difference stays dark instead of being stretched over the whole scale.
FULL_DIFFERENCE = 96
MARK_SHARE, MARK_COLOUR = 0.25, (0, 255, 255)  # the marked square, as a share of the short side
CAPTION_HEIGHT, GAP = 28, 6  # pixels


def pictures_of(checked: CheckedPair) -> list[np.ndarray]:
    """Return the three pictures in the order of CAPTIONS, each RGB uint8 (h, w, 3).

    Raises UserError if a file cannot be read.
    """
    index = checked.worst_frame
    reference, new = checked.pair.read(lambda *samples: [_frame(sample, index) for sample in samples])
    difference = _for_viewing(cv2.absdiff(reference, at_size_of(reference, new))).max(axis=2)
    heat_bgr = cv2.applyColorMap(cv2.convertScaleAbs(difference, alpha=255 / FULL_DIFFERENCE), cv2.COLORMAP_INFERNO)
    pictures = [_for_viewing(reference), _for_viewing(new), heat_bgr[..., ::-1]]
    if not difference.any():
        return pictures
    # Mark the place of the main reason why the pair failed, if it has a place. Otherwise mark the largest difference.
    damaged_place = checked.damage[0].place if checked.damage else None
    place = damaged_place or _most_different(difference)
    return [_marked(picture, place) for picture in pictures]


def sheet(checked: CheckedPair) -> np.ndarray:
    """Return one image with the three pictures side by side on white, each below its caption."""
    pictures = pictures_of(checked)
    height = max(map(len, pictures))
    panels = []
    for caption, picture in zip(CAPTIONS, pictures, strict=True):
        panel = np.pad(picture, ((CAPTION_HEIGHT, height - len(picture)), (0, GAP), (0, 0)), constant_values=255)
        text = f"{caption}, frame {checked.worst_frame}" if len(checked.distances) > 1 else caption
        panels.append(cv2.putText(panel, text, (2, 20), cv2.FONT_HERSHEY_SIMPLEX, 0.6, (0, 0, 0), 1, cv2.LINE_AA))
    return np.hstack(panels)[:, :-GAP]


def _frame(sample: Frames, index: int) -> np.ndarray:
    return sample.pick([index])[0] if isinstance(sample, Clip) else next(islice(sample, index, None))


def _for_viewing(frame: np.ndarray) -> np.ndarray:
    """Shrink a large frame to MAX_SIDE. Enlarge a small frame to at least MIN_SIDE, by repeating its pixels."""
    zoom = math.ceil(MIN_SIDE / min(frame.shape[:2]))
    return cv2.resize(shrunk(frame, MAX_SIDE), None, fx=zoom, fy=zoom, interpolation=cv2.INTER_NEAREST)


def _most_different(difference: np.ndarray) -> tuple[float, float]:
    """Return the centre (x, y) of the square with the largest mean difference, as shares of the width and height."""
    side = round(MARK_SHARE * min(difference.shape))
    square_means = cv2.blur(difference.astype(np.float32), (side, side), borderType=cv2.BORDER_CONSTANT)
    _, _, _, (x, y) = cv2.minMaxLoc(square_means)  # the position of the maximum
    return x / difference.shape[1], y / difference.shape[0]


def _marked(picture: np.ndarray, place: tuple[float, float]) -> np.ndarray:
    """Return a copy of a picture with a square around `place`. The square is moved so that it stays inside."""
    height, width = picture.shape[:2]
    size = np.array([width, height])
    side = round(MARK_SHARE * size.min())
    left, top = np.clip(size * place - side / 2, 0, size - side).astype(int).tolist()
    return cv2.rectangle(picture.copy(), (left, top, side, side), MARK_COLOUR, max(2, side // 60))
