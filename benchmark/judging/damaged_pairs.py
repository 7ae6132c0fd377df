"""Counts the student's samples that are damaged versions of their partners.

This only works if both models draw the same scenes, as a quantised model does, or a "cache": a model that reuses
activations to save time.

No sample is opened. The comparison uses the signatures (artefacts/signature.py) that both results have stored.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from pdmd.errors import listed

from ..artefacts.alignment import align, similarity
from ..artefacts.cells import LUMA
from ..artefacts.detectors import STOPS_EARLY, ItemRow
from ..artefacts.faults import DAMAGED, FAULTS, MIRRORED, SCENE
from ..artefacts.same_sample import MAX_REDRAWN, Damage, redrawn
from ..artefacts.signature import Signature
from ..results import signatures
from ..samples.black import is_black
from ..samples.preview import evenly
from ..suites import FIRST_FRAMES
from .align.aligned_results import AlignedResults
from .artefact_counts import ArtefactCount
from .checks import Check, worst
from .framing import shared_parts
from .gate_files import Gates
from .sound_changes import changed_cells, stuck_cells, with_things_in_place, with_tone_of
from .stored_pairs import (
    GROSS_TOLERANCE,
    PairEvidence,
    StoredPairs,
    damage_above_tolerance,
    have_same_grid,
    severity_of,
)
from .wrong_starts import judge_starts

#: The causes of damage that are ignored here, because the gates on motion judge them.
JUDGED_ELSEWHERE = ("speed",)
#: Samples with a shorter side, in pixels, are not compared with their partners. The limits were made for real samples,
#: and in a toy model's sample a redrawn object looks like a damaged region.
MIN_SIDE = 96
#: A few pairs are surveyed first. All pairs are only read if this share of the surveyed pairs shows the same scene.
SURVEYED_PAIRS, MIN_SURVEYED_SHARE = 9, 2 / 9
CLOSE = 0.75  # the median similarity of caches and quantised models exceeds this, and that of trained students does not


def judge_pairs(results: AlignedResults, gates: Gates) -> PairEvidence:
    """Compare the student's samples with their partners and, in the image-to-video suite, with their input images.

    Raises UserError if a file of signatures is damaged.
    """
    student = results.student_samples
    if not student.rows or results.same_files or not results.base.result.has_prompts:
        return PairEvidence()
    is_large = np.median(np.minimum(student.column("height"), student.column("width"))) >= MIN_SIDE
    with (
        signatures.reader(results.base.path.with_name(signatures.FILE), Signature.from_bytes) as read_base,
        signatures.reader(results.student.path.with_name(signatures.FILE), Signature.from_bytes) as read_student,
    ):
        pairs = StoredPairs(results, gates, read_base, read_student)
        evidence = _PartnerComparison(pairs).evidence() if is_large else PairEvidence()
        if results.base.result.suite != FIRST_FRAMES:
            return evidence
        starts = judge_starts(pairs)
    return replace(evidence, checks=starts.checks + evidence.checks, caveats=starts.caveats or evidence.caveats)


@dataclass(frozen=True)
class _PairOutcome:
    student_row: ItemRow
    damages: list[Damage]  # the most telling comes first
    is_only_reframed: bool = False

    @property
    def shows_other_scene(self) -> bool:
        return bool(self.damages) and self.damages[0].fault.name == SCENE


@dataclass(frozen=True)
class _PartnerComparison:
    pairs: StoredPairs

    def evidence(self) -> PairEvidence:
        """Compare the student's samples with their partners.

        Reading all pairs is pointless if the models draw different scenes, so a few pairs are surveyed first. The
        survey also shows how closely the student follows the base.
        """
        surveyed = list(self._usable_signatures(evenly(self.pairs.rows, SURVEYED_PAIRS)))
        if not surveyed:
            # Missing signatures are only worth a caveat if both models draw the same scenes. The samples' thumbnails,
            # which are stored in the column `look`, still show whether they do.
            if self.pairs.results.student_samples.has("look") and not self.pairs.results.show_other_scenes:
                return self.pairs.caveat_on_missing_signatures(DAMAGED, "the check for damaged samples did not run")
            return PairEvidence()

        resemblances = [_resemblance(base, student) for base, student in surveyed]
        is_same_scene_by_pair = []
        for pair, resemblance in zip(surveyed, resemblances, strict=True):
            is_same_scene_by_pair.append(resemblance.is_same_scene or self._shared_parts(*pair) is not None)
        evidence = PairEvidence()
        if np.mean(is_same_scene_by_pair) >= MIN_SURVEYED_SHARE:
            evidence = self._damaged_pairs()
        most_lengths_differ = np.mean([len(base) != len(student) for base, student in surveyed]) > 1 / 2
        if most_lengths_differ:
            return evidence  # for clips of different lengths, only the beginnings could be compared
        if np.median([pair.in_the_middle for pair in resemblances]) > CLOSE:
            return replace(evidence, follows_its_base=True)
        shares_first_frames = np.median([pair.at_the_start for pair in resemblances]) > CLOSE
        return replace(evidence, shares_first_frames=bool(shares_first_frames))

    def _damaged_pairs(self) -> PairEvidence:
        """Count the damaged pairs among all pairs. The evidence is empty if most pairs show different scenes.

        A good cache draws another scene now and then. So a pair with different scenes usually counts as undamaged, and
        is only named in a note.

        But that could let a broken model pass. Of 10 pairs, 4 may be damaged, 2 sound, and 4 so badly damaged that they
        look like other scenes: 4 of 10 is no majority. So if most pairs of the same scene are damaged, the pairs with
        different scenes count as damaged too.
        """
        outcomes = [self._outcome_of(base_row, student_row) for base_row, student_row in self.pairs.rows]
        same_scene_damages = [outcome.damages for outcome in outcomes if not outcome.shows_other_scene]
        most_show_other_scenes = 2 * len(same_scene_damages) < len(outcomes)
        if most_show_other_scenes:
            return PairEvidence()

        damaged_count = sum(1 for damages in same_scene_damages if damages)
        most_are_damaged = 2 * damaged_count > len(same_scene_damages)
        damage_by_pair = []
        for outcome in outcomes:
            is_excused = outcome.shows_other_scene and not most_are_damaged
            damage_by_pair.append([] if is_excused else outcome.damages)
        checks = self.pairs.count_faulty(DAMAGED, damage_by_pair, name_cause_from=same_scene_damages)
        return PairEvidence(checks, _main_cause(same_scene_damages), notes=_notes(outcomes, self.pairs.results.what))

    def _outcome_of(self, base_row: ItemRow, student_row: ItemRow) -> _PairOutcome:
        pair = self._signatures(base_row, student_row)
        if not pair:
            return _PairOutcome(student_row, [])
        allowed = [*JUDGED_ELSEWHERE, *self.pairs.gates.allowed_causes]
        if float(base_row.get("still_lead") or 0) > STOPS_EARLY:
            allowed.append("jump")  # against a base that starts late, any motion at the start looks like a jump
        damages = self._damage_of_pair(*pair, allowed)
        parts = self._shared_parts(*pair) if damages else None
        if not parts:
            return _PairOutcome(student_row, damages)
        damages_of_parts = self._damage_of_pair(*parts, allowed)
        return _PairOutcome(student_row, damages_of_parts, is_only_reframed=not damages_of_parts)

    def _shared_parts(self, base: Signature, student: Signature) -> tuple[Signature, Signature] | None:
        """Return the parts that both samples show, if the student frames the scene differently (framing.py). That is
        no excuse in image-to-video, where the input image fixes the framing."""
        return None if self.pairs.results.base.result.suite == FIRST_FRAMES else shared_parts(base, student)

    def _damage_of_pair(self, base: Signature, student: Signature, allowed: Collection[str]) -> list[Damage]:
        """Return a pair's damage apart from the `allowed` causes, or an empty list if harmless changes explain it.

        Two harmless changes are undone (sound_changes.py), and the pair is judged again after each:

        - Things are in other places. A model's input may fix the background, but not where things go.
        - The tone (brightness, contrast and amount of colour) differs. The report shows the tone separately. This
          change is only undone if the damage is mild.

        If any damage remains, the result is the original damage, from before anything was undone.
        """
        original = damage_above_tolerance(base, student, allowed)
        causes = {damage.cause for damage in original}
        remaining = original
        things_may_have_moved = "region" in causes and SCENE not in causes
        if things_may_have_moved and base.cells.shape == student.cells.shape:
            grid = base.cells.shape[1:]  # the shared part of a reframed pair has a grid of its own
            student = with_things_in_place(base, student, self._stuck_cells.get(grid, np.zeros(grid[:2], bool)))
            remaining = damage_above_tolerance(base, student, allowed)
        if remaining and severity_of(remaining) <= GROSS_TOLERANCE and len(base) == len(student):
            remaining = damage_above_tolerance(base, with_tone_of(base, student), allowed)
        return _mild_if_mirrored(original) if remaining else []

    @cached_property
    def _stuck_cells(self) -> dict[tuple[int, ...], np.ndarray]:
        """For each shape of grid, a mask of the cells in which most pairs differ in every key frame.

        Such a place is a defect, such as a decoder's broken tile, and must not be excused as a thing that has moved.
        """
        changed: dict[tuple[int, ...], list[np.ndarray]] = {}
        for base, student in self._usable_signatures(self.pairs.rows):
            if base.cells.shape == student.cells.shape:
                changed.setdefault(base.cells.shape[1:], []).append(changed_cells(base, student))
        return {shape: stuck_cells(of_pairs) for shape, of_pairs in changed.items()}

    def _signatures(self, base_row: ItemRow, student_row: ItemRow) -> tuple[Signature, Signature] | None:
        """Return the base's and the student's signature of a pair.

        Returns None if either is missing, if their grids differ, or if the base's sample is black.
        """
        base, student = (
            self.pairs.read_base(base_row.get("sha256", "")),
            self.pairs.read_student(student_row.get("sha256", "")),
        )
        if not (base and student and have_same_grid(base, student)) or is_black(base_row):
            return None
        return _without_extra_frame(base, student), _without_extra_frame(student, base)

    def _usable_signatures(self, rows: Iterable[tuple[ItemRow, ItemRow]]) -> Iterator[tuple[Signature, Signature]]:
        for base_row, student_row in rows:
            pair = self._signatures(base_row, student_row)
            if pair:
                yield pair


@dataclass(frozen=True)
class _Resemblance:
    """How similar a pair's first frames and its middle frames are, and whether the pair shows the same scene."""

    at_the_start: float
    in_the_middle: float
    is_same_scene: bool


def _resemblance(base: Signature, student: Signature) -> _Resemblance:
    """Compare the luma of two samples. If their lengths differ, the first frames stand in for the middle frames."""
    middle = len(base.cells) // 2 if len(base) == len(student) else 0
    base_luma, student_luma = base.cells[middle, ..., LUMA], student.cells[middle, ..., LUMA]
    in_the_middle = similarity(base_luma, student_luma)
    # Aligning is slow and never lowers the similarity, so it is only tried for frames that are not similar already.
    is_same_scene = 1 - in_the_middle < MAX_REDRAWN or redrawn([align(base_luma, student_luma)]) < MAX_REDRAWN
    at_the_start = similarity(base.cells[0, ..., LUMA], student.cells[0, ..., LUMA])
    return _Resemblance(at_the_start, in_the_middle, is_same_scene)


def _notes(outcomes: Sequence[_PairOutcome], samples_noun: str) -> tuple[str, ...]:
    other_scene_files = [outcome.student_row["file"] for outcome in outcomes if outcome.shows_other_scene]
    reframed_files = [outcome.student_row["file"] for outcome in outcomes if outcome.is_only_reframed]
    notes = []
    if other_scene_files:
        files = listed(other_scene_files)
        notes.append(f"unlike the other {samples_noun}, these do not show the base's scene: {files}")
    if reframed_files:
        how_many = f"{len(reframed_files)} of {len(outcomes)} {samples_noun}"
        notes.append(
            f"{how_many} show the base's scene in another framing (shifted or zoomed): {listed(reframed_files)}"
        )
    return tuple(notes)


def _main_cause(damage_by_sample: Sequence[Sequence[Damage]]) -> str:
    """Return the most telling cause that more than half of the damaged samples share, or else an empty string."""
    cause_counts = Counter(damage[0].cause for damage in damage_by_sample if damage)
    for cause, count in cause_counts.items():
        if 2 * count > cause_counts.total():
            return cause
    return ""


def with_repeats_marked(checks: Sequence[Check], main_cause: str) -> list[Check]:
    """Return all checks, with the count of damaged pairs marked as a repeat if the count of an artefact says the same.

    For example, "8 clips are blurred" makes "8 clips are damaged" redundant. `main_cause` is that of the damaged pairs.
    """
    marked = []
    for check in checks:
        if check.name == DAMAGED:
            is_repeat = any(_says_the_same(other, check, main_cause) for other in checks)
            check = replace(check, is_repeat=is_repeat)
        marked.append(check)
    return marked


def _says_the_same(other: Check, damaged: Check, main_cause: str) -> bool:
    """Return whether the `other` check is a notable count of an artefact that explains the `damaged` pairs.

    It must have their `main_cause`, most of their prompts, and a status that is no better.
    """
    artefact, damage = other.evidence, damaged.evidence
    if not (isinstance(artefact, ArtefactCount) and isinstance(damage, ArtefactCount)):
        return False
    if not main_cause or FAULTS[artefact.name].cause != main_cause:
        return False
    prompts = set(damage.prompts)
    has_most_prompts = 2 * len(prompts.intersection(artefact.prompts)) > len(prompts)
    return artefact.notable and has_most_prompts and worst([other.status, damaged.status]) == other.status


def _without_extra_frame(clip: Signature, other: Signature) -> Signature:
    """Return a clip's signature at the length of the `other`, if the clip is exactly one frame longer.

    Their key frames are then at most one frame apart, and can be compared as they are. The timeline loses the frame
    whose removal brings it closest to the other's timeline. Any other clip is returned unchanged.
    """
    if len(clip) != len(other) + 1 or len(clip.cells) != len(other.cells):
        return clip
    timelines = (np.delete(clip.timeline, frame, axis=0) for frame in range(len(clip)))
    return Signature(clip.cells, min(timelines, key=lambda timeline: abs(timeline - other.timeline).sum()))


def _mild_if_mirrored(damages: list[Damage]) -> list[Damage]:
    """Return a pair's damage, reduced to mild damage if the sample is mirrored.

    A mirrored sample differs from its partner nearly everywhere, yet it is still a good picture. It should keep the
    model from passing, but not fail it. So its other damage is dropped, except for wrong colours, which mirroring does
    not explain.
    """
    if not (damages and damages[0].fault.name == MIRRORED):
        return damages
    # An excess of 1 lies just at TOLERANCE, and so counts as mild.
    return [replace(damages[0], excess=1.0), *(damage for damage in damages if damage.cause == "colour")]
