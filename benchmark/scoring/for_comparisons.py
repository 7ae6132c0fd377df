"""Adds the features to a folder's scores that only a later comparison with another result needs. This is the last step
of score.py. A result stores these features, so that it can be compared without its samples.

embeddings        DINOv2's embedding of each sample's middle frame, from which a comparison computes metrics of content
input signatures  for image-to-video clips, a signature of each image that a clip had to start from. A signature is a
                  small grid of colours that summarises a picture. A comparison checks with it whether the clip really
                  starts from its image. Without an input image, a clip's first frame is compared with the base's
"""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
from PIL import Image, ImageOps

from pdmd.errors import UserError, listed, note
from pdmd.io.console.progress import Update
from pdmd.media import read_video
from pdmd.media.kinds import IMAGES

from ..artefacts.cells import cells_of
from ..artefacts.signature import Signature
from ..features.dino import Dinov2
from ..features.optional import NetworkError, guarded, warn_of_failure
from ..metrics.table import CONTENT
from ..results.embeddings import DINOV2
from ..results.provenance import without_folders
from ..results.schema import MEND_NETWORK, FailedNetwork
from ..results.signatures import INPUT
from ..samples.sample_folder import SampleFolder
from .cache import Rows, ScoreCache
from .items import Item, PromptScore, Scored
from .kept_frames import middle_frame
from .scorer import Scorer
from .workers import TaskProgress, in_parallel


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
    folder: SampleFolder, items: Sequence[Item], encoder: Dinov2, progress: Update, gathered: Rows | None = None
) -> None:
    """Give every readable item the embedding of its middle frame. `gathered` holds the cache's entries that the ranks
    of a distributed run exchange.

    The embeddings are cached apart from the other scores, so that downloading DINOv2 later does not invalidate those
    scores. Raises NetworkError if DINOv2 fails, and then no item has an embedding.
    """
    readable = {(item.id, item.seed): item for item in items if item.frames}  # an unreadable file has 0 frames
    groups = [[sample] for sample in folder.samples if (sample.id, sample.seed) in readable]
    cache = ScoreCache(encoder.provenance(), in_memory=gathered)
    cache_files = [cache.place(folder, samples) for samples in groups]
    scores = cache.load(cache_files, groups)  # by the index of the group; each holds only one sample's embedding
    uncached = [index for index in range(len(groups)) if index not in scores]

    def embed(index: int, task: TaskProgress) -> None:
        (sample,) = groups[index]
        item = Item.of(sample)
        frame = middle_frame(folder, sample)
        item.frames = readable[sample.id, sample.seed].frames  # an item with 0 frames would not be cached
        with guarded("dinov2"):
            item.vectors[DINOV2] = encoder.embed(np.stack([frame]))[0]
        scores[index] = PromptScore([item])
        cache.store(cache_files[index], scores[index])

    in_parallel(uncached, embed, progress, workers=2, already_done=len(scores))
    for index in range(len(groups)):
        (embedded,) = scores[index].items
        readable[embedded.id, embedded.seed].vectors |= embedded.vectors


def input_signatures(clips: Sequence[Item], images: Mapping[str, Path]) -> dict[str, str]:
    """Return the signature of each clip's input image, as text. `images` has the input images by prompt id.

    Each key is INPUT followed by the clip's sha256, as in a result's file of signatures.
    """
    signatures = {}
    for clip in clips:
        is_video = clip.frames >= 2
        if clip.id not in images or not is_video or not clip.signature:
            continue
        try:
            image = Image.fromarray(read_video(images[clip.id]).frames[0])
        except UserError as error:
            note(f"{error}; the first frame of {clip.file} is compared with the base's instead")
            continue
        signatures[INPUT + clip.sha256] = _signature_at_size_of(clip, image).as_text()
    return signatures


def _signature_at_size_of(clip: Item, image: Image.Image) -> Signature:
    """Return the signature of an input image, after bringing the image to the size of its clip.

    A pipeline may stretch, crop or pad its input. All three ways are tried, and the way that comes closest to the
    clip's first frame counts.
    """
    first_frame = Signature.from_bytes(base64.b64decode(clip.signature)).first_frame
    size = clip.width, clip.height
    if image.size == size:
        resized = [image]
    else:
        resized = [image.resize(size), ImageOps.fit(image, size), ImageOps.pad(image, size)]
    candidates = [cells_of(np.asarray(picture)) for picture in resized]
    distances = [cv2.absdiff(cells, first_frame.cells[0]).mean() for cells in candidates]
    closest = candidates[int(np.argmin(distances))]
    return Signature(closest[None], first_frame.timeline)


def with_inputs(media: SampleFolder, folder: Path) -> SampleFolder:
    """Return `media`, a folder of another tool's clips, with each clip's input image looked up in `folder`. Name the
    clips that have none.

    An image is named like its clip or like its prompt's id. For example, the clip cat.mp4 of prompt m001 takes cat.png,
    or else m001.png, or else a file such as m001-0.png.
    """
    files = sorted(file for file in folder.rglob("*") if file.suffix.lower() in IMAGES)
    by_name = {file.stem.rpartition("-")[0]: file for file in files}  # m001-0.png is also found as m001
    by_name |= {file.stem: file for file in files}
    inputs = {}
    lacking = []
    for sample in media.samples:
        image = by_name.get(Path(sample.file).stem) or by_name.get(sample.id)
        if image:
            inputs[sample.id] = image
        else:
            lacking.append(sample.file)
    if lacking:
        note(f"{folder} has no image named like {listed(lacking)}; such clips are held against the base's first frame")
    return replace(media, inputs=inputs)
