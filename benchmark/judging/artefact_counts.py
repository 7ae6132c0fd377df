"""Counts the samples with each visible artefact, in the student and in the base that it is compared with.

"5 of 20 clips stand still" is a finding, however wide the confidence interval of a mean is. artefacts/faults.py lists
the artefacts and their detectors, which work on the statistics in items.csv. gates.py decides which counts fail. This
module runs the detectors, and decides which counts are worth reporting. The other modules that count faulty samples use
`ArtefactCount` too.

A sample's partner is the other model's sample for the same prompt. A paired artefact, such as blur, is detected by
comparing a sample with its partner. The `gates` are the user's rules for passing, and may allow some artefacts. The
"headline" is the line of a report that gives the verdict.

A `PairedCounts` says which samples of each model have an artefact, whether that artefact is paired or not. Its `rise`
is the student's share of such samples minus the base's share. `worse` and `better` count the prompts in which the
student has more and fewer of them, and `p` is the p-value of a sign test on these two counts.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from operator import attrgetter

import numpy as np

from ..artefacts.detectors import Detector, Samples
from ..artefacts.faults import BRIGHT, DRIFTING, FAULTS, TITLES, detectors, find_artefacts
from ..samples.matching.file_names import listed
from ..stats import ROUNDING, sign_test
from .align.aligned_results import AlignedResults
from .checks import PASSED, Check
from .gate_files import Gates
from .gates import ALLOWED_GROWTH, ALLOWED_RISE, decide_artefacts, decide_with_groups
from .paired_tests import PairedCounts

#: Good samples differ in a paired artefact by chance, so reports only list such an artefact if p is at most LISTED_P.
#: Four worse prompts and no better one give that. If the rise is at least LISTED_RISE, p may be up to
#: LISTED_P_IF_FREQUENT, which three worse prompts give.
LISTED_P, LISTED_P_IF_FREQUENT, LISTED_RISE = 0.07, 0.13, 1 / 6
#: If the base does not have an artefact at all, the headline also names a rise that is not significant. That takes
#: HEADLINE_PROMPTS worse prompts and a rise of HEADLINE_RISE. For an artefact that is rare in good samples, it takes
#: HEADLINE_PROMPTS_IF_RARE worse prompts and a rise of ALLOWED_RISE. See reports/artefacts.
HEADLINE_PROMPTS, HEADLINE_RISE, HEADLINE_PROMPTS_IF_RARE = 4, 0.25, 2
NAMED_PARTS = 2  # a joint count names at most this many of its artefacts


@dataclass(frozen=True)
class ArtefactCount:
    """How many samples have an artefact. It prints as "{student} of {of} {what} {says}": "5 of 20 clips stand still".

    name           the artefact's key in FAULTS
    what           the word for the samples, such as "clips" or "images"
    says           the rest of the sentence, such as "stand still"
    of             the number of samples on each side
    base, student  how many samples of each side have the artefact
    prompts        the ids of the student's affected prompts
    p              the one-sided p-value of the increase
    notable        whether the headline of the verdict mentions the count
    status         "passed", "undecided" or "failed"
    joint          usually None. Several artefacts may be too infrequent to matter alone, and yet get a worse status
                   when counted together. Each then has that status, and `joint` counts the samples with any of them
    """

    name: str
    what: str
    says: str
    of: int
    base: int
    student: int
    prompts: tuple[str, ...]
    p: float
    notable: bool
    status: str
    joint: ArtefactCount | None = None

    old, new = property(attrgetter("base")), property(attrgetter("student"))  # their names in the JSON

    def __str__(self) -> str:
        return f"{self.student} of {self.of} {self.what} {self.says}"

    @property
    def as_judged(self) -> ArtefactCount:
        """The count that has decided the status: the joint count if there is one, and otherwise this count."""
        return self.joint or self

    @property
    def title(self) -> str:
        return "several artefacts" if self.joint else TITLES.get(self.name, self.name)

    @property
    def brief(self) -> str:
        """The judged count for a headline, with the base's count if the base has such samples too."""
        count = self.as_judged
        return f"{count} (base: {count.base})" if count.base else str(count)

    @property
    def stands_out(self) -> bool:
        """Whether a report shows these samples. If the base has such samples too, a few more are no reason to."""
        return self.student > self.base and (self.notable or not self.base)

    def as_check(self) -> Check:
        """Return the count as a finding for the verdict. Its text adds the base's count and the first prompts.

        The check keeps the count's status even if the gates allow the artefact. That is applied later.
        """
        text = f"{self} (base: {self.base}): {listed(self.prompts)}"
        if self.joint:
            text += f"; counted together, {self.brief}"
        return Check(self.name, self.status, text, fault=FAULTS[self.name], evidence=self)


def count_artefacts(
    results: AlignedResults, gates: Gates, decays: np.ndarray | None = None
) -> tuple[ArtefactCount, ...]:
    """Return the count and the status of each artefact that any sample has, except chance findings of paired artefacts.

    There are no counts if a result lacks the artefacts' statistics.

    `decays`, bool (n,), says which of the student's clips get worse as they go on (decaying_clips.py). If it is given,
    a clip's drift in colour only counts if the clip decays, or if its partner drifts too.
    """
    base, student = results.samples
    detected = _detect(base, student, decays)
    for name in results.base.inapplicable_artefacts:
        detected.pop(name, None)
    # `joint_names` are the artefacts that got their status from being counted together (see `ArtefactCount.joint`).
    statuses, joint_names = decide_with_groups(gates, detected)
    joint = _joint_count(joint_names, detected, statuses, results) if len(joint_names) > 1 else None
    statuses |= _statuses_if_forbidden(gates, detected)
    counts = []
    for name, status in statuses.items():
        paired, detector = detected[name], detectors()[name]
        notable = status != PASSED or _deserves_headline(paired, detector)
        if not notable and _may_be_chance(paired, detector):
            continue
        count = ArtefactCount(
            name=name,
            what=results.what,
            says=FAULTS[name].description,
            of=len(student.rows),
            base=int(paired.base.sum()),
            student=int(paired.student.sum()),
            prompts=tuple(dict.fromkeys(student.prompts[paired.student].tolist())),
            p=paired.p,
            notable=notable,
            status=status,
            joint=joint if name in joint_names else None,
        )
        counts.append(count)
    return tuple(counts)


def _joint_count(
    names: list[str], detected: dict[str, PairedCounts], statuses: dict[str, str], results: AlignedResults
) -> ArtefactCount:
    """Return the count of the samples that have any of the artefacts `names`. The first name has the largest rise."""
    student = results.student_samples
    parts = [detected[name] for name in names]
    in_base = np.any([part.base for part in parts], axis=0)
    in_student = np.any([part.student for part in parts], axis=0)
    # The part DRIFTING counts colour casts. "Decay over time" is the title of another count (decaying_clips.py).
    titles = ["colour casts" if name == DRIFTING else TITLES.get(name, name) for name in names[:NAMED_PARTS]]
    if len(names) > NAMED_PARTS:
        titles.append("other artefacts")
    return ArtefactCount(
        name=names[0],
        what=results.what,
        says=f"show {', '.join(titles[:-1])} or {titles[-1]}",
        of=len(student.rows),
        base=int(in_base.sum()),
        student=int(in_student.sum()),
        prompts=tuple(dict.fromkeys(student.prompts[in_student].tolist())),
        p=PairedCounts.together(parts).p,
        notable=True,
        status=statuses[names[0]],
    )


def count_of(
    name: str, says: str, excess: np.ndarray, results: AlignedResults, status: str, notable: bool
) -> ArtefactCount:
    """Return the count of the student's samples that are damaged against a reference, such as their own first frame.

    `excess` (n,) says how badly each sample is damaged, and is 0 for an undamaged sample. The count lists the worst
    prompts first. The other arguments become the fields of the same names.
    """
    damaged = int(np.count_nonzero(excess))
    worst_first = np.argsort(-excess, kind="stable")[:damaged]
    return ArtefactCount(
        name=name,
        what=results.what,
        says=says,
        of=len(excess),
        base=0,
        student=damaged,
        prompts=tuple(dict.fromkeys(results.student_samples.prompts[worst_first].tolist())),
        p=sign_test(damaged, len(excess) - damaged),
        notable=bool(notable),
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


def _detect(base: Samples, student: Samples, decays: np.ndarray | None) -> dict[str, PairedCounts]:
    """Return which samples have each artefact, by its name.

    An artefact is left out if no sample has it, or if a result lacks the statistics for it.
    """
    if not (base.has("look") and student.has("look")):  # the column with each sample's thumbnail
        return {}
    in_base, in_student = find_artefacts(base, student=False), find_artefacts(student)
    if decays is not None:
        partner_drifts = detectors()[DRIFTING].find(Samples(student.partners, student.rows))
        in_student[DRIFTING] &= decays | partner_drifts
    detected = {}
    for name, detector in detectors().items():
        is_measured = not detector.needs or (base.has(detector.needs) and student.has(detector.needs))
        if not is_measured or not (in_base[name].any() or in_student[name].any()):
            continue
        paired = PairedCounts(
            in_base[name], in_student[name], base.prompt_numbers, student.prompt_numbers, detector.in_twos
        )
        # The student is only too bright if it is the brighter side in more prompts than the base is. The opposite case
        # is counted by the artefact `dim`.
        if name == BRIGHT and paired.worse <= paired.better:
            continue
        detected[name] = paired
    return detected


def _deserves_headline(paired: PairedCounts, detector: Detector) -> bool:
    """Return whether the headline names a count although it has passed.

    It does in two cases. An artefact that no good sample has, such as a blank sample, has risen by more than
    ALLOWED_GROWTH times the base's share. Or an artefact is frequent in the student, and absent from the base.
    """
    if detector.unambiguous and paired.rise > ALLOWED_GROWTH * float(paired.base.mean()):
        return True
    if detector.rare:
        min_prompts, min_rise = HEADLINE_PROMPTS_IF_RARE, ALLOWED_RISE
    else:
        min_prompts, min_rise = HEADLINE_PROMPTS, HEADLINE_RISE
    return not paired.base.any() and paired.worse >= min_prompts and paired.rise > min_rise - ROUNDING


def _may_be_chance(paired: PairedCounts, detector: Detector) -> bool:
    """Return whether this is a paired artefact whose rise is too weak to be listed."""
    max_p = LISTED_P_IF_FREQUENT if paired.rise > LISTED_RISE - ROUNDING else LISTED_P
    return detector.paired and paired.p > max_p
