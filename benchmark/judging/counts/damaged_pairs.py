"""Counts the student's samples that are damaged versions of a reference, as in "8 of 10 clips are damaged (blur)".

There are two checks, each with its own reference:

- The sample's partner. This only works if both models draw the same scenes, as a quantised or cached model does.
- In image-to-video, the input image, which the clip's first frame must show.

Both compare stored signatures. artefacts/same_sample.py turns the differences between two signatures into `Damage`s,
each with a cause such as "blur", "colour" or "region". The first check takes these steps:

1. Survey a few pairs, and stop if the two models draw different scenes.
2. Find each pair's damage. A pair is excused if it only differs in framing, in tone, or in where things are.
3. Count the damaged pairs. If most are grossly damaged, the student fails.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from pdmd.errors import listed
from pdmd.io.files import is_pointer

from ...artefacts.alignment import align, similarity
from ...artefacts.cells import LUMA
from ...artefacts.detectors import STOPS_EARLY, ItemRow
from ...artefacts.differences import differences_of_signatures
from ...artefacts.faults import DAMAGED, FAULTS, MIRRORED, SCENE, SHIFTED, WRONG_START
from ...artefacts.same_sample import MAX_REDRAWN, Damage, damage_of, redrawn
from ...artefacts.signature import Signature
from ...results import signatures
from ...samples.black import is_black
from ...samples.preview import evenly
from ...stats import ROUNDING
from ...suites import FIRST_FRAMES
from ..align.aligned_results import AlignedResults, ReadSignature
from ..checks import FAILED, PASSED, UNDECIDED, Caveat, worst
from ..evidence import Check, count_check
from ..gate_files import Gates
from .artefact_counts import count_of
from .count_rules import ALLOWED_RISE, decide_majority
from .harmless_changes import changed_cells, shared_parts, stuck_cells, with_things_in_place, with_tone_of

#: The causes of damage that are ignored here, because the gates on motion judge them.
JUDGED_ELSEWHERE = ("speed",)
#: Samples with a shorter side, in pixels, are not compared with their partners. The limits were made for real samples,
#: and in a toy model's sample a redrawn object looks like a damaged region.
MIN_SIDE = 96
#: A few pairs are surveyed first. All pairs are only read if this share of the surveyed pairs shows the same scene.
SURVEYED_PAIRS, MIN_SURVEYED_SHARE = 9, 2 / 9
CLOSE = 0.75  # the median similarity of caches and quantised models exceeds this, and that of trained students does not
#: Damage is measured as a multiple of the limits in same_sample.py, which only allow for another GPU kernel. A good
#: cache changes more: its median pair reaches 1.2, whereas swapped colours or a flash reach 4. So there are two levels:
#: - Damage above TOLERANCE is "mild". If most pairs have it, the verdict is undecided.
#: - Damage above GROSS_TOLERANCE is "gross". If most pairs have it, the verdict is failed. If several pairs have
#:   it in the whole frame, and more than ALLOWED_RISE of all, the verdict is undecided.
TOLERANCE, GROSS_TOLERANCE = 1.7, 3.0


def judge_pairs(results: AlignedResults, gates: Gates) -> PairFindings:
    """Compare the student's samples with their partners and, in the image-to-video suite, with their input images.

    Raises UserError if a file of signatures is damaged.
    """
    student = results.student_samples
    if not student.rows or results.same_files or not results.base.result.has_prompts:
        return PairFindings()
    is_large = np.median(np.minimum(student.column("height"), student.column("width"))) >= MIN_SIDE
    with results.signature_readers() as (read_base, read_student):
        pairs = StoredPairs(results, gates, read_base, read_student)
        findings = _PartnerComparison(results, pairs).findings() if is_large else PairFindings()
        if results.base.result.suite != FIRST_FRAMES:
            return findings
        starts = judge_starts(pairs)
    return replace(findings, checks=starts.checks + findings.checks, caveats=starts.caveats or findings.caveats)


@dataclass(frozen=True)
class PairFindings:
    """What the comparison of samples with their references found.

    checks               the counts of damaged pairs and of wrong first frames
    main_cause           the cause that most damaged pairs share, such as "blur"; empty if there is none
    caveats              what could not be checked
    notes                lines on the pairs that show different scenes, and on those that are only framed differently
    follows_its_base     whether the student draws nearly the same frames as the base
    shares_first_frames  whether its clips begin like the base's, but then go their own way
    """

    checks: tuple[Check, ...] = ()
    main_cause: str = ""
    caveats: tuple[Caveat, ...] = ()
    notes: tuple[str, ...] = ()
    follows_its_base: bool = False
    shares_first_frames: bool = False


# Is each sample a damaged version of its partner?


@dataclass(frozen=True)
class _JudgedPair:
    student_row: ItemRow
    damages: list[Damage]  # the most telling comes first
    is_only_reframed: bool = False

    @property
    def shows_other_scene(self) -> bool:
        return bool(self.damages) and self.damages[0].fault.name == SCENE


@dataclass(frozen=True)
class _PartnerComparison:
    results: AlignedResults
    pairs: StoredPairs

    def findings(self) -> PairFindings:
        """Compare the student's samples with their partners.

        Reading all pairs is pointless if the models draw different scenes, so a few pairs are surveyed first. The
        survey also shows how closely the student follows the base.
        """
        surveyed = list(self._usable_signatures(evenly(self.results.paired_rows, SURVEYED_PAIRS)))
        if not surveyed:
            # Missing signatures are only worth a caveat if both models draw the same scenes. The samples' thumbnails,
            # which are stored in the column `look`, still show whether they do.
            if self.results.student_samples.has("look") and not self.results.show_other_scenes:
                return self.pairs.caveat_on_missing_signatures(DAMAGED, "the check for damaged samples did not run")
            return PairFindings()

        # If enough surveyed pairs show the same scene, even in another framing, count the damage in all pairs.
        resemblances = [_resemblance(base, student) for base, student in surveyed]
        is_same_scene_by_pair = []
        for pair, resemblance in zip(surveyed, resemblances, strict=True):
            is_same_scene_by_pair.append(resemblance.is_same_scene or self._shared_parts(*pair) is not None)
        findings = PairFindings()
        if np.mean(is_same_scene_by_pair) >= MIN_SURVEYED_SHARE:
            findings = self._damaged_pairs()

        # Note for the report how closely the student follows the base.
        most_lengths_differ = np.mean([len(base) != len(student) for base, student in surveyed]) > 1 / 2
        if most_lengths_differ:
            return findings  # for clips of different lengths, only the beginnings could be compared
        if np.median([pair.in_the_middle for pair in resemblances]) > CLOSE:
            return replace(findings, follows_its_base=True)
        shares_first_frames = np.median([pair.at_the_start for pair in resemblances]) > CLOSE
        return replace(findings, shares_first_frames=bool(shares_first_frames))

    def _damaged_pairs(self) -> PairFindings:
        """Count the damaged pairs among all pairs. The findings are empty if most pairs show different scenes.

        A good cache draws another scene now and then. So a pair with different scenes usually counts as undamaged, and
        is only named in a note.

        But that could let a broken model pass. Of 10 pairs, 4 may be damaged, 2 sound, and 4 so badly damaged that they
        look like other scenes: 4 of 10 is no majority. So if most pairs of the same scene are damaged, the pairs with
        different scenes count as damaged too.
        """
        judged_pairs = [self._judge_pair(base_row, student_row) for base_row, student_row in self.results.paired_rows]
        same_scene_damages = [pair.damages for pair in judged_pairs if not pair.shows_other_scene]
        most_show_other_scenes = 2 * len(same_scene_damages) < len(judged_pairs)
        if most_show_other_scenes:
            return PairFindings()

        damaged_count = sum(1 for damages in same_scene_damages if damages)
        most_are_damaged = 2 * damaged_count > len(same_scene_damages)
        damage_by_pair = []
        for pair in judged_pairs:
            is_excused = pair.shows_other_scene and not most_are_damaged
            damage_by_pair.append([] if is_excused else pair.damages)
        checks = self.pairs.count_faulty(DAMAGED, damage_by_pair, name_cause_from=same_scene_damages)
        notes = _notes(judged_pairs, self.results.sample_noun)
        return PairFindings(checks, _main_cause(same_scene_damages), notes=notes)

    def _judge_pair(self, base_row: ItemRow, student_row: ItemRow) -> _JudgedPair:
        """Return one pair's damage. A damaged pair that is framed differently is judged again on the shared part."""
        pair = self._signatures(base_row, student_row)
        if not pair:
            return _JudgedPair(student_row, [])
        allowed = [*JUDGED_ELSEWHERE, *self.pairs.gates.allowed_causes]
        base_begins_frozen = float(base_row.get("still_lead") or 0) > STOPS_EARLY
        if base_begins_frozen:
            allowed.append("jump")  # against a base that starts late, any motion at the start looks like a jump
        damages = self._damage_of_pair(*pair, allowed)
        parts = self._shared_parts(*pair) if damages else None
        if not parts:
            return _JudgedPair(student_row, damages)
        damages_of_parts = self._damage_of_pair(*parts, allowed)
        return _JudgedPair(student_row, damages_of_parts, is_only_reframed=not damages_of_parts)

    def _shared_parts(self, base: Signature, student: Signature) -> tuple[Signature, Signature] | None:
        """Return the parts that both samples show, if the student frames the scene differently. That is no excuse
        in image-to-video, where the input image fixes the framing."""
        return None if self.results.base.result.suite == FIRST_FRAMES else shared_parts(base, student)

    def _damage_of_pair(self, base: Signature, student: Signature, allowed: Collection[str]) -> list[Damage]:
        """Return a pair's damage apart from the `allowed` causes, or an empty list if harmless changes explain it.

        Two harmless changes are undone (harmless_changes.py), and the pair is judged again after each:

        - Things are in other places. A model's input may fix the background, but not where things go.
        - The tone differs. The report shows the tone separately. This change is only undone if the damage is mild.

        If any damage remains, the result is the original damage, from before anything was undone.
        """
        original = damage_above_tolerance(base, student, allowed)
        causes = {damage.cause for damage in original}
        remaining = original
        things_may_have_moved = "region" in causes and SCENE not in causes
        if things_may_have_moved and base.cells.shape == student.cells.shape:
            grid = base.cells.shape[1:]  # the shared part of a reframed pair has a grid of its own
            is_stuck = self._stuck_cells.get(grid, np.zeros(grid[:2], bool))
            student = with_things_in_place(base, student, is_stuck)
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
        for base, student in self._usable_signatures(self.results.paired_rows):
            if base.cells.shape == student.cells.shape:
                changed.setdefault(base.cells.shape[1:], []).append(changed_cells(base, student))
        return {shape: stuck_cells(masks) for shape, masks in changed.items()}

    def _signatures(self, base_row: ItemRow, student_row: ItemRow) -> tuple[Signature, Signature] | None:
        """Return the base's and the student's signature of a pair.

        Returns None if either is missing, if their grids differ, or if the base's sample is black.
        """
        base = self.pairs.read_base(base_row.get("sha256", ""))
        student = self.pairs.read_student(student_row.get("sha256", ""))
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


def _notes(judged_pairs: Sequence[_JudgedPair], samples_noun: str) -> tuple[str, ...]:
    other_scenes = [pair.student_row["file"] for pair in judged_pairs if pair.shows_other_scene]
    reframed = [pair.student_row["file"] for pair in judged_pairs if pair.is_only_reframed]
    notes = []
    if other_scenes:
        notes.append(f"unlike the other {samples_noun}, these do not show the base's scene: {listed(other_scenes)}")
    if reframed:
        how_many = f"{len(reframed)} of {len(judged_pairs)} {samples_noun}"
        notes.append(f"{how_many} show the base's scene in another framing (shifted or zoomed): {listed(reframed)}")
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
            check = replace(check, is_repeat=any(_says_the_same(other, check, main_cause) for other in checks))
        marked.append(check)
    return marked


def _says_the_same(other: Check, damaged: Check, main_cause: str) -> bool:
    """Return whether the `other` check is a notable count of an artefact that explains the `damaged` pairs.

    It must have their `main_cause`, most of their prompts, and a status that is no better.
    """
    artefact, damage = other.count, damaged.count
    if not (artefact and damage and main_cause and artefact.fault.cause == main_cause):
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


# Image-to-video: does each clip start from its input image?

#: Resizing and an autoencoder change the detail of a first frame.
HARMLESS_AT_THE_START = "blur", "noise"


def judge_starts(pairs: StoredPairs) -> PairFindings:
    """Count the student's clips that do not start from their input image.

    If the student's result has not stored the image, the first frame of the base's clip stands in for it. A clip is
    excused if the base's clip is black, or does not start from the image either.
    """
    damage_by_clip: list[list[Damage]] = []
    has_reference = False
    for base_row, student_row in pairs.results.paired_rows:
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
    return PairFindings(pairs.count_faulty(WRONG_START, damage_by_clip, name_cause_from=damage_by_clip))


def _first_frame_damage(reference: Signature | None, clip: Signature | None) -> list[Damage]:
    """Return the damage of a clip's first frame against the reference's. It is empty if they cannot be compared."""
    if not (reference and clip and have_same_grid(reference, clip)):
        return []
    return damage_above_tolerance(reference.first_frame, clip.first_frame, HARMLESS_AT_THE_START)


def _damage_against_base_clip(base_clip: Signature | None, student_clip: Signature | None) -> list[Damage]:
    """Return the damage of the student's first frame against the base's first frame.

    One pipeline may crop the image that another stretches. So a shifted frame only counts if its colours are wrong.
    """
    damages = _first_frame_damage(base_clip, student_clip)
    is_resized = any(damage.fault.name == SHIFTED for damage in damages)
    if is_resized:
        return [damage for damage in damages if damage.cause == "colour"]
    return damages


# For both checks: reading the signatures, grading the damage, and counting


@dataclass(frozen=True)
class StoredPairs:
    """The pairs of samples of two results, with a reader for each result's signatures."""

    results: AlignedResults
    gates: Gates
    read_base: ReadSignature
    read_student: ReadSignature

    def count_faulty(
        self, fault_name: str, damage_by_sample: Sequence[Sequence[Damage]], name_cause_from: Sequence[Sequence[Damage]]
    ) -> tuple[Check, ...]:
        """Return one check that counts the samples with any damage as this fault, or no check if there are none.

        The check's text names the most frequent cause in `name_cause_from`. That is a separate argument so that pairs
        with different scenes can be counted without naming the cause. Any heavy damage makes a sample look like another
        scene, so such pairs say nothing about what went wrong.
        """
        if not any(damage_by_sample):
            return ()
        severities = np.array([severity_of(damage) for damage in damage_by_sample])
        wording_counts = Counter(damage[0].words for damage in name_cause_from if damage)
        [(cause_words, sample_count)] = wording_counts.most_common(1)
        explains_most = 2 * sample_count > np.count_nonzero(severities)
        if not explains_most:
            cause_words = f"{cause_words}, among other faults"

        is_gross = severities > GROSS_TOLERANCE
        status = decide_majority(is_gross, self.gates)
        most_may_be_mild = decide_majority(severities > 0, self.gates) != PASSED
        # A sound student may put a thing in another place, so damage to a region only counts in a majority.
        is_whole_frame = np.array([bool(damage) and damage[0].cause != "region" for damage in damage_by_sample])
        is_plain = is_gross & is_whole_frame
        several_are_gross = is_plain.sum() > 1 and is_plain.mean() > ALLOWED_RISE + ROUNDING
        if status != FAILED and (most_may_be_mild or several_are_gross):
            status = UNDECIDED
        is_notable = status != PASSED or is_gross.mean() >= 1 / 4  # the verdict's headline mentions a notable count
        description = f"{FAULTS[fault_name].description} ({cause_words})"
        count = count_of(fault_name, description, severities, self.results, status, is_notable)
        return (count_check(count),)

    def caveat_on_missing_signatures(self, fault_name: str, consequence: str) -> PairFindings:
        """Return findings with only a caveat that says which side lacks its signatures, and with what `consequence`.

        There is no caveat if the gates allow this fault anyway, or if the first pair has both signatures.
        """
        if self.gates.allows(fault_name):
            return PairFindings()
        base_row, student_row = self.results.paired_rows[0]
        for side, saved, read, row in (
            ("base", self.results.base, self.read_base, base_row),
            ("student", self.results.student, self.read_student, student_row),
        ):
            if read(row.get("sha256", "")) is None:
                cause = f"the {side} lacks {signatures.FILE}; measure it again"
                if is_pointer(saved.path.with_name(signatures.FILE)):
                    cause = f"the {side}'s {signatures.FILE} is only a Git LFS pointer; run git lfs pull"
                return PairFindings(caveats=(Caveat(consequence, cause),))
        return PairFindings()


def have_same_grid(reference: Signature, new: Signature) -> bool:
    return reference.cells.shape[1:] == new.cells.shape[1:]


def damage_above_tolerance(reference: Signature, new: Signature, allowed_causes: Collection[str]) -> list[Damage]:
    """Return the differences between two samples that exceed TOLERANCE times their limits, the most telling first.

    Good caches jerk a little between their chunks, so a jump only counts if it is gross.
    """
    damages = []
    for damage in damage_of(differences_of_signatures(reference, new), TOLERANCE):
        is_mild_jump = damage.cause == "jump" and severity_of([damage]) <= GROSS_TOLERANCE
        if damage.fails and damage.cause not in allowed_causes and not is_mild_jump:
            damages.append(damage)
    return damages


def severity_of(damages: Sequence[Damage]) -> float:
    """Return the largest damage as a multiple of the limits in same_sample.py; 0 if there is no damage."""
    # An `excess` is a multiple of the tolerated difference, which is itself TOLERANCE times those limits.
    times_the_tolerated = max((damage.excess for damage in damages), default=0.0)
    return TOLERANCE * times_the_tolerated
