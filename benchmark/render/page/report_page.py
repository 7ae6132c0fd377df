"""Puts a report's HTML page together. It is one file, which needs no network.

From the top, the page has the verdict, the "opening" with the samples that show its cause, the metrics, the table of
all prompts, and further details. templates/report.html.j2 lays these parts out.
"""

import re
from collections.abc import Sequence
from dataclasses import replace
from importlib.resources import files
from pathlib import Path

from markupsafe import Markup

from ...judging.checks import FAILED, UNDECIDED
from ..formats import markup
from ..formats.embedded_media import MEDIA_BYTES
from ..record.adjustments import corrections_table, unjudged_table
from ..record.models import Student
from ..record.report import Report
from ..record.rows import HEAD
from ..record.worst import worst_first, worst_first_alone
from ..wording.advice import Link
from ..wording.numbers import counted, prompt_count
from .opening import opening
from .plots import decay_plot, forest
from .prompt_table import prompt_table
from .prompts import MAX_ROWS, PREVIEWED_PROMPTS, prompts_of
from .tiles import USUAL_SECONDS, TileMaker

MAX_ANSWERS = 3  # students' verdicts above the opening; more would push it off the first screen
MAX_OPENING_MODELS = 6
MAX_PREVIEW_SECONDS = 15  # for encoding all previews, which is most of the time that a page takes
#: A link in the manual's Markdown, "[text](file)". The page keeps its text.
MANUAL_LINK = re.compile(r"\[([^\]]*)\]\([^)]*\)")
#: The link " ([report](file))", which says nothing without its file. The page drops it.
LINK_TO_REPORT = re.compile(r"\s\(\[report\]\([^)]*\)\)")


def page(report: Report, folder: Path) -> str:
    """Return the HTML of a page that will be saved in `folder`."""
    base, students = report.base, report.ranked  # the best student comes first
    if any(student.label == base.label for student in students):  # the page tells the models apart by their labels
        base = replace(base, label=f"{base.label} (base)")

    # Each student gets a table of its prompts, worst first. Without students, the one model gets such a table.
    orders = [worst_first(student) for student in students] or [worst_first_alone(report.base)]

    featured = orders[_featured_index(students)]
    models = [base, *sorted(students, key=lambda student: student is not featured.model)]  # the featured student leads

    # The `maker` embeds samples until its budgets of bytes and of time are spent. So the opening is made first, and
    # among the table's prompts, those of the featured student go first.
    previewed_clips = PREVIEWED_PROMPTS * len(orders) * len(models)
    maker = TileMaker(folder, seconds_left=min(MAX_PREVIEW_SECONDS, USUAL_SECONDS * previewed_clips))
    opening_scene = opening(models[:MAX_OPENING_MODELS], featured, maker)
    prompts = prompts_of(models, [featured, *orders], maker)

    compared_prompts = max((prompt_count(student.comparison) for student in students), default=0)
    decays = [decay_plot(student.comparison, base.label, student.label) for student in students]
    return markup.render(
        "report.html.j2",
        linked=True,
        script="report.js.j2",
        title=report.headline,
        report=report,
        base=base,
        students=students,
        prompt_count=counted(compared_prompts, students[0].comparison.units) if compared_prompts else "",
        above_opening=students if len(students) <= MAX_ANSWERS else [featured.model],
        opening=opening_scene,
        decays=[decay for decay in decays if decay],
        row_head=HEAD,
        forest=forest,
        unjudged_table=unjudged_table,
        corrections_table=corrections_table,
        tables=[prompt_table(order) for order in orders],
        featured=featured,
        prompts=prompts,
        max_rows=MAX_ROWS,
        megabytes=MEDIA_BYTES // 10**6,
        remedies=remedies(report.link) if report.link else "",
    )


def _featured_index(students: Sequence[Student]) -> int:
    """Return the index of the student whose samples open the page, or 0 if there are no students.

    It is the best student that has failed, or else the best that is undecided, or else the best of all.
    """
    statuses = [student.status for student in students]
    for status in FAILED, UNDECIDED:
        if status in statuses:
            return statuses.index(status)
    return 0


def remedies(link: Link) -> Markup:
    """Return a section of docs/symptoms.md as HTML, without its heading and its links.

    A page is often read on a machine without the manual, so it carries the section to which its advice links.
    """
    from markdown_it import MarkdownIt  # slow to import, and only needed after a failure

    manual = files("pdmd.docs").joinpath("symptoms.md").read_text(encoding="utf-8")
    section = manual.partition(f"\n## {link.heading}\n")[2].partition("\n## ")[0]
    section = MANUAL_LINK.sub(r"\1", LINK_TO_REPORT.sub("", section))
    return Markup(MarkdownIt("js-default").render(section))  # this preset has tables, and escapes HTML
