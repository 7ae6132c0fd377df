"""Writes the one line on the metrics that a pass does not cover because its base is older than they are:

    not checked: subject motion (the base's result is too old); to check, run:
      pdmd bench --suite motion --media base --media student

That is the usual state of a baseline that was stored long ago. So it is no caveat (judging/caveats.py), which would
stand in the headline.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from ...judging.comparison import Comparison
from ...metrics.table import plain_title
from ...results.provenance import without_home
from ...results.saved import SavedResult, can_measure_again, command_for_samples
from . import sentences
from .words import with_and

#: The options that say how to read a folder of samples. A command without them may not find the same pairs.
READING_OPTION = re.compile(r" --(names|prompts|downscale|images|domain|first-frames|limit)\b")


def unchecked_line(comparisons: Sequence[Comparison]) -> str:
    """Return the line for those `comparisons` that passed, or "" if there is nothing to say. They share their base."""
    passed = [comparison for comparison in comparisons if comparison.passed]
    claim = unchecked_claim(passed)
    return f"{claim}; {_how_to_check(passed)}" if claim else ""


def unchecked_claim(comparisons: Sequence[Comparison]) -> str:
    """Say which metrics were not checked in at least one of the comparisons. Return "" if there are none."""
    gaps = []
    for comparison in comparisons:
        if not comparison.same_files:  # otherwise no metric could tell the two sides apart
            gaps += [sentences.UNCHECKED_NEWER.format(metric=plain_title(name)) for name in comparison.newer_than_base]
    return sentences.NOT_CHECKED.format(gaps=with_and(list(dict.fromkeys(gaps)))) if gaps else ""


def _how_to_check(comparisons: Sequence[Comparison]) -> str:
    """Advise a new benchmark of all samples. If some samples are gone, only the user knows how to make them again."""
    results = [comparisons[0].results.base, *(comparison.results.student for comparison in comparisons)]
    # A folder that two results name has been overwritten, and has only the samples of the later result.
    has_each_folder = len({saved.home.resolve() for saved in results}) == len(results)
    if has_each_folder and all(map(_can_read_again, results)):
        return sentences.TO_CHECK.format(command=without_home(command_for_samples(results)))
    return sentences.REPEAT_BASE


def _can_read_again(saved: SavedResult) -> bool:
    """Return whether a result's samples still exist, and can be read without further options."""
    needs_options = saved.is_from_another_tool and READING_OPTION.search(str(saved.result.measured.command))
    return can_measure_again(saved) and not needs_options
