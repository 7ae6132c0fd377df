"""Counts the clips of an image-to-video model that do not start from their input image.

The student's first frame is compared with the input image, whose signature the result has stored. If the result lacks
the image, the first frame of the base's clip stands in for it. A clip is excused if the base's clip is black, or does
not start from the image either.
"""

from ...artefacts.faults import SHIFTED, WRONG_START
from ...artefacts.same_sample import Damage
from ...artefacts.signature import Signature
from ...samples.black import is_black
from ..gate_files import Gates
from .damage import DamageFindings, count_damage, damage_above_tolerance, have_same_grid
from .stored_pairs import StoredSignatures

#: Resizing and an autoencoder change the detail of a first frame.
HARMLESS_CAUSES = "blur", "noise"


def check_first_frames(stored: StoredSignatures, gates: Gates) -> DamageFindings:
    """Return the count of the student's wrong first frames, or else why no clip can be checked."""
    damage_by_clip: list[list[Damage]] = []
    can_check_a_clip = False
    for base_row, student_row in stored.results.paired_rows:
        base_clip, student_clip = stored.of_samples(base_row, student_row)
        base_input, student_input = stored.of_input_images(base_row, student_row)
        if student_clip and (student_input or base_clip):
            can_check_a_clip = True
        input_image = base_input or student_input  # both models got the same image, but a result may lack it
        is_excused = is_black(base_row) or _first_frame_damage(input_image, base_clip)
        if is_excused:
            damage_by_clip.append([])
        elif student_input:
            damage_by_clip.append(_first_frame_damage(student_input, student_clip))
        else:
            damage_by_clip.append(_damage_against_base_clip(base_clip, student_clip))
    if not can_check_a_clip:
        return stored.report_missing(WRONG_START, gates, "the first frames were not checked")
    main_damages = [damages[0] for damages in damage_by_clip if damages]
    return DamageFindings(count_damage(WRONG_START, damage_by_clip, main_damages, stored.results, gates))


def _first_frame_damage(reference: Signature | None, clip: Signature | None) -> list[Damage]:
    """Return the damage of a clip's first frame against the reference's. It is empty if they cannot be compared."""
    if not (reference and clip and have_same_grid(reference, clip)):
        return []
    return damage_above_tolerance(reference.first_frame, clip.first_frame, HARMLESS_CAUSES)


def _damage_against_base_clip(base_clip: Signature | None, student_clip: Signature | None) -> list[Damage]:
    """Return the damage of the student's first frame against the base's first frame.

    One pipeline may crop the image that another stretches. So a shifted frame only counts if its colours are wrong.
    """
    damages = _first_frame_damage(base_clip, student_clip)
    is_resized = any(damage.fault.name == SHIFTED for damage in damages)
    if is_resized:
        return [damage for damage in damages if damage.cause == "colour"]
    return damages
