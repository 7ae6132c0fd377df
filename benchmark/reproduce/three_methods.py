"""The page `three-methods`: DMD, DMD with SGTS and Phased DMD at equal cost, judged as reports/paper/protocol.md says.

replicates.py makes its measurements.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from matplotlib.figure import Figure

from pdmd.io.files import write_text, write_whole

from .. import stats
from ..report.markdown import grid
from .paper_page import origin
from .replicates import FIRST_SEED, REPLICATES, ROWS, TEACHER, UNTRAINED, complete
from .students import ReproduceOptions
from .tables import THREE_METHODS
from .verdict import ALPHA, t_test

#: The saved line of each row, for each replicate.
Replicates = Sequence[Mapping[str, Mapping[str, Any]]]
LABELS = {TEACHER: "teacher", UNTRAINED: "teacher, untrained", "dmd": "DMD", "sgts": "DMD with SGTS"}
LABELS |= {"phased": "Phased DMD"}


@dataclass(frozen=True)
class Measure:
    """A column. `key` names its value in a saved line. A `relative` measure is shown as a share of the teacher's value
    in the same replicate. A value is multiplied by `scale`, and has `digits` decimals and the `unit`."""

    key: str
    title: str
    relative: bool = False
    scale: float = 100
    digits: int = 0
    unit: str = " %"

    def of(self, row: str, replicates: Replicates) -> np.ndarray:
        """A row's value in each replicate."""
        values = np.array([lines[row]["values"][self.key] for lines in replicates])
        if self.relative:
            values = values / [lines[TEACHER]["values"][self.key] for lines in replicates]
        return self.scale * values

    def text(self, values: np.ndarray, sign: str = "", unit: str | None = None) -> str:
        """The mean of the replicates, with its interval unless they are all equal."""
        style = f"{sign}z.{self.digits}f"
        mean = f"{values.mean():{style}}{self.unit if unit is None else unit}"
        interval = stats.t_interval(values)
        if interval is None or stats.all_equal(values):
            return mean
        return f"{mean} ({interval.low:{style}} to {interval.high:{style}})"


#: The three questions.
TESTED = (
    Measure("distance", "distance to the teacher", scale=1, digits=3, unit=""),
    Measure("optical_flow", "motion (RAFT)", relative=True),
    Measure("lpips", "diversity (LPIPS)", relative=True),
)
FIDELITY = Measure("fidelity", "fidelity of clips", digits=1)
OTHERS = (
    Measure("distance_same_noise", "distance, same noise", scale=1, digits=3, unit=""),
    Measure("dynamic_degree", "dynamic degree (RAFT)"),
    Measure("optical_flow_dis", "motion (DIS)", relative=True),
    Measure("dinov2_similarity", "DINOv2 similarity", scale=1, digits=3, unit=""),
    Measure("image_fidelity", "fidelity of images", digits=1),
)


def make(options: ReproduceOptions) -> Path:
    """Train and measure what is missing, and write the page with its picture. Returns the page's path."""
    replicates = complete(options)
    page = options.out / f"{THREE_METHODS}.md"
    plot(replicates, page.with_suffix(".png"))
    seeds = f"{FIRST_SEED} to {FIRST_SEED + len(replicates) - 1}" if len(replicates) > 1 else FIRST_SEED
    text = f"""# DMD, DMD with SGTS and Phased DMD at equal cost

{verdicts(replicates)}

{table(replicates, [*TESTED, FIDELITY], with_calls=True)}

![The three measures for each model: a dot for each replicate, and their mean with its interval]({THREE_METHODS}.png)

A value is the mean over the training seeds {seeds}, with its 95 % interval. Motion and diversity are shares of the
teacher's. The distance is `frechet_sprites` to a draw of the teacher from other noises, so the teacher's own row shows
what no difference looks like.

## Further measures

These decide nothing. A lower similarity means more diversity.

{table(replicates, OTHERS)}

{_sources(replicates)}

{origin(options)}
"""
    write_text(page, text)
    return page


def table(replicates: Replicates, measures: Sequence[Measure], with_calls: bool = False) -> str:
    """A Markdown table with a row for each model."""
    rows = []
    for row in ROWS:
        calls = [replicates[0][row]["network_calls"]] if with_calls else []
        rows.append([LABELS[row], *calls, *(measure.text(measure.of(row, replicates)) for measure in measures)])
    return grid(["", *["calls"] * with_calls, *(measure.title for measure in measures)], rows)


def verdicts(replicates: Replicates) -> str:
    """The test of Phased DMD against SGTS for each question, as a Markdown table."""
    if len(replicates) < REPLICATES:
        return f"**No verdict:** the protocol tests {REPLICATES} replicates, and this page has {len(replicates)}."
    leads = [measure.of("phased", replicates) - measure.of("sgts", replicates) for measure in TESTED]
    steps = stats.holm([t_test(lead) or 0.0 for lead in leads], ALPHA)
    rows = []
    for measure, lead, step in zip(TESTED, leads, steps, strict=True):
        unit, interval = " points" if measure.unit else "", stats.t_interval(lead)
        assert interval is not None
        if step.rejected:
            verdict = f"**{'higher' if lead.mean() > 0 else 'lower'} for Phased DMD**"
        else:
            verdict = f"equal to within {max(-interval.low, interval.high):.{measure.digits}f}{unit}"
        rows.append([measure.title, verdict, measure.text(lead, "+", unit), f"{step.adjusted:.2g}"])
    return grid(["", "verdict", "Phased DMD less SGTS", "p after Holm"], rows)


def _sources(replicates: Replicates) -> str:
    """The commits and the metrics' weights behind the values."""
    lines = [replicate[TEACHER] for replicate in replicates]
    commits = sorted({line["commit"] for line in lines})
    weights = set()
    for line in lines:
        weights |= {f"{name} {checksum[:8]}" for name, checksum in line["weights"].items()}
    return f"Measured at commit {', '.join(commits)}, with the weights {', '.join(sorted(weights))}."


def plot(replicates: Replicates, path: Path) -> None:
    """A panel for each question, with the teacher's mean as a dashed line."""
    figure = Figure(figsize=(9, 2.4), dpi=150, layout="constrained")
    for axis, measure in zip(figure.subplots(1, len(TESTED), sharey=True), TESTED, strict=True):
        for y, row in enumerate(ROWS):
            values = measure.of(row, replicates)
            colour = "#6b7280" if row in (TEACHER, UNTRAINED) else "#2f6feb"
            axis.plot(values, np.full(len(values), y), "o", color=colour, alpha=0.3, ms=4, mew=0)
            axis.plot(values.mean(), y, "|", color=colour, ms=12, mew=2)
            if interval := stats.t_interval(values):
                axis.plot([interval.low, interval.high], [y, y], color=colour, lw=2)
        axis.axvline(measure.of(TEACHER, replicates).mean(), color="#6b7280", lw=0.8, ls="--")
        axis.set_title(measure.title + (", % of the teacher's" if measure.relative else ""), fontsize=9)
        axis.set_yticks(range(len(ROWS)), [LABELS[row] for row in ROWS])
        axis.set_ylim(len(ROWS) - 0.5, -0.5)
        axis.tick_params(labelsize=9, left=False)
        axis.spines[["top", "right", "left"]].set_visible(False)
    write_whole(path, lambda part: figure.savefig(part))
