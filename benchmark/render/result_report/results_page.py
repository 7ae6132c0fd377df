"""report.html, of one result or of several results on the same prompts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from itertools import chain
from operator import itemgetter
from pathlib import Path
from typing import Any

import numpy as np

from ...judging.paired_tests import FLOW_FLOOR, Ratio
from ...metrics.common.spec import MetricSpec
from ...metrics.table import METRICS, TOPICS, spec, title
from ...results.saved import SavedResult
from ...results.stored_user_metrics import user_metrics_of
from ...results.values import Values, values
from ...samples.preview import evenly
from ..formats import charts, markup
from ..formats.charts import answer
from ..formats.embedded_media import Shown, estimator_for_pictures, page_media, wheel
from ..formats.flow_plot import flow_plot
from .featured_samples import ORDINARY, Opening, choose_opening, opening_scenes
from .markdown import facts, next_command, note
from .overview import Overview
from .paper import CITATION, PAPER_NOTES, not_run, paper_rows
from .summary import blank_note, summary
from .tradeoff_plot import plots
from .visible_artefacts import ArtefactTable, unpaired_table

CLIPS_PER_HEADING = 4  # clips under each heading
MAX_PROMPTS = 42  # whose images a page shows
ORDINARY_IMAGES = 2  # prompts that a page of several models shows first
SHOWN_GROUPS = 6  # of samples without prompts
MAX_SEEDS = 16  # images of one prompt

#: Means by label of the result, metric and prompt id.
Means = Mapping[str, Mapping[str, Mapping[str, float]]]


@dataclass(frozen=True)
class PromptGroup:
    """Prompts shown under one heading."""

    title: str
    ids: Sequence[str]


def results_page(saved: Mapping[str, SavedResult], folder: Path, overview: Overview | None = None) -> str:
    """The page of results on the same prompts, by the label that each gets. It goes into `folder`, and begins with
    their `overview`."""
    results = {label: entry.result for label, entry in saved.items()}
    first = next(iter(results.values()))
    suite, paper = first.suite, paper_rows(first)
    metrics = [metric for result in results.values() for metric in result.metrics]
    names = sorted(dict.fromkeys(metric.name for metric in metrics), key=lambda name: name != "fidelity")
    by_label, averaged = {}, {}
    for label, entry in saved.items():
        by_metric = {name: shown_values(entry, name) for name in names}
        by_label[label] = {name: by_metric[name].means for name in names}
        averaged[label] = {name: by_metric[name].averaged for name in names}
    texts = {key: text for entry in saved.values() for key, text in entry.first("prompt").items()}
    artefacts = overview.artefacts if overview else unpaired_table(saved)
    if not first.has_prompts:
        groups = first_samples(next(iter(saved.values())))
    elif still(saved):
        groups = by_diversity(by_label, texts)
    else:
        groups = by_motion(by_label, texts, artefacts.prompts_to_show())
    published = list(paper[0].values) if paper else []  # all rows of a suite have the same metrics
    user_rows: dict[str, MetricSpec] = {}
    for result in results.values():
        user_rows |= user_metrics_of(result)
    in_table = overview.metrics if overview else {}
    opening = _opening(saved, ordinary_prompts(saved, by_label, artefacts), overview)
    return markup.render(
        "results.html.j2",
        title=f"{suite}: {', '.join(results)}",
        suite=suite,
        has_prompts=first.has_prompts,
        units=first.units,
        overview=overview,
        plots=plots(overview) if overview else [],
        flows=flow_plot(saved) if overview else None,
        summary=summary(first),
        not_run=not_run(first),
        blank_note=blank_note,
        artefacts=artefacts,
        next=next_command([*saved.values()], folder),
        results=results,
        names=names,
        kinds={name: spec(name) for name in ("fidelity", *published)}
        | {m.name: replace(spec(m.name), unit=m.unit, direction=m.direction) for m in metrics}
        | user_rows,
        paper=paper,
        paper_columns=published,
        citation=CITATION,
        paper_note=PAPER_NOTES.get(suite.split("-")[0], ""),
        note=note(suite),
        bars=charts.bars(results, [name for name in names if name not in in_table]),
        histograms=charts.histograms(results, averaged, names),
        values=by_label,
        texts=texts,
        facts=facts,
        **gallery(saved, by_label, folder, groups, opening),
    )


def _opening(saved: Mapping[str, SavedResult], ordinary: Sequence[str], overview: Overview | None) -> Opening:
    """What the page opens with. Of several models, the worst come first."""
    ordered = overview.worst_first if overview else saved
    if overview and overview.featured:
        return choose_opening(ordered, ordinary, overview.featured.evidence, overview.featured.label)
    return choose_opening(ordered, ordinary, evidence={}, failed="")


def shown_values(saved: SavedResult, metric: str) -> Values:
    """A metric's values by prompt. There are none for samples without prompts, because a group's pseudo-value means
    nothing alone."""
    return values(saved, metric) if saved.result.has_prompts else Values({}, {}, {}, {}, {})


def first_samples(saved: SavedResult) -> list[PromptGroup]:
    """The first groups of a result without prompts; none if its samples are not images."""
    ids = [key for key, rows in saved.by_prompt.items() if rows[0]["file"]]
    return [PromptGroup("The first images of some groups", ids[:SHOWN_GROUPS])] if ids else []


def still(saved: Mapping[str, SavedResult]) -> bool:
    """Whether all samples are images."""
    return all(row["frames"] in ("0", "1") for entry in saved.values() for row in entry.items)


def ordinary_prompts(saved: Mapping[str, SavedResult], by_label: Means, artefacts: ArtefactTable) -> list[str]:
    """The prompts by `nearest_to_median` in the suite's first metric, such as its flow; empty if there is none. A page
    opens with one clip of a prompt, so that clip's own value counts. Prompts with a ruined sample come last."""
    name = next((name for name in chain.from_iterable(TOPICS.values()) if mean_over_models(by_label, name)), None)
    if name is None:
        return []
    shown: dict[str, dict[str, dict[str, float]]] = {label: {name: {}} for label in saved}
    for label, entry in saved.items():
        for key, mean in by_label[label][name].items():
            first = min(entry.by_prompt.get(key, [{"seed": ""}]), key=itemgetter("seed"))
            shown[label][name][key] = float(first.get(name) or mean)
    return sorted(nearest_to_median(shown, name), key=artefacts.ruined_prompts().__contains__)


def nearest_to_median(by_label: Means, name: str) -> list[str]:
    """The prompts that all models have, sorted by the distance of each student's change from its median change. With
    one model, its values replace the changes. The base's lowest quarter comes last: a slow clip hides a change."""
    keys = list(mean_over_models(by_label, name))
    table = np.array([list(map(means[name].get, keys)) for means in by_label.values()])
    if spec(name).scale == Ratio.name:
        table = np.log(np.maximum(table, FLOW_FLOOR))
    changes = table[1:] - table[0] if len(table) > 1 else table
    distances = np.abs(changes - np.median(changes, axis=1, keepdims=True)).sum(axis=0)
    is_low = table[0] <= np.quantile(table[0], 0.25)
    return [keys[i] for i in np.lexsort((distances, is_low))]


def gallery(
    saved: Mapping[str, SavedResult],
    by_label: Means,
    folder: Path | None,
    groups: Sequence[PromptGroup],
    opening: Opening | None = None,
) -> dict[str, Any]:
    """What a template needs to show the `opening` and these groups of prompts on a page in `folder`.
    Without a folder, the page is self-contained."""
    keys = dict.fromkeys(key for group in groups for key in group.ids)
    homes = {label: entry.home for label, entry in saved.items()}
    samples = {}
    for label, entry in saved.items():
        for key in *keys, *(opening.reasons if opening else ()):
            samples[label, key] = [row for row in entry.by_prompt.get(key, []) if row["file"]]
    files = [(homes[label], row["file"]) for (label, _), rows in samples.items() for row in rows[:MAX_SEEDS]]
    media = page_media(folder, files)

    @cache
    def show(label: str, key: str) -> list[Shown]:
        estimator = estimator_for_pictures(saved[label].result)
        return [media.show(homes[label], row, estimator) for row in samples[label, key][:MAX_SEEDS]]

    def exhibit(label: str, key: str) -> dict[str, Any]:
        """What one model made of a prompt."""
        rows = samples[label, key]
        metrics = [metric for metric in saved[label].result.metrics if key in by_label[label].get(metric.name, {})]
        numbers = [(title(m.name), answer(by_label[label][m.name][key], m.unit)) for m in metrics]
        return {"label": label, "facts": numbers, "shown": show(label, key), "hidden": len(rows[MAX_SEEDS:])}

    def block(key: str) -> dict[str, Any]:
        text = next((samples[label, key][0]["prompt"] for label in saved if samples[label, key]), "")
        return {"id": key, "prompt": text, "exhibits": [exhibit(label, key) for label in saved]}

    images = still(saved)
    return {
        "linked": media.folder is not None,
        "still": images,
        "wheel": "" if images else wheel(),
        "scenes": opening_scenes(saved, opening, show) if opening else [],
        "groups": [(group.title, [block(key) for key in group.ids]) for group in groups],
        "shown": len(keys),
    }


def by_diversity(by_label: Means, texts: Mapping[str, str]) -> list[PromptGroup]:
    """Prompts from worst to best, by the first metric that sorts them; at most MAX_PROMPTS, evenly spaced. With
    several models, the prompts with a median change come first."""
    sort_metric = next((name for name, row in METRICS.items() if row.ends and mean_over_models(by_label, name)), None)
    if sort_metric is None:
        return [PromptGroup("The images of each prompt", list(texts)[:MAX_PROMPTS])]
    scores = mean_over_models(by_label, sort_metric)
    sign = 1 if spec(sort_metric).direction == "higher" else -1
    ranked = sorted(scores, key=lambda key: sign * scores[key])
    has_middle = len(by_label) > 1 and len(ranked) > ORDINARY_IMAGES + 1
    ordinary = nearest_to_median(by_label, sort_metric)[:ORDINARY_IMAGES] if has_middle else []
    ranked += [key for key in texts if key not in scores]
    mean = "the mean over models of " if len(by_label) > 1 else ""
    first, last = spec(sort_metric).ends
    others = evenly([key for key in ranked if key not in ordinary], MAX_PROMPTS - len(ordinary))
    candidates = [(ORDINARY, ordinary), (f"From {first} to {last}, by {mean}{title(sort_metric)}", others)]
    return each_once(candidates, MAX_PROMPTS)


def by_motion(by_label: Means, texts: Mapping[str, str], artefacts: Mapping[str, Sequence[str]]) -> list[PromptGroup]:
    """The most informative clips, each once: ordinary clips, then those with visible `artefacts`, those on which the
    models differ most, the worst by each guard metric, and those with the most and the least motion."""
    flows = [name for name in next(iter(by_label.values())) if name.startswith("optical_flow")]
    flow_metric = next((name for name in flows if mean_over_models(by_label, name)), None)
    flow = mean_over_models(by_label, flow_metric) if flow_metric else {}
    with_artefacts = {key for keys in artefacts.values() for key in keys}
    ranked = sorted((key for key in flow if key not in with_artefacts), key=lambda key: -flow[key])
    candidates = [(f"Clips that {artefact}", keys) for artefact, keys in artefacts.items()]
    if flow_metric and len(by_label) > 1:
        gap = {}
        for key in flow:
            gap[key] = np.ptp([means[flow_metric][key] for means in by_label.values()])
        candidates.append(("Where the models differ most", sorted(flow, key=lambda key: -gap[key])))
    for name in next(iter(by_label.values())):
        reason = spec(name).when_low
        scores = mean_over_models(by_label, name) if reason else {}
        if scores:
            candidates.append((f"Lowest {title(name)}: {reason}", sorted(scores, key=scores.__getitem__)))
    candidates += [("Most motion", ranked), ("Least motion", ranked[::-1])]
    extreme = {key for group in each_once(candidates, CLIPS_PER_HEADING) for key in group.ids}
    nearest = nearest_to_median(by_label, flow_metric) if flow_metric else list(texts)
    middle = [key for key in nearest[: (len(nearest) + 1) // 2] if key not in with_artefacts] or nearest
    ordinary = [key for key in middle if key not in extreme]  # among few prompts, every one is extreme in some way
    return each_once([(ORDINARY, ordinary or middle[:1]), *candidates], CLIPS_PER_HEADING)


def each_once(candidates: Iterable[tuple[str, Sequence[str]]], limit: int) -> list[PromptGroup]:
    """A group for each heading, with its first `limit` prompts that no earlier group has."""
    groups, seen = [], set[str]()
    for heading, keys in candidates:
        picked = [key for key in dict.fromkeys(keys) if key not in seen][:limit]
        seen.update(picked)
        groups += [PromptGroup(heading, picked)] if picked else []
    return groups


def mean_over_models(by_label: Means, name: str) -> dict[str, float]:
    """A metric's mean over models, for each prompt that has it from all of them."""
    models = [values.get(name, {}) for values in by_label.values()]
    means = {}
    for key in models[0]:
        if all(key in model for model in models):
            means[key] = float(np.mean([model[key] for model in models]))
    return means
