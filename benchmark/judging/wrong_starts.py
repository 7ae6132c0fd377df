"""Counts the clips of an image-to-video student whose first frame does not show the input image."""

from __future__ import annotations

from ..artefacts.faults import SHIFTED, WRONG_START
from ..artefacts.same_sample import Damage
from ..artefacts.signature import Signature
from ..results import signatures
from ..samples.black import is_black
from .stored_pairs import PairEvidence, StoredPairs, damage_above_tolerance, have_same_grid

#: Resizing and an autoencoder change the detail of a first frame.
HARMLESS_AT_THE_START = "blur", "noise"


def judge_starts(pairs: StoredPairs) -> PairEvidence:
    """Count the student's clips that do not start from their input image.

    If the student's result has not stored the image, the first frame of the base's clip stands in for it. A clip is
    excused if the base's clip is black, or does not start from the image either.
    """
    damage_by_clip: list[list[Damage]] = []
    has_reference = False
    for base_row, student_row in pairs.rows:
        base_key, student_key = base_row.get("sha256", ""), student_row.get("sha256", "")
        base_clip, student_clip = pairs.read_base(base_key), pairs.read_student(student_key)
        base_input = pairs.read_base(signatures.INPUT + base_key)
        student_input = pairs.read_student(signatures.INPUT + student_key)
        if student_clip and (student_input or base_clip):
            has_reference = True
        if is_black(base_row) or _first_frame_damage(base_input or student_input, base_clip):
            damage_by_clip.append([])
        elif student_input:
            damage_by_clip.append(_first_frame_damage(student_input, student_clip))
        else:
            damage_by_clip.append(_damage_against_base_clip(base_clip, student_clip))
    if not has_reference:
        return pairs.caveat_on_missing_signatures(WRONG_START, "the first frames were not checked")
    return PairEvidence(pairs.count_faulty(WRONG_START, damage_by_clip, name_cause_from=damage_by_clip))


def _first_frame_damage(reference: Signature | None, clip: Signature | None) -> list[Damage]:
    """Return an empty list if the two cannot be compared."""
    if not (reference and clip and have_same_grid(reference, clip)):
        return []
    return damage_above_tolerance(reference.first_frame, clip.first_frame, HARMLESS_AT_THE_START)


def _damage_against_base_clip(base_clip: Signature | None, student_clip: Signature | None) -> list[Damage]:
    """Count a shifted frame only if its colours are wrong, because one pipeline may crop the image that another
    stretches."""
    damages = _first_frame_damage(base_clip, student_clip)
    is_resized = any(damage.fault.name == SHIFTED for damage in damages)
    if is_resized:
        return [damage for damage in damages if damage.cause == "colour"]
    return damages
