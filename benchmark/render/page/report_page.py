"""Puts a report's HTML page together. It is one file, which needs no network.

From the top, the page has the verdict, the opening (the samples that show its cause), the metrics, the table of all
prompts, and the method in a fold. With several students, the reader chooses whose prompts the table ranks. The page
opens with the "featured" student: the best-ranked that has failed, or else that is undecided, or else the best.

A "scene" shows one prompt in all models. The opening is a scene, and each row of the table opens one. Heavy samples are
linked instead of embedded, and those of the worst prompts also get an embedded "preview", a smaller copy.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from ...judging.checks import FAILED, UNDECIDED
from ..formats import markup
from ..formats.embedded_media import MEDIA_BYTES
from ..record.models import Model, Student
from ..record.report import Report
from ..record.rows import HEAD, prompt_count
from ..record.worst import WorstFirst, worst_first, worst_first_alone
from ..wording.numbers import counted
from .plots import decay_plot, forest
from .prompt_table import prompt_table
from .scenes import Scene, columns_of, first_scene_of, is_grid, name_of, opening, scene_of, worst_column
from .tiles import USUAL_SECONDS, TileMaker

MAX_ANSWERS = 3  # students' verdicts above the opening; more would push it off the first screen
MAX_OPENING_MODELS = 6
MAX_ROWS = 1000  # of a table of prompts; more would make the page slow and large
PREVIEWED_PROMPTS = 5  # this many of each student's worst prompts get previews
MAX_PREVIEW_SECONDS = 15  # for encoding all previews, which is most of the time that a page takes


def page(report: Report, folder: Path) -> str:
    """Return the HTML of a page that will be saved in `folder`."""
    students = report.ranked
    # An order has one model's prompts, worst first. Each order becomes a table.
    orders = [worst_first(student) for student in students] or [worst_first_alone(report.base)]
    statuses = [student.status for student in students]
    featured = next((statuses.index(status) for status in (FAILED, UNDECIDED) if status in statuses), 0)  # an index
    base = report.base
    if any(student.label == base.label for student in students):  # the page tells the models apart by their labels
        base = replace(base, label=f"{base.label} (base)")
    # The base comes first, then the featured student, and then the other students by rank.
    models = [base, *sorted(students, key=lambda student: student is not orders[featured].model)]

    previewed_clips = PREVIEWED_PROMPTS * len(orders) * len(models)
    maker = TileMaker(folder, seconds_left=min(MAX_PREVIEW_SECONDS, USUAL_SECONDS * previewed_clips))
    opening_scene = opening(models[:MAX_OPENING_MODELS], orders[featured], maker)
    prompts = _prompts(models, [orders[featured], *orders], maker)
    decays = [decay_plot(student.comparison, base.label, student.label) for student in students]
    return markup.render(
        "report.html.j2",
        linked=True,
        script="report.js.j2",
        title=report.headline,
        report=report,
        prompt_count=_prompt_count(students),
        base=base,
        students=students,
        above_opening=report.ranked if len(students) <= MAX_ANSWERS else [students[featured]],
        row_head=HEAD,
        opening=opening_scene,
        forest=forest,
        decays=[decay for decay in decays if decay],
        tables=[prompt_table(order) for order in orders],
        featured=orders[featured],
        prompts=prompts,
        max_rows=MAX_ROWS,
        megabytes=MEDIA_BYTES // 10**6,
    )


def _prompt_count(students: Sequence[Student]) -> str:
    """Return how many prompts were compared, such as "38 prompts". A single model's headline has its own count."""
    count = max((prompt_count(student.comparison) for student in students), default=0)
    return counted(count, students[0].comparison.units) if count else ""


@dataclass(frozen=True)
class Prompt:
    """What a row of the table opens.

    number       identifies the prompt in the HTML
    text, name   the prompt, which is empty if it is unknown, and its id or its files
    scenes       a scene for each seed, or a single scene with a grid of all seeds
    seeds        the prompt's seeds, in the order of the scenes
    first_scene  by a student's label, the index of the scene with that student's worst sample
    """

    number: int
    text: str
    name: str
    scenes: Sequence[Scene]
    seeds: Sequence[str]
    first_scene: Mapping[str, int]

    def scene_with(self, label: str, files: Collection[str]) -> int:
        """Return the index of the first scene in which the model `label` shows one of these files."""
        for number, scene in enumerate(self.scenes):
            if any(tile and tile.row["file"] in files for tile in scene.tiles[label]):
                return number
        return self.first_scene[label]


def _prompts(models: Sequence[Model], orders: Sequence[WorstFirst], maker: TileMaker) -> dict[str, Prompt]:
    """Return the prompts of all tables by their ids.

    The budgets for embedding go to the scenes that are made first. So this begins with every table's worst prompt, goes
    on with every table's second worst, and so on. Of a prompt's scenes, only the one that opens first gets previews.
    """
    earliest: dict[str, tuple[int, str]] = {}  # each prompt's first rank in any table, and the model of that table
    for rank in range(MAX_ROWS):
        for order in orders:
            if rank < len(order.ids):
                earliest.setdefault(order.ids[rank], (rank, order.model.label))

    worst_count = sum(rank < PREVIEWED_PROMPTS for rank, _ in earliest.values())
    prompts: dict[str, Prompt] = {}
    for prompt_id, (_, label) in earliest.items():
        columns = columns_of(models, prompt_id)  # for each seed, the models' samples
        groups = [columns] if is_grid(models, columns) else [[column] for column in columns]  # one for each scene
        first_scene = {}
        for order in orders:
            first_scene[order.model.label] = worst_column(models[0], order, columns) if len(groups) > 1 else 0
        scenes = []
        for number, group in enumerate(groups):
            if number == first_scene[label]:
                scenes.append(first_scene_of(models, group, maker, worst_left=max(0, worst_count - len(prompts))))
            else:
                scenes.append(scene_of(models, group, maker))
        first_rows = [next(iter(column.values())) for column in columns]
        text = first_rows[0]["prompt"] if first_rows else ""
        name, seeds = name_of(orders[0].model, prompt_id), [row["seed"] for row in first_rows]
        prompts[prompt_id] = Prompt(len(prompts), text, name, scenes, seeds, first_scene)
    return prompts
