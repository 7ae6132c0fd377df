"""Counts the student's samples that are damaged versions of their partners, as in "8 of 10 clips are damaged (blur)".

A quantised or cached model draws the same scenes as its base, so any large difference within a pair is damage. A
trained student usually draws other scenes, and is then only checked for swapped colours. The steps are:

1. Survey a few pairs, and stop if the two models draw different scenes.
2. Judge each pair (pair_damage.py).
3. Count the damaged pairs (damage.py). If most are grossly damaged, the student fails.

All steps compare the stored signatures, and open no sample.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from pdmd.errors import listed

from ...artefacts.alignment import align, similarity
from ...artefacts.cells import LUMA
from ...artefacts.faults import DAMAGED
from ...artefacts.same_sample import MAX_REDRAWN, Damage, redrawn
from ...samples.preview import evenly
from ...suites import FIRST_FRAMES
from ..align.aligned_results import AlignedResults
from ..checks import worst
from ..evidence import Check
from ..gate_files import Gates
from .damage import DamageFindings, StoredSignatures, count_damage
from .framing import shared_parts
from .harmless_changes import stuck_cells
from .pair_damage import JudgedPair, Pair, PairJudge, PairKind, comparable_pair, comparable_pairs, runs_backward
from .swapped_colours import check_colours
from .wrong_starts import check_first_frames

#: Samples with a shorter side, in pixels, are only checked for swapped colours. The limits of damage were made for real
#: samples, and in a toy model's sample a redrawn object looks like a damaged region.
MIN_SIDE_PIXELS = 96
SURVEYED_PAIRS = 9
#: The other pairs are only read if this share of the surveyed pairs show the same scene.
MIN_SAME_SCENE_SHARE = 2 / 9
#: The frames of cached and quantised models are typically more similar to the base's than this, unlike a student's.
CLOSE_SIMILARITY = 0.75


def check_damage(results: AlignedResults, gates: Gates) -> DamageFindings:
    """Compare the student's samples with their partners and, in image-to-video, with their input images.

    Raises UserError if a file of signatures is damaged.
    """
    student = results.student_samples
    if not student.rows or results.same_files or not results.base.result.has_prompts:
        return DamageFindings()
    is_large = float(np.median(np.minimum(student.column("height"), student.column("width")))) >= MIN_SIDE_PIXELS
    with results.signature_readers() as (read_base, read_student):
        stored = StoredSignatures(results, read_base, read_student)
        findings = _check_partners(stored, gates, is_large)
        if results.base.result.suite != FIRST_FRAMES:  # the suite for image-to-video
            return findings
        starts = check_first_frames(stored, gates)
    return replace(findings, checks=starts.checks + findings.checks, caveats=starts.caveats or findings.caveats)


def _check_partners(stored: StoredSignatures, gates: Gates, is_large: bool) -> DamageFindings:
    results = stored.results
    surveyed = list(comparable_pairs(stored, evenly(results.paired_rows, SURVEYED_PAIRS)))
    if not surveyed:
        # The thumbnails (`look`) of upside-down samples look unrelated too, so they do not excuse a lost file.
        is_worth_saying = stored.are_expected or (is_large and not results.most_pairs_look_unrelated)
        if results.student_samples.has("look") and is_worth_saying:
            return stored.report_missing(DAMAGED, gates, "the check for damaged samples did not run")
        return DamageFindings()
    if not is_large:
        return DamageFindings(check_colours(stored, gates))

    may_reframe = results.base.result.suite != FIRST_FRAMES  # an input image fixes the framing
    findings = DamageFindings()
    if np.mean([_shows_same_scene(pair, may_reframe) for pair in surveyed]) >= MIN_SAME_SCENE_SHARE:
        findings = _count_damaged(_judge_all_pairs(stored, gates, may_reframe), results, gates)
    if not any(check.blocks_pass for check in findings.checks):
        findings = replace(findings, checks=findings.checks + check_colours(stored, gates))
    return _with_closeness(findings, surveyed)


# 1. The survey


def _shows_same_scene(pair: Pair, may_reframe: bool) -> bool:
    """Return whether a pair's middle frames are similar: as they are, once aligned, or in another framing. A clip that
    runs backward shows the same scene too."""
    base, student = _middle_lumas(pair)
    if 1 - similarity(base, student) < MAX_REDRAWN:  # the usual case, which saves the slow alignment
        return True
    if runs_backward(pair):
        return True
    # `redrawn` is the share of the scene that still differs once the frames are aligned.
    return redrawn([align(base, student)]) < MAX_REDRAWN or (may_reframe and shared_parts(*pair) is not None)


def _with_closeness(findings: DamageFindings, surveyed: Sequence[Pair]) -> DamageFindings:
    """Return the findings with a flag for the report if the student's frames, or its first frames, are the base's."""
    if np.mean([len(base) != len(student) for base, student in surveyed]) > 1 / 2:  # their middles are other moments
        return findings
    in_the_middle = np.median([similarity(*_middle_lumas(pair)) for pair in surveyed])
    if in_the_middle > CLOSE_SIMILARITY:
        return replace(findings, follows_its_base=True)
    at_the_start = np.median([similarity(*_lumas(pair, key_frame=0)) for pair in surveyed])
    return replace(findings, shares_first_frames=bool(at_the_start > CLOSE_SIMILARITY))


def _middle_lumas(pair: Pair) -> tuple[np.ndarray, np.ndarray]:
    """Return the luma of both middle frames. If the clips differ in length, their first frames stand in."""
    return _lumas(pair, key_frame=len(pair.base.cells) // 2 if len(pair.base) == len(pair.student) else 0)


def _lumas(pair: Pair, key_frame: int) -> tuple[np.ndarray, np.ndarray]:
    return pair.base.cells[key_frame, ..., LUMA], pair.student.cells[key_frame, ..., LUMA]


# 2. and 3. Judging and counting all pairs


def _judge_all_pairs(stored: StoredSignatures, gates: Gates, may_reframe: bool) -> list[JudgedPair]:
    """Return what each pair is, in the order of the student's samples. A pair that cannot be compared is sound."""
    rows = stored.results.paired_rows
    pair_judge = PairJudge(gates.allowed_causes, may_reframe, stuck_cells(comparable_pairs(stored, rows)))
    judged = []
    for base_row, student_row in rows:
        pair = comparable_pair(stored, base_row, student_row)
        judged.append(pair_judge.judge(pair, base_row) if pair else JudgedPair(PairKind.SOUND))
    return judged


def _count_damaged(judged: Sequence[JudgedPair], results: AlignedResults, gates: Gates) -> DamageFindings:
    """Return the count of the damaged pairs, or empty findings if most pairs show different scenes.

    A good cache draws another scene now and then, so such a pair usually counts as sound. But heavy damage also looks
    like another scene. So if most pairs of the same scene are damaged, the other scenes count as damaged too. With 4
    damaged pairs, 2 sound pairs and 4 other scenes, the count is 8 of 10.
    """
    same_scene = [pair for pair in judged if pair.kind is not PairKind.OTHER_SCENE]
    if len(same_scene) < len(judged) / 2:
        return DamageFindings()
    damaged = [pair for pair in judged if pair.kind is PairKind.DAMAGED]
    counted_kinds = {PairKind.DAMAGED}
    if len(damaged) > len(same_scene) / 2:
        counted_kinds.add(PairKind.OTHER_SCENE)

    damage_by_pair = [pair.damages if pair.kind in counted_kinds else () for pair in judged]
    main_damages = [pair.damages[0] for pair in damaged]  # another scene says nothing about what went wrong
    checks = count_damage(DAMAGED, damage_by_pair, main_damages, results, gates)
    return DamageFindings(checks, _main_cause(main_damages), notes=_notes(judged, results))


def _main_cause(damages: Sequence[Damage]) -> str:
    """Return the cause of more than half of the damages, or else an empty string."""
    counts = Counter(damage.cause for damage in damages)
    return next((cause for cause, count in counts.items() if count > len(damages) / 2), "")


def _notes(judged: Sequence[JudgedPair], results: AlignedResults) -> tuple[str, ...]:
    files: dict[PairKind, list[str]] = {kind: [] for kind in PairKind}
    for pair, row in zip(judged, results.student_samples.rows, strict=True):
        files[pair.kind].append(row["file"])
    notes, noun = [], results.sample_noun
    if other_scenes := files[PairKind.OTHER_SCENE]:
        notes.append(f"unlike the other {noun}, these do not show the base's scene: {listed(other_scenes)}")
    if reframed := files[PairKind.REFRAMED]:
        how_many = f"{len(reframed)} of {len(judged)} {noun}"
        notes.append(f"{how_many} show the base's scene in another framing (shifted or zoomed): {listed(reframed)}")
    return tuple(notes)


# "8 clips are blurred" makes "8 clips are damaged" redundant


def with_repeats_marked(checks: Sequence[Check], main_cause: str) -> list[Check]:
    """Return all checks, with the count of damaged pairs marked as a repeat if the count of an artefact explains it."""
    marked = []
    for check in checks:
        if check.name == DAMAGED:
            check = replace(check, is_repeat=any(_explains(other, check, main_cause) for other in checks))
        marked.append(check)
    return marked


def _explains(other: Check, damaged: Check, main_cause: str) -> bool:
    """Return whether the `other` check is a notable count with the `main_cause` of the `damaged` pairs, with most of
    their prompts, and with a status that is no better."""
    artefact, damage = other.count, damaged.count
    if not (artefact and damage and main_cause and artefact.fault.cause == main_cause):
        return False
    has_most_prompts = 2 * len(set(damage.prompts).intersection(artefact.prompts)) > len(damage.prompts)
    return artefact.notable and has_most_prompts and worst([other.status, damaged.status]) == other.status
