"""Decides how prominently a report shows the count of an artefact. That never changes the verdict.

A count that has not passed is always in the headline. A count that has passed is usually just listed. For example,
with 20 clips and a base without any artefact:

    8 clips are blurred   fails, and so is in the headline
    2 clips stand still   passes, but is in the headline, because good clips hardly ever stand still
    2 clips flicker       passes, and is listed
    2 clips are blurred   passes, and is hidden, because the detector of blur also fires by chance
"""

from enum import Enum, auto

from ...artefacts.detectors import Detector
from ...stats import ROUNDING
from ..checks import PASSED
from .count_rules import ALLOWED_GROWTH, ALLOWED_RISE
from .paired_counts import PairedCounts

#: An artefact that the base lacks is in the headline if at least HEADLINE_PROMPTS prompts have it, and at least the
#: share HEADLINE_RISE of the samples (reports/artefacts).
HEADLINE_PROMPTS, HEADLINE_RISE = 4, 0.25
#: The same for an artefact that is rare in good samples.
HEADLINE_PROMPTS_IF_RARE, HEADLINE_RISE_IF_RARE = 2, ALLOWED_RISE
#: A count that may come from chance is listed up to this p-value. 4 worse prompts and no better prompt give 0.0625.
MAX_LISTED_P = 0.07
#: After a rise of at least LARGE_RISE, the 0.125 of 3 worse prompts is enough.
LARGE_RISE, MAX_LISTED_P_IF_LARGE = 1 / 6, 0.13


class Prominence(Enum):
    HEADLINE = auto()
    LISTED = auto()
    HIDDEN = auto()


def prominence_of(count: PairedCounts, status: str, detector: Detector) -> Prominence:
    if status != PASSED or _is_worth_a_headline(count, detector):
        return Prominence.HEADLINE
    return Prominence.HIDDEN if _may_be_chance(count, detector) else Prominence.LISTED


def _is_worth_a_headline(count: PairedCounts, detector: Detector) -> bool:
    if detector.unambiguous and count.rise > ALLOWED_GROWTH * count.base.mean():  # no good sample looks like this
        return True
    if count.base.any():
        return False
    if detector.rare:
        return count.worse_prompt_count >= HEADLINE_PROMPTS_IF_RARE and count.rise > HEADLINE_RISE_IF_RARE - ROUNDING
    return count.worse_prompt_count >= HEADLINE_PROMPTS and count.rise > HEADLINE_RISE - ROUNDING


def _may_be_chance(count: PairedCounts, detector: Detector) -> bool:
    """Return whether a weak count comes from a detector that compares partners, which differ by chance too."""
    max_p = MAX_LISTED_P_IF_LARGE if count.rise > LARGE_RISE - ROUNDING else MAX_LISTED_P
    return detector.compares_partners and count.p > max_p
