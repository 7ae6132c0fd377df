"""Shares the measuring of a folder among the ranks of a distributed run.

Each rank measures some of the samples, and sends their scores to rank 0 as entries of the score cache. Rank 0 then
measures the whole folder as a single process would, and finds the scores in that cache. An entry's key covers the
files, the weights and the versions, so the result is the same as that of a single process. If another rank could not
read a sample, or had too little memory for it, rank 0 measures that sample itself.
"""

from contextlib import suppress
from dataclasses import replace

from pdmd.errors import note
from pdmd.io.console.progress import Update, no_progress

from ..features.optional import NetworkError
from ..generating.shard import Shard
from ..results import provenance
from ..samples.sample_folder import SampleFolder
from ..score import score_groups
from ..scoring.cache import Rows
from ..scoring.for_comparisons import embed_middles
from ..scoring.items import Item
from ..scoring.scorer import Scorer


def score_on_all_ranks(media: SampleFolder, scorer: Scorer, shard: Shard, progress: Update) -> Scorer:
    """Measure this rank's share of a folder, and return a scorer that has the scores of all ranks.

    All ranks must call this function.
    """
    ranks = _ranks_like_the_first(media, scorer, shard)
    own_rows: Rows = {}  # the calls below fill this dict with each cache entry that this rank reads or makes
    if shard.rank in ranks:
        position = ranks.index(shard.rank)
        groups = scorer.groups(media)[position :: len(ranks)]
        scores = score_groups(media, groups, replace(scorer, gathered=own_rows), progress)
        if dinov2 := scorer.content_encoder:  # also embed each sample's middle frame, which comparisons need
            items: list[Item] = []
            for score in scores:
                items += score.items
            with suppress(NetworkError):  # if DINOv2 fails, rank 0 tries again later, and reports the failure
                embed_middles(media, items, dinov2, no_progress, own_rows)
    gathered: Rows = {}
    for rows in shard.gather(own_rows):
        gathered |= rows
    return replace(scorer, gathered=gathered)


def _ranks_like_the_first(media: SampleFolder, scorer: Scorer, shard: Shard) -> list[int]:
    """Return the ranks that have the same networks and libraries as rank 0, and so would measure the same numbers. Rank
    0 says if there are others."""
    dinov2 = scorer.content_encoder
    own_setup = [scorer.provenance(media), dinov2.provenance() if dinov2 else None, provenance.packages()]
    setups = shard.gather(own_setup)
    ranks = [rank for rank, setup in enumerate(setups) if setup == setups[0]]
    if shard.rank == 0 and len(ranks) < len(setups):
        note(
            f"only {len(ranks)} of {len(setups)} processes measure {media.name}; the others lack a network of rank 0, "
            "or have other files of weights or other versions of libraries"
        )
    return ranks
