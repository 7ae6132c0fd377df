"""Measures how a new sample differs from its reference, which came from the same seed.

`differences_of` takes the two clips or images. It only measures. same_sample.py then decides which differences are
damage, such as blur or a black tile, and which are the harmless "drift" of another kernel, which moves things a little.

Frames are compared by their "cells" (cells.py): a grid of about 30 along the short side. A cell has its "tone", which
is its mean Y, Cr and Cb, and two amounts of detail. Those are logarithmic, so their changes are in "doublings". The
slower measures look only at the "key frames": the first, the middle and the last.

Two kinds of measure matter most. Those of the whole frame compare histograms, so they see that a picture is darker or
blurred, but not that things have moved. Those of regions look for one spot that differs far more than the rest, such as
a black tile. MEASURES lists both kinds.

A stored result keeps a "signature" of each sample: the cells of its key frames, and a few numbers for every frame. If
the files are gone, `differences_of_signatures` measures what it can in those.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import zip_longest

import cv2
import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from pdmd.media import Frames, Size

from ..samples.preview import evenly
from .alignment import Alignment, align
from .cells import BLUE, CHROMA, DETAIL, DOUBLING, FINE_DETAIL, LUMA, RED, cells_of, median, sorted_cells
from .frame_statistics import grid_strength, longest_line, neighbour_steps, reduced
from .noise import has_become_noise
from .signature import Signature, Timeline, key_frame_indices

REACH = 2  # cells by which drift may move a thing
NEARBY = np.ones((2 * REACH + 1, 2 * REACH + 1), np.uint8)
REGION = 4  # cells on each side of the smallest region that is judged
#: A region's change is divided by the whole frame's change, which may be 0. So a constant, the floor, is added to the
#: divisor. Each floor is in the unit of its channel.
TONE_FLOOR, DETAIL_FLOOR = 10, 9
FINE_STRIDE = 8  # fine detail is measured anew in every eighth frame
ORDER_FRAMES = 16  # the number of new frames that are searched for in the reference
#: What is measured in a pair of frames. The first six measures compare the frames' histograms, by sorting the cells of
#: each channel. So they ignore where things are, and motion does not count.
#:
#:   luma, chroma         the mean absolute change of the sorted values, in grey levels
#:   brightness           the change of the mean luma
#:   contrast             the change of the luma's standard deviation
#:   detail, fine_detail  the mean absolute change of the sorted values, in doublings; made negative if detail is lost
#:
#: The other measures compare each cell with the cell at the same place.
#:
#:   region_tone          how much the worst region's change of tone stands out from the rest of the frame. A change
#:                        that a small move explains does not count
#:   region_detail        the same for detail
#:   x, y                 the middle of the worst region, as shares of the width and the height
#:   distance             the mean difference of the cells' tone, in grey levels, summed over the three channels
MEASURES = "luma chroma brightness contrast detail fine_detail region_tone region_detail x y distance".split()
#: What is measured only in key frames whose content has stayed in place. That is assumed if the two frames have a
#: similarity above UNMOVED, on a scale from about 0 for different scenes to 1 for the same scene.
#:
#:   shading       how unevenly the light has changed, in grey levels
#:   blotches      how unevenly the colour has changed, relative to the light; redrawn things change both
#:   lost, added   the largest loss and the largest gain of fine detail in a region that was not redrawn, in doublings
IN_PLACE = "shading", "blotches", "lost", "added"
UNMOVED = 0.85
REDRAWN_LEVELS = 3  # a cell was redrawn if its luma has changed by this many grey levels against its surroundings


@dataclass(frozen=True)
class Differences:
    """How a new sample differs from its reference. Where a field has two values, the reference's comes first.

    frames      the indices of the frames that were compared: all that both samples have, or only the key frames
    by_frame    for each name in MEASURES, its values in these frames (n,)
    alignments  for each key frame, whether it shows the same scene, and how far that has moved
    in_place    for each name in IN_PLACE, its median over the key frames; a frame that has moved counts as 0
    timelines   for each sample, every frame's mean colour and its difference from the frame before (frames, 4)
    spread      the largest range of the new sample's luma in a key frame, which is near 0 for a blank sample

    The remaining fields keep their defaults if only signatures were compared.

    sizes       the width and height of each sample
    rates       the frame rates, if they differ; the caller fills them in
    patterns    how much more the new middle frame shows a "grid" of blocks, and a straight "line" in luma or in chroma
    noisy       the indices of the key frames that are nothing but noise, where the reference shows a picture
    misplaced   a ratio for each of a few new frames. It is 1 if the frame is most like the reference's frame at the
                same time, and larger if it is more like a frame at another time, as in a clip that runs backward
    rearranged  how much the frames differ because things have changed their place, in grey levels of one channel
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
    """Compare two samples frame by frame, while they are decoded. A new sample of another size is resized."""
    length = min(len(reference), len(new))
    reference_previews, new_previews = _Previews(), _Previews()
    measures = np.empty((length, len(MEASURES)), np.float32)
    key_cells = []  # for each key frame, the reference's cells and the new sample's
    noisy = []  # the indices of the key frames that have become noise
    for index, (before, after) in enumerate(zip_longest(reference, new)):
        if before is not None:
            reference_previews.add(before)
        if after is not None:
            new_previews.add(after)
        if index >= length:  # only the longer sample has this frame
            continue

        sizes = before.shape[1::-1], after.shape[1::-1]  # each is (width, height)
        after = at_size_of(before, after)
        if index % FINE_STRIDE == 0:
            reference_cells, new_cells = cells_of(before), cells_of(after)
        else:  # copy the fine detail from the previous frame, since it is slow to measure
            reference_cells = cells_of(before, earlier=reference_cells)
            new_cells = cells_of(after, earlier=new_cells)
        measures[index] = _measures(reference_cells, new_cells)

        # The slower measurements look at only a few frames.
        if index in key_frame_indices(length):
            key_cells.append((reference_cells, new_cells))
            if has_become_noise(before, after):
                noisy.append(index)
        if index == length // 2:
            patterns = _patterns(before, after)

    timelines = reference_previews.timeline.values(), new_previews.timeline.values()
    differences = _from_cells(range(length), measures, key_cells, timelines)
    values = differences.by_frame
    # `luma` and `chroma` ignore where things are, and `distance` does not. So the remainder comes from things that have
    # changed their place. It is a sum over three channels.
    rearranged = float(median(values["distance"] - values["luma"] - values["chroma"])) / 3
    misplaced = _misplaced(reference_previews.greys, new_previews.greys)
    return replace(differences, sizes=sizes, patterns=patterns, noisy=noisy, misplaced=misplaced, rearranged=rearranged)


def differences_of_signatures(reference: Signature, new: Signature) -> Differences:
    """Compare the signatures of two samples of the same size.

    Clips of different lengths share only their first key frame, so then only that frame is compared.
    """
    if len(reference) != len(new):
        reference, new = reference.first_frame, new.first_frame
    frames = key_frame_indices(len(new))
    pairs = [(reference.cells[i], new.cells[i]) for i in range(len(frames))]
    measures = np.array([_measures(*pair) for pair in pairs], np.float32)
    return _from_cells(frames, measures, pairs, (reference.timeline, new.timeline))


def _from_cells(
    frames: Sequence[int],
    measures: np.ndarray,
    key_cells: Sequence[tuple[np.ndarray, np.ndarray]],
    timelines: tuple[np.ndarray, np.ndarray],
) -> Differences:
    """Return the differences that need no pixels, and so can be measured in signatures too.

    `measures` has a row of MEASURES for each of the `frames`. `key_cells` has the reference's cells and the new
    sample's cells for each key frame.
    """
    alignments = [align(reference[..., LUMA], new[..., LUMA]) for reference, new in key_cells]
    in_place = np.zeros((len(key_cells), len(IN_PLACE)))
    for i, alignment in enumerate(alignments):
        has_stayed_in_place = alignment.similarity > UNMOVED
        if has_stayed_in_place:
            in_place[i] = _in_place(*key_cells[i])
    return Differences(
        frames=frames,
        by_frame=dict(zip(MEASURES, measures.T, strict=True)),
        alignments=alignments,
        in_place={name: float(median(values)) for name, values in zip(IN_PLACE, in_place.T, strict=True)},
        timelines=timelines,
        spread=max(int(np.ptp(new[..., LUMA])) for _, new in key_cells),
    )


class _Previews:
    """The timeline of one sample, and a tiny grey preview of each of its frames."""

    def __init__(self) -> None:
        self.timeline = Timeline()
        self.greys: list[np.ndarray] = []

    def add(self, frame: np.ndarray) -> None:
        preview = self.timeline.add(frame)
        self.greys.append(cv2.cvtColor(preview, cv2.COLOR_RGB2GRAY))


def at_size_of(reference: np.ndarray, frame: np.ndarray) -> np.ndarray:
    """Return a frame at the size of its reference."""
    if frame.shape == reference.shape:
        return frame
    method = cv2.INTER_AREA if frame.size > reference.size else cv2.INTER_CUBIC
    return cv2.resize(frame, reference.shape[1::-1], interpolation=method)


def _measures(reference: np.ndarray, new: np.ndarray) -> list[float]:
    """Return the values of MEASURES for two frames, from their cells."""
    return [*_whole_frame_measures(reference, new), *_local_measures(reference, new)]


def _whole_frame_measures(reference: np.ndarray, new: np.ndarray) -> list[float]:
    """Return luma, chroma, brightness, contrast, detail and fine_detail of MEASURES, from the cells of two frames."""
    before, after = sorted_cells(reference), sorted_cells(new)
    rises = after - before  # (channels, cells)
    cell_count = rises.shape[1]
    mean_rise = rises.sum(axis=1) / cell_count
    mean_change = abs(rises).sum(axis=1) / cell_count
    doublings = np.copysign(mean_change, mean_rise) / DOUBLING  # a cell's detail rises by DOUBLING when it doubles
    contrast = cv2.meanStdDev(after[LUMA])[1].item() - cv2.meanStdDev(before[LUMA])[1].item()
    luma, chroma = mean_change[LUMA], mean_change[CHROMA].sum()
    return [luma, chroma, mean_rise[LUMA], contrast, doublings[DETAIL], doublings[FINE_DETAIL]]


def _local_measures(reference: np.ndarray, new: np.ndarray) -> list[float]:
    """Return region_tone, region_detail, x, y and distance of MEASURES, from the cells of two frames."""
    reference_tone, new_tone = _tone(reference), _tone(new)
    tone_change = cv2.subtract(new_tone, reference_tone, dtype=cv2.CV_32F)
    tone_scores = _region_scores(_unexplained_tone(reference_tone, tone_change), tone_change, TONE_FLOOR)

    reference_detail, new_detail = reference[..., DETAIL].copy(), new[..., DETAIL].copy()
    detail_change = cv2.subtract(new_detail, reference_detail, dtype=cv2.CV_32F)
    detail_scores = _region_scores(_unexplained_detail(reference_detail, new_detail), detail_change, DETAIL_FLOOR)

    rows, columns = tone_scores.shape
    worst_row, worst_column = divmod(int((tone_scores + detail_scores).argmax()), columns)
    distance = cv2.norm(reference_tone, new_tone, cv2.NORM_L1) / tone_scores.size
    return [tone_scores.max(), detail_scores.max(), worst_column / columns, worst_row / rows, distance]


def _tone(cells: np.ndarray) -> np.ndarray:
    """Return a contiguous copy of the cells' Y, Cr and Cb. OpenCV makes that copy faster than numpy does."""
    return cv2.merge([cells[..., LUMA], cells[..., RED], cells[..., BLUE]])


def _region_scores(unexplained: np.ndarray, change: np.ndarray, floor: float) -> np.ndarray:
    """Return how much the region around each cell stands out (rows, columns).

    A score is the region's mean `unexplained` change, divided by the upper quartile of all cells' `change` plus the
    `floor`. So the more the whole frame differs, the more a region may differ.
    """
    in_region = _magnitude(cv2.blur(unexplained, (REGION, REGION), borderType=cv2.BORDER_REFLECT))
    changes = np.sort(_magnitude(change), axis=None)
    upper_quartile = changes[3 * len(changes) // 4]
    return in_region / (upper_quartile + floor)


def _unexplained_tone(reference: np.ndarray, change: np.ndarray) -> np.ndarray:
    """Return the part of each cell's `change` of tone that no small move explains, float32 (rows, columns, 3).

    If a red ball moves a little, a grey cell beside it becomes a mix of grey and red. That is harmless, whereas the
    cell turning green is not. So for each neighbour, this finds the mix of the cell's old colour and the neighbour's
    that comes closest to the new colour. What the best of these mixes leaves of the change is returned.

    All three channels must take the same mix. Otherwise a cell that turns black could be excused with the luma of a
    blue neighbour and the chroma of a grey one.
    """
    # The step from each cell's colour to the colour of each neighbour within REACH
    rows, columns = reference.shape[:2]
    padded = cv2.copyMakeBorder(reference, REACH, REACH, REACH, REACH, cv2.BORDER_REPLICATE)
    planes = np.stack(cv2.split(padded), dtype=np.float32)
    neighbours = sliding_window_view(planes, (rows, columns), axis=(1, 2)).reshape(3, -1, rows * columns)
    centre = neighbours.shape[1] // 2  # this "neighbour" is the cell itself
    to_neighbours = neighbours - neighbours[:, [centre]]  # (3, neighbours, cells)

    # Each neighbour's share in the mix that comes closest to the new colour, as (neighbours, cells)
    changes = np.ascontiguousarray(change.reshape(-1, 3).T)  # (3, cells)
    dot_products = np.einsum("knc,kc->nc", to_neighbours, changes)
    squared_lengths = np.einsum("knc,knc->nc", to_neighbours, to_neighbours)
    shares = np.clip(dot_products / np.maximum(squared_lengths, 1), 0, 1)

    # The best neighbour, by how much its mix reduces the squared change: |change|^2 - |change - share * step|^2
    explained_squares = shares * (2 * dot_products - shares * squared_lengths)
    best = explained_squares.argmax(axis=0)
    cells = np.arange(rows * columns)
    explained = shares[best, cells] * to_neighbours[:, best, cells]
    return change - explained.T.reshape(change.shape)


def _unexplained_detail(reference: np.ndarray, new: np.ndarray) -> np.ndarray:
    """Return how far each cell's detail lies outside the range that the reference has nearby, float32 (rows,
    columns)."""
    lowest_nearby, highest_nearby = cv2.erode(reference, NEARBY), cv2.dilate(reference, NEARBY)
    explained = cv2.min(cv2.max(new, lowest_nearby), highest_nearby)
    return cv2.subtract(new, explained, dtype=cv2.CV_32F)


def _magnitude(change: np.ndarray) -> np.ndarray:
    """Return the size of each cell's change (rows, columns), whether the change has one channel or three."""
    if change.ndim == 2:
        return abs(change)
    return np.sqrt(cv2.transform(change * change, np.ones((1, 3))))


def _in_place(reference: np.ndarray, new: np.ndarray) -> list[float]:
    """Return the values of IN_PLACE, from the cells of two frames."""
    change = new.astype(np.float32) - reference
    light_change = cv2.medianBlur(change[..., LUMA], 5)  # without the edges of things that have moved a little
    shading = abs(light_change - light_change.mean()).mean()

    tone_change = _tone(change)
    uneven = abs(tone_change - cv2.blur(tone_change, (7, 7)))  # each cell's change against that of its surroundings
    # A redrawn thing changes both light and colour, so uneven light excuses uneven colour.
    blotches = median(uneven[..., RED] + uneven[..., BLUE]) / (1 + median(uneven[..., LUMA]) / 2)

    is_not_redrawn = cv2.blur(uneven[..., LUMA], (3, 3)) < REDRAWN_LEVELS
    detail_change = cv2.blur(change[..., FINE_DETAIL] * is_not_redrawn, (6, 6)) / DOUBLING
    lost, added = -detail_change.min(), detail_change.max()
    return [shading, blotches, lost, added]


def _patterns(reference: np.ndarray, new: np.ndarray) -> dict[str, float]:
    """Return how much more a new frame shows a grid of blocks, and a straight line, than its reference does."""
    before = neighbour_steps(cv2.cvtColor(reference, cv2.COLOR_RGB2GRAY))
    after = neighbour_steps(cv2.cvtColor(new, cv2.COLOR_RGB2GRAY))
    in_luma = longest_line(after) - longest_line(before)
    in_chroma = _chroma_lines(new) - _chroma_lines(reference)
    return {
        "grid": grid_strength(after) - max(grid_strength(before), 0),
        "line": max(in_luma, *in_chroma.tolist()),
    }


def _chroma_lines(frame: np.ndarray) -> np.ndarray:
    """Return `longest_line` of a frame's Cr and Cb (2,). The frame is halved first, since codecs store both channels at
    half the size."""
    halved = reduced(frame, max(1, min(frame.shape[:2]) // 2))
    _, *chroma = cv2.split(cv2.cvtColor(halved, cv2.COLOR_RGB2YCrCb))
    return np.array([longest_line(neighbour_steps(plane)) for plane in chroma])


def _misplaced(reference: Sequence[np.ndarray], new: Sequence[np.ndarray]) -> list[float]:
    """Return, for some evenly spaced new frames, how much better they would fit at another time of the reference.

    Both arguments are grey previews of all frames. A ratio is a frame's distance from the reference's frame at the same
    time, divided by its distance from the closest frame of the reference. So it is 1 for a frame in the right place.
    One grey level is added to each distance, for clips that hardly move.
    """
    ratios = []
    for index in evenly(range(min(len(reference), len(new))), ORDER_FRAMES):
        distances = [1 + cv2.norm(new[index], preview, cv2.NORM_L1) / preview.size for preview in reference]
        ratios.append(distances[index] / min(distances))
    return ratios
