"""Chooses the samples of a "scene", the part of a report's HTML page that shows one prompt in all models.

The scene at the top of the page, right below the verdict, is the "opening". Each row of the table of all prompts opens
further scenes. A scene consists of "tiles", one for each sample. A tile embeds its sample's file in the page, or only
links to it. A linked sample may get an embedded "preview", a smaller copy. `TileMaker` keeps the page's budgets of
bytes and of time for this. In a list of `models`, the base comes first.

A scene has one of two layouts. Clips of the motion suites stand side by side, one seed at a time. Images, and the clips
of the diversity suite, form a grid with a row for each model and a column for each seed, in which a collapse shows.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain

from pdmd.errors import listed

from ...artefacts.faults import DRIFTING
from ...metrics.table import SUBJECT_MOTION, parse_name
from ...results.saved import seed_of
from ...results.stored_user_metrics import spec_in
from ...suites import DIVERSITY
from ..formats.embedded_media import MEDIA_BYTES
from ..record.models import Model
from ..record.worst import WorstFirst
from . import strips
from .tiles import Row, Tile, TileMaker, is_tiny, preview_seconds

MAX_SEEDS = 16  # of a prompt
OPENING_SEEDS, OPENING_SEEDS_IF_TINY = 4, 8  # the columns of a grid in the opening; toy models have tiny samples
OPENING_BYTES = MEDIA_BYTES // 3  # of the opening's files together
MAX_SECONDS_IF_LARGE = 0.75  # a clip whose preview takes longer to encode only gets a small one in the opening

#: The samples of one seed, by their model's label.
Column = Mapping[str, Row]


@dataclass(frozen=True)
class Scene:
    """`tiles` has each model's tiles by the model's label: one for each seed, and None where it lacks that seed."""

    tiles: Mapping[str, Sequence[Tile | None]]

    @property
    def is_grid(self) -> bool:
        return any(len(tiles) > 1 for tiles in self.tiles.values())

    @property
    def is_tiny(self) -> bool:
        return any(tile and is_tiny(tile.row) for tile in chain(*self.tiles.values()))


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
    """Return the worst prompt's scene if it shows the cause of a verdict, and otherwise the scene of a median prompt.

    `order` has one model's prompts, worst first. A model whose samples are gone, as those of a stored baseline are, is
    left out. Without any samples, return None.
    """
    if not order.ids:
        return None
    prompt_id = order.ids[0 if order.shows_cause else len(order.ids) // 2]
    columns = _opening_columns(models, order, columns_of(models, prompt_id))
    if not columns:
        return None
    first_row = next(iter(columns[0].values()))

    # Two causes are hard to see in a playing clip, so each clip gets a strip of its frames: decay over time
    # (DRIFTING), and a loss in the motion of the subjects.
    draw_strip, legend = None, ""
    if order.artefact == DRIFTING:
        draw_strip = strips.over_time
    elif order.shows_cause and not order.artefact and parse_name(order.metric).quantity == SUBJECT_MOTION:
        draw_strip, legend = strips.with_tinted_subjects, strips.ABOUT_THE_TINT

    bytes_each = OPENING_BYTES // (len(models) * len(columns))
    is_large = len(columns) == 1 and preview_seconds(first_row) <= MAX_SECONDS_IF_LARGE
    tiles: dict[str, list[Tile | None]] = {}
    for model in models:
        for row in (column[model.label] for column in columns if model.label in column):
            tile = maker.opening_tile(model.saved, row, bytes_each, preview="large" if is_large else "small")
            if not tile.problem:
                strip = draw_strip(model.saved, row) if draw_strip and tile.is_clip else ""
                tiles.setdefault(model.label, []).append(replace(tile, strip=strip))
    reason = order.reason
    if not order.shows_cause:
        reason = "near the median" if order.metric else "example"
    seed_count = max(len(model.saved.by_prompt.get(prompt_id, ())) for model in models)
    seeds = f"{len(columns)} of {seed_count} seeds" if is_grid(models, columns) and len(columns) < seed_count else ""
    prompt = first_row["prompt"] or name_of(order.model, prompt_id)
    return Opening(Scene(tiles), reason, prompt, seeds, legend) if tiles else None


def name_of(model: Model, prompt_id: str) -> str:
    """Return the name of a prompt whose text is unknown. That is usually its id.

    In a folder without prompts, a single file has its own name as its id ("fox-0.mp4"), whereas several seeds have the
    name that they share ("cat"). If a model has ids of both kinds, all its prompts are named by their files.
    """
    has_files_as_ids = any(row["id"] == row["file"] for row in model.saved.items)
    files = [row["file"] for row in model.saved.by_prompt.get(prompt_id, ()) if row["file"]]
    return listed(files) if has_files_as_ids and files else prompt_id


def _opening_columns(models: Sequence[Model], order: WorstFirst, columns: Sequence[Column]) -> list[Column]:
    """Return the worst seed's column, or for a grid the first few columns, which include the worst seed's."""
    if not columns:
        return []
    worst = columns[worst_column(models[0], order, columns) if order.shows_cause else 0]
    if not is_grid(models, columns):
        return [worst]
    # Only the seeds that the most models have: two samples beside three would look like a collapse.
    shared = [column for column in columns if len(column) == len(columns[0])]
    shown = shared[: OPENING_SEEDS_IF_TINY if any(map(is_tiny, worst.values())) else OPENING_SEEDS]
    return shown if worst in shown else [*shown[:-1], worst]


def columns_of(models: Sequence[Model], prompt_id: str) -> Sequence[Column]:
    """Return a prompt's samples with a column for each seed, beginning with the seeds that the most models have.

    A model that shares no seed with the base has its samples beside the base's, in order.
    """
    by_seed: dict[str, dict[str, Row]] = {}
    for model in models:
        rows = sorted((row for row in model.saved.by_prompt.get(prompt_id, []) if row["file"]), key=seed_of)
        seeds = [row["seed"] for row in rows]
        if by_seed.keys().isdisjoint(seeds):  # fill the columns that exist, and only then begin new ones
            seeds = [*by_seed, *seeds[len(by_seed) :]]
        for seed, row in zip(seeds, rows, strict=False):
            by_seed.setdefault(seed, {})[model.label] = row
    return sorted(by_seed.values(), key=len, reverse=True)[:MAX_SEEDS]


def is_grid(models: Sequence[Model], columns: Sequence[Column]) -> bool:
    are_images = all(row["frames"] in ("0", "1") for column in columns for row in column.values())  # 0: unreadable
    return are_images or models[0].saved.result.suite == DIVERSITY.name


def worst_column(base: Model, order: WorstFirst, columns: Sequence[Column]) -> int:
    """Return the index of the column in which `order.model` has its worst sample of a prompt.

    If the verdict is about an artefact, `order.files` are the samples that have it, and the first of them is the worst.
    Otherwise it is the sample that has lost the most in `order.metric`. For the base, it is the sample with the worst
    value.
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
