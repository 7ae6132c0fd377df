"""Makes the "opening" of a report's HTML page: one prompt's samples in all models, right below the verdict.

It shows the worst prompt if samples can show the verdict's cause, and otherwise a prompt near the median. scenes.py
says how a prompt's samples are laid out, and tiles.py how each sample gets into the page.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from ...artefacts.faults import DRIFTING
from ...metrics.table import SUBJECT_MOTION, parse_name
from ..formats.embedded_media import MEDIA_BYTES
from ..record.models import Model
from ..record.worst import WorstFirst
from . import strips
from .scenes import Scene, columns_of, is_grid, name_of, worst_column
from .tiles import Tile, TileMaker, is_tiny, preview_seconds

GRID_SEEDS, GRID_SEEDS_IF_TINY = 4, 8  # the columns of a grid; toy models have tiny samples
OPENING_BYTES = MEDIA_BYTES // 3  # of all its files together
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
    """Return the opening, or None without any samples. `order` has one model's prompts, worst first."""
    # Choose the prompt. Each of its `columns` has the models' samples of one seed.
    if not order.ids:
        return None
    prompt_id = order.ids[0 if order.shows_cause else len(order.ids) // 2]
    columns = columns_of(models, prompt_id)
    if not columns:
        return None

    # Choose the seeds: the worst, and in a grid some more. Two samples beside three would look like a collapse, so
    # these are only seeds that the most models have.
    worst = columns[worst_column(models[0], order, columns) if order.shows_cause else 0]
    shown = [worst]
    if is_grid(models, columns):
        complete = [column for column in columns if len(column) == len(columns[0])]
        shown = complete[: GRID_SEEDS_IF_TINY if any(map(is_tiny, worst.values())) else GRID_SEEDS]
        if worst not in shown:
            shown[-1] = worst
    first_row = next(iter(shown[0].values()))

    # Two causes are hard to see in a playing clip, so each clip gets a strip of its frames: decay over time
    # (DRIFTING), and a loss in the motion of the subjects.
    draw_strip, legend = None, ""
    if order.artefact == DRIFTING:
        draw_strip = strips.over_time
    elif order.shows_cause and not order.artefact and parse_name(order.metric).quantity == SUBJECT_MOTION:
        draw_strip, legend = strips.with_tinted_subjects, strips.ABOUT_THE_TINT

    # Embed the samples. A model whose samples are gone, as those of a stored baseline are, is left out.
    bytes_each = OPENING_BYTES // (len(models) * len(shown))
    is_large = len(shown) == 1 and preview_seconds(first_row) <= MAX_SECONDS_IF_LARGE
    tiles: dict[str, list[Tile | None]] = {}
    for model in models:
        for row in (column[model.label] for column in shown if model.label in column):
            tile = maker.opening_tile(model.saved, row, bytes_each, preview="large" if is_large else "small")
            if not tile.problem:
                strip = draw_strip(model.saved, row) if draw_strip and tile.is_clip else ""
                tiles.setdefault(model.label, []).append(replace(tile, strip=strip))

    # Write the caption.
    reason = order.reason
    if not order.shows_cause:
        reason = "near the median" if order.metric else "example"
    seed_count = max(len(model.saved.by_prompt.get(prompt_id, ())) for model in models)
    seeds = f"{len(shown)} of {seed_count} seeds" if is_grid(models, shown) and len(shown) < seed_count else ""
    prompt = first_row["prompt"] or name_of(order.model, prompt_id)
    return Opening(Scene(tiles), reason, prompt, seeds, legend) if tiles else None
