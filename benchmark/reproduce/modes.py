"""How much of a mixture's 16 modes each method keeps, where the teacher's score is exact; and what costs them.

Students of the mixture train in seconds to minutes, so every comparison has five training seeds.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import numpy as np
from matplotlib.figure import Figure

from pdmd.io.files import write_whole
from pdmd.modes import SAMPLES, measure
from pdmd.sample import Guided, load_model
from pdmd.teachers.families.mixture import WEIGHTS, Modes

from ..report.markdown import grid
from .model_results import find_line, save_line
from .paper_page import MODES, Section, by_seed, origin, publish, verdict_grid
from .students import MIXTURES, ReproduceOptions, StudentRun, train_all
from .tables import ALL_METHODS, BASE, BOUNDARIES, INTERVALS, INTERVALS_4, PHASE_COUNTS, TARGETS, Variant, pairs_of
from .verdict import judge_seeds

TITLE = "How much of a mixture's modes each method keeps"
SEEDS, SEEDS_ELSEWHERE, LR = 5, 2, 5e-4
FINISHED, NORMALISED = ("fake_samples=finished",), ("weight=normalised",)
ROWS = {
    **ALL_METHODS,
    "4 phases": PHASE_COUNTS["4 phases"],
    "no SGTS inside": Variant("phased-whole", "phased", ("sgts=false",)),
    "after step 1": BOUNDARIES["after step 1"],
    "after step 1, no SGTS": Variant("phased-first1-whole", "phased", ("boundary=1", "sgts=false")),
    "after step 3": BOUNDARIES["after step 3"],
    "naive": TARGETS["naive"],
    "disjoint": INTERVALS["disjoint"],
    "4 phases, disjoint": INTERVALS_4["disjoint"],
    "sgts, 16 fits": Variant("sgts-fits16", "sgts", ("fits=16",)),
    "sgts, 4 x": Variant("sgts-1600", "sgts", ("generator_steps=1600",)),
    "phased, 4 x": Variant("phased-1600", "phased", ("generator_steps=1600",)),
    "dmd, normalised": Variant("dmd-normalised", "dmd", NORMALISED),
    "few-step, normalised": Variant("few-step-normalised", "few-step", NORMALISED),
    "stepwise": Variant("stepwise", "stepwise", NORMALISED),
    "stepwise, 4 x": Variant("stepwise-1600", "stepwise", (*NORMALISED, "generator_steps=1600")),
    "sgts, finished": Variant("sgts-finished", "sgts", FINISHED),
    "phased, finished": Variant("phased-finished", "phased", FINISHED),
    "sgts, normalised": Variant("sgts-normalised", "sgts", NORMALISED),
    "phased, normalised": Variant("phased-normalised", "phased", NORMALISED),
    "sgts, both": Variant("sgts-both", "sgts", (*FINISHED, *NORMALISED)),
    "phased, both": Variant("phased-both", "phased", (*FINISHED, *NORMALISED)),
    "sgts, finished, 4 x": Variant("sgts-finished-1600", "sgts", (*FINISHED, "generator_steps=1600")),
    "sgts, normalised, 4 x": Variant("sgts-normalised-1600", "sgts", (*NORMALISED, "generator_steps=1600")),
    "phased, normalised, 4 x": Variant("phased-normalised-1600", "phased", (*NORMALISED, "generator_steps=1600")),
    "sgts, both, 4 x": Variant("sgts-both-1600", "sgts", (*FINISHED, *NORMALISED, "generator_steps=1600")),
    "phased, both, 4 x": Variant("phased-both-1600", "phased", (*FINISHED, *NORMALISED, "generator_steps=1600")),
}
#: Title -> the first row should be nearer to the modes' weights (a smaller TV) than the second. Holm adjusts each
#: family by itself.
CLAIMS = {
    "The paper's claims": (
        "phased > sgts; phased > dmd; phased > naive; phased > disjoint; base > phased; base > sgts; base > dmd"
    ),
    "What costs the modes": (
        "few-step > sgts; phased > 4 phases; no SGTS inside > phased; phased > after step 1; "
        "after step 1, no SGTS > after step 1; phased > after step 3; sgts, 16 fits > sgts; sgts > sgts, 4 x; "
        "phased > phased, 4 x; phased, 4 x > sgts, 4 x"
    ),
    "Asked after these results": "4 phases > 4 phases, disjoint",
    "What F learns from, and what lasts": (
        "sgts, finished > sgts; phased > phased, finished; sgts, both > sgts, finished; "
        "sgts, both, 4 x > sgts, finished, 4 x; sgts, both, 4 x > sgts, normalised, 4 x; "
        "sgts, both, 4 x > phased, 4 x; sgts, both, 4 x > phased"
    ),
    "The same settings with the other methods": (
        "phased, both > phased; phased, both > sgts, both; few-step, normalised > few-step; dmd, normalised > dmd; "
        "phased, both, 4 x > phased, 4 x; phased, both, 4 x > phased, normalised, 4 x; "
        "phased, both, 4 x > sgts, both, 4 x"
    ),
    "What F learns from, with DMD's weight": "sgts, both > sgts, normalised; phased, both > phased, normalised",
    "Each step by itself": (
        "stepwise > sgts; stepwise > phased; stepwise > sgts, both; stepwise, 4 x > sgts, both, 4 x; "
        "stepwise, 4 x > phased, 4 x; stepwise, 4 x > phased, both, 4 x"
    ),
}
#: By row: what each student kept, one per training seed.
Results = Mapping[str, Sequence[Modes]]
PAIRS = {title: pairs_of(claims, ROWS) for title, claims in CLAIMS.items()}
ELSEWHERE = ("sgts", "sgts, both", "phased, both", "stepwise")  # also trained on the other mixtures
DRAWN = (BASE, "dmd", "sgts", "phased", "stepwise", "sgts, 4 x", "phased, 4 x", "stepwise, 4 x")


def make(options: ReproduceOptions) -> Path:
    """Train the students that are missing, measure, judge; the path of modes.md."""
    results = results_on(options, "", ROWS, SEEDS)
    others = {name: results_on(options, name, ELSEWHERE, SEEDS_ELSEWHERE) for name in MIXTURES if name}
    nearness = {label: [1 / modes.weights_tv for modes in row] for label, row in results.items()}
    judged = {title: judge_seeds(nearness, pairs, MODES) for title, pairs in PAIRS.items()}
    path = options.out / "modes.md"
    write_whole(path.with_suffix(".png"), lambda part: plot(results, part))

    def tv(row: Sequence[Modes]) -> str:
        return by_seed([modes.weights_tv for modes in row], 3)

    lines = [(label, tv(row), by_seed([modes.spread for modes in row], 3)) for label, row in results.items()]
    elsewhere = [(label, *(tv(rows[label]) for rows in others.values())) for label in (BASE, *ELSEWHERE)]
    families = "\n\n".join(f"## {title}\n\n{verdict_grid(family)}" for title, family in judged.items())
    text = f"""# {TITLE}

{origin(options)}

The teacher is a Gaussian mixture in the plane. Its velocity is known in closed form, so the score is exact. Students
are small MLPs.

![each mode's share of the samples over its weight](modes.png)

{grid(("", "TV of the modes' weights", "spread within a mode / true"), lines)}

TV is the total variation between the modes' shares of {SAMPLES} samples and the modes' weights: 0 if they agree, at
most 1. Means over training seeds {", ".join(map(str, range(options.seeds or SEEDS)))}, with each seed's value in
brackets. The base model's TV is the error of {SAMPLES} samples with 40 steps. The picture shows each mode's share over
its weight.

{families}

## Other mixtures

No setting was chosen on these. TV of the modes' weights, with each training seed's value in brackets:

{grid(("", *(name.replace("-", " ") for name in others)), elsewhere)}

A verdict has the TV of the second over the first's ([how to read it](README.md)). The test is Student's, on log TV
paired by training seed, with p adjusted by Holm over each table. "phased" has two
phases with the boundary after step 2; "after step k" moves the boundary. "no SGTS inside": every batch runs the whole
phase. "4 x": four times the student updates. "finished": F learns from finished samples alone. "normalised": DMD's
weight of the student's gradient. "both": these two. Everything else is equal: the recipe's settings, learning rate
{LR:g}, twice that for F.

{chr(10).join(f"    {StudentRun(variant, 'mixture', LR, 0).command(options)}" for variant in ROWS.values())}
"""
    every_ordering = [ordering for family in judged.values() for ordering in family]
    return publish(path, TITLE, text, [Section("", "", every_ordering)])


def results_on(options: ReproduceOptions, mixture: str, labels: Iterable[str], seeds: int) -> Results:
    """What the base model and the students of some rows keep of one of MIXTURES. Trains the students without a saved
    result."""
    samples = f"modes-{mixture}" if mixture else "modes"
    students = {
        label: [StudentRun(ROWS[label], "mixture", LR, seed, mixture) for seed in range(options.seeds or seeds)]
        for label in labels
    }
    every = [student for row in students.values() for student in row]
    kept = {student: Modes(**line["modes"]) for student in every if (line := find_line(options, samples, student))}

    def measure_student(student: StudentRun) -> None:
        kept[student] = measure(load_model(str(student.folder(options))))
        save_line(options, samples, student, {"modes": dataclasses.asdict(kept[student])})

    train_all(options, [student for student in every if student not in kept], measure_student)
    base = measure(Guided(MIXTURES[mixture]))
    return {BASE: [base]} | {label: [kept[student] for student in row] for label, row in students.items()}


def plot(rows: Results, to: Path) -> None:
    """The lattice of modes, a panel per row: each mode's share over its weight, mean over training seeds."""
    figure = Figure(figsize=(1.75 * len(DRAWN) + 0.9, 2.3), dpi=150, layout="constrained")
    axes = figure.subplots(1, len(DRAWN))
    side = round(len(WEIGHTS) ** 0.5)
    for axis, label in zip(axes, DRAWN, strict=True):
        row = rows[label]
        share = np.mean([modes.shares for modes in row], 0) / (np.array(WEIGHTS) / sum(WEIGHTS))
        image = axis.imshow(np.log2(np.maximum(share, 1 / 16)).reshape(side, side).T, "RdBu_r", vmin=-2, vmax=2)
        axis.set(xticks=[], yticks=[], xlabel=f"TV {np.mean([modes.weights_tv for modes in row]):.2f}", title=label)
    ticks = (-2, -1, 0, 1, 2)
    bar = figure.colorbar(image, ax=axes, ticks=ticks, fraction=0.02)
    bar.ax.set_yticklabels([f"x {2.0**tick:g}" for tick in ticks])
    figure.savefig(to)
