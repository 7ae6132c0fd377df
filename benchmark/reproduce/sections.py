"""Further sections of single tables: the base model at other guidance, verdicts over some prompts, and curves."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import pandas as pd
from matplotlib.figure import Figure
from scipy import stats

from pdmd.io.files import write_whole
from pdmd.sprites import grammar

from . import freeze
from .model_results import base_at_guidance, read_values
from .paper_page import PartResult, Section, figures, orderings
from .students import ReproduceOptions
from .tables import BASE, CURVES, FLOW_READ, WEIGHTS, Part, at, same_price
from .verdict import Ordering, Row, judge_part, leads, over, t_test, unequal, why_unequal, with_verdicts

GUIDANCE = (1.0, 2.0)
OPEN, STATED = "leaves the motion open", "states the motion"
CURVE_CLAIMS = "stepwise > sgts; phased > sgts; phased > stepwise"
#: What a panel of the curves shows, by kind of samples: the metric, and the names on the axes.
PANELS = {"images": ("factor_diversity", "images", "diversity"), "motion": (FLOW_READ, "clips", "true flow")}


def base_by_guidance(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """The base model at other guidance weights w. Guidance narrows diversity too, and a student starts as the network
    at w = 1."""
    sections = []
    for result in results:
        by_weight = base_at_guidance(options, result.part.samples, GUIDANCE)
        rows = {f"w = {w:g}": read_values([x], result.metrics) for w, x in zip(GUIDANCE, by_weight, strict=True)}
        title = f"{result.part.title}: the base model by guidance weight"
        table = figures(rows | {"its own w": result.rows[BASE]}, result.metrics)
        sections.append(Section(title, f"## {title}\n\n{table}\n"))
    return sections


def by_stated_motion(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """The verdicts for prompts that state a motion and for prompts that do not, and whether the lead in flow differs
    between the two groups."""
    sections = []
    for result in results:
        is_open = {key for key, text in result.prompts.items() if "motion" not in grammar.parse(text)}
        groups = {OPEN: is_open, STATED: result.prompts.keys() - is_open}
        for group, ids in groups.items():
            if ids:
                sections.append(over_prompts(result, f"{result.part.title}, where the text {group}", ids))
        if all(groups.values()) and FLOW_READ in result.metrics:
            title = f"{result.part.title}: the lead in flow where the text {OPEN}, over the lead where it {STATED}"
            judged = compare_flow_leads(result.part, *(over(result.rows, ids) for ids in groups.values()))
            sections.append(Section(title, f"## {title}\n\n{orderings(judged)}", judged))
    return sections


def compare_flow_leads(part: Part, some: Mapping[str, Row], others: Mapping[str, Row]) -> list[Ordering]:
    """Whether each ordering's lead in flow is larger over some prompts than over others.

    The test over prompts is Welch's. Undecided unless both groups are at equal fidelity. Leaves out an ordering without
    legible clips in one group.
    """
    family = []
    for pair in (pair for pair in part.pairs if "dmd" not in pair):
        inside, outside = (leads(rows, pair, FLOW_READ) for rows in (some, others))
        if not inside.size or not outside.size:
            continue
        by_seed = inside.mean(1) - outside.mean(1)
        counts = inside.shape[1], outside.shape[1]
        welch = stats.ttest_ind(inside.mean(0), outside.mean(0), equal_var=False).pvalue if min(counts) > 1 else None
        reason = why_unequal(some, pair) or why_unequal(others, pair)
        tested = Ordering(FLOW_READ, *pair, sum(counts), float(by_seed.mean()), reason=reason)
        family.append(replace(tested, over_prompts=welch, over_seeds=t_test(by_seed)))
    return with_verdicts(family)


def equal_fidelity_only(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """The verdicts over the prompts on which phased and sgts are at equal fidelity, as one more look at the data."""
    sections = []
    for result in results:
        title = f"{result.part.title}, asked afterwards: the prompts of equal fidelity"
        phased, sgts, base = (result.rows[label]["fidelity"].mean() for label in ("phased", "sgts", BASE))
        ids = {key for key in result.prompts if not unequal(phased[key], sgts[key], base[key])}
        if ids:
            again = replace(result, part=replace(result.part, looks=result.part.looks + 1))
            sections.append(over_prompts(again, title, ids))
        else:
            sections.append(Section(title, f"## {title}\n\nn = 0 of {len(result.prompts)} prompts.\n"))
    return sections


def over_prompts(result: PartResult, title: str, ids: Collection[str]) -> Section:
    """A comparison's figures and verdicts over some prompts."""
    rows = over(result.rows, ids)
    judged = judge_part(result.part, rows)
    head = f"## {title}\n\nn = {len(ids)} of {len(result.prompts)} prompts."
    text = f"{head}\n\n{figures(rows, result.metrics)}\n\n{orderings(judged)}"
    return Section(title, text, judged)


def curves(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """What each method keeps over its fidelity, with several weights of the teacher's guidance: the picture, and the
    verdicts on the methods' means over all weights."""
    drawn, sections = {}, []
    for result in results:
        rows: dict[str, list[Row]] = {label: [result.rows[at(label, w)] for w in WEIGHTS] for label in CURVES}
        base = base_at_guidance(options, result.part.samples, WEIGHTS)
        rows[BASE] = [read_values([saved], result.metrics) for saved in base]
        drawn[result.part.samples] = rows
        means = {
            label: {metric: over_weights([row[metric] for row in by_weight]) for metric in result.metrics}
            for label, by_weight in rows.items()
        }
        title = f"{result.part.title}: means over all weights"
        methods = {label: same_price(label) for label in CURVES}
        judged = judge_part(replace(result.part, rows=methods, claims=CURVE_CLAIMS), means)
        sections.append(Section(title, f"## {title}\n\n{orderings(judged)}", judged))
    picture = options.out / "curves.png"
    write_whole(picture, lambda part: draw_curves(drawn, part))
    head = f"""## The curves

![what each method keeps, over its fidelity]({picture.name})

Numbers: the weight w of the guidance. Bars: the standard error over training seeds.
"""
    return [Section("The curves", head), *sections]


def over_weights(values: Sequence[pd.DataFrame]) -> pd.DataFrame:
    """The means of a metric over the weights, by training seed and prompt. `values`: those with each weight."""
    by_seed = ([x.loc[seed].dropna() for x in values] for seed in values[0].index)
    return pd.DataFrame([pd.DataFrame(of_weights).mean() for of_weights in by_seed])


def draw_curves(curves: Mapping[str, Mapping[str, Sequence[Row]]], to: Path) -> None:
    """A panel per kind of samples: what each method keeps over its fidelity."""
    figure = Figure(figsize=(5.2 * len(curves), 4), dpi=130, layout="constrained")
    for axis, (samples, rows) in zip(figure.subplots(1, len(curves), squeeze=False)[0], curves.items(), strict=True):
        metric, media, kept = PANELS[samples]
        for label, by_weight in rows.items():
            # By weight and training seed. NaN where no clip has a legible object.
            none = math.nan * by_weight[0]["fidelity"]
            both = ([row.get(name, none).mean(axis=1) for row in by_weight] for name in ("fidelity", metric))
            x, y = (pd.DataFrame(means, WEIGHTS) for means in both)
            points = pd.DataFrame({"x": x.mean(axis=1), "y": y.mean(axis=1)})
            style = {"color": "0.5", "ls": ":"} if label == BASE else {}
            (line,) = axis.plot(*points.sort_values("x").to_numpy().T, marker="o", label=label, **style)
            colour = line.get_color()
            errors = y.sem(axis=1).fillna(0), x.sem(axis=1).fillna(0)
            axis.errorbar(points.x, points.y, *errors, fmt="none", color=colour, alpha=0.4)
            for weight, point in points.iterrows():
                axis.annotate(f"{weight:g}", point, (4, 4), textcoords="offset points", color=colour, size=8)
        axis.set(xlabel=f"fidelity of {media}", ylabel=kept)
        axis.spines[["top", "right"]].set_visible(False)
    figure.legend(*axis.get_legend_handles_labels(), loc="outside lower center", ncols=len(rows), frameon=False)
    figure.savefig(to)


#: The further sections of a table, by its name.
SECTIONS: dict[str, Callable[[Sequence[PartResult], ReproduceOptions], list[Section]]] = {
    "table2": base_by_guidance,
    "table3": by_stated_motion,
    "freeze": freeze.section,
    "power": equal_fidelity_only,
    "curves": curves,
}
