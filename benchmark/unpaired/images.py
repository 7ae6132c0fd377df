"""Makes an ImageSet: the DINOv2 embeddings of a set of images, which the metrics need, and a few images for reports.

`generated` samples the images from an unconditional model, and `read_set` reads them from files. Sampling is slow, so
generated images are cached, and pdmd ships the sets of one published teacher. Both are looked up by the model's
`identity`, a dict with the checksum of its weights and its settings for sampling.
"""

import contextlib
import hashlib
import io
import json
import zipfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
import safetensors

from pdmd.errors import UserError
from pdmd.io.checksums import REINSTALL, json_sha256
from pdmd.io.console.progress import Update
from pdmd.io.files import cache_folder, identity_without_path, read_cached, write_cached

from ..features.dino import PREPROCESSING, Dinov2
from ..running.timed import speed_of, timing
from ..samples.speed import Speed

if TYPE_CHECKING:
    from pdmd.sample import Model, Sampler

#: How many images of a set a report shows.
SHOWN = 64
#: Generated images are cached in files of this many, so an interrupted benchmark resumes where it stopped.
CHUNK = 16


@dataclass(frozen=True)
class ImageSet:
    """A set of n images.

    embeddings  (n, d), each row of length 1
    shown       the first images, which reports show; each is uint8 (H, W, 3)
    shipped     the provenance of the embeddings if they come with pdmd, and otherwise None
    """

    name: str
    embeddings: np.ndarray
    shown: Sequence[np.ndarray]
    shipped: dict[str, Any] | None = None


def generated(model: Model, name: str, seeds: range, encoder: Dinov2, batch_size: int, progress: Update) -> ImageSet:
    """Return a set with one image of an unconditional model for each seed. Shipped and cached images are not generated
    again."""
    embeddings: list[np.ndarray] = []
    shown: list[np.ndarray] = []
    first_missing = 0
    shipped_set = find_shipped(sampler_record(model.identity, encoder.digest, seeds[0]))
    if shipped_set:
        embeddings.append(shipped_set.embeddings[: len(seeds)])
        shown += list(shipped_set.pixels[: len(seeds)])
        first_missing = len(shipped_set.embeddings)

    for start in range(first_missing, len(seeds), CHUNK):
        progress(start, len(seeds))
        pixels, chunk_embeddings = _cached_or_new(model, seeds[start : start + CHUNK], encoder, batch_size)
        embeddings.append(chunk_embeddings)
        # The shown images must be those of the first seeds, without a gap. A shipped set has the pixels of only its
        # first 16 images. If it has embeddings of more, there is a gap, and no later image is shown.
        all_earlier_are_shown = len(shown) == start
        if all_earlier_are_shown:
            shown += list(pixels[: SHOWN - len(shown)])
    progress(len(seeds), len(seeds))
    return ImageSet(name, np.concatenate(embeddings), shown, shipped_set.provenance if shipped_set else None)


def generated_and_timed(
    model: Sampler, name: str, seeds: range, encoder: Dinov2, batch_size: int, progress: Update
) -> tuple[ImageSet, Speed]:
    """Return the model's images for these seeds, and its speed. If no image had to be generated, one batch is generated
    again to time the model."""
    first_batch = seeds[:batch_size]
    with timing(model) as stopwatch:
        model.warm_up([""] * len(first_batch), first_batch)
        images = generated(model, name, seeds, encoder, batch_size, progress)
        if not stopwatch.samples:  # all images were shipped or cached
            model.generate([""] * len(first_batch), first_batch)
    # This hash of what determines the first image lets a later run tell whether the stored speed still holds.
    first_sample = json_sha256([identity_without_path(model.identity), seeds[0]], sort_keys=True)
    return images, speed_of(model, stopwatch, batch_size, first_sample)


def _cached_or_new(model: Model, seeds: range, encoder: Dinov2, batch_size: int) -> tuple[np.ndarray, np.ndarray]:
    """Return the images for these seeds, uint8 (n, H, W, 3), and their embeddings (n, d). New images are added to the
    cache."""
    path = _cache_file(model.identity, seeds, encoder)
    if cached := _read_cache(path):
        return cached
    pixels, embeddings = _generate(model, seeds, encoder, batch_size)
    _write_cache(path, pixels, embeddings)
    return pixels, embeddings


def _cache_file(identity: Mapping[str, Any], seeds: range, encoder: Dinov2) -> Path:
    key = json_sha256([identity_without_path(identity), list(seeds), encoder.digest, PREPROCESSING], sort_keys=True)
    return cache_folder("samples") / f"{key}.npz"


def _generate(model: Model, seeds: range, encoder: Dinov2, batch_size: int) -> tuple[np.ndarray, np.ndarray]:
    batches = []
    for start in range(0, len(seeds), batch_size):
        batch = seeds[start : start + batch_size]
        batches.append(model.generate([""] * len(batch), batch)[:, 0])
    return np.concatenate(batches), np.concatenate([encoder.embed(batch) for batch in batches])


def _read_cache(path: Path) -> tuple[np.ndarray, np.ndarray] | None:
    """Return the cached images and their embeddings, or None if the file is missing or damaged."""
    try:
        with np.load(io.BytesIO(read_cached(path)), allow_pickle=False) as file:
            return file["pixels"], file["embeddings"]
    except OSError, ValueError, KeyError, EOFError, zipfile.BadZipFile:
        return None


def _write_cache(path: Path, pixels: np.ndarray, embeddings: np.ndarray) -> None:
    content = io.BytesIO()
    np.savez(content, pixels=pixels, embeddings=embeddings)
    with contextlib.suppress(OSError, UserError):  # the benchmark works without a cache
        write_cached(path, content.getvalue())


# The sets of a published teacher that come with pdmd, so that its first benchmark takes minutes and not hours.
#
# Each set is a safetensors file in shipped_sets/. It has the embeddings for a range of seeds, the first few images, and
# a record of what made them. `python -m tests.scripts.ship_sets` makes the files.

SHIPPED_FOLDER = Path(__file__).with_name("shipped_sets")
#: These keys of an identity are ignored when a set is looked up: their effect on a metric is far smaller than chance.
OF_THE_MACHINE = ("path", "dtype", "device")


@dataclass(frozen=True)
class ShippedSet:
    """`embeddings` (n, d) belong to consecutive seeds. `pixels`, uint8 (16, H, W, 3), are the first images."""

    embeddings: np.ndarray
    pixels: np.ndarray
    provenance: dict[str, Any]


def sampler_record(identity: Mapping[str, Any], encoder_sha256: str, first_seed: int) -> dict[str, Any]:
    """Return everything that decides a set's embeddings, which is the key that `find_shipped` looks for."""
    model = {key: value for key, value in identity.items() if key not in OF_THE_MACHINE}
    return {"model": model, "encoder": encoder_sha256, "preprocessing": PREPROCESSING, "first_seed": first_seed}


def find_shipped(wanted: Mapping[str, Any]) -> ShippedSet | None:
    """Return the shipped set that was made with exactly this `sampler_record`, or None if pdmd has no such set. Raises
    UserError if a file is damaged."""
    for path in sorted(SHIPPED_FOLDER.glob("*.safetensors")):
        try:
            with safetensors.safe_open(path, "np") as file:
                record = json.loads(file.metadata()["record"])
                if record["recipe"] == wanted:
                    embeddings = file.get_tensor("embeddings").astype(np.float32)
                    return ShippedSet(embeddings, file.get_tensor("pixels"), record["provenance"])
        except (OSError, ValueError, KeyError, safetensors.SafetensorError) as error:
            raise UserError(f"{path} is damaged: {REINSTALL}") from error
    return None


# Sets that are read from files.


@dataclass(frozen=True)
class ReadSet:
    """A set read from files. `unread` has an error message for each unreadable image, and `checksums` has the SHA-256
    of each readable image's pixels."""

    images: ImageSet
    unread: list[str]
    checksums: list[bytes]


def read_set(
    read: Callable[[int], np.ndarray], order: Sequence[int], name: str, encoder: Dinov2, progress: Update
) -> ReadSet:
    """Read and embed the images with the indices in `order`. The set follows `order`, but `read` is called with
    ascending indices, which is fastest for a compressed archive."""
    embeddings: dict[int, np.ndarray] = {}
    shown: dict[int, np.ndarray] = {}
    unread, checksums = [], []
    indices_to_show = set(order[:SHOWN])
    for done, index in enumerate(sorted(order)):
        progress(done, len(order))
        try:
            image = read(index)
        except UserError as error:
            unread.append(str(error))
            continue
        embeddings[index] = encoder.embed(image[None])[0]
        checksums.append(hashlib.sha256(image.tobytes()).digest())
        if index in indices_to_show:
            shown[index] = image
    progress(len(order), len(order))
    embeddings_in_order = np.array([embeddings[index] for index in order if index in embeddings])
    shown_in_order = [shown[index] for index in order if index in shown]
    return ReadSet(ImageSet(name, embeddings_in_order, shown_in_order), unread, checksums)
