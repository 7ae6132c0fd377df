"""The table of several models: what each costs, what it keeps of the base, and its verdict.

compare/joint_report.py fills it. The terminal, Markdown and the page show the same cells and notes.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from ..results.saved import SavedResult
from ..speed import Speed, Speedup, rounded

BASE = "base"  # in place of the base's verdict
ABSENT = "–"


@dataclass(frozen=True)
class Kept:
    """A model's value as a share of the base's value, with its 95 % interval."""

    share: float
    low: float
    high: float

    @property
    def percent(self) -> str:
        return f"{100 * self.share:.0f} %"

    def interval(self, without_width: str = "all prompts alike") -> str:
        """Such as "88 to 98", or the words for an interval `without_width`."""
        if math.isclose(self.low, self.high):
            return without_width
        return f"{100 * self.low:.0f} to {100 * self.high:.0f}"


@dataclass(frozen=True)
class Row:
    """One model against the base. `kept` is by topic, such as "motion". `remarks` say what the cells cannot, such as
    why a gate failed. `changes` has a line for each metric."""

    label: str
    saved: SavedResult
    verdict: str
    speedup: Speedup | None = None
    kept: Mapping[str, Kept] = field(default_factory=dict)
    remarks: Sequence[str] = ()
    changes: Sequence[str] = ()

    @property
    def speed(self) -> Speed | None:
        return self.saved.result.speed

    def cost_cells(self) -> list[str]:
        """The calls, the seconds and the speed-up. A question mark follows a figure that is unsure."""
        if self.speed is None:
            return [ABSENT] * 3
        seconds = rounded(self.speed.seconds) + "?" * bool(self.speed.doubt)
        faster = ABSENT
        if self.speedup and self.speedup.end_to_end is not None:
            faster = rounded(self.speedup.end_to_end) + "x" + "?" * bool(self.speedup.doubt)
        return [str(self.speed.network_calls or ABSENT), seconds, faster]


@dataclass(frozen=True)
class Overview:
    """A row for each model, the base first. Reports begin with the `answers`, which are sentences."""

    rows: Sequence[Row]
    answers: Sequence[str]

    @property
    def base(self) -> Row:
        return self.rows[0]

    @property
    def topics(self) -> list[str]:
        """The topics of which any model has a share."""
        return list(dict.fromkeys(topic for row in self.rows for topic in row.kept))

    @property
    def cost_head(self) -> list[str]:
        """The heads of `Row.cost_cells`; none if no model was timed, as with folders of media."""
        return ["calls", "seconds", "speed-up"] if any(row.speed for row in self.rows) else []

    @property
    def head(self) -> list[str]:
        return ["model", *self.cost_head, *(f"{topic} kept" for topic in self.topics), "verdict"]

    def cells(self, row: Row, interval: str = " ({})") -> list[str]:
        """A row's text under `head`. `interval` is the format of an interval after its share."""
        shares = []
        for topic in self.topics:
            kept = row.kept.get(topic)
            if kept:
                shares.append(kept.percent + interval.format(kept.interval("all alike")))
            else:
                shares.append("100 %" if row is self.base else ABSENT)
        return [row.label, *(row.cost_cells() if self.cost_head else []), *shares, row.verdict]

    @property
    def remarks(self) -> list[str]:
        return [remark for row in self.rows for remark in row.remarks]

    @property
    def legend(self) -> list[str]:
        """How to read the table, and which of its times are unsure."""
        result = self.base.saved.result
        sentences = []
        if self.topics:
            sentences.append(f"Shares of the base, with 95 % intervals over {result.units}.")
        sentences.append("Verdicts are those of the default gates.")
        conditions = dict.fromkeys(row.speed.conditions for row in self.rows if row.speed)
        if len(conditions) == 1:
            sentences.append(f"Seconds are for one sample, from prompt to pixels, on {next(iter(conditions))}.")
        elif conditions:
            sentences.append("Seconds are for one sample, from prompt to pixels.")
        lines = [" ".join(sentences)]
        doubts = dict.fromkeys(row.speed.doubt for row in self.rows if row.speed and row.speed.doubt)
        if doubts:
            lines.append(f"? Unsure: {' and '.join(doubts)}. Repeat the benchmark on an idle machine to time it again.")
        return lines
