"""Counts the samples with each visible artefact, as in "5 of 20 clips stand still (base: 0)".

Such a count is a finding, however wide the confidence interval of a mean is. The steps are:

1. Run each artefact's detector on the stored statistics of both models' samples.
2. Give each count its status (count_rules.py).
3. Drop the counts that are not worth showing (prominence.py).
4. Add the count of the clips that decay (decaying_clips.py).
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import compress

import numpy as np

from ...artefacts.detectors import Samples
from ...artefacts.faults import BRIGHT, DRIFTING, FAULTS, TITLES, detectors, find_artefacts
from ..align.aligned_results import AlignedResults
from ..checks import FAILED
from ..evidence import ArtefactCount, Check, count_check
from ..gate_files import Gates
from .count_rules import decide_artefacts, decide_with_groups
from .decaying_clips import check_decay, decaying, has_decay_curves
from .paired_counts import PairedCounts
from .prominence import Prominence, prominence_of

MAX_TITLES = 2  # a joint count names at most this many of its artefacts


def check_artefacts(results: AlignedResults, gates: Gates) -> list[Check]:
    """Return a check for each artefact that is worth showing."""
    if not has_decay_curves(results):  # as for images
        return [count_check(count) for count in count_artefacts(results, gates)]
    decay = decaying(results.student_samples)  # None if no clip decays; otherwise `excess` is above 0 for those that do
    is_decaying = decay.excess > 0 if decay else np.zeros(len(results.student_samples.rows), bool)
    counts = count_artefacts(results, gates, is_decaying)
    return with_decay(counts, check_decay(decay, results, gates) if decay else None)


def count_artefacts(
    results: AlignedResults, gates: Gates, is_decaying: np.ndarray | None = None
) -> list[ArtefactCount]:
    """Return the counts that are worth showing. `is_decaying`, bool (n,), marks the student's clips that decay."""
    detected = _detect(results, is_decaying)
    # Several artefacts that are too rare to fail alone can fail together. They then share a joint count.
    statuses, counted_together = decide_with_groups(gates, detected)
    joint_count = None
    if len(counted_together) > 1:
        joint_count = _joint_count(counted_together, detected, statuses[counted_together[0]], results)

    # An allowed artefact gets the status that it would have if none were allowed. judge.py then lets it pass, and the
    # report can say that it would have failed.
    allowed = [name for name in detected if gates.allows(name)]
    if allowed:
        if_forbidden = decide_artefacts(replace(gates, forbid=tuple(detected)), detected)
        statuses |= {name: if_forbidden[name] for name in allowed}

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
    in_base, in_student = find_artefacts(base, student=False), find_artefacts(student)
    if is_decaying is not None:
        # DRIFTING is a colour cast that grows during a clip. Light changes in good clips too, so the student's cast
        # only counts if its clip decays, or if its partner has a cast as well, so that the two counts cancel.
        partner_has_cast = detectors()[DRIFTING].find(Samples(student.partners, student.rows))
        in_student[DRIFTING] &= is_decaying | partner_has_cast

    detected = {}
    for name, detector in detectors().items():
        is_measured = not detector.needs or (base.has(detector.needs) and student.has(detector.needs))
        occurs = in_base[name].any() or in_student[name].any()
        if is_measured and occurs and name not in results.base.inapplicable_artefacts:
            detected[name] = PairedCounts(
                in_base[name], in_student[name], base.prompt_numbers, student.prompt_numbers, detector.in_twos
            )
    # "Too bright" is relative to the partner. If the base is more often the brighter side, `dim` counts that instead.
    if BRIGHT in detected and detected[BRIGHT].worse_prompt_count <= detected[BRIGHT].better_prompt_count:
        del detected[BRIGHT]
    return detected


def with_decay(counts: Sequence[ArtefactCount], decay: Check | None) -> list[Check]:
    """Return the checks of the `counts`, with the check of `decay` in place of the count of growing colour casts.

    A clip that decays and a clip with a growing colour cast have nearly the same fault. Both counts have the name
    DRIFTING, and only one is shown. That is the decay, unless only the casts fail, which need no majority to do so.
    """
    casts = next((count for count in counts if count.name == DRIFTING), None)
    if decay is None or (casts and casts.status == FAILED and decay.status != FAILED):
        return [count_check(count) for count in counts]
    checks = [decay]
    for count in counts:
        if count is not casts:
            # "9 clips show decay over time or blur" would only repeat a failed decay with another number.
            is_counted_with_casts = bool(casts and casts.joint and count.joint)
            checks.append(replace(count_check(count), is_repeat=is_counted_with_casts and decay.status == FAILED))
    return checks


def _joint_count(
    names: list[str], detected: dict[str, PairedCounts], status: str, results: AlignedResults
) -> ArtefactCount:
    """Return the count of the samples that have any of the artefacts `names`. The first name has the largest rise."""
    parts = [detected[name] for name in names]
    in_base = np.any([part.base for part in parts], axis=0)
    in_student = np.any([part.student for part in parts], axis=0)
    with_any = replace(parts[0], base=in_base, student=in_student)
    titles = [TITLES.get(name, name) for name in names[:MAX_TITLES]]
    if len(names) > MAX_TITLES:
        titles.append("other artefacts")
    count = _as_evidence(names[0], f"show {', '.join(titles[:-1])} or {titles[-1]}", with_any, status, results)
    return replace(count, p=PairedCounts.together(parts).p)


def _as_evidence(
    name: str, description: str, count: PairedCounts, status: str, results: AlignedResults
) -> ArtefactCount:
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
        notable=True,
        status=status,
    )
