"""The prompts of a benchmark: how a file becomes prompts with ids, and what a result records about them."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import decode
from pdmd.prompt_files.prompt_file import parse_rows

FILE_COLUMNS = "file_name", "filename", "file", "path", "video", "video_path", "media_path", "image_path"


@dataclass(frozen=True)
class FirstFrame:
    """The image that a sample starts from, the `further` references of an edit, and the sha256 of their files."""

    path: Path
    sha256: str
    further: tuple[Path, ...] = ()


@dataclass(frozen=True)
class Prompt:
    """One line of a prompt file. `number` is its place in the file, from 0; the seeds depend on it.

    For image-to-video, `image` describes the first frame (what is seen, not what moves), and `first_frame` is that
    frame. `file` is the clip or image that a list of captions describes.
    """

    id: str
    text: str
    tags: tuple[str, ...]
    number: int
    image: str | None = None
    first_frame: FirstFrame | None = None
    file: str = ""


@dataclass(frozen=True)
class PromptSet:
    """A prompt file: its name, version, sha256, and its prompts."""

    file: str
    domain: str
    version: int
    sha256: str
    prompts: tuple[Prompt, ...]

    @property
    def is_shipped(self) -> bool:
        """Whether these are a suite's own prompts. A user's file has no version."""
        return self.version > 0


def parse_prompts(content: bytes, name: str, domain: str, version: int) -> PromptSet:
    """The prompts in a file of text, JSON or a table. Raises UserError for a bad row, naming the file and the line."""
    rows = parse_rows(content, name)
    ids = _ids([row for _, row in rows])
    prompts: list[Prompt] = []
    line_of_id: dict[str, str] = {}
    for (where, row), id in zip(rows, ids, strict=True):
        _check_row(row, id, where)
        if id in line_of_id:
            raise UserError(f"{where}: id {id!r} is already on {line_of_id[id]}; ids must differ")
        line_of_id[id] = where.rpartition(", ")[2]  # "p.csv, line 3" -> "line 3"
        tags = tuple(row.get("tags", []))
        prompt = Prompt(id, row["text"], tags, number=len(prompts), image=row.get("image"), file=_described_file(row))
        prompts.append(prompt)
    return PromptSet(name, domain, version, _sha256(content), tuple(prompts))


def _check_row(row: Mapping[str, Any], id: Any, where: str) -> None:
    """Raise UserError unless a row's id, text, tags and image are valid."""
    for key, value in (("id", id), ("text", row["text"])):
        if not isinstance(value, str) or not value.strip():
            raise UserError(f"{where}: {key!r} is missing or not a non-empty string")
    tags = row.get("tags", [])
    if not isinstance(tags, list) or not all(isinstance(tag, str) for tag in tags):
        raise UserError(f"{where}: 'tags' must be a list of strings")
    image = row.get("image")
    if image is not None and (not isinstance(image, str) or not image.strip()):
        raise UserError(f"{where}: 'image' must be a non-empty string")
    if not _is_valid_id(id):
        raise UserError(f"{where}: id {id!r} names a file; use letters, digits, - and _ only")


def _sha256(content: bytes) -> str:
    """The same hash whatever byte order mark and line ends a file was saved with. JSON Lines in plain UTF-8 are the
    exception: results of pdmd 0.1 hold the hash of their bytes."""
    is_plain_json_lines = content.lstrip().startswith(b"{") and json.detect_encoding(content) == "utf-8"
    return hashlib.sha256(content if is_plain_json_lines else decode(content).encode()).hexdigest()


def _ids(rows: Sequence[Mapping[str, Any]]) -> list[Any]:
    """The prompts' ids. If the file has no ids, they are the file names in its column file_name, with their folders if
    names repeat. Without that column they are p001, p002 and so on."""
    if any("id" in row for row in rows):
        return [row.get("id") for row in rows]
    paths = [PurePosixPath(str(row.get("file_name", ""))) for row in rows]
    stems = [path.stem for path in paths]
    if all(stems):
        with_folders = ["_".join(path.parent.name.split()) + f"_{path.stem}" for path in paths]
        for names in stems, with_folders:
            if all(_is_valid_id(name) for name in names) and len(set(names)) == len(names):
                return names
    return [f"p{number:03}" for number in range(1, len(rows) + 1)]


def _described_file(row: Mapping[str, Any]) -> str:
    """The file that a caption belongs to, under any of the names that datasets have for it; empty if there is none."""
    for column in FILE_COLUMNS:
        name = row.get(column)
        if isinstance(name, str):
            return name
    return ""


def _is_valid_id(text: str) -> bool:
    return text != "" and all(c.isalnum() or c in "-_" for c in text)


def prompts_record(prompts: PromptSet) -> dict[str, Any]:
    """What a result says about its prompts."""
    return {
        "file": prompts.file,
        "version": prompts.version,
        "sha256": prompts.sha256,
        "domain": prompts.domain,
        "n": len(prompts.prompts),
    }


def same_prompts(generation: Mapping[str, Any], prompts: PromptSet) -> bool:
    """Whether a result's record names these prompts, whatever their file is called."""
    recorded, wanted = generation.get("prompts", {}), prompts_record(prompts)
    return all(recorded.get(key) == wanted[key] for key in ("sha256", "domain", "n"))


def first_frames_record(prompts: PromptSet) -> dict[str, Any]:
    """What a result says about first frames; empty if the prompts have none.

    `of` has, by prompt id, the description, which may be empty, and the sha256 of the file; `sha256` is one hash over
    all files. Both hashes are absent if the files are not known.
    """
    frame_by_id: dict[str, dict[str, str]] = {}
    hash_by_id = {}
    for prompt in prompts.prompts:
        if prompt.image or prompt.first_frame:
            frame_by_id[prompt.id] = {"image": prompt.image or ""}
        if prompt.first_frame:
            hash_by_id[prompt.id] = prompt.first_frame.sha256
    if not frame_by_id:
        return {}
    for id, sha256 in hash_by_id.items():
        frame_by_id[id]["sha256"] = sha256
    if not hash_by_id:
        return {"first_frames": {"of": frame_by_id}}
    return {"first_frames": {"sha256": json_sha256(hash_by_id, sort_keys=True), "of": frame_by_id}}
