"""Counts of visible faults: "5 of 20 clips stand still" is certain, however wide the interval of a mean is.

The base may have faults too. So a count fails only if it is certain that the student has more of them. With few prompts
nothing is certain: then a fault of most samples is undecided, and named. artefacts/detectors.py defines the faults.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np
from scipy import special

from pdmd.errors import check_known

from ...artefacts.detectors import ARTEFACTS, Artefact, Samples, find_artefacts
from ...media.matching.file_names import listed
from ...paired_tests import UNDECIDED
from ..align.aligned_results import AlignedResults
from ..gate_files import Gates
from .gates import FAILED, PASSED

MISSING = "missing"  # the count of missing_samples.py
#: The student may have a fault in this share of the samples more than the base has.
ALLOWED_RISE = 0.05
#: A fault that rises by more than this share of the samples is named, however few prompts there are.
OBVIOUS_RISE = 0.5
#: Faults that a sample shows by itself get this share of the chance of a false alarm. The others get the rest.
UNPAIRED_ALPHA_SHARE = 0.8
#: A paired fault is listed if the sign test's p is at most the first value (four prompts against none), or at most the
#: second (three against none) if it rose by LISTED_RISE.
LISTED_P, LISTED_P_IF_FREQUENT, LISTED_RISE = 0.07, 0.13, 1 / 6
#: The headline also names a rise that is not certain, if the base does not have the fault at all: from this many
#: prompts and this share of the samples on, or from two prompts on for a rare fault. See reports/viewer.
HEADLINE_PROMPTS, HEADLINE_RISE, HEADLINE_PROMPTS_IF_RARE = 4, 0.25, 2
ROUNDING = 1e-9


@dataclass(frozen=True)
class ArtefactCount:
    """How many samples of the base and of the student have a fault, of `of` each, and the prompts of the student's.
    `what` they are: clips or images. `p` is the one-sided chance of so many more in the student if both are equally
    faulty. A headline names what is `notable`."""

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

    def __str__(self) -> str:
        return f"{self.student} of {self.of} {self.what} {self.says}"

    @property
    def brief(self) -> str:
        """The count for a headline, with the base's count if the base has such samples too."""
        return f"{self} (base: {self.base})" if self.base else str(self)

    @property
    def text(self) -> str:
        """The count with the base's count and the first prompts."""
        return f"{self} (base: {self.base}): {listed(self.prompts)}"


@dataclass(frozen=True)
class _Seen:
    """Which samples of the base and of the student have a fault (n,). `worse` prompts have it in a larger share of the
    student's samples, and `better` prompts in a larger share of the base's."""

    fault: Artefact
    in_base: np.ndarray
    in_student: np.ndarray
    worse: int
    better: int

    @property
    def rise(self) -> float:
        return float(self.in_student.mean() - self.in_base.mean())

    @property
    def p(self) -> float:
        return chance(self.worse, self.better)


def count_artefacts(results: AlignedResults, gates: Gates) -> tuple[ArtefactCount, ...]:
    """The counts of all faults that any sample has, judged together at the gates' level.

    There are none if a result lacks the signs: an older one, or one of the embedded world. Raises UserError if the
    gates allow a fault that does not exist.
    """
    for name in gates.allow or ():
        check_known(f"gates {gates.source}: allow names no fault {name!r}", name, [*ARTEFACTS, MISSING])
    base, student = results.samples
    sightings = _faults_seen(base, student)
    certain = _certain(sightings, gates.share * (1 - gates.level))
    allowed = ARTEFACTS if gates.allow is None else gates.allow
    moving = any(row["frames"] != "1" for row in (*base.rows, *student.rows))
    counts = []
    for name, seen in sightings.items():
        if _is_listed(seen):
            count = ArtefactCount(
                name=name,
                what="clips" if moving else "images",
                says=seen.fault.says,
                of=len(student.rows),
                base=int(seen.in_base.sum()),
                student=int(seen.in_student.sum()),
                prompts=tuple(dict.fromkeys(student.prompts[seen.in_student].tolist())),
                p=seen.p,
                notable=_is_notable(seen, name in certain),
                status=PASSED if name in allowed else _status(seen, name in certain),
            )
            counts.append(count)
    return tuple(counts)


def _faults_seen(base: Samples, student: Samples) -> dict[str, _Seen]:
    """The faults that some sample has, and that both results have the signs for."""
    if not (any(row.get("look") for row in base.rows) and any(row.get("look") for row in student.rows)):
        return {}
    in_base, in_student = find_artefacts(base, student=False), find_artefacts(student)
    sightings = {}
    for name, fault in ARTEFACTS.items():
        unknown = fault.needs and (np.isnan(base.own(fault.needs)).all() or np.isnan(student.own(fault.needs)).all())
        if unknown or not (in_base[name].any() or in_student[name].any()):
            continue
        before, after = _share_by_prompt(base, in_base[name]), _share_by_prompt(student, in_student[name])
        worse, better = int((after > before).sum()), int((after < before).sum())
        if fault.in_twos:
            worse, better = (worse + 1) // 2, (better + 1) // 2
        sightings[name] = _Seen(fault, in_base[name], in_student[name], worse, better)
    return sightings


def _share_by_prompt(samples: Samples, has_fault: np.ndarray) -> np.ndarray:
    return np.bincount(samples.prompt_numbers, has_fault) / np.bincount(samples.prompt_numbers)


def _certain(sightings: Mapping[str, _Seen], alpha: float) -> set[str]:
    """The faults that certainly rose. All of them together have a chance of `alpha` for a false alarm."""
    certain = set[str]()
    for paired, share in (False, UNPAIRED_ALPHA_SHARE), (True, 1 - UNPAIRED_ALPHA_SHARE):
        family = {name: (seen.worse, seen.better) for name, seen in sightings.items() if seen.fault.paired == paired}
        certain |= certainly_more(family, share * alpha)
    return certain


def _is_listed(seen: _Seen) -> bool:
    """Whether the answer mentions a fault at all. Some pairs differ in a paired fault by chance alone."""
    if not seen.fault.paired or seen.rise > OBVIOUS_RISE:
        return True
    return seen.p <= (LISTED_P_IF_FREQUENT if seen.rise > LISTED_RISE - ROUNDING else LISTED_P)


def _is_notable(seen: _Seen, certain: bool) -> bool:
    """Whether the headline names a fault."""
    if seen.rise > OBVIOUS_RISE:
        return True
    if seen.fault.rare:
        enough = seen.worse >= HEADLINE_PROMPTS_IF_RARE
    else:
        enough = seen.worse >= HEADLINE_PROMPTS and seen.rise > HEADLINE_RISE - ROUNDING
    only_student = enough and not seen.in_base.any()
    return seen.rise > ALLOWED_RISE - ROUNDING and (certain or only_student)


def _status(seen: _Seen, certain: bool) -> str:
    obvious = seen.rise > OBVIOUS_RISE
    proven = certain or (obvious and seen.fault.sure)
    if proven and seen.rise > ALLOWED_RISE - ROUNDING:
        return FAILED
    return UNDECIDED if obvious else PASSED


def chance(worse: int, better: int) -> float:
    """The one-sided sign test: the chance of so many worse ones if each of them is like the flip of a coin."""
    return float(special.bdtr(better, worse + better, 0.5))


def certainly_more(discordant: Mapping[str, tuple[int, int]], alpha: float) -> set[str]:
    """The counts that rose, with a chance of at most `alpha` that any of them is a false alarm.

    It is Bonferroni's correction by Tarone (Biometrics 46:515, 1990): a count with so few differences that it can never
    be certain does not make the others less so.
    """
    smallest_p = [0.5 ** (worse + better) for worse, better in discordant.values()]
    tests = 1
    while sum(p <= alpha / tests for p in smallest_p) > tests:
        tests += 1
    return {name for name, (worse, better) in discordant.items() if chance(worse, better) <= alpha / tests}
