"""Writes up one experiment of `pdmd reproduce`: its Markdown page, a CSV file of its tests, and its row in README.md.

An experiment compares models, its "rows", and makes claims about them, such as "phased > sgts". An `Ordering` is the
finished test of one claim on one metric: it has the first model's lead, a p-value and a verdict. This file computes no
statistics. `publish` gets the page's sections, and shows each section's orderings as a grid:

    |               | lpips               | optical_flow       |
    | phased > sgts | **+0.02, p 0.012**  | x 1.05, p 0.4      |

LEGEND below explains the marks. A "part" is one comparison of an experiment, such as that of its images.
"""

import csv
import io
import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pdmd.benchmark.judging.scales import FLOW_FLOOR
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.metrics.world.frechet_sprites import NAME as FRECHET
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.results import provenance
from pdmd.benchmark.results.saved import SavedResult
from pdmd.io.files import write_text
from pdmd.io.outputs import write_output

from .students import ReproduceOptions, StudentRun
from .tables import BASE, FLOW_READ, Part
from .verdict import ALPHA, FAILS, HOLDS, NEAR_BASE, NEAR_EACH_OTHER, UNDECIDED, Ordering, RowValues, seed_means

#: The names of the quantities that the tables `modes` and `figure2` compare.
MODES, FROM_FLOW = "modes' weights", "distance from the exact flow"
#: Quantities that are not in the benchmark's table of metrics, and whose lead is a ratio.
OTHER_RATIOS = (FLOW_READ, MODES, FROM_FLOW)
CSV_COLUMNS = (
    "section", "ordering", "metric", "n", "lead (95 % interval)", "d",
    "p over prompts", "p over training seeds", "p after Holm", "verdict", "reason",
)  # fmt: skip

README_TITLE = "# The paper's claims on the built-in models\n\n"
#: README.md is generated from this heading on. The text above it is written by hand and is preserved.
COUNTS_HEADING = "## Verdicts by table\n"
COUNTS_COLUMNS = ("table", "hold", "reversed", "undecided", "undecided with †")
LEGEND_HEADING = "## How to read the pages\n"
LEGEND = f"""{LEGEND_HEADING}
`pdmd reproduce TABLE` writes a page. A row `a > b` asks whether model a has more of a metric than model b; for
similarity it asks whether a has less. `base` is the teacher, and `fidelity` is prompt accuracy. Each cell has the
lead and p.

- **Bold** means that the ordering holds (p <= {ALPHA}). ~~Struck through~~ means that the reverse holds. Everything
  else is undecided.
- **†** means that the models differ in prompt accuracy, so there is no verdict on diversity or motion. They must be
  within {100 * NEAR_EACH_OTHER:.0f} points of each other and within {100 * NEAR_BASE:.0f} points of the teacher.
- **The lead** is a difference. For flow it is the ratio (`x`) of geometric means, with values under {FLOW_FLOOR:g}
  raised to {FLOW_FLOOR:g}. It is taken over the prompts that have a value in every training seed of both models.
- **p** is the larger p-value of a sign-flip test over prompts and a t test over training seeds, adjusted by Holm over
  the orderings of the metric. `figure2` and `modes` are tested over training seeds only. A dash means that there is
  nothing to compare, or only one training seed.
- **`flow_read`** is the true flow as the reader of `sprites` sees it: the objects' speed times their share of the
  frame. A clip without a legible object has no value. The metrics that end in `_dis` are estimated with DIS flow.

`TABLE.csv` has each test in full: the 95 % interval over prompts, the effect size d, both p-values, and why a verdict
is undecided. `results/` has each student's settings and values. Within a comparison, all students have the same
batch size and the same numbers of student and critic updates, unless the page says otherwise.
"""


@dataclass(frozen=True)
class PartResult:
    """The outcome of a part. The mappings are by the label of a row.

    students   each row's students, one for each training seed
    results    their results from the benchmark; the teacher's result is under the label BASE
    metrics    fidelity, and those of the part's metrics that all results have
    rows       each row's values, by metric, training seed and prompt
    orderings  the verdicts on the part's claims
    """

    part: Part
    students: Mapping[str, Sequence[StudentRun]]
    results: Mapping[str, Sequence[SavedResult]]
    metrics: Sequence[str]
    rows: Mapping[str, RowValues]
    orderings: Sequence[Ordering]

    @property
    def prompts(self) -> dict[str, str]:
        """The prompts by id."""
        return self.results[BASE][0].first("prompt")


@dataclass(frozen=True)
class Section:
    """A section of a page: its heading, the grid of its verdicts, and the Markdown `text` below the grid.

    With `csv_only`, its verdicts are counted and written to the CSV file, but the page leaves the section out.
    """

    title: str
    text: str = ""
    orderings: Sequence[Ordering] = ()
    csv_only: bool = False

    def markdown(self) -> str:
        blocks = (f"## {self.title}", verdict_grid(self.orderings), self.text)
        return "\n\n".join(block for block in blocks if block)


def publish(path: Path, title: str, note: str, sections: Sequence[Section], made_by: str) -> Path:
    """Write a table's page and CSV file, and update its row in README.md. Returns the page's path.

    The page opens with the first paragraph of the `note`, which states the question. The verdict and the rest of the
    note follow. `made_by` names the command and the commit.
    """
    csv_path = path.with_suffix(".csv")
    orderings = [ordering for page_section in sections for ordering in page_section.orderings]
    links = f"[Legend](README.md#how-to-read-the-pages), [all tests]({csv_path.name})."
    question, *details = note.split("\n\n")
    blocks = [f"# {title}", question, verdict_text(orderings), *details]
    blocks += [page_section.markdown() for page_section in sections if not page_section.csv_only]
    write_output(path, "\n\n".join([*blocks, f"{made_by} {links}"]) + "\n")
    write_output(csv_path, tests_csv(sections), kind="")
    update_readme(path, title, orderings)
    return path


def origin(options: ReproduceOptions) -> str:
    """Return the sentence that names the command and the commit that made a page."""
    return f"`{options.command}`, commit {provenance.commit_text()}."


def section(result: PartResult, picture: Path) -> Section:
    """Return the section of a comparison: its verdicts, its means, and its picture if the file exists."""
    made = result.results[BASE][0].result.made
    prompts = made.prompts
    count = len(made.suite.seeds)
    first_row, *_ = result.students.values()  # all rows have the same training seeds
    seeds = [student.seed for student in first_row]
    samples = f"{count} {'sample' if count == 1 else 'samples'} per prompt"
    text = f"""{means_table(result.rows, [*result.metrics, FRECHET])}

{seeds_text(seeds)} n = {prompts.n} prompts of `{prompts.file}` ({str(prompts.sha256)[:8]}), {samples}."""
    if picture.is_file():
        text += f"\n\n![{result.part.title}]({picture.name})"
    return Section(result.part.title, text, result.orderings)


def seeds_text(seeds: Sequence[int]) -> str:
    """Return the sentence that names the training seeds, which are consecutive."""
    return f"Means of training seeds {seeds[0]} to {seeds[-1]}." if len(seeds) > 1 else f"Training seed {seeds[0]}."


def means_table(rows: Mapping[str, RowValues], metrics: Sequence[str]) -> str:
    """Return a Markdown table of the metrics' means over training seeds."""

    def cells(row: RowValues) -> list[str]:
        return [mean_text(seed_means(row[metric]), 4) for metric in metrics]

    return grid(("", *metrics), [(label, *cells(row)) for label, row in rows.items()])


def mean_text(values: Sequence[float], digits: int) -> str:
    """Return the mean with this many decimals, or a dash if there are no values."""
    return f"{sum(values) / len(values):.{digits}f}" if values else "–"


def learning_rates_text(results: Sequence[PartResult], options: ReproduceOptions) -> str:
    """Return the sentence that names each method's learning rate. If the rates were not fixed in advance, it links to
    the page of the sweep that has chosen them."""
    students = []  # one of each row
    for result in results:
        students += [by_seed[0] for by_seed in result.students.values()]
    is_fixed = options.lr is not None or all(student.variant.lr for student in students)
    source = "" if is_fixed else ", chosen in [sweep.md](sweep.md)"
    rates = {student.variant.method: student.lr for student in students}
    listed = ", ".join(f"{method} {lr:g}" for method, lr in rates.items())
    return f"Learning rates{source}: {listed}."


def count_verdicts(orderings: Sequence[Ordering]) -> tuple[int, int, int, int]:
    """Return how many orderings hold, are reversed, and are undecided. The fourth number counts those of the undecided
    that are marked †, because the two models differ in fidelity."""
    verdicts = [ordering.verdict for ordering in orderings]
    unequal = len([ordering for ordering in orderings if ordering.fidelities_differ])
    return verdicts.count(HOLDS), verdicts.count(FAILS), verdicts.count(UNDECIDED), unequal


def verdict_text(orderings: Sequence[Ordering]) -> str:
    """Return the sentence that counts a page's verdicts."""
    held, reversed_, undecided, unequal = count_verdicts(orderings)
    counts = {"in favour (bold)": held, "against (struck through)": reversed_, "undecided": undecided}
    listed = ", ".join(f"{count} {verdict}" for verdict, count in counts.items() if count)
    text = f"**Verdicts: {listed}.**"
    if unequal:
        text += f" Prompt accuracy differs in {unequal} of these tests (†)."
    return text


def update_readme(page: Path, title: str, orderings: Sequence[Ordering]) -> None:
    """Add or replace a page's row in the table of counts, in the README.md of the page's folder.

    The table of counts says how many verdicts of each kind every page has. What happens depends on the README.md:

    - It has that table: the table and the legend are written again, and the text above them is preserved.
    - It has pdmd's title and legend but no such table, like the one in reports/paper: it stays as it is.
    - There is none, or it is the user's own: a new one is written.
    """
    readme = page.with_name("README.md")
    text = readme.read_text(encoding="utf-8") if readme.is_file() else ""
    opening, has_counts, old_counts = text.partition(COUNTS_HEADING)
    has_title_and_legend = text.startswith(README_TITLE) and LEGEND_HEADING in text
    if has_title_and_legend and not has_counts:
        return
    rows = _parse_counts(old_counts)
    rows[page.name] = [f"[{title}]({page.name})", *count_verdicts(orderings)]
    generated = f"{COUNTS_HEADING}\n{grid(COUNTS_COLUMNS, rows.values())}\n\n{LEGEND}"
    if has_counts:
        write_text(readme, opening + generated)
    else:  # there is no README yet, or it is the user's own, which `write_output` moves aside first
        write_output(readme, README_TITLE + generated, kind="")


def _parse_counts(markdown: str) -> dict[str, Sequence[object]]:
    """Return the cells of each row such as `| [Title](page.md) | 1 | 0 | 2 | 0 |`, by the file that it links to."""
    rows: dict[str, Sequence[object]] = {}
    for row in re.finditer(r"^\| (?P<cells>\[.*\]\((?P<file>.*)\) \|.*) \|$", markdown, re.MULTILINE):
        rows[row["file"]] = row["cells"].split(" | ")
    return rows


def tests_csv(sections: Sequence[Section]) -> str:
    """Return every test of a page as CSV, with one line for each claim and metric."""
    output = io.StringIO()
    writer = csv.writer(output, lineterminator="\n")
    writer.writerow(CSV_COLUMNS)
    for page_section in sections:
        for test in page_section.orderings:
            statistics = (test.d, test.p_over_prompts, test.p_over_seeds, test.p)
            numbers = ["" if value is None else f"{value:.3g}" for value in statistics]
            names = (page_section.title, test.claim, test.metric)
            writer.writerow((*names, test.n, lead_text(test), *numbers, test.verdict, test.reason))
    return output.getvalue()


def is_ratio(metric: str) -> bool:
    """Return whether a lead in this metric is shown as a ratio. Such a lead is stored as a logarithm."""
    return metric in OTHER_RATIOS or spec(metric).scale == "ratio"


def lead_text(ordering: Ordering) -> str:
    """Return a lead with its interval, such as "+0.0200 (+0.0100 to +0.0300)", or "" if nothing was compared.

    A lead in flow is a ratio of geometric means, such as "x 1.105".
    """
    if ordering.n == 0:
        return ""

    def number(value: float) -> str:
        return f"x {math.exp(value):.3f}" if is_ratio(ordering.metric) else f"{value:+.4f}"

    text = number(ordering.lead)
    if ordering.interval:
        text += f" ({number(ordering.interval.low)} to {number(ordering.interval.high)})"
    return text


def verdict_grid(orderings: Sequence[Ordering]) -> str:
    """Return a Markdown table with a row per claim and a column per metric, or "" if there are no orderings."""
    if not orderings:
        return ""
    metrics = list(dict.fromkeys(ordering.metric for ordering in orderings))
    rows: dict[str, dict[str, str]] = {}
    for ordering in orderings:
        if ordering.claim not in rows:
            rows[ordering.claim] = dict.fromkeys(metrics, "")
        rows[ordering.claim][ordering.metric] = cell(ordering)
    return grid(("", *metrics), [(claim, *cells.values()) for claim, cells in rows.items()])


def cell(ordering: Ordering) -> str:
    """Return the lead and the p-value of an ordering, marked by the verdict, such as "**+0.1, p 0.012**"."""
    lead = f"x {math.exp(ordering.lead):.3g}" if is_ratio(ordering.metric) else f"{ordering.lead:+.2g}"
    if ordering.n == 0:
        lead = "–"
    p = "–" if ordering.p is None else f"{ordering.p:.2g}"
    text = f"{lead}, p {p}"
    if ordering.verdict == HOLDS:
        text = f"**{text}**"
    elif ordering.verdict == FAILS:
        text = f"~~{text}~~"
    if ordering.fidelities_differ:
        text += " †"
    return text
