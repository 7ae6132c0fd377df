"""The result of `pdmd.compare` for samples from the same seed, as data and in words.

Each pair is a reference and a new sample that should look the same. A pair fails if it has `damage`, such as blur,
unless the user has `allowed` that cause. It is "redrawn" if the scene is the same, but some things look different. Its
main `fault` decides the advice.

The base class has a `PairCheck` for each pair, and derives `verdict` and `passed` from them.
"""

from collections import Counter
from dataclasses import dataclass
from functools import cached_property

from ..judging.checks import CheckedResult, word
from ..metrics.common.arithmetic import mean
from ..metrics.quality.to_base import PAIR_METRICS
from ..samples.manifest import grouped
from ..stats import Interval
from .check import CheckedPair, PairCheck, Rule


@dataclass(frozen=True)
class Mean:
    """A metric's mean over `n` prompts, with its confidence interval. The interval is None for a single prompt."""

    value: float
    interval: Interval | None
    n: int


@dataclass(frozen=True, repr=False)
class SameSeedComparison(CheckedResult[PairCheck]):
    """The outcomes of all pairs, the worst first.

    `base` and `student` are the names of the two sides, and `rule` has the settings by which the pairs were checked.
    `of_files` is true if the sides are two single files. Each pair has a check, whose evidence is its CheckedPair.
    """

    base: str
    student: str
    rule: Rule
    of_files: bool = False

    def __str__(self) -> str:
        return "\n".join(self.summary)

    __repr__ = __str__

    @cached_property
    def pairs(self) -> list[CheckedPair]:
        return [check.evidence for check in self.checks]

    @property
    def failures(self) -> list[str]:
        return [f"{check.name}: {check.text}" for check in self.failed_checks]

    @property
    def summary(self) -> list[str]:
        """Return the headline and a line for each failed pair. For two single files, the headline says it all."""
        if self.of_files:
            return [self.headline]
        return [self.headline, *self.failures]

    @property
    def headline(self) -> str:
        """Return a line such as "same seed: new against old: FAILED: 2 of 8 pairs (blur)"."""
        prefix = "" if self.of_files else "same seed: "
        return f"{prefix}{self.student} against {self.base}: {word(self.verdict)}: {self.answer}"

    @property
    def answer(self) -> str:
        """Return what was found, followed by the caveats, such as "8 of 8 pairs show the same sample"."""
        if len(self.pairs) == 1:
            answer = self.pairs[0].line
        elif self.passed:
            answer = self._count_of_same()
        else:
            answer = self._count_of_failed()
        separator = ", but " if self.passed else "; "
        return separator.join([answer, *self.caveats])

    def _count_of_same(self) -> str:
        """Say how many pairs show the same sample, and for which allowed causes the other pairs have passed."""
        same = [checked for checked in self.pairs if not checked.allowed]
        text = f"{len(same)} of {len(self.pairs)} pairs show the same sample"
        allowed_causes = {checked.allowed[0].cause for checked in self.pairs if checked.allowed}
        if allowed_causes:
            text += f", and the others are allowed ({', '.join(sorted(allowed_causes))})"
        return text

    def _count_of_failed(self) -> str:
        """Say how many pairs have failed, and for which causes, the most common first."""
        counts = Counter(checked.fault.cause or checked.fault.name for checked in self.pairs if checked.damage)
        causes = ", ".join(cause for cause, _ in counts.most_common())
        return f"{len(self.failed)} of {len(self.pairs)} pairs ({causes})"

    @property
    def next_step(self) -> str:
        """Return the advice for the worst failed pair; empty if the comparison has passed.

        A pair that was merely redrawn is only chosen if no other pair has failed.
        """
        if self.passed:
            return ""
        failed = [checked for checked in self.pairs if checked.damage]
        not_redrawn = [checked for checked in failed if not checked.is_redrawn]
        worst = not_redrawn[0] if not_redrawn else failed[0]
        advice = worst.fault.pair_advice
        if not worst.fault.may_be_intended:
            return advice
        options = " ".join(f"--allow {damage.cause}" for damage in worst.damage if damage.fault.can_be_allowed)
        return f"{advice}; if the change is intended, replace the reference, or add {options}"

    @cached_property
    def means(self) -> dict[str, Mean]:
        """Return the mean of each measured metric, such as PSNR, by name. A prompt's seeds are averaged first."""
        means = {}
        for name, metric in PAIR_METRICS.items():
            measured = [checked for checked in self.pairs if name in checked.metrics]
            prompt_means = []
            for pairs_of_prompt in grouped(measured, lambda checked: checked.pair.prompt).values():
                prompt_means.append(mean(checked.metrics[name] for checked in pairs_of_prompt))
            if prompt_means:
                interval = metric.interval(prompt_means) if len(prompt_means) > 1 else None
                means[name] = Mean(mean(prompt_means), interval, len(prompt_means))
        return means

    def mean_cells(self) -> dict[str, tuple[str, str]]:
        """Return each metric's mean and interval as texts, by the metric's title. An interval may be empty."""
        cells = {}
        for name, average in self.means.items():
            metric, interval = PAIR_METRICS[name], average.interval
            ends = f"{metric.text(interval.low)} to {metric.text(interval.high)}" if interval else ""
            cells[metric.title] = metric.text(average.value), ends
        return cells
