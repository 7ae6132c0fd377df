"""The page `diversity`: how much the clips of one prompt differ on `pans`, by reports/paper/protocol-diversity.md."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path

from pdmd.benchmark import features
from pdmd.benchmark.render.markdown import grid
from pdmd.io.outputs import write_output

from .fast_motion import EQUAL_BLUR, with_interval
from .pans_protocol import FEW_STEP, HEADINGS, MAIN_SEEDS, PHASED, SGTS, SGTS_FINISHED, JudgedStudents
from .pans_trials import DINOV2, LPIPS, PansMethod, Subject, Teacher, column, measured, saved_line
from .pans_worlds import PANS, World
from .paper_page import origin
from .replicates import Values, find_weights
from .students import ReproduceOptions
from .tables import PANS_DIVERSITY
from .verdict import ALPHA, holm, t_test, unequal

#: The rows, with the learning rates that the table `fast-motion` chose.
RATES = {FEW_STEP: 2e-4, SGTS: 2e-4, SGTS_FINISHED: 2e-4, PHASED: 6e-4}
FIRST_SEED = 200
#: Each measure's name on the page, and its format. "%" stands for a percentage of the teacher's value.
MEASURES = {
    "dinov2_similarity": ("DINOv2 similarity", ".3f"),
    "lpips": ("LPIPS", "%"),
    "lpips_without_blur": ("LPIPS without blur", "%"),
    "modes": ("modes", ".1f"),
    "first_spread": ("spread of the start", "%"),
    "middle_spread": ("spread of the middle", "%"),
    "velocity_spread": ("spread of the velocity", "%"),
    "speed": ("speed", "%"),
    "blur": ("blur", ".3f"),
    "fidelity": ("prompt accuracy", ".3f"),
}
#: The true measure that is tested in each world, besides LPIPS with and without blur.
TRUE_MEASURE = {PANS: "modes", HEADINGS: "middle_spread"}
#: The values of each row's students.
Rows = Mapping[PansMethod, Sequence[Values]]


def make(options: ReproduceOptions) -> Path:
    """Train and measure what is not saved, and write the page. Returns the page's path."""
    features.weights.check_paths(options.weights)
    paths = {name: features.weights.find(name, options.weights, options.fetch) for name in (LPIPS, DINOV2)}
    options = replace(options, weights={name: path for name, path in paths.items() if path})
    usual, with_headings = results(options, PANS), results(options, HEADINGS)
    page = options.out / f"{PANS_DIVERSITY}.md"
    text = f"""# Diversity on `pans`

This is the diversity of camera paths, since a prompt fixes the landscape. [The protocol](protocol-diversity.md) fixed
these tests in advance, and defines the measures. [Table 2](README.md#table-2-diversity) says what follows from them.

A value is a mean over training seeds, with its 95 % interval. A student's percentage is of the teacher's value.
Spreads are in cells, and speeds in cells a frame.

## The usual prompts

{verdicts(*usual, TRUE_MEASURE[PANS])}

{values_table(*usual)}

## Prompts that say where the camera starts

{verdicts(*with_headings, TRUE_MEASURE[HEADINGS])}

{values_table(*with_headings)}

{origin(options)}
"""
    write_output(page, text)
    return page


def results(options: ReproduceOptions, world: World) -> tuple[Values, Rows]:
    """The values of a world's teacher and students. Those that are not saved are trained and measured first."""
    judged = JudgedStudents(options, RATES, FIRST_SEED)
    trials = {row: judged.trials(row, MAIN_SEEDS, world) for row in RATES}
    subjects: list[Subject] = [Teacher(world), *chain(*trials.values())]
    for way in LPIPS, DINOV2:
        if not all(saved_line(options, subject, way) for subject in subjects):
            find_weights(options, [way])  # raises now, and not after an hour of training
    by_network = zip(subjects, measured(options, subjects, LPIPS), measured(options, subjects, DINOV2), strict=True)
    values = {subject: by_lpips | by_dinov2 for subject, by_lpips, by_dinov2 in by_network}
    return values[Teacher(world)], {row: [values[trial] for trial in trials[row]] for row in RATES}


def _unit(teacher: Values, measure: str) -> tuple[float, str]:
    """The factor by which a student's values are shown, and their format."""
    style = MEASURES[measure][1]
    return (100 / teacher[measure], ".0f") if style == "%" else (1.0, style)


def verdicts(teacher: Values, rows: Rows, true_measure: str) -> str:
    """Phased DMD against each other row in three measures, with Holm's correction, as a Markdown table."""
    ours = rows[PHASED]
    if len(ours) < MAIN_SEEDS:
        return f"**No verdict:** the protocol tests {MAIN_SEEDS} seeds, and this page has {len(ours)}."
    leads = {}
    for measure in true_measure, "lpips", "lpips_without_blur":
        leads |= {(row, measure): column(ours, measure) - column(rows[row], measure) for row in rows if row != PHASED}
    p_values = holm([t_test(lead) or 0.0 for lead in leads.values()])
    lines = []
    for ((row, measure), lead), p in zip(leads.items(), p_values, strict=True):
        blur = column(ours, "blur").mean() / column(rows[row], "blur").mean()
        leaders_blur = blur if lead.mean() > 0 else 1 / blur
        if p > ALPHA:
            verdict = "no difference shown"
        elif unequal(column(ours, "fidelity").mean(), column(rows[row], "fidelity").mean(), teacher["fidelity"]):
            verdict = "no verdict: prompt accuracy differs"
        elif measure == "lpips" and leaders_blur > EQUAL_BLUR:
            verdict = "no verdict: the leader has more blur"
        else:
            verdict = "**more diverse**" if lead.mean() > 0 else "**less diverse**"
        factor, style = _unit(teacher, measure)
        difference = with_interval(factor * lead, f"+{style}") + " points" * (MEASURES[measure][1] == "%")
        lines.append([MEASURES[measure][0], row.label, verdict, difference, f"{p:.2g}", f"{blur:.2f}"])
    return grid(["measure", "Phased DMD against", "test", "difference", "p after Holm", "ratio of blur"], lines)


def values_table(teacher: Values, rows: Rows) -> str:
    """Each measure of the teacher and of each row."""
    lines = []
    for measure, (label, shown_as) in MEASURES.items():
        factor, style = _unit(teacher, measure)
        cells = [with_interval(factor * column(values, measure), style) for values in rows.values()]
        is_share = shown_as == "%"
        lines.append([label + ", %" * is_share, format(teacher[measure], ".3g" if is_share else style), *cells])
    return grid(["", "teacher's value", *(row.label for row in rows)], lines)
