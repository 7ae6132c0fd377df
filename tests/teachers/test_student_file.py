"""`student.json` of this version, of 0.1.0, and of a version to come."""

import json
from pathlib import Path
from typing import Any

import pytest

from pdmd.errors import UserError
from pdmd.teachers.sources.model_files import FORMAT, StudentFile, read_overrides, read_student
from pdmd.version import __version__, is_newer

#: All that 0.1.0 wrote.
FIRST: dict[str, Any] = {"grid": [1.0, 0.5, 0.0], "experts": [0, 1], "teacher": {"kind": "mixture"}}
NEWER = r"student\.json was made by a newer pdmd; upgrade pdmd"


def written(folder: Path, **more: Any) -> Path:
    (folder / "student.json").write_text(json.dumps(FIRST | more))
    return folder


def test_a_file_without_a_format_is_the_first(tmp_path) -> None:
    student = read_student(written(tmp_path))
    assert (student.grid, student.experts, student.teacher, student.format) == (*FIRST.values(), 1)


def test_a_file_states_its_format_and_version(tmp_path) -> None:
    StudentFile(**FIRST).write(tmp_path)
    content = json.loads((tmp_path / "student.json").read_text())
    assert content == FIRST | {"format": FORMAT, "pdmd": __version__}
    assert read_student(tmp_path) == StudentFile(**FIRST)


@pytest.mark.parametrize("more", [{"format": FORMAT + 1}, {"pdmd": "99", "sampler": "x"}, {"pdmd": "99", "grid": 4}])
def test_what_a_newer_pdmd_wrote_asks_for_an_upgrade(tmp_path, more: dict[str, Any]) -> None:
    with pytest.raises(UserError, match=NEWER):
        read_student(written(tmp_path, **more))


def test_a_newer_pdmd_may_write_what_this_one_reads(tmp_path) -> None:
    assert read_student(written(tmp_path, pdmd="99.0")).grid == FIRST["grid"]


@pytest.mark.parametrize("more", [{"sampler": "x"}, {"grid": [1.0, 0.5]}, {"format": "x"}, {"pdmd": 4}])
def test_other_files_are_damaged(tmp_path, more: dict[str, Any]) -> None:
    with pytest.raises(UserError, match=r"student\.json is damaged; export or train the student again"):
        read_student(written(tmp_path, **more))


def test_the_settings_beside_it_can_be_newer_too(tmp_path) -> None:
    (tmp_path / "pdmd.json").write_text('{"sampler": "x"}')
    with pytest.raises(UserError, match=NEWER):
        read_overrides(written(tmp_path, pdmd="99.0"))


def test_settings_take_whole_numbers_for_others(tmp_path) -> None:
    (tmp_path / "pdmd.json").write_text('{"guidance": [4, 3], "shift": 5}')
    settings = read_overrides(tmp_path)
    assert (settings["guidance"], settings["shift"]) == ([4.0, 3.0], 5.0)
    assert type(settings["shift"]) is float


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ('{\n "height": 480,\n "widht": 832\n}', r"line 3: unknown key 'widht'; did you mean 'width'"),
        ('{\n "domain": "height",\n "height":\n "x"\n}', r"line 3: height = 'x' is not a whole number"),
        ('{\n "height": 480\n "width": 832\n}', r"cannot be read: Expecting ',' delimiter: line 3"),
    ],
)
def test_a_mistake_in_the_settings_is_named_with_its_line(tmp_path, text: str, says: str) -> None:
    (tmp_path / "pdmd.json").write_text(text)
    with pytest.raises(UserError, match=says):
        read_overrides(tmp_path)


@pytest.mark.parametrize(
    ("version", "newer"), [("0.1.0", False), (__version__, False), ("0.9", False), ("0.100", True), ("x", False)]
)
def test_versions_are_compared_by_their_numbers(version: str, newer: bool) -> None:
    assert is_newer(version) == newer
