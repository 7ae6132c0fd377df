"""Writes the page of `pdmd compare --blind`, on which people say which of two clips or images they prefer.

Each pair has a sample of the base and a sample of the student for the same prompt. Voters must not be able to tell
which model made which, so the page shows anonymous copies, which are named after hashes and have no metadata. The
page's script (templates/blind.js.j2) shuffles the pairs and saves the votes, which judging/votes.py counts later.
"""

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
from pdmd.io.libraries.differences import add_stream_like
from pdmd.io.outputs import write_output
from pdmd.media import Size, read_video, write_png
from pdmd.media.video_file import opened_video

from ...judging.align.aligned_results import AlignedResults
from ...judging.votes import QUESTION, BlindPair, blind_pairs
from ...samples.frame_format import format_in
from ..formats import markup
from ..formats.embedded_media import EMBED_LIMIT, encode, playable

COPY_NAME = re.compile(r"[0-9a-f]{16}\.(mp4|png)")  # the file name of an anonymous copy
MIME = {".mp4": "video/mp4", ".png": "image/png"}


def write_blind_page(results: AlignedResults, page: Path, question: str = QUESTION) -> str:
    """Write the page, and return a line for the user that says how many pairs it has and where the clips are.

    The clips are embedded if they total at most EMBED_LIMIT bytes. Otherwise they go into a folder next to the page.
    """
    pairs = blind_pairs(results)
    clips_folder = page.with_name(f"{page.stem}_clips")
    page.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=page.parent, prefix=".clips") as scratch:
        copies: dict[str, Path] = {}
        for pair in pairs:
            copies |= _write_copies(pair, Path(scratch))
        total_bytes = sum(copy.stat().st_size for copy in copies.values())
        is_linked = total_bytes > EMBED_LIMIT
        if is_linked:
            _move_copies(list(copies.values()), clips_folder)
            urls = {name: markup.relative_url(clips_folder / copy.name, page.parent) for name, copy in copies.items()}
        else:
            urls = {name: markup.data_uri(copy.read_bytes(), MIME[copy.suffix]) for name, copy in copies.items()}
    write_output(page, _render(pairs, urls, question, is_linked))
    return _summary(results, len(pairs), total_bytes, clips_folder if is_linked else None)


def _summary(results: AlignedResults, pair_count: int, total_bytes: int, clips_folder: Path | None) -> str:
    """Return a line such as "12 pairs, 3.4 MB, all inside the page". Embedded clips have no `clips_folder`."""
    base_samples, _ = results.samples
    prompt_count = len({row["id"] for row in base_samples.rows})
    identical = prompt_count - pair_count  # a prompt gets no pair if its two files are the same
    without = f", without {identical} whose files are the same" if identical > 0 else ""
    summary = f"{pair_count} pairs{without}, {total_bytes / 1e6:.1f} MB"
    if clips_folder is None:
        return f"{summary}, all inside the page"
    return f"{summary}: more than {EMBED_LIMIT / 1e6:.0f} MB, so they are in {clips_folder.name}; send it with the page"


def _write_copies(pair: BlindPair, folder: Path) -> dict[str, Path]:
    """Write a copy of both files of a pair into `folder`, and return the copies by their anonymous names.

    Both copies have the same format, and lack the metadata in which many tools name the model. Clips are encoded again
    unless browsers can play both as they are.
    """
    suffix = ".mp4" if pair.moving else ".png"
    copies = {name: folder / (name + suffix) for name in pair.files}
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
    original = format_in(path.parent, moving=True, file=path.name)
    return playable(path) == MIME[".mp4"] and original is not None and original.pixels == size


def _repack(path: Path, copy: Path) -> None:
    """Copy a video's stream into a new container, without re-encoding and without metadata."""
    import av  # slow to import, and only needed here

    with opened_video(path) as (source, stream), av.open(str(copy), "w") as target:
        track = add_stream_like(target, stream)
        for packet in source.demux(stream):
            if packet.dts is not None:  # the last packet is empty
                packet.stream = track
                target.mux(packet)


def _move_copies(copies: Sequence[Path], folder: Path) -> None:
    """Move the copies into a folder, and delete the copies that an earlier page has left there."""
    folder.mkdir(exist_ok=True)
    for earlier in folder.iterdir():
        if COPY_NAME.fullmatch(earlier.name):
            earlier.unlink()
    for copy in copies:
        os.replace(copy, folder / copy.name)


def _render(pairs: Sequence[BlindPair], urls: Mapping[str, str], question: str, is_linked: bool) -> str:
    """Return the HTML of the page. `urls` has the URL of each copy, by its anonymous name."""
    shown = []
    for pair in pairs:
        clips = [{"id": name, "src": urls[name]} for name in sorted(pair.files)]  # this order hides the models
        shown.append({"prompt": visible(pair.prompt), "clips": clips, "moving": pair.moving, "small": pair.small})
    # The browser stores the votes under this key, so another question or other clips start without votes.
    question_and_clips = " ".join([question, *sorted(urls)])
    storage_key = f"pdmd {hashlib.sha256(question_and_clips.encode()).hexdigest()}"
    return markup.render(
        "blind.html.j2",
        is_linked,
        style="blind.css.j2",
        script="blind.js.j2",
        title=question,
        content={"key": storage_key, "question": question, "pairs": shown},
    )
