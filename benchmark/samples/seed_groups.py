"""Divides a prompt's images into groups of eight seeds, within which their diversity is measured.

Eight is the number in the Phased DMD paper. An entropy grows with the number of images, and the number of pairs grows
with its square. So in groups, a prompt's diversity keeps its meaning, and costs the same for each further seed.
"""

from collections.abc import Sequence

GROUP_SEEDS = 8
#: After a metric's name: the column of items.csv with the value of the sample's group, if its prompt has several.
OF_GROUP = "_of_group"


def in_groups[T](samples: Sequence[T]) -> list[Sequence[T]]:
    """Return a prompt's samples in groups. The last group also takes those that are left over: 20 give 8 and 12."""
    last_start = GROUP_SEEDS * max(0, len(samples) // GROUP_SEEDS - 1)
    groups = [samples[start : start + GROUP_SEEDS] for start in range(0, last_start, GROUP_SEEDS)]
    return [*groups, samples[last_start:]]
