"""The main table of several results in two forms for a paper: table.csv and table.tex.

Both have a row for each model, the base first, and a column for each of the suite's main metrics. A column's title
names the network or estimator that has measured it, such as "LPIPS (AlexNet)". The CSV file has unrounded numbers. The
LaTeX table follows the tables of the Phased DMD paper: arrows show the better direction, and the best student is
bold. With --same-seed, both also get its columns, such as the PSNR to the base's samples.

The functions share `results` and `judged`, which are both by the model's label. `judged` has each model's verdict
against the base, and is empty if nothing was judged.

pandas lays out the LaTeX table. An installation that only compares may lack pandas, and then gets table.csv alone.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import Path

from pdmd.errors import visible
from pdmd.io.libraries.requirements import unmet
from pdmd.io.markers import marked_csv, marked_latex, ownership_of

from ...features.weights_sources import SOURCES
from ...judging.base import nfe_of
from ...metrics.table import PICTURES_ALIKE, SHARPNESS, TOPICS, plain_title, title
from ...results.reports import TABLE_CSV, TABLE_TEX
from ...results.saved import SavedResult
from ...results.schema import Metric, Result, is_undistilled
from ...results.stored_user_metrics import code_in, spec_in, user_metrics_of
from ..formats.charts import figure
from ..formats.latex_text import escape
from .overview import ModelRow, ValueToBase
from .paper import STAND_INS
from .summary import blank_note, counted

BASE, STUDENT, UNDISTILLED = "base", "student", "undistilled teacher"
#: Noise and artefacts look like motion and diversity to these metrics.
RAISED_BY_ARTEFACTS = {*STAND_INS, *TOPICS["factors"]}.union(*STAND_INS.values())
#: The networks that LPIPS can run on, as the stored name of its estimator spells them.
LPIPS_TRUNKS = "AlexNet", "VGG-16"
#: The names of the networks that need no download, and so are not in SOURCES.
BUILT_IN_NETWORKS = {"ocr": "RapidOCR", "sprites": "sprites encoder"}

ARROWS = {"higher": r" $\uparrow$", "lower": r" $\downarrow$", "": ""}
ABSENT = "--"
DAGGER = r"\rlap{$^\dagger$}"  # takes no width, so that the digits of a column stay aligned
# LaTeX's document classes define \section. Without it, the file is being compiled by itself, and needs a preamble.
OPENING = r"""% To use this table, put \usepackage{booktabs} into your preamble, and \input{table} into your text.
% The lines around the table only let this file compile by itself: pdflatex table.tex
\ifdefined\section\else
\documentclass{article}\usepackage{booktabs}\usepackage[landscape]{geometry}\def\pdmdalone{}\begin{document}
\fi"""
CLOSING = r"\ifdefined\pdmdalone\def\pdmdalone{\end{document}}\expandafter\pdmdalone\fi"


def paper_tables(results: Mapping[str, SavedResult], rows: Sequence[ModelRow] = ()) -> dict[str, str]:
    """Return the text of table.csv and table.tex, by file name. Without pandas, table.tex is left out.

    `results` are by label. `rows` are the rows of their overview, with the verdicts. Without `rows`, no model was
    judged against a base, and no value is bold.
    """
    judged = {row.label: row for row in rows}
    columns = _columns(results)
    tables = {TABLE_CSV: marked_csv(_csv_rows(results, judged, columns))}
    if _can_write_latex():
        tables[TABLE_TEX] = marked_latex(f"{OPENING}\n{_latex(results, judged, columns)}{CLOSING}\n")
    return tables


def tables_in_words(folder: Path, full_paths: bool = False) -> str:
    """Name the tables that pdmd has written into a report's folder, such as "table.csv and table.tex". Return "" if
    the folder has none."""
    files = folder / TABLE_CSV, folder / TABLE_TEX
    paths = [file for file in files if ownership_of(file).is_disposable]
    names = " and ".join(visible(path) if full_paths else path.name for path in paths)
    if names and not _can_write_latex():
        return f"{names} ({TABLE_TEX} needs pandas, with jinja2 3.1.2 or newer)"
    return names


def _can_write_latex() -> bool:
    """Return whether pandas can write LaTeX here. An old or broken pandas must not cost the rest of a report."""
    if unmet("tables"):
        return False
    try:
        import_module("pandas.io.formats.style")  # pandas' writer of LaTeX, which needs jinja2 3.1.2
    except (ImportError, ValueError):  # a pandas that was built for another numpy raises ValueError
        return False
    return True


# Columns and rows


@dataclass(frozen=True)
class Column:
    """One metric, as one network has measured it. Values from another network get another column.

    name       the metric's name in results, such as "optical_flow_dis"
    network    the network or estimator, such as "DIS"; empty for a user's metric
    direction  "higher" or "lower"; empty if a user's metric does not say which values are better
    metrics    the value of each model that has one, by the model's label
    """

    name: str
    network: str
    direction: str
    metrics: dict[str, Metric] = field(default_factory=dict)

    @property
    def title(self) -> str:
        return plain_title(self.name) if self.network else title(self.name)


def _columns(results: Mapping[str, SavedResult]) -> list[Column]:
    """Return a column for each main metric of any result, and for each network that has measured that metric."""
    names = []
    for saved in results.values():
        names += _main_metrics(saved.result)
    columns: dict[tuple[str, str], Column] = {}
    for name in dict.fromkeys(names):
        for label, saved in results.items():
            if metric := saved.result.metric(name):
                network = _network(metric, saved.result)
                code = code_in(saved, name)
                direction = "" if code and not code.states_direction else metric.direction
                column = columns.setdefault((name, network), Column(name, network, direction))
                column.metrics[label] = metric
    return list(columns.values())


def _main_metrics(result: Result) -> list[str]:
    """Return the paper's metrics or their stand-ins, then one metric for each further topic, and then the user's own.

    Sharpness is left out, because more of it is not always better. A result without prompts gives all its metrics.
    """
    # Each entry lists metrics that measure the same thing, the preferred one first.
    alternatives = [(name, *stand_ins) for name, stand_ins in STAND_INS.items()]
    alternatives += TOPICS.values()
    names = []
    for same_thing in alternatives:
        metric = result.first_metric(same_thing)
        if metric and metric.name != SHARPNESS:
            names.append(metric.name)
    names += user_metrics_of(result)
    return names or [metric.name for metric in result.metrics]


def _network(metric: Metric, result: Result) -> str:
    """Return a short name of what has measured a metric, such as "DIS" or "VGG-16", or "" if that is not known."""
    spec = spec_in(result, metric.name)
    if metric.name in user_metrics_of(result):
        return ""
    if metric.is_by_dis:
        return "DIS"
    if metric.name == PICTURES_ALIKE:
        return "thumbnails"
    if spec.needs_reader:
        return "built-in reader"
    if spec.network == "lpips_trunk":
        return next((trunk for trunk in LPIPS_TRUNKS if trunk in metric.estimator), "")
    if spec.network in SOURCES:
        return SOURCES[spec.network].name
    return BUILT_IN_NETWORKS.get(spec.network or "", "")


def _same_seed_columns(judged: Mapping[str, ModelRow]) -> dict[str, dict[str, ValueToBase]]:
    """Return the columns of --same-seed by their titles. Each has the models' entries by label."""
    columns: dict[str, dict[str, ValueToBase]] = {}
    for label, row in judged.items():
        for head, entry in row.to_base.items():
            columns.setdefault(head, {})[label] = entry
    return columns


def _role(label: str, judged: Mapping[str, ModelRow]) -> str:
    """Return BASE, STUDENT, or UNDISTILLED for the teacher run with fewer steps. Return "" if nothing was judged."""
    if not judged:
        return ""
    if label == next(iter(judged)):
        return BASE
    return UNDISTILLED if is_undistilled(judged[label].saved.result) else STUDENT


def _measured(label: str, columns: Sequence[Column]) -> int:
    """Return the number of prompts behind a model's values: the smallest, if it differs between the columns."""
    return min((column.metrics[label].n for column in columns if label in column.metrics), default=0)


# CSV


def _csv_rows(
    results: Mapping[str, SavedResult], judged: Mapping[str, ModelRow], columns: Sequence[Column]
) -> list[list[object]]:
    """Return the header and a row for each model. A missing value is None, which gives an empty cell."""
    titles = [f"{column.title} ({column.network})" if column.network else column.title for column in columns]
    same_seed = _same_seed_columns(judged)
    rows: list[list[object]] = [["model", "role", "n", "NFE", *titles, *same_seed, "verdict", "fails on quality"]]
    for label, saved in results.items():
        values = [column.metrics[label].value if label in column.metrics else None for column in columns]
        values += [entries[label].value if label in entries else None for entries in same_seed.values()]
        row, nfe = judged.get(label), nfe_of(saved.result) or None
        verdict = [row.status, row.fails_on_quality] if row and row.status else [None, None]
        rows.append([visible(label), _role(label, judged), _measured(label, columns), nfe, *values, *verdict])
    return rows


# LaTeX


def _latex(results: Mapping[str, SavedResult], judged: Mapping[str, ModelRow], columns: Sequence[Column]) -> str:
    """Return the environment `table`. Its head has two lines: the metrics, and below them the networks."""
    import pandas as pd  # optional, and slow to import

    # `heads` and `cells` get an entry for each column, so the data frame is transposed below.
    heads = [("Method", "")]
    cells = [[escape(label) + (" (base)" if _role(label, judged) == BASE else "") for label in results]]
    counts = [_measured(label, columns) for label in results]
    if len(set(counts)) > 1:
        heads.append(("$n$", ""))
        cells.append([str(count) for count in counts])
    nfes = [nfe_of(saved.result) for saved in results.values()]
    if any(nfes):
        heads.append(("NFE", ""))
        cells.append([str(nfe or ABSENT) for nfe in nfes])
    for column in columns:
        name = escape(column.title[:1].upper() + column.title[1:]) + ARROWS[column.direction]
        heads.append((name, f"({column.network})" if column.network else ""))
        cells.append([_cell(column, label, judged) for label in results])
    for head, entries in _same_seed_columns(judged).items():
        direction = next(iter(entries.values())).direction
        heads.append((head[:1].upper() + head[1:] + ARROWS[direction], ""))
        closest = _closest_students(entries, judged)
        texts = {label: entry.text.replace("-", "$-$") for label, entry in entries.items()}
        cells.append([_bold(texts[label]) if label in closest else texts.get(label, ABSENT) for label in results])

    table = pd.DataFrame(cells, index=pd.MultiIndex.from_tuples(heads)).T
    latex: str = table.style.hide(axis="index").to_latex(
        column_format="l" + "c" * (len(heads) - 1),
        position_float="centering",
        hrules=True,
        sparse_columns=False,
        caption=_caption(results, judged, columns),
    )
    return latex.replace(r"\begin{tabular}", "\\smallskip\\small\n\\begin{tabular}")  # pandas has no option for these


def _cell(column: Column, label: str, judged: Mapping[str, ModelRow]) -> str:
    """Return a model's value, in bold if it is the best student's, and with a dagger if artefacts may inflate it."""
    if label not in column.metrics:
        return ABSENT
    text = _rounded(column.metrics[label])
    if label in _best_students(column, judged):
        return _bold(text)
    return text + DAGGER if _may_be_inflated(column, label, judged) else text


def _bold(text: str) -> str:
    return rf"\textbf{{{text}}}"


def _rounded(metric: Metric) -> str:
    """Return a value as LaTeX. A share of videos is in percent with two decimals, as in the paper."""
    return escape(figure(metric.value, metric.unit, digits=2)).replace("-", "$-$")


def _may_be_inflated(column: Column, label: str, judged: Mapping[str, ModelRow]) -> bool:
    """Return whether a model's motion or diversity may come from artefacts, or from blank clips."""
    fails_on_quality = label in judged and judged[label].fails_on_quality
    return (fails_on_quality and column.name in RAISED_BY_ARTEFACTS) or bool(blank_note(column.metrics[label]))


def _best_students(column: Column, judged: Mapping[str, ModelRow]) -> list[str]:
    """Return the label of the student with the best value, or several labels if their rounded values are equal.

    A value that artefacts may inflate never wins. Nobody wins unless at least two students were measured in the same
    way: by the same estimator, on the same number of prompts, and without an early stop, which biases a mean.
    """
    students = {label: metric for label, metric in column.metrics.items() if _role(label, judged) == STUDENT}
    is_fair = (
        len({metric.estimator for metric in students.values()}) == 1
        and len({metric.n for metric in students.values()}) == 1
        and not any(judged[label].saved.result.stopped_early for label in students)
    )
    candidates = {label: metric for label, metric in students.items() if not _may_be_inflated(column, label, judged)}
    if len(students) < 2 or not (is_fair and candidates and column.direction):
        return []
    choose = max if column.direction == "higher" else min
    best = choose(candidates.values(), key=lambda metric: metric.value)
    return [label for label, metric in candidates.items() if _rounded(metric) == _rounded(best)]


def _closest_students(entries: Mapping[str, ValueToBase], judged: Mapping[str, ModelRow]) -> list[str]:
    """Return the labels of the best students in a column of --same-seed, as `_best_students` does for a metric."""
    students = {label: entry for label, entry in entries.items() if _role(label, judged) == STUDENT and entry.direction}
    if len(students) < 2 or any(judged[label].saved.result.stopped_early for label in students):
        return []
    choose = max if next(iter(students.values())).direction == "higher" else min
    best = choose(students.values(), key=lambda entry: entry.value)
    return [label for label, entry in students.items() if entry.text == best.text]


def _caption(results: Mapping[str, SavedResult], judged: Mapping[str, ModelRow], columns: Sequence[Column]) -> str:
    """Return the caption: the suite, the number of prompts, and what the table's marks mean."""
    first = next(iter(results.values())).result
    counts = {_measured(label, columns) for label in results}
    prompts = counted(min(counts), first.units) if len(counts) == 1 else f"$n$ {first.units}"
    sentences = [rf"Results of the suite \emph{{{escape(first.suite)}}}, on {prompts}."]
    if any(saved.result.stopped_early for saved in results.values()):
        sentences.append("The benchmark stopped early, which biases the values.")
    has_closest = any(_closest_students(entries, judged) for entries in _same_seed_columns(judged).values())
    if has_closest or any(_best_students(column, judged) for column in columns):
        sentences.append("The best student is in bold; its lead may be within the noise.")
    for column in columns:
        if any(_may_be_inflated(column, label, judged) for label in column.metrics):
            sentences.append(r"$^\dagger$Not ranked, because artefacts in the samples may distort this value.")
            break
    return " ".join(sentences)
