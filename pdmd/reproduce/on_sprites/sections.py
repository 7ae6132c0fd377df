"""The further analyses that five experiments of `pdmd reproduce` add to their pages.

Each experiment trains students with several distillation methods, and tests claims such as "phased > sgts": Phased DMD
should beat DMD with stochastic gradient truncation (SGTS). The analyses here ask follow-up questions of those results:

    base_by_guidance     How diverse is the teacher itself at lower guidance scales?
    by_stated_motion     Is a method's lead larger where the prompt does not say how things move?
    freeze.section       Does longer training of the second phase change what a clip shows?
    equal_fidelity_only  Do the claims hold on those prompts that both methods follow equally well?
    curves               How does each method trade diversity and motion against prompt accuracy?

Each analysis gets a `PartResult` for each "part", or comparison, of the experiment, and returns sections of Markdown.
A "row" is one compared model, and `result.rows[label][metric]` is a DataFrame (training seeds, prompts) of its values.
The teacher's label is BASE. An `Ordering` is the statistical test of one claim on one metric.

All models are of the toy world `sprites`, whose clips show moving shapes. "Fidelity" is prompt accuracy, and FLOW_READ
is the true optical flow of the shapes. That flow is missing if a clip is not "legible", so that no shape is found.
"""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pandas as pd
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from scipy import stats

from pdmd.io.outputs import write_plot
from pdmd.sprites import grammar

from ..paper_page import PartResult, Section, means_table
from ..students import ReproduceOptions
from ..tables import BASE, CURVE_METHODS, FLOW_READ, GUIDANCE_SCALES, Part, at_equal_compute, label_at
from ..verdict import (
    Ordering,
    RowValues,
    judge_part,
    leads,
    select_prompts,
    t_test,
    why_fidelities_differ,
    why_rows_are_unequal,
    with_verdicts,
)
from . import freeze
from .model_results import base_at_guidance, read_values

LOWER_GUIDANCE = (1.0, 2.0)
OPEN, STATED = "leaves the motion open", "states the motion"
CURVE_CLAIMS = "stepwise > sgts; phased > sgts; phased > stepwise"
#: What a panel of the curves shows, by kind of samples: the metric, the samples' name on the x axis, and the y label.
PANELS = {"images": ("factor_diversity", "images", "diversity"), "motion": (FLOW_READ, "clips", "true flow")}


def base_by_guidance(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """Return sections with the base model's metrics at lower guidance scales w.

    Guidance reduces diversity too, so these values help to tell its effect from that of distillation. The scale w = 1
    means no guidance, which is the network that a student starts from.
    """
    sections = []
    for result in results:
        saved_by_scale = base_at_guidance(options, result.part.sample_kind, LOWER_GUIDANCE)
        rows: dict[str, RowValues] = {}
        for w, saved in zip(LOWER_GUIDANCE, saved_by_scale, strict=True):
            rows[f"w = {w:g}"] = read_values([saved], result.metrics)
        rows["default w"] = result.rows[BASE]
        title = f"{result.part.title}: the base model by guidance scale"
        sections.append(Section(title, means_table(rows, result.metrics)))
    return sections


def by_stated_motion(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """Return sections with separate verdicts for the prompts that leave the motion open and those that state it.

    A third section tests whether the lead in flow differs between these two groups of prompts.
    """
    sections = []
    for result in results:
        open_ids = {key for key, text in result.prompts.items() if "motion" not in grammar.parse(text)}
        stated_ids = result.prompts.keys() - open_ids
        for group, ids in (OPEN, open_ids), (STATED, stated_ids):
            if ids:
                sections.append(subset_section(result, f"{result.part.title}, where the prompt {group}", ids))
        if open_ids and stated_ids and FLOW_READ in result.metrics:
            title = f"{result.part.title}: the lead with open motion divided by the lead with stated motion"
            open_rows, stated_rows = select_prompts(result.rows, open_ids), select_prompts(result.rows, stated_ids)
            sections.append(Section(title, orderings=compare_flow_leads(result.part, open_rows, stated_rows)))
    return sections


def compare_flow_leads(part: Part, subset: Mapping[str, RowValues], others: Mapping[str, RowValues]) -> list[Ordering]:
    """Return, for each claim, the verdict on whether its lead in flow is larger on a subset of the prompts.

    For example: does phased beat sgts by more where the prompt leaves the motion open? `subset` and `others` are the
    same rows, each with one group of prompts.

    The difference has to hold both over training seeds and over prompts. The two groups have different prompts, so the
    test over prompts is Welch's. A verdict also needs equal fidelity in both groups; otherwise `reason` says why not.

    Claims about "dmd" are skipped, and so is a claim for which one group has no legible clips.
    """
    orderings = []
    for pair in part.pairs:  # each claim, as the labels of its two rows
        if "dmd" in pair:
            continue
        subset_leads, other_leads = leads(subset, pair, FLOW_READ), leads(others, pair, FLOW_READ)  # (seeds, prompts)
        if not subset_leads.size or not other_leads.size:
            continue
        by_seed = subset_leads.mean(1) - other_leads.mean(1)
        prompt_counts = subset_leads.shape[1], other_leads.shape[1]
        welch_p = None
        if min(prompt_counts) > 1:
            welch_p = stats.ttest_ind(subset_leads.mean(0), other_leads.mean(0), equal_var=False).pvalue
        reason = why_rows_are_unequal(subset, pair) or why_rows_are_unequal(others, pair)
        ordering = Ordering(
            FLOW_READ,
            *pair,
            n=sum(prompt_counts),
            lead=float(by_seed.mean()),
            p_over_prompts=welch_p,
            p_over_seeds=t_test(by_seed),
            reason=reason,
        )
        orderings.append(ordering)
    return with_verdicts(orderings)


def equal_fidelity_only(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """Return sections with the verdicts on only those prompts where phased and sgts are at equal fidelity.

    Each analysis of the same data is another chance of a false finding, so a part's p-values are multiplied by its
    `looks`, the number of analyses. This is one more analysis, so `looks` grows by one.
    """
    sections = []
    for result in results:
        title = f"{result.part.title}, asked afterwards: the prompts of equal fidelity"
        # Each model's fidelity by prompt id, averaged over training seeds.
        phased, sgts, base = (result.rows[label]["fidelity"].mean() for label in ("phased", "sgts", BASE))
        # `why_fidelities_differ` returns "" if the fidelities are about equal.
        ids = {key for key in result.prompts if not why_fidelities_differ(phased[key], sgts[key], base[key])}
        if ids:
            part = replace(result.part, looks=result.part.looks + 1)
            sections.append(subset_section(replace(result, part=part), title, ids))
        else:
            sections.append(Section(title, f"n = 0 of {len(result.prompts)} prompts."))
    return sections


def subset_section(result: PartResult, title: str, ids: Collection[str]) -> Section:
    """Return a section with a comparison's verdicts on the prompts in `ids`."""
    judged = judge_part(result.part, select_prompts(result.rows, ids))
    return Section(title, f"n = {len(ids)} of {len(result.prompts)} prompts.", judged)


def curves(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """Plot each method's diversity and motion against its fidelity, at several guidance scales.

    Returns a section with the plot, followed by the verdicts on the methods' means over all scales.
    """
    rows_by_samples = {}
    sections = []
    for result in results:
        rows = _rows_by_guidance(result, options)
        rows_by_samples[result.part.sample_kind] = rows
        sections.append(_means_section(result, rows))
    picture = options.out / "curves.png"
    plot_curves(rows_by_samples, picture)
    text = f"""![diversity and motion against prompt accuracy]({picture.name})

The numbers are the CFG scales. The bars are standard errors over training seeds."""
    return [Section("The curves", text), *sections]


def _rows_by_guidance(result: PartResult, options: ReproduceOptions) -> dict[str, list[RowValues]]:
    """Return the values at each of GUIDANCE_SCALES, for each method and for the base model."""
    rows: dict[str, list[RowValues]] = {}
    for method in CURVE_METHODS:
        rows[method] = [result.rows[label_at(method, w)] for w in GUIDANCE_SCALES]
    base_results = base_at_guidance(options, result.part.sample_kind, GUIDANCE_SCALES)
    rows[BASE] = [read_values([saved], result.metrics) for saved in base_results]
    return rows


def _means_section(result: PartResult, rows: Mapping[str, Sequence[RowValues]]) -> Section:
    """Return the section that tests CURVE_CLAIMS on each method's means over the guidance scales."""
    means = {}
    for label, by_scale in rows.items():
        means[label] = {metric: mean_over_guidance(by_scale, metric) for metric in result.metrics}
    # The part gets one row for each method, in place of one for each method and scale, for the claims to name.
    methods = {method: at_equal_compute(method) for method in CURVE_METHODS}
    judged = judge_part(replace(result.part, rows=methods, claims=CURVE_CLAIMS), means)
    return Section(f"{result.part.title}: means over all guidance scales", orderings=judged)


def mean_over_guidance(rows: Sequence[RowValues], metric: str) -> pd.DataFrame:
    """Return a metric's means over `rows`, one for each guidance scale, as (training seeds, prompts)."""
    means = []
    for seed in rows[0][metric].index:
        by_scale = [row[metric].loc[seed].dropna() for row in rows]
        means.append(pd.DataFrame(by_scale).mean())
    return pd.DataFrame(means)


def plot_curves(curves: Mapping[str, Mapping[str, Sequence[RowValues]]], to: Path) -> None:
    """Plot a panel for each kind of samples, with a curve for each model.

    `curves[samples][label]` has a model's values at each guidance scale.
    """
    figure = Figure(figsize=(5.2 * len(curves), 4), dpi=130, layout="constrained")
    (axes,) = figure.subplots(1, len(curves), squeeze=False)
    for axis, (samples, rows) in zip(axes, curves.items(), strict=True):
        metric, media, y_label = PANELS[samples]
        for label, by_scale in rows.items():
            _plot_curve(axis, label, by_scale, metric)
        axis.set(xlabel=f"prompt accuracy of {media}", ylabel=y_label)
        axis.spines[["top", "right"]].set_visible(False)
    figure.legend(*axis.get_legend_handles_labels(), loc="outside lower center", ncols=len(rows), frameon=False)
    write_plot(to, figure)


def _plot_curve(axis: Axes, label: str, by_scale: Sequence[RowValues], metric: str) -> None:
    """Plot one model's metric against its fidelity, with a labelled point and error bars for each guidance scale."""
    # x and y are (guidance scales, training seeds). y is NaN where no clip has a legible object.
    missing = math.nan * by_scale[0]["fidelity"]  # all NaN, in place of a metric that a row lacks
    x = pd.DataFrame([row["fidelity"].mean(axis=1) for row in by_scale], GUIDANCE_SCALES)
    y = pd.DataFrame([row.get(metric, missing).mean(axis=1) for row in by_scale], GUIDANCE_SCALES)
    points = pd.DataFrame({"x": x.mean(axis=1), "y": y.mean(axis=1)})

    style: dict[str, Any] = {"color": "0.5", "ls": ":"} if label == BASE else {}
    (line,) = axis.plot(*points.sort_values("x").to_numpy().T, marker="o", label=label, **style)
    colour = line.get_color()
    y_errors, x_errors = y.sem(axis=1).fillna(0), x.sem(axis=1).fillna(0)
    axis.errorbar(points.x, points.y, y_errors, x_errors, fmt="none", color=colour, alpha=0.4)
    for scale, point in points.iterrows():
        axis.annotate(f"{scale:g}", point, (4, 4), textcoords="offset points", color=colour, size=8)


#: The additional sections of a table, by its name.
SECTIONS: dict[str, Callable[[Sequence[PartResult], ReproduceOptions], list[Section]]] = {
    "table2": base_by_guidance,
    "table3": by_stated_motion,
    "freeze": freeze.section,
    "power": equal_fidelity_only,
    "curves": curves,
}
