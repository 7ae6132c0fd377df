"""What a careful viewer notices in a clip or an image, as numbers that need no network: does it stop, jerk, jump or
flicker? Do its colours drift, does it run backward, does only the camera move? frame_signs.py looks at single frames.

A sign only serves to find faults, which faults.py counts. What is averaged over prompts, and can be better or
worse, is a metric: a row of metric_table.py. If you change a sign, or add one, raise READING in cache.py.
"""

from __future__ import annotations

import statistics
from collections.abc import Iterator, Sequence
from fractions import Fraction

import cv2
import numpy as np

from pdmd.media import Frames

from ..features.dis import halved
from .frame_statistics import frame_statistics

ROWS = 270  # of a large frame that are looked at
EACH = 3  # every third frame tells enough of flicker and unrest
PLACES = 3  # in a clip, at which the slower measurements are made
WORST = "burnt", "lost"  # signs that count where they are worst. Of the others, the median does
SPAN, FPS = 0.75, 16  # seconds between two frames that are laid over each other; the rate if the clip states none
CHANGED, SPOT = 4, 1e-3  # grey levels, and the share of a small picture that has to differ by more
MOVING, REPEATED = 0.3, 0.2  # a step this many grey levels wide is motion; one below this share of it is a repeat
NEAR = 3  # steps before and after, among which the widest counts
TINY = 16, 9  # columns and rows of a picture in which small motion does not show
CUT, SPIKE = 8, 2.5  # grey levels of a jump between tiny pictures; times as wide as the two jumps before and after
LIT = 16  # grey levels: darker places do not show flicker
ROUNDS, EXACT = 20, 1e-3  # of the search for the camera's move
CALM, FAINT = (26, 15), 0.05  # columns and rows of places that move or rest; squared grey levels that hardly count
SAMPLED = 64  # of a clip, about so many tiny pictures in colour tell whether it drifts or comes again
END = 6  # the first and the last sixth of a clip are its start and its end
DIM = 8  # grey levels: keeps the colours of dark places from counting much
MOVED = 0.3  # grey levels between tiny pictures of a clip that moves enough to tell whether it comes again
LOOK, BLANK = 8, 6  # rows and columns of a thumbnail; grey levels: the least contrast of one that shows something


class ClipStatistics:
    """A clip's frames, or an image as one frame. When all were read, `signs` knows what there was to notice."""

    def __init__(self, frames: Frames, fps: Fraction | None = None) -> None:
        self.frames, length = frames, len(frames)
        self.span = min(max(1, round(SPAN * (fps or FPS))), length - 1)
        self.places = np.linspace(0, length - 1 - self.span, PLACES).round().astype(int).tolist()
        self.close_up = np.linspace(0, length - 1, PLACES).round().astype(int).tolist()
        self.seen, self.last_change = 0, 0
        self.steps, self.jumps, self.flashes = list[float](), list[float](), list[float]()
        self.tiny: list[np.ndarray] = []  # the last three pictures
        self.small: list[np.ndarray] = []  # the same ones, larger
        self.shaken: np.ndarray = np.zeros(1, np.float32)  # squares, summed over the clip
        self.moved: np.ndarray = np.zeros(1, np.float32)
        self.kept: dict[int, np.ndarray] = {}
        self.close: list[dict[str, float]] = []
        self.colours: list[np.ndarray] = []

    def __len__(self) -> int:
        return len(self.frames)

    def __iter__(self) -> Iterator[np.ndarray]:
        for frame in self.frames:
            self._add(frame)
            yield frame

    def _add(self, frame: np.ndarray) -> None:
        """The next frame, uint8 (H, W, 3)."""
        picture = picture_of(frame)
        if self.seen == 0:
            self.before = self.reference = picture
        self.steps.append(cv2.norm(picture, self.before, cv2.NORM_L1) / picture.size)
        if np.count_nonzero(cv2.absdiff(picture, self.reference) > CHANGED) > SPOT * picture.size:
            self.reference, self.last_change = picture, self.seen
        self.tiny = [*self.tiny[-2:], cv2.resize(picture.astype(np.float32), TINY, interpolation=cv2.INTER_AREA)]
        self.jumps.append(jump(*self.tiny[-2:]) if self.seen else 0.0)
        self.small = [*self.small[-2:], picture]
        if self.seen > 1 and self.seen % EACH == EACH - 1:
            self.flashes.append(flash(*self.tiny))
            before, now, after = (small.astype(np.float32) for small in self.small)
            self.shaken = self.shaken + (now - (before + after) / 2) ** 2
            self.moved = self.moved + ((after - before) / 2) ** 2
        if self.seen in self.places or self.seen - self.span in self.places:
            self.kept[self.seen] = picture
        if self.seen in self.close_up:
            self.close.append(frame_statistics(frame))
        if self.seen % max(1, len(self) // SAMPLED) == 0:
            self.colours.append(tiny_colours(frame))
        self.before, self.seen = picture, self.seen + 1

    def signs(self) -> dict[str, float | str]:
        """The signs by name. A clip of one or two frames has those of an image."""
        signs = {}
        for name in self.close[0]:
            in_frames = [close[name] for close in self.close]
            signs[name] = max(in_frames) if name in WORST else statistics.median(in_frames)
        if self.seen > 2:
            pairs = [(self.kept[i], self.kept[i + self.span]) for i in self.places if i + self.span in self.kept]
            plain, rest = np.sum([unexplained(*pair) for pair in pairs], axis=0)
            signs |= {
                "stopped": 1 - self.last_change / (self.seen - 1),
                "repeated": repeated(np.array(self.steps[1:])),
                "own_change": rest / max(plain, MOVING),
                "cuts": cuts(np.array(self.jumps[1:])),
                "flicker": np.median(self.flashes),
                "unrest": unrest(self.shaken / len(self.flashes), self.moved / len(self.flashes)),
                "drift": drift(np.stack(self.colours)),
                "again": again(np.stack(self.colours)),
            }
        return {name: round(float(sign), 4) for name, sign in signs.items()} | {"look": look(self.kept[self.places[1]])}


def picture_of(frame: np.ndarray) -> np.ndarray:
    """A frame as the estimator of flow sees it, in shades of grey. Of a large one, some rows are enough."""
    step = max(1, min(frame.shape[:2]) // ROWS)
    grey = cv2.cvtColor(frame[::step], cv2.COLOR_RGB2GRAY)
    return halved(cv2.resize(grey, (grey.shape[1] // step, len(grey))) if step > 1 else grey)


def image_statistics(image: np.ndarray) -> dict[str, float | str]:
    """The signs of an image, uint8 (H, W, 3)."""
    noticed = ClipStatistics([image])
    for _ in noticed:
        pass
    return noticed.signs()


def nearby(values: np.ndarray, reach: int) -> tuple[np.ndarray, np.ndarray]:
    """The largest of up to `reach` values before each one, and after it: both (n,)."""
    padded = np.pad(values, reach)
    windows = np.stack([padded[i : i + len(values)] for i in range(2 * reach + 1)])
    return windows[:reach].max(axis=0), windows[reach + 1 :].max(axis=0)


def repeated(steps: np.ndarray) -> float:
    """The share of frames that show the one before again, although the clip moves both before and after them."""
    widest = np.minimum(*nearby(steps, NEAR))
    return float(((steps < REPEATED * widest) & (widest > MOVING)).mean())


def jump(before: np.ndarray, after: np.ndarray) -> float:
    """By how many grey levels tiny pictures differ, whatever their brightness."""
    step = after - before
    return cv2.norm(step - cv2.mean(step)[0], cv2.NORM_L1) / step.size


def cuts(jumps: np.ndarray) -> int:
    """How often another scene follows: a jump among small ones."""
    return int(((jumps > CUT) & (jumps > SPIKE * np.maximum(*nearby(jumps, 2)))).sum())


def flash(before: np.ndarray, now: np.ndarray, after: np.ndarray) -> float:
    """By which share a tiny picture is brighter, or darker, than those before and after, in three quarters of its
    places. Quick motion changes the brightness of some places, too, but not all in one direction."""
    lit = now > LIT
    if not lit.any():
        return 0.0
    logs = [np.log(np.maximum(picture[lit], 1)) for picture in (before, now, after)]
    more, quarter = np.sort(logs[1] - (logs[0] + logs[2]) / 2), lit.sum() // 4
    return max(0.0, float(more[quarter]), -float(more[-1 - quarter]))


def unrest(shaken: np.ndarray, moved: np.ndarray) -> float:
    """How much a picture goes back and forth instead of on, from the mean squares of both (h, w). Quick motion does so
    too, in a part of the picture. A clip that shakes or boils does it everywhere, so its calmest quarter tells."""
    back, on = (cv2.resize(squares, CALM, interpolation=cv2.INTER_AREA) for squares in (shaken, moved))
    return float(np.percentile(back / (on + FAINT), 25))


def tiny_colours(frame: np.ndarray) -> np.ndarray:
    """A frame as a tiny picture in colour, uint8 (rows, columns, 3)."""
    step = max(1, min(frame.shape[:2]) // (8 * TINY[1]))
    return cv2.resize(np.ascontiguousarray(frame[::step, ::step]), TINY, interpolation=cv2.INTER_AREA)


def drift(pictures: np.ndarray) -> float:
    """By how much the colour of the light changes from start to end, as the log2 of one channel against another. Most
    places have to agree, so it does not matter what moves. From tiny pictures (n, rows, columns, 3)."""
    levels, end = np.log2(pictures.astype(np.float32) + DIM), -(-len(pictures) // END)
    return float(np.ptp(np.median(levels[-end:].mean(axis=0) - levels[:end].mean(axis=0), axis=(0, 1))))


def again(pictures: np.ndarray) -> float:
    """How much a clip differs from itself if it is run backward, or started a second time, beside how much it changes:
    0 if it shows the same motion again. 1 if it hardly moves. From tiny pictures (n, rows, columns, 3)."""
    pictures, count = pictures.astype(np.float32), len(pictures)
    later = [float(abs(pictures[i:] - pictures[:-i]).mean()) for i in range(max(1, count // 4), 3 * count // 4 + 1)]
    back = float(abs(pictures - pictures[::-1])[: max(1, count // 3)].mean())
    changes = float(np.mean(later))
    return min(back, *later) / changes if changes > MOVED else 1.0


def unexplained(before: np.ndarray, after: np.ndarray) -> tuple[float, float]:
    """By how many grey levels two pictures differ, and by how many once the camera's move is undone: the affine map by
    which they correlate best (Evangelidis and Psarakis, 2008)."""
    start, end = (cv2.GaussianBlur(picture.astype(np.float32), (0, 0), 1) for picture in (before, after))
    plain, limit = float(abs(end - start).mean()), (cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, ROUNDS, EXACT)
    try:
        _, move = cv2.findTransformECC(start, end, np.eye(2, 3, dtype=np.float32), cv2.MOTION_AFFINE, limit)
    except cv2.error:  # the pictures have too little in common
        return plain, plain
    back = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    undone = cv2.warpAffine(end, move, start.shape[::-1], flags=back, borderValue=np.nan)
    off = abs(undone - start)
    inside = np.isfinite(off)
    return plain, float(off[inside].mean()) if inside.mean() > 0.4 else plain


def look(picture: np.ndarray) -> str:
    """A thumbnail of LOOK x LOOK places as hexadecimal digits, from the darkest to the lightest one; all zeros if there
    is nothing to see."""
    tiny = cv2.resize(picture.astype(np.float32), (LOOK, LOOK), interpolation=cv2.INTER_AREA)
    contrast = float(np.ptp(tiny))
    levels = (tiny - tiny.min()) * (15 / contrast if contrast > BLANK else 0)
    return "".join(f"{level:x}" for level in levels.round().astype(int).ravel())


def thumbnails(looks: Sequence[str]) -> np.ndarray:
    """The thumbnails behind some looks, float32 (n, 64) of mean 0 and length 1; zeros for one that shows nothing."""
    tiny = np.array([[int(digit, 16) for digit in text] for text in looks], np.float32)
    tiny -= tiny.mean(axis=1, keepdims=True)
    return tiny / np.maximum(np.linalg.norm(tiny, axis=1, keepdims=True), 1)
