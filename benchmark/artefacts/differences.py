"""How a sample differs from its reference, frame by frame. same_sample.py says which differences are damage."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import zip_longest

import cv2
import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from pdmd.media import Frames, Size

from ..samples.preview import evenly
from . import frame_statistics
from .alignment import Alignment, align
from .cells import BLUE, CHROMA, DETAIL, DOUBLING, FINE_DETAIL, LUMA, RED, cells_of, median, sorted_cells
from .noise import has_become_noise
from .signature import Signature, Timeline, key_frame_indices

REACH = 2  # cells by which drift may move a thing
NEARBY = np.ones((2 * REACH + 1, 2 * REACH + 1), np.uint8)
REGION = 4  # cells on each side of the smallest region that is judged
#: What a region is compared with if the rest of the frame does not differ at all, in the unit of each channel.
TONE_FLOOR, DETAIL_FLOOR = 10, 9
FINE_STRIDE = 8  # fine detail is measured anew in every eighth frame
ORDER_FRAMES = 16  # the number of new frames that are searched for in the reference
#: What is measured in a pair of frames. The first six compare the cells' sorted values, so motion does not count.
#:
#:   luma, chroma         how far they have changed, in grey levels
#:   brightness           the change of the mean luma, and `contrast` that of its standard deviation
#:   detail, fine_detail  how far they have changed, in doublings; negative if detail is lost
#:   region_tone          the worst region that nothing nearby explains, relative to how the whole frame differs
#:   region_detail        the same for detail
#:   x, y                 the middle of that region, as shares of the width and the height
#:   distance             the mean difference of the cells' tone, in grey levels
MEASURES = "luma chroma brightness contrast detail fine_detail region_tone region_detail x y distance".split()
#: What is measured cell by cell in key frames whose similarity is above UNMOVED.
#:
#:   shading       how unevenly the light has changed, in grey levels
#:   blotches      how unevenly the colour has changed, relative to the light; redrawn things change both
#:   lost, added   the largest change of fine detail in a region that was not redrawn, in doublings
IN_PLACE, UNMOVED = ("shading", "blotches", "lost", "added"), 0.85
REDRAWN_LEVELS = 3  # of luma, by which a redrawn cell has changed against its surroundings


@dataclass(frozen=True)
class Differences:
    """The differences of a pair. Where a field has two values, the reference's comes first.

    frames      the frames that were compared: all that both samples have, or only the key frames
    by_frame    each of MEASURES in these frames (n,)
    alignments  those of the key frames
    in_place    the medians of IN_PLACE over the key frames; a frame that has moved counts as 0
    timelines   as in a Signature, with all frames of each sample
    spread      the range of the new sample's luma in its key frames
    rates       the frame rates, if they differ
    patterns    by how much `grid` and `line` of frame_statistics.py have risen; a line may be one of colour alone
    noisy       the key frames that show nothing but noise, where the reference shows a picture
    misplaced   for some frames, how many times as close they are to another frame of the reference as to their own
    rearranged  the median `distance` that no change of light or colour explains, in grey levels of one channel

    Signatures give none of the last six.
    """

    frames: Sequence[int]
    by_frame: Mapping[str, np.ndarray]
    alignments: Sequence[Alignment]
    in_place: Mapping[str, float]
    timelines: tuple[np.ndarray, np.ndarray]
    spread: int
    sizes: tuple[Size, Size] | None = None
    rates: tuple[float, float] | None = None
    patterns: Mapping[str, float] = field(default_factory=dict)
    noisy: Sequence[int] = ()
    misplaced: Sequence[float] = ()
    rearranged: float = 0.0

    @property
    def length(self) -> int:
        """How many frames both samples have."""
        return min(map(len, self.timelines))


def differences_of(reference: Frames, new: Frames) -> Differences:
    """Compare every frame of two samples while they are decoded. A new sample of another size is resized."""
    length, timelines = min(len(reference), len(new)), (Timeline(), Timeline())
    measures = np.empty((length, len(MEASURES)), np.float32)
    previews: tuple[list[np.ndarray], list[np.ndarray]] = [], []
    key_cells, noisy = [], []
    for index, (before, after) in enumerate(zip_longest(reference, new)):
        for side, frame in enumerate((before, after)):
            if frame is not None:
                previews[side].append(cv2.cvtColor(timelines[side].add(frame), cv2.COLOR_RGB2GRAY))
        if index >= length:
            continue
        sizes = before.shape[1::-1], after.shape[1::-1]
        after = at_size_of(before, after)
        if index % FINE_STRIDE == 0:
            reference_cells, new_cells = cells_of(before), cells_of(after)
        else:
            reference_cells, new_cells = cells_of(before, reference_cells), cells_of(after, new_cells)
        measures[index] = _measures(reference_cells, new_cells)
        if index in key_frame_indices(length):
            key_cells.append((reference_cells, new_cells))
            if has_become_noise(before, after):
                noisy.append(index)
        if index == length // 2:
            patterns = _patterns(before, after)
    differences = _differences(range(length), measures, key_cells, (timelines[0].values(), timelines[1].values()))
    values = differences.by_frame
    rearranged = float(median(values["distance"] - values["luma"] - values["chroma"])) / 3
    misplaced = _misplaced(*previews)
    return replace(differences, sizes=sizes, patterns=patterns, noisy=noisy, misplaced=misplaced, rearranged=rearranged)


def differences_of_signatures(reference: Signature, new: Signature) -> Differences:
    """Compare what two results have kept of samples of one size. Clips of different lengths share only their first key
    frame, so nothing else is compared."""
    if len(reference) != len(new):
        reference, new = reference.first_frame, new.first_frame
    frames = key_frame_indices(len(new))
    pairs = [(reference.cells[i], new.cells[i]) for i in range(len(frames))]
    measures = np.array([_measures(*pair) for pair in pairs], np.float32)
    return _differences(frames, measures, pairs, (reference.timeline, new.timeline))


def _differences(
    frames: Sequence[int],
    measures: np.ndarray,
    key_cells: Sequence[tuple[np.ndarray, np.ndarray]],
    timelines: tuple[np.ndarray, np.ndarray],
) -> Differences:
    lumas = [(reference[..., LUMA], new[..., LUMA]) for reference, new in key_cells]
    alignments, in_place = [align(*pair) for pair in lumas], np.zeros((len(lumas), len(IN_PLACE)))
    for i, alignment in enumerate(alignments):
        if alignment.similarity > UNMOVED:
            in_place[i] = _in_place(*key_cells[i])
    return Differences(
        frames=frames,
        by_frame=dict(zip(MEASURES, measures.T, strict=True)),
        alignments=alignments,
        in_place={name: float(median(values)) for name, values in zip(IN_PLACE, in_place.T, strict=True)},
        timelines=timelines,
        spread=max(int(np.ptp(new)) for _, new in lumas),
    )


def at_size_of(reference: np.ndarray, frame: np.ndarray) -> np.ndarray:
    """A frame, resized to the size of its reference if it has another."""
    if frame.shape == reference.shape:
        return frame
    method = cv2.INTER_AREA if frame.size > reference.size else cv2.INTER_CUBIC
    return cv2.resize(frame, reference.shape[1::-1], interpolation=method)


def _measures(reference: np.ndarray, new: np.ndarray) -> list[float]:
    """The MEASURES of two frames, from their cells."""
    before, after = sorted_cells(reference), sorted_cells(new)
    rises = after - before
    change, size = rises.sum(axis=1) / len(rises.T), abs(rises).sum(axis=1) / len(rises.T)
    doublings = np.copysign(size, change) / DOUBLING
    contrast = cv2.meanStdDev(after[LUMA])[1].item() - cv2.meanStdDev(before[LUMA])[1].item()
    of_frame = size[LUMA], size[CHROMA].sum(), change[LUMA], contrast, doublings[DETAIL], doublings[FINE_DETAIL]

    tones = _tone(reference), _tone(new)
    tone_change = cv2.subtract(tones[1], tones[0], dtype=cv2.CV_32F)
    by_tone = _by_region(_unexplained_tone(tones[0], tone_change), tone_change, TONE_FLOOR)
    details = reference[..., DETAIL].copy(), new[..., DETAIL].copy()
    detail_change = cv2.subtract(details[1], details[0], dtype=cv2.CV_32F)
    by_detail = _by_region(_unexplained_detail(*details), detail_change, DETAIL_FLOOR)
    row, column = divmod(int((by_tone + by_detail).argmax()), by_tone.shape[1])
    of_region = by_tone.max(), by_detail.max(), column / by_tone.shape[1], row / by_tone.shape[0]
    return [*of_frame, *of_region, cv2.norm(*tones, cv2.NORM_L1) / by_tone.size]


def _tone(cells: np.ndarray) -> np.ndarray:
    """A contiguous copy of the cells' tone, which OpenCV makes faster than numpy."""
    return cv2.merge([cells[..., LUMA], cells[..., RED], cells[..., BLUE]])


def _by_region(unexplained: np.ndarray, change: np.ndarray, floor: float) -> np.ndarray:
    """For the region around each cell (rows, columns): the `unexplained` part of its `change`, relative to the upper
    quartile of all cells' changes."""
    excess = _length(cv2.blur(unexplained, (REGION, REGION), borderType=cv2.BORDER_REFLECT))
    changes = np.sort(_length(change), axis=None)
    return excess / (changes[3 * len(changes) // 4] + floor)


def _unexplained_tone(reference: np.ndarray, change: np.ndarray) -> np.ndarray:
    """The part of each cell's `change` that no move explains, float32 (rows, columns, 3).

    A move mixes a cell's colour with one of the colours nearby. The channels are judged together, or black would pass
    for the luma of a blue neighbour with the chroma of a grey one.
    """
    rows, columns = reference.shape[:2]
    padded = cv2.copyMakeBorder(reference, REACH, REACH, REACH, REACH, cv2.BORDER_REPLICATE)
    planes = np.stack(cv2.split(padded), dtype=np.float32)
    neighbours = sliding_window_view(planes, (rows, columns), axis=(1, 2)).reshape(3, -1, rows * columns)
    towards = neighbours - neighbours[:, [neighbours.shape[1] // 2]]  # (3, neighbours, cells)
    changes = np.ascontiguousarray(change.reshape(-1, 3).T)  # (3, cells)

    along, squares = np.einsum("knc,kc->nc", towards, changes), np.einsum("knc,knc->nc", towards, towards)
    shares = np.clip(along / np.maximum(squares, 1), 0, 1)  # of each neighbour, in the nearest mix with it
    explained_squares = shares * (2 * along - shares * squares)
    best, cells = explained_squares.argmax(axis=0), np.arange(rows * columns)
    explained = shares[best, cells] * towards[:, best, cells]
    return change - explained.T.reshape(change.shape)


def _unexplained_detail(reference: np.ndarray, new: np.ndarray) -> np.ndarray:
    """How far each cell's detail lies outside the range that the reference has nearby, float32 (rows, columns)."""
    explained = cv2.min(cv2.max(new, cv2.erode(reference, NEARBY)), cv2.dilate(reference, NEARBY))
    return cv2.subtract(new, explained, dtype=cv2.CV_32F)


def _length(cells: np.ndarray) -> np.ndarray:
    return abs(cells) if cells.ndim == 2 else np.sqrt(cv2.transform(cells * cells, np.ones((1, 3))))


def _in_place(reference: np.ndarray, new: np.ndarray) -> list[float]:
    """The values of IN_PLACE, from the cells of two frames."""
    change = new.astype(np.float32) - reference
    light = cv2.medianBlur(change[..., LUMA], 5)  # without the edges of things that have moved a little
    tone = _tone(change)
    local = abs(tone - cv2.blur(tone, (7, 7)))
    blotches = median(local[..., RED] + local[..., BLUE]) / (1 + median(local[..., LUMA]) / 2)
    is_kept = cv2.blur(local[..., LUMA], (3, 3)) < REDRAWN_LEVELS
    detail = cv2.blur(change[..., FINE_DETAIL] * is_kept, (6, 6)) / DOUBLING
    return [abs(light - light.mean()).mean(), blotches, -detail.min(), detail.max()]


def _patterns(reference: np.ndarray, new: np.ndarray) -> dict[str, float]:
    before = frame_statistics.steps(cv2.cvtColor(reference, cv2.COLOR_RGB2GRAY))
    after = frame_statistics.steps(cv2.cvtColor(new, cv2.COLOR_RGB2GRAY))
    in_luma = frame_statistics.line(after) - frame_statistics.line(before)
    in_chroma = _chroma_lines(new) - _chroma_lines(reference)
    return {
        "grid": frame_statistics.grid(after) - max(frame_statistics.grid(before), 0),
        "line": max(in_luma, *in_chroma.tolist()),
    }


def _chroma_lines(frame: np.ndarray) -> np.ndarray:
    """`line` of a frame's Cr and Cb (2,). They are halved first, since codecs keep them at half the size."""
    halved = frame_statistics.reduced(frame, max(1, min(frame.shape[:2]) // 2))
    _, *chroma = cv2.split(cv2.cvtColor(halved, cv2.COLOR_RGB2YCrCb))
    return np.array([frame_statistics.line(frame_statistics.steps(plane)) for plane in chroma])


def _misplaced(reference: Sequence[np.ndarray], new: Sequence[np.ndarray]) -> list[float]:
    """`Differences.misplaced`, from grey previews. One grey level is added to each distance, for clips that hardly
    move."""
    ratios = []
    for index in evenly(range(min(len(reference), len(new))), ORDER_FRAMES):
        distances = [1 + cv2.norm(new[index], preview, cv2.NORM_L1) / preview.size for preview in reference]
        ratios.append(distances[index] / min(distances))
    return ratios
