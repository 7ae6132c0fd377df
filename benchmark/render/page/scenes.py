"""Arranges one prompt's samples in all models as a "scene" of a report's HTML page.

A scene has a "tile" for each sample (tiles.py). In a list of `models`, the base comes first.

A scene has one of two layouts. Clips of the motion suites stand side by side, one seed at a time. Images, and the clips
of the diversity suite, form a grid with a row for each model and a column for each seed, in which a collapse shows.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain

from pdmd.errors import listed

from ...results.saved import seed_of
from ...results.stored_user_metrics import spec_in
from ...suites import DIVERSITY
from ..record.models import Model
from ..record.worst import WorstFirst
from .tiles import Row, Tile, is_tiny

MAX_SEEDS = 16  # of a prompt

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


def name_of(model: Model, prompt_id: str) -> str:
    """Return the name of a prompt whose text is unknown. That is usually its id.

    In a folder without prompts, a single file has its own name as its id ("fox-0.mp4"), whereas several seeds have the
    name that they share ("cat"). If a model has ids of both kinds, all its prompts are named by their files.
    """
    has_files_as_ids = any(row["id"] == row["file"] for row in model.saved.items)
    files = [row["file"] for row in model.saved.by_prompt.get(prompt_id, ()) if row["file"]]
    return listed(files) if has_files_as_ids and files else prompt_id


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
