"""Lists the rules that change a metric's values, or leave some out, before the values are judged.

A rule that has touched any prompt leaves a `Correction` in the metric's `PairedValues`. So a report can tell how far
the rules have moved a figure (align/corrected_values.py), and reports/real counts what each rule does to real models.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from .evidence import Basis

#: The student's value as a share of the base's, on each basis.
Shares = Mapping[Basis, float]


class Rule(Enum):
    """Each rule's value says what it does. The comment names the file in align/ that applies it."""

    # pair_metrics.py
    BLANK_FRAMES = "blank frames, noise and cuts count as still"
    UNUSABLE_PAIRS = "the samples that were not judged are left out"
    PURE_NOISE = "pure noise has no motion, detail or diversity"
    # motion_values.py
    SLOW_DRIFT = "slow drift is no loss and no gain"
    # equal_noise.py
    EQUAL_NOISE = "noise is made equal, or else the prompt is left out"
    # subjects.py
    WITH_SUBJECT = "only prompts with a subject count"
    TOO_FAST = "subjects that are too fast for DIS on both sides are left out"
    ACROSS_CAMERA = "a followed subject is compared across the camera's move"
    # motion_values.py and subjects.py
    FLOOR = "what stands still gets the least visible motion"


@dataclass(frozen=True)
class Correction:
    """What one rule did to one metric.

    note           a line that tells the user so
    prompts        the prompts whose values it has changed or left out
    before, after  the student's shares of the base's value; empty if the base has nothing to lose

    `values_before` and `values_after` have the base's and the student's value of every prompt, by its id.
    """

    rule: Rule
    note: str
    prompts: frozenset[str]
    before: Shares
    after: Shares
    values_before: Mapping[str, tuple[float, float]]
    values_after: Mapping[str, tuple[float, float]]
