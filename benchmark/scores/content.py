"""What samples show, by DINOv2: a result keeps the embeddings, and a comparison makes `content`, `prompts_alike` and
`seeds_alike` of them (benchmark/compare/align/paired_values.py)."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from pdmd.io.progress import Update

from ..features.dino import Dinov2
from ..media.manifest import Sample
from ..media.sample_folder import Media
from ..results.embeddings import DINOV2
from .cache import ScoreCache
from .items import Item, PromptScore
from .workers import TaskProgress


def embed_middles(media: Media, items: Sequence[Item], encoder: Dinov2, progress: Update) -> None:
    """Give every item that could be read the embedding of its middle frame. They are stored apart from the other
    scores, so that fetching the network's weights later measures nothing else again."""
    readable = {(item.id, item.seed): item for item in items if item.frames}

    def measure(samples: Sequence[Sample], part: TaskProgress) -> PromptScore:
        item = Item.of(samples[0])
        item.frames, frame = media.middle(samples[0])
        item.vectors[DINOV2] = encoder.embed(np.stack([frame]))[0]
        return PromptScore([item])

    groups = [[sample] for sample in media.samples if (sample.id, sample.seed) in readable]
    for score in ScoreCache(encoder.provenance()).complete(media, groups, measure, progress, workers=2):
        readable[score.id, score.items[0].seed].vectors |= score.items[0].vectors
