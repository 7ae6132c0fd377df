"""Holds each of the student's samples against its nearest reference, by the rule for one pair (same_sample.py): against
its partner if the two models draw the same scenes, and a clip's first frame against its input image.

It reads the signatures that the results have kept, and no sample.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from pdmd.io.files import is_pointer

from ..artefacts.alignment import align, similarity
from ..artefacts.cells import LUMA
from ..artefacts.detectors import ItemRow
from ..artefacts.differences import differences_of_signatures
from ..artefacts.faults import DAMAGED, FAULTS, MIRRORED, SCENE, SHIFTED, WRONG_START
from ..artefacts.same_sample import MAX_REDRAWN, Damage, damage_of, redrawn
from ..artefacts.signature import Signature
from ..results import signatures
from ..samples.black import is_black
from ..samples.matching.file_names import listed
from ..samples.preview import evenly
from ..suites import FIRST_FRAMES
from .align.aligned_results import AlignedResults
from .artefact_counts import ArtefactCount, count_of
from .caveats import Caveat
from .checks import FAILED, PASSED, UNDECIDED, Check, worst
from .gate_files import Gates
from .gates import decide_majority
from .sound_changes import changed_cells, stuck_cells, with_things_in_place, with_tone_of

#: Sound caches change more than a kernel does: their median pair reaches 1.2 times the limits. A pair is damaged from
#: the first multiple on, which holds up "passed". A model fails from the second on; swapped colours or a flash reach 4.
TOLERANCE, GROSS_TOLERANCE = 1.7, 3.0
#: The gates on motion judge this.
JUDGED_ELSEWHERE = ("speed",)
#: Resizing and an autoencoder change the detail of a first frame.
HARMLESS_AT_THE_START = "blur", "noise"
MIN_SIDE = 96  # pixels: the limits were made for real samples, and in a toy a redrawn object is a damaged region
#: All pairs are only read if this share of a few of them shows the same scene.
SURVEYED_PAIRS, MIN_SURVEYED_SHARE = 9, 2 / 9
CLOSE = 0.75  # the median similarity of caches and quantised models exceeds this, and that of trained students does not

Read = Callable[[str], Signature | None]


@dataclass(frozen=True)
class PairEvidence:
    """The `checks` of damaged pairs and of wrong first frames. The student `follows_its_base` if it draws nearly the
    same frames, and `shares_first_frames` if only its clips' beginnings are the base's. Most damaged pairs have the
    `main_cause`."""

    checks: tuple[Check, ...] = ()
    main_cause: str = ""
    caveats: tuple[Caveat, ...] = ()
    notes: tuple[str, ...] = ()
    follows_its_base: bool = False
    shares_first_frames: bool = False


def judge_pairs(results: AlignedResults, gates: Gates) -> PairEvidence:
    """Raises UserError if a file of signatures is damaged."""
    student = results.samples[1]
    if not student.rows or results.same_files or not results.base.result.has_prompts:
        return PairEvidence()
    is_large = np.median(np.minimum(student.own("height"), student.own("width"))) >= MIN_SIDE
    with (
        signatures.reader(results.base.path.with_name(signatures.FILE), Signature.from_bytes) as read_base,
        signatures.reader(results.student.path.with_name(signatures.FILE), Signature.from_bytes) as read_student,
    ):
        pairs = _Pairs(results, gates, read_base, read_student)
        evidence = pairs.against_partners() if is_large else PairEvidence()
        if results.base.result.suite != FIRST_FRAMES:
            return evidence
        starts = pairs.against_inputs()
    return replace(evidence, checks=starts.checks + evidence.checks, caveats=starts.caveats or evidence.caveats)


@dataclass(frozen=True)
class _Pairs:
    results: AlignedResults
    gates: Gates
    read_base: Read
    read_student: Read

    @property
    def rows(self) -> list[tuple[ItemRow, ItemRow]]:
        """The base's row and the student's, for each of the student's samples."""
        student = self.results.samples[1]
        return list(zip(student.partners, student.rows, strict=True))

    def against_partners(self) -> PairEvidence:
        surveyed = list(filter(None, map(self._signatures, evenly(self.rows, SURVEYED_PAIRS))))
        if not surveyed:
            may_share_scenes = self.results.samples[1].has("look") and not self.results.show_other_scenes
            return (
                self._lacking(DAMAGED, "the check for damaged samples did not run")
                if may_share_scenes
                else PairEvidence()
            )
        in_the_middle, at_the_start, is_same_scene = [], [], []
        for base, student in surveyed:
            middle = len(base.cells) // 2 if len(base) == len(student) else 0
            lumas = base.cells[middle, ..., LUMA], student.cells[middle, ..., LUMA]
            in_the_middle.append(similarity(*lumas))
            is_similar = 1 - in_the_middle[-1] < MAX_REDRAWN  # aligning is slow, and never lowers the similarity
            is_same_scene.append(is_similar or redrawn([align(*lumas)]) < MAX_REDRAWN)
            at_the_start.append(similarity(base.cells[0, ..., LUMA], student.cells[0, ..., LUMA]))
        evidence = self._damaged_pairs() if np.mean(is_same_scene) >= MIN_SURVEYED_SHARE else PairEvidence()
        if np.mean([len(base) != len(student) for base, student in surveyed]) > 1 / 2:  # only beginnings are known
            return evidence
        if np.median(in_the_middle) > CLOSE:
            return replace(evidence, follows_its_base=True)
        return replace(evidence, shares_first_frames=bool(np.median(at_the_start) > CLOSE))

    def _damaged_pairs(self) -> PairEvidence:
        """Empty if most pairs show other scenes. A sound cache draws another scene now and then, so such pairs are
        only named. But they count if most of the rest is damaged, which they must not excuse."""
        damage, in_same_scene, other_scenes = [], [], []
        for rows in self.rows:
            pair = self._signatures(rows)
            failed = self._damage_of(*pair) if pair else []
            is_other_scene = bool(failed) and failed[0].fault.name == SCENE
            damage.append(failed)
            in_same_scene.append([] if is_other_scene else failed)
            other_scenes += [rows[1]["file"]] if is_other_scene else []
        same_scenes = len(damage) - len(other_scenes)
        if same_scenes < len(other_scenes):
            return PairEvidence()
        is_mostly_damaged = 2 * sum(map(bool, in_same_scene)) > same_scenes
        counted = damage if is_mostly_damaged else in_same_scene
        note = f"unlike the other {self.results.what}, these do not show the base's scene: {listed(other_scenes)}"
        checks = self._count(DAMAGED, counted, telling=in_same_scene)
        return PairEvidence(checks, _main_cause(in_same_scene), notes=(note,) if other_scenes else ())

    def _damage_of(self, base: Signature, student: Signature) -> list[Damage]:
        """A pair's damage; none if nothing remains once a sound student's changes are undone. Its input may fix the
        background, but not where things go. The table reports its tone, which only counts here if it is gross."""
        allow = *JUDGED_ELSEWHERE, *self.gates.allowed_causes
        failed = remaining = _failed(base, student, allow)
        causes = {damage.cause for damage in failed}
        if "region" in causes and SCENE not in causes and base.cells.shape == student.cells.shape:
            student = with_things_in_place(base, student, self._stuck_cells[base.cells.shape[1:]])
            remaining = _failed(base, student, allow)
        if remaining and _largest_excess(remaining) <= GROSS_TOLERANCE and len(base) == len(student):
            remaining = _failed(base, with_tone_of(base, student), allow)
        return _mild_if_mirrored(failed) if remaining else []

    @cached_property
    def _stuck_cells(self) -> dict[tuple[int, ...], np.ndarray]:
        """The `stuck_cells` of all pairs, by the shape of a frame's cells."""
        changed: dict[tuple[int, ...], list[np.ndarray]] = {}
        for base, student in filter(None, map(self._signatures, self.rows)):
            if base.cells.shape == student.cells.shape:
                changed.setdefault(base.cells.shape[1:], []).append(changed_cells(base, student))
        return {shape: stuck_cells(of_pairs) for shape, of_pairs in changed.items()}

    def against_inputs(self) -> PairEvidence:
        """A clip does not count if the base's clip leaves the input image too."""
        damage, has_reference = [], False
        for base_row, row in self.rows:
            base, student = self.read_base(base_row.get("sha256", "")), self.read_student(row.get("sha256", ""))
            base_image = self.read_base(signatures.INPUT + base_row.get("sha256", ""))
            image = self.read_student(signatures.INPUT + row.get("sha256", ""))
            has_reference |= bool(student and (image or base))
            is_excused = is_black(base_row) or _wrong_start(base_image or image, base)
            damage.append([] if is_excused else _wrong_start(image or base, student, is_input=bool(image)))
        if not has_reference:
            return self._lacking(WRONG_START, "the first frames were not checked")
        return PairEvidence(self._count(WRONG_START, damage, telling=damage))

    def _signatures(self, rows: tuple[ItemRow, ItemRow]) -> tuple[Signature, Signature] | None:
        """Both signatures of a pair. None if either is missing, or if the base's sample is black."""
        base, student = self.read_base(rows[0].get("sha256", "")), self.read_student(rows[1].get("sha256", ""))
        if not (base and student and _fit(base, student)) or is_black(rows[0]):
            return None
        return _without_extra_frame(base, student), _without_extra_frame(student, base)

    def _count(
        self, name: str, damage: Sequence[Sequence[Damage]], telling: Sequence[Sequence[Damage]]
    ) -> tuple[Check, ...]:
        """The count of the samples with any `damage`, which names the most frequent cause in its `telling` part. Heavy
        damage makes a pair look like two scenes, which tells nothing of its cause."""
        if not any(damage):
            return ()
        excess = np.array(list(map(_largest_excess, damage)))
        ((cause, times),) = Counter(failed[0].words for failed in telling if failed).most_common(1)
        cause = cause if 2 * times > np.count_nonzero(excess) else f"{cause}, among other faults"
        is_gross = excess > GROSS_TOLERANCE
        status = decide_majority(is_gross, self.gates)
        if status != FAILED and decide_majority(excess > 0, self.gates) != PASSED:
            status = UNDECIDED
        notable = status != PASSED or is_gross.mean() >= 1 / 4
        count = count_of(name, f"{FAULTS[name].says} ({cause})", excess, self.results, status, notable)
        return (count.as_check(),)

    def _lacking(self, name: str, consequence: str) -> PairEvidence:
        sides = ("base", self.results.base, self.read_base), ("student", self.results.student, self.read_student)
        for (side, saved, read), row in zip(sides, self.rows[0], strict=True):
            if not self.gates.allows(name) and read(row.get("sha256", "")) is None:
                cause = f"the {side} lacks {signatures.FILE}; measure it again"
                if is_pointer(saved.path.with_name(signatures.FILE)):
                    cause = f"the {side}'s {signatures.FILE} is only a Git LFS pointer; run git lfs pull"
                return PairEvidence(caveats=(Caveat(consequence, cause),))
        return PairEvidence()


def _main_cause(damage: Sequence[Sequence[Damage]]) -> str:
    """The most telling cause of more than half of the damaged samples; empty if they share none."""
    causes = Counter(failed[0].cause for failed in damage if failed)
    return next((cause for cause, times in causes.items() if 2 * times > causes.total()), "")


def with_repeats_marked(checks: Sequence[Check], main_cause: str) -> list[Check]:
    """Mark the count of damaged pairs if an artefact says the same: it has their `main_cause`, most of their prompts,
    and no better status."""
    counts = [(check, check.evidence) for check in checks if isinstance(check.evidence, ArtefactCount)]
    artefacts = [(check, count) for check, count in counts if main_cause and FAULTS[count.name].cause == main_cause]

    def is_repeat(damaged: Check) -> bool:
        prompts = set(damaged.evidence.prompts) if isinstance(damaged.evidence, ArtefactCount) else set()
        for check, count in artefacts:
            has_most_prompts = 2 * len(prompts.intersection(count.prompts)) > len(prompts)
            if count.notable and has_most_prompts and worst([check.status, damaged.status]) == check.status:
                return True
        return False

    return [replace(check, is_repeat=is_repeat(check)) if check.name == DAMAGED else check for check in checks]


def _fit(reference: Signature, new: Signature) -> bool:
    return reference.cells.shape[1:] == new.cells.shape[1:]


def _without_extra_frame(clip: Signature, other: Signature) -> Signature:
    """A clip at the length of the `other`, if it is one frame longer. Their key frames are then at most one frame
    apart, and can be compared. The timeline loses the frame without which it is closest to the other's."""
    if len(clip) != len(other) + 1 or len(clip.cells) != len(other.cells):
        return clip
    timelines = (np.delete(clip.timeline, frame, axis=0) for frame in range(len(clip)))
    return Signature(clip.cells, min(timelines, key=lambda timeline: abs(timeline - other.timeline).sum()))


def _failed(reference: Signature, new: Signature, allow: Collection[str]) -> list[Damage]:
    """Sound caches jerk a little between their chunks, so only a gross jump counts."""
    failed = []
    for damage in damage_of(differences_of_signatures(reference, new), TOLERANCE):
        is_mild_jump = damage.cause == "jump" and _largest_excess([damage]) <= GROSS_TOLERANCE
        if damage.fails and damage.cause not in allow and not is_mild_jump:
            failed.append(damage)
    return failed


def _mild_if_mirrored(failed: list[Damage]) -> list[Damage]:
    """A mirrored sample is still a sound picture, so it holds up "passed", but only wrong colours can fail it."""
    if not (failed and failed[0].fault.name == MIRRORED):
        return failed
    return [replace(failed[0], excess=1.0), *(damage for damage in failed if damage.cause == "colour")]


def _wrong_start(reference: Signature | None, clip: Signature | None, is_input: bool = True) -> list[Damage]:
    """Against the base's first frame, a shift is harmless, and so is all that it changes but the colours: one pipeline
    may crop the image that another stretches."""
    if not (reference and clip and _fit(reference, clip)):
        return []
    failed = _failed(reference.first_frame, clip.first_frame, HARMLESS_AT_THE_START)
    is_resized = not is_input and any(damage.fault.name == SHIFTED for damage in failed)
    return [damage for damage in failed if not is_resized or damage.cause == "colour"]


def _largest_excess(failed: Sequence[Damage]) -> float:
    return TOLERANCE * max((damage.excess for damage in failed), default=0.0)
