"""The main table of several results in two forms for a paper: table.csv and table.tex.

Both have a row for each model, the base first, and a column for each of the suite's main metrics, with its interval.
The last columns have what each student keeps of the base, as its verdict quotes it. For example:

    Method          Optical flow   Dynamic degree   Motion kept     a `Column` for each title and network
                    (RAFT)         (RAFT)
    teacher (base)  10.2           82 %             --              a `Row` for each model
    dmd (failed)    3.2            65 %             31 %            a `Cell` for each value, with its interval

The CSV file has unrounded numbers. The LaTeX table follows the tables of the Phased DMD paper: arrows show the better
direction, and the best student is bold, unless it has failed or is undecided.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain
from string import Template

from pdmd.errors import visible
from pdmd.io.markers import marked_csv, marked_latex

from ..features.weights_sources import SOURCES
from ..judging.checks import FAILED, UNDECIDED
from ..judging.teacher_results import nfe_of
from ..metrics.table import PICTURES_ALIKE, SHARPNESS, TOPICS, plain_title, title
from ..results.reports import TABLE_CSV, TABLE_TEX
from ..results.saved import SavedResult
from ..results.schema import Metric, Result
from ..results.stored_user_metrics import spec_in, user_metrics_of
from .formats.charts import figure
from .formats.latex_text import escape
from .record.models import Student
from .record.paper import STAND_INS
from .record.results import blank_note, main_metric_names
from .record.tables import interval_text
from .wording.numbers import counted
from .wording.shares import noun_of

BASE, STUDENT, UNDISTILLED = "base", "student", "undistilled teacher"
#: Noise and artefacts look like motion and diversity to these metrics: the paper's metrics, those that stand in for
#: them when a network is missing, and those for the diversity of a test world's factors.
RAISED_BY_ARTEFACTS = {*STAND_INS, *chain.from_iterable(STAND_INS.values()), *TOPICS["factors"]}
#: The networks that LPIPS can run on, as the stored name of its estimator spells them.
LPIPS_TRUNKS = "AlexNet", "VGG-16"
NETWORK_NAMES = {"ocr": "RapidOCR", "sprites": "sprites encoder"} | {key: SOURCES[key].name for key in SOURCES}
PERCENT_DECIMALS = 2  # of a share of videos, as in the paper

ARROWS = {"higher": r" $\uparrow$", "lower": r" $\downarrow$", "": ""}
DAGGER = r"\rlap{$^\dagger$}"  # takes no width, so that the digits of a column stay aligned
# LaTeX's document classes define \section. Without it, the file is being compiled by itself, and needs a preamble.
LATEX = r"""% To use this table, put \usepackage{booktabs} into your preamble, and \input{table} into your text.
% The lines around the table only let this file compile by itself: pdflatex table.tex
\ifdefined\section\else
\documentclass{article}\usepackage{booktabs}\usepackage[landscape]{geometry}\def\pdmdalone{}\begin{document}
\fi
\begin{table}
\centering
\caption{$caption}
\smallskip\small
\begin{tabular}{l$alignments}
\toprule
$head
\midrule
$body
\bottomrule
\end{tabular}
\end{table}
\ifdefined\pdmdalone\def\pdmdalone{\end{document}}\expandafter\pdmdalone\fi
"""


def paper_tables(results: Mapping[str, SavedResult], students: Sequence[Student] = ()) -> dict[str, str]:
    """Return the text of table.csv and table.tex, by file name.

    `results` are by label, the base first. `students` are the models that were judged against the base, if any.
    """
    judged = {student.label: student for student in students}
    metric_columns = _metric_columns(results, judged)
    rows = []
    for label, saved in results.items():
        counts = [column.cells[label].n for column in metric_columns if label in column.cells]
        role = BASE if judged else ""  # without a comparison, there are no roles
        if label in judged:
            role = UNDISTILLED if judged[label].is_undistilled else STUDENT
        rows.append(Row(label, saved.result, role, min(counts, default=0), judged.get(label)))
    columns = [*metric_columns, *_columns_against_base(students)]
    return {TABLE_CSV: marked_csv(_csv(rows, columns)), TABLE_TEX: marked_latex(_latex(rows, columns))}


@dataclass(frozen=True)
class Row:
    """One model. `n` counts the prompts that have all its values, and `judged` has its verdict against the base."""

    label: str
    result: Result
    role: str
    n: int
    judged: Student | None

    @property
    def has_not_passed(self) -> bool:
        return self.judged is not None and self.judged.status in (FAILED, UNDECIDED)

    @property
    def name(self) -> str:
        """The label with its mark, such as "teacher (base)" or "dmd (failed)"."""
        if self.judged and self.has_not_passed:
            return f"{self.label} ({self.judged.status})"
        return f"{self.label} ({BASE})" if self.role == BASE and self.label != BASE else self.label


@dataclass(frozen=True)
class Cell:
    """One model's value in a column.

    text, ends       the value and its interval, rounded for print
    low, high        the ends of the interval for the CSV file, if it has them
    n, estimator     the number of prompts, and what has measured them. Values are only ranked if both are equal
    may_be_inflated  whether the value may come from artefacts, or from blank clips
    """

    value: float
    text: str
    ends: str = ""
    low: float | None = None
    high: float | None = None
    n: int = 0
    estimator: str = ""
    may_be_inflated: bool = False


@dataclass(frozen=True)
class Column:
    """One column of the table.

    network    what has measured the metric, such as "RAFT"; empty if that is not shown
    direction  whether "higher" or "lower" values are better; empty if the column does not rank the models
    cells      the values, by the model's label
    is_share   whether the values are shares of the base's
    """

    title: str
    network: str = ""
    direction: str = ""
    cells: dict[str, Cell] = field(default_factory=dict)
    is_share: bool = False

    @property
    def full_title(self) -> str:
        return f"{self.title} ({self.network})" if self.network else self.title


def _metric_columns(results: Mapping[str, SavedResult], judged: Mapping[str, Student]) -> list[Column]:
    """Return a column for each main metric and each network that has measured it, whose values are not comparable."""
    columns: dict[tuple[str, str], Column] = {}
    for name in main_metric_names(saved.result for saved in results.values()):
        for label, saved in results.items():
            metric = saved.result.metric(name)
            if metric is None:
                continue
            network, code = _network(metric, saved.result), saved.record(name).code
            # A user's metric, which has `code`, only ranks the models if it says which values are better.
            direction = "" if code and not code.states_direction else metric.direction
            head = plain_title(name) if network else title(name)  # a plain title does not name the estimator again
            column = columns.setdefault((name, network), Column(head, network, direction))
            fails_on_quality = label in judged and judged[label].comparison.fails_on_quality
            column.cells[label] = Cell(
                value=metric.value,
                text=figure(metric.value, metric.unit, PERCENT_DECIMALS),
                ends=interval_text(metric, PERCENT_DECIMALS),
                low=metric.interval.low if metric.interval else None,
                high=metric.interval.high if metric.interval else None,
                n=metric.n,
                estimator=metric.estimator,
                may_be_inflated=(fails_on_quality and name in RAISED_BY_ARTEFACTS) or bool(blank_note(metric)),
            )
    return list(columns.values())


def _network(metric: Metric, result: Result) -> str:
    """Return a short name of what has measured a metric, such as "DIS" or "VGG-16", or "" if that is not known."""
    spec = spec_in(result, metric.name)
    if metric.name in user_metrics_of(result):
        return ""
    if metric.is_by_dis:
        return "DIS"
    if metric.name == PICTURES_ALIKE:
        return "thumbnails"
    if spec.needs_reader:  # a test world has its own code that reads what a sample shows
        return "built-in reader"
    if spec.network == "lpips_trunk":
        return next((trunk for trunk in LPIPS_TRUNKS if trunk in metric.estimator), "")
    return NETWORK_NAMES.get(spec.network or "", "")


def _columns_against_base(students: Sequence[Student]) -> list[Column]:
    """Return the columns that only students have: those of --same-seed, such as the PSNR, and then what is kept."""
    columns: dict[str, Column] = {}
    for student in students:
        for name, entry in student.same_seed.items():
            column = columns.setdefault(name, Column(name, direction=entry.direction))
            column.cells[student.label] = Cell(entry.value, entry.text, entry.ends)

    # The shares that answer the suite's question, such as "motion kept", and then that of the sharpness. They have no
    # better direction, because artefacts raise them too.
    nouns = sorted(noun_of(student.main_change) for student in students if student.main_change)
    for noun in *nouns, SHARPNESS:
        for student in students:
            if kept := student.kept.get(noun):
                column = columns.setdefault(f"{noun} kept", Column(f"{noun} kept", is_share=True))
                text, ends = f"{100 * kept.share:.0f}\xa0%", f"{100 * kept.low:.0f} to {100 * kept.high:.0f}"
                column.cells[student.label] = Cell(kept.share, text, ends, kept.low, kept.high)
    return list(columns.values())


def _csv(rows: Sequence[Row], columns: Sequence[Column]) -> list[Sequence[object]]:
    """Return the header and a line for each model. The columns are in this order:

    model, role, n, NFE, each metric, verdict, fails on quality, then "... low", "... high" and the shares
    """
    titles = [column.full_title for column in columns if not column.is_share]
    first_titles = ["model", "role", "n", "NFE", *titles, "verdict", "fails on quality"]
    records = []
    for row in rows:
        record: dict[str, object] = {"model": visible(row.label), "role": row.role, "n": row.n}
        record["NFE"] = nfe_of(row.result) or None
        if row.judged and row.judged.status:
            record |= {"verdict": row.judged.status, "fails on quality": row.judged.comparison.fails_on_quality}
        for column in columns:
            if cell := column.cells.get(row.label):
                record[column.full_title] = cell.value
                if cell.low is not None:
                    record |= {f"{column.full_title} low": cell.low, f"{column.full_title} high": cell.high}
        records.append(record)
    header = list(dict.fromkeys(chain(first_titles, *records)))  # then the other keys, as they first appear
    lines: list[Sequence[object]] = [header]
    for record in records:
        lines.append([record.get(key) for key in header])
    return lines


def _latex(rows: Sequence[Row], columns: Sequence[Column]) -> str:
    """Return the file's text. The head has the networks in a second line, and each model has its intervals there."""
    columns = [*_leading_columns(rows), *columns]
    titles = [escape(column.title[:1].upper() + column.title[1:]) + ARROWS[column.direction] for column in columns]
    networks = [f"({column.network})" if column.network else "" for column in columns]
    body = []
    for row in rows:
        body.append(_line(escape(row.name), [_value(column, row.label, rows) for column in columns]))
        cells = [column.cells.get(row.label) for column in columns]
        intervals = [rf"{{\scriptsize ({_number(cell.ends)})}}" if cell and cell.ends else "" for cell in cells]
        if any(intervals):
            body.append(_line("", intervals))
    return Template(LATEX).substitute(
        caption=_caption(rows, columns),
        alignments="c" * len(columns),
        head="\n".join([_line("Method", titles), _line("", networks)]),
        body="\n".join(body),
    )


def _leading_columns(rows: Sequence[Row]) -> list[Column]:
    """Return the columns "n" and "NFE" of the LaTeX table, each only if it has something to say."""
    columns = []
    if len({row.n for row in rows}) > 1:  # otherwise the caption has the number of prompts
        columns.append(Column("n", cells={row.label: Cell(row.n, str(row.n)) for row in rows}))
    nfes = {row.label: nfe_of(row.result) for row in rows}
    if any(nfes.values()):
        columns.append(Column("NFE", cells={label: Cell(nfe, str(nfe)) for label, nfe in nfes.items() if nfe}))
    return columns


def _line(first: str, others: Sequence[str]) -> str:
    return " & ".join([first, *others]) + r" \\"


def _number(text: str) -> str:
    """Return a number as LaTeX, with a true minus sign."""
    return escape(text).replace("-", "$-$")


def _value(column: Column, label: str, rows: Sequence[Row]) -> str:
    """Return a model's value as LaTeX: bold if it is the best, and with a dagger if it may be inflated."""
    cell = column.cells.get(label)
    if cell is None:
        return "--"
    if label in _best_students(column, rows):
        return rf"\textbf{{{_number(cell.text)}}}"
    return _number(cell.text) + (DAGGER if cell.may_be_inflated else "")


def _best_students(column: Column, rows: Sequence[Row]) -> list[str]:
    """Return the labels of the students that have the best rounded value and are neither failed nor undecided.

    A value that artefacts may inflate does not compete. Nobody wins unless at least two students were measured in the
    same way, and without an early stop, which biases a mean.
    """
    students = [row for row in rows if row.role == STUDENT and row.label in column.cells]
    cells = [column.cells[row.label] for row in students]
    is_fair = len({(cell.estimator, cell.n) for cell in cells}) == 1 and not _stopped_early(students)
    candidates = [cell for cell in cells if not cell.may_be_inflated]
    if len(students) < 2 or not (is_fair and candidates and column.direction):
        return []
    choose = max if column.direction == "higher" else min
    best = choose(candidates, key=lambda cell: cell.value)
    winners = [cell for cell in candidates if cell.text == best.text]  # values that print alike are all bold
    # If the best student has not passed, nobody is bold: the second best does not take its place.
    return [row.label for row in students if column.cells[row.label] in winners and not row.has_not_passed]


def _stopped_early(rows: Sequence[Row]) -> bool:
    return any(row.result.stopped_early for row in rows)


def _caption(rows: Sequence[Row], columns: Sequence[Column]) -> str:
    """Return the suite, the number of prompts, and what the table's marks mean."""
    first = rows[0].result
    prompts = f", on {counted(rows[0].n, first.units)}" if len({row.n for row in rows}) == 1 else ""
    sentences = [rf"Results of the suite \emph{{{escape(first.suite)}}}{prompts}."]
    cells = list(chain.from_iterable(column.cells.values() for column in columns))
    if any(cell.ends for cell in cells):
        sentences.append(r"Brackets hold 95\,\% confidence intervals.")
    if any(column.is_share for column in columns):
        sentences.append("What is kept is a share of the base's value, with the interval that its gate judges.")
    if _stopped_early(rows):
        sentences.append("The benchmark stopped early, which biases the values.")
    if any(_best_students(column, rows) for column in columns):
        sentences.append("The best student is in bold, unless it has failed or is undecided.")
    if any(cell.may_be_inflated for cell in cells):
        sentences.append(r"$^\dagger$Not ranked, because artefacts in the samples may distort this value.")
    return " ".join(sentences)
