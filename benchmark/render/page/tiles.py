"""Turns a sample into a "tile", the clip or image that a report's HTML page shows.

A light file is embedded in the page as it is. A heavy file is linked, and may also get an embedded "preview", a smaller
copy that the page plays if the link is broken. A page has two budgets: the bytes that it embeds, and the seconds that
it spends on encoding previews. They are spent in the order of the calls, so callers ask for the worst samples first.

The "opening" is the group of samples at the top of the page, right below the verdict. The same samples appear again in
the table of all prompts further down, and are embedded only once.
"""

import math
import os
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Literal

from pdmd.errors import UserError
from pdmd.media import path_inside
from pdmd.media.kinds import check_file

from ...artefacts.detectors import ItemRow
from ...results.saved import SavedResult
from ...samples.frame_format import is_readable
from ...samples.preview import SMALL
from ..formats.embedded_media import MEDIA_BYTES, clip_preview, image_preview, playable
from ..formats.markup import data_uri, relative_url

LIGHT_BYTES = 200_000  # about the size of a preview, so that a preview of a lighter file would save nothing
PREVIEW_SIDES = {"small": (240, 512), "large": (480, 1024)}  # pixels on the short side, of a clip and of an image
USUAL_PIXELS, USUAL_SECONDS = 81 * 480 * 832, 0.5  # a usual clip's size, and the time to encode its preview
MIN_SECONDS = 0.025  # even the preview of a tiny sample takes this long
#: The media types of the image formats that browsers show, by the first bytes of a file.
IMAGE_TYPES = {b"\x89PNG": "image/png", b"\xff\xd8\xff": "image/jpeg", b"RIFF": "image/webp"}

PreviewSize = Literal["small", "large"]


@dataclass(frozen=True)
class Tile:
    """What the page has of one sample.

    row             the sample's row of items.csv. Its "frames" is "1" for an image, and "0" if it is unreadable
    embedded        a data URL with the file or its preview; empty if the sample is only linked
    is_preview      whether `embedded` is a preview
    link            the file's relative URL; empty if the file is embedded whole, or if the URL would reveal a path
    path, size      such as "dmd/fox-0.mp4", and the file's bytes. If the link is broken, the reader can choose a
                    folder, in which the page looks for a file with this path and size
    opening_number  the sample's number in the opening, from 1; None if it is not there. The table's tile of the same
                    sample has the same number, by which the page's script finds the opening's `embedded` data
    strip           a data URL with a few of the clip's frames side by side, which the page shows below the clip
    is_left_out     whether the metrics have skipped the sample, because it is a black image
    problem         why there is nothing to show; usually empty
    """

    row: ItemRow
    embedded: str = ""
    is_preview: bool = False
    link: str = ""
    path: str = ""
    size: int = 0
    opening_number: int | None = None
    strip: str = ""
    is_left_out: bool = False
    problem: str = ""

    @property
    def is_clip(self) -> bool:
        return self.row["frames"] != "1"


@dataclass
class TileMaker:
    """Makes the tiles of one page, and keeps track of its two budgets.

    `opening_tiles` has the opening's tiles by their files, but without their `embedded` data. When the table asks for
    one of these samples again, it gets that tile, and the page's script copies the data from the opening.
    """

    page_folder: Path
    seconds_left: float
    bytes_left: int = MEDIA_BYTES
    opening_tiles: dict[Path, Tile] = field(default_factory=dict)

    def has_time_for(self, rows: Iterable[ItemRow]) -> bool:
        return sum(map(preview_seconds, rows)) <= self.seconds_left

    def opening_tile(self, saved: SavedResult, row: ItemRow, max_bytes: int, preview: PreviewSize) -> Tile:
        """Return a sample's tile for the opening, and remember it, so that the table does not embed it again."""
        tile = replace(self.tile(saved, row, max_bytes, preview), opening_number=len(self.opening_tiles) + 1)
        self.opening_tiles[saved.home / row["file"]] = replace(tile, embedded="")
        return tile

    def tile(self, saved: SavedResult, row: ItemRow, max_bytes: int = 0, preview: PreviewSize | None = None) -> Tile:
        """Return the tile of a sample of the result `saved`, whose folder is `saved.home`.

        A file of up to LIGHT_BYTES, or of up to `max_bytes`, is embedded whole if browsers can show it. Any other file
        is linked, and also gets a preview if `preview` names a size. Nothing is embedded beyond the budget of bytes.
        """
        if repeated := self.opening_tiles.get(saved.home / row["file"]):
            return repeated
        try:
            linked = self._linked_tile(saved, row)
            may_be_whole = linked.size <= max(LIGHT_BYTES, max_bytes)
            wants_content = may_be_whole or preview is not None
            # With fewer bytes left than a usual preview has, encoding one would only waste the time.
            if linked.problem or not wants_content or self.bytes_left < LIGHT_BYTES:
                return linked
            with_content = self._with_content(linked, saved.file_of(row), may_be_whole, preview)
        except (UserError, OSError, ValueError) as error:
            # One bad file must not stop the page. Its message loses the folder, because people share pages.
            return Tile(row, problem=str(error).replace(f"{saved.home}{os.sep}", ""))
        if len(with_content.embedded) > self.bytes_left:
            return linked
        self.bytes_left -= len(with_content.embedded)
        return with_content

    def _linked_tile(self, saved: SavedResult, row: ItemRow) -> Tile:
        """Return a sample's tile with nothing embedded. Raises UserError if its file is gone."""
        path = path_inside(saved.home, row["file"])
        check_file(path)
        if not is_readable(row):
            return Tile(row, problem=f"{row['file']} cannot be read")
        return Tile(
            row,
            link=self._link(path, saved.home),
            path=f"{saved.home.resolve().name}/{row['file']}",
            size=path.stat().st_size,
            is_left_out=row in saved.black_images,
        )

    def _with_content(self, tile: Tile, path: Path, may_be_whole: bool, preview: PreviewSize | None) -> Tile:
        """Return the tile with the whole file embedded if possible, or else with the preview that was asked for."""
        if may_be_whole:
            media_type = playable(path) if tile.is_clip else _image_type(path)  # empty if browsers cannot show it
            if media_type:
                return replace(tile, embedded=data_uri(path.read_bytes(), media_type), link="")
        if preview is None:
            return tile
        self.seconds_left -= preview_seconds(tile.row)
        clip_side, image_side = PREVIEW_SIDES[preview]
        embedded = clip_preview(path, clip_side) if tile.is_clip else image_preview(path, image_side)
        return replace(tile, embedded=embedded, is_preview=True)

    def _link(self, path: Path, result_folder: Path) -> str:
        """Return the relative URL from the page to a sample, or "" if it would reveal this machine's folders.

        People share pages, and a URL such as ../../data/alice/secret-project/fox.mp4 gives a path away. So the page and
        the result must both lie within one of the `safe_folders`, and the file system's root does not count.
        """
        page, result = self.page_folder.resolve(), result_folder.resolve()
        safe_folders = page, result, result.parent, Path.cwd().resolve(), Path(os.path.expanduser("~")).resolve()
        for folder in safe_folders:
            is_root = folder == folder.parent
            if not is_root and page.is_relative_to(folder) and result.is_relative_to(folder):
                return relative_url(result / path.relative_to(result_folder), page)
        return ""


def preview_seconds(row: ItemRow) -> float:
    """Estimate from a sample's size how long it takes to encode its preview."""
    pixels = math.prod(_number(row[column]) for column in ("frames", "height", "width"))
    return max(MIN_SECONDS, USUAL_SECONDS * pixels / USUAL_PIXELS)


def is_tiny(row: ItemRow) -> bool:
    """Return whether a sample is as small as a toy model's, which the page enlarges without smoothing."""
    return 0 < _number(row["height"]) <= SMALL


def _number(cell: str) -> int:
    return int(cell) if cell.isdecimal() else 0


def _image_type(path: Path) -> str:
    """Return the media type of an image if browsers can show it as it is, and "" otherwise."""
    content = path.read_bytes() if path.is_file() else b""
    return next((media_type for start, media_type in IMAGE_TYPES.items() if content.startswith(start)), "")
