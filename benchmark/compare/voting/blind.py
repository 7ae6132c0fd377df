"""A page on which people say which of two clips they prefer, without knowing which model made which.

Each clip is named after the hash of its file. By this name, votes.py finds out who made it; a voter cannot.
"""

from __future__ import annotations

import hashlib
import os
import re
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import av

from pdmd.errors import UserError, visible
from pdmd.io.checksums import sha256
from pdmd.io.files import write_text, write_whole
from pdmd.media import path_inside, read_video, write_png
from pdmd.media.video_file import opened_video

from ...report import markup
from ...report.exhibits import EMBED_LIMIT, SMALL, encode, playable
from ..align.aligned_results import AlignedResults

QUESTION = "Which one do you prefer?"
NAME = re.compile(r"[0-9a-f]{16}\.(mp4|png)")  # of a copy
MIME = {".mp4": "video/mp4", ".png": "image/png"}


@dataclass(frozen=True)
class BlindPair:
    """What the base and the student made of a prompt: the names of their first samples there, and the `files` by name.
    `small` pictures are enlarged without smoothing."""

    id: str
    prompt: str
    base: str
    student: str
    files: Mapping[str, Path]
    moving: bool
    small: bool


def blind_pairs(results: AlignedResults) -> list[BlindPair]:
    """A pair for each prompt whose samples can be compared and differ. Raises UserError if there is none, or files are
    gone."""
    pairs: dict[str, BlindPair] = {}
    for row, other in zip(results.samples[0].rows, results.samples[0].partners, strict=True):
        if (key := row["id"]) not in pairs:
            homes = results.base.home, results.student.home
            files = [path_inside(home, sample["file"]) for home, sample in zip(homes, (row, other), strict=True)]
            names = [*map(_name, files)]
            pairs[key] = BlindPair(
                id=key,
                prompt=row["prompt"] or other["prompt"],
                base=names[0],
                student=names[1],
                files=dict(zip(names, files, strict=True)),
                moving={row["frames"], other["frames"]} != {"1"},
                small=int(row["height"]) <= SMALL,
            )
    if not pairs:
        raise UserError("people cannot vote: no two samples can be compared")
    if differing := [pair for pair in pairs.values() if pair.base != pair.student]:
        return differing
    raise UserError("people cannot vote: both sides hold the same files")


def _name(path: Path) -> str:
    try:
        return sha256(path)[:16]
    except OSError as error:
        raise UserError(f"voting needs the original files, but {path} cannot be read: {error.strerror}") from None


def write_blind_page(results: AlignedResults, page: Path, question: str = QUESTION) -> str:
    """Write the page. Clips of up to EMBED_LIMIT bytes go into it, more into a folder beside it. Returns a line that
    says so."""
    pairs = blind_pairs(results)
    folder = page.with_name(f"{page.stem}_clips")
    page.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=page.parent, prefix=".clips") as scratch:
        copies = {name: copy for pair in pairs for name, copy in _copies(pair, Path(scratch)).items()}
        size = sum(copy.stat().st_size for copy in copies.values())
        if linked := size > EMBED_LIMIT:
            _move([*copies.values()], folder)
            links = {name: markup.relative_url(folder / copy.name, page.parent) for name, copy in copies.items()}
        else:
            links = {name: markup.data_uri(copy.read_bytes(), MIME[copy.suffix]) for name, copy in copies.items()}
    write_text(page, _render(pairs, links, question, linked))
    alike = len({row["id"] for row in results.samples[0].rows}) - len(pairs)
    without = f", without {alike} whose files are the same" * (alike > 0)
    said = f"{len(pairs)} pairs{without}, {size / 1e6:.1f} MB"
    if linked:
        return f"{said}: more than {EMBED_LIMIT / 1e6:.0f} MB, so they lie in {folder.name}; send it with the page"
    return f"{said}, all inside the page"


def _copies(pair: BlindPair, folder: Path) -> dict[str, Path]:
    """Copies of both files in one format, without the metadata in which many tools name the model."""
    copies = {name: folder / (name + (".mp4" if pair.moving else ".png")) for name in pair.files}
    playing = pair.moving and all(playable(path) == MIME[".mp4"] for path in pair.files.values())
    for name, path in pair.files.items():
        if not pair.moving:
            write_png(copies[name], read_video(path).frames[0])
        elif playing:
            write_whole(copies[name], partial(_repack, path))
        else:
            encode(path, copies[name])
    return copies


def _repack(path: Path, copy: Path) -> None:
    """Copy the pictures of a video as they are, and nothing else."""
    with opened_video(path) as (source, stream), av.open(str(copy), "w") as target:
        track = target.add_stream_from_template(stream)
        for packet in source.demux(stream):
            if packet.dts is not None:  # the last one is empty
                packet.stream = track
                target.mux(packet)


def _move(copies: Sequence[Path], folder: Path) -> None:
    """Move copies into a folder, and delete those of an earlier page."""
    folder.mkdir(exist_ok=True)
    for earlier in folder.iterdir():
        if NAME.fullmatch(earlier.name):
            earlier.unlink()
    for copy in copies:
        os.replace(copy, folder / copy.name)


def _render(pairs: Sequence[BlindPair], links: Mapping[str, str], question: str, linked: bool) -> str:
    shown = [
        {
            "prompt": visible(pair.prompt),
            "clips": [{"id": name, "src": links[name]} for name in sorted(pair.files)],  # which says nothing
            "moving": pair.moving,
            "small": pair.small,
        }
        for pair in pairs
    ]
    known = " ".join([question, *sorted(links)])
    return markup.render(
        "compare/voting/blind.html.j2",
        linked,
        "compare/voting/blind.css.j2",
        "compare/voting/blind.js.j2",
        title=question,
        content={"key": f"pdmd {hashlib.sha256(known.encode()).hexdigest()}", "question": question, "pairs": shown},
    )
