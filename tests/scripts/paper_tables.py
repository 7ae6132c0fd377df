"""The paper's tables of diversity and motion on the built-in models, as reports/paper/README.md opens with them.

    python -m tests.scripts.paper_tables

Nothing is trained or measured here: the figures come from reports/paper/results.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import numpy as np

from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.render.result_report.paper import PAPER, PHASED, SGTS
from pdmd.reproduce.on_pans import pans_protocol as pans
from pdmd.reproduce.on_pans.pans_trials import RAFT, PansModel, Teacher, column, saved_line
from pdmd.reproduce.on_pans.pans_worlds import PANS
from pdmd.reproduce.on_sprites.replicates import STUDENTS, TEACHER, Values, means_of, measured_replicates
from pdmd.reproduce.students import ReproduceOptions
from tests.scripts.pans_diversity import saved_results

FOLDER = Path(__file__).parents[2] / "reports/paper"
SAVED = ReproduceOptions(out=FOLDER)
#: The results of `pdmd bench` for image to video. A student's folder has the name of its method.
I2V_RESULTS, I2V_TEACHER = FOLDER / "results/i2v-raft", "sprites-i2v"
ABSENT = "–"
#: Each row of the table of diversity, with its name in our results and in the paper.
DIVERSITY_ROWS = {
    "base": (TEACHER, "base"),
    "DMD, four steps": ("few-step", "DMD"),
    "DMD with SGTS": ("sgts", SGTS),
    "the same, with two networks": ("sgts-2-networks", ""),
    "the same, critic on finished rollouts": ("sgts-finished", ""),
    "Phased DMD": ("phased", PHASED),
}
#: The columns of `pans` in the table of diversity.
PANS_COLUMNS = {"ours: `pans`": PANS, "ours: `pans` with headings": pans.HEADINGS}
#: Each row of the table of motion, with its method on `pans`, and its names in the paper.
MOTION_ROWS = {
    "base": (None, ["base"]),
    "DMD, four steps": (pans.FEW_STEP, []),
    "DMD with SGTS": (pans.SGTS, [SGTS]),
    "the same, critic on finished rollouts": (pans.SGTS_FINISHED, []),
    "Phased DMD": (pans.PHASED, ["Phased DMD (v3)", PHASED]),
}


def diversity_cell(similarity: float, lpips: float) -> str:
    return f"{similarity:.3f} / {lpips:.3f}"


def motion_cell(flow: float, dynamic_degree: float) -> str:
    return f"{flow:.2f} / {100 * dynamic_degree:.0f} %"


def published(suite: str, methods: Sequence[str], base: str = "") -> list[float]:
    """The paper's two values for one of these names of a method; empty if it has none."""
    for row in PAPER[suite]:
        if row.method in methods and row.base.startswith(base):
            return list(row.values.values())
    return []


def mean_diversity(models: Sequence[Values]) -> str:
    return diversity_cell(column(models, "dinov2_similarity").mean(), column(models, "lpips").mean())


def our_diversity() -> dict[str, dict[str, Sequence[Values]]]:
    """The values of our models, by column and by row."""
    on_sprites = [ours for ours, _ in DIVERSITY_ROWS.values() if ours in (TEACHER, *STUDENTS)]
    replicates = measured_replicates(SAVED, on_sprites)
    columns = {"ours: `sprites`": {row: [lines[row]["values"] for lines in replicates] for row in on_sprites}}
    for title, world in PANS_COLUMNS.items():
        saved = saved_results(SAVED, world)
        assert saved, f"not all students of {world.name} are saved"
        teacher, rows = saved
        columns[title] = {TEACHER: [teacher]} | {row.name: values for row, values in rows.items()}
    return columns


def diversity_table() -> str:
    columns, bases = our_diversity(), list(dict.fromkeys(row.base for row in PAPER["diversity"]))
    lines = []
    for label, (ours, theirs) in DIVERSITY_ROWS.items():
        cells = [mean_diversity(rows[ours]) if ours in rows else ABSENT for rows in columns.values()]
        for base in bases:
            in_paper = published("diversity", [theirs], base)
            cells.append(diversity_cell(*in_paper) if in_paper else ABSENT)
        if set(cells) != {ABSENT}:
            lines.append([label, *cells])
    return grid(["DINO similarity ↓ / LPIPS ↑", *columns, *(f"paper: {base}" for base in bases)], lines)


def on_pans(models: Sequence[PansModel]) -> str:
    """The means of these models by RAFT."""
    values = []
    for model in models:
        line = saved_line(SAVED, model, RAFT)
        assert line, f"{model.name} has no saved values of RAFT"
        values.append([line["values"]["optical_flow"], line["values"]["dynamic_degree"]])
    return motion_cell(*np.mean(values, axis=0))


def on_sprites_i2v(name: str) -> str:
    """A model's means by RAFT."""
    if not (I2V_RESULTS / name).is_dir():
        return ABSENT
    means = means_of(I2V_RESULTS / name, "optical_flow", "dynamic_degree")
    return motion_cell(means["optical_flow"], means["dynamic_degree"])


def on_wan(suite: str, methods: Sequence[str]) -> str:
    in_paper = published(suite, methods)
    return motion_cell(*in_paper) if in_paper else ABSENT


def motion_table() -> str:
    students = pans.JudgedStudents(SAVED, pans.choose_rates(SAVED))
    lines = []
    for label, (method, theirs) in MOTION_ROWS.items():
        from_text = on_pans(students.trials(method, pans.RAFT_SEEDS) if method else [Teacher()])
        from_image = on_sprites_i2v(method.name if method else I2V_TEACHER)
        lines.append([label, from_text, on_wan("motion", theirs), from_image, on_wan("motion-i2v", theirs)])
    head = ["T2V, ours: `pans`", "T2V, paper: Wan2.2", "I2V, ours: `sprites-i2v`", "I2V, paper: Wan2.2"]
    return grid(["optical flow ↑ / dynamic degree ↑", *head], lines)


if __name__ == "__main__":
    print(diversity_table(), motion_table(), sep="\n\n")
