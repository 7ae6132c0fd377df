"""Holds one metric's value for each prompt, in the base and in the student, ready for a gate.

    values = PairedValues("lpips", "higher", base=np.array([0.5, 0.7]), student=np.array([0.4, 0.4]))
    values.losses.loss  # 0.2, the mean drop; `values.losses.interval(...)` gives its confidence interval

For most metrics that is all. Optical flow is compared by its ratio, which means nothing if a clip stands still. So a
flow that is too small to see is raised to a floor, and a prompt that stands still in both models is left out. In this
example, the least visible flow is 0.25 pixels a frame:

    base  student  `losses` compares  because
    8.0   6.0      8.0 with 6.0       both move
    1.0   0.0      1.0 with 0.25      the floor is the least visible flow,
    5.0   0.0      5.0 with 0.5       or a tenth of the prompt's larger flow if that is more
    0.02  0.2      nothing            neither moves visibly

A suite with several seeds is judged "over seeds" (scales.py), which needs the value of every single clip, or of every
group of images. These values are a second `PairedValues`, in the field `clips`, where each takes the place of a prompt.
With 100 prompts and 4 seeds, `values.base` has 100 entries, and `values.clips.base` has 400.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import compress

import numpy as np

from ..metrics.common.spec import MetricSpec
from ..metrics.optical_flow import MAX_SLOW_DRIFT
from ..metrics.table import FLOW, gate_spec, parse_name, spec
from .corrections import Correction
from .scales import FLOW_FLOOR, Difference, Halves, MeanShare, Ratio, RisingRatio, Share, scale_of

#: Flow below this share of another flow looks like no motion beside it.
VISIBLE_SHARE = 0.1
#: The fewest prompts that get an interval. With fewer, all prompts lose too often by chance.
MIN_PROMPTS = 4


@dataclass(frozen=True)
class PairedValues:
    """A metric's values in the base and the student, float64 (n,), for the prompts `ids` that have a value in both."""

    metric: str
    direction: str  # which values are better: "higher" or "lower"
    base: np.ndarray
    student: np.ndarray
    ids: tuple[str, ...] = ()
    unit: str = ""
    same_files: bool = False  # both results were measured on the same files, so there is no loss at all
    problem: str | None = None  # why the metric cannot be judged, such as a cell that holds no number
    scale_name: str = ""  # the scale that the results record for the metric, such as "ratio"
    user_spec: MetricSpec | None = None  # the definition of a user's metric; None for a built-in metric
    corrections: tuple[Correction, ...] = ()  # what each rule has done to the stored values, in order

    #: For `content`: whether the base has one sample for each prompt. That sample was then compared with itself, so the
    #: base's values are perfect, and even a good student seems to lose a little.
    base_against_itself: bool = False
    #: For sharpness: the student's contrast over the base's (n,). More contrast alone raises the sharpness.
    contrast_gain: np.ndarray | None = None

    # For the metrics of motion. align/ sets these fields.
    #: The prompts in which both models only drift, too slowly for anybody to see. They are no loss and no gain.
    nearly_still: frozenset[str] = frozenset()
    #: The prompts that move visibly in either model even if their flow is low, as when only a small object moves.
    moving_visibly: frozenset[str] = frozenset()
    #: Both models' means before the corrections that depend on the other model, such as equal noise. Only for reports.
    measured_means: tuple[float, float] | None = None
    #: Whether `losses` raises the flow to its floor. This is only False while align/ applies its corrections one by
    #: one, the floor last, to record how far each of them moves the loss.
    has_floor: bool = True

    # For an interval over seeds
    clips: PairedValues | None = None  # the values of the single clips
    halves: Halves | None = None  # only set in those `clips`: the prompt and the seed of each pair of clips

    @property
    def judged(self) -> PairedValues:
        """The values from which the loss and its interval are computed: the `clips`, if there are any."""
        return self.clips or self

    @property
    def swapped(self) -> PairedValues:
        """The values with the base and the student swapped."""
        return replace(self, base=self.student, student=self.base, clips=self.clips.swapped if self.clips else None)

    @property
    def is_secondary(self) -> bool:
        """Whether the metric's gate is a secondary gate, which only backs up the main ones."""
        return (self.user_spec or gate_spec(self.metric)).secondary

    @property
    def wording(self) -> tuple[str, str]:
        """The words for a better and for a worse value."""
        metric_spec = self.user_spec or spec(self.metric)
        return metric_spec.better, metric_spec.worse

    @property
    def quantity(self) -> str:
        return parse_name(self.metric).quantity

    @property
    def is_flow(self) -> bool:
        return self.quantity == FLOW

    def of_prompts(self, ids: Collection[str]) -> PairedValues:
        """Return the values of only these prompts, in their present order."""
        is_kept = self._is_among(frozenset(ids))
        gain = None if self.contrast_gain is None else self.contrast_gain[is_kept]
        kept_ids = tuple(compress(self.ids, is_kept))
        return replace(self, ids=kept_ids, base=self.base[is_kept], student=self.student[is_kept], contrast_gain=gain)

    @cached_property
    def scale(self) -> type[Difference]:
        """The class that compares these values, such as `Difference` or `Ratio`."""
        scale = scale_of(self.metric, self.base, self.student, self.scale_name)
        if scale is Share and self.halves:  # Share has no interval over seeds
            return MeanShare
        if issubclass(scale, Ratio) and self.direction == "lower":
            return RisingRatio
        return scale

    @cached_property
    def losses(self) -> Difference:
        """The `scale`, filled with both models' values. It has the student's `loss` and its `interval`."""
        # In a prompt that is nearly still, the student gets the base's value, and so neither loses nor gains.
        student = np.where(self._is_among(self.nearly_still), self.base, self.student)
        if self.is_flow:
            base, student = self._with_floor(self.base, student)
            counted = self.is_visible if self.base_moves else None  # if the base never moves, all prompts count
            return self.scale(base, student, counted, self.halves)
        # A scale counts a drop from `first` to `second` as a loss. If lower values are better, a rise is the loss.
        first, second = (self.base, student) if self.direction == "higher" else (student, self.base)
        return self.scale(first, second, halves=self.halves)

    # Only for optical flow

    @cached_property
    def _least_visible_flow(self) -> np.ndarray:
        """The flow above which each prompt counts as moving (n,), in pixels a frame.

        A clip looks still beside clips that move much faster. So the limit is VISIBLE_SHARE of the base's mean flow,
        but between FLOW_FLOOR (0.01) and MAX_SLOW_DRIFT (0.25). With a mean flow of 2, for example, it is 0.2. The
        prompts in `moving_visibly` are known to move, so their limit is only FLOW_FLOOR.
        """
        mean = self.base.mean() if len(self.base) else 0.0
        usual_limit = np.clip(VISIBLE_SHARE * mean, FLOW_FLOOR, MAX_SLOW_DRIFT)
        return np.where(self._is_among(self.moving_visibly), FLOW_FLOOR, usual_limit)

    def _with_floor(self, base: np.ndarray, student: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """Return both flows (n,), raised to each prompt's floor. The table at the top of this file has examples."""
        if not self.has_floor:
            return base, student
        floor = np.maximum(self._least_visible_flow, VISIBLE_SHARE * np.maximum(base, student))
        if self.halves:  # a single clip also looks still beside the base's clips of the same prompt
            floor = np.maximum(floor, VISIBLE_SHARE * self.halves.prompt_means(base))
        return np.maximum(base, floor), np.maximum(student, floor)

    @cached_property
    def is_visible(self) -> np.ndarray:
        """Which prompts move visibly in at least one model, bool (n,).

        In `clips`, all clips of a prompt count if any of them moves, so that every prompt keeps the same weight.
        """
        moves = np.maximum(self.base, self.student) > self._least_visible_flow
        moves &= ~self._is_among(self.nearly_still)
        return (self.halves.prompt_means(moves) > 0) if self.halves else moves

    @property
    def base_moves(self) -> bool:
        """Whether the base has any visible motion to lose."""
        return bool((self.is_visible & (self.base > self._least_visible_flow)).any())

    @property
    def stopped(self) -> int:
        """How many more prompts stand still in the student than in the base; 0 for metrics other than optical flow."""
        if not self.is_flow:
            return 0
        still_in_student, still_in_base = self.student <= FLOW_FLOOR, self.base <= FLOW_FLOOR
        return int(still_in_student[self.is_visible].sum() - still_in_base[self.is_visible].sum())

    def _is_among(self, ids: frozenset[str]) -> np.ndarray:
        """Return which prompts have one of these ids, bool (n,). Values without `ids` match none."""
        return np.array([key in ids for key in self.ids]) if self.ids else np.zeros(len(self.base), bool)
