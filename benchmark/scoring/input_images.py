"""Finds the images that image-to-video clips had to start from, and computes their signatures.

A result stores these signatures, so that a comparison can check whether each clip really starts from its image. Without
the input image, a clip's first frame is compared with the base's.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
from PIL import Image, ImageOps

from pdmd.errors import UserError, listed, warn
from pdmd.media import read_video
from pdmd.media.kinds import IMAGES

from ..artefacts.cells import cells_of
from ..artefacts.signature import Signature
from ..results.signatures import INPUT
from ..samples.sample_folder import SampleFolder
from .items import Item


def with_inputs(media: SampleFolder, folder: Path) -> SampleFolder:
    """Return `media`, a folder of another tool's clips, with each clip's input image looked up in `folder`. Warn of the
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
        warn(f"{folder} has no image named like {listed(lacking)}; such clips are held against the base's first frame")
    return replace(media, inputs=inputs)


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
            warn(f"{error}; the first frame of {clip.file} is compared with the base's instead")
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
