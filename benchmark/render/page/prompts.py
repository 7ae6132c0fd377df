"""Makes the scenes that the rows of a page's table of prompts open. A scene shows one prompt's samples in all models.

A row has a scene for each seed, with buttons to switch between them, or a single scene with a grid of all seeds. A
scene is made of `Column`s, each of which has one seed's samples by their model's label (scenes.py).

A light file is embedded in the page, and a heavy file is linked. Some heavy files are also embedded, whole or as a
smaller "preview", so that the page still shows them when it is sent to somebody. But a page can only embed a few
megabytes, and spend a few seconds on previews (tiles.py). The scenes that are made first get these budgets, so the
worst prompts come first.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from ..record.models import Model
from ..record.worst import WorstFirst
from .scenes import Column, Scene, any_sample, columns_of, name_of, needs_grid, samples_in, worst_column
from .tiles import MIN_SECONDS, PreviewSize, Tile, TileMaker, preview_seconds

MAX_ROWS = 1000  # of a table of prompts; more would make the page slow and large
PREVIEWED_PROMPTS = 5  # this many of each student's worst prompts get previews


@dataclass(frozen=True)
class Prompt:
    """What a row of the table opens.

    number       identifies the prompt in the HTML
    text         the prompt's text; empty if it is unknown
    name         the prompt's id, or its files
    scenes       a scene for each seed, or a single scene with a grid of all seeds
    seeds        the prompt's seeds, in the order of the scenes
    first_scene  by a student's label, the index of the scene with that student's worst sample. The row in that
                 student's table opens this scene first
    """

    number: int
    text: str
    name: str
    scenes: Sequence[Scene]
    seeds: Sequence[str]
    first_scene: Mapping[str, int]

    def scene_with(self, label: str, files: Collection[str]) -> int:
        """Return the index of the first scene in which the model `label` shows one of these files.

        An artefact's tag in a row opens this scene. The default is the scene that the row itself opens.
        """
        for number, scene in enumerate(self.scenes):
            if any(tile and tile.row["file"] in files for tile in scene.tiles[label]):
                return number
        return self.first_scene[label]


@dataclass(frozen=True)
class HeavyFiles:
    """What a scene embeds of its heavy files. By default it embeds nothing, and only links them.

    max_bytes  a file up to this size is embedded whole
    preview    the size of the previews of larger files; None for no previews
    """

    max_bytes: int = 0
    preview: PreviewSize | None = None


def prompts_of(models: Sequence[Model], orders: Sequence[WorstFirst], maker: TileMaker) -> dict[str, Prompt]:
    """Return the prompts by their ids. `models` begins with the base, and `orders` has each student's worst prompts."""
    base = models[0]
    queue = _worst_prompts(orders, MAX_ROWS)
    previewed_count = len(_worst_prompts(orders, PREVIEWED_PROMPTS))  # these prompts are the start of the queue

    prompts = {}
    for number, (prompt_id, student_label) in enumerate(queue.items()):
        columns = columns_of(models, prompt_id)
        if needs_grid(base, columns):
            columns_by_scene = [columns]
            first_scene = {order.model.label: 0 for order in orders}
        else:
            columns_by_scene = [[column] for column in columns]
            first_scene = {order.model.label: worst_column(base, order, columns) for order in orders}

        # Only one scene of a prompt may embed heavy files, so that the budgets last for more prompts. It is the scene
        # with the worst sample of the student who put the prompt in the queue.
        scenes = []
        for index, scene_columns in enumerate(columns_by_scene):
            heavy_files = HeavyFiles()
            if index == first_scene[student_label]:
                heavy_files = _affordable(scene_columns, maker, previewed_left=max(0, previewed_count - number))
            scenes.append(_scene(models, scene_columns, maker, heavy_files))

        prompts[prompt_id] = Prompt(
            number=number,
            text=any_sample(columns[0])["prompt"] if columns else "",
            name=name_of(orders[0].model, prompt_id),
            scenes=scenes,
            seeds=[any_sample(column)["seed"] for column in columns],
            first_scene=first_scene,
        )
    return prompts


def _worst_prompts(orders: Sequence[WorstFirst], count: int) -> dict[str, str]:
    """Return the ids of each student's `count` worst prompts, each with the label of the student who ranks it worst.

    Every student's worst prompt comes first, then every student's second worst, and so on. If student A has the order
    fox, cat and student B has owl, fox, the result is {"fox": "A", "owl": "B", "cat": "A"}.
    """
    labels: dict[str, str] = {}
    for rank in range(count):
        for order in orders:
            if rank < len(order.ids):
                labels.setdefault(order.ids[rank], order.model.label)
    return labels


def _affordable(columns: Sequence[Column], maker: TileMaker, previewed_left: int) -> HeavyFiles:
    """Return what the page's budgets allow for the heavy files of the scene with these columns.

    `previewed_left` counts the worst prompts (PREVIEWED_PROMPTS) that still need their scene, including this one. It is
    0 for all later prompts. Either all heavy samples of a scene get previews, or none does.
    """
    samples = samples_in(columns)
    has_time = maker.has_time_for(samples)
    if previewed_left == 0 or not samples:  # only images and tiny clips still get previews, which are quick to make
        are_quick = all(preview_seconds(sample) == MIN_SECONDS for sample in samples)
        return HeavyFiles(preview="small" if are_quick and has_time else None)

    bytes_per_sample = maker.bytes_left * 3 // 4 // len(samples)  # a data URL is a third larger than its file
    if not has_time:  # whole files are the only way to show this scene, so it may take all the bytes
        return HeavyFiles(max_bytes=bytes_per_sample)
    # The worst prompts that are still to come get equal shares of the bytes.
    return HeavyFiles(max_bytes=bytes_per_sample // previewed_left, preview="small")


def _scene(models: Sequence[Model], columns: Sequence[Column], maker: TileMaker, heavy_files: HeavyFiles) -> Scene:
    tiles: dict[str, list[Tile | None]] = {}
    for model in models:
        tiles[model.label] = []
        for column in columns:
            sample = column.get(model.label)
            tile = maker.tile(model.saved, sample, heavy_files.max_bytes, heavy_files.preview) if sample else None
            tiles[model.label].append(tile)
    return Scene(tiles)
