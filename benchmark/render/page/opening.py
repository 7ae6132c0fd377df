"""Makes the "opening" of a report's HTML page: one prompt's samples in all models, right below the verdict.

It shows the worst prompt if samples can show the verdict's cause, and otherwise a prompt near the median. Usually it
has one seed, with the models' clips side by side. Images, and the diversity suite, get a grid of several seeds:

              seed 0   seed 1   seed 2
    base      tile     tile     tile
    student   tile     tile     tile

A `Column` is one seed of this grid. It maps each model's label to its sample, which is a row of items.csv (scenes.py).
A tile is what the page shows of a sample (tiles.py).
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from ...artefacts.faults import DRIFTING
from ...metrics.table import SUBJECT_MOTION, parse_name
from ..formats.embedded_media import MEDIA_BYTES
from ..record.models import Model
from ..record.worst import WorstFirst
from . import strips
from .scenes import Column, Scene, any_sample, columns_of, name_of, needs_grid, worst_column
from .tiles import PreviewSize, Tile, TileMaker, is_tiny, preview_seconds

GRID_SEEDS = 4  # the columns of a grid
GRID_SEEDS_IF_TINY = 8  # toy models have tiny samples, of which more fit
OPENING_BYTES = MEDIA_BYTES // 3  # for all its tiles together
MAX_SECONDS_IF_LARGE = 0.75  # a clip whose preview takes longer to encode only gets a small preview


@dataclass(frozen=True)
class Opening:
    """The scene at the top of the page.

    reason  why this prompt is shown, such as "clips that stand still" or "near the median"
    prompt  the prompt's text, or else its name
    seeds   such as "4 of 5 seeds" if a grid does not show all seeds; otherwise empty
    legend  explains the frames that are drawn below the clips; may be empty
    """

    scene: Scene
    reason: str
    prompt: str
    seeds: str
    legend: str


def opening(models: Sequence[Model], order: WorstFirst, maker: TileMaker) -> Opening | None:
    """Return the opening, or None if there are no samples to show.

    `models` are all models to show, beginning with the base. `order` has the prompts of one of them, from the worst to
    the best. That is the student whose verdict the opening illustrates, or the base if there are no students.
    """
    base = models[0]
    if not order.ids:
        return None
    if order.shows_cause:
        prompt_id, reason = order.ids[0], order.reason
    else:
        prompt_id = order.ids[len(order.ids) // 2]
        reason = "near the median" if order.metric else "example"  # without a metric, the prompts are not ranked
    columns = columns_of(models, prompt_id)
    if not columns:
        return None

    main_column = columns[worst_column(base, order, columns) if order.shows_cause else 0]
    shown = _grid_columns(columns, main_column) if needs_grid(base, columns) else [main_column]
    tiles = _tiles(models, shown, order, maker)
    if not tiles:
        return None

    seed_count = max(len(model.saved.by_prompt.get(prompt_id, ())) for model in models)
    is_partial_grid = needs_grid(base, shown) and len(shown) < seed_count
    return Opening(
        scene=Scene(tiles),
        reason=reason,
        prompt=any_sample(shown[0])["prompt"] or name_of(order.model, prompt_id),
        seeds=f"{len(shown)} of {seed_count} seeds" if is_partial_grid else "",
        legend=strips.ABOUT_THE_TINT if _is_about_subject_motion(order) else "",
    )


def _grid_columns(columns: Sequence[Column], main_column: Column) -> list[Column]:
    """Return the few columns that the grid shows. `main_column` is always among them.

    The others are seeds that the most models have, because two samples below three would look like a collapse.
    """
    most_models = max(map(len, columns))
    fullest = [column for column in columns if len(column) == most_models]
    max_seeds = GRID_SEEDS_IF_TINY if any(map(is_tiny, main_column.values())) else GRID_SEEDS
    shown = fullest[:max_seeds]
    if main_column not in shown:
        shown[-1] = main_column
    return shown


def _tiles(
    models: Sequence[Model], columns: Sequence[Column], order: WorstFirst, maker: TileMaker
) -> dict[str, list[Tile | None]]:
    """Return each model's tiles by its label, with one entry for each column, so that the seeds stay aligned.

    The entry is None if the model lacks that seed, and a tile with a `problem` if its file is gone or unreadable. A
    model with nothing else to show is left out. A stored baseline, for example, keeps no samples.
    """
    bytes_each = OPENING_BYTES // (len(models) * len(columns))
    is_large = len(columns) == 1 and preview_seconds(any_sample(columns[0])) <= MAX_SECONDS_IF_LARGE
    preview: PreviewSize = "large" if is_large else "small"

    tiles_by_label = {}
    for model in models:
        samples = [column.get(model.label) for column in columns]
        tiles = [maker.opening_tile(model.saved, row, bytes_each, preview) if row else None for row in samples]
        if any(tile and not tile.problem for tile in tiles):
            tiles_by_label[model.label] = [_with_strip(tile, model, order) if tile else None for tile in tiles]
    return tiles_by_label


def _with_strip(tile: Tile, model: Model, order: WorstFirst) -> Tile:
    """Add a strip of frames below a clip, if the verdict's cause is hard to see while the clip plays."""
    if tile.problem or not tile.is_clip:
        return tile
    if order.artefact == DRIFTING:  # the clips change their colours or lose their detail over time
        return replace(tile, strip=strips.over_time(model.saved, tile.row))
    if _is_about_subject_motion(order):
        return replace(tile, strip=strips.with_tinted_subjects(model.saved, tile.row))
    return tile


def _is_about_subject_motion(order: WorstFirst) -> bool:
    cause_is_metric = order.shows_cause and not order.artefact
    return cause_is_metric and parse_name(order.metric).quantity == SUBJECT_MOTION
