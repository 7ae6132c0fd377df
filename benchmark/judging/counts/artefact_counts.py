"""Counts the samples with each visible artefact in the student and in the base, and chooses the counts to report.

"5 of 20 clips stand still" is a finding, however wide the confidence interval of a mean is. `count_artefacts` runs the
detector of each artefact on the stored statistics of both sides' samples, and count_rules.py gives each count its
status.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from ...artefacts.detectors import Detector, Samples
from ...artefacts.faults import BRIGHT, DRIFTING, FAULTS, TITLES, detectors, find_artefacts
from ...stats import ROUNDING, sign_test
from ..align.aligned_results import AlignedResults
from ..checks import PASSED
from ..evidence import ArtefactCount
from ..gate_files import Gates
from .count_rules import ALLOWED_GROWTH, ALLOWED_RISE, PairedCounts, decide_artefacts, decide_with_groups

#: A detector that compares partners also fires by chance. So its count is only listed if the p-value is at most this.
#: For example, 4 prompts that got worse and none that got better give 0.0625.
MAX_LISTED_P = 0.07
#: After a rise of at least LARGE_RISE, a higher p-value is enough, such as the 0.125 of 3 prompts that got worse.
LARGE_RISE, MAX_LISTED_P_IF_LARGE = 1 / 6, 0.13
#: If the base does not have an artefact at all, the headline also names a rise that is not significant. That takes this
#: many worse prompts, and this rise in the share of the samples. See reports/artefacts.
HEADLINE_PROMPTS, HEADLINE_RISE = 4, 0.25
#: The same limits for an artefact that is rare in good samples.
HEADLINE_PROMPTS_IF_RARE, HEADLINE_RISE_IF_RARE = 2, ALLOWED_RISE
MAX_TITLES = 2  # a joint count names at most this many of its artefacts


def count_artefacts(
    results: AlignedResults, gates: Gates, decays: np.ndarray | None = None
) -> tuple[ArtefactCount, ...]:
    """Return the count of each artefact that any sample has, unless the count may well come from chance.

    There are no counts if a result lacks the artefacts' statistics.

    `decays`, bool (n,), says which of the student's clips get worse as they go on. If it is given, a clip's drift in
    colour only counts if the clip decays, or if its partner drifts too.
    """
    # Give each count its status. `counted_together` names the artefacts that got theirs from a joint count.
    detected = _detect(results, decays)
    statuses, counted_together = decide_with_groups(gates, detected)
    joint_count = None
    if len(counted_together) > 1:
        joint_count = _joint_count(counted_together, detected, statuses[counted_together[0]], results)
    statuses |= _statuses_if_forbidden(gates, detected)

    # Keep the counts that are worth reporting.
    counts = []
    for name, status in statuses.items():
        occurrences, detector = detected[name], detectors()[name]
        is_in_headline = status != PASSED or _deserves_headline(occurrences, detector)
        if not is_in_headline and _may_be_chance(occurrences, detector):
            continue
        count = _count(name, FAULTS[name].description, occurrences, results, status)
        counts.append(replace(count, notable=is_in_headline, joint=joint_count if name in counted_together else None))
    return tuple(counts)


def _detect(results: AlignedResults, decays: np.ndarray | None) -> dict[str, PairedCounts]:
    """Return which samples have each artefact, by its name. An artefact that no sample has is left out."""
    base, student = results.samples
    has_thumbnails = base.has("look") and student.has("look")
    if not has_thumbnails:
        return {}
    in_base, in_student = find_artefacts(base, student=False), find_artefacts(student)
    if decays is not None:
        partner_drifts = detectors()[DRIFTING].find(Samples(student.partners, student.rows))
        in_student[DRIFTING] &= decays | partner_drifts

    detected = {}
    for name, detector in detectors().items():
        is_measured = not detector.needs or (base.has(detector.needs) and student.has(detector.needs))
        occurs = in_base[name].any() or in_student[name].any()
        if is_measured and occurs:
            detected[name] = PairedCounts(
                in_base[name], in_student[name], base.prompt_numbers, student.prompt_numbers, detector.in_twos
            )
    for name in results.base.inapplicable_artefacts:
        detected.pop(name, None)
    # The student is only too bright if it is the brighter side in more prompts than the base is. The opposite case is
    # counted by the artefact `dim`.
    if BRIGHT in detected and detected[BRIGHT].worse_prompt_count <= detected[BRIGHT].better_prompt_count:
        del detected[BRIGHT]
    return detected


def _joint_count(
    names: list[str], detected: dict[str, PairedCounts], status: str, results: AlignedResults
) -> ArtefactCount:
    """Return the count of the samples that have any of the artefacts `names`. The first name has the largest rise."""
    parts = [detected[name] for name in names]
    in_base = np.any([part.base for part in parts], axis=0)
    in_student = np.any([part.student for part in parts], axis=0)
    with_any = replace(parts[0], base=in_base, student=in_student)
    # Here DRIFTING counts colour casts. Its usual title, "decay over time", is that of the count in decaying_clips.py.
    titles = ["colour casts" if name == DRIFTING else TITLES.get(name, name) for name in names[:MAX_TITLES]]
    if len(names) > MAX_TITLES:
        titles.append("other artefacts")
    count = _count(names[0], f"show {', '.join(titles[:-1])} or {titles[-1]}", with_any, results, status)
    return replace(count, p=PairedCounts.together(parts).p)


def _count(name: str, description: str, marked: PairedCounts, results: AlignedResults, status: str) -> ArtefactCount:
    return ArtefactCount(
        name=name,
        noun=results.sample_noun,
        description=description,
        total=len(marked.student),
        base=int(marked.base.sum()),
        student=int(marked.student.sum()),
        prompts=_prompts_of(results.student_samples, marked.student),
        affected_files=_files_of(results.student_samples, marked.student),
        p=marked.p,
        notable=True,
        status=status,
    )


def _statuses_if_forbidden(gates: Gates, detected: dict[str, PairedCounts]) -> dict[str, str]:
    """Return the status that each allowed artefact would have if the gates allowed none, so that a report can say what
    would have failed."""
    allowed = [name for name in detected if gates.allows(name)]
    if not allowed:
        return {}
    strict = decide_artefacts(replace(gates, forbid=tuple(detected)), detected)
    return {name: strict[name] for name in allowed}


def _deserves_headline(occurrences: PairedCounts, detector: Detector) -> bool:
    """Return whether the verdict's headline names a count although it has passed.

    It does so in two cases. Either no good sample has the artefact (`unambiguous`), and its count has clearly grown. Or
    the base does not have the artefact at all, and the student has it in enough prompts.
    """
    base_share = float(occurrences.base.mean())
    if detector.unambiguous and occurrences.rise > ALLOWED_GROWTH * base_share:
        return True
    if occurrences.base.any():
        return False
    if detector.rare:
        min_prompts, min_rise = HEADLINE_PROMPTS_IF_RARE, HEADLINE_RISE_IF_RARE
    else:
        min_prompts, min_rise = HEADLINE_PROMPTS, HEADLINE_RISE
    return occurrences.worse_prompt_count >= min_prompts and occurrences.rise > min_rise - ROUNDING


def _may_be_chance(occurrences: PairedCounts, detector: Detector) -> bool:
    """Return whether a count is too weak to be listed, because its detector also fires by chance."""
    max_p = MAX_LISTED_P_IF_LARGE if occurrences.rise > LARGE_RISE - ROUNDING else MAX_LISTED_P
    return detector.compares_partners and occurrences.p > max_p


def count_of(
    name: str, description: str, excess: np.ndarray, results: AlignedResults, status: str, notable: bool
) -> ArtefactCount:
    """Return the count of the student's samples that are damaged against a reference, such as their own first frame.

    `excess` (n,) says how badly each sample is damaged, and is 0 for an undamaged sample. The count lists the worst
    prompts first.
    """
    damaged = int(np.count_nonzero(excess))
    worst_first = np.argsort(-excess, kind="stable")[:damaged]
    return ArtefactCount(
        name=name,
        noun=results.sample_noun,
        description=description,
        total=len(excess),
        base=0,
        student=damaged,
        prompts=_prompts_of(results.student_samples, worst_first),
        affected_files=_files_of(results.student_samples, worst_first),
        p=sign_test(damaged, len(excess) - damaged),
        notable=bool(notable),
        status=status,
    )


def _prompts_of(samples: Samples, selection: np.ndarray) -> tuple[str, ...]:
    """Return the ids of the selected samples' prompts, each once. `selection` is a mask or an array of indices."""
    return tuple(dict.fromkeys(samples.prompts[selection].tolist()))


def _files_of(samples: Samples, selection: np.ndarray) -> tuple[str, ...]:
    files = np.array([row["file"] for row in samples.rows], object)
    return tuple(files[selection])
