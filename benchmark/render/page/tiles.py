"""Prepares single samples for the page, within the page's budgets of bytes and of time.

A light file is embedded as it is. A heavy file is linked, and gets a small embedded preview while the budgets last. The
page plays the linked file if it finds it, and otherwise the preview. So the caller asks for the worst samples first.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from pdmd.errors import UserError
from pdmd.media import path_inside
from pdmd.media.kinds import check_file

from ...results.saved import SavedResult
from ...samples.preview import SMALL
from ..formats.embedded_media import MEDIA_BYTES, clip_preview, image_preview, playable
from ..formats.markup import data_uri, relative_url

LIGHT_BYTES = 200_000  # about the size of a preview, so that a preview of a lighter file would save nothing
CLIP_SIDE, IMAGE_SIDE = 240, 512  # pixels: a preview's short side. In the opening it is twice as long
#: A preview of a usual clip (5 seconds of 480p) takes half a second. Smaller samples count as a part of such a clip.
USUAL_PIXELS, MIN_PART = 81 * 480 * 832, 0.05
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
    strip       a data URL with some frames, from strips.py
    problem     the reason, if there is nothing to show
    """

    row: Row
    embedded: str = ""
    is_preview: bool = False
    link: str = ""
    path: str = ""
    size: int = 0
    strip: str = ""
    problem: str = ""

    @property
    def is_clip(self) -> bool:
        return self.row["frames"] != "1"

    @property
    def is_tiny(self) -> bool:
        return 0 < int(self.row["height"] or 0) <= SMALL


@dataclass
class TileMaker:
    """Makes the tiles of a page in `folder`, and keeps count of the bytes and the previews that are left."""

    folder: Path
    previews_left: float
    bytes_left: int = MEDIA_BYTES

    def tile(self, saved: SavedResult, row: Row, needs_preview: bool, opening_bytes: int = 0) -> Tile:
        """Return a sample's tile. A tile of the opening may take `opening_bytes`, and is always embedded."""
        try:
            path = path_inside(saved.home, row["file"])
            check_file(path)
            if row["frames"] == "0":
                return Tile(row, problem=f"{row['file']} cannot be read")
            tile = Tile(row, link=self._link(path, saved.home), path=f"{saved.home.resolve().name}/{row['file']}")
            tile = replace(tile, size=path.stat().st_size)
            if self.bytes_left < LIGHT_BYTES and not opening_bytes:
                return tile
            tile = self._with_content(tile, saved, needs_preview, opening_bytes)
        except (UserError, OSError, ValueError) as error:
            return Tile(row, problem=str(error).replace(f"{saved.home}{os.sep}", ""))
        self.bytes_left -= len(tile.embedded)
        return tile

    def _with_content(self, tile: Tile, saved: SavedResult, needs_preview: bool, opening_bytes: int) -> Tile:
        """Return the tile with its whole file if that is light, or else with a preview if there is time for one."""
        row = tile.row
        is_light = tile.size <= max(LIGHT_BYTES, opening_bytes)
        has_time = bool(opening_bytes) or (needs_preview and self.previews_left > 0)
        if not (is_light or has_time):
            return tile
        path = saved.file_of(row)
        if is_light and (media_type := playable(path) if tile.is_clip else _image_type(path)):
            return replace(tile, embedded=data_uri(path.read_bytes(), media_type), link="")
        if not has_time:
            return tile
        pixels = int(row["frames"]) * int(row["height"]) * int(row["width"])
        self.previews_left -= min(1, max(MIN_PART, pixels / USUAL_PIXELS))
        scale = 2 if opening_bytes else 1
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


def _image_type(path: Path) -> str:
    """Return the media type of an image if browsers can show it as it is, and "" otherwise."""
    content = path.read_bytes() if path.is_file() else b""
    return next((media_type for start, media_type in IMAGE_TYPES.items() if content.startswith(start)), "")
