"""Makes the scenes that the rows of a page's table of prompts open. A scene shows one prompt's samples in all models.

A page can only embed a few megabytes, and spend a few seconds on previews (tiles.py). The scenes that are made first
get these budgets, so the worst prompts come first.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from ..record.models import Model
from ..record.worst import WorstFirst
from .scenes import Column, Scene, columns_of, is_grid, name_of, worst_column
from .tiles import MIN_SECONDS, PreviewSize, TileMaker, preview_seconds

MAX_ROWS = 1000  # of a table of prompts; more would make the page slow and large
PREVIEWED_PROMPTS = 5  # this many of each student's worst prompts get previews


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


def prompts_of(models: Sequence[Model], orders: Sequence[WorstFirst], maker: TileMaker) -> dict[str, Prompt]:
    """Return the prompts by their ids. `models` begins with the base, and `orders` has each student's worst prompts."""
    # Queue every student's worst prompt, then every student's second worst, and so on.
    queued_for: dict[str, str] = {}  # by prompt id, the label of the student for whom the prompt is worst
    worst_count = 0
    for rank in range(MAX_ROWS):
        for order in orders:
            if rank < len(order.ids):
                queued_for.setdefault(order.ids[rank], order.model.label)
        if rank < PREVIEWED_PROMPTS:
            worst_count = len(queued_for)

    prompts = {}
    for number, (prompt_id, label) in enumerate(queued_for.items()):
        columns = columns_of(models, prompt_id)  # for each seed, the models' samples
        if is_grid(models, columns):
            columns_by_scene, first_scene = [columns], {order.model.label: 0 for order in orders}
        else:
            columns_by_scene = [[column] for column in columns]
            first_scene = {order.model.label: worst_column(models[0], order, columns) for order in orders}
        scenes = []
        for index, shown in enumerate(columns_by_scene):
            opens_first = index == first_scene[label]
            worst_left = max(0, worst_count - number) if opens_first else 0
            scenes.append(_scene(models, shown, maker, opens_first, worst_left))
        one_row_per_seed = [next(iter(column.values())) for column in columns]
        text = one_row_per_seed[0]["prompt"] if columns else ""
        seeds = [row["seed"] for row in one_row_per_seed]
        prompts[prompt_id] = Prompt(number, text, name_of(orders[0].model, prompt_id), scenes, seeds, first_scene)
    return prompts


def _scene(
    models: Sequence[Model], columns: Sequence[Column], maker: TileMaker, opens_first: bool, worst_left: int
) -> Scene:
    """Return the scene of these columns. Light files are embedded, and heavy files are linked.

    Only the scene that a row `opens_first` can get more. If it is that of one of the worst prompts, `worst_left` says
    how many of them still need a scene, including this one. Otherwise `worst_left` is 0.
    """
    rows = [row for column in columns for row in column.values()]

    # All heavy samples of a scene get previews, or none does. Those of images and tiny clips are quick to make.
    is_quick = all(preview_seconds(row) == MIN_SECONDS for row in rows)
    has_previews = opens_first and (worst_left > 0 or is_quick) and maker.has_time_for(rows)
    preview: PreviewSize | None = "small" if has_previews else None

    # The worst prompts share the bytes that are left, and a file that fits its share is embedded whole. If there is no
    # time for previews, this scene may take all the bytes.
    max_bytes = 0
    if worst_left and rows:
        shares = len(rows) * (worst_left if has_previews else 1)
        max_bytes = maker.bytes_left * 3 // 4 // shares  # a data URL is a third larger than its file

    tiles = {}
    for model in models:
        samples = [column.get(model.label) for column in columns]
        tiles[model.label] = [maker.tile(model.saved, row, max_bytes, preview) if row else None for row in samples]
    return Scene(tiles)
