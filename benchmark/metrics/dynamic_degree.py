"""Dynamic degree is the share of clips that move. It is one of the four metrics in the paper on Phased DMD.

A clip is thinned to about 8 frames a second, the "kept" frames. Each pair of consecutive kept frames gets a score: the
mean length of the longest 5 % of its flow vectors. The clip is dynamic if about a quarter of its pairs score above a
threshold. This follows VBench (vbench/dynamic_degree.py) to the letter.

RAFT, the network that estimates the flow, also reports motion in blank frames, which have nothing to follow. The metric
counts that motion, as VBench does, but `DynamicDegree` also notes what the verdict would be without it.

`dynamic` is VBench's rule. `DynamicDegree` collects the scores for it while the benchmark estimates a clip's flow. It
leaves further values in the clip's `facts`, which `details` sums up for the result.
"""

import itertools
from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import Any

import numpy as np

from .common.arithmetic import NO_FRAME_RATE, finite, magnitude
from .common.inputs import ClipsByPrompt, ClipView, PairFlow
from .common.spec import STILL, MetricSpec, yes_or_no

KEPT_FPS = 8  # frames a second, to which VBench thins a clip
TOP_SHARE = 0.05  # a pair's score is the mean flow of this share of the pixels, the fastest ones
SUBSAMPLING = 16  # one vector in 16 is enough to tell roughly how long the longest ones are
STILL_PIXELS = 6 / 256  # a pair moves if its score is above this share of the short side
#: The column of items.csv with the clip's value if blank frame pairs count as still.
WITHOUT_BLANK = "dynamic_degree_without_blank"
#: In the metric's details: how many clips are only dynamic because of their blank pairs.
BLANK_CLIPS = "blank_dynamic_clips"


@dataclass(frozen=True)
class Dynamic:
    """VBench's verdict on one clip.

    dynamic      whether the clip counts as moving
    scores       the score of each measured pair of kept frames, in pixels
    threshold    the score above which a pair moves, in pixels
    kept_frames  the number of frames that remain after thinning
    needed       how many pairs have to move in a dynamic clip
    """

    dynamic: bool
    scores: tuple[float, ...]
    threshold: float
    kept_frames: int
    needed: int


def dynamic(scores: Sequence[float], height: int, width: int) -> Dynamic:
    """Return VBench's verdict, from the scores of a clip's pairs of kept frames.

    With n kept frames, at least round(4 n / 16) pairs have to score strictly above 6 min(height, width) / 256. The
    height and width are the clip's own, without padding or upscaling.

    VBench checks the count after each pair. So a clip with two kept frames, which needs 0 pairs, is always dynamic, and
    a clip with one kept frame never is. Raises ValueError for a score that is not finite.
    """
    scores = tuple(finite(float(score), "dynamic degree") for score in scores)
    kept_frames = len(scores) + 1
    threshold, needed = still_threshold(height, width), needed_pairs(kept_frames)
    over = sum(score > threshold for score in scores)
    return Dynamic(bool(scores) and over >= needed, scores, threshold, kept_frames, needed)


def pair_score(padded: np.ndarray) -> float:
    """Return VBench's score of a pair: the mean length of its longest int(0.05 h w) flow vectors.

    `padded` is the flow (h, w, 2) with the estimator's padding, which VBench scores too.

    Raises ValueError for NaN, which VBench lets pass and takes for a static clip.
    """
    lengths = magnitude(padded).ravel()
    count = int(lengths.size * TOP_SHARE)
    if count == 0:
        raise ValueError(f"{lengths.size} pixels are too few: 5 % of them are less than one pixel")
    # Sorting all lengths would be slow. So a subset gives a rough cutoff, and only the lengths above it are sorted.
    sample = np.sort(lengths[::SUBSAMPLING])
    cutoff = sample[-2 * sample.size * count // lengths.size]  # about twice `count` vectors are longer
    candidates = lengths[~(lengths < cutoff)]  # unlike >=, this keeps NaN
    longest = np.sort(candidates if candidates.size >= count else lengths)[-count:]
    return finite(float(longest.mean(dtype=np.float64)), "dynamic degree")


def still_threshold(height: int, width: int) -> float:
    """Return the score, in pixels, that a pair has to exceed to count as moving."""
    return STILL_PIXELS * min(height, width)


def needed_pairs(kept_frames: int) -> int:
    """Return how many pairs have to move in a dynamic clip: a quarter of the kept frames, by VBench's own formula."""
    return round(4 * kept_frames / 16)


def frame_interval(fps: float | Fraction) -> int:
    """Return n such that VBench keeps every n-th frame: max(1, round(fps / 8)).

    Halves are rounded to the even number, so both 12 and 20 frames a second give 2.
    """
    if fps <= 0:
        raise ValueError(f"the frame rate must be positive, not {fps}")
    return max(1, round(float(fps) / KEPT_FPS))


def kept_interval(fps: Fraction | None) -> int:
    """Return the distance between the frames that VBench keeps, or 1 for a clip without a frame rate."""
    return frame_interval(fps) if fps else 1


def quirk(kept_frames: int) -> str | None:
    """Return the note that a report needs about VBench's verdict on a very short clip, or None for a longer clip."""
    if kept_frames == 1:
        return "one frame: never dynamic (VBench's rule)"
    if needed_pairs(kept_frames) == 0:
        return "two frames: always dynamic (VBench's rule)"
    return None


class DynamicDegree:
    """Measures whether one clip is dynamic, from its flow pair by pair.

    `add` gets pairs of two kinds, told apart by their `stride`, the distance between their frames: pairs of adjacent
    frames, and pairs of kept frames. With an `interval` of 1, these are the same.

    scores                the score of each pair of kept frames
    scores_without_blank  the same, but with 0 for each blank pair
    moves_without_blank   whether any pair of adjacent frames has some flow and is not blank
    """

    def __init__(self, clip: ClipView) -> None:
        self.clip = clip
        self.interval = kept_interval(clip.fps)
        self.scores: list[float] = []
        self.scores_without_blank: list[float] = []
        self.moves_without_blank = False

    def add(self, pair: PairFlow) -> None:
        if pair.stride == 1 and not pair.blank and not self.moves_without_blank:
            self.moves_without_blank = bool(pair.flow.any())
        if pair.stride == self.interval:
            score = pair_score(pair.padded)
            self.scores.append(score)
            self.scores_without_blank.append(0.0 if pair.blank else score)

    def verdict(self) -> Dynamic:
        return dynamic(self.scores, self.clip.height, self.clip.width)

    def value(self) -> float:
        """Return 1 for a dynamic clip and 0 for a still clip. Raises ValueError for a clip without a frame rate.

        This also stores the pairs' scores in the clip's facts. If the flow estimator marks blank pairs, it stores the
        verdict without those pairs too.
        """
        clip = self.clip
        # With --dynamic-degree vbench, `clip.reference` runs VBench's own code, which then gives the verdict.
        by_vbench = clip.reference and clip.frames > 1
        verdict = clip.reference.dynamic(clip.path) if by_vbench else self.verdict()
        clip.facts["pair_scores"] = verdict.scores
        if not clip.fps and clip.frames > 1:
            raise ValueError(NO_FRAME_RATE)
        if clip.marks_blank_pairs:
            # A clip of two kept frames is dynamic whatever its score, even if it is blank. So the verdict without blank
            # pairs also requires `moves_without_blank`.
            without_blank = dynamic(self.scores_without_blank, clip.height, clip.width)
            clip.facts[WITHOUT_BLANK] = float(verdict.dynamic and self.moves_without_blank and without_blank.dynamic)
        return float(verdict.dynamic)


def details(prompts: ClipsByPrompt) -> dict[str, Any]:
    """Return the notes for result.json: the intervals between the kept frames, and VBench's quirks on very short clips.

    If some clips are only dynamic because of their blank pairs, the notes also count those clips.
    """
    clips = list(itertools.chain.from_iterable(prompts))
    quirks = {quirk(len(clip.facts["pair_scores"]) + 1) for clip in clips}
    notes: dict[str, Any] = {
        "kept_every": sorted({clip.facts["interval"] for clip in clips}),
        "quirks": sorted(filter(None, quirks)),
    }
    dynamic_clips = [clip for clip in clips if clip.value]
    blank_clips = [clip for clip in dynamic_clips if clip.facts.get(WITHOUT_BLANK) == 0]
    if blank_clips:
        notes |= {"dynamic_clips": len(dynamic_clips), BLANK_CLIPS: len(blank_clips)}
    return notes


SPEC = MetricSpec(
    unit="share of videos",
    direction="higher",
    better="more motion",
    worse="less motion",
    interval=yes_or_no,
    scale="share",
    network="raft",
    of_flow=DynamicDegree,
    details=details,
    diagnosis=STILL,
    secondary=True,
)
