"""Decides whether a new sample still matches its reference, which came from the same seed.

This is the rule behind `--same-seed`, with which people test a faster kernel, quantised weights or a cache.

    checks = damage_of(differences_of(reference, new))  # differences.py only measures
    [check.words for check in checks if check.fails]    # ["too dark", "blurred"]

Each check divides a difference by its limit. That ratio is its "excess", and it fails above 1. Light and colour are in
grey levels from 0 to 255, and ratios are in "doublings", which is their log2. The "similarity" of two frames is 1 for
the same scene and about 0 for different scenes. The "key frames" are the first, the middle and the last.

Another kernel or precision makes a sample drift: things move a little, and details are drawn differently ("redrawn").
Drift is harmless, and keeps

1. the scene, and where it lies in the frame;
2. the amounts of light, colour and detail in each frame, and on whatever stays in place;
3. in each region, colours and detail that the reference has nearby;
4. the pace and the order of the frames; and it grows gradually.

Whatever breaks one of these four rules fails, whichever bug has caused it. A failure is called damage, unless redrawn
objects explain it.

The limits were tuned on the 62 harmless pairs in reports/pairs. In the comments on them, "drift reaches" gives the
worst value among those pairs. A "cache" there is a speed-up that reuses a network's outputs between steps.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import numpy as np

from ..samples.frame_format import size_in_words
from .alignment import CLOSE, LEFT_RIGHT, Alignment
from .cells import median
from .differences import Differences
from .faults import BLANK, FAULTS, LENGTH, MIRRORED, NOISY, SCENE, SHIFTED, SIZE, SOFT, STATIC, Fault
from .signature import MEAN_COLOUR, STEP, key_frame_indices

CERTAIN = 100.0  # the excess of an all-or-nothing difference, such as another size

# 1. The scene
MAX_REDRAWN = 0.45  # share of the scene; drift reaches 0.2, and other scenes begin at 0.75
#: A network with random weights draws much the same structure for every seed, so MAX_REDRAWN misses its other scenes.
#: A scene therefore also fails if more than SLIGHTLY_REDRAWN of it is redrawn, and it differs from its reference by
#: more than MAX_REARRANGED grey levels. Drift reaches 13 grey levels, and such a network's other seeds begin at 16.
SLIGHTLY_REDRAWN, MAX_REARRANGED = 0.1, 15.0
#: A scene has only moved if warping it back gives more than this similarity. Different scenes can be warped to 0.7.
MIN_ALIGNED = 0.85
MAX_SHIFT = 0.03  # of the short side; 4-bit weights reach 0.02
MAX_BEND = 0.008  # drift reaches 0.006, and visibly melting shapes have 0.015
# The next two only choose the words for a sample that does not show its reference's scene.
BLANK_SPREAD = 6  # it is called blank if its luma spans at most this many grey levels
PURE_NOISE = 2.5  # it is called noise if it has gained more than this many doublings of fine detail
# 2. Whole frames
MAX_LUMA = 7.0  # grey levels; drift reaches 6, and a washed-out picture has 10
MAX_CHROMA = 6.0  # drift reaches 5, and swapped channels have 9 in a nearly grey scene
MAX_SHADING = 9.0  # grey levels; drift reaches 7, and a decoder's tiles that can be counted have 12
MAX_BLOTCHES = 2.0  # drift reaches 1.3
MAX_LOCAL_DETAIL = 0.58  # doublings; drift reaches 0.31
MAX_DETAIL = 0.2  # doublings; mild caches reach 0.16, and visible blur begins at 0.26
MAX_FINE_DETAIL = 0.35  # compression and rounding reach 0.23
MAX_GRID, MAX_LINE = 1.0, 0.45  # JPEG at quality 90 reaches 0.4, and a redrawn straight edge 0.3
#: The more the two samples differ in structure, the more their light, colour, detail and pace may differ by chance. So
#: the limits of rules 2 and 4 are multiplied by 1 + SLACK * (1 - similarity), with 1 - similarity at most MAX_REDRAWN.
SLACK = 1.5
# 3. Regions
MAX_REGION_TONE, MAX_REGION_DETAIL = 1.4, 1.1  # drift reaches 1.0 and 0.65, and a black tile has a tone of 1.7
#: The wider limit for a region that differs in less than half of a clip (`_region_check`). A limb that moves
#: differently reaches an excess of 1.8.
BRIEF_REGION = 2.2
#: That limit is only for a clip whose median frame has drifted by more than this distance from the reference's, in grey
#: levels summed over the channels. The one harmless pair that needs the limit has 11.
MIN_DRIFT = 2.0
# 4. Time. A frame's "step" is its mean difference from the frame before it. Its "distance" is its mean difference from
# the reference's frame.
STEP_FLOOR = 0.15  # grey levels between two frames that compression alone causes
MAX_SLOWING, MAX_SPEEDING = 2.0, 1.1  # doublings of one step; a limb that moves differently reaches 1.5 and 0.6
MAX_SPEED = 0.7  # doublings of the median step; caches reach 0.3, and half the speed is 1
MAX_FLASH = 3.0  # grey levels by which a channel's mean jumps; drift reaches 1.2
MAX_SUDDEN, DISTANCE_FLOOR = 0.9, 2.0  # doublings of the distance in one step; drift reaches 0.35
#: Each new frame should resemble the reference's frame at the same time. It is misplaced if a frame at another time is
#: closer by this factor. The check fails if a quarter of the frames are misplaced. Drift reaches 1.05.
MAX_MISPLACED = 1.6

#: The faults that redrawn objects can bring about, each with the largest excess that they explain. In the tuning pairs,
#: redrawn objects reach 1.7, or 2.2 if a wall was redrawn lighter. Black tiles, which are damage, begin at 1.9.
REDRAWING_REACHES = {SHIFTED: 1.8, "warp": 1.8, "region": 1.8, "shading": 1.8, "brightness": 2.5, "contrast": 1.8}


@dataclass(frozen=True)
class Damage:
    """The outcome of one check of a sample. It only means damage if it `fails`.

    fault        what is wrong if the check fails, as a row of faults.py
    words        how to say that to the user, such as "too dark"
    excess       the difference divided by its limit
    frames       the frames above the limit, counted from 0; empty for a check of the whole sample
    worst_frame  the frame with the largest excess; None for a check of the whole sample
    place        for the check of regions, the middle of the worst region, as shares of the width and the height
    """

    fault: Fault
    words: str
    excess: float
    frames: Sequence[int] = ()
    worst_frame: int | None = None
    place: tuple[float, float] | None = None

    @property
    def cause(self) -> str:
        return self.fault.cause

    @property
    def fails(self) -> bool:
        return self.excess > 1


@dataclass(frozen=True)
class _Check:
    """A difference divided by its limit, before the tolerance is applied. The fields are those of `Damage`.

    `fault` is a name in FAULTS. `excess` is either one value for the whole sample, or an array with a value for each of
    the `frames`.
    """

    fault: str
    words: str
    excess: np.ndarray | float
    frames: Sequence[int] = ()
    place: tuple[float, float] | None = None


def damage_of(differences: Differences, tolerance: float = 1.0) -> list[Damage]:
    """Return the outcome of every check, whether it fails or not. `tolerance` multiplies all limits.

    The failures come first, beginning with the one that best explains the others.
    """
    similarity = float(median([alignment.similarity for alignment in differences.alignments]))
    slack = 1 + SLACK * min(1 - similarity, MAX_REDRAWN)
    outcomes = []
    for check in _format_checks(differences):
        outcomes.append(_outcome(check, 1.0))
    for check in *_scene_checks(differences), *_geometry_checks(differences), _region_check(differences, tolerance):
        outcomes.append(_outcome(check, tolerance))
    for check in *_whole_frame_checks(differences), *_in_place_checks(differences), *_time_checks(differences):
        outcomes.append(_outcome(check, tolerance * slack))
    return sorted(outcomes, key=lambda damage: (not damage.fails, rank_of(damage), -damage.excess))


def rank_of(damage: Damage) -> int:
    """Return the rank by which failures are sorted; the lowest is named first.

    A fault that brings about others comes first. FAULTS fixes most ranks, and this function fills in the middle:

        0 to 2  the format, the scene, and its geometry
        3       any other fault that names its frames, and so tells the user more
        4       any other fault
        5       order, jumps and speed
    """
    if damage.fault.rank is not None:
        return damage.fault.rank
    return 3 if damage.frames else 4


def redrawn(alignments: Sequence[Alignment]) -> float:
    """Return how much of the scene was redrawn, from 0 to about 1. A scene that has only moved is not redrawn."""
    similarities = []
    for alignment in alignments:
        # `aligned` is the similarity once the new frame is warped or flipped back.
        has_only_moved = alignment.aligned > MIN_ALIGNED or alignment.flip
        similarities.append(alignment.aligned if has_only_moved else alignment.similarity)
    return max(0.0, 1 - float(median(similarities)))


def is_clean_redraw(differences: Differences, failed: Sequence[Damage], tolerance: float) -> bool:
    """Return whether redrawn objects explain all checks that have `failed` at this `tolerance`.

    The pair fails either way. The answer only decides whether it is called redrawn or damaged.
    """
    similarity = median([alignment.similarity for alignment in differences.alignments])
    if not failed or similarity > CLOSE:  # with nearly the same structure, nothing was redrawn
        return False
    faults = {damage.fault.name for damage in failed}
    # Redrawn objects show as a warp or as a differing region, and may bring a shift or uneven shading with them.
    # Without such objects, a shift means that the whole frame has moved, and shading means that it has tiles.
    has_redrawn_objects = bool(faults & {"warp", "region"})
    if faults & {SHIFTED, "shading"} and not has_redrawn_objects:
        return False
    is_stain = faults == {"region"} and 1 - similarity < SLIGHTLY_REDRAWN  # on a picture that is otherwise kept
    if is_stain:
        return False
    # Each excess was divided by the tolerance. Undo that, since REDRAWING_REACHES is for a tolerance of 1.
    return all(damage.excess * tolerance <= REDRAWING_REACHES.get(damage.fault.name, 0) for damage in failed)


def _outcome(check: _Check, tolerance: float) -> Damage:
    """Return the outcome of a check whose limit is multiplied by `tolerance`. Its worst frame decides."""
    fault = FAULTS[check.fault]
    excess = check.excess / tolerance
    if not isinstance(excess, np.ndarray):
        return Damage(fault, check.words, max(0.0, float(excess)), place=check.place)
    worst = int(excess.argmax())
    largest = max(0.0, float(excess[worst]))
    failing_frames = []
    if largest > 1:
        failing_frames = [check.frames[i] for i in np.flatnonzero(excess > 1).tolist()]
    return Damage(fault, check.words, largest, failing_frames, check.frames[worst], check.place)


def _format_checks(differences: Differences) -> Iterator[_Check]:
    """Yield a failure for another size, another frame rate and another length."""
    if differences.sizes and differences.sizes[0] != differences.sizes[1]:
        before, after = map(size_in_words, differences.sizes)
        yield _Check(SIZE, f"another size, {after} instead of {before}", CERTAIN)
    if differences.rates:
        expected_rate, rate = differences.rates
        yield _Check(LENGTH, f"another frame rate, {rate:.5g} instead of {expected_rate:.5g}", CERTAIN)
    expected_length, length = map(len, differences.timelines)
    if length != expected_length:
        noun = "frame" if length == 1 else "frames"
        yield _Check(LENGTH, f"another length, {length} {noun} instead of {expected_length}", CERTAIN)


def _scene_checks(differences: Differences) -> Iterator[_Check]:
    """Check that the sample shows the same scene (rule 1)."""
    redrawn_share = redrawn(differences.alignments)
    fault, words = _name_of_other_scene(differences)
    yield _Check(fault, words, _scene_excess(redrawn_share))

    # STATIC means that the whole sample is noise. Any other clip may still turn into noise, for example at its end, so
    # check each noisy key frame by itself.
    if fault != STATIC:
        key_frames = key_frame_indices(differences.length)
        for frame in differences.noisy:
            alignment = differences.alignments[key_frames.index(frame)]
            excess = _scene_excess(redrawn([alignment]))
            yield _Check(NOISY, "nothing but noise", np.array([excess]), [frame])

    # The second test for another scene (see SLIGHTLY_REDRAWN). A flipped picture is left to `_geometry_checks`.
    is_flipped = any(alignment.flip for alignment in differences.alignments)
    if not is_flipped:
        redrawn_excess = redrawn_share / SLIGHTLY_REDRAWN
        rearranged_excess = differences.rearranged / MAX_REARRANGED
        yield _Check(fault, words, min(redrawn_excess, rearranged_excess))  # fails only if both are above 1


def _name_of_other_scene(differences: Differences) -> tuple[str, str]:
    """Return the fault and the words to report if the new sample turns out not to show the reference's scene."""
    if differences.spread <= BLANK_SPREAD:
        return BLANK, "a blank picture"
    is_mostly_noise = 2 * len(differences.noisy) > len(differences.alignments)
    if median(differences.by_frame["fine_detail"]) > PURE_NOISE or is_mostly_noise:
        return STATIC, "nothing but noise"
    return SCENE, "another scene"


def _geometry_checks(differences: Differences) -> Iterator[_Check]:
    """Check that the scene is not flipped, shifted or warped (rule 1)."""
    for alignment in differences.alignments:
        if alignment.flip:
            fault = MIRRORED if alignment.flip == LEFT_RIGHT else "upside_down"
            yield _Check(fault, f"the picture is {alignment.flip}", CERTAIN)

    first_frame = differences.alignments[0]
    # Only the first frame is checked for a shift, because in later frames the camera may have drifted.
    if first_frame.aligned > MIN_ALIGNED:
        yield _Check(SHIFTED, "the picture is shifted, zoomed or stretched", first_frame.shift / MAX_SHIFT)
    bends = [alignment.bend for alignment in differences.alignments if alignment.aligned > MIN_ALIGNED]
    if bends:
        yield _Check("warp", "shapes are warped", max(bends) / MAX_BEND)


def _scene_excess(share: float) -> float:
    """Return the excess of a scene of which this share was redrawn.

    An unrelated scene must fail even at a high tolerance. The plain quotient would not ensure that: a share of 0.9 is
    only twice the limit of 0.45. So both are turned into odds, share / (1 - share), which gives 9 / 0.82 = 11.
    """
    odds = share / max(1 - share, 1 / CERTAIN)
    return odds * (1 - MAX_REDRAWN) / MAX_REDRAWN


def _whole_frame_checks(differences: Differences) -> Iterator[_Check]:
    """Check that each frame keeps its amounts of light, colour and detail, and gains no grid or line (rule 2)."""
    values, frames = differences.by_frame, differences.frames
    worst = values["luma"].argmax()
    fault, words = _name_of_luma_change(values["brightness"][worst], values["contrast"][worst])
    yield _Check(fault, words, values["luma"] / MAX_LUMA, frames)
    yield _Check("colour", "wrong colours", values["chroma"] / MAX_CHROMA, frames)

    # A loss of detail is blur, and a gain is noise.
    for fault, words, sign in (SOFT, "blurred", -1), (NOISY, "added noise or texture", 1):
        yield _Check(fault, words, sign * values["detail"] / MAX_DETAIL, frames)
        # A codec's key frames have more fine detail, so no frame counts for more than the clip's median.
        fine_excess = sign * values["fine_detail"] / MAX_FINE_DETAIL
        yield _Check(fault, words, np.minimum(fine_excess, median(fine_excess)), frames)

    if differences.patterns:
        yield _Check("blocky", "a grid of blocks", differences.patterns["grid"] / MAX_GRID)
        yield _Check("seamed", "a seam or straight lines", differences.patterns["line"] / MAX_LINE)


def _name_of_luma_change(brightness: float, contrast: float) -> tuple[str, str]:
    """Return the fault and the words for whichever has changed more: a frame's brightness or its contrast."""
    if abs(brightness) > abs(contrast):
        return "brightness", ("too bright" if brightness > 0 else "too dark")
    return "contrast", ("too much contrast" if contrast > 0 else "too little contrast")


def _in_place_checks(differences: Differences) -> Iterator[_Check]:
    """Check that whatever stays in place keeps its light, its colour and its detail (rule 2)."""
    values = differences.in_place
    yield _Check("shading", "uneven brightness, in tiles or patches", values["shading"] / MAX_SHADING)
    yield _Check("colour", "blotches or fringes of colour", values["blotches"] / MAX_BLOTCHES)
    yield _Check(SOFT, "detail is lost in places", values["lost"] / MAX_LOCAL_DETAIL)
    yield _Check(NOISY, "specks or texture in places", values["added"] / MAX_LOCAL_DETAIL)


def _region_check(differences: Differences, tolerance: float) -> _Check:
    """Check that each region has colours and detail that the reference has nearby (rule 3).

    In a clip that drifts, a region may differ briefly without harm, as when a limb moves differently. So if most frames
    pass, the others get a wider limit. With a median excess of 0.5, for example, a frame may reach an excess of
    BRIEF_REGION + 0.5 = 2.7. If most frames are the reference's own, no drift can explain such a region.
    """
    values = differences.by_frame
    excess = np.maximum(values["region_tone"] / MAX_REGION_TONE, values["region_detail"] / MAX_REGION_DETAIL)
    median_excess = median(excess)
    has_only_key_frames = len(differences.frames) < differences.length  # too few to rule out drift
    drifts = has_only_key_frames or median(values["distance"]) > MIN_DRIFT
    if drifts and median_excess <= tolerance:  # most frames pass
        brief_excess = excess / (BRIEF_REGION + median_excess)
        # The first term is at most the median, so it passes. A frame can thus fail only by its `brief_excess`.
        excess = np.maximum(np.minimum(excess, median_excess), brief_excess)
    worst = excess.argmax()
    place = float(values["x"][worst]), float(values["y"][worst])
    return _Check("region", "a region differs", excess, differences.frames, place)


def _time_checks(differences: Differences) -> Iterator[_Check]:
    """Check that a clip keeps the pace and the order of its frames, and departs only gradually (rule 4)."""
    length = differences.length
    if length < 2:
        return
    reference, new = (timeline[:length] for timeline in differences.timelines)
    later_frames = range(1, length)

    # The pace compares the steps in doublings: it is 1 where the new clip's step is twice as large as the reference's.
    pace = np.log2((new[1:, STEP] + STEP_FLOOR) / (reference[1:, STEP] + STEP_FLOOR))
    usual_pace = float(median(pace))
    yield _Check("speed", "more motion or jitter" if usual_pace > 0 else "less motion", abs(usual_pace) / MAX_SPEED)
    yield _Check("freeze", "the motion freezes", -pace / MAX_SLOWING, later_frames)
    yield _Check("jump", "a sudden jump", (pace - max(usual_pace, 0)) / MAX_SPEEDING, later_frames)

    colour_offsets = new[:, MEAN_COLOUR] - reference[:, MEAN_COLOUR]
    flashes = abs(np.diff(colour_offsets, axis=0)).max(axis=1)
    yield _Check("jump", "a flash or flicker", flashes / MAX_FLASH, later_frames)

    if len(differences.frames) == length:  # every frame was compared, and not only the key frames
        growth = np.diff(np.log2(differences.by_frame["distance"] + DISTANCE_FLOOR))
        yield _Check("jump", "a sudden jump", abs(growth) / MAX_SUDDEN, later_frames)
    if differences.misplaced:
        doublings = np.log2(np.quantile(differences.misplaced, 0.75))
        yield _Check("order", "frames come at the wrong time", doublings / np.log2(MAX_MISPLACED))
