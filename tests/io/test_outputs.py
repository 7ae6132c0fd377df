"""pdmd knows its files by a marker, keeps one earlier copy of them, and never loses or misreads a user's file."""

from functools import partial

import numpy as np
import pytest
from PIL import Image

from pdmd.io.files import check_place
from pdmd.io.markers import COMPARISON, SAMPLE, ownership_of
from pdmd.io.outputs import keeping_earlier, remove_output, write_output
from pdmd.media import read_video, write_png, write_video
from tests.support.forks import KILLED, Process
from tests.support.read_folders import images_in

WRITERS = {
    ".png": lambda file, level: write_png(file, np.full((16, 16, 3), level, np.uint8)),
    ".mp4": lambda file, level: write_video(file, np.full((3, 16, 16, 3), level, np.uint8), 8),
    ".npy": lambda file, level: np.save(file, np.full(3, level)),
}


def write_sample(path, level: int) -> None:
    with keeping_earlier(path, SAMPLE) as file:
        WRITERS[path.suffix](file, level)


def names_in(folder) -> list[str]:
    return sorted(path.name for path in folder.iterdir())


def test_the_wording_of_a_report_does_not_matter(tmp_path) -> None:
    for text in "any words at all", "other words":
        write_output(tmp_path / "comment.md", text, COMPARISON)
    assert names_in(tmp_path) == ["comment.md"]
    remove_output(tmp_path / "comment.md", COMPARISON)
    assert names_in(tmp_path) == []


@pytest.mark.parametrize("edit", ["{}\n[samples](link)\n", "<!-- the job's own marker -->\n{}"])
def test_one_edited_comment_stays_and_none_survives_an_error(tmp_path, edit: str) -> None:
    comment = tmp_path / "comment.md"
    for number in range(3):
        write_output(comment, f"passed {number}\n" * 20, COMPARISON)
        comment.write_text(edit.format(comment.read_text()))
    remove_output(comment, COMPARISON)
    assert names_in(tmp_path) == ["comment.md.earlier"]
    assert "passed 2" in (tmp_path / "comment.md.earlier").read_text()


def test_notes_that_quote_a_comment_all_stay(tmp_path) -> None:
    notes = tmp_path / "notes.md"
    for number in range(4):
        write_output(notes, "passed", COMPARISON)
        notes.write_text(f"What I learned in week {number}:\n{notes.read_text()}")
    assert len(names_in(tmp_path)) == 4


@pytest.mark.parametrize("suffix", WRITERS)
def test_a_users_files_all_stay_and_of_the_samples_one(tmp_path, suffix: str) -> None:
    path = tmp_path / f"a{suffix}"
    WRITERS[suffix](path, 0)
    own = path.read_bytes()
    for level in 50, 100, 150, 150:
        write_sample(path, level)
    assert names_in(tmp_path) == [path.name, f"{path.name}.earlier", f"{path.name}.earlier-2"]
    assert (tmp_path / f"{path.name}.earlier").read_bytes() == own
    read = np.load if suffix == ".npy" else lambda file: read_video(file).frames
    assert read(path).mean() == pytest.approx(150, abs=2)
    assert read(tmp_path / f"{path.name}.earlier-2").mean() == pytest.approx(100, abs=2)


def test_a_marked_image_is_a_valid_png(tmp_path) -> None:
    write_sample(tmp_path / "a.png", 7)
    Image.open(tmp_path / "a.png").verify()
    assert ownership_of(tmp_path / "a.png").kind == SAMPLE


@pytest.mark.parametrize("letter", ["a", "猫"])
def test_the_longest_names_move_aside_and_stay_apart(tmp_path, letter: str) -> None:
    for last in "12":
        for level in 50, 100:
            write_sample(tmp_path / f"{letter * (249 // len(letter.encode()))}{last}.png", level)
    assert len(names_in(tmp_path)) == 4


def test_what_has_moved_aside_is_no_sample(tmp_path) -> None:
    for name in "cat.png", "cat.png.earlier", "cat.png.earlier-2", "earlier/dog.png", "run/earlier/files/owl.png":
        WRITERS[".png"](tmp_path / name, 9)
    (tmp_path / "run/items.csv").touch()
    assert images_in(tmp_path).files == ["cat.png", "earlier/dog.png"]


def test_the_check_of_a_place_removes_what_a_killed_check_has_left(tmp_path) -> None:
    check = partial(check_place, "DIR", tmp_path / "export", folder=True)
    assert Process(check, fatal=0).end() == KILLED
    assert list(tmp_path.iterdir())
    check()
    assert not list(tmp_path.iterdir())
