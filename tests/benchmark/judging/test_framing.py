"""Another framing of an intact picture is worth a note, and hides no damage."""

from collections.abc import Callable
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.media import write_png, write_video
from tests.support.film_clips import FILMS, film, swapped

View = Callable[[np.ndarray], np.ndarray]  # of a frame of 224 x 128 pixels
SIZE = 160, 112


def crop(left: int, top: int = 8, width: int = 160, height: int = 112) -> View:
    def view(frame: np.ndarray) -> np.ndarray:
        return cv2.resize(frame[top : top + height, left : left + width], SIZE, interpolation=cv2.INTER_CUBIC)

    return view


def with_black_bar(frame: np.ndarray) -> np.ndarray:
    return np.pad(crop(35)(frame)[:, :-15], ((0, 0), (0, 15), (0, 0)))


def compared(view: View, clips: bool = False, **settings: object):
    for name, seen in ("base", crop(20)), ("student", view):
        for number in range(4):
            frames = np.stack([seen(frame) for frame in film(number)[: 3 if clips else 1]])
            if clips:
                write_video(Path(name, FILMS[number].name), frames, 8)
            else:
                write_png(Path(name, f"{FILMS[number].stem}.png"), frames[0])
    return pdmd.compare("base", "student", quiet=True, **settings)


@pytest.fixture(autouse=True)
def in_its_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("view", [crop(44), crop(40, 20, 130, 91)], ids=["shifted", "zoomed"])
def test_another_framing_is_a_note_unless_the_seeds_are_the_same(view: View) -> None:
    comparison = compared(view)
    assert "damaged" not in comparison.statuses
    assert any("4 of 4" in note and "framing" in note for note in comparison.notes)
    assert not pdmd.compare("base", "student", same_seed=True, quiet=True).passed


@pytest.mark.parametrize(
    ("view", "cause"),
    [
        (crop(42, width=116), "stretched"),
        (with_black_bar, "shifted"),
        (lambda frame: swapped(crop(44)(frame)), "wrong colours"),
    ],
)
def test_a_picture_that_is_not_intact_still_fails(view: View, cause: str) -> None:
    comparison = compared(view)
    assert "damaged" in comparison.failed
    assert cause in str(comparison)


@pytest.mark.integration
def test_an_input_image_fixes_the_framing() -> None:
    assert "damaged" in compared(crop(34), clips=True, suite="motion-i2v").failed


def test_a_student_does_not_jump_because_its_base_starts_late() -> None:
    """Both show the same film, but the base waits for half of the clip, and then runs twice as fast."""
    times = {"base": np.clip((np.arange(17) - 8) * 2, 0, None), "student": np.arange(17)}
    for name, indices in times.items():
        for number in range(6):
            frames = np.stack([crop(20 + 2 * index)(film(number)[index]) for index in indices])
            write_video(Path(name, FILMS[number].name), frames, 8)
    assert pdmd.compare("base", "student", quiet=True).statuses.get("damaged") != "failed"
