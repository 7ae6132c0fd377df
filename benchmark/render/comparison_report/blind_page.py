"""A page on which people say which of two clips they prefer, without knowing which model made which."""

from __future__ import annotations

import hashlib
import os
import re
import tempfile
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from pdmd.errors import visible
from pdmd.io.files import write_atomically
from pdmd.io.outputs import write_output
from pdmd.libraries.differences import add_stream_like
from pdmd.media import Size, read_video, write_png
from pdmd.media.video_file import opened_video

from ...judging.align.aligned_results import AlignedResults
from ...judging.blind_pairs import QUESTION, BlindPair, blind_pairs
from ...samples.folder_files import format_in
from ..formats import markup
from ..formats.embedded_media import EMBED_LIMIT, encode, playable

COPY_NAME = re.compile(r"[0-9a-f]{16}\.(mp4|png)")  # the file name of an anonymous copy
MIME = {".mp4": "video/mp4", ".png": "image/png"}


def write_blind_page(results: AlignedResults, page: Path, question: str = QUESTION) -> str:
    """Write the page. The clips are embedded if they total at most EMBED_LIMIT bytes, and otherwise go into a folder
    next to the page. Returns a line that says where they are."""
    pairs = blind_pairs(results)
    folder = page.with_name(f"{page.stem}_clips")
    page.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=page.parent, prefix=".clips") as scratch:
        copies: dict[str, Path] = {}
        for pair in pairs:
            copies |= _copies(pair, Path(scratch))
        size = sum(copy.stat().st_size for copy in copies.values())
        linked = size > EMBED_LIMIT
        if linked:
            _move([*copies.values()], folder)
            links = {name: markup.relative_url(folder / copy.name, page.parent) for name, copy in copies.items()}
        else:
            links = {name: markup.data_uri(copy.read_bytes(), MIME[copy.suffix]) for name, copy in copies.items()}
    write_output(page, _render(pairs, links, question, linked))
    identical = len({row["id"] for row in results.samples[0].rows}) - len(pairs)
    without = f", without {identical} whose files are the same" * (identical > 0)
    summary = f"{len(pairs)} pairs{without}, {size / 1e6:.1f} MB"
    if linked:
        return f"{summary}: more than {EMBED_LIMIT / 1e6:.0f} MB, so they are in {folder.name}; send it with the page"
    return f"{summary}, all inside the page"


def _copies(pair: BlindPair, folder: Path) -> dict[str, Path]:
    """Copies of both files in one format, without the metadata in which many tools name the model."""
    copies = {name: folder / (name + (".mp4" if pair.moving else ".png")) for name in pair.files}
    both_playable = pair.moving and all(_plays_at(path, pair.size) for path in pair.files.values())
    for name, path in pair.files.items():
        if not pair.moving:
            write_png(copies[name], read_video(path, pair.size).frames[0])
        elif both_playable:
            write_atomically(copies[name], partial(_repack, path))
        else:
            encode(path, copies[name], size=pair.size)
    return copies


def _plays_at(path: Path, size: Size) -> bool:
    """Whether a file is an MP4 of this size that browsers play."""
    original = format_in(path.parent, True, path.name)
    return playable(path) == MIME[".mp4"] and original is not None and original.pixels == size


def _repack(path: Path, copy: Path) -> None:
    """Copy a video's stream into a new container, without re-encoding and without metadata."""
    import av  # slow to import, and only needed here

    with opened_video(path) as (source, stream), av.open(str(copy), "w") as target:
        track = add_stream_like(target, stream)
        for packet in source.demux(stream):
            if packet.dts is not None:  # the last one is empty
                packet.stream = track
                target.mux(packet)


def _move(copies: Sequence[Path], folder: Path) -> None:
    """Move copies into a folder, and delete those of an earlier page."""
    folder.mkdir(exist_ok=True)
    for earlier in folder.iterdir():
        if COPY_NAME.fullmatch(earlier.name):
            earlier.unlink()
    for copy in copies:
        os.replace(copy, folder / copy.name)


def _render(pairs: Sequence[BlindPair], links: Mapping[str, str], question: str, linked: bool) -> str:
    shown = []
    for pair in pairs:
        clips = [{"id": name, "src": links[name]} for name in sorted(pair.files)]  # this order hides the models
        shown.append({"prompt": visible(pair.prompt), "clips": clips, "moving": pair.moving, "small": pair.small})
    identity = " ".join([question, *sorted(links)])
    return markup.render(
        "blind.html.j2",
        linked,
        "blind.css.j2",
        "blind.js.j2",
        title=question,
        content={"key": f"pdmd {hashlib.sha256(identity.encode()).hexdigest()}", "question": question, "pairs": shown},
    )
