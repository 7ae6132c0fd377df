"""Counts the samples with each visible artefact, as in "5 of 20 clips stand still (base: 0)".

Such a count can fail a student, however wide the confidence intervals of its metrics are. The steps are:

1. Detect each artefact in the stored statistics of both models' samples.
2. Give each count its status (count_rules.py).
3. Keep the counts that are worth showing (prominence.py).
4. For clips, add the count of those that decay (decaying_clips.py).

Two rules look for clips that get worse as they go on:

    colour cast  The colour of the light changes between a clip's start and its end. This is an ordinary artefact, whose
                 count fails if it is clearly above the base's.
    decay        A clip changes colour or loses detail clearly more than its partner. Its count only fails if most of
                 the student's clips decay.

Both find nearly the same clips. So both counts have one name in gates files, DRIFTING, and step 4 keeps only one.
That is the check of decay, unless it is not worth showing, or the count of casts has a worse status.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import compress

import numpy as np

from ...artefacts.detectors import Samples
from ...artefacts.faults import BRIGHT, DRIFTING, FAULTS, TITLES, detectors, find_artefacts
from ..align.aligned_results import AlignedResults
from ..checks import FAILED, is_worse
from ..evidence import ArtefactCount, Check, count_check
from ..gate_files import Gates
from .count_rules import decide_for_report
from .decaying_clips import check_decay, decaying, has_decay_curves
from .paired_counts import PairedCounts
from .prominence import Prominence, prominence_of

MAX_TITLES = 2  # a joint count names at most this many of its artefacts


def check_artefacts(results: AlignedResults, gates: Gates) -> list[Check]:
    """Return a check for each artefact that is worth showing."""
    if not has_decay_curves(results):  # images have none
        return [count_check(count) for count in count_artefacts(results, gates)]
    decay = decaying(results.student_samples)  # None if no clip decays
    # A clip's `excess` is how many times its decay exceeds the limit. It is 0 for a clip within the limit.
    is_decaying = decay.excess > 0 if decay else np.zeros(len(results.student_samples.rows), bool)
    counts = count_artefacts(results, gates, is_decaying)
    return with_decay(counts, check_decay(decay, results, gates) if decay else None)


def count_artefacts(
    results: AlignedResults, gates: Gates, is_decaying: np.ndarray | None = None
) -> list[ArtefactCount]:
    """Return the counts that are worth showing (steps 1 to 3).

    `is_decaying`, bool (n,), marks the student's clips that decay. It is None if decay was not measured.
    """
    detected = _detect(results, is_decaying)

    # Artefacts that are each too rare to fail can fail together. Each of them then also carries their joint count.
    statuses, counted_together = decide_for_report(gates, detected)
    joint_count = None
    if len(counted_together) > 1:
        joint_status = statuses[counted_together[0]]  # they all have the same status
        joint_count = _joint_count(counted_together, detected, joint_status, results)

    counts = []
    for name, status in statuses.items():
        prominence = prominence_of(detected[name], status, detectors()[name])
        if prominence is not Prominence.HIDDEN:
            count = _as_evidence(name, FAULTS[name].description, detected[name], status, results)
            joint = joint_count if name in counted_together else None
            counts.append(replace(count, notable=prominence is Prominence.HEADLINE, joint=joint))
    return counts


def _detect(results: AlignedResults, is_decaying: np.ndarray | None) -> dict[str, PairedCounts]:
    """Return which samples have each artefact, by its name. An artefact that no sample has is left out."""
    base, student = results.samples
    if not (base.has("look") and student.has("look")):  # the column with the thumbnails, which the detectors need
        return {}
    in_base = find_artefacts(base, student=False)  # the flag selects the base's variant of a detector, if it has one
    in_student = find_artefacts(student)
    if is_decaying is not None:
        in_student[DRIFTING] &= _may_count_cast(student, is_decaying)

    detected = {}
    for name, detector in detectors().items():
        is_measured = not detector.needs or (base.has(detector.needs) and student.has(detector.needs))
        occurs = in_base[name].any() or in_student[name].any()
        if is_measured and occurs and name not in results.base.inapplicable_artefacts:
            detected[name] = PairedCounts(
                base=in_base[name],
                student=in_student[name],
                base_prompt_indices=base.prompt_numbers,
                student_prompt_indices=student.prompt_numbers,
                in_twos=detector.in_twos,  # whether one accident marks two samples, as a duplicate does
            )
    # A sample is "too bright" if its partner is "too dark". Unless the student is more often the brighter side, the
    # count of bright samples would only repeat the count of dark samples from the base's point of view.
    if BRIGHT in detected and detected[BRIGHT].worse_prompt_count <= detected[BRIGHT].better_prompt_count:
        del detected[BRIGHT]
    return detected


def _may_count_cast(student: Samples, is_decaying: np.ndarray) -> np.ndarray:
    """Return in which of the student's clips a colour cast counts, bool (n,).

    The light changes in good clips too, so a cast usually counts only in a clip that also decays. It counts as well if
    the partner has a cast. That cast is in the base's count, and the student would otherwise seem to have improved.
    """
    base_clips = Samples(rows=student.partners, partners=student.rows)  # in the order of the student's clips
    partner_has_cast = detectors()[DRIFTING].find(base_clips)
    return is_decaying | partner_has_cast


def with_decay(counts: Sequence[ArtefactCount], decay: Check | None) -> list[Check]:
    """Return the checks of the `counts` and of `decay`, with only one for DRIFTING."""
    casts = next((count for count in counts if count.name == DRIFTING), None)
    if decay is None or (casts and is_worse(casts.status, than=decay.status)):
        return [count_check(count) for count in counts]
    checks = [decay]
    for count in counts:
        if count is not casts:
            # After "12 clips darken" has failed, the joint count "9 clips show decay over time or blur" would only
            # repeat it with another number. Reports for people skip a check that `is_repeat`.
            is_counted_with_casts = bool(casts and casts.joint and count.joint)
            checks.append(replace(count_check(count), is_repeat=is_counted_with_casts and decay.status == FAILED))
    return checks


def _joint_count(
    names: list[str], detected: dict[str, PairedCounts], status: str, results: AlignedResults
) -> ArtefactCount:
    """Return the count of the samples with any of these artefacts, as in "9 of 20 clips show flicker or blur".

    The count is named after the first of the `names`, which has the largest rise.
    """
    titles = [TITLES.get(name, name) for name in names[:MAX_TITLES]]
    if len(names) > MAX_TITLES:
        titles.append("other artefacts")
    description = f"show {', '.join(titles[:-1])} or {titles[-1]}"

    parts = [detected[name] for name in names]
    in_base = np.any([part.base for part in parts], axis=0)
    in_student = np.any([part.student for part in parts], axis=0)
    with_any = replace(parts[0], base=in_base, student=in_student)
    count = _as_evidence(names[0], description, with_any, status, results)
    # The numbers come from `with_any`, which has every affected sample, so that a reader can recount them. The p-value
    # comes from fewer samples, as the status does: `together` drops an artefact from each prompt in which both models
    # show it equally often, since it would hide a new artefact in the same samples.
    return replace(count, p=PairedCounts.together(parts).p)


def _as_evidence(
    name: str, description: str, count: PairedCounts, status: str, results: AlignedResults
) -> ArtefactCount:
    """Return the record of a count that reports and the JSON show."""
    affected = list(compress(results.student_samples.rows, count.student))
    return ArtefactCount(
        name=name,
        noun=results.sample_noun,
        description=description,
        total=len(count.student),
        base=int(count.base.sum()),
        student=len(affected),
        prompts=tuple(dict.fromkeys(row["id"] for row in affected)),
        affected_files=tuple(row["file"] for row in affected),
        p=count.p,
        notable=True,  # `count_artefacts` overrides this for a single artefact, by its prominence
        status=status,
    )
