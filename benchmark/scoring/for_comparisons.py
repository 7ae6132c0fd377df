"""Adds features to a folder's scores that no metric needs yet. They are stored for a comparison with another result.

They are DINOv2's embedding of each sample's middle frame, and the signature of each image that a clip starts from.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from pdmd.io.progress import Update

from ..features.dino import Dinov2
from ..features.optional import NetworkError, guarded, warn_of_failure
from ..metrics.table import CONTENT
from ..results.embeddings import DINOV2
from ..results.provenance import without_folders
from ..results.schema import MEND_NETWORK, FailedNetwork
from ..samples.manifest import Sample
from ..samples.sample_folder import SampleFolder
from .cache import Rows, ScoreCache
from .input_images import input_signatures
from .items import Item, PromptScore, Scored
from .kept_frames import middle_frame
from .scorer import Scorer
from .workers import TaskProgress


def with_features_for_comparisons(scored: Scored, folder: SampleFolder, scorer: Scorer, progress: Update) -> Scored:
    """Return the scores with the samples' checksums, the signatures of their input images, and their embeddings.
    The items are changed in place.

    The embeddings are left out if DINOv2 is not loaded. If it fails, the result records that failure under the metric
    "content", which is CONTENT[0].
    """
    for item in scored.items:
        item.sha256 = folder.checksum(item.file)
    scored = replace(scored, input_signatures=input_signatures(scored.items, folder.inputs))
    if scorer.content_encoder is None:  # DINOv2 is not loaded
        return scored
    try:
        embed_middles(folder, scored.items, scorer.content_encoder, progress, scorer.gathered)
    except NetworkError as error:
        warn_of_failure("dinov2", str(error))
        failure = FailedNetwork(CONTENT[0], without_folders(str(error)), MEND_NETWORK)
        return replace(scored, outcomes=[*scored.outcomes, failure])
    return replace(scored, estimators={**scored.estimators, CONTENT[0]: scorer.content_encoder.provenance()})


def embed_middles(
    media: SampleFolder, items: Sequence[Item], encoder: Dinov2, progress: Update, gathered: Rows | None = None
) -> None:
    """Give every readable item the embedding of its middle frame. `gathered` holds the cache's entries that the ranks
    of a distributed run exchange.

    The embeddings are cached apart from the other scores, so that downloading DINOv2 later does not invalidate those
    scores. Raises NetworkError if DINOv2 fails, and then no item has an embedding.
    """
    readable = {(item.id, item.seed): item for item in items if item.frames}  # an unreadable file has 0 frames

    def embed(samples: Sequence[Sample], task: TaskProgress) -> PromptScore:
        """Return a score that holds only one sample's embedding, in the form that the cache stores."""
        (sample,) = samples
        item = Item.of(sample)
        frame = middle_frame(media, sample)
        item.frames = readable[sample.id, sample.seed].frames  # an item with 0 frames would not be cached
        with guarded("dinov2"):
            item.vectors[DINOV2] = encoder.embed(np.stack([frame]))[0]
        return PromptScore([item])

    groups = [[sample] for sample in media.samples if (sample.id, sample.seed) in readable]
    cache = ScoreCache(encoder.provenance(), in_memory=gathered)
    for score in cache.complete(media, groups, embed, progress, workers=2):
        embedded = score.items[0]
        readable[embedded.id, embedded.seed].vectors |= embedded.vectors
