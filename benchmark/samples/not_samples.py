"""Finds images that tools save beside their samples: grids of samples, copies in another size or format, and previews.

Such images would distort the metrics.

A file's name or its unusual size makes it a suspect. That is usually not enough, because a prompt may contain a word
such as "grid", and samples may differ in size. So the suspect's pixels are compared with those of the samples. Files
that are no suspects are never compared, because the samples of a collapsed student would all pass for copies.

To compare pixels, the suspect and a sample are shrunk and blurred, and the sample is searched for in the suspect. The
shrunk sample is called a tile.
"""

from __future__ import annotations

import math
import re
from bisect import bisect
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path, PurePosixPath

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.media import Size, path_inside, read_video
from pdmd.media.image_file import image_size

from .folder_files import FolderFiles, media_files, previews_among, video_files
from .manifest import NotASample

GRID_WORD = re.compile(r"(?<![a-z])((xyz?_)?grids?|montage|collage|mosaic|contact.?sheet)(?![a-z])", re.IGNORECASE)
GRID_FOLDER = re.compile(r"(\w+[-_])?grids", re.IGNORECASE)
COPY_FOLDER = re.compile(r"thumb(nail)?s?|previews?|resized|upscaled", re.IGNORECASE)
#: A web UI saves these copies ahead of a step that changes the image. Their pixels differ from the finished image's, so
#: they are recognised by name alone.
EARLIER_STAGE = re.compile(r"-before-(highres-fix|face-restoration|color-correction)$", re.IGNORECASE)
COUNTER = re.compile(r"^\d+-")  # a web UI gives a copy its own number
WORD = re.compile(r"[^\W\d_]+|\d+")
MAX_INSERTED_WORDS = 4  # the words that a copy's name may add before or inside the original's name
LOSSLESS = (".png", ".tif", ".tiff", ".bmp")
NEIGHBOURS = 16  # an image of an unusual size is compared with this many samples before it, after it, and at the start
MIN_USUAL_SHARE = 1 / 3  # if fewer images share a size, as in a data set of photographs, no size is unusual
MAX_TILES = 512  # a larger image is not searched for samples, which would take seconds
#: A grid may have resized its samples by an unknown factor. So the search tries each of these guesses at how many
#: samples would fill the suspect, and scales the suspect to match. Neighbouring guesses differ by 6 % in length.
RESIZED_TILES = np.geomspace(2, 100, 35)
#: A search takes about a second, so after this many failed searches only images named like grids are searched.
MAX_FRUITLESS_SEARCHES = 4
TILE_SIDE = 48  # pixels: samples are compared at about this size
TILE_BLUR = 1.5  # pixels; it hides compression, and that a tile may lie between two pixels of a shrunk grid
TILE_BORDER = 3  # pixels, into which the blur mixes a tile's surroundings
#: Two images show the same if their difference is below this share of their contrast (both as standard deviations).
MAX_DIFFERENCE = 0.15
#: That share is larger for an image that is named like a copy, since an upscaler may repaint details.
MAX_NAMED_DIFFERENCE = 0.3
MIN_CONTRAST = 1  # grey levels; an image with less is blank

File = PurePosixPath


def sample_files(folder: Path, images: bool, others: Collection[Path] = ()) -> FolderFiles:
    """List a folder's images or videos as `media_files` does, but leave out grids, copies and videos' previews."""
    listing = media_files(folder, images, others)
    if not images:
        return listing
    listing = _without_previews(folder, listing, others)
    sizes = {}
    for file in listing.files:
        with suppress(UserError):  # an unreadable file stays a sample, so that it is reported
            sizes[file] = image_size(path_inside(folder, str(file)))
    pictures = _Pictures(folder, sizes)
    extras = _named_copies(pictures)  # what each file is instead of a sample, such as "a grid"
    extras |= _grids_and_unnamed_copies(pictures, [file for file in sizes if file not in extras])
    reasons: dict[str, str] = {str(file): NotASample(f"is not a sample but {what}") for file, what in extras.items()}
    return FolderFiles([file for file in listing.files if file not in extras], listing.left_out | reasons)


def _without_previews(folder: Path, listing: FolderFiles, others: Collection[Path]) -> FolderFiles:
    """Leave out the images that are previews of videos. If there are no other images, the previews stay, since the user
    has asked for images."""
    previews = previews_among([folder / file for file in listing.files], video_files(folder, others))
    samples = [file for file in listing.files if folder / file not in previews]
    if not samples:
        return listing
    left_out = dict(listing.left_out)
    for file in listing.files:
        if video := previews.get(folder / file):
            left_out[str(file)] = NotASample(f"is not a sample but the preview of {video.name}")
    return FolderFiles(samples, left_out)


class _Pictures:
    """Compares the pixels of a folder's readable images. `sizes` has the (width, height) of each image."""

    def __init__(self, folder: Path, sizes: Mapping[File, Size]) -> None:
        self.sizes = sizes
        self._pixels = lru_cache(maxsize=2)(lambda file: read_video(path_inside(folder, str(file))).frames[0])
        self._cached_shrunk = lru_cache(maxsize=8 * NEIGHBOURS)(self._shrunk)

    def area(self, file: File) -> int:
        return math.prod(self.sizes[file])

    def is_copy(self, file: File, original: File, named: bool = False) -> bool:
        """Return whether an image shows the whole `original`. `named` says that its name suggests such a copy."""
        return self._shows(file, self.sizes[original], original, named)

    def is_grid(self, file: File, samples: Sequence[File]) -> bool:
        """Return whether an image shows at least two of the `samples`, without having resized them."""
        fitting = [sample for sample in samples if 2 <= self.area(file) / self.area(sample) <= MAX_TILES]
        shown = [sample for sample in fitting if self._shows(file, self.sizes[file], sample)]
        return len(shown) >= 2

    def is_resized_grid(self, file: File, samples: Sequence[File], has_grid_word: bool) -> bool:
        """Return whether an image shows at least two of the `samples`, all resized alike.

        The factor of the resizing is unknown. So for each guess at how many samples would fill the image, the image is
        scaled to hold that many at their own size, and is then searched.

        Finding two samples is not always enough. A collapsed student's samples all show one scene, so a wider view of
        that scene contains them all, in the same place. So the samples must also lie at least a tile apart, unless the
        image `has_grid_word` in its path.
        """
        for tile_count in RESIZED_TILES:
            places_by_sample = []
            for sample in samples:
                factor = math.sqrt(tile_count * self.area(sample) / self.area(file))
                width, height = (round(factor * side) for side in self.sizes[file])
                places = self._places(file, (width, height), sample, side=TILE_SIDE // 2)
                if len(places):
                    places_by_sample.append(places)
            if len(places_by_sample) < 2:
                continue
            are_a_tile_apart = np.ptp(np.concatenate(places_by_sample), axis=0).max() >= 1
            if has_grid_word or are_a_tile_apart:
                return True
        return False

    def _shows(self, file: File, size: Size, sample: File, named: bool = False) -> bool:
        return len(self._places(file, size, sample, named)) > 0

    def _places(self, file: File, size: Size, sample: File, named: bool = False, side: int = TILE_SIDE) -> np.ndarray:
        """Return where an image, if resized to `size`, shows a sample: (n, 2) rows and columns, in units of a tile.

        The sample is shrunk to about `side` pixels a side. `named` is true if the image is named like a copy of the
        sample. It may then differ more from the sample, and even a blank sample can be found in it.
        """
        scale = min(1, side / math.sqrt(self.area(sample)))
        image = self._cached_shrunk(file, size, scale)
        shrunk_sample = self._cached_shrunk(sample, self.sizes[sample], scale)
        tile = shrunk_sample[TILE_BORDER:-TILE_BORDER, TILE_BORDER:-TILE_BORDER]
        if not tile.size or image.shape[0] < tile.shape[0] or image.shape[1] < tile.shape[1]:
            return np.empty((0, 2))
        contrast = math.sqrt(tile.var(axis=(0, 1)).mean())
        if not named and contrast <= MIN_CONTRAST:
            return np.empty((0, 2))
        limit = max(MAX_NAMED_DIFFERENCE * contrast, MIN_CONTRAST) if named else MAX_DIFFERENCE * contrast
        squared_errors = cv2.matchTemplate(image, tile, cv2.TM_SQDIFF) / tile.size
        return np.argwhere(squared_errors < limit**2) / tile.shape[:2]

    def _shrunk(self, file: File, size: Size, scale: float) -> np.ndarray:
        """Return an image at `scale` times this `size`, blurred: float32 (h, w, 3). It is empty for a damaged file."""
        try:
            pixels = self._pixels(file)
        except UserError:
            return np.empty((0, 0, 3), np.float32)
        small = cv2.resize(pixels, [max(1, round(scale * side)) for side in size], interpolation=cv2.INTER_AREA)
        return cv2.GaussianBlur(small.astype(np.float32), (0, 0), TILE_BLUR)


def _named_copies(pictures: _Pictures) -> dict[File, str]:
    """Return the copies that their names give away, each with a phrase such as "a copy of cat.png".

    A copy shows the same image as its original. The original either has the same stem, as cat.png has for cat.jpg, or
    it has another size and a shorter name, as cat.png has for cat_upscaled.png.
    """
    sizes = pictures.sizes
    by_stem = _originals_by_stem(pictures)
    # The originals by their folder and the words of their names. 0007-cat.png is under both "cat" and "0007 cat".
    by_words = {(folder, _words(COUNTER.sub("", stem))): file for (folder, stem), file in by_stem.items()}
    by_words |= {(folder, _words(stem)): file for (folder, stem), file in by_stem.items()}
    has_other_sizes = len(set(sizes.values())) > 1

    copies = {}
    for file in sizes:
        if EARLIER_STAGE.search(file.stem):
            finished_stem = EARLIER_STAGE.sub("", COUNTER.sub("", file.stem))
            finished = by_words.get((file.parent, _words(finished_stem)))
            if finished:
                copies[file] = f"a copy of {finished.name}"
                continue
        # Collect the files that this one may be a copy of, and then let the pixels decide.
        originals = [by_stem[file.parent, file.stem]]
        if has_other_sizes:
            for name in _shorter_names(file):
                if name in by_words and sizes[by_words[name]] != sizes[file]:
                    originals.append(by_words[name])
        for original in originals:
            if original != file and pictures.is_copy(file, original, named=True):
                copies[file] = f"a copy of {original.name}"
                break
    return copies


def _originals_by_stem(pictures: _Pictures) -> dict[tuple[File, str], File]:
    """Return the original among the files with each (folder, stem): the largest image, and a lossless file in a tie."""
    best_first = sorted(pictures.sizes, key=lambda file: (-pictures.area(file), file.suffix.lower() not in LOSSLESS))
    originals: dict[tuple[File, str], File] = {}
    for file in best_first:
        originals.setdefault((file.parent, file.stem), file)
    return originals


def _words(stem: str) -> str:
    return " ".join(WORD.findall(stem))


def _shorter_names(file: File) -> Iterator[tuple[File, str]]:
    """Yield the names that a copy's original may have, each as its folder and its `_words`.

    The original's name may lack a few consecutive words of the copy's name, or its whole ending. If the copy is in a
    folder such as thumbnails/, the original may also lie one level higher.
    """
    folders = [file.parent, file.parent.parent] if COPY_FOLDER.fullmatch(file.parent.name) else [file.parent]
    for stem in dict.fromkeys([file.stem, COUNTER.sub("", file.stem)]):
        words = WORD.findall(stem)
        names = _with_words_cut_out(words)
        for folder in folders:
            if folder != file.parent:
                yield folder, " ".join(words)
            for name in dict.fromkeys(names):
                yield folder, name


def _with_words_cut_out(words: list[str]) -> list[str]:
    """Return each name that remains if up to MAX_INSERTED_WORDS consecutive words are cut out, or all from some word
    on. For example, ["big", "cat", "x2"] gives "big cat", "big x2" and "cat x2", among others."""
    names = []
    for start in reversed(range(len(words))):
        for end in sorted({*range(start + 1, start + 1 + MAX_INSERTED_WORDS), len(words)}):
            names.append(" ".join(words[:start] + words[end:]))
    return names


def _grids_and_unnamed_copies(pictures: _Pictures, files: Sequence[File]) -> dict[File, str]:
    """Return the grids, and the copies whose names give no hint, each with a phrase that says what it is.

    An image is a suspect if it has a word such as "grid" in its path, or if its size differs from the usual size. If no
    size is usual, only the word makes a suspect.

    A name can hint at a grid in two strengths. "a grid of streets.png" merely `has_grid_word`, and may be a sample.
    grid-0001.png `_is_called_grid`, since its name says nothing else.
    """
    sizes = pictures.sizes
    # The usual size is the most common one. If two sizes are equally common, the size that is counted first wins. The
    # shortest name comes first, since it is more likely a sample's than a copy's.
    by_name_length = sorted(files, key=lambda file: len(file.stem))
    size_counts = Counter(sizes[file] for file in by_name_length if not _is_called_grid(file))
    if not size_counts:
        return {}
    usual_size, usual_count = size_counts.most_common(1)[0]
    has_usual_size = usual_count >= MIN_USUAL_SHARE * size_counts.total()
    largest_area = max(map(math.prod, size_counts))
    all_files = sorted(files)
    of_usual_size = [file for file in all_files if sizes[file] == usual_size]
    likely_samples = [file for file in all_files if sizes[file] == usual_size or not GRID_WORD.search(str(file))]

    extras = {}
    fruitless_searches = 0
    for file in all_files:
        is_unusual = has_usual_size and sizes[file] != usual_size
        has_grid_word = bool(GRID_WORD.search(str(file)))
        if not (is_unusual or has_grid_word):
            continue
        nearby = _nearby(file, all_files if has_grid_word else of_usual_size)

        # Is it a copy? Suppose that a folder has a thumbnail of each sample. The thumbnails' size may then be the usual
        # one, and the real samples would pass for copies. So a copy's size must be under half as common as the usual.
        has_rare_size = is_unusual and 2 * size_counts[sizes[file]] < usual_count
        if has_rare_size:
            original = _original_of(pictures, file, [sample for sample in nearby if sizes[sample] == usual_size])
            if original:
                extras[file] = f"a copy of {original}"
                continue

        # Is it a grid? For a file such as grid-0001.png, an odd size is proof enough. Any other file has to show
        # several samples: first at their own size, and then resized, which is a slow search.
        is_obvious_grid = _is_called_grid(file) and (is_unusual or pictures.area(file) >= 2 * largest_area)
        if is_obvious_grid or pictures.is_grid(file, nearby):
            extras[file] = "a grid"
        elif has_grid_word:  # the name justifies the slow search, however often that has failed
            has_other_size = sizes[file] != usual_size
            if has_other_size and pictures.is_resized_grid(file, _nearby(file, likely_samples), has_grid_word=True):
                extras[file] = "a grid"
        elif pictures.area(file) >= 2 * math.prod(usual_size) and fruitless_searches < MAX_FRUITLESS_SEARCHES:
            # Only its size is suspicious, and it has room for two samples.
            if pictures.is_resized_grid(file, nearby, has_grid_word=False):
                extras[file] = "a grid"
            else:
                fruitless_searches += 1
    return extras


def _original_of(pictures: _Pictures, file: File, samples: Sequence[File]) -> File | None:
    for sample in samples:
        if pictures.is_copy(file, sample):
            return sample
    return None


def _is_called_grid(file: File) -> bool:
    """Return whether a file's whole name, or its folder's, says that it is a grid: grid-0001.png or grids/cat.png."""
    return bool(GRID_WORD.fullmatch(file.stem.strip("0123456789-_ ")) or GRID_FOLDER.fullmatch(file.parent.name))


def _nearby(file: File, samples: Sequence[File]) -> list[File]:
    """Return the samples to compare a suspect with: the first of the sorted `samples`, and those around its name.

    The name counts both with and without a word such as "grid", so grid_cat.png is near cat_0.png.
    """
    parts = [GRID_WORD.sub("", part).lstrip("-_ ") for part in file.parts]
    nearby = list(samples[:NEIGHBOURS])
    for name in file, File(*parts):
        index = bisect(samples, name)
        nearby += samples[max(0, index - NEIGHBOURS) : index + NEIGHBOURS]
    return list(dict.fromkeys(nearby))
