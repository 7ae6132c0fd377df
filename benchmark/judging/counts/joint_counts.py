"""Chooses the groups of artefacts that are also counted together.

Damage of several kinds must weigh no less than damage of one kind. If 3 clips flicker, 3 others are blurred and 3 more
are blank, each count alone is too small to prove a rise, although 9 clips are bad. So count_rules.py also judges "joint
counts", which count the samples that have any artefact of a group.

A "total failure" is a sample that is blank, pure noise or frozen. It hides the sample's other artefacts.
"""

from collections.abc import Mapping, Sequence

from ...artefacts.faults import BRIGHT, TOTAL_FAILURES, detectors
from .paired_counts import PairedCounts


def groups_of(names: Sequence[str], total_failures: list[str], counts: Mapping[str, PairedCounts]) -> list[list[str]]:
    """Return the groups to count among the artefacts `names`. `total_failures` are those that the student has caused,
    as `discount_hidden_artefacts` returns them."""
    groups = _nested_groups(names)
    if total_failures:
        groups.append(total_failures)
        # If 4 clips flicker and 3 are blank, up to 7 may have gone wrong in the same way. Each such group has only one
        # other artefact, because in a larger group an unrelated artefact of the base could cancel the rise.
        risen = [name for name in names if name not in total_failures and counts[name].rise > 0]
        groups += [[name, *total_failures] for name in risen]
    return groups


def _nested_groups(names: Sequence[str]) -> list[list[str]]:
    """Return up to four groups, from the narrowest to the group of all artefacts.

    One group of all would not do, since a group needs as much proof as its most demanding member. So each narrower
    group leaves out the most demanding of the artefacts that remain:

    1. All artefacts.
    2. Without those that always hit two samples at once (`in_twos`), like duplicates. Two cases count only as one.
    3. Also without those that are found by comparing a sample with its partner, like blur. They get
       only a small share of the false-alarm rate.
    4. Only those that no good sample has (`unambiguous`), like blank samples. An obvious rise of these needs no proof.
    """
    # "Bright" and "dim" are two views of one difference: if the student's sample is too bright, the base's sample
    # counts as dim. In one group they would cancel each other, so "dim" is left out.
    if BRIGHT in names:
        names = [name for name in names if name != "dim"]
    detector_of = detectors()
    independent = [name for name in names if not detector_of[name].in_twos]
    seen_in_one_sample = [name for name in independent if not detector_of[name].compares_partners]
    unambiguous = [name for name in seen_in_one_sample if detector_of[name].unambiguous]
    return [group for group in (unambiguous, seen_in_one_sample, independent, list(names)) if len(group) > 1]


def discount_hidden_artefacts(
    names: Sequence[str], counts: Mapping[str, PairedCounts]
) -> tuple[list[str], Mapping[str, PairedCounts]]:
    """Return the total failures among `names` that are the student's fault, and the counts corrected for them.

    For example, the base's clip for a prompt flickers, and the student's clip is blank. The flicker seems to have
    improved, which would cancel a real rise in another prompt. So that prompt's flicker is cleared for both models.

    A total failure that has become rarer in any prompt comes and goes by chance, and is not the student's fault.
    """
    total_failures = []
    for failure in TOTAL_FAILURES:  # in this order, since a blank clip hides that it stands still
        if failure in names and counts[failure].better_prompt_count == 0:
            total_failures.append(failure)
            counts = {name: count.without_gains_from(counts[failure]) for name, count in counts.items()}
    return total_failures, counts


def main_artefacts(names: Sequence[str], together: PairedCounts, counts: Mapping[str, PairedCounts]) -> list[str]:
    """Return the artefacts of a group that are worth reporting, the largest rise first.

    After the first, an artefact is skipped if it has not risen, or if the earlier artefacts cover all its samples.
    """
    main: list[str] = []
    unexplained = together.student
    for name in sorted(names, key=lambda name: -counts[name].rise):
        if not main or (counts[name].rise > 0 and (unexplained & counts[name].student).any()):
            main.append(name)
            unexplained = unexplained & ~counts[name].student
    return main
