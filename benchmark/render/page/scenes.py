"""Arranges one prompt's samples in all models as a "scene" of a report's HTML page.

A scene has a "tile" for each sample (tiles.py), and one of two layouts. Clips of the motion suites stand side by side,
one seed at a time. Images, and the clips of the diversity suite, form a grid, in which a collapse shows:

              seed 0      seed 1
    base      fox-0.png   fox-1.png
    student   fox-0.png   (no sample)

The samples of one seed are a `Column` in both layouts. In a list of `models`, the base comes first.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain

from pdmd.errors import listed

from ...artefacts.detectors import ItemRow
from ...results.saved import seed_of
from ...results.stored_user_metrics import spec_in
from ...samples.frame_format import is_clip
from ...suites import DIVERSITY
from ..record.models import Model
from ..record.worst import WorstFirst
from .tiles import Tile, is_tiny

MAX_SEEDS = 16  # of a prompt

#: The samples of one seed by their model's label, each as its row of items.csv. A column is never empty.
Column = Mapping[str, ItemRow]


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

    A model that shares no seed with the models before it has its samples placed in order. If the base has the seeds
    0 and 1, and the student has 7, 8 and 9, then the columns hold the seeds (0, 7), (1, 8) and (9).
    """
    columns: dict[str, dict[str, ItemRow]] = {}  # by the seed of the column's first sample
    for model in models:
        samples = [row for row in model.saved.by_prompt.get(prompt_id, []) if row["file"]]
        samples.sort(key=seed_of)
        keys = [sample["seed"] for sample in samples]
        if columns.keys().isdisjoint(keys):  # fill the columns that exist, and only then begin new ones
            keys = [*columns, *keys[len(columns) :]]
        for key, sample in zip(keys, samples, strict=False):
            columns.setdefault(key, {})[model.label] = sample
    return sorted(columns.values(), key=len, reverse=True)[:MAX_SEEDS]


def any_sample(column: Column) -> ItemRow:
    """Return the first model's sample, from which to read what a column's samples share, such as the prompt."""
    return next(iter(column.values()))


def samples_in(columns: Sequence[Column]) -> list[ItemRow]:
    samples: list[ItemRow] = []
    for column in columns:
        samples += column.values()
    return samples


def needs_grid(base: Model, columns: Sequence[Column]) -> bool:
    """Return whether these samples are shown as a grid, and not one seed at a time."""
    are_images = not any(map(is_clip, samples_in(columns)))
    return are_images or base.saved.result.suite == DIVERSITY.name


def worst_column(base: Model, order: WorstFirst, columns: Sequence[Column]) -> int:
    """Return the index of the column in which `order.model` has its worst sample of a prompt, or 0 if none is known.

    A sample with an artefact is the worst. `order.files` lists such samples of all prompts, worst first. Otherwise the
    worst sample is the one that has lost the most in `order.metric`.
    """
    model = order.model
    files = [column[model.label]["file"] if model.label in column else "" for column in columns]
    for file in order.files:
        if file in files:
            return files.index(file)

    losses = {}
    for index, column in enumerate(columns):
        with suppress(KeyError, ValueError):  # a sample is missing, or the metric only has values for whole prompts
            # On a page without students, the model is the base itself. Its loss against 0 ranks its plain values.
            reference = 0.0 if model is base else float(column[base.label][order.metric])
            drop = reference - float(column[model.label][order.metric])
            is_higher_better = spec_in(model.saved.result, order.metric).direction == "higher"
            losses[index] = drop if is_higher_better else -drop
    return max(losses, key=lambda index: losses[index], default=0)
