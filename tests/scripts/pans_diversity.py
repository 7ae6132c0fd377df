"""How much the clips of one prompt differ on `pans`: reports/paper/diversity.md, by protocol-diversity.md.

    python -m tests.scripts.pans_diversity [--fetch] [--weights lpips_trunk=FILE] [--runs DIR] [--out DIR]

With LPIPS's weights, it first trains and measures the students that have no saved results. A stopped run resumes.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import chain, product
from pathlib import Path

from pdmd.benchmark import features
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.errors import UserError
from pdmd.io.files import named_files
from pdmd.io.outputs import write_output
from pdmd.reproduce.on_pans.fast_motion import EQUAL_BLUR, with_interval
from pdmd.reproduce.on_pans.pans_protocol import (
    FEW_STEP,
    HEADINGS,
    MAIN_SEEDS,
    PHASED,
    SGTS,
    SGTS_FINISHED,
    JudgedStudents,
)
from pdmd.reproduce.on_pans.pans_trials import (
    DINOV2,
    LPIPS,
    PANS_DIVERSITY,
    PansMethod,
    PansModel,
    Teacher,
    Trial,
    column,
    measured_values,
    saved_line,
)
from pdmd.reproduce.on_pans.pans_worlds import PANS, World
from pdmd.reproduce.on_sprites.replicates import Values
from pdmd.reproduce.paper_page import origin
from pdmd.reproduce.students import ReproduceOptions
from pdmd.reproduce.verdict import ALPHA, holm, t_test, why_fidelities_differ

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
TRUE_MEASURE = {HEADINGS: "middle_spread", PANS: "modes"}
COMMAND = "python -m tests.scripts.pans_diversity"
HOW_TO_COMPLETE = f"`{COMMAND} --fetch` adds what is missing."
#: The values of each row's students.
Rows = Mapping[PansMethod, Sequence[Values]]


def make(options: ReproduceOptions) -> Path:
    """Train and measure what is not saved, and write the page. Returns the page's path. Without LPIPS's weights, the
    page has only saved results; raises UserError if there are none."""
    features.weights.check_paths(options.weights)
    paths = {name: features.weights.find(name, options.weights, options.fetch) for name in (LPIPS, DINOV2)}
    options = replace(options, weights={name: path for name, path in paths.items() if path})
    if LPIPS in options.weights:
        for way, world in product(options.weights, TRUE_MEASURE):
            measured_values(options, [Teacher(world), *chain(*_trials(options, world).values())], way)
    elif not any(saved_results(options, world) for world in TRUE_MEASURE):
        raise UserError(f"{features.weights.missing_reason(LPIPS)}; add --fetch, or --weights {LPIPS}=FILE")
    page = options.out / f"{PANS_DIVERSITY}.md"
    text = f"""# Diversity on `pans`

Do different seeds of one prompt still give different clips after distillation? On the toy `pans`, a prompt fixes the
landscape, so clips differ only in the camera's path. In the results that come with pdmd, Phased DMD keeps more of this
diversity than SGTS (stochastic gradient truncation), the usual way to train DMD in several steps. That lead follows
from SGTS's loss of motion, because slow clips stay near their start.

[The protocol](protocol-diversity.md) fixed these tests in advance, and defines the measures.
[The table of diversity](README.md#diversity) says what follows from them.

A value is a mean over training seeds, with its 95 % interval. A student's percentage is of the teacher's value.
Spreads are in cells, and speeds in cells a frame.

## Prompts that say where the camera starts

{section(options, HEADINGS)}

## The usual prompts

{section(options, PANS)}

{origin(options)}
"""
    write_output(page, text)
    return page


def _trials(options: ReproduceOptions, world: World) -> dict[PansMethod, list[Trial]]:
    judged = JudgedStudents(options, RATES, FIRST_SEED)
    return {row: judged.trials(row, MAIN_SEEDS, world) for row in RATES}


def _saved_values(options: ReproduceOptions, subject: PansModel) -> Values:
    values: Values = {}
    for way in LPIPS, DINOV2:
        line = saved_line(options, subject, way)
        values |= line["values"] if line else {}
    return values


def saved_results(options: ReproduceOptions, world: World) -> tuple[Values, Rows] | None:
    """The saved values of a world's teacher and students; None unless all have the measures that are tested."""
    teacher, rows = _saved_values(options, Teacher(world)), {}
    for row, trials in _trials(options, world).items():
        rows[row] = [_saved_values(options, trial) for trial in trials]
    return (teacher, rows) if has_measure(teacher, rows, "lpips") else None


def has_measure(teacher: Values, rows: Rows, measure: str) -> bool:
    return all(measure in values for values in chain([teacher], *rows.values()))


def section(options: ReproduceOptions, world: World) -> str:
    """A world's tests and values."""
    saved = saved_results(options, world)
    if saved is None:
        return f"**No verdict:** not all of these students are trained and measured. {HOW_TO_COMPLETE}"
    return f"{verdicts(*saved, TRUE_MEASURE[world])}\n\n{values_table(*saved)}"


def _unit(teacher: Values, measure: str) -> tuple[float, str]:
    """The factor by which a student's values are shown, and their format."""
    style = MEASURES[measure][1]
    return (100 / teacher[measure], ".0f") if style == "%" else (1.0, style)


def verdicts(teacher: Values, rows: Rows, true_measure: str) -> str:
    """Phased DMD against each other row in three measures, with Holm's correction, as a Markdown table."""
    ours = rows[PHASED]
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
        elif why_fidelities_differ(
            column(ours, "fidelity").mean(), column(rows[row], "fidelity").mean(), teacher["fidelity"]
        ):
            verdict = "no verdict: prompt accuracy differs"
        elif measure == "lpips" and leaders_blur > EQUAL_BLUR:
            verdict = "no verdict: the leader has more blur"
        else:
            verdict = "**more diverse**" if lead.mean() > 0 else "**less diverse**"
        factor, style = _unit(teacher, measure)
        difference = with_interval(factor * lead, f"+{style}") + " points" * (MEASURES[measure][1] == "%")
        lines.append([MEASURES[measure][0], row.label, verdict, difference, f"{p:.2g}", f"{blur:.2f}"])
    return grid(["measure", "Phased DMD against", "test", "difference", "p after Holm", "ratio of blur"], lines)


def values_table(teacher: Values, rows: Rows, measures: Sequence[str] = tuple(MEASURES)) -> str:
    """These measures of the teacher and of each row."""
    lines, note = [], ""
    for measure in measures:
        label, shown_as = MEASURES[measure]
        if not has_measure(teacher, rows, measure):
            note += f"\n\nThe {label} is not measured for all models. {HOW_TO_COMPLETE}"
            continue
        factor, style = _unit(teacher, measure)
        cells = [with_interval(factor * column(values, measure), style) for values in rows.values()]
        is_share = shown_as == "%"
        lines.append([label + ", %" * is_share, format(teacher[measure], ".3g" if is_share else style), *cells])
    return grid(["", "teacher's value", *(row.label for row in rows)], lines) + note


def options_from_arguments(command: str) -> ReproduceOptions:
    parser = argparse.ArgumentParser()
    parser.add_argument("--runs", type=Path, default=ReproduceOptions.runs)
    parser.add_argument("--out", type=Path, default=ReproduceOptions.out)
    parser.add_argument("--weights", action="append", default=[], metavar="NAME=PATH")
    parser.add_argument("--fetch", action="store_true")
    chosen = vars(parser.parse_args())
    chosen["weights"] = named_files("--weights", chosen["weights"])
    return ReproduceOptions(command=command, **chosen)


if __name__ == "__main__":
    print(make(options_from_arguments(COMMAND)))
