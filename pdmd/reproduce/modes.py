"""The table `pdmd reproduce modes`: how well does each method preserve the weights of a mixture's 16 modes?

The teacher is a Gaussian mixture, whose score is exact. A student is measured by TV, the total variation between its
modes' shares of the samples and the modes' true weights.

The file begins with data. ROWS has the compared variants of the methods, each as (name, method, changed settings). For
example, the row "sgts, 4 x" is DMD with stochastic gradient truncation (SGTS), trained four times as long. CLAIMS says
which rows should beat which. NOTE opens the page, and explains the other labels.

`make` then trains each row with five seeds, tests the claims over these seeds, and writes the page.
"""

import dataclasses
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import numpy as np
from matplotlib.figure import Figure

from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.io.outputs import write_plot
from pdmd.sample import Guided, load_model
from pdmd.sample.modes import SAMPLES, measure
from pdmd.teachers.families.mixture import WEIGHTS, Modes

from .on_sprites.model_results import find_line, save_line
from .paper_page import MODES, Section, mean_text, origin, publish, seeds_text
from .students import MIXTURES, ReproduceOptions, StudentRun, train_all
from .tables import ALL_METHODS, BASE, BOUNDARIES, INTERVALS, INTERVALS_4, PHASE_COUNTS, TARGETS, Variant, pairs_of
from .verdict import judge_seeds

TITLE = "How well each method preserves a mixture's modes"
#: The number of training seeds on the default mixture, and on each of the other mixtures.
SEEDS, OTHER_MIXTURE_SEEDS = 5, 2
LR = 5e-4
DEFAULT_MIXTURE = ""  # its key in MIXTURES
# Training settings, as for `pdmd train --set`. NOTE explains them.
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
    "sgts, 16 critic updates": Variant("sgts-fits16", "sgts", ("fits=16",)),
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
PAPERS_CLAIMS = "The paper's claims"
#: Families of claims, by title. "a > b" claims that row a is nearer to the modes' weights (has a smaller TV) than row
#: b. Semicolons separate the claims, and a comma is part of a label. Holm's method adjusts the p-values of each family
#: separately.
CLAIMS = {
    PAPERS_CLAIMS: (
        "phased > sgts; phased > dmd; phased > naive; phased > disjoint; base > phased; base > sgts; base > dmd"
    ),
    "What distorts the modes": (
        "few-step > sgts; phased > 4 phases; no SGTS inside > phased; phased > after step 1; "
        "after step 1, no SGTS > after step 1; phased > after step 3; sgts, 16 critic updates > sgts; "
        "sgts > sgts, 4 x; phased > phased, 4 x; phased, 4 x > sgts, 4 x"
    ),
    "Post-hoc test": "4 phases > 4 phases, disjoint",
    "What the critic learns from, and what lasts": (
        "sgts, finished > sgts; phased > phased, finished; sgts, both > sgts, finished; "
        "sgts, both, 4 x > sgts, finished, 4 x; sgts, both, 4 x > sgts, normalised, 4 x; "
        "sgts, both, 4 x > phased, 4 x; sgts, both, 4 x > phased"
    ),
    "The same settings with the other methods": (
        "phased, both > phased; phased, both > sgts, both; few-step, normalised > few-step; dmd, normalised > dmd; "
        "phased, both, 4 x > phased, 4 x; phased, both, 4 x > phased, normalised, 4 x; "
        "phased, both, 4 x > sgts, both, 4 x"
    ),
    "What the critic learns from, with DMD's weight": (
        "sgts, both > sgts, normalised; phased, both > phased, normalised"
    ),
    "Each step by itself": (
        "stepwise > sgts; stepwise > phased; stepwise > sgts, both; stepwise, 4 x > sgts, both, 4 x; "
        "stepwise, 4 x > phased, 4 x; stepwise, 4 x > phased, both, 4 x"
    ),
}
#: By row: a measurement for each training seed. A `Modes` has the modes' shares of the samples, their TV and spread.
Results = Mapping[str, Sequence[Modes]]
PAIRS = {title: pairs_of(claims, ROWS) for title, claims in CLAIMS.items()}
OTHER_MIXTURE_ROWS = ("sgts", "sgts, both", "phased, both", "stepwise")  # also trained on the other mixtures
PLOTTED = (BASE, "dmd", "sgts", "phased", "stepwise", "sgts, 4 x", "phased, 4 x", "stepwise, 4 x")
NOTE = f"""Does a student draw each kind of sample as often as its teacher does? Here the kinds are the modes, or
clusters, of a Gaussian mixture. In the results that come with pdmd, Phased DMD keeps the modes' weights better than
SGTS (stochastic gradient truncation) under the paper's settings. SGTS catches up with two changes, which the rows
"both" have. [How distillation works](../../docs/methods.md) explains the methods.

This page shows the tests of the paper's claims, and [modes.csv](modes.csv) has the others.

The teacher is a Gaussian mixture in the plane, so its score is exact. The students are small MLPs.
TV is the total variation between the modes' shares of the samples and the modes' weights: 0 if they agree, and at
most 1. `a > b` means that a has the smaller TV, and the lead is the TV of b divided by the TV of a.

All rows use the recipe `mixture-paper` with learning rate {LR:g}, twice that for the critic. They differ as follows:

- **phased** has two phases with the boundary after step 2. **after step k** moves the boundary.
- **no SGTS**: every batch runs the whole phase.
- **4 x**: four times the student updates.
- **finished**: the critic learns from finished samples only.
- **normalised**: DMD's weight of the student's gradient, which **stepwise** always has here.
- **both**: finished and normalised."""


def make(options: ReproduceOptions) -> Path:
    """Train and measure the missing students, test the claims, and write modes.md. Returns its path."""
    results = results_on(options, DEFAULT_MIXTURE, ROWS, SEEDS)
    on_other_mixtures = {}
    for mixture in MIXTURES:
        if mixture != DEFAULT_MIXTURE:
            on_other_mixtures[mixture] = results_on(options, mixture, OTHER_MIXTURE_ROWS, OTHER_MIXTURE_SEEDS)

    nearness = {}  # 1 / TV, because `judge_seeds` asks which row has more
    for label, by_seed in results.items():
        nearness[label] = [1 / modes.weights_tv for modes in by_seed]
    sections = []
    for title, pairs in PAIRS.items():
        sections.append(Section(title, orderings=judge_seeds(nearness, pairs, MODES), csv_only=title != PAPERS_CLAIMS))

    path = options.out / "modes.md"
    plot(results, path.with_suffix(".png"))
    sections += [means_section(results, options), other_mixtures_section(on_other_mixtures, options)]
    return publish(path, TITLE, NOTE, sections, origin(options))


def mean_tv(row: Sequence[Modes]) -> str:
    """Return a row's total variation as text, averaged over training seeds."""
    return mean_text([modes.weights_tv for modes in row], 3)


def means_section(results: Results, options: ReproduceOptions) -> Section:
    """Return the section with the total variation and the spread of every row on the default mixture, and the plot."""
    lines = []
    for label, row in results.items():
        lines.append((label, mean_tv(row), mean_text([modes.spread for modes in row], 3)))
    text = f"""{grid(("", "TV", "spread within a mode / true spread"), lines)}

{seeds_text(range(options.seeds or SEEDS))} n = {SAMPLES} samples. The teacher's TV is its sampling error with 40 steps.

![each mode's share of the samples divided by its weight](modes.png)"""
    return Section("Total variation", text)


def other_mixtures_section(by_mixture: Mapping[str, Results], options: ReproduceOptions) -> Section:
    """Return the section with the total variation on the mixtures that no setting was chosen on."""
    lines = []
    for label in (BASE, *OTHER_MIXTURE_ROWS):
        lines.append((label, *(mean_tv(results[label]) for results in by_mixture.values())))
    table = grid(("TV", *(name.replace("-", " ") for name in by_mixture)), lines)
    seeds = seeds_text(range(options.seeds or OTHER_MIXTURE_SEEDS))
    return Section("Other mixtures", f"{table}\n\nNo setting was chosen on these mixtures. {seeds}")


def results_on(options: ReproduceOptions, mixture: str, labels: Iterable[str], seeds: int) -> Results:
    """Return the measurements of the base model and of the rows with these `labels`, on one of MIXTURES.

    Each row has `seeds` training seeds, unless the options give another number. Students that have no saved result are
    trained and measured first.
    """
    results_file = "modes" if mixture == DEFAULT_MIXTURE else f"modes-{mixture}"
    students = {}
    for label in labels:
        students[label] = [
            StudentRun(ROWS[label], "mixture", LR, seed, mixture) for seed in range(options.seeds or seeds)
        ]
    all_students = [student for row in students.values() for student in row]
    measured = {}  # first the results of earlier runs, which are saved as one line for each student
    for student in all_students:
        if line := find_line(options, results_file, student):
            measured[student] = Modes(**line["modes"])

    def measure_student(student: StudentRun) -> None:
        measured[student] = measure(load_model(str(student.folder(options))))
        save_line(options, results_file, student, {"modes": dataclasses.asdict(measured[student])})

    train_all(options, [student for student in all_students if student not in measured], measure_student)
    results = {BASE: [measure(Guided(MIXTURES[mixture]))]}
    for label, row in students.items():
        results[label] = [measured[student] for student in row]
    return results


def plot(rows: Results, to: Path) -> None:
    """Plot the lattice of modes, with a panel for each of the PLOTTED rows.

    A mode's colour shows its share of the samples divided by its true weight, averaged over training seeds.
    """
    figure = Figure(figsize=(1.75 * len(PLOTTED) + 0.9, 2.3), dpi=150, layout="constrained")
    axes = figure.subplots(1, len(PLOTTED))
    side = round(len(WEIGHTS) ** 0.5)
    true_shares = np.array(WEIGHTS) / sum(WEIGHTS)
    for axis, label in zip(axes, PLOTTED, strict=True):
        row = rows[label]
        ratios = np.mean([modes.shares for modes in row], 0) / true_shares
        log_ratios = np.log2(np.maximum(ratios, 1 / 16))  # an empty mode has no logarithm
        image = axis.imshow(log_ratios.reshape(side, side).T, "RdBu_r", vmin=-2, vmax=2)
        axis.set(xticks=[], yticks=[], xlabel=f"TV {np.mean([modes.weights_tv for modes in row]):.2f}", title=label)
    ticks = (-2, -1, 0, 1, 2)
    bar = figure.colorbar(image, ax=axes, ticks=ticks, fraction=0.02)
    bar.ax.set_yticklabels([f"x {2.0**tick:g}" for tick in ticks])
    write_plot(to, figure)
