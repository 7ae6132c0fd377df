"""Loads the samples of a page, as many as there is room for.

The opening gets its room first. The gallery below has groups of prompts, each under a heading. The groups take turns,
so that a full page still has the best example of every heading. Clips whose videos do not fit are shown as still
frames. Once pictures do not fit either, the other prompts are left out.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, zip_longest
from typing import Any

from ...metrics.table import title
from ...results.saved import SavedResult
from ...results.schema import Result
from ...samples.preview import evenly
from ..formats.charts import prompt_figure
from ..formats.embedded_media import (
    EMBED_LIMIT,
    IMAGE_SIDE,
    MEDIA_BYTES,
    PageMedia,
    SamplesByModel,
    Shown,
    estimator_for_pictures,
    load_sample,
    wheel,
)
from .featured_samples import Opening, Scene, opening_scenes
from .prompt_choice import Means, PromptGroup, all_are_images

MAX_SEEDS = 16  # samples of one model for one prompt
MAX_CLIPS = 120  # the gallery ends once it has this many clips, since a browser plays all of them at once


@dataclass(frozen=True)
class Block:
    """One prompt of the gallery. The mappings are by label.

    has_seeds  whether a model has several samples. Each model then gets a row, and otherwise they stand side by side
    hidden     the number of further seeds, which are not shown
    numbers    the title and the formatted value of each metric for this prompt
    """

    id: str
    prompt: str
    samples: SamplesByModel
    has_seeds: bool
    hidden: Mapping[str, int]
    numbers: Mapping[str, Sequence[tuple[str, str]]]


def gallery(
    results: Mapping[str, SavedResult],
    means: Means,
    groups: Sequence[PromptGroup],
    opening: Opening | None = None,
    share: float = 1.0,
) -> dict[str, Any]:
    """Load the samples of the `opening` and of these `groups` of prompts, and return them as a template's variables.

    The samples may take this `share` of the page's room. The variables are:

    still    whether all samples are images
    wheel    the legend of the colours that show motion; empty if no clip has such colours
    scenes   the samples at the top of the page
    groups   for each group, its heading and a Block for each of its prompts
    shown    the number of prompts in the groups
    savings  a sentence on what the page does to stay small, or "" if it shows everything in full
    """
    media = PageMedia(int(share * MEDIA_BYTES))
    scenes = opening_scenes(results, opening, media) if opening else []
    wanted = _most_important_first(groups, _played_prompts(scenes))
    blocks: dict[str, Block] = {}
    clip_count = 0
    for prompt_id in wanted:
        block = _block(results, means, prompt_id, media) if clip_count < MAX_CLIPS else None
        if block is None:
            break
        blocks[prompt_id] = block
        clip_count += sum(sample.source is not None for sample in _all_samples(block))

    shown_groups = []
    for group in groups:
        of_group = [blocks[prompt_id] for prompt_id in group.ids if prompt_id in blocks]
        if of_group:
            shown_groups.append((group.title, of_group))
    has_flow = any(sample.flow for sample in chain.from_iterable(map(_all_samples, blocks.values())))
    return {
        "still": all_are_images(results),
        "wheel": wheel() if has_flow else "",
        "scenes": scenes,
        "groups": shown_groups,
        "shown": len(blocks),
        "savings": _savings(media, len(blocks), len(wanted)),
    }


def _all_samples(block: Block) -> list[Shown]:
    return list(chain.from_iterable(block.samples.values()))


def _played_prompts(scenes: Sequence[Scene]) -> set[str]:
    """Return the ids of the prompts whose clips play at the top of the page."""
    played = set()
    for scene in scenes:
        if any(sample.clip for sample in chain.from_iterable(scene.samples.values())):
            played.add(scene.id)
    return played


def _most_important_first(groups: Sequence[PromptGroup], played: Collection[str]) -> list[str]:
    """Return the prompt ids in the order in which they get room: the first of each group, then the second, and so on.

    The prompts that are `played` at the top of the page come last, because their videos would take room a second time.
    """
    queues = [_ends_first(group.ids) if group.is_range else group.ids for group in groups]
    in_turns = [prompt_id for prompt_id in chain.from_iterable(zip_longest(*queues)) if prompt_id is not None]
    return sorted(dict.fromkeys(in_turns), key=lambda prompt_id: prompt_id in played)


def _ends_first(ids: Sequence[str]) -> list[str]:
    """Reorder a range so that any beginning still spans it: both ends come first, then the middle, and so on."""
    ordered: list[str] = []
    for count in range(1, len(ids) + 1):
        ordered += evenly(ids, count)
    return list(dict.fromkeys(ordered))


def _block(results: Mapping[str, SavedResult], means: Means, prompt_id: str, media: PageMedia) -> Block | None:
    """Load all models' samples of a prompt. Return None if the page has no room for their pictures."""
    rows = {}  # of items.csv, by label
    for label, saved in results.items():
        rows[label] = [row for row in saved.by_prompt.get(prompt_id, []) if row["file"]]
    all_rows = list(chain.from_iterable(rows.values()))
    has_seeds = any(len(of_model) > 1 for of_model in rows.values())

    samples, hidden, numbers = {}, {}, {}
    for label, saved in results.items():
        estimator = None if has_seeds else estimator_for_pictures(saved.result)
        side = _image_side(len(all_rows))
        loaded = [load_sample(saved.home, row, estimator, side) for row in rows[label][:MAX_SEEDS]]
        samples[label] = [sample.without_strips() for sample in loaded] if has_seeds else loaded
        hidden[label] = len(rows[label][MAX_SEEDS:])
        numbers[label] = _values_of_prompt(saved.result, means[label], prompt_id)
    if not media.add_pictures(samples):
        return None
    text = all_rows[0]["prompt"] if all_rows else ""
    return Block(prompt_id, text, media.with_videos(samples), has_seeds, hidden, numbers)


def _image_side(count: int) -> int:
    """Return the largest short side, in pixels, of `count` images that are shown together."""
    if count <= 3:
        return IMAGE_SIDE
    return IMAGE_SIDE // 2 if count <= 64 else IMAGE_SIDE // 4


def _values_of_prompt(
    result: Result, by_metric: Mapping[str, Mapping[str, float]], prompt_id: str
) -> list[tuple[str, str]]:
    """Return the title and the formatted value of each of a result's metrics that has a value for this prompt."""
    numbers = []
    for metric in result.metrics:
        by_prompt = by_metric.get(metric.name, {})
        if prompt_id in by_prompt:
            numbers.append((title(metric.name), prompt_figure(by_prompt[prompt_id], metric.unit)))
    return numbers


def _savings(media: PageMedia, shown: int, wanted: int) -> str:
    """Say what a page has done to stay small, or return "". It has `shown` some of the prompts that it `wanted`."""
    savings = []
    if shown < wanted:
        savings.append(f"{shown} prompt{'' if shown == 1 else 's'} here instead of {wanted}")
    if media.unplayed:
        savings.append(f"still frames in place of {media.unplayed} video{'' if media.unplayed == 1 else 's'}")
    if media.has_copies:
        savings.append("compressed copies of large samples")
    if not savings:
        return ""
    return f"To open quickly and stay under {EMBED_LIMIT / 1e6:.0f} MB, this page shows {', and '.join(savings)}."
