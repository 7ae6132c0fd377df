"""Writes the page of `pdmd compare --blind`, on which people say which of two clips or images they prefer.

Each pair has a sample of the base and a sample of the student for the same prompt. Voters must not be able to tell
which model made which, so the page shows anonymous copies, which are named after hashes and have no metadata. The
page's script (templates/blind.js.j2) shuffles the pairs and saves the votes, which judging/votes.py counts later.
"""

import hashlib
import os
import re
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from urllib.parse import quote

from pdmd.errors import visible
from pdmd.io.files import write_atomically
from pdmd.io.outputs import write_output
from pdmd.media import Size, read_video, write_png
from pdmd.media.video_file import opened_video

from ..judging.align.aligned_results import AlignedResults
from ..judging.preference import QUESTION
from ..judging.votes import BlindPair, blind_pairs
from ..samples.frame_format import format_in
from ..samples.preview import SMALL
from .formats import markup
from .formats.embedded_media import EMBED_LIMIT, encode, playable

COPY_NAME = re.compile(r"[0-9a-f]{16}\.(mp4|png)")  # the file name of an anonymous copy
MIME = {".mp4": "video/mp4", ".png": "image/png"}


def write_blind_page(results: AlignedResults, page: Path, question: str = QUESTION) -> str:
    """Write the page, and return a line for the user that says how many pairs it has and where the clips are.

    The clips are embedded if they total at most EMBED_LIMIT bytes. Otherwise they go into a folder next to the page.
    """
    pairs = blind_pairs(results)
    page.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=page.parent, prefix=".clips") as scratch:
        copies: dict[str, Path] = {}
        for pair in pairs:
            copies |= _write_copies(pair, Path(scratch))
        total_bytes = sum(copy.stat().st_size for copy in copies.values())
        folder = f"{page.stem}_clips" if total_bytes > EMBED_LIMIT else ""
        if folder:
            _move_copies(copies.values(), page.with_name(folder))
            urls = {name: f"{quote(os.fsencode(folder))}/{copy.name}" for name, copy in copies.items()}
        else:
            urls = {name: markup.data_uri(copy.read_bytes(), MIME[copy.suffix]) for name, copy in copies.items()}
    write_output(page, _render(pairs, urls, question, folder))
    where = f"in the folder {folder}; send it with the page" if folder else "all inside the page"
    return f"{len(pairs)} pairs, {total_bytes / 1e6:.1f} MB, {where}"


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
        track = target.add_stream_from_template(stream)
        for packet in source.demux(stream):
            if packet.dts is not None:  # the last packet is empty
                packet.stream = track
                target.mux(packet)


def _move_copies(copies: Iterable[Path], folder: Path) -> None:
    """Move the copies into a folder, and delete the copies that an earlier page has left there."""
    folder.mkdir(exist_ok=True)
    for earlier in folder.iterdir():
        if COPY_NAME.fullmatch(earlier.name):
            earlier.unlink()
    for copy in copies:
        os.replace(copy, folder / copy.name)


def _render(pairs: Sequence[BlindPair], urls: Mapping[str, str], question: str, folder: str) -> str:
    """Return the HTML of the page. `urls` are by anonymous name, and `folder` is "" if the clips are embedded."""
    shown = []
    for pair in pairs:
        clips = [{"id": name, "src": urls[name]} for name in sorted(pair.files)]  # this order hides the models
        is_small = min(pair.size) <= SMALL  # such a picture is enlarged without smoothing
        shown.append({"prompt": visible(pair.prompt), "clips": clips, "moving": pair.moving, "small": is_small})
    # The browser stores the votes under this key, so another question or other clips start without votes.
    question_and_clips = " ".join([question, *sorted(urls)])
    storage_key = f"pdmd {hashlib.sha256(question_and_clips.encode()).hexdigest()}"
    return markup.render(
        "blind.html.j2",
        linked=bool(folder),
        style="blind.css.j2",
        script="blind.js.j2",
        title=question,
        content={"key": storage_key, "question": question, "pairs": shown, "folder": visible(folder)},
    )
