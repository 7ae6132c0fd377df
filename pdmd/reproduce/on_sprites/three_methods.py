"""Writes the pages of `pdmd reproduce three-methods` and `pdmd reproduce paper-baselines`.

Both pages compare DMD, SGTS and Phased DMD at equal training compute on `sprites`. A protocol in reports/paper fixed
each page's tests in advance.

`sprites` is pdmd's toy teacher, and SGTS is DMD with stochastic gradient truncation. A "row" is one of the compared
models. A "replicate" repeats all rows with its own training seed and sampling noise, and the tests are over replicates.
"Fidelity" is prompt accuracy. Start at `make`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np
from matplotlib.figure import Figure

from pdmd.benchmark import stats
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.io.outputs import write_output, write_plot

from ..paper_page import origin
from ..students import ReproduceOptions
from ..tables import PAPER_BASELINES, THREE_METHODS
from ..verdict import ALPHA, holm, t_test, why_fidelities_differ
from .replicates import (
    FIRST_SEED,
    REPLICATES,
    STUDENTS,
    TEACHER,
    UNDISTILLED_CFG,
    UNDISTILLED_NO_CFG,
    Replicate,
    measured_replicates,
    training_compute,
)

#: For each replicate, the saved measurements of each row: `replicates[0]["sgts"]["values"]["lpips"]` is a number.
Replicates = Sequence[Mapping[str, Mapping[str, Any]]]
LABELS = {
    TEACHER: "teacher",
    UNDISTILLED_CFG: "undistilled, 2 steps with CFG",
    UNDISTILLED_NO_CFG: "undistilled, 4 steps without CFG",
    "dmd": "DMD, one step",
    "few-step": "DMD, four steps",
    "sgts": "SGTS",
    "sgts-2-networks": "SGTS, two networks",
    "phased": "Phased DMD",
    "phased-4-phases": "Phased DMD, four phases",
}


@dataclass(frozen=True)
class Protocol:
    """What the `file` in reports/paper fixes: a page's rows, and the pairs of rows that it tests.

    `question` opens the page.
    """

    title: str
    question: str
    file: str
    rows: tuple[str, ...]
    comparisons: tuple[tuple[str, str], ...]


PROTOCOLS = {
    THREE_METHODS: Protocol(
        "One-step DMD, SGTS and Phased DMD at equal training compute",
        "Does Phased DMD beat SGTS with one network, in motion, diversity or closeness to the teacher?\n"
        "In the results that come with pdmd, no lead is established.",
        "protocol.md",
        (TEACHER, UNDISTILLED_CFG, "dmd", "sgts", "phased"),
        (("phased", "sgts"),),
    ),
    PAPER_BASELINES: Protocol(
        "Phased DMD against the paper's other methods",
        "Does Phased DMD beat the methods that its paper compares it with, and do four phases beat two?\n"
        "In the results that come with pdmd, no test shows a difference in motion, diversity or closeness to the "
        "teacher.",
        "protocol-baselines.md",
        tuple(LABELS),
        (("phased", "few-step"), ("phased", "sgts-2-networks"), ("phased-4-phases", "phased")),
    ),
}


@dataclass(frozen=True)
class Measure:
    """A quantity that has a column in the tables.

    key       its key among the saved "values" of a row
    relative  whether it is shown as a share of the teacher's value in the same replicate
    scale     the factor by which values are multiplied; 100 gives percentages
    digits    the number of decimals that are shown
    """

    key: str
    title: str
    relative: bool = False
    scale: float = 100
    digits: int = 0
    unit: str = " %"

    def of(self, row: str, replicates: Replicates) -> np.ndarray:
        """Return a row's value in each replicate, as it is shown."""
        values = np.array([replicate[row]["values"][self.key] for replicate in replicates])
        if self.relative:
            values = values / [replicate[TEACHER]["values"][self.key] for replicate in replicates]
        return self.scale * values

    def text(self, values: np.ndarray, sign: str = "", unit: str | None = None) -> str:
        """Return the mean of the replicates' values as text, with its 95 % interval unless the values are all equal.

        `sign` is "+" to show the sign of positive numbers too. `unit` replaces the measure's unit.
        """
        if unit is None:
            unit = self.unit
        style = f"{sign}z.{self.digits}f"  # z turns -0 into 0
        mean = f"{values.mean():{style}}{unit}"
        interval = stats.t_interval(values)
        if interval is None or np.ptp(values) <= stats.ROUNDING:
            return mean
        return f"{mean} ({interval.low:{style}} to {interval.high:{style}})"

    def difference_text(self, differences: np.ndarray) -> str:
        """Return the mean of the replicates' differences with its sign and interval. Percentages differ by points."""
        return self.text(differences, "+", " points" if self.unit else "")


DISTANCE = Measure("distance", "distance to the teacher", scale=1, digits=3, unit="")
MOTION = Measure("optical_flow", "motion of clips (RAFT)", relative=True)
DIVERSITY = Measure("lpips", "diversity of images (LPIPS)", relative=True)
CLIP_FIDELITY = Measure("fidelity", "prompt accuracy of clips", digits=1)
IMAGE_FIDELITY = Measure("image_fidelity", "prompt accuracy of images", digits=1)
#: The measures in which each pair of rows is tested.
TESTED = (DISTANCE, MOTION, DIVERSITY)
#: Samples that miss their prompt can pass for motion and diversity. So each of these two measures is shown beside the
#: fidelity (prompt accuracy) of the same samples.
FIDELITY_OF = {MOTION: CLIP_FIDELITY, DIVERSITY: IMAGE_FIDELITY}
COLUMNS = (DISTANCE, MOTION, CLIP_FIDELITY, DIVERSITY, IMAGE_FIDELITY)
OTHERS = (
    Measure("distance_same_noise", "distance, same noise", scale=1, digits=3, unit=""),
    Measure("dynamic_degree", "dynamic degree (RAFT)"),
    Measure("optical_flow_dis", "motion (DIS)", relative=True),
    Measure("dinov2_similarity", "DINOv2 similarity", scale=1, digits=3, unit=""),
)


def make(name: str, options: ReproduceOptions) -> Path:
    """Write the page of one of PROTOCOLS with its picture, and return the page's path.

    Models that have no saved values are trained and measured first.
    """
    protocol = PROTOCOLS[name]
    replicates = measured_replicates(options, protocol.rows)
    page = options.out / f"{name}.md"
    plot(replicates, protocol.rows, page.with_suffix(".png"))
    seeds = f"{FIRST_SEED} to {FIRST_SEED + len(replicates) - 1}" if len(replicates) > 1 else FIRST_SEED
    text = f"""# {protocol.title}

{protocol.question}
The teacher is the toy `sprites`, which makes clips of slow shapes. SGTS (stochastic gradient truncation) is the usual
way to train DMD in several steps, and [How distillation works](../../docs/methods.md) explains it and the other terms.

{verdicts(replicates, protocol.comparisons)}

[The protocol]({protocol.file}) fixed these tests in advance. Holm's correction covers all of them, but not the
intervals. † marks models that [differ in prompt accuracy](README.md#how-to-read-the-pages) on the same clips or images.
For these models we give no verdict on diversity or motion, because samples that miss their prompt can raise both.

## All models

{table(replicates, protocol.rows, COLUMNS, with_nfe=True)}

![The table's measures for each model: a dot for each replicate, and their mean with its interval]({name}.png)

A value is the mean over the training seeds {seeds}, with its 95 % interval. Motion and diversity are shares of the
teacher's. The distance is `frechet_sprites` to a draw of the teacher from other noises, so the teacher's own row shows
what no difference looks like.

## Further measures

These decide nothing. A lower similarity means more diversity.

{table(replicates, protocol.rows, OTHERS)}

## Training compute

The unit is a forward pass of one sample. A backward pass counts as two.

{costs(options, protocol.rows)}

{_sources(replicates, protocol.rows)}

{origin(options)}
"""
    write_output(page, text)
    return page


def table(replicates: Replicates, rows: Sequence[str], measures: Sequence[Measure], with_nfe: bool = False) -> str:
    """Return a Markdown table of these models and measures. `with_nfe` adds each model's network calls per sample."""
    header = ["", "NFE"] if with_nfe else [""]
    header += [measure.title for measure in measures]
    body = []
    for row in rows:
        cells = [LABELS[row]]
        if with_nfe:
            cells.append(replicates[0][row]["network_calls"])
        cells += [measure.text(measure.of(row, replicates)) for measure in measures]
        body.append(cells)
    return grid(header, body)


def verdicts(replicates: Replicates, comparisons: Sequence[tuple[str, str]]) -> str:
    """Return a Markdown table with a t test of each pair of rows in each TESTED measure.

    Holm's correction covers all these tests together.
    """
    if len(replicates) < REPLICATES:
        return f"**No verdict:** the protocol tests {REPLICATES} replicates, and this page has {len(replicates)}."
    tests = list(product(comparisons, TESTED))
    # For each test: by how much the first row exceeds the second, in each replicate.
    leads = [measure.of(first, replicates) - measure.of(second, replicates) for (first, second), measure in tests]
    # `or 0.0` only serves the type checker: with this many replicates, `t_test` never returns None.
    p_values = holm([t_test(lead) or 0.0 for lead in leads])
    body = []
    for ((first, second), measure), lead, p in zip(tests, leads, p_values, strict=True):
        verdict = "no difference shown"
        if p <= ALPHA:
            verdict = "**higher**" if lead.mean() > 0 else "**lower**"
        fidelity = ""
        if measure in FIDELITY_OF:
            fidelity = _fidelity_gap(FIDELITY_OF[measure], first, second, replicates)
        models = [LABELS[first], LABELS[second]]
        body.append([*models, measure.title, verdict, measure.difference_text(lead), f"{p:.2g}", fidelity])
    columns = ["model", "against", "measure", "test", "difference", "p after Holm", "difference in prompt accuracy"]
    return grid(columns, body)


def _fidelity_gap(fidelity: Measure, first: str, second: str, replicates: Replicates) -> str:
    """Return the difference in fidelity between two rows as text.

    As in the other tables, † marks fidelities that are too far apart for a verdict on motion or diversity.
    """
    text = fidelity.difference_text(fidelity.of(first, replicates) - fidelity.of(second, replicates))
    shares = [fidelity.of(row, replicates).mean() / fidelity.scale for row in (first, second, TEACHER)]
    return f"{text} †" if why_fidelities_differ(*shares) else text


def costs(options: ReproduceOptions, rows: Sequence[str]) -> str:
    """Return a Markdown table with the networks, updates and training compute of the students among these rows."""
    body = []
    for row, student in Replicate(options, 0).students().items():
        if row in rows:
            config = student.config(options)
            networks = len(set(config.plan().experts))
            body.append([LABELS[row], networks, config.generator_steps, f"{training_compute(config):,.0f}"])
    return grid(["", "networks", "updates", "training compute"], body)


def _sources(replicates: Replicates, rows: Sequence[str]) -> str:
    """Return the sentence that names the commits and the metrics' weights behind the values of these rows."""
    commits, weights = set(), set()
    for replicate, row in product(replicates, rows):
        commits.add(replicate[row]["commit"])
        weights |= {f"{name} {checksum[:8]}" for name, checksum in replicate[row]["weights"].items()}
    return f"Measured at commit {' and '.join(sorted(commits))}, with the weights {', '.join(sorted(weights))}."


def plot(replicates: Replicates, rows: Sequence[str], path: Path) -> None:
    """Plot a panel for each of COLUMNS. Each model gets a dot per replicate, and a bar for its mean and interval.

    A dashed line marks the teacher's mean.
    """
    figure = Figure(figsize=(12, 0.9 + 0.3 * len(rows)), dpi=150, layout="constrained")
    for axis, measure in zip(figure.subplots(1, len(COLUMNS), sharey=True), COLUMNS, strict=True):
        for y, row in enumerate(rows):
            values = measure.of(row, replicates)
            colour = "#2f6feb" if row in STUDENTS else "#6b7280"
            axis.plot(values, np.full(len(values), y), "o", color=colour, alpha=0.3, ms=4, mew=0)
            axis.plot(values.mean(), y, "|", color=colour, ms=12, mew=2)
            if interval := stats.t_interval(values):
                axis.plot([interval.low, interval.high], [y, y], color=colour, lw=2)
        axis.axvline(measure.of(TEACHER, replicates).mean(), color="#6b7280", lw=0.8, ls="--")
        axis.set_title(measure.title, fontsize=9)
        axis.set_xlabel("% of the teacher's" if measure.relative else measure.unit.strip(), fontsize=9)
        axis.set_yticks(range(len(rows)), [LABELS[row] for row in rows])
        axis.set_ylim(len(rows) - 0.5, -0.5)
        axis.tick_params(labelsize=9, left=False)
        axis.spines[["top", "right", "left"]].set_visible(False)
    write_plot(path, figure)
