"""Turns a file of prompts into the `PromptSet` of a benchmark, and describes that set for the benchmark's result.

Unlike in training, each prompt needs an id, which goes into the names of its samples' files. A result records the hash
of the prompts, so that pdmd can tell whether two results were measured on the same ones.
"""

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.files import decode
from pdmd.io.prompt_files.image_columns import FILE_COLUMNS
from pdmd.io.prompt_files.prompt_file import parse_rows
from pdmd.io.prompt_files.prompt_table import PARQUET


@dataclass(frozen=True)
class FirstFrame:
    """The image that a sample starts from.

    A model that edits images may take `further` images as references. `sha256` has the hashes of all these files, with
    spaces between them.
    """

    path: Path
    sha256: str
    further: tuple[Path, ...] = ()


@dataclass(frozen=True)
class Prompt:
    """One prompt of a benchmark.

    number       its place among the file's prompts, from 0; the seeds depend on it
    image        for image-to-video: a description of the first frame (what is seen, not what moves)
    first_frame  for image-to-video: that frame
    file         in a list of captions: the clip or image that the caption describes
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
    """The prompts of one file, with the file's name and hash.

    `domain` says what the prompts are about. `version` is 0 for a user's file. The prompts that ship with pdmd's
    benchmark suites have versions from 1.
    """

    file: str
    domain: str
    version: int
    sha256: str
    prompts: tuple[Prompt, ...]

    @property
    def is_shipped(self) -> bool:
        """Whether these prompts ship with pdmd."""
        return self.version > 0

    @property
    def texts(self) -> dict[str, str]:
        """The text of each prompt, by its id."""
        return {prompt.id: prompt.text for prompt in self.prompts}


def parse_prompts(content: bytes, name: str, domain: str, version: int) -> PromptSet:
    """Return the prompts in the content of the file `name`, which is text, JSON or a table.

    Raises UserError for a bad row, naming the file and the line.
    """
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
    """Raise UserError unless a row's id, tags and image are valid."""
    if not isinstance(id, str) or not id.strip():
        raise UserError(f"{where}: 'id' is missing or not a non-empty string or a whole number; give each prompt one")
    tags = row.get("tags", [])
    if not isinstance(tags, list) or not all(isinstance(tag, str) for tag in tags):
        raise UserError(f"{where}: 'tags' must be a list of strings")
    image = row.get("image")
    if image is not None and (not isinstance(image, str) or not image.strip()):
        raise UserError(f"{where}: 'image' must be a non-empty string")
    if not _is_valid_id(id):
        raise UserError(f"{where}: id {id!r} names a file; use letters, digits, - and _ only")


def _sha256(content: bytes) -> str:
    """Return a hash of a file's text that does not depend on its byte order mark and its line ends.

    Two kinds of file have their bytes hashed as they are. Parquet is not text. JSON Lines in plain UTF-8 were hashed
    that way by pdmd 0.1, whose results must still match.
    """
    is_plain_json_lines = content.lstrip().startswith(b"{") and json.detect_encoding(content) == "utf-8"
    is_hashed_as_it_is = is_plain_json_lines or content.startswith(PARQUET)
    return hashlib.sha256(content if is_hashed_as_it_is else decode(content).encode()).hexdigest()


def _ids(rows: Sequence[Mapping[str, Any]]) -> list[Any]:
    """Return an id for each row, from the first of these that works.

    1. The column `id`, if any row has it. The caller checks these ids.
    2. The stems of the column `file_name`, if they are valid ids and all differ: "cat" for clips/cat.mp4.
    3. These stems with the names of their folders in front: "clips_cat".
    4. The numbers p001, p002 and so on.
    """
    if any("id" in row for row in rows):
        return [_as_text(row.get("id")) for row in rows]
    paths = [PurePosixPath(str(row.get("file_name", ""))) for row in rows]
    stems = [path.stem for path in paths]
    if all(stems):
        with_folders = ["_".join(path.parent.name.split()) + f"_{path.stem}" for path in paths]
        for names in stems, with_folders:
            if all(_is_valid_id(name) for name in names) and len(set(names)) == len(names):
                return names
    return [f"p{number:03}" for number in range(1, len(rows) + 1)]


def _as_text(id: Any) -> Any:
    """Return an id that is a whole number as text, as a CSV file has it. pandas may write the number 7 as 7.0."""
    is_whole_number = type(id) is int or (type(id) is float and id.is_integer())
    return str(int(id)) if is_whole_number else id


def _described_file(row: Mapping[str, Any]) -> str:
    """Return the name of the file that a caption belongs to, or an empty string if the row names none."""
    for column in FILE_COLUMNS:
        name = row.get(column)
        if isinstance(name, str):
            return name
    return ""


def _is_valid_id(text: str) -> bool:
    return text != "" and all(c.isalnum() or c in "-_" for c in text)


def prompts_record(prompts: PromptSet) -> dict[str, Any]:
    """Return what a benchmark result records about its prompts."""
    return {
        "file": prompts.file,
        "version": prompts.version,
        "sha256": prompts.sha256,
        "domain": prompts.domain,
        "n": len(prompts.prompts),
    }


def same_prompts(recorded: Mapping[str, Any], prompts: PromptSet) -> bool:
    """Return whether a result was measured on these prompts, whatever their file is called.

    `recorded` is the `prompts_record` that the result has stored.
    """
    wanted = prompts_record(prompts)
    return all(recorded.get(key) == wanted[key] for key in ("sha256", "domain", "n"))


def first_frames_record(prompts: PromptSet) -> dict[str, Any]:
    """Return what a benchmark result records about first frames, or an empty dict if the prompts have none.

        {"first_frames": {"sha256": ..., "of": {"p001": {"image": "a cat on a sofa", "sha256": ...}}}}

    For each prompt's id, "of" has the frame's description, which may be empty, and the hash of its file. The outer
    "sha256" is one hash over all files. The hashes are absent if the files are not known.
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
