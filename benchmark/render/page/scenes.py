"""Chooses the samples of a scene, which shows one prompt in all models.

A scene has one of two layouts. Clips of the motion suites stand side by side, one seed at a time. Images, and the clips
of the diversity suite, form a grid with a row for each model and a column for each seed, in which a collapse shows.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain

from ...artefacts.faults import DRIFTING
from ...metrics.table import SUBJECT_MOTION, parse_name
from ...results.saved import seed_of
from ...results.stored_user_metrics import spec_in
from ...suites import DIVERSITY
from ..formats.embedded_media import MEDIA_BYTES
from ..record.models import Model
from ..record.worst import WorstFirst
from . import strips
from .tiles import MIN_EFFORT, Row, Tile, TileMaker, effort_of, is_tiny

MAX_SEEDS = 16
OPENING_SEEDS, OPENING_SEEDS_IF_TINY = 4, 8
OPENING_BYTES = MEDIA_BYTES // 3  # of the opening's files together
MAX_EFFORT_IF_LARGE = 1.5  # a longer or larger clip only gets a small preview in the opening

#: The samples of one seed, by their model's label.
Column = Mapping[str, Row]


@dataclass(frozen=True)
class Scene:
    """The `tiles` of each model by its label, with None where it lacks a sample. Several tiles each make a grid."""

    tiles: Mapping[str, Sequence[Tile | None]]

    @property
    def is_grid(self) -> bool:
        return any(len(tiles) > 1 for tiles in self.tiles.values())

    @property
    def is_tiny(self) -> bool:
        return any(tile and is_tiny(tile.row) for tile in chain(*self.tiles.values()))


@dataclass(frozen=True)
class Opening:
    """The scene at the top of the page, the `reason` for it, its `prompt`, and the `legend` of its strips."""

    scene: Scene
    reason: str
    prompt: str
    legend: str


def opening(models: Sequence[Model], order: WorstFirst, maker: TileMaker) -> Opening | None:
    """Return the worst prompt's scene if it shows the cause of a verdict, and otherwise the scene of a median prompt.

    A model whose samples are gone, as those of a baseline are, is left out. Without any samples, return None.
    """
    if not order.ids:
        return None
    prompt_id = order.ids[0 if order.shows_cause else len(order.ids) // 2]
    columns = _opening_columns(models, order, columns_of(models, prompt_id))
    if not columns:
        return None
    first_row = next(iter(columns[0].values()))

    draw_strip, legend = None, ""
    if order.artefact == DRIFTING:
        draw_strip = strips.over_time
    elif order.shows_cause and not order.artefact and parse_name(order.metric).quantity == SUBJECT_MOTION:
        draw_strip, legend = strips.with_tinted_subjects, strips.ABOUT_THE_TINT

    bytes_each = OPENING_BYTES // (len(models) * len(columns))
    is_large = len(columns) == 1 and effort_of(first_row) <= MAX_EFFORT_IF_LARGE
    tiles: dict[str, list[Tile | None]] = {}
    for model in models:
        for row in (column[model.label] for column in columns if model.label in column):
            tile = maker.opening_tile(model.saved, row, bytes_each, scale=2 if is_large else 1)
            if not tile.problem:
                strip = draw_strip(model.saved, row) if draw_strip and tile.is_clip else ""
                tiles.setdefault(model.label, []).append(replace(tile, strip=strip))
    reason = order.reason
    if not order.shows_cause:
        reason = "near the median" if order.metric else "example"
    return Opening(Scene(tiles), reason, first_row["prompt"] or prompt_id, legend) if tiles else None


def _opening_columns(models: Sequence[Model], order: WorstFirst, columns: Sequence[Column]) -> list[Column]:
    """Return the worst seed's column, or for a grid the first few columns."""
    if not columns:
        return []
    worst = columns[worst_column(models[0], order, columns) if order.shows_cause else 0]
    if not is_grid(models, columns):
        return [worst]
    # Only the seeds that the most models have: two samples beside three would look like a collapse.
    shared = [column for column in columns if len(column) == len(columns[0])]
    shown = shared[: OPENING_SEEDS_IF_TINY if any(map(is_tiny, worst.values())) else OPENING_SEEDS]
    return shown if worst in shown else [*shown[:-1], worst]


def first_scene_of(models: Sequence[Model], columns: Sequence[Column], maker: TileMaker, worst_left: int) -> Scene:
    """Return the scene that a row opens first. It gets previews of all its heavy samples, or of none.

    `worst_left` counts this and the following scenes of the few worst prompts, which share the bytes that are left. A
    file that fits its share is embedded whole, which takes no time. Other prompts, with 0, only get previews of images
    and of tiny clips.
    """
    rows = list(chain(*(column.values() for column in columns)))
    is_quick = all(effort_of(row) == MIN_EFFORT for row in rows)
    has_previews = (worst_left > 0 or is_quick) and maker.has_time_for(rows)
    max_bytes = 0
    if worst_left and rows:
        shares = len(rows) * (worst_left if has_previews else 1)
        max_bytes = maker.bytes_left * 3 // 4 // shares  # a data URL is a third larger than its file
    return scene_of(models, columns, maker, max_bytes, scale=int(has_previews))


def scene_of(
    models: Sequence[Model], columns: Sequence[Column], maker: TileMaker, max_bytes: int = 0, scale: int = 0
) -> Scene:
    tiles = {}
    for model in models:
        samples = [column.get(model.label) for column in columns]
        tiles[model.label] = [maker.tile(model.saved, row, max_bytes, scale) if row else None for row in samples]
    return Scene(tiles)


def columns_of(models: Sequence[Model], prompt_id: str) -> Sequence[Column]:
    """Return a prompt's samples with a column for each seed, beginning with the seeds that the most models have.

    A model that shares no seed with the base has its samples beside the base's, in order.
    """
    by_seed: dict[str, dict[str, Row]] = {}
    for model in models:
        rows = sorted((row for row in model.saved.by_prompt.get(prompt_id, []) if row["file"]), key=seed_of)
        seeds = [row["seed"] for row in rows]
        if by_seed.keys().isdisjoint(seeds):
            seeds = [*by_seed, *seeds[len(by_seed) :]]
        for seed, row in zip(seeds, rows, strict=False):
            by_seed.setdefault(seed, {})[model.label] = row
    return sorted(by_seed.values(), key=len, reverse=True)[:MAX_SEEDS]


def is_grid(models: Sequence[Model], columns: Sequence[Column]) -> bool:
    are_images = all(row["frames"] in ("0", "1") for column in columns for row in column.values())
    return are_images or models[0].saved.result.suite == DIVERSITY.name


def worst_column(base: Model, order: WorstFirst, columns: Sequence[Column]) -> int:
    """Return the number of the column with the worst of a prompt's samples, for the model that `order` is about.

    That is a sample with the artefact of the verdict, or else the sample with the greatest loss in the order's metric.
    """
    model = order.model
    files = [column[model.label]["file"] if model.label in column else "" for column in columns]
    for file in order.files:
        if file in files:
            return files.index(file)

    losses = {}
    for number, column in enumerate(columns):
        with suppress(KeyError, ValueError):  # a sample is missing, or the metric only has values for whole prompts
            base_value = 0.0 if model is base else float(column[base.label][order.metric])
            drop = base_value - float(column[model.label][order.metric])
            losses[number] = drop if spec_in(model.saved.result, order.metric).direction == "higher" else -drop
    return max(losses, key=losses.__getitem__, default=0)
