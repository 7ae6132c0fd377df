"""Keeps the user's paths and tokens out of a student's files, because students get published."""

import json
import shutil
from pathlib import Path
from typing import Any

from pdmd.io.files import identity_without_path, parse_json
from pdmd.teachers.sources.model_files import StudentFile
from pdmd.teachers.students.model_card import stated_name

#: The keys under which diffusers and transformers have recorded where a part was loaded from, and with which token.
PRIVATE_KEYS = {
    *("_name_or_path", "name_or_path", "cache_dir", "token", "use_auth_token"),
    *("special_tokens_map_file", "tokenizer_file", "vocab_file", "merges_file"),
}


def without_teachers_path(student: StudentFile) -> StudentFile:
    """Return the student's description with its teacher's name in place of the teacher's path."""
    teacher = identity_without_path(student.teacher) | {"name": stated_name(student.teacher)}
    return StudentFile(student.grid, student.experts, teacher, changes=student.changes)


def clean_configurations(folder: Path) -> None:
    """Remove the PRIVATE_KEYS from the configuration files of the parts in a student's folder."""
    for file in folder.glob("*/*config.json"):
        content = parse_json(file.read_bytes(), allow_infinity=True)
        public = _without_private_keys(content)
        if public != content:
            file.write_text(json.dumps(public, indent=2) + "\n")


def _without_private_keys(content: Any) -> Any:
    if not isinstance(content, dict):
        return content
    return {key: _without_private_keys(value) for key, value in content.items() if key not in PRIVATE_KEYS}


def copy_weights_file(file: Path, to: Path) -> None:
    """Copy a file of weights. A safetensors file loses the notes in its header, where trainers record their paths."""
    with file.open("rb") as original:
        header = {}
        if file.suffix == ".safetensors":  # the header's length in 8 bytes, the header, and then the tensors
            header = json.loads(original.read(int.from_bytes(original.read(8), "little")))
        notes = header.get("__metadata__") or {}
        if notes.keys() <= {"format"}:
            shutil.copyfile(file, to)
            return
        text = json.dumps(header | {"__metadata__": {"format": "pt"}}).encode()
        text += b" " * (-len(text) % 8)  # which keeps the tensors aligned
        with to.open("wb") as copy:
            copy.write(len(text).to_bytes(8, "little") + text)
            shutil.copyfileobj(original, copy)
