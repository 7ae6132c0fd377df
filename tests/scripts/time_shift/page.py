"""The tables and the figure of reports/paper/shift.md."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import numpy as np
from matplotlib.figure import Figure

from pdmd.benchmark import stats
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.io.outputs import write_plot
from pdmd.reproduce.on_pans import pans_protocol
from pdmd.reproduce.on_pans.fast_motion import EQUAL_BLUR, TEACHER, with_interval
from pdmd.reproduce.on_pans.pans_pictures import COLOURS, GREY
from pdmd.reproduce.on_pans.pans_protocol import PHASED, SGTS, SGTS_FINISHED, MotionAndBlur
from pdmd.reproduce.on_pans.pans_trials import PansMethod, column
from tests.scripts.saved_students import complete

from . import students
from .digits import SHIFT, DigitsStudent
from .students import BY_SHIFT, FITTING, METHODS, SEEDS, WITH_CRITIC, Setting, Study

SHORT_LABELS = {method: method.label for method in METHODS} | {SGTS_FINISHED: "SGTS, finished"}


def tables(study: Study) -> list[str]:
    by_shift = {f"shift {shift}": setting for shift, setting in BY_SHIFT.items()}
    others = dict(zip(("`pans`, shift 5", "`pans`, `weight=paper`"), students.ON_PANS, strict=True))
    others["scaled, shift 5, default recipe"] = students.DEFAULT_RECIPE
    return [
        _methods_table(study, by_shift, METHODS),
        _methods_table(study, others, WITH_CRITIC),
        _changes_table(study),
        _digits_table(study),
        _tuning_table(study),
    ]


def _cell(result: MotionAndBlur) -> str:
    return f"{result.motion.mean():.0f} ({result.blur.mean():.3f})"


def lead(ours: MotionAndBlur, other: MotionAndBlur) -> str:
    """The difference in motion. It is bold if it is shown, and the leader has no more blur than the protocol allows."""
    difference = ours.motion - other.motion
    interval, text = stats.t_interval(difference), with_interval(difference, "+z.0f")
    leader, follower = (ours, other) if difference.mean() > 0 else (other, ours)
    is_shown = interval.low > 0 or interval.high < 0
    return f"**{text}**" if is_shown and leader.blur.mean() <= EQUAL_BLUR * follower.blur.mean() else text


def _methods_table(study: Study, settings: Mapping[str, Setting], methods: Sequence[PansMethod]) -> str:
    rows = []
    for label, setting in settings.items():
        results = {method: study.outcome(setting, method) for method in methods}
        leads = [lead(results[PHASED], results[method]) for method in (SGTS, SGTS_FINISHED)]
        rows.append([label, *map(_cell, results.values()), *leads])
    return grid(["", *map(SHORT_LABELS.get, methods), "lead over SGTS", "over SGTS, finished"], rows)


def _changes_table(study: Study) -> str:
    usual, rows = study.outcome(FITTING, PHASED), []
    for setting in students.ONLY_SHIFT, students.ONLY_T_SHIFT, *students.PARTS_OF_RECIPE, students.DEFAULT_RECIPE:
        changes = [f"{key}={value}" for key, value in setting.changes.items() if FITTING.changes.get(key) != value]
        result = study.outcome(setting, PHASED)
        rows.append([f"`{' '.join(changes)}`", _cell(result), with_interval(result.motion - usual.motion, "+z.0f")])
    return grid(["Phased DMD at shift 5, but with", "motion (blur)", "change of motion"], rows)


def _digits_table(study: Study) -> str:
    rows = []
    for t_shift in 1, SHIFT:
        values = complete(study.options, [DigitsStudent(t_shift, seed) for seed in SEEDS])
        rows.append([f"`t_shift={t_shift}`", with_interval(column(values, "distance"), ".2f")])
    return grid([f"digits at shift {SHIFT}", "Fréchet distance to the teacher"], rows)


def _tuning_table(study: Study) -> str:
    rates, rows = students.SWEEPS[PHASED], []
    for method, tried in students.SWEEPS.items():
        cells = dict.fromkeys(rates, "")
        for lr in tried:
            cell = _cell(students.outcome(study.options, students.tuning_students(method, lr)))
            cells[lr] = f"**{cell}**" if lr == study.rates[method] else cell
        rows.append([SHORT_LABELS[method], *cells.values()])
    return grid(["`lr`", *(f"{lr:g}" for lr in rates)], rows)


def plot(study: Study, path: Path) -> None:
    """Motion and blur against the shift, with a line for each method and a dot for each seed."""
    figure = Figure(figsize=(8, 3.8), dpi=130, layout="constrained")
    teacher, shifts = pans_protocol.motion_and_blur(study.options, [TEACHER]), list(BY_SHIFT)
    measures = {"motion": "motion, % of the teacher's", "blur": "blur"}
    for axes, (measure, title) in zip(figure.subplots(1, 2), measures.items(), strict=True):
        for method in METHODS:
            values = np.stack([getattr(study.outcome(setting, method), measure) for setting in BY_SHIFT.values()])
            axes.plot(shifts, values.mean(axis=1), color=COLOURS[method.label], label=SHORT_LABELS[method])
            axes.plot(shifts, values, "o", color=COLOURS[method.label], alpha=0.4, ms=3)
        axes.axhline(getattr(teacher, measure)[0], color=GREY, lw=0.8, ls="--", label="teacher")
        axes.set(xscale="log", xlabel="shift and t_shift", ylabel=title, ylim=(0, None))
        axes.set_xticks(shifts, map(str, shifts))
        axes.minorticks_off()
        axes.spines[["top", "right"]].set_visible(False)
    figure.legend(*axes.get_legend_handles_labels(), loc="outside upper center", ncols=5, frameon=False)
    write_plot(path, figure)
