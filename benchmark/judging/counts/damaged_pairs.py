"""Counts the student's samples that are damaged versions of their partners, as in "8 of 10 clips are damaged (blur)".

A sample's partner is the base's sample for the same prompt and seed. A quantised or cached model draws the same scenes
as its base, so any large difference within a pair is damage. A trained student usually draws other scenes, and is then
only checked for swapped colours.

No sample is opened here. Each result has stored a "signature" of each sample, with a few coarse key frames.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from pdmd.errors import listed

from ...artefacts.alignment import align, similarity
from ...artefacts.cells import LUMA
from ...artefacts.faults import DAMAGED
from ...artefacts.same_sample import MAX_REDRAWN, redrawn
from ...samples.preview import evenly
from ...suites import FIRST_FRAMES
from ..align.aligned_results import AlignedResults
from ..checks import is_worse
from ..evidence import Check
from ..gate_files import Gates
from .damage import DamageFindings, count_damage
from .framing import shared_parts
from .harmless_changes import stuck_cells
from .pair_damage import JudgedPair, PairJudge, PairKind, runs_backward
from .stored_pairs import Pair, StoredSignatures, comparable_pair, comparable_pairs
from .swapped_colours import check_colours
from .wrong_starts import check_first_frames

#: Samples with a shorter side, in pixels, are only checked for swapped colours. The limits of damage were made for real
#: samples, and in a toy model's sample a redrawn object looks like a damaged region.
MIN_SIDE_PIXELS = 96
SURVEYED_PAIRS = 9  # these pairs are read first, to see whether the two models draw the same scenes at all
#: The other pairs are only read if this share of the surveyed pairs show the same scene.
MIN_SAME_SCENE_SHARE = 2 / 9
#: The frames of cached and quantised models are typically more similar to the base's than this, unlike a student's.
CLOSE_SIMILARITY = 0.75


def check_damage(results: AlignedResults, gates: Gates) -> DamageFindings:
    """Compare the student's samples with their partners and, in image-to-video, with their input images.

    Raises UserError if a file of signatures is damaged.
    """
    # Equal files have no damage, and samples without prompts have no partners that should show the same scene.
    if not results.student_samples.rows or results.same_files or not results.base.result.has_prompts:
        return DamageFindings()
    is_image_to_video = results.base.result.suite == FIRST_FRAMES
    with results.signature_readers() as (read_base, read_student):
        stored = StoredSignatures(results, read_base, read_student)
        findings = _check_partners(stored, gates, may_reframe=not is_image_to_video)  # an input image fixes the framing
        starts = check_first_frames(stored, gates) if is_image_to_video else DamageFindings()
    # Both checks have a caveat if the signatures are missing, and one is enough.
    return replace(findings, checks=starts.checks + findings.checks, caveats=starts.caveats or findings.caveats)


def _check_partners(stored: StoredSignatures, gates: Gates, may_reframe: bool) -> DamageFindings:
    """Count the damaged pairs, and the samples with swapped colours.

    `may_reframe` says whether a sound student may show its partner's scene shifted or zoomed.
    """
    surveyed = list(comparable_pairs(stored, evenly(stored.results.paired_rows, SURVEYED_PAIRS)))
    if not surveyed:
        return _without_signatures(stored, gates)
    if not _has_large_samples(stored.results):
        return DamageFindings(check_colours(stored, gates))

    findings = DamageFindings()
    same_scene_share = np.mean([_shows_one_scene(pair, may_reframe) for pair in surveyed])
    if same_scene_share >= MIN_SAME_SCENE_SHARE:
        findings = _count_damaged_pairs(stored, gates, may_reframe)
    if not any(check.blocks_pass for check in findings.checks):  # swapped colours also show between different scenes
        findings = replace(findings, checks=findings.checks + check_colours(stored, gates))
    return _with_closeness(findings, surveyed)


def _without_signatures(stored: StoredSignatures, gates: Gates) -> DamageFindings:
    """Say that the check did not run, if it would probably have applied."""
    results = stored.results
    has_thumbnails = results.student_samples.has("look")  # they tell whether the pairs look related
    may_apply = _has_large_samples(results) and not results.most_pairs_look_unrelated
    if has_thumbnails and may_apply:
        return stored.report_missing(DAMAGED, gates, "the check for damaged samples did not run")
    return DamageFindings()


def _has_large_samples(results: AlignedResults) -> bool:
    short_sides = np.minimum(results.student_samples.column("height"), results.student_samples.column("width"))
    return bool(np.median(short_sides) >= MIN_SIDE_PIXELS)


def _with_closeness(findings: DamageFindings, surveyed: Sequence[Pair]) -> DamageFindings:
    """Add whether the student draws nearly the base's frames, or only its first frames. The advice depends on that."""
    most_lengths_differ = np.mean([len(pair.base) != len(pair.student) for pair in surveyed]) > 1 / 2
    if most_lengths_differ:  # their middle frames show different moments
        return findings
    in_the_middle = np.median([similarity(*_lumas(pair)) for pair in surveyed])
    if in_the_middle > CLOSE_SIMILARITY:
        return replace(findings, follows_its_base=True)
    at_the_start = np.median([similarity(*_lumas(pair, first_frames=True)) for pair in surveyed])
    return replace(findings, shares_first_frames=bool(at_the_start > CLOSE_SIMILARITY))


def _shows_one_scene(pair: Pair, may_reframe: bool) -> bool:
    """Return whether a pair's middle frames are similar, or whether one clip is the other backward."""
    base, student = _lumas(pair)
    # MAX_REDRAWN is the largest share of a scene that may differ, and 1 - similarity estimates that share.
    if 1 - similarity(base, student) < MAX_REDRAWN or runs_backward(pair):
        return True
    # Aligning the frames is slow, so it comes last. `redrawn` is the share of the scene that still differs then.
    return redrawn([align(base, student)]) < MAX_REDRAWN or (may_reframe and shared_parts(*pair) is not None)


def _lumas(pair: Pair, first_frames: bool = False) -> tuple[np.ndarray, np.ndarray]:
    """Return the luma of both middle frames. Clips of different lengths always give their first frames."""
    key_frame = 0 if first_frames or len(pair.base) != len(pair.student) else len(pair.base.cells) // 2
    return pair.base.cells[key_frame, ..., LUMA], pair.student.cells[key_frame, ..., LUMA]


def _count_damaged_pairs(stored: StoredSignatures, gates: Gates, may_reframe: bool) -> DamageFindings:
    """Return the count of the damaged pairs, or empty findings if most pairs show different scenes."""
    results, rows = stored.results, stored.results.paired_rows

    # Sort each pair into a kind (pair_damage.py). A pair that cannot be compared is sound.
    stuck = stuck_cells(comparable_pairs(stored, rows))  # a place where most pairs differ, such as a broken tile
    pair_judge = PairJudge(gates.allowed_causes, may_reframe, stuck)
    judged = []
    files: dict[PairKind, list[str]] = {kind: [] for kind in PairKind}
    for base_row, student_row in rows:
        pair = comparable_pair(stored, base_row, student_row)
        judged.append(pair_judge.judge(pair, base_row) if pair else JudgedPair(PairKind.SOUND))
        files[judged[-1].kind].append(student_row["file"])
    same_scene_count = len(rows) - len(files[PairKind.OTHER_SCENE])
    if same_scene_count < len(rows) / 2:
        return DamageFindings()

    # A good cache draws another scene now and then, so such a pair usually counts as sound. But heavy damage also looks
    # like another scene. So if most pairs of the same scene are damaged, the other scenes count as damaged too. With 4
    # damaged pairs, 2 sound pairs and 4 other scenes, the count is 8 of 10.
    main_damages = [pair.damages[0] for pair in judged if pair.kind is PairKind.DAMAGED]
    most_are_damaged = len(main_damages) > same_scene_count / 2
    damage_by_pair = [pair.damages if pair.kind is PairKind.DAMAGED or most_are_damaged else () for pair in judged]
    checks = count_damage(DAMAGED, damage_by_pair, main_damages, results, gates)

    causes = Counter(damage.cause for damage in main_damages)
    main_cause = next((cause for cause, count in causes.items() if count > len(main_damages) / 2), "")
    notes, noun = [], results.sample_noun
    if other_scenes := files[PairKind.OTHER_SCENE]:
        notes.append(f"unlike the other {noun}, these do not show the base's scene: {listed(other_scenes)}")
    if reframed := files[PairKind.REFRAMED]:
        how_many = f"{len(reframed)} of {len(rows)} {noun}"
        notes.append(f"{how_many} show the base's scene in another framing (shifted or zoomed): {listed(reframed)}")
    return DamageFindings(checks, main_cause, notes=tuple(notes))


def with_repeats_marked(checks: Sequence[Check], main_cause: str) -> list[Check]:
    """Return all checks, with "8 clips are damaged" marked as a repeat if "8 clips are blurred" says it better.

    judge.py calls this once it has the checks of all rules. Reports for people then skip the repeat.

    The count of an artefact says it better if it has the damage's `main_cause`, most of the damaged prompts, and a
    status that is at least as bad.
    """
    damaged = next((check for check in checks if check.name == DAMAGED and not check.since_first), None)
    if not (damaged and damaged.count and main_cause):
        return list(checks)
    prompts = set(damaged.count.prompts)
    for other in checks:
        if other.count and other.count.notable and other.count.fault.cause == main_cause and not other.since_first:
            has_most_prompts = len(prompts.intersection(other.count.prompts)) > len(prompts) / 2
            if has_most_prompts and not is_worse(damaged.status, than=other.status):
                return [replace(check, is_repeat=True) if check is damaged else check for check in checks]
    return list(checks)
