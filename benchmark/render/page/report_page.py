"""Puts a report's HTML page together. It is one file, which needs no network.

From the top, the page has the verdict, the opening (the samples that show its cause), the metrics, the table of all
prompts, and the method in a fold. With several students, the reader chooses whose prompts the table ranks.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from ...judging.checks import FAILED, UNDECIDED
from ..formats import markup
from ..formats.embedded_media import MEDIA_BYTES
from ..record.models import Model
from ..record.report import Report
from ..record.rows import HEAD
from ..record.worst import WorstFirst, worst_first, worst_first_alone
from .plots import decay_plot, forest
from .prompt_table import prompt_table
from .scenes import Scene, columns_of, first_scene_of, is_grid, opening, scene_of, worst_column
from .tiles import TileMaker

MAX_ANSWERS = 3  # above the opening; more would push it off the first screen
MAX_OPENING_MODELS = 6
MAX_ROWS = 1000  # of a table of prompts; more would make the page slow and large
PREVIEWED_PROMPTS = 5  # the worst of each student
MAX_PREVIEWS = 30  # of usual clips; they take most of the time that a page needs


def page(report: Report, folder: Path) -> str:
    """Return the HTML of a page that will be saved in `folder`."""
    students = report.ranked
    orders = [worst_first(student) for student in students] or [worst_first_alone(report.base)]
    statuses = [student.status for student in students]
    featured = next((statuses.index(status) for status in (FAILED, UNDECIDED) if status in statuses), 0)
    base = report.base
    if any(student.label == base.label for student in students):  # the page tells the models apart by their labels
        base = replace(base, label=f"{base.label} (base)")
    models = [base, *sorted(students, key=lambda student: student is not orders[featured].model)]

    maker = TileMaker(folder, previews_left=min(MAX_PREVIEWS, PREVIEWED_PROMPTS * len(orders) * len(models)))
    first_scene = opening(models[:MAX_OPENING_MODELS], orders[featured], maker)
    prompts = _prompts(models, [orders[featured], *orders], maker)
    decays = [decay_plot(student.comparison, base.label, student.label) for student in students]
    return markup.render(
        "report.html.j2",
        linked=True,
        script="report.js.j2",
        title=report.headline,
        report=report,
        students=students,
        above_opening=report.ranked if len(students) <= MAX_ANSWERS else [students[featured]],
        row_head=HEAD,
        opening=first_scene,
        forest=forest,
        decays=[decay for decay in decays if decay],
        tables=[prompt_table(order) for order in orders],
        featured=orders[featured],
        prompts=prompts,
        max_rows=MAX_ROWS,
        megabytes=MEDIA_BYTES // 10**6,
    )


@dataclass(frozen=True)
class Prompt:
    """What a row of the table opens. `number` identifies the prompt in the HTML.

    seeds        the seed of each of the `scenes`
    first_scene  the number of the scene with a student's worst sample, by the student's label
    """

    number: int
    text: str
    scenes: Sequence[Scene]
    seeds: Sequence[str]
    first_scene: Mapping[str, int]

    def scene_with(self, label: str, files: Collection[str]) -> int:
        """Return the number of the first scene in which a model's sample is one of these files."""
        for number, scene in enumerate(self.scenes):
            if any(tile and tile.row["file"] in files for tile in scene.tiles[label]):
                return number
        return self.first_scene[label]


def _prompts(models: Sequence[Model], orders: Sequence[WorstFirst], maker: TileMaker) -> dict[str, Prompt]:
    """Return the prompts of all tables by their ids. The tables take turns at the budgets, from their worst prompts."""
    earliest: dict[str, tuple[int, str]] = {}  # each prompt's first rank in any table, and that table's label
    for rank in range(MAX_ROWS):
        for order in orders:
            if rank < len(order.ids):
                earliest.setdefault(order.ids[rank], (rank, order.model.label))

    worst_count = sum(rank < PREVIEWED_PROMPTS for rank, _ in earliest.values())
    prompts: dict[str, Prompt] = {}
    for prompt_id, (_, label) in earliest.items():
        columns = columns_of(models, prompt_id)
        groups = [columns] if is_grid(models, columns) else [[column] for column in columns]  # one for each scene
        first_scene = {}
        for order in orders:
            first_scene[order.model.label] = worst_column(models[0], order, columns) if len(groups) > 1 else 0
        scenes = []
        for number, group in enumerate(groups):
            if number == first_scene[label]:
                scenes.append(first_scene_of(models, group, maker, max(0, worst_count - len(prompts))))
            else:
                scenes.append(scene_of(models, group, maker))
        first_rows = [next(iter(column.values())) for column in columns]
        text = first_rows[0]["prompt"] if first_rows else ""
        prompts[prompt_id] = Prompt(len(prompts), text, scenes, [row["seed"] for row in first_rows], first_scene)
    return prompts
