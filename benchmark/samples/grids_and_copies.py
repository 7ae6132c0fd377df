"""Finds images that tools save beside their samples: grids of samples, and copies in another size or format.

Such images would distort the metrics, so the benchmark leaves them out. The entry point, `grids_and_copies`, makes two
passes. The first finds copies that are named after their original, such as cat_upscaled.png beside cat.png. The second
finds grids, and copies with any other name.

A file's name or its unusual size makes it a suspect. That is usually not enough, because a prompt may contain a word
such as "grid", and samples may differ in size. So the suspect's pixels are compared with those of the samples. Files
that are no suspects are never compared, because the samples of a collapsed student would all pass for copies.

To compare pixels, the suspect and a sample are shrunk and blurred, and the sample is searched for in the suspect. The
shrunk sample is called a tile.
"""

import math
import re
from bisect import bisect
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path, PurePosixPath

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.media import Size, read_video
from pdmd.media.image_file import image_size

from .inventory import COPY, GRID, LeftOut
from .listing import File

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
A_GRID = "a grid"

Name = PurePosixPath  # an image's path within its folder


def grids_and_copies(images: Sequence[File]) -> list[LeftOut]:
    """Return those of a folder's images that are grids of the others, or copies of them."""
    sizes = {}
    for image in images:
        with suppress(UserError):  # an unreadable file stays a sample, so that it is reported
            sizes[Name(image.name)] = image_size(image.path)
    pictures = _Pictures({Name(image.name): image.path for image in images}, sizes)
    extras = _named_copies(pictures)  # what each file is instead of a sample, such as "a copy of cat.png"
    extras |= _grids_and_unnamed_copies(pictures, [file for file in sizes if file not in extras])
    left_out = []
    for file, what in extras.items():
        left_out.append(LeftOut(str(file), GRID if what == A_GRID else COPY, f"is not a sample but {what}"))
    return left_out


class _Pictures:
    """Compares the pixels of a folder's readable images. `sizes` has the (width, height) of each image."""

    def __init__(self, paths: Mapping[Name, Path], sizes: Mapping[Name, Size]) -> None:
        self.sizes = sizes
        self._pixels = lru_cache(maxsize=2)(lambda file: read_video(paths[file]).frames[0])
        self._cached_shrunk = lru_cache(maxsize=8 * NEIGHBOURS)(self._shrunk)

    def area(self, file: Name) -> int:
        return math.prod(self.sizes[file])

    def is_copy(self, file: Name, original: Name, is_named_like_copy: bool = False) -> bool:
        """Return whether an image shows the whole `original`."""
        return self._shows(file, self.sizes[original], original, is_named_like_copy)

    def is_grid(self, file: Name, samples: Sequence[Name]) -> bool:
        """Return whether an image shows at least two of the `samples`, without having resized them."""
        fitting = [sample for sample in samples if 2 <= self.area(file) / self.area(sample) <= MAX_TILES]
        shown = [sample for sample in fitting if self._shows(file, self.sizes[file], sample)]
        return len(shown) >= 2

    def is_resized_grid(self, file: Name, samples: Sequence[Name], has_grid_word: bool) -> bool:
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

    def _shows(self, file: Name, size: Size, sample: Name, is_named_like_copy: bool = False) -> bool:
        """Return whether an image, if resized to `size`, shows the sample anywhere."""
        return len(self._places(file, size, sample, is_named_like_copy)) > 0

    def _places(
        self, file: Name, size: Size, sample: Name, is_named_like_copy: bool = False, side: int = TILE_SIDE
    ) -> np.ndarray:
        """Return where an image, if resized to `size`, shows a sample: (n, 2) rows and columns, in units of a tile.

        The sample is shrunk to about `side` pixels a side. An image that is named like a copy may differ more from
        the sample, and even a blank sample can be found in it.
        """
        scale = min(1, side / math.sqrt(self.area(sample)))
        image = self._cached_shrunk(file, size, scale)
        shrunk_sample = self._cached_shrunk(sample, self.sizes[sample], scale)
        tile = shrunk_sample[TILE_BORDER:-TILE_BORDER, TILE_BORDER:-TILE_BORDER]
        if not tile.size or image.shape[0] < tile.shape[0] or image.shape[1] < tile.shape[1]:
            return np.empty((0, 2))
        contrast = math.sqrt(tile.var(axis=(0, 1)).mean())
        if not is_named_like_copy and contrast <= MIN_CONTRAST:
            return np.empty((0, 2))
        if is_named_like_copy:
            limit = max(MAX_NAMED_DIFFERENCE * contrast, MIN_CONTRAST)
        else:
            limit = MAX_DIFFERENCE * contrast
        squared_errors = cv2.matchTemplate(image, tile, cv2.TM_SQDIFF) / tile.size
        return np.argwhere(squared_errors < limit**2) / tile.shape[:2]

    def _shrunk(self, file: Name, size: Size, scale: float) -> np.ndarray:
        """Return an image at `scale` times this `size`, blurred: float32 (h, w, 3). It is empty for a damaged file."""
        try:
            pixels = self._pixels(file)
        except UserError:
            return np.empty((0, 0, 3), np.float32)
        small = cv2.resize(pixels, [max(1, round(scale * side)) for side in size], interpolation=cv2.INTER_AREA)
        return cv2.GaussianBlur(small.astype(np.float32), (0, 0), TILE_BLUR)


def _named_copies(pictures: _Pictures) -> dict[Name, str]:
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
            if original != file and pictures.is_copy(file, original, is_named_like_copy=True):
                copies[file] = f"a copy of {original.name}"
                break
    return copies


def _originals_by_stem(pictures: _Pictures) -> dict[tuple[Name, str], Name]:
    """Return the original among the files with each (folder, stem): the largest image, and a lossless file in a tie."""
    best_first = sorted(pictures.sizes, key=lambda file: (-pictures.area(file), file.suffix.lower() not in LOSSLESS))
    originals: dict[tuple[Name, str], Name] = {}
    for file in best_first:
        originals.setdefault((file.parent, file.stem), file)
    return originals


def _words(stem: str) -> str:
    return " ".join(WORD.findall(stem))


def _shorter_names(file: Name) -> Iterator[tuple[Name, str]]:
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


def _grids_and_unnamed_copies(pictures: _Pictures, files: Sequence[Name]) -> dict[Name, str]:
    """Return the grids, and the copies whose names give no hint, each with a phrase that says what it is."""
    # If two sizes are equally common, the size that is counted first wins. The shortest name comes first, since it is
    # more likely a sample's than a copy's.
    by_name_length = sorted(files, key=lambda file: len(file.stem))
    size_counts = Counter(pictures.sizes[file] for file in by_name_length if not _is_called_grid(file))
    if not size_counts:
        return {}
    search = _SuspectSearch(pictures, sorted(files), size_counts)
    extras = {}
    for suspect in search.suspects():
        if original := search.original_of(suspect):
            extras[suspect] = f"a copy of {original}"
        elif search.is_grid(suspect):
            extras[suspect] = A_GRID
    return extras


class _SuspectSearch:
    """Chooses the suspects among the sorted `files`, and the samples with which each is compared.

    `size_counts` says how many images have each size. The commonest size is taken for that of the samples. If enough
    images share it, it is the "usual" size, and any other size is unusual.
    """

    def __init__(self, pictures: _Pictures, files: Sequence[Name], size_counts: Counter[Size]) -> None:
        self.pictures = pictures
        self.sizes = pictures.sizes
        self.files = files
        self.size_counts = size_counts
        self.commonest_size, self.commonest_count = size_counts.most_common(1)[0]
        self.some_size_is_usual = self.commonest_count >= MIN_USUAL_SHARE * size_counts.total()
        self.largest_area = max(map(math.prod, size_counts))
        self.of_commonest_size = [file for file in files if self._has_commonest_size(file)]
        self.likely_samples = [file for file in files if self._has_commonest_size(file) or not _has_grid_word(file)]
        self.fruitless_search_count = 0

    def suspects(self) -> list[Name]:
        return [file for file in self.files if self._has_unusual_size(file) or _has_grid_word(file)]

    def original_of(self, suspect: Name) -> Name | None:
        """Return the sample of which the suspect is a resized copy, or None."""
        # Suppose that a folder has a thumbnail of each sample. The thumbnails' size may then be the usual one, and the
        # real samples would pass for copies. So a copy's size must be under half as common as the usual.
        has_rare_size = 2 * self.size_counts[self.sizes[suspect]] < self.commonest_count
        if not (self._has_unusual_size(suspect) and has_rare_size):
            return None
        for sample in self._neighbours(suspect):
            if self._has_commonest_size(sample) and self.pictures.is_copy(suspect, sample):
                return sample
        return None

    def is_grid(self, suspect: Name) -> bool:
        """Return whether the suspect is a grid of samples. The three tests go from the quickest to the slowest."""
        return (
            self._is_obvious_grid(suspect)
            or self.pictures.is_grid(suspect, self._neighbours(suspect))
            or self._search_for_resized_samples(suspect)
        )

    def _is_obvious_grid(self, suspect: Name) -> bool:
        """Return whether both the name and the size say that the suspect is a grid, so that no pixels are needed."""
        has_odd_size = self._has_unusual_size(suspect) or self.pictures.area(suspect) >= 2 * self.largest_area
        return _is_called_grid(suspect) and has_odd_size

    def _search_for_resized_samples(self, suspect: Name) -> bool:
        """Return whether the suspect is a grid of resized samples. This search is slow, so it is often skipped."""
        if _has_grid_word(suspect):  # the name justifies the slow search, however often that has failed
            if self._has_commonest_size(suspect):
                return False
            return self.pictures.is_resized_grid(suspect, _nearby(suspect, self.likely_samples), has_grid_word=True)
        has_room_for_two_samples = self.pictures.area(suspect) >= 2 * math.prod(self.commonest_size)
        if not has_room_for_two_samples or self.fruitless_search_count >= MAX_FRUITLESS_SEARCHES:
            return False
        is_found = self.pictures.is_resized_grid(suspect, self._neighbours(suspect), has_grid_word=False)
        if not is_found:
            self.fruitless_search_count += 1
        return is_found

    def _neighbours(self, suspect: Name) -> list[Name]:
        return _nearby(suspect, self.files if _has_grid_word(suspect) else self.of_commonest_size)

    def _has_commonest_size(self, file: Name) -> bool:
        return self.sizes[file] == self.commonest_size

    def _has_unusual_size(self, file: Name) -> bool:
        return self.some_size_is_usual and not self._has_commonest_size(file)


def _has_grid_word(file: Name) -> bool:
    """Return whether the path has a word such as "grid", which even a sample may have: "a grid of streets.png"."""
    return bool(GRID_WORD.search(str(file)))


def _is_called_grid(file: Name) -> bool:
    """Return whether a file's whole name, or its folder's, says that it is a grid: grid-0001.png or grids/cat.png."""
    return bool(GRID_WORD.fullmatch(file.stem.strip("0123456789-_ ")) or GRID_FOLDER.fullmatch(file.parent.name))


def _nearby(file: Name, samples: Sequence[Name]) -> list[Name]:
    """Return the samples to compare a suspect with: the first of the sorted `samples`, and those around its name.

    The name counts both with and without a word such as "grid", so grid_cat.png is near cat_0.png.
    """
    parts = [GRID_WORD.sub("", part).lstrip("-_ ") for part in file.parts]
    nearby = list(samples[:NEIGHBOURS])
    for name in file, Name(*parts):
        index = bisect(samples, name)
        nearby += samples[max(0, index - NEIGHBOURS) : index + NEIGHBOURS]
    return list(dict.fromkeys(nearby))
