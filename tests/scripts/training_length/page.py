"""The tables and the figure of reports/paper/length.md."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from pathlib import Path

import numpy as np
from matplotlib.figure import Figure

from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.io.outputs import write_plot
from pdmd.reproduce.on_pans.fast_motion import with_interval
from pdmd.reproduce.on_pans.pans_pictures import COLOURS, GREY
from pdmd.reproduce.on_pans.pans_protocol import PHASED, SGTS
from tests.scripts.time_shift.page import SHORT_LABELS

from .students import DEFAULT_LENGTH, LENGTHS, RATES, TUNED_METHODS, Outcome, Study, on_curve

MEASURES = ("motion", "optical flow", "steadiness", "sharpness", "blur")


def tables(study: Study) -> list[str]:
    return [_by_length(study), _best_chance(study)]


def _style(measure: str) -> str:
    return ".3f" if measure == "blur" else ".0f"


def _mean(outcome: Outcome, measure: str) -> str:
    return f"{outcome[measure].mean():{_style(measure)}}"


def _lead(ours: Outcome, other: Outcome, measure: str) -> str:
    """Return the mean difference over the seeds, with its interval."""
    return with_interval(ours[measure] - other[measure], f"+z{_style(measure)}")


def _by_length(study: Study) -> str:
    """Return a table with a column for each length, and for each method a row of each measure."""
    cells: dict[str, Callable[[Outcome], str]] = {
        "motion (blur)": lambda outcome: f"{_mean(outcome, 'motion')} ({_mean(outcome, 'blur')})",
        "flow, steadiness, sharpness": lambda outcome: ", ".join(_mean(outcome, measure) for measure in MEASURES[1:4]),
    }
    curves = {}
    for method in RATES:
        curves[method] = [study.outcome(on_curve(method, length)) for length in LENGTHS]

    rows = []
    for title, cell in cells.items():
        rows.append([f"**{title}**", *[""] * len(LENGTHS)])
        for method, outcomes in curves.items():
            rows.append([SHORT_LABELS[method], *map(cell, outcomes)])
    leads = [_lead(ours, other, "motion") for ours, other in zip(curves[PHASED], curves[SGTS], strict=True)]
    rows.append(["**Phased DMD's lead in motion over SGTS**", *leads])
    return grid(["training compute", *map(str, LENGTHS)], rows)


def _best_chance(study: Study) -> str:
    """Return a table of the tuned students of SGTS and validation's choice, each with Phased DMD's lead over it."""
    rivals = {}
    for method in TUNED_METHODS:
        tuned = study.tuned(method)
        rivals[f"{SHORT_LABELS[method]}: `lr={tuned.lr:g}`, compute {tuned.length}"] = study.outcome(tuned)
    folders, chosen = study.validations_choice()
    counts = ", ".join(f"`{folder}` {count} of {len(folders)}" for folder, count in Counter(folders).most_common())
    rivals[f"SGTS, validation's choice: {counts}"] = chosen

    phased = study.outcome(on_curve(PHASED, DEFAULT_LENGTH))
    rows = [["Phased DMD, default", *(_mean(phased, measure) for measure in MEASURES)]]
    for label, rival in rivals.items():
        rows.append([label, *(_mean(rival, measure) for measure in MEASURES)])
        rows.append(["Phased DMD's lead", *(_lead(phased, rival, measure) for measure in MEASURES)])
    return grid(["", *MEASURES], rows)


def gain_of_validations_choice(study: Study) -> str:
    """Return how much more motion validation's choice keeps than the last student of the same run, in points."""
    _, chosen = study.validations_choice()
    return _lead(chosen, study.outcome(on_curve(SGTS, DEFAULT_LENGTH)), "motion")


def plot(study: Study, path: Path) -> None:
    """Draw motion and blur against the training compute, with a line for each method and a dot for each seed."""
    figure = Figure(figsize=(8, 3.8), dpi=130, layout="constrained")
    lengths = [float(length) for length in LENGTHS]
    panels = [("motion", "motion, % of the teacher's", 100), ("blur", "blur of the latents", study.teacher["blur"])]
    for axes, (measure, title, of_teacher) in zip(figure.subplots(1, 2), panels, strict=True):
        for method in RATES:
            values = np.stack([study.outcome(on_curve(method, length))[measure] for length in LENGTHS])
            axes.plot(lengths, values.mean(axis=1), color=COLOURS[method.label], label=SHORT_LABELS[method])
            axes.plot(lengths, values, "o", color=COLOURS[method.label], alpha=0.4, ms=3)
        axes.axhline(of_teacher, color=GREY, lw=0.8, ls="--", label="teacher")
        axes.set(xscale="log", xlabel="training compute (1 is the default)", ylabel=title, ylim=(0, None))
        axes.set_xticks(lengths, map(str, LENGTHS))
        axes.minorticks_off()
        axes.spines[["top", "right"]].set_visible(False)
    figure.legend(*axes.get_legend_handles_labels(), loc="outside upper center", ncols=5, frameon=False)
    write_plot(path, figure)
