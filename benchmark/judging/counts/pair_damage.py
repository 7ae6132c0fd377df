"""Decides whether one sample of the student is a damaged version of its partner.

Usually a pair has no difference above the tolerance (damage.py), and is sound. A pair that differs gets three excuses.
Each excuse undoes a harmless change in the student's sample, and the pair is sound if no damage remains:

1. Things have moved, such as a ball that lies on the left of the same lawn instead of on the right.
2. The tone differs mildly, such as a little more contrast, or the picture is mildly sharper.
3. The framing differs, such as a zoom by 20 %. The part that both samples show then gets the first two excuses again.

A sample that is mirrored, or a clip that runs backward, is a good picture, and so only counts as mildly damaged.

A `Damage` has a `fault`, which is a row of artefacts/faults.py, and a `cause`, which is the family of that fault. For
example, the faults SCENE (another scene) and BLANK (an empty picture) both have the cause "scene".
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

import numpy as np

from ...artefacts.alignment import MIN_FLIPPED_SIMILARITY, similarity
from ...artefacts.cells import LUMA
from ...artefacts.detectors import STOPS_EARLY, ItemRow
from ...artefacts.faults import FAULTS, MIRRORED, SCENE
from ...artefacts.same_sample import MAX_MISPLACED, Damage
from ..align.grain import STRONG_NOISE
from .damage import damage_above_tolerance, is_gross
from .framing import shared_parts
from .harmless_changes import StuckCells, with_sharpness_of, with_things_in_place, with_tone_of
from .stored_pairs import Pair

#: A clip starts late if it first stands still for more than this share of its length. An early stop has the same limit.
STARTS_LATE = STOPS_EARLY
#: A damage's `excess` is its difference divided by the tolerance, so this is the mildest damage that there is.
MILDEST_EXCESS = 1.0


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
        share_before_base_moves = float(base_row.get("still_lead") or 0)
        if share_before_base_moves > STARTS_LATE:
            ignored.append("jump")  # against such a base, any motion at the start looks like a jump
        if float(base_row.get("noise") or 0) > STRONG_NOISE:
            ignored.append("blur")  # its grain would count as detail. The gate on sharpness cancels grain out

        damages = self._unexcused_damage(pair, ignored)
        if runs_backward(pair):
            backward = Damage(FAULTS["order"], "the frames run backward", MILDEST_EXCESS)
            return JudgedPair(PairKind.DAMAGED, _as_mildly_flipped(backward, damages))
        if not damages:
            return JudgedPair(PairKind.SOUND)

        parts = shared_parts(*pair) if self.may_reframe else None  # the third excuse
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
        if "region" in causes and "scene" not in causes:  # a part of the same scene differs, so a thing may have moved
            student = with_things_in_place(base, student, self.stuck)
            remaining = damage_above_tolerance(base, student, ignored)

        has_same_length = len(base) == len(student)
        if remaining and not is_gross(remaining) and has_same_length:  # the tone only excuses mild damage
            student = with_tone_of(base, student)
            remaining = damage_above_tolerance(base, student, ignored)
            if any(damage.cause == "noise" for damage in remaining):  # any gain of detail is called noise
                remaining = damage_above_tolerance(base, with_sharpness_of(base, student), ignored)
        return damages if remaining else []  # the excuses only decide; a report names the damage of the real sample


def runs_backward(pair: Pair) -> bool:
    """Return whether the student's clip begins with the base's last frame, and ends with the base's first frame."""
    base, student = pair.base.cells[..., LUMA], pair.student.cells[..., LUMA]  # (key frames, rows, columns)
    begins_with_the_end = _shows_other_end(student[0], same_end=base[0], other_end=base[-1])
    return begins_with_the_end and _shows_other_end(student[-1], same_end=base[-1], other_end=base[0])


def _shows_other_end(frame: np.ndarray, same_end: np.ndarray, other_end: np.ndarray) -> bool:
    """Return whether the student's `frame` shows the base's frame from the other end of the clip. All three are lumas.

    It must be closer to the other end than to the same end by the factor MAX_MISPLACED (1.6). That rules out a still
    clip and a loop, whose two ends look the same.
    """
    # One grey level is added to each distance, so that their ratio stays near 1 for a clip that hardly moves.
    to_same_end = 1 + abs(same_end.astype(np.float32) - frame).mean()
    to_other_end = 1 + abs(other_end.astype(np.float32) - frame).mean()
    return bool(to_same_end > MAX_MISPLACED * to_other_end and similarity(other_end, frame) > MIN_FLIPPED_SIMILARITY)


def _as_mildly_flipped(flip: Damage, damages: Sequence[Damage]) -> list[Damage]:
    """Return the damage of a sample that is mirrored or runs backward: only that `flip`, and any wrong colours.

    Such a sample differs from its partner nearly everywhere, yet it is a good picture. It should keep the model from
    passing, but not fail it.
    """
    wrong_colours = [damage for damage in damages if damage.cause == "colour"]
    return [replace(flip, excess=MILDEST_EXCESS), *wrong_colours]
