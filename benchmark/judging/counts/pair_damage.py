"""Decides whether one sample of the student is a damaged version of its partner.

Usually a pair has no difference above the tolerance (damage.py), and is sound. A pair that differs gets three excuses.
Each excuse undoes a harmless change in the student's sample, and the pair is sound if no damage remains:

1. Things have moved, such as a ball that lies on the left of the same lawn instead of on the right.
2. The tone differs mildly, such as a little more contrast, or the picture is mildly sharper.
3. The framing differs, such as a zoom by 20 %. The part that both samples show then gets the first two excuses again.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import NamedTuple

import numpy as np

from ...artefacts.alignment import MIN_FLIPPED_SIMILARITY, similarity
from ...artefacts.cells import LUMA
from ...artefacts.detectors import STOPS_EARLY, ItemRow
from ...artefacts.faults import FAULTS, MIRRORED, SCENE
from ...artefacts.same_sample import MAX_MISPLACED, Damage
from ...artefacts.signature import Signature
from ...samples.black import is_black
from .damage import StoredSignatures, damage_above_tolerance, have_same_grid, is_gross
from .framing import shared_parts
from .harmless_changes import StuckCells, with_sharpness_of, with_things_in_place, with_tone_of


class Pair(NamedTuple):
    base: Signature
    student: Signature


class PairKind(Enum):
    SOUND = auto()
    REFRAMED = auto()  # sound, apart from its framing
    DAMAGED = auto()
    OTHER_SCENE = auto()  # either another good picture, or damaged beyond recognition


@dataclass(frozen=True)
class JudgedPair:
    kind: PairKind
    damages: Sequence[Damage] = ()  # the most telling comes first


@dataclass(frozen=True)
class PairJudge:
    """Judges the pairs of one comparison.

    allowed_causes  the causes of damage that the gates allow, such as "blur"
    may_reframe     whether another framing is an excuse
    stuck           the places in which most pairs differ, where a thing that has moved is no excuse
    """

    allowed_causes: Collection[str]
    may_reframe: bool
    stuck: StuckCells

    def judge(self, pair: Pair, base_row: ItemRow) -> JudgedPair:
        ignored = [*self.allowed_causes, "speed"]  # the gates on motion judge the speed
        # The column "still_lead" says for how much of its start a clip stands still.
        base_starts_late = float(base_row.get("still_lead") or 0) > STOPS_EARLY
        if base_starts_late:
            ignored.append("jump")  # against such a base, any motion at the start looks like a jump

        damages = self._unexcused_damage(pair, ignored)
        if runs_backward(pair):
            backward = Damage(FAULTS["order"], "the frames run backward", excess=1.0)
            return JudgedPair(PairKind.DAMAGED, _as_mildly_flipped(backward, damages))
        if not damages:
            return JudgedPair(PairKind.SOUND)
        parts = shared_parts(*pair) if self.may_reframe else None
        if parts:
            damages = self._unexcused_damage(Pair(*parts), ignored)
            if not damages:
                return JudgedPair(PairKind.REFRAMED)

        main_fault = damages[0].fault.name
        if main_fault == SCENE:
            return JudgedPair(PairKind.OTHER_SCENE, damages)
        if main_fault == MIRRORED:
            damages = _as_mildly_flipped(damages[0], damages)
        return JudgedPair(PairKind.DAMAGED, damages)

    def _unexcused_damage(self, pair: Pair, ignored: Collection[str]) -> list[Damage]:
        """Return all of a pair's damage, or an empty list if the first two excuses together explain it."""
        base, student = pair
        damages = remaining = damage_above_tolerance(base, student, ignored)
        causes = {damage.cause for damage in damages}
        if "region" in causes and SCENE not in causes:  # a part of the same scene differs, so a thing may have moved
            student = with_things_in_place(base, student, self.stuck)
            remaining = damage_above_tolerance(base, student, ignored)
        if remaining and not is_gross(remaining) and len(base) == len(student):  # the tone only excuses mild damage
            student = with_tone_of(base, student)
            remaining = damage_above_tolerance(base, student, ignored)
            if any(damage.cause == "noise" for damage in remaining):  # any gain of detail is called noise
                remaining = damage_above_tolerance(base, with_sharpness_of(base, student), ignored)
        return damages if remaining else []


def runs_backward(pair: Pair) -> bool:
    """Return whether the student's clip begins with the base's last frame, and ends with the base's first frame.

    Both frames must fit much better there than at their own time, which rules out a still clip and a loop.
    """
    base, student = (signature.cells[..., LUMA] for signature in pair)
    for end, other_end in (0, -1), (-1, 0):
        # One grey level is added to each distance, for clips that hardly move.
        in_order, backward = 1 + abs(base[[end, other_end]].astype(np.float32) - student[end]).mean(axis=(1, 2))
        if in_order <= MAX_MISPLACED * backward or similarity(base[other_end], student[end]) <= MIN_FLIPPED_SIMILARITY:
            return False
    return True


def _as_mildly_flipped(flip: Damage, damages: Sequence[Damage]) -> list[Damage]:
    """Return the damage of a sample that is mirrored or runs backward: only that `flip`, and any wrong colours.

    Such a sample differs from its partner nearly everywhere, yet it is a good picture. It should keep the model from
    passing, but not fail it.
    """
    mild_flip = replace(flip, excess=1.0)  # just at the tolerance, and so mild
    return [mild_flip, *(damage for damage in damages if damage.cause == "colour")]


# Reading the pairs


def comparable_pairs(stored: StoredSignatures, rows: Iterable[tuple[ItemRow, ItemRow]]) -> Iterator[Pair]:
    for base_row, student_row in rows:
        if pair := comparable_pair(stored, base_row, student_row):
            yield pair


def comparable_pair(stored: StoredSignatures, base_row: ItemRow, student_row: ItemRow) -> Pair | None:
    """Return a pair's signatures, or None if either is missing, if their grids differ, or if the base is black."""
    base, student = stored.of_samples(base_row, student_row)
    if not (base and student and have_same_grid(base, student)) or is_black(base_row):
        return None
    return Pair(_without_extra_frame(base, student), _without_extra_frame(student, base))


def _without_extra_frame(clip: Signature, other: Signature) -> Signature:
    """Return a clip's signature without one frame, if the clip is exactly one frame longer than the `other`.

    Tools that convert clips often lose a frame. The key frames are then close enough, and the timeline loses the frame
    whose removal brings it closest to the other's timeline.
    """
    if len(clip) != len(other) + 1 or len(clip.cells) != len(other.cells):
        return clip
    timelines = (np.delete(clip.timeline, frame, axis=0) for frame in range(len(clip)))
    return Signature(clip.cells, min(timelines, key=lambda timeline: abs(timeline - other.timeline).sum()))
