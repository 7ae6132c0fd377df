"""A table as Markdown, and all tables' verdicts on one page."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pdmd.io.files import write_text

from ..metrics.table import spec
from ..metrics.world.frechet_sprites import NAME as FRECHET
from ..paired_tests import FLOW_FLOOR
from ..report.markdown import grid
from ..results import provenance
from ..results.saved import SavedResult
from .students import ReproduceOptions, StudentRun
from .tables import BASE, FLOW_READ, Part
from .verdict import ALPHA, FAILS, HOLDS, NEAR_BASE, NEAR_EACH_OTHER, UNEQUAL, Ordering, Row, seed_means

MODES, FROM_FLOW = "modes' weights", "distance from the exact flow"
OWN_RATIOS = (FLOW_READ, MODES, FROM_FLOW)  # metrics that metric_table.py lacks, and whose lead is a ratio

SUMMARY = f"""# The paper's claims on the embedded world

Made by `pdmd reproduce` ([how to use it](../../docs/findings.md)). Each row asks whether the first model has more than
the second. Each cell has the lead and p. **Bold**: it does (p <= {ALPHA}). ~~Struck through~~: the reverse is true.
Everything else is undecided. The page of a table says why, and names its command, commit, seeds and prompts.

- **Means** are taken over all samples that have a value.
- **Lead**: positive if the first model has more; for similarity that means less of it. It is a difference, or for flow
  the ratio (`x`) of geometric means, with values under {FLOW_FLOOR:g} raised to that. It is taken over the prompts that
  have a value in every training seed of both models; `flow_read` has none for a clip without a legible object.
- **p**: the larger one of a test over prompts (sign flip, training seeds averaged) and a test over training seeds
  (Student's, prompts averaged), adjusted by Holm over the orderings of the metric. figure2 and modes are tested over
  training seeds only.
- **†**: not at equal fidelity, so there is no verdict on diversity or motion. Equal means within
  {100 * NEAR_EACH_OTHER:.0f} points of each other and within {100 * NEAR_BASE:.0f} of the base model.
- **–**: nothing to compare, or only one training seed.
- **d**, in the pages: the mean lead over its standard deviation between prompts.

"""


@dataclass(frozen=True)
class PartResult:
    """A part with the students, results and values of each row, and the verdicts. `metrics`: fidelity, and those of the
    part that all results have."""

    part: Part
    students: Mapping[str, Sequence[StudentRun]]
    results: Mapping[str, Sequence[SavedResult]]
    metrics: Sequence[str]
    rows: Mapping[str, Row]
    orderings: Sequence[Ordering]

    @property
    def prompts(self) -> dict[str, str]:
        """The prompts by id."""
        return self.results[BASE][0].first("prompt")


@dataclass(frozen=True)
class Section:
    """A section of a page as Markdown. README.md repeats its verdicts under its title."""

    title: str
    text: str
    orderings: Sequence[Ordering] = ()


def origin(options: ReproduceOptions) -> str:
    """The command and the commit that made a page."""
    return f"`{options.command}`, commit {provenance.commit_text()}."


def section(result: PartResult, picture: Path) -> Section:
    """A comparison: its figures, its verdicts, and its picture if there is one."""
    generation = result.results[BASE][0].result.generation
    prompts, count = generation["prompts"], len(generation["suite"]["seeds"])
    numbers = [student.seed for student in next(iter(result.students.values()))]
    seeds = ", ".join(map(str, numbers))
    means = f"Mean over training seeds {seeds}, with each seed's value in brackets."
    text = f"""## {result.part.title}

{figures(result.rows, [*result.metrics, FRECHET])}

{means if len(numbers) > 1 else f"Training seed {seeds}."} n = {prompts["n"]} prompts of
`{prompts["file"]}` ({prompts["sha256"][:8]}), {count} {"sample" if count == 1 else "samples"} per prompt.

{orderings(result.orderings)}"""
    if picture.is_file():
        text += f"\n![{result.part.title}]({picture.name})\n"
    return Section(result.part.title, text, result.orderings)


def figures(rows: Mapping[str, Row], metrics: Sequence[str]) -> str:
    """A Markdown table of the metrics' means over training seeds, with each seed's value."""

    def cells(row: Row) -> list[str]:
        return [by_seed(seed_means(row[metric]), 4) for metric in metrics]

    return grid(("", *metrics), [(label, *cells(row)) for label, row in rows.items()])


def by_seed(values: Sequence[float], digits: int) -> str:
    """The mean of a number over the training seeds, and each seed's if there are several; a dash for none."""
    if not values:
        return "–"
    each = f" ({', '.join(f'{x:.{digits}f}' for x in values)})" if len(values) > 1 else ""
    return f"{sum(values) / len(values):.{digits}f}{each}"


def orderings(judged: Sequence[Ordering]) -> str:
    """A Markdown table of verdicts; "" if there are none."""
    if not judged:
        return ""
    head = ["ordering", "on", "prompts", "lead (95 % over prompts)", "d"]
    head += ["p over prompts", "p over training seeds", "p, Holm", ""]
    rows = []
    for x in judged:
        numbers = ("–" if value is None else f"{value:.3g}" for value in (x.d, x.over_prompts, x.over_seeds, x.p))
        verdict = f"**{x.verdict}**" + (f" ({x.reason})" if x.reason else "")
        rows.append((f"{x.first} > {x.second}", x.metric, x.n, lead_text(x), *numbers, verdict))
    return grid(head, rows) + "\n"


def is_ratio(metric: str) -> bool:
    """Whether a lead in this metric is a ratio."""
    return metric in OWN_RATIOS or spec(metric).scale == "ratio"


def lead_text(ordering: Ordering) -> str:
    """A lead with its interval, as a difference; for flow as a ratio of geometric means."""
    if ordering.n == 0:
        return "–"
    interval = ordering.interval
    bounds = [ordering.lead] + ([interval.low, interval.high] if interval else [])
    texts = [f"x {math.exp(bound):.3f}" if is_ratio(ordering.metric) else f"{bound:+.4f}" for bound in bounds]
    return texts[0] + (f" ({texts[1]} to {texts[2]})" if interval else "")


def what_was_run(results: Sequence[PartResult], options: ReproduceOptions) -> str:
    """The last section of a table: the learning rates, and the command of each row's first student."""
    students = [row[0] for result in results for row in result.students.values()]
    as_given = options.lr is not None or all(student.variant.lr for student in students)
    chosen = "as given" if as_given else "chosen in [sweep.md](sweep.md)"
    rates = {student.variant.method: student.lr for student in students}
    commands = dict.fromkeys(f"    {student.command(options)}\n" for student in students)
    return f"""## What was run

All students have the same number of updates, fits of F and batch size, unless this page says otherwise. Learning rates
are {chosen}: {", ".join(f"{method} {lr:g}" for method, lr in rates.items())}. Further training seeds differ in `seed`.

{"".join(commands)}"""


def publish(path: Path, title: str, text: str, sections: Sequence[Section]) -> Path:
    """Write a table's page, and its verdicts into README.md beside it in place of its older ones. Returns the path."""
    write_text(path, text)
    summary = f"## [{title}]({path.name})\n"
    for part in sections:
        if part.orderings:
            summary += "\n" + (f"{part.title}\n\n" if part.title else "") + verdict_grid(part.orderings)
    readme = path.with_name("README.md")
    before = readme.read_text(encoding="utf-8").split("\n## [")[1:] if readme.is_file() else []
    tables = {text.partition("](")[2].partition(")")[0]: f"## [{text}" for text in before}
    write_text(readme, SUMMARY + "\n".join((tables | {path.name: summary}).values()))
    return path


def verdict_grid(judged: Sequence[Ordering]) -> str:
    """A row per ordering, a column per metric."""
    cells = {(f"{x.first} > {x.second}", x.metric): cell(x) for x in judged}
    rows, columns = (list(dict.fromkeys(key[axis] for key in cells)) for axis in (0, 1))
    return grid(("", *columns), [(row, *(cells.get((row, column), "") for column in columns)) for row in rows]) + "\n"


def cell(ordering: Ordering) -> str:
    """The lead and p of an ordering, marked by the verdict."""
    size = f"x {math.exp(ordering.lead):.3g}" if is_ratio(ordering.metric) else f"{ordering.lead:+.2g}"
    text = f"{size if ordering.n else '–'}, p {'–' if ordering.p is None else format(ordering.p, '.2g')}"
    text = {HOLDS: f"**{text}**", FAILS: f"~~{text}~~"}.get(ordering.verdict, text)
    return text + (" †" if UNEQUAL in ordering.reason else "")
