"""Prepares single samples for the page, within the page's budgets of bytes and of time.

A file that fits is embedded as it is. A heavy file is linked, and gets a small embedded preview while the budgets last.
So the caller asks for the worst samples first. The page plays the linked file if it finds it, and else the preview.
"""

from __future__ import annotations

import math
import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from pdmd.errors import UserError
from pdmd.media import path_inside
from pdmd.media.kinds import check_file

from ...results.saved import SavedResult
from ...samples.preview import SMALL
from ..formats.embedded_media import MEDIA_BYTES, clip_preview, image_preview, playable
from ..formats.markup import data_uri, relative_url

LIGHT_BYTES = 200_000  # about the size of a preview, so that a preview of a lighter file would save nothing
CLIP_SIDE, IMAGE_SIDE = 240, 512  # pixels: a preview's short side
USUAL_PIXELS = 81 * 480 * 832  # of a usual clip, whose preview takes half a second
MIN_EFFORT = 0.05  # however small a sample is, its preview takes this share of that time
#: The media types of the image formats that browsers show, by the first bytes of a file.
IMAGE_TYPES = {b"\x89PNG": "image/png", b"\xff\xd8\xff": "image/jpeg", b"RIFF": "image/webp"}

Row = Mapping[str, str]  # a sample's row of items.csv


@dataclass(frozen=True)
class Tile:
    """What the page has of one sample.

    embedded    a data URL with the file or its preview; empty beyond the budgets
    is_preview  whether `embedded` is a smaller copy
    link        the file's URL; empty if the file is embedded, or if the URL would show a path of this machine
    path, size  the file with the name of its model's folder, and its bytes. By these, the page finds the file in a
                folder that the reader chooses
    in_opening  the sample's number in the opening, from 1, whose tile has the `embedded` data; 0 for other samples
    strip       a data URL with some frames, from strips.py
    problem     the reason, if there is nothing to show
    """

    row: Row
    embedded: str = ""
    is_preview: bool = False
    link: str = ""
    path: str = ""
    size: int = 0
    in_opening: int = 0
    strip: str = ""
    problem: str = ""

    @property
    def is_clip(self) -> bool:
        return self.row["frames"] != "1"


@dataclass
class TileMaker:
    """Makes the tiles of a page in `folder`, and keeps count of the bytes and the previews that are left."""

    folder: Path
    previews_left: float
    bytes_left: int = MEDIA_BYTES
    opening_tiles: dict[Path, Tile] = field(default_factory=dict)

    def has_time_for(self, rows: Iterable[Row]) -> bool:
        return sum(map(effort_of, rows)) <= self.previews_left

    def opening_tile(self, saved: SavedResult, row: Row, max_bytes: int, scale: int) -> Tile:
        """Return a tile of the opening. The row of the same prompt will use what this tile has embedded."""
        tile = replace(self.tile(saved, row, max_bytes, scale), in_opening=len(self.opening_tiles) + 1)
        self.opening_tiles[saved.home / row["file"]] = replace(tile, embedded="")
        return tile

    def tile(self, saved: SavedResult, row: Row, max_bytes: int = 0, scale: int = 0) -> Tile:
        """Return a sample's tile. A file that is light, or has at most `max_bytes`, is embedded as it is. Any other
        file gets a preview of `scale` times the usual size, and so none by default."""
        if in_opening := self.opening_tiles.get(saved.home / row["file"]):
            return in_opening
        try:
            path = path_inside(saved.home, row["file"])
            check_file(path)
            if row["frames"] == "0":
                return Tile(row, problem=f"{row['file']} cannot be read")
            name = f"{saved.home.resolve().name}/{row['file']}"
            tile = Tile(row, link=self._link(path, saved.home), path=name, size=path.stat().st_size)
            may_be_whole = tile.size <= max(LIGHT_BYTES, max_bytes)
            if self.bytes_left < LIGHT_BYTES or not (may_be_whole or scale):
                return tile
            with_content = self._with_content(tile, saved.file_of(row), may_be_whole, scale)
        except (UserError, OSError, ValueError) as error:
            return Tile(row, problem=str(error).replace(f"{saved.home}{os.sep}", ""))
        if len(with_content.embedded) > self.bytes_left:
            return tile
        self.bytes_left -= len(with_content.embedded)
        return with_content

    def _with_content(self, tile: Tile, path: Path, may_be_whole: bool, scale: int) -> Tile:
        if may_be_whole and (media_type := playable(path) if tile.is_clip else _image_type(path)):
            return replace(tile, embedded=data_uri(path.read_bytes(), media_type), link="")
        if not scale:
            return tile
        self.previews_left -= effort_of(tile.row)
        preview = clip_preview(path, scale * CLIP_SIDE) if tile.is_clip else image_preview(path, scale * IMAGE_SIDE)
        return replace(tile, embedded=preview, is_preview=True)

    def _link(self, path: Path, home: Path) -> str:
        """Return the URL of a sample in the folder `home`, or "" if it would name folders that a page must not show.

        A URL names the folders on the way down to the sample. These must lie in the page's folder, in the working
        folder or in the user's home, like the paths that public_text.py lets through.
        """
        page_folder, home, path = self.folder.resolve(), home.resolve(), home.resolve() / path.relative_to(home)
        for top in page_folder, home, home.parent, Path.cwd().resolve(), Path(os.path.expanduser("~")).resolve():
            if top != top.parent and page_folder.is_relative_to(top) and home.is_relative_to(top):
                return relative_url(path, page_folder)
        return ""


def effort_of(row: Row) -> float:
    """Return the time that a sample's preview takes, where 1 is that of a usual clip."""
    pixels = math.prod(_number(row[column]) for column in ("frames", "height", "width"))
    return max(MIN_EFFORT, pixels / USUAL_PIXELS)


def is_tiny(row: Row) -> bool:
    return 0 < _number(row["height"]) <= SMALL


def _number(cell: str) -> int:
    return int(cell) if cell.isdecimal() else 0


def _image_type(path: Path) -> str:
    """Return the media type of an image if browsers can show it as it is, and "" otherwise."""
    content = path.read_bytes() if path.is_file() else b""
    return next((media_type for start, media_type in IMAGE_TYPES.items() if content.startswith(start)), "")
